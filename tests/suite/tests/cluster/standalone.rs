//! Standalone stores: several writers on one directory, streams, reads of other writers' commits, and the commands.
//!
//! Each client has its own peer, so clients share only the store, as separate processes do.

mod commands;
mod recovery;

use std::collections::BTreeSet;
use std::time::Duration;

use annals_suite::harness::Folder;
use annalsdb::{Client, Code, Config, DEFAULT_TIMEOUT, Edn, Outcome, Read, StreamOptions, TxId, connect};
use tokio::task::JoinSet;

const SCHEMA: &str = "[{:db/ident :k/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one
                        :db/unique :db.unique/identity}
                       {:db/ident :k/n :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]";
const COUNTER: &str = r#"[{:k/name "c" :k/n 0}]"#;
const VALUE: &str = r#"[:find ?n . :where [?e :k/name "c"] [?e :k/n ?n]]"#;
const COUNT: &str = "[:find (count ?e) . :where [?e :k/name]]";

/// A directory with the database `db`, which has the schema and a counter at t 2.
struct Fixture(Folder);

impl Fixture {
    async fn new() -> (Fixture, Client) {
        let fixture = Fixture(Folder::empty());
        let client = fixture.client().await;
        create(&client).await;
        (fixture, client)
    }

    fn location(&self) -> String {
        self.0.file("store")
    }

    async fn client(&self) -> Client {
        connect(&self.location()).await.expect("the store opens")
    }
}

async fn create(client: &Client) {
    client.create_database("db", Default::default(), false).await.expect("the name is unused");
    client.transact("db", SCHEMA).await.expect("the schema is valid");
    client.transact("db", COUNTER).await.expect("the counter is valid");
}

