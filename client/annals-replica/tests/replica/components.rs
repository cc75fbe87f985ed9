//! A checked transaction and a draft do to components what the same transaction does online.

use annals_edn::{Code, Edn};
use annals_replica::v1::draft_command::Command;
use annals_replica::v1::input::Input;
use annals_replica::v1::{DraftCommand, Empty, Transact};
use annals_wire::value::from_edn;

use crate::model::{Server, Tab, device, server_with_a_task};

const SCHEMA: &str = "
    [{:db/ident :task/step :db/valueType :db.type/ref :db/cardinality :db.cardinality/one :db/isComponent true}
     {:db/ident :task/steps :db/valueType :db.type/ref :db/cardinality :db.cardinality/many :db/isComponent true}
     {:db/ident :step/rank :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]";

fn run(tab: &mut Tab, command: Command) {
    let name = "plan".to_owned();
    tab.enqueue(|tx_id| Input::Draft(DraftCommand { name, tx_id, command: Some(command) })).unwrap();
}

fn ranks(server: &Server) -> String {
    server.query("[:find (sum ?rank) . :where [_ :step/rank ?rank]]").to_string()
}

fn server_after(setup: &str) -> Server {
    let server = server_with_a_task();
    server.commit(SCHEMA);
    server.commit("[{:step/rank 100}]");
    server.commit(setup);
    server
}

fn send(tab: &mut Tab, data: &str, is_draft: bool) {
    if is_draft {
        run(tab, Command::Create(from_edn(&Edn::map(Vec::new()))));
        tab.transact(data, Transact { draft: "plan".to_owned(), ..Transact::default() }).unwrap();
        run(tab, Command::Commit(Empty {}));
    } else {
        tab.transact(data, Transact { checked: true, ..Transact::default() }).unwrap();
    }
}

/// Asserts that `data`, sent after `setup` as a checked transaction or in a draft, leaves steps whose ranks add up to `sum`.
fn assert_leaves(setup: &str, data: &str, sum: &str) {
    for is_draft in [false, true] {
        let server = server_after(setup);
        let mut tab = device(&server);
        send(&mut tab, data, is_draft);
        tab.sync();
        assert!(tab.take_outcomes().iter().all(Option::is_none), "{data}, draft: {is_draft}");
        assert_eq!(ranks(&server), sum, "{data}, draft: {is_draft}");
    }
}

#[test]
fn a_replaced_component_stays_if_it_has_an_owner_outside_the_scopes() {
    let setup = r#"[{:task/code "a" :task/step "s"} {:db/id "s" :task/team "red" :step/rank 1} {:db/id "o" :task/step "s"}]"#;
    assert_leaves(setup, r#"[[:db/patch [:task/code "a"] {:task/step nil}]]"#, "101");
    assert_leaves(setup, r#"[[:db/patch [:task/code "a"] {:task/step {:step/rank 2}}]]"#, "103");
}

#[test]
fn a_detached_component_stays_when_another_is_set() {
    let setup = r#"[{:task/code "a" :task/step {:task/team "red" :step/rank 1}}]"#;
    let data = r#"[[:db/retract [:task/code "a"] :task/step] [:db/add [:task/code "a"] :task/step "s"] {:db/id "s" :step/rank 2}]"#;
    assert_leaves(setup, data, "103");
}

#[test]
fn a_patch_deletes_components_outside_the_scopes() {
    let setup = r#"[{:task/code "a" :task/step {:step/rank 1} :task/steps [{:step/rank 2} {:step/rank 4}]}]"#;
    assert_leaves(setup, r#"[[:db/patch [:task/code "a"] {:task/step nil}]]"#, "106");
    assert_leaves(setup, r#"[[:db/patch [:task/code "a"] {:task/steps [{:step/rank 8}]}]]"#, "109");
}

#[test]
fn a_removal_conflicts_with_a_component_that_was_set_meanwhile() {
    for is_draft in [false, true] {
        let server = server_after(r#"[{:task/code "a" :task/step {:step/rank 1}}]"#);
        let mut tab = device(&server);
        send(&mut tab, r#"[[:db/patch [:task/code "a"] {:task/step nil}]]"#, is_draft);
        server.commit(
            r#"[[:db/retract [:task/code "a"] :task/step] {:task/code "a" :task/step {:step/rank 2}}]"#,
        );
        tab.sync();
        assert_eq!(tab.take_outcomes().pop(), Some(Some(Code::CasFailed)), "draft: {is_draft}");
        assert_eq!(ranks(&server), "103", "draft: {is_draft}");
    }
}

#[test]
fn a_draft_keeps_the_components_that_were_added_meanwhile() {
    let server = server_after(r#"[{:task/code "a" :task/steps [{:step/rank 1}]}]"#);
    let mut tab = device(&server);
    send(&mut tab, r#"[[:db/patch [:task/code "a"] {:task/steps []}]]"#, true);
    server.commit(r#"[{:task/code "a" :task/steps [{:step/rank 2}]}]"#);
    tab.sync();
    assert_eq!(ranks(&server), "102");
}
