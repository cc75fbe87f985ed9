//! Predictions, provisional ids, conflicts and the flags of results.

use annals_edn::Code;
use annals_replica::v1::input::Input;
use annals_replica::v1::{Settings, Transact};
use annals_wire::v1;
use annals_wire::v1::subscription::Subject;

use crate::model::{
    Store, TITLES, Tab, device, offline, query, quoted, retitle, scope, server_with_a_task, synced,
};

const NEW_TASK: &str = r#"[{:db/id "task" :task/team "red" :task/title "new"}]"#;
const NOTED_TITLES: &str = "[:find [?title ...] :where [_ :note/task ?e] [?e :task/title ?title]]";

#[test]
fn only_results_that_depend_on_a_queued_transaction_are_pending() {
    let mut tab = device(&server_with_a_task());
    tab.subscribe(1, query(TITLES));
    tab.subscribe(2, query("[:find ?rank :where [_ :task/rank ?rank]]"));
    tab.edit(&retitle("mine"));
    assert_eq!(tab.subscriptions[&1].1.rows, quoted(["mine"]));
    assert_eq!((tab.subscriptions[&1].1.pending, tab.subscriptions[&2].1.pending), (true, false));
    assert_eq!((tab.read(query(TITLES)).pending, tab.status.pending), (true, 1));
    tab.sync();
    assert_eq!(tab.subscriptions[&1].1.rows, quoted(["mine"]));
    assert_eq!((tab.subscriptions[&1].1.pending, tab.status.pending), (false, 0));
}

#[test]
fn results_are_complete_once_all_wanted_scopes_are_loaded_also_from_the_store() {
    let (server, store) = (server_with_a_task(), Store::default());
    let mut tab = offline(&server, &store, Settings::default());
    assert!(!tab.status.complete);
    tab.sync();
    assert!(tab.status.complete);
    let mut tab = offline(&server, &store, Settings::default());
    assert!(tab.status.complete);
    tab.want(vec![tab.wanted[0].clone(), scope("[:find ?e :where [?e :person/name]]", "")]);
    let loaded: Vec<bool> = tab.status.scopes.iter().map(|scope| scope.loaded).collect();
    assert_eq!((tab.status.complete, loaded), (false, vec![true, false]));
}

#[test]
fn a_strong_transaction_appears_with_its_commit() {
    let mut tab = device(&server_with_a_task());
    tab.transact(&retitle("strong"), Transact { strong: true, ..Transact::default() }).unwrap();
    tab.flush();
    assert_eq!(tab.rows(TITLES), quoted(["first"]));
    tab.sync();
    assert_eq!((tab.rows(TITLES), tab.take_outcomes()), (quoted(["strong"]).into(), vec![None]));
}