fn swap(old: i64) -> String {
    format!(r#"[[:db/cas [:k/name "c"] :k/n {old} {}]]"#, old + 1)
}

/// Queries without a preceding `Sync`.
async fn long(client: &Client, name: &str, query: &str) -> i64 {
    let results = client.query(name, query, &[], &Read::default()).await.expect("the query starts");
    results.answer().await.expect("the query succeeds").as_long().expect("an integer")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_writers_lose_no_increment() {
    let (fixture, first) = Fixture::new().await;
    let mut tasks = JoinSet::new();
    for client in [first.clone(), first.clone(), fixture.client().await, fixture.client().await] {
        tasks.spawn(async move {
            let mut reports = Vec::new();
            while reports.len() < 10 {
                match client.transact("db", &swap(long(&client, "db", VALUE).await)).await {
                    Ok(report) => reports.push((report.t, report.instant_ms)),
                    Err(error) => assert_eq!(error.code(), Code::CasFailed, "{error}"),
                }
            }
            reports
        });
    }
    let reports: BTreeSet<(u64, i64)> = tasks.join_all().await.into_iter().flatten().collect();
    assert!(reports.iter().map(|(t, _)| *t).eq(3..43));
    assert!(reports.iter().map(|(_, instant)| instant).is_sorted());
    assert_eq!(long(&fixture.client().await, "db", VALUE).await, 40);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_transactions_do_not_starve_a_large_one() {
    let (fixture, busy) = Fixture::new().await;
    let (slow, rows) = (fixture.client().await, (0..5000).map(|n| format!(r#"{{:k/name "{n}"}}"#)));
    let large = format!("[{}]", rows.collect::<String>());
    let small = async {
        loop {
            busy.transact("db", "[]").await.unwrap();
        }
    };
    tokio::select! {
        committed = slow.transact("db", &large) => drop(committed.unwrap()),
        () = small => {}
    }
    assert_eq!(long(&busy, "db", COUNT).await, 5001);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_database_value_learns_of_an_excision_by_another_process() {
    let (fixture, client) = Fixture::new().await;
    let held = client.db("db").await.unwrap();
    fixture.client().await.transact("db", r#"[{:db/excise [:k/name "c"]}]"#).await.unwrap();
    let hidden = async { while held.query(VALUE, &[]).await.is_ok_and(|found| found == Edn::long(0)) {} };
    tokio::time::timeout(DEFAULT_TIMEOUT, hidden).await.unwrap();
}

#[tokio::test]
async fn dropping_a_client_ends_its_tasks() {
    let (_fixture, client) = Fixture::new().await;
    assert_eq!(long(&client, "db", VALUE).await, 0);
    drop(client);
    let ended = async {
        while tokio::runtime::Handle::current().metrics().num_alive_tasks() > 0 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    // This is shorter than the lifetime of the call that transactions share.
    tokio::time::timeout(Duration::from_secs(20), ended).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stale_writer_neither_rejects_nor_repeats_a_transaction() {
    let ((fixture, stale), id) = (Fixture::new().await, TxId::random());
    let other = fixture.client().await;
    other.transact("db", &swap(0)).await.unwrap();
    assert_eq!(stale.transact("db", &swap(1)).await.unwrap().t, 4);

    let original = other.transact_as("db", &swap(2), id, DEFAULT_TIMEOUT).await.unwrap();
    let resent = stale.transact_as("db", &swap(2), id, DEFAULT_TIMEOUT).await.unwrap();
    assert_eq!((original.t, original.replayed, resent.replayed), (5, false, true));
    assert_eq!(resent.to_edn(), original.to_edn());

    other.checkpoint("db", DEFAULT_TIMEOUT).await.unwrap();
    let cold = fixture.client().await;
    let reused = cold.transact_as("db", &swap(3), id, DEFAULT_TIMEOUT).await.unwrap_err();
    assert_eq!(reused.code(), Code::TransactionIdReused);
    assert_eq!(cold.transaction_status("db", id).await.unwrap(), Some(5));
    assert_eq!(cold.transaction_status("db", TxId::random()).await.unwrap(), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_shares_log_entries_and_stops_at_a_rejection() {
    let (fixture, client) = Fixture::new().await;
    let mut stream = client.transact_stream("db", StreamOptions::default());
    // The last transaction would succeed if it were evaluated.
    for old in (0..300).chain([7, 300]) {
        stream.send(TxId::random(), swap(old)).await.unwrap();
    }
    for t in 3..303 {
        let outcome = stream.next().await.unwrap();
        assert!(matches!(&outcome, Some((_, Outcome::Committed(report))) if report.t == t), "{outcome:?}");
    }
    let outcome = stream.next().await.unwrap();
    assert!(matches!(&outcome, Some((_, Outcome::Refused(error))) if error.code() == Code::CasFailed));
    assert!(matches!(stream.next().await.unwrap(), Some((_, Outcome::NotApplied))));
    assert_eq!(long(&client, "db", VALUE).await, 300);
    let entries = std::fs::read_dir(format!("{}/logs/db/entries", fixture.location())).unwrap().count();
    assert!(entries < 150, "{entries} entries");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subscribers_and_followers_see_another_writer_until_it_deletes_the_database() {
    let (fixture, writer) = Fixture::new().await;
    let reader = fixture.client().await;
    let mut watched = reader.subscribe("db", VALUE, &[]);
    let mut followed = reader.follow("db", None, &Read::default()).await.unwrap();
    assert_eq!(watched.next().await.unwrap().result.answer(), Edn::long(0));
    for old in 0..3 {
        let t = writer.transact("db", &swap(old)).await.unwrap().t;
        writer.checkpoint("db", DEFAULT_TIMEOUT).await.unwrap();
        assert_eq!(watched.next().await.unwrap().result.answer(), Edn::long(old + 1));
        assert_eq!(followed.next().await.unwrap().t, t);
    }
    writer.delete_database("db").await.unwrap();
    assert_eq!(watched.next().await.err().unwrap().code(), Code::DbNotFound);
    assert_eq!(followed.next().await.err().unwrap().code(), Code::DbNotFound);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_client_sees_a_database_deleted_and_recreated() {
    let (fixture, first) = Fixture::new().await;
    let second = fixture.client().await;
    assert_eq!(
        second.create_database("db", Default::default(), false).await.unwrap_err().code(),
        Code::DbExists
    );
    assert_eq!(second.create_database("db", Default::default(), true).await.unwrap().t, 2);
    assert_eq!(
        second.create_database("a/b", Default::default(), true).await.unwrap_err().code(),
        Code::DbName
    );
    assert_eq!(second.db("../db").await.err().unwrap().code(), Code::DbNotFound);
    first.transact("db", &swap(0)).await.unwrap();

    second.delete_database("db").await.unwrap();
    assert_eq!(first.transact("db", &swap(1)).await.unwrap_err().code(), Code::DbNotFound);
    assert!(first.list_databases().await.unwrap().is_empty());
    create(&second).await;
    assert_eq!(first.transact("db", &swap(0)).await.unwrap().t, 3);
    assert_eq!(long(&second, "db", VALUE).await, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_creation_creates_a_store() {
    let fixture = Fixture(Folder::empty());
    let client = fixture.client().await;
    let (read, written) = (client.db("db").await.err(), client.transact("db", "[]").await.err());
    for error in [read, written, client.list_databases().await.err()].map(Option::unwrap) {
        assert_eq!(error.code(), Code::FileNotFound);
        assert!(error.message().contains(&fixture.location()), "{error}");
    }
    assert_eq!(std::fs::read_dir(fixture.0.path()).unwrap().count(), 0);
    create(&fixture.client().await).await;
    assert_eq!(long(&client, "db", VALUE).await, 0);

    let memory = connect("memory:").await.unwrap();
    assert_eq!(memory.db("db").await.err().unwrap().code(), Code::DbNotFound);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_store_gets_a_suffix_and_a_backup_rejects_writes() {
    let ((one, _), (two, _)) = (Fixture::new().await, Fixture::new().await);
    let backup = concat!(env!("CARGO_MANIFEST_DIR"), "/../compatibility/vectors");
    let config = Config::standalone(&one.location()).unwrap().with_store(&two.location()).unwrap();
    let client = config.with_store(backup).unwrap().connect().await.unwrap();
    client.transact("db-2", &swap(0)).await.unwrap();
    assert_eq!(long(&two.client().await, "db", VALUE).await, 1);
    assert_eq!(long(&client, "db", VALUE).await, 0);
    let names: Vec<String> = client.list_databases().await.unwrap().into_iter().map(|it| it.name).collect();
    assert_eq!(names.iter().filter(|name| name.starts_with("db")).collect::<Vec<_>>(), ["db", "db-2"]);

    assert_eq!(client.db("notes").await.unwrap().basis_t(), 4);
    let (written, deleted) =
        (client.transact("notes", "[]").await.err(), client.delete_database("notes").await.err());
    let created = connect(backup).await.unwrap().create_database("new", Default::default(), true).await.err();
    for error in [written, deleted, created].map(Option::unwrap) {
        assert_eq!(error.code(), Code::Unsupported);
        assert!(error.message().contains("vectors is read-only: it is a backup"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_excision_is_indexed_before_the_next_commit() {
    let (fixture, client) = Fixture::new().await;
    let secret = client.transact("db", r#"[{:db/id "s" :k/name "secret"}]"#).await.unwrap().tempids[0].1;
    let excision = client.transact("db", &format!("[{{:db/excise {secret}}}]")).await.unwrap().t;
    client.transact_as("db", &swap(0), TxId::random(), Duration::from_secs(10)).await.unwrap();
    let peer = annals_peer::Peer::standalone(&[annals_store::url_of(fixture.location().as_ref())]).unwrap();
    let db = peer.sync("db", DEFAULT_TIMEOUT).await.unwrap();
    assert_eq!((db.base().unwrap().t().0, db.has_excised()), (excision, false));
    let history = fixture.client().await.db("db").await.unwrap().history();
    assert_eq!(history.query(COUNT, &[]).await.unwrap(), Edn::long(1));
}
