//! The records and queue entries in tests/compatibility, which earlier versions have stored.

use std::fs;
use std::path::{Path, PathBuf};

use annals_edn::Code;
use annals_replica::v1::draft_command::Command;
use annals_replica::v1::input::Input;
use annals_replica::v1::{DraftCommand, QueueEntry, Read, Settings, Transact};
use annals_wire::Message;
use bytes::Bytes;

use crate::model::{
    Server, Store, TITLES, Tab, device, edit_texts, offline, query, quoted, retitle, server_with_a_task,
};

const TYPES: [(&str, &str); 13] = [
    ("bigdec", "1.50M"),
    ("bigint", "12345678901234567890N"),
    ("boolean", "true"),
    ("bytes", "#bytes \"AAH/\""),
    ("double", "0.1"),
    ("float", "#float 1.5"),
    ("instant", "#inst \"2020-02-29T12:00:00.000-00:00\""),
    ("keyword", ":a/b"),
    ("long", "-9007199254740993"),
    ("string", "\"größer\""),
    ("symbol", "a/b"),
    ("uri", "#uri \"https://example.org/\""),
    ("uuid", "#uuid \"0190a3f2-0000-7000-8000-000000000001\""),
];

#[test]
fn frozen_formats_open_and_their_transactions_are_sent_with_the_same_bytes() {
    let frozen = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/compatibility");
    for name in ["replica-1", "replica-3", "replica-4", "replica-5"] {
        let directory = frozen.join(name).join("messages");
        check(&directory, false);
        // These releases have not recorded the organization.
        let mut tab = open(&directory);
        tab.notify(Input::Organization("acme".to_owned()));
        tab.connect();
        tab.flush();
        assert_eq!(tab.take_outcomes(), [Some(Code::Config); 5], "{name}");
        assert!(tab.rejections.iter().all(|it| !edit_texts(it).is_empty()) && tab.rejections.len() == 5);
    }
}

/// With `ANNALS_FREEZE`, the files are kept in that directory.
#[test]
fn what_this_replica_stores_opens() {
    let frozen = std::env::var_os("ANNALS_FREEZE").map(|path| PathBuf::from(path).join("messages"));
    let directory = frozen.clone().unwrap_or_else(|| {
        Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("replica-{}", std::process::id()))
    });
    let (server, store) = filled();
    let state = store.0.borrow().clone();
    let files = [
        ("record", state.records.into_iter().map(|it| it.1).collect()),
        ("entry", state.entries.into_iter().map(|it| it.2).collect()),
        ("sent", sent(&mut offline(&server, &store, Settings::default()))),
    ];
    fs::create_dir_all(&directory).unwrap();
    for (name, messages) in files {
        for (at, message) in messages.iter().enumerate() {
            fs::write(directory.join(format!("{name}-{at}.binpb")), message).unwrap();
        }
    }
    check(&directory, true);
    if frozen.is_none() {
        fs::remove_dir_all(directory).unwrap();
    }
}

/// A snapshot, updates, a draft, a rejection, and every kind of entry.
fn filled() -> (Server, Store) {
    let server = server_with_a_task();
    let mut tab = device(&server);
    tab.notify(Input::Organization("zenith".to_owned()));
    tab.transact(&retitle("rejected"), Transact { label: "Rename".to_owned(), ..Transact::default() })
        .unwrap();
    tab.notify(Input::Organization("acme".to_owned()));
    tab.sync();
    for (kind, value) in TYPES {
        server.commit(&format!(
            "[{{:db/ident :all/{kind} :db/valueType :db.type/{kind} :db/cardinality :db.cardinality/one}}]"
        ));
        server.commit(&format!(r#"[{{:task/code "a" :all/{kind} {value}}}]"#));
    }
    let create = Some(Command::Create(annals_wire::value::from_edn(&annals_edn::Edn::map(Vec::new()))));
    tab.enqueue(|tx_id| Input::Draft(DraftCommand { name: "plan".to_owned(), tx_id, command: create }))
        .unwrap();
    tab.transact(&retitle("planned"), Transact { draft: "plan".to_owned(), ..Transact::default() }).unwrap();
    tab.sync();
    tab.notify(Input::WriteSnapshot(Default::default()));
    server.commit(&retitle("second"));
    let task = tab.edit(r#"[{:db/id "task" :task/team "red" :task/title "created"}]"#);
    tab.flush();
    // The creation is committed, and the note that refers to it stays queued.
    tab.send();
    tab.update(0);
    tab.edit(&format!("[{{:note/task {task}}}]"));
    while tab.receive() {}
    tab.transact(&retitle("checked"), Transact { checked: true, ..Transact::default() }).unwrap();
    tab.transact(&retitle("strong"), Transact { strong: true, ..Transact::default() }).unwrap();
    let task = tab.edit(r#"[{:db/id "task" :task/team "red" :task/title "offline"}]"#);
    tab.edit(&format!("[{{:note/task {task}}}]"));
    tab.flush();
    (server, tab.store.clone())
}

fn read(directory: &Path, name: &str) -> Vec<Bytes> {
    (0..)
        .map_while(|at| fs::read(directory.join(format!("{name}-{at}.binpb"))).ok())
        .map(Bytes::from)
        .collect()
}

fn open(directory: &Path) -> Tab {
    let store = Store::default();
    for record in read(directory, "record") {
        store.write(annals_replica::v1::StoreWrite { record, ..Default::default() });
    }
    read(directory, "entry")
        .into_iter()
        .for_each(|entry| store.append(QueueEntry::decode(entry.clone()).unwrap().tx_id, entry));
    offline(&Server::new(), &store, Settings::default())
}

/// Releases after 0.3.0 store labels and organizations.
fn check(directory: &Path, has_intents: bool) {
    let mut tab = open(directory);
    if has_intents {
        let intent = tab.rejections[0].intent.clone().unwrap();
        assert_eq!((&*intent.label, intent.organization()), ("Rename", "zenith"));
        assert!(tab.status.has_organization);
        tab.notify(Input::Organization("acme".to_owned()));
    }
    assert!(tab.reported.errors.is_empty(), "{:?}", tab.reported.errors);
    assert_eq!((tab.status.complete, tab.status.basis_t, tab.status.pending), (true, 34, 5));
    assert_eq!(tab.rows(TITLES), quoted(["checked", "created", "offline"]));
    let noted = "[:find ?title :where [_ :note/task ?e] [?e :task/title ?title] :order-by [[?title :asc]]]";
    assert_eq!(tab.rows(noted), quoted(["created", "offline"]));
    assert_eq!(
        tab.read(Read { draft: "plan".to_owned(), ..query(TITLES) }).rows,
        quoted(["created", "offline", "planned"])
    );
    for (kind, value) in TYPES {
        let expected = annals_edn::read_one(value).unwrap().to_string();
        assert_eq!(tab.rows(&format!("[:find ?v :where [_ :all/{kind} ?v]]")), [expected]);
    }
    assert_eq!(sent(&mut tab), read(directory, "sent"));
}

/// The data of the transactions in the request that subscribes. With other bytes, a server would reject the id as reused.
fn sent(tab: &mut Tab) -> Vec<Bytes> {
    tab.connect();
    let transactions = &tab.link.as_ref().unwrap().requests[1].transactions;
    transactions.iter().map(|transaction| transaction.data.as_ref().unwrap().encode_to_vec().into()).collect()
}
