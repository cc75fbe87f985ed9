//! Stores that are corrupt or were written by a later version, and the size of a store.

use annals_edn::Code;
use annals_replica::v1::input::Input;
use annals_replica::v1::{QueueEntry, Record, Scopes, Settings};
use annals_wire::Message;
use bytes::Bytes;

use crate::model::{Server, Store, TITLES, device, offline, quoted, retitle, server_with_a_task, synced};

/// A store with several records, and the queued titles "one", "two" and "three".
fn filled() -> (Server, Store) {
    let server = server_with_a_task();
    let mut tab = device(&server);
    server.commit(&retitle("second"));
    tab.sync();
    ["one", "two", "three"].iter().for_each(|title| _ = tab.edit(&retitle(title)));
    tab.flush();
    (server, tab.store.clone())
}

fn title(server: &Server) -> String {
    server.query("[:find ?title . :where [_ :task/title ?title]]").as_str().unwrap().to_owned()
}

#[test]
fn unreadable_records_are_loaded_again_and_the_queue_is_kept() {
    let future = Bytes::from(Record { format: 2, ..Record::default() }.encode_to_vec());
    for (unreadable, at) in [(future.clone(), 0), (future, 1), (Bytes::from_static(b"\xff\xff"), 1)] {
        let (server, store) = filled();
        store.0.borrow_mut().records[at].1 = unreadable;
        let mut tab = offline(&server, &store, Settings::default());
        assert_eq!((tab.reported.errors.len(), tab.status.pending), (1, 3));
        tab.sync();
        assert_eq!((tab.take_outcomes(), title(&server)), (vec![None; 3], "three".to_owned()));
        let mut tab = offline(&server, &store, Settings::default());
        assert_eq!((tab.reported.errors.len(), tab.rows(TITLES)), (0, quoted(["three"]).into()));
    }
}

#[test]
fn an_unreadable_entry_stops_the_queue_and_is_kept() {
    let future: fn(Bytes) -> Bytes =
        |entry| QueueEntry { format: 2, ..QueueEntry::decode(entry).unwrap() }.encode_to_vec().into();
    for spoil in [future, |_| Bytes::from_static(b"\xff\xff")] {
        let (server, store) = filled();
        let entry = store.0.borrow().entries[1].2.clone();
        store.0.borrow_mut().entries[1].2 = spoil(entry);
        let mut tab = synced(&server, &store, Settings::default());
        tab.edit(&retitle("four"));
        tab.sync();
        assert_eq!(tab.reported.errors[0].code(), Code::FormatUnsupported);
        assert_eq!((title(&server), store.0.borrow().entries.len()), ("one".to_owned(), 3));
    }
}

#[test]
fn no_corrupt_byte_causes_a_panic() {
    let (server, store) = filled();
    let mut random = fastrand::Rng::with_seed(annals_seeds::first_seed(1));
    for _ in 0..300 {
        let copy = store.copy();
        let mut state = copy.0.borrow_mut();
        let (record, entry) = (random.usize(..state.records.len()), random.usize(..state.entries.len()));
        let target = if random.bool() { &mut state.records[record].1 } else { &mut state.entries[entry].2 };
        let mut bytes = target.to_vec();
        bytes[random.usize(..target.len())] ^= 1 << random.u8(..8);
        *target = bytes.into();
        drop(state);
        let mut tab = offline(&server, &copy, Settings::default());
        tab.read(crate::model::query(TITLES));
        tab.connect();
    }
}

#[test]
fn a_copy_that_differs_from_the_server_is_reported_and_loaded_again() {
    let server = server_with_a_task();
    let store = device(&server).store.clone();
    for (_, record) in &mut store.0.borrow_mut().records {
        let Some(at) = record.windows(5).position(|text| text == b"first") else { continue };
        *record = [&record[..at], b"wrong", &record[at + 5..]].concat().into();
    }
    let mut tab = synced(&server, &store, Settings::default());
    assert_eq!((tab.rows(TITLES), tab.reported.errors.len()), (quoted(["first"]).into(), 1));
    assert_eq!(offline(&server, &store, Settings::default()).rows(TITLES), quoted(["first"]));
}

#[test]
fn the_store_follows_the_scopes_and_not_the_number_of_updates() {
    let server = server_with_a_task();
    let mut tab = device(&server);
    let (small, entities, text) = (tab.store.bytes(), tab.report().entities, "x".repeat(2000));
    for n in 0..1000 {
        server.commit(&retitle(&format!("{n} {text}")));
        tab.sync();
    }
    assert!(tab.store.bytes() < 1000 * text.len() / 4, "{} bytes", tab.store.bytes());
    let tasks: String =
        (0..500).map(|n| format!(r#"{{:task/team "red" :task/title "{n} {text}"}}"#)).collect();
    server.commit(&format!("[{tasks}]"));
    tab.sync();
    assert_eq!(tab.report().entities, entities + 500);
    tab.notify(Input::Hold(Scopes::default()));
    tab.sync();
    assert_eq!(tab.report().entities, entities - 1);
    assert!(tab.store.bytes() < small, "{} bytes", tab.store.bytes());
}
