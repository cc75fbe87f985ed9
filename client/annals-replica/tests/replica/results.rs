//! A local result equals the server's, or is an error.

use std::collections::BTreeSet;

use annals_edn::{Code, Node};
use annals_replica::v1::input::Input;
use annals_replica::v1::{Scopes, Settings, Transact};

use crate::model::{Server, TITLES, Tab, device, offline, query, quoted, retitle, scope, server_with_a_task};

fn assert_equals_server(tab: &mut Tab, server: &Server, text: &str) {
    let local: BTreeSet<String> = tab.rows(text).iter().map(|row| format!("[{row}]")).collect();
    let (Node::Set(rows) | Node::Vector(rows)) = server.query(text).node else { panic!("not a relation") };
    assert!(!local.is_empty(), "{text}");
    assert_eq!(local, rows.iter().map(ToString::to_string).collect(), "{text}");
}

#[test]
fn former_names_resolve_until_they_are_reused_also_from_the_store() {
    let server = server_with_a_task();
    server.commit(r#"[{:db/id "open" :db/ident :state/open} {:task/code "a" :task/owner "open"}]"#);
    let mut tab = device(&server);
    server.commit("[{:db/id :task/title :db/ident :task/name} {:db/id :state/open :db/ident :state/new}]");
    server.commit("[{:db/id :task/name :db/ident :task/label}]");
    tab.sync();
    let by_names = "[:find ?x ?y :where [?e :task/owner :state/open] [?e :task/name ?x] [?e :task/label ?y]]";
    for tab in [&mut offline(&server, &tab.store.copy(), Settings::default()), &mut device(&server), &mut tab]
    {
        assert_equals_server(tab, &server, TITLES);
        assert_equals_server(tab, &server, by_names);
        assert_equals_server(tab, &server, "[:find ?name :where [:task/title :db/ident ?name]]");
    }
    tab.transact(&retitle("mine"), Transact { checked: true, ..Transact::default() }).unwrap();
    assert_eq!(tab.rows(TITLES), quoted(["mine"]));
    server.commit("[{:db/id :task/rank :db/ident :task/name} [:db/reuse-name :task/name]]");
    tab.sync();
    assert_equals_server(&mut tab, &server, by_names);
    assert!(tab.reported.errors.is_empty(), "{:?}", tab.reported.errors);
}

#[test]
fn transactions_are_those_of_the_server_and_facts_do_not_have_one() {
    let server = server_with_a_task();
    server.commit(r#"[{:task/code "a" :task/owner "datomic.tx"} {:db/id "datomic.tx" :log/mark 7}]"#);
    let mut tab = device(&server);
    assert!(tab.rows("[:find ?at :where [_ :db/txInstant ?at] [(> ?at #inst \"1971\")]]").is_empty());
    let scopes = vec![
        scope("[:find ?e :where [?e :task/team]]", ""),
        scope("[:find ?e :where [?e :db/txInstant]]", ""),
    ];
    tab.notify(Input::Hold(Scopes { scopes }));
    tab.sync();
    let owner = "[:find ?at ?mark :where [_ :task/owner ?tx] [?tx :db/txInstant ?at] [?tx :log/mark ?mark]]";
    // Their local ts are those of other transactions on the server.
    (0..8).for_each(|_| _ = tab.edit(r#"[{:db/id "datomic.tx" :log/mark 8}]"#));
    for text in [
        owner,
        "[:find ?tx ?at :where [?tx :db/txInstant ?at]]",
        "[:find (max ?at) :where [_ :db/txInstant ?at]]",
    ] {
        assert_equals_server(&mut tab, &server, text);
    }
    for text in [
        "[:find ?tx :where [_ :task/title _ ?tx]]",
        "[:find ?e :where [?e :task/code] [(q [:find ?tx . :where [_ :task/title _ ?tx]] $) ?newest]]",
        "[:find ?e :where [(tx-data $ 1) [[?e]]]]",
    ] {
        assert_eq!(tab.read(query(text)).error, Some(Code::Unsupported), "{text}");
    }
    tab.edit(r#"[{:task/code "a" :task/owner "datomic.tx"} {:db/id "datomic.tx" :log/mark 9}]"#);
    assert!(tab.rows(owner).is_empty());
    tab.sync();
    assert_equals_server(&mut tab, &server, owner);
    assert!(tab.reported.errors.is_empty(), "{:?}", tab.reported.errors);
}

#[test]
fn a_search_equals_the_servers_and_finds_pending_edits() {
    let server = server_with_a_task();
    server.commit("[{:db/id :task/title :db/fulltext true}]");
    server.commit(r#"[{:task/code "b" :task/team "red" :task/title "red fox"} {:task/code "c" :task/team "red" :task/title "fox"}]"#);
    let mut tab = device(&server);
    let search = r#"[:find ?title ?score :where [(fulltext $ :task/title "fox") [[?e ?title ?tx ?score]]]]"#;
    assert_equals_server(&mut tab, &server, search);
    tab.edit(&retitle("my fox"));
    assert_eq!(tab.rows(search).len(), 3);
    tab.sync();
    assert_equals_server(&mut tab, &server, search);
    assert_eq!(tab.read(query(&search.replacen("?title", "?tx", 1))).error, Some(Code::Unsupported));
}

#[test]
fn an_edit_is_shown_although_its_spec_reads_data_outside_the_scopes() {
    let server = server_with_a_task();
    server.commit(r#"[{:db/ident :task/staffed? :db/fn {:params [?e] :where [[?e :task/team ?t] [_ :member/team ?t]]}}]"#);
    server.commit("[{:db/ident :task/valid :db.entity/attrs [:task/title] :db.entity/preds task/staffed?}]");
    let (mut tab, checked) = (device(&server), Transact { checked: true, ..Transact::default() });
    tab.transact(r#"[{:task/code "a" :task/title "mine" :db/ensure :task/valid}]"#, checked.clone()).unwrap();
    assert_eq!(tab.rows(TITLES), quoted(["mine"]));
    let untitled = tab.transact(r#"[{:task/team "red" :db/ensure :task/valid}]"#, checked);
    assert_eq!(untitled.unwrap_err().code(), Code::EntityAttr);
    tab.sync();
    assert_eq!(tab.take_outcomes(), [None]);
}
