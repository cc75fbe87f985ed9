//! There is one current conflict per value, and a resolution applies what was shown or is rejected too.

use annals_edn::Code;
use annals_replica::v1::{Settings, Settled, Transact};

use crate::model::{
    Server, TITLES, Tab, conflict_texts, device, edit_texts, offline, quoted, reason, retitle,
    server_with_a_task, value_text,
};

fn checked() -> Transact {
    Transact { checked: true, ..Transact::default() }
}

/// A device that has made the `edits` while someone else has changed the title to "theirs".
fn rejected(edits: &[&str], options: &Transact) -> (Server, Tab) {
    let server = server_with_a_task();
    let mut tab = device(&server);
    for data in edits {
        tab.transact(data, options.clone()).unwrap();
    }
    server.commit(&retitle("theirs"));
    tab.sync();
    assert_eq!(tab.take_outcomes(), vec![Some(Code::CasFailed); edits.len()]);
    (server, tab)
}

fn resolve(tab: &mut Tab, shown: Settled, data: &str) -> Vec<Option<Code>> {
    tab.transact(data, Transact { resolves: Some(shown), ..checked() }).unwrap();
    tab.sync();
    tab.take_outcomes()
}

#[test]
fn successive_edits_of_a_value_have_one_conflict() {
    let upsert = r#"[{:task/code "a" :task/title "two"}]"#;
    let (server, mut tab) = rejected(&[&retitle("one"), upsert, &retitle("three")], &checked());
    let expected = [r#"task/title "first" "three" "theirs""#];
    assert_eq!(
        (tab.rejections.len(), conflict_texts(&tab.rejections)),
        (1, expected.map(String::from).into())
    );
    assert_eq!(offline(&server, &tab.store.copy(), Settings::default()).rejections, tab.rejections);
    let shown = tab.rejections[0].clone();
    assert_eq!((resolve(&mut tab, shown, "[]"), tab.rejections.len()), (vec![None], 0));
    assert_eq!(tab.rows(TITLES), quoted(["theirs"]));
}

#[test]
fn a_new_conflict_replaces_one_that_is_still_listed() {
    let (server, mut tab) = rejected(&[&retitle("one")], &checked());
    tab.transact(&retitle("two"), checked()).unwrap();
    server.commit(&retitle("newer"));
    tab.sync();
    assert_eq!(conflict_texts(&tab.rejections), [r#"task/title "theirs" "two" "newer""#]);
    assert_eq!(offline(&server, &tab.store.copy(), Settings::default()).rejections, tab.rejections);
}

#[test]
fn a_replaced_conflict_leaves_the_other_edits_of_its_transaction() {
    let both = r#"[{:task/code "a" :task/title "one" :task/rank 2}]"#;
    let (_, mut tab) = rejected(&[both, &retitle("two")], &checked());
    assert_eq!(conflict_texts(&tab.rejections), [r#"task/title "first" "two" "theirs""#]);
    let rest = tab.rejections[0].clone();
    assert_eq!(edit_texts(&rest), [r#"+ task/code "a""#, "+ task/rank 2"]);
    assert_eq!(resolve(&mut tab, rest, "[]"), [None]);
    assert_eq!(
        tab.rows("[:find ?t ?rank :where [?e :task/title ?t] [?e :task/rank ?rank]]"),
        [r#""theirs" 2"#]
    );
}

#[test]
fn each_handler_gets_its_own_conflict_with_the_current_value() {
    let (_, mut tab) =
        rejected(&[&retitle("one"), &retitle("two")], &Transact { has_handler: true, ..checked() });
    let resolves = tab.rejections.first().cloned();
    tab.transact(&retitle("merged"), Transact { resolves, ..checked() }).unwrap();
    assert_eq!(conflict_texts(&tab.rejections), [r#"task/title "one" "two" "merged""#]);
}

#[test]
fn a_conflict_follows_the_value_and_keeps_its_position() {
    let (server, mut tab) = rejected(&[&retitle("mine")], &checked());
    tab.edit(r#"[[:db/cas [:task/code "a"] :task/rank 7 8]]"#);
    tab.sync();
    server.commit(&retitle("newer"));
    tab.sync();
    assert_eq!(conflict_texts(&tab.rejections[..1]), [r#"task/title "first" "mine" "newer""#]);
}

#[test]
fn a_choice_is_rejected_if_the_value_is_not_the_one_that_was_shown() {
    let retraction = r#"[[:db/retract [:task/code "a"] :task/title]]"#;
    for (data, mine) in [
        (&*retitle("mine"), r#""mine""#),
        (&retitle("newer"), r#""newer""#),
        ("[]", r#""theirs""#),
        (retraction, "nil"),
    ] {
        for has_arrived in [false, true] {
            let (server, mut tab) = rejected(&[&retitle("mine")], &checked());
            let shown = tab.rejections[0].clone();
            server.commit(&retitle("newer"));
            if has_arrived {
                tab.sync();
            }
            assert_eq!(resolve(&mut tab, shown, data), [Some(Code::CasFailed)], "{data}");
            assert_eq!(conflict_texts(&tab.rejections), [format!(r#"task/title "theirs" {mine} "newer""#)]);
            let shown = tab.rejections[0].clone();
            assert_eq!(resolve(&mut tab, shown, &retitle("final")), [None]);
            assert_eq!(tab.rows(TITLES), quoted(["final"]));
        }
    }
}

#[test]
fn a_rejection_has_its_label_its_edits_and_a_reason() {
    let server = server_with_a_task();
    let mut tab = device(&server);
    let task = tab.rows("[:find ?e :where [?e :task/code]]").remove(0);
    let data = format!(r#"[{{:db/id {task} :task/title "typed"}} [:db/retract {task} :task/rank]]"#);
    tab.transact(&data, Transact { label: "Rename first".to_owned(), ..Transact::default() }).unwrap();
    server.commit(&format!("[[:db/retractEntity {task}]]"));
    tab.sync();
    let rejection = &offline(&server, &tab.store.copy(), Settings::default()).rejections[0];
    assert_eq!(rejection.intent.as_ref().unwrap().label, "Rename first");
    assert_eq!(edit_texts(rejection), [r#"+ task/title "typed""#, "- task/rank nil"]);
    assert_eq!(value_text(&rejection.description.as_ref().unwrap().edits[0].entity), task);
    assert_eq!(reason(rejection), "It refers to something that has been deleted, or was never created.");
}
