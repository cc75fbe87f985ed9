//! Rejections are kept until they are dismissed, and a resolution keeps the edits that did not conflict.

use annals_edn::Code;
use annals_replica::v1::draft_command::Command;
use annals_replica::v1::input::Input;
use annals_replica::v1::{DraftCommand, Settings, Transact, TransactionIds};

use crate::model::{Server, Store, Tab, device, offline, retitle, server_with_a_task, synced, value_text};

const FACTS: &str = r#"[:find ?name ?v :with ?e :where [?e ?a ?v] [?a :db/ident ?ident] [(name ?ident) ?name]
    [(ground ["rank" "serial" "tags" "title"]) [?name ...]] :order-by [?name ?v]]"#;

/// A device whose checked transaction `data` was rejected, because someone else has changed the title.
fn in_conflict(server: &Server, data: &str) -> Tab {
    let mut tab = device(server);
    let task = tab.rows("[:find ?e :where [?e :task/code]]").remove(0);
    tab.transact(&data.replace("TASK", &task), Transact { checked: true, ..Transact::default() }).unwrap();
    server.commit(&retitle("theirs"));
    tab.sync();
    assert_eq!(tab.take_outcomes(), [Some(Code::CasFailed)], "{data}");
    tab
}

fn resolve(tab: &mut Tab, data: &str) {
    let resolves = tab.rejections.first().cloned();
    tab.transact(data, Transact { checked: true, resolves, ..Transact::default() }).unwrap();
}

#[test]
fn a_rejection_survives_restarts_and_snapshots_until_it_is_dismissed() {
    let server = server_with_a_task();
    let mut tab = in_conflict(&server, &retitle("mine"));
    let reopened = |store: &Store| Tab::open(&server, store, "ana", Settings::default()).rejections.clone();
    assert_eq!((tab.rejections.len(), reopened(&tab.store)), (1, tab.rejections.clone()));
    tab.notify(Input::WriteSnapshot(Default::default()));
    tab.flush();
    assert_eq!(reopened(&tab.store), tab.rejections);
    let ids = vec![tab.rejections[0].outcome.clone().unwrap().tx_id];
    tab.notify(Input::Dismiss(TransactionIds { ids }));
    tab.flush();
    assert_eq!((tab.rejections.len(), reopened(&tab.store).len()), (0, 0));
}

#[test]
fn a_rejection_loses_only_the_values_of_the_server_with_the_right_to_read_them() {
    let server = server_with_a_task();
    let mut tab = in_conflict(&server, &retitle("mine"));
    server.0.borrow_mut().revoked.insert("ana".to_owned());
    while tab.update(0) || tab.receive() || tab.flush() {}
    assert_eq!((tab.rejections.len(), tab.rejections[0].conflicts.len()), (1, 1));
    assert_eq!(["mine", "first", "theirs"].map(|text| tab.store.contains(text)), [true, false, false]);
}