#[test]
fn a_provisional_id_works_before_and_after_its_commit() {
    let server = server_with_a_task();
    let mut tab = device(&server);
    let task = tab.edit(NEW_TASK);
    tab.edit(&format!("[{{:note/task {task}}}]"));
    assert_eq!(tab.rows(NOTED_TITLES), quoted(["new"]));
    tab.sync();
    let real = server.query(r#"[:find ?e . :where [?e :task/title "new"]]"#).as_long().unwrap() as u64;
    assert_ne!(real, task);
    assert!(tab.reported.aliases.iter().any(|alias| (alias.provisional, alias.entity) == (task, real)));
    let mut read = query("[:find ?title :in $ ?e :where [?e :task/title ?title]]");
    if let Some(Subject::Query(query)) = &mut read.subscription.as_mut().unwrap().subject {
        query.inputs.push(v1::QueryInput { input: Some(v1::query_input::Input::Edn(task.to_string())) });
    }
    assert_eq!(tab.read(read).rows, quoted(["new"]));
    tab.edit(&format!(r#"[[:db/add {task} :task/title "renamed"]]"#));
    tab.sync();
    assert_eq!(server.query(NOTED_TITLES).to_string(), r#"["renamed"]"#);
    assert_eq!(tab.take_outcomes(), [None; 3]);
}

#[test]
fn references_survive_a_restart_and_follow_an_upsert_on_the_server() {
    let (server, store) = (server_with_a_task(), Store::default());
    let mut tab = synced(&server, &store, Settings::default());
    let task = tab.edit(r#"[{:db/id "task" :task/code "b" :task/team "red"}]"#);
    tab.edit(&format!("[{{:note/task {task}}}]"));
    tab.flush();
    server.commit(r#"[{:task/code "b" :task/title "theirs"}]"#);
    let mut tab = synced(&server, &store, Settings::default());
    assert_eq!((tab.rows(NOTED_TITLES), tab.take_outcomes()), (quoted(["theirs"]).into(), vec![None; 2]));
}

#[test]
fn a_transaction_fails_with_the_one_that_creates_its_entity_and_others_continue() {
    let server = server_with_a_task();
    let mut tab = device(&server);
    let task = tab.edit(r#"[{:db/id "task" :task/team "red"} [:db/cas [:task/code "a"] :task/rank 1 2]]"#);
    tab.edit(&format!("[{{:note/task {task}}}]"));
    tab.edit(&retitle("independent"));
    server.commit(r#"[{:task/code "a" :task/rank 9}]"#);
    tab.sync();
    let outcomes = tab.take_outcomes();
    assert!(matches!(outcomes[..], [Some(Code::CasFailed), Some(_), None]), "{outcomes:?}");
    assert!(server.query("[:find ?e . :where [?e :note/task]]").is_nil());
    assert_eq!(tab.rows(TITLES), quoted(["independent"]));
}

#[test]
fn a_checked_transaction_reports_base_mine_and_theirs() {
    let server = server_with_a_task();
    let (mut tab, checked) = (device(&server), Transact { checked: true, ..Transact::default() });
    tab.transact(r#"[{:task/code "a" :task/title "mine" :task/rank 2}]"#, checked.clone()).unwrap();
    server.commit(&retitle("theirs"));
    tab.sync();
    assert_eq!(tab.conflicts(), [r#"task/title "first" "mine" "theirs""#]);
    assert_eq!(tab.rows(TITLES), quoted(["theirs"]));
    // The second builds on the first, and the server changes another attribute.
    tab.transact(&retitle("merged"), checked.clone()).unwrap();
    tab.transact(&retitle("merged again"), checked).unwrap();
    server.commit(r#"[{:task/code "a" :task/rank 3}]"#);
    tab.sync();
    assert_eq!(tab.take_outcomes(), [Some(Code::CasFailed), None, None]);
}

#[test]
fn a_checked_retraction_fails_only_if_the_value_has_been_replaced() {
    let (retract, delete) = (
        r#"[[:db/retract [:task/code "a"] :task/title "first"]]"#,
        r#"[[:db/retractEntity [:task/code "a"]]]"#,
    );
    for mine in [retract, delete] {
        for (theirs, is_conflict) in [(&*retitle("theirs"), true), (retract, false), ("[]", false)] {
            let server = server_with_a_task();
            let mut tab = device(&server);
            tab.transact(mine, Transact { checked: true, ..Transact::default() }).unwrap();
            server.commit(theirs);
            tab.sync();
            assert_eq!(
                tab.conflicts(),
                Vec::from_iter(is_conflict.then_some(r#"task/title "first" nil "theirs""#))
            );
            assert_eq!(tab.take_outcomes(), [is_conflict.then_some(Code::CasFailed)]);
            assert_eq!(tab.rows(TITLES), Vec::from_iter(is_conflict.then_some(r#""theirs""#)));
        }
    }
}

#[test]
fn a_checked_change_of_a_deleted_entity_is_rejected() {
    let server = server_with_a_task();
    let mut tab = device(&server);
    let task = tab.rows("[:find ?e :where [?e :task/code]]").remove(0);
    let data = format!(r#"[[:db/add {task} :task/title "mine"]]"#);
    tab.transact(&data, Transact { checked: true, ..Transact::default() }).unwrap();
    server.commit(&format!("[[:db/retractEntity {task}]]"));
    tab.sync();
    assert_eq!(tab.conflicts(), [r#"task/title "first" "mine" nil"#]);
    assert_eq!(tab.take_outcomes(), [Some(Code::CasFailed)]);
}

#[test]
fn an_offline_edit_does_not_revive_a_deleted_entity() {
    let server = server_with_a_task();
    let mut tab = device(&server);
    let task = tab.rows("[:find ?e :where [?e :task/code]]").remove(0);
    tab.edit(&format!(r#"[[:db/add {task} :task/title "mine"]]"#));
    server.commit(&format!("[[:db/retractEntity {task}]]"));
    tab.sync();
    assert_eq!(tab.take_outcomes(), [Some(Code::EntityNotFound)]);
    assert!(tab.rows(TITLES).is_empty());
}

#[test]
fn a_checked_patch_deletes_a_component_unless_it_has_been_replaced() {
    let step =
        |rank: u8| format!(r#"[{{:task/code "a" :task/step {{:task/team "red" :step/ranks [{rank}]}}}}]"#);
    for (theirs, outcome, left) in [("[]", None, vec![]), (&*step(2), Some(Code::CasFailed), vec!["2"])] {
        let server = server_with_a_task();
        server.commit(
            "[{:db/ident :task/step :db/valueType :db.type/ref :db/cardinality :db.cardinality/one :db/isComponent true}
              {:db/ident :step/ranks :db/valueType :db.type/long :db/cardinality :db.cardinality/many}]",
        );
        server.commit(&step(1));
        let mut tab = device(&server);
        let patch = r#"[[:db/patch [:task/code "a"] {:task/step nil}]]"#;
        tab.transact(patch, Transact { checked: true, ..Transact::default() }).unwrap();
        server.commit(theirs);
        tab.sync();
        assert_eq!(tab.take_outcomes(), [outcome]);
        tab.want(vec![scope("[:find ?e :where [?e :step/ranks]]", "")]);
        tab.sync();
        assert_eq!(tab.rows("[:find ?rank :where [_ :step/ranks ?rank]]"), left);
    }
}

#[test]
fn only_a_malformed_transaction_fails_locally() {
    let server = server_with_a_task();
    let mut tab = device(&server);
    for (data, code) in [("[{:a", Code::EdnUnexpectedEof), ("7", Code::NotTransactionData)] {
        assert_eq!(tab.transact(data, Transact::default()).unwrap_err().code(), code);
    }
    let outside_scopes = r#"[[:db/add [:task/code "a"] :task/owner [:person/name "Bo"]]]"#;
    assert!(!tab.transact(outside_scopes, Transact::default()).unwrap().1.unpredicted.is_empty());
    tab.sync();
    assert_eq!(tab.take_outcomes(), [None]);
}

#[test]
fn a_long_offline_queue_is_committed_in_order() {
    let (server, store) = (server_with_a_task(), Store::default());
    let mut tab = synced(&server, &store, Settings::default());
    for rank in 1..=600 {
        tab.edit(&format!(r#"[[:db/cas [:task/code "a"] :task/rank {rank} {}]]"#, rank + 1));
    }
    tab.flush();
    let mut tab = synced(&server, &store, Settings::default());
    assert_eq!(tab.take_outcomes(), [None; 600]);
    assert_eq!(tab.rows("[:find ?rank :where [_ :task/rank ?rank]]"), ["601"]);
}

#[test]
fn the_queue_of_a_deleted_database_is_returned_to_the_application() {
    let server = server_with_a_task();
    let mut tab = device(&server);
    tab.disconnect(None);
    tab.edit(NEW_TASK);
    server.recreate();
    tab.sync();
    assert!(tab.reported.settled[0].data.is_some());
    assert_eq!(tab.take_outcomes(), [Some(Code::DbNotFound)]);
    assert_eq!((tab.rows(TITLES).len(), tab.status.complete, tab.status.basis_t), (0, true, server.basis()));
}

#[test]
fn a_crash_after_a_local_rejection_shows_no_transaction_twice() {
    let (server, store) = (server_with_a_task(), Store::default());
    let mut tab = synced(&server, &store, Settings::default());
    let task = tab.edit(r#"[{:db/id "task" :task/team "red"} [:db/cas [:task/code "a"] :task/rank 1 2]]"#);
    server.commit(r#"[{:task/code "a" :task/rank 9}]"#);
    tab.edit(&retitle("earlier"));
    tab.edit(&format!("[{{:note/task {task}}}]"));
    tab.edit(NEW_TASK);
    tab.flush();
    // The first outcome is stored, and the later ones are not.
    for is_stored in [true, false] {
        tab.send();
        tab.update(0);
        while tab.receive() || (is_stored && tab.flush()) {}
    }
    while tab.send() {}
    drop(tab);
    let mut tab = offline(&server, &store, Settings::default());
    tab.connect();
    while tab.send() || tab.receive() || tab.update(0) || tab.flush() {
        assert_eq!(tab.rows(r#"[:find ?e :where [?e :task/title "new"]]"#).len(), 1);
    }
    assert_eq!(tab.status.pending, 0);
}

#[test]
fn a_crash_with_large_transactions_in_flight_shows_none_twice() {
    let (server, store) = (server_with_a_task(), Store::default());
    let mut tab = synced(&server, &store, Settings::default());
    let large =
        format!(r#"[{{:task/team "red" :task/title "new"}} {{:task/secret "{}"}}]"#, "x".repeat(900 << 10));
    for _ in 0..6 {
        tab.edit(&large);
    }
    tab.flush();
    // No outcome is stored.
    while tab.send() || tab.receive() || tab.update(0) {}
    drop(tab);
    let mut tab = offline(&server, &store, Settings::default());
    tab.connect();
    while tab.send() || tab.receive() || tab.update(0) || tab.flush() {
        assert_eq!(tab.rows(r#"[:find ?e :where [?e :task/title "new"]]"#).len(), 6);
    }
    assert_eq!(tab.take_outcomes(), [None; 6]);
}

#[test]
fn a_tab_that_has_missed_an_outcome_is_told_so() {
    let server = server_with_a_task();
    let mut owner = device(&server);
    let mut frozen = Tab::open(&server, &owner.store, "ana", Settings::default());
    frozen.edit(NEW_TASK);
    frozen.flush();
    for _ in 0..600 {
        owner.edit("[]");
        owner.sync();
    }
    owner.notify(Input::WriteSnapshot(Default::default()));
    owner.flush();
    frozen.flush();
    assert_eq!(frozen.take_outcomes(), [Some(Code::UnknownOutcome)]);
    assert_eq!((frozen.rows(TITLES), frozen.status.pending), (quoted(["first", "new"]).into(), 0));
}

#[test]
fn schema_and_functions_can_be_transacted() {
    let server = server_with_a_task();
    let mut tab = device(&server);
    tab.edit("[{:db/ident :task/due :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]");
    tab.edit("[{:db/ident :task/due? :db/fn {:params [?e] :where [[?e :task/due]]}}]");
    tab.edit(r#"[{:task/code "a" :task/due 7}]"#);
    tab.sync();
    assert_eq!(tab.take_outcomes(), [None; 3]);
    assert_eq!(tab.rows("[:find ?code :where [?e :task/code ?code] [(task/due? ?e)]]"), quoted(["a"]));
}

#[test]
fn the_queue_is_bounded() {
    let mut tab = device(&server_with_a_task());
    tab.disconnect(None);
    let mut queue = || tab.transact("[]", Transact { strong: true, ..Transact::default() }).err();
    let first = (0..).find_map(|at| Some((at, queue()?.code())));
    assert_eq!(first, Some((10_000, Code::Overloaded)));
}
