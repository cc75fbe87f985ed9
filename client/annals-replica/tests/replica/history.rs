//! The window of past bases.

use annals_edn::Code;
use annals_replica::v1::input::Input;
use annals_replica::v1::{Read, Settings, TransactionIds};

use crate::model::{Store, TITLES, Tab, device, query, quoted, retitle, scope, server_with_a_task, synced};

fn title_at(tab: &mut Tab, t: u64) -> Result<String, Code> {
    let local = tab.read(Read { as_of_t: Some(t), ..query(TITLES) });
    local.error.map_or(Ok(local.rows.concat().replace('"', "")), Err)
}

#[test]
fn the_latest_bases_are_kept_and_others_are_errors() {
    let server = server_with_a_task();
    let mut tab = synced(&server, &Store::default(), Settings { history_count: 3, ..Settings::default() });
    let mut titles = vec![(server.basis(), "first".to_owned())];
    for n in 0..200 {
        // The replica never sees this basis.
        let skipped = server.commit(&retitle("skipped"));
        titles.push((server.commit(&retitle(&format!("title {n}"))), format!("title {n}")));
        tab.sync();
        let (dropped, kept) = titles.split_at(titles.len().saturating_sub(4));
        assert_eq!(tab.report().bases, kept.iter().map(|(t, _)| *t).collect::<Vec<_>>());
        kept.iter().for_each(|(t, title)| assert_eq!(title_at(&mut tab, *t).as_ref(), Ok(title)));
        for t in dropped.last().map(|(t, _)| *t).into_iter().chain([skipped]) {
            assert_eq!(title_at(&mut tab, t), Err(Code::BasisCollected));
        }
    }
    assert!(title_at(&mut tab, server.basis() + 1).is_err());
}

#[test]
fn a_basis_expires_by_the_time_since_it_was_superseded() {
    let server = server_with_a_task();
    let mut tab = synced(&server, &Store::default(), Settings { history_ms: 1000, ..Settings::default() });
    let first = server.basis();
    tab.now_ms += 60_000;
    let second = server.commit(&retitle("second"));
    tab.sync();
    tab.now_ms += 999;
    assert_eq!(title_at(&mut tab, first), Ok("first".to_owned()));
    tab.now_ms += 2;
    assert_eq!(title_at(&mut tab, first), Err(Code::BasisCollected));
    assert_eq!(tab.report().bases, [second]);
}

#[test]
fn history_is_off_by_default_and_has_no_pending_transactions() {
    let server = server_with_a_task();
    let (mut tab, first) = (device(&server), server.basis());
    let second = server.commit(&retitle("second"));
    tab.sync();
    tab.edit(&retitle("mine"));
    assert_eq!(tab.rows(TITLES), quoted(["mine"]));
    assert_eq!(title_at(&mut tab, first), Err(Code::BasisCollected));
    assert_eq!(title_at(&mut tab, second), Ok("second".to_owned()));
}

#[test]
fn an_excision_ends_the_history() {
    let server = server_with_a_task();
    let mut tab = synced(&server, &Store::default(), Settings { history_count: 9, ..Settings::default() });
    let first = server.basis();
    server.commit(&retitle("second"));
    tab.edit(r#"[[:db/cas [:task/code "a"] :task/title "first" "rejected"]]"#);
    tab.sync();
    assert_eq!(tab.take_outcomes(), [Some(Code::CasFailed)]);
    let excision = server.commit(r#"[{:db/excise [:task/code "a"] :db.excise/attrs [:task/title]}]"#);
    tab.sync();
    assert_eq!(tab.report().bases, [excision]);
    assert_eq!(title_at(&mut tab, first), Err(Code::BasisCollected));
    // The user's own transaction has the first title, and is kept until it is dismissed.
    assert!(!tab.store.contains("second"));
    let ids = vec![tab.rejections[0].outcome.clone().unwrap().tx_id];
    tab.notify(Input::Dismiss(TransactionIds { ids }));
    tab.now_ms += 60_000;
    server.commit("[]");
    tab.sync();
    assert!(!tab.store.contains("first"));
}

#[test]
fn a_basis_before_a_wanted_scope_was_loaded_is_an_error() {
    let server = server_with_a_task();
    let mut tab = synced(&server, &Store::default(), Settings { history_count: 9, ..Settings::default() });
    let (first, second) = (server.basis(), server.commit(&retitle("second")));
    tab.sync();
    assert_eq!(tab.report().bases, [first, second]);
    tab.want(vec![scope("[:find ?e :where [?e :person/name]]", "")]);
    assert_eq!((title_at(&mut tab, first), tab.report().bases), (Err(Code::BasisCollected), vec![second]));
}