#[test]
fn a_resolution_keeps_the_edits_that_did_not_conflict() {
    let (merged, other) = (retitle("merged"), r#"{:task/team "red" :task/serial 7}"#);
    let with_other = format!(r#"[{{:db/id TASK :task/title "mine"}} {other}]"#);
    for (mine, resolution, expected) in [
        (r#"[{:db/id TASK :task/title "mine" :task/rank 2}]"#, &*merged, "rank 2, title merged"),
        (r#"[{:task/code "a" :task/title "mine" :task/tags ["x"]}]"#, "[]", "rank 1, tags x, title theirs"),
        (r#"[[:db/add TASK :task/title "mine"] [:db/retract TASK :task/rank]]"#, &merged, "title merged"),
        (r#"[[:db/patch [:task/code "a"] {:task/title "mine" :task/rank nil}]]"#, "[]", "title theirs"),
        (
            r#"[{:db/id TASK :task/title "mine" :task/rank 2}]"#,
            r#"[{:task/code "a" :task/rank 1}]"#,
            "rank 1, title theirs",
        ),
        (
            r#"[{:db/id TASK :task/title "mine" :task/rank 2}]"#,
            r#"[[:db/retractEntity [:task/code "a"]]]"#,
            "",
        ),
        ("[[:db/retractEntity TASK]]", "[]", "rank 1, title theirs"),
        (&with_other, &merged, "rank 1, serial 7, title merged"),
        // A whole replacement does not create the entity twice.
        (
            &with_other,
            &format!(r#"[{{:task/code "a" :task/title "again"}} {other}]"#),
            "rank 1, serial 7, title again",
        ),
    ] {
        let server = server_with_a_task();
        let mut tab = in_conflict(&server, mine);
        resolve(&mut tab, resolution);
        tab.sync();
        assert_eq!((tab.take_outcomes(), tab.rejections.len()), (vec![None], 0), "{mine} {resolution}");
        assert_eq!(tab.rows(FACTS).join(", ").replace('"', ""), expected, "{mine} {resolution}");
    }
}

#[test]
fn the_kept_edits_are_still_checked_against_what_the_user_saw() {
    let server = server_with_a_task();
    let mut tab = in_conflict(&server, r#"[{:db/id TASK :task/title "mine" :task/rank 2}]"#);
    server.commit(r#"[{:task/code "a" :task/rank 3}]"#);
    tab.sync();
    resolve(&mut tab, &retitle("merged"));
    tab.sync();
    assert_eq!((tab.conflicts(), tab.rejections.len()), (vec!["task/rank 1 2 3".to_owned()], 1));
}

#[test]
fn work_is_either_rejected_or_pending_whenever_its_resolution_is_interrupted() {
    for is_stored in [false, true] {
        let server = server_with_a_task();
        let mut tab = in_conflict(&server, &retitle("mine"));
        resolve(&mut tab, &retitle("merged"));
        assert_eq!(tab.rejections, []);
        tab.write_store(!is_stored);
        let expected = (usize::from(!is_stored), u32::from(is_stored));
        for tab in [&tab, &offline(&server, &tab.store.copy(), Settings::default())] {
            assert_eq!((tab.rejections.len(), tab.status.pending), expected);
        }
        assert_eq!(synced(&server, &tab.store, Settings::default()).rejections.len(), expected.0);
    }
}

#[test]
fn a_rejection_that_is_repeated_together_with_its_resolution_is_not_kept() {
    let server = server_with_a_task();
    let mut tab = device(&server);
    tab.transact(&retitle("mine"), Transact { checked: true, ..Transact::default() }).unwrap();
    tab.flush();
    server.commit(&retitle("theirs"));
    while tab.send() || tab.receive() || tab.update(0) {}
    // The record of the rejection is lost in a crash.
    tab.writes.clear();
    resolve(&mut tab, &retitle("merged"));
    tab.write_store(false);
    let mut tab = offline(&server, &tab.store, Settings::default());
    tab.sync();
    assert_eq!((tab.take_outcomes(), tab.rejections.len()), (vec![Some(Code::CasFailed), None], 0));
}

#[test]
fn a_resolution_keeps_the_other_edits_after_an_excision() {
    let server = server_with_a_task();
    let mut tab = in_conflict(&server, r#"[{:db/id TASK :task/title "mine" :task/rank 2}]"#);
    server.commit(r#"[{:db/excise [:person/name "Bo"]}]"#);
    tab.sync();
    assert_eq!(value_text(&tab.rejections[0].conflicts[0].theirs), r#""theirs""#);
    resolve(&mut tab, &retitle("merged"));
    tab.sync();
    assert_eq!(tab.rows(FACTS), [r#""rank" 2"#, r#""title" "merged""#]);
}

#[test]
fn a_rejection_does_not_keep_a_value_that_was_excised_while_its_transaction_was_pending() {
    for data in ["[[:db/retractEntity TASK]]", r#"[{:db/id TASK :task/title "mine" :task/secret "new"}]"#] {
        let server = server_with_a_task();
        server.commit(r#"[{:task/code "a" :task/secret "confidential"}]"#);
        let mut tab = device(&server);
        let task = tab.rows("[:find ?e :where [?e :task/code]]").remove(0);
        let checked = Transact { checked: true, ..Transact::default() };
        let mut other = Tab::open(&server, &tab.store, "ana", Settings::default());
        server.commit(&format!("[{{:db/excise {task} :db.excise/attrs [:task/secret]}}]"));
        if data.contains("retract") {
            server.commit(&retitle("theirs"));
        }
        tab.sync();
        assert!(!tab.store.contains("confidential"));
        // This tab has not read the excision yet.
        other.transact(&data.replace("TASK", &task), checked).unwrap();
        other.flush();
        assert!(tab.store.contains("confidential"), "the entry has its checks");
        tab.sync();
        other.flush();
        for tab in [&mut tab, &mut other] {
            assert_eq!((tab.take_outcomes(), tab.rejections.len()), (vec![Some(Code::CasFailed)], 1));
        }
        assert!(!tab.store.contains("confidential"), "{data}");
    }
}

#[test]
fn a_rejection_keeps_the_values_that_were_read_after_an_excision() {
    let server = server_with_a_task();
    server.commit(r#"[{:db/excise [:person/name "Bo"]}]"#);
    let tab = in_conflict(&server, &retitle("mine"));
    let mine = tab.rejections[0].conflicts[0].mine.as_ref().unwrap();
    assert_eq!(value_text(&mine.base), r#""first""#);
}

#[test]
fn the_resolution_of_the_commit_of_a_draft_removes_the_draft() {
    let server = server_with_a_task();
    server.commit(r#"[{:draft/name "plan"}]"#);
    let (mut tab, name) = (device(&server), "plan".to_owned());
    let data = r#"[{:task/code "a" :task/title "mine"} {:task/team "red" :task/serial 7}]"#;
    tab.transact(data, Transact { draft: name.clone(), ..Transact::default() }).unwrap();
    tab.sync();
    server.commit(&retitle("theirs"));
    let command = Some(Command::Commit(Default::default()));
    tab.enqueue(|tx_id| Input::Draft(DraftCommand { name, tx_id, command })).unwrap();
    tab.sync();
    resolve(&mut tab, "[]");
    tab.sync();
    assert_eq!(tab.take_outcomes(), [None, Some(Code::CasFailed), None]);
    assert_eq!(tab.rows(FACTS), [r#""rank" 1"#, r#""serial" 7"#, r#""title" "theirs""#]);
    assert!(server.query("[:find ?e . :where [?e :draft/name]]").is_nil());
}
