//! A store that several organizations use in turn passes neither data nor transactions from one to the next.

use annals_edn::Code;
use annals_replica::v1::input::Input;
use annals_replica::v1::{Settings, Transact};

use crate::model::{Server, Store, TITLES, Tab, edit_texts, offline, query, quoted, server_with_a_task};

const TASK: &str = r#"[{:task/team "red" :task/title "offer"}]"#;

fn open(server: &Server, store: &Store, organization: Option<&str>) -> Tab {
    let mut tab = offline(server, store, Settings::default());
    organization.into_iter().for_each(|name| tab.notify(Input::Organization(name.to_owned())));
    tab
}

/// A store with the data of `organization`, and a pending transaction that was made before its next JWT was known.
fn with_pending(server: &Server, organization: Option<&str>) -> Store {
    let store = Store::default();
    open(server, &store, organization).sync();
    let mut tab = open(server, &store, None);
    tab.edit(TASK);
    tab.flush();
    store
}

#[test]
fn a_transaction_is_sent_only_for_its_organization() {
    for (before, after, outcome) in [
        (Some("acme"), "acme", None),
        (Some("acme"), "zenith", Some(Code::Config)),
        (Some("acme"), "", Some(Code::Config)),
        (Some(""), "acme", Some(Code::Config)),
        (None, "acme", Some(Code::Config)),
        (None, "", None),
    ] {
        let server = server_with_a_task();
        let mut tab = open(&server, &with_pending(&server, before), Some(after));
        let basis = server.basis();
        tab.sync();
        assert_eq!(tab.take_outcomes(), [outcome], "from {before:?} to {after:?}");
        assert_eq!(
            (server.basis() == basis, tab.rejections.len() == 1),
            (outcome.is_some(), outcome.is_some())
        );
    }
}

#[test]
fn another_organization_sees_neither_the_data_nor_the_predictions() {
    let server = server_with_a_task();
    let store = with_pending(&server, Some("acme"));
    assert_eq!(open(&server, &store, Some("acme")).rows(TITLES), quoted(["first", "offer"]));
    let mut tab = open(&server, &store, Some("zenith"));
    assert_eq!((tab.read(query(TITLES)).rows.len(), tab.status.complete, tab.status.era), (0, false, 1));
}

#[test]
fn a_rejected_transaction_can_be_repeated_only_for_its_organization() {
    let server = server_with_a_task();
    let store = with_pending(&server, Some("acme"));
    open(&server, &store, Some("zenith")).sync();
    for (organization, outcome) in [("zenith", Some(Code::Config)), ("acme", None)] {
        let mut tab = open(&server, &store, Some(organization));
        tab.sync();
        assert_eq!(edit_texts(&tab.rejections[0]), [r#"+ task/team "red""#, r#"+ task/title "offer""#]);
        tab.transact(TASK, Transact { resolves: tab.rejections.first().cloned(), ..Transact::default() })
            .unwrap();
        tab.sync();
        assert_eq!(tab.take_outcomes(), [outcome]);
    }
}

#[test]
fn a_transaction_from_before_the_first_connection_belongs_to_the_first_organization() {
    let server = server_with_a_task();
    let mut tab = open(&server, &Store::default(), None);
    tab.edit(TASK);
    tab.notify(Input::Organization("acme".to_owned()));
    tab.sync();
    assert_eq!(tab.take_outcomes(), [None]);
}
