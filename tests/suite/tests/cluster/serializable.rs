//! Serializable transactions: the anomalies of the Hermitage suite, and the causes of conflicts.

mod pages;
mod policies;
mod replay;

use std::time::Duration;

use annals_client::{Client, Code, Edn, Error, Read};
use annals_suite::harness::Folder;
use annals_wire::v1;

use self::Step::{Commits, Outside, Reads, Writes};

const ROWS: &str = "rows";
const SCHEMA: &str = "[
 {:db/ident :row/id :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :row/n :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :row/next :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}]";
const FIRST: &str = "[:find ?n . :where [?r :row/id 1] [?r :row/n ?n]]";
const SECOND: &str = "[:find ?n . :where [?r :row/id 2] [?r :row/n ?n]]";
const ALL: &str = "[:find [?n ...] :where [_ :row/n ?n]]";
const LARGE: &str = "[:find [?n ...] :where [_ :row/n ?n] [(>= ?n 30)]]";
const NEXT_OF_FIRST: &str = "[:find ?to :where [?r :row/id 1] (optional [?r :row/next ?x] [?x :row/id ?to])]";
const RANK_OF_SECOND: &str = "[:find ?rank . :where [?r :row/id ?id] [?r :row/n ?n] [(over (rank) :order-by ?n :desc) ?rank] [(= ?id 2)]]";
const LINK: &str = "[{:row/id 1 :row/next [:row/id 2]}]";
const SET_FIRST: &str = "[{:row/id 1 :row/n 11}]";
const SET_SECOND: &str = "[{:row/id 2 :row/n 21}]";
const SET_BOTH: &str = "[{:row/id 1 :row/n 12} {:row/id 2 :row/n 22}]";
const INSERT: &str = "[{:row/id 3 :row/n 30}]";

/// One step of an interleaving. A query comes with its expected result.
enum Step<'a> {
    Reads(&'a str, &'a str),
    Writes(&'a str),
    /// Another transaction commits.
    Commits(&'a str),
    /// Another transaction reads.
    Outside(&'a str, &'a str),
}

/// Runs `steps` as one attempt of `client`, next to the transactions of `other`.
async fn attempt(client: &Client, other: &Client, name: &str, steps: &[Step<'_>]) -> Result<(), Error> {
    let run = client.run_transaction_within(name, Duration::ZERO, |tx| async move {
        for step in steps {
            match *step {
                Reads(query, expected) => {
                    assert_eq!(tx.query(query, &[]).await?.to_string(), expected, "{name}")
                }
                Writes(data) => tx.transact(data)?,
                Commits(data) => drop(commit_elsewhere(other, name, data).await),
                Outside(query, expected) => assert_eq!(current(other, name, query).await, expected, "{name}"),
            }
        }
        Ok(())
    });
    run.await.map(drop)
}

/// Commits in another task, so that it is no commit of the function that calls this. Returns its t.
pub async fn commit_elsewhere(client: &Client, name: &str, data: &str) -> u64 {
    let (client, name, data) = (client.clone(), name.to_owned(), data.to_owned());
    let commit = tokio::spawn(async move { client.transact(&name, &data).await });
    commit.await.expect("it ends").expect("it commits").t
}

async fn current(client: &Client, name: &str, query: &str) -> String {
    client.db(name).await.expect("a value").query(query, &[]).await.expect("a result").to_string()
}

async fn create_rows(client: &Client, name: &str) {
    client.create_database(name, Default::default(), false).await.expect("a new database");
    client.transact(name, SCHEMA).await.expect("the schema");
    client.transact(name, "[{:row/id 1 :row/n 10} {:row/id 2 :row/n 20}]").await.expect("the rows");
}

/// `ok`, the cause of a conflict, or the code of another error.
fn outcome<T>(result: &Result<T, Error>) -> &str {
    result.as_ref().map_or_else(|error| error.detail("cause").unwrap_or(error.code().as_str()), |_| "ok")
}

/// Each has its outcome, and the values that remain.
#[rustfmt::skip]
const INTERLEAVINGS: &[(&str, &[Step<'_>], &str, &str)] = &[
    ("g0-write-cycle", &[Writes(SET_FIRST), Commits(SET_BOTH), Writes(SET_SECOND)], "ok", "[11 21]"),
    ("g1a-aborted-read", &[Writes(SET_FIRST), Reads(FIRST, "11"), Outside(FIRST, "10"), Writes("[{:row/n :x}]")],
        "WRONG_TYPE_FOR_ATTRIBUTE", "[10 20]"),
    ("g1b-intermediate-read", &[Writes(SET_FIRST), Outside(FIRST, "10"), Writes(SET_BOTH)], "ok", "[12 22]"),
    ("g1c-circular-flow", &[Writes(SET_FIRST), Reads(SECOND, "20"), Outside(FIRST, "10"), Commits(SET_SECOND)],
        "data", "[10 21]"),
    ("otv", &[Commits(SET_BOTH), Reads(FIRST, "12"), Commits(SET_SECOND), Reads(SECOND, "22")], "ok", "[12 21]"),
    ("pmp", &[Reads(LARGE, "[]"), Commits(INSERT), Reads(ALL, "[10 20]")], "ok", "[10 20 30]"),
    ("p4-lost-update", &[Reads(FIRST, "10"), Commits(SET_BOTH), Writes(SET_FIRST)], "data", "[12 22]"),
    ("g-single-read-skew", &[Reads(FIRST, "10"), Commits(SET_BOTH), Reads(SECOND, "20")], "ok", "[12 22]"),
    ("g2-item-write-skew", &[Reads(SECOND, "20"), Reads(FIRST, "10"), Commits(SET_SECOND), Writes(SET_FIRST)],
        "data", "[10 21]"),
    ("g2-phantom", &[Reads(LARGE, "[]"), Commits(INSERT), Writes("[{:row/n 42}]")], "data", "[10 20 30]"),
    ("disjoint-keys", &[Reads(FIRST, "10"), Commits(SET_SECOND), Commits(INSERT), Writes(SET_FIRST)],
        "ok", "[11 21 30]"),
    ("disjoint-range", &[Reads(LARGE, "[]"), Commits(SET_SECOND), Writes(INSERT)], "ok", "[10 21 30]"),
    ("nil-that-appears", &[Reads(NEXT_OF_FIRST, "#{[nil]}"), Commits(LINK), Writes(INSERT)], "data", "[10 20]"),
    ("nil-that-stays", &[Reads(NEXT_OF_FIRST, "#{[nil]}"), Commits(INSERT), Writes(LINK), Reads(NEXT_OF_FIRST, "#{[2]}")],
        "ok", "[10 20 30]"),
    ("window-phantom", &[Reads(RANK_OF_SECOND, "1"), Commits(INSERT), Writes(SET_FIRST)], "data", "[10 20 30]"),
    ("window-of-own-write", &[Writes(INSERT), Reads(RANK_OF_SECOND, "2")], "ok", "[10 20 30]"),
    ("upsert-that-was-read", &[Writes("[{:row/id 3}]"), Reads(FIRST, "10"), Commits(INSERT)], "data", "[10 20 30]"),
    ("rename", &[Reads(FIRST, "10"), Commits("[[:db/add :row/next :db/ident :row/link]]"), Writes(INSERT)],
        "schema", "[10 20]"),
    ("function", &[Reads(FIRST, "10"), Commits("[{:db/ident :f/x :db/fn {:params [?e] :where [[?e :row/n]]}}]"),
        Writes(INSERT)], "schema", "[10 20]"),
    ("excision", &[Reads(FIRST, "10"), Commits("[{:db/excise [:row/id 2]}]"), Writes(INSERT)], "schema", "[10]"),
    ("excised-snapshot", &[Reads(FIRST, "10"), Commits("[{:db/excise [:row/id 2]}]"), Outside(ALL, "[10]"),
        Reads(SECOND, "")], "too-old", "[10]"),
];

#[tokio::test]
async fn no_interleaving_shows_an_anomaly_on_a_server_or_in_a_store() {
    let folder = Folder::serving(&[]);
    let store = async || annalsdb::connect(&folder.file("standalone")).await.expect("a store");
    for (client, other) in [(folder.client(), folder.client()), (store().await, store().await)] {
        for (name, steps, expected, remaining) in INTERLEAVINGS {
            create_rows(&other, name).await;
            let result = attempt(&client, &other, name, steps).await;
            assert_eq!(
                (outcome(&result), &*current(&other, name, ALL).await),
                (*expected, *remaining),
                "{name}: {result:?}"
            );
        }
    }
}

#[tokio::test]
async fn a_large_read_set_a_new_incarnation_and_a_caught_error_prevent_the_commit() {
    let client = &annalsdb::connect("memory:").await.expect("a store");
    create_rows(client, ROWS).await;
    let absent: Vec<String> = (3..9000).map(|id| id.to_string()).collect();
    let query =
        format!("[:find [?r ...] :where [(ground [{}]) [?id ...]] [?r :row/id ?id]]", absent.join(" "));
    let steps = [Reads(&query, "[]"), Reads(FIRST, "10"), Commits(INSERT), Writes(SET_FIRST)];
    let error = attempt(client, client, ROWS, &steps).await.expect_err("a conflict");
    assert_eq!((error.code(), error.detail("attribute")), (Code::TransactionConflict, Some(":row/id")));

    let recreated = client.run_transaction_within(ROWS, Duration::ZERO, |tx| async move {
        tx.query(FIRST, &[]).await?;
        client.delete_database(ROWS).await?;
        create_rows(client, ROWS).await;
        tx.transact(INSERT)
    });
    assert_eq!(outcome(&recreated.await), "incarnation");

    let caught = client.run_transaction(ROWS, |tx| async move {
        tx.transact(INSERT)?;
        Ok(tx.query("[:find ?x :where [_ :row/nn ?x]]", &[]).await.ok())
    });
    assert_eq!((outcome(&caught.await), &*current(client, ROWS, ALL).await), ("NOT_AN_ENTITY", "[10 20]"));
}

#[tokio::test]
async fn a_retry_commits_once_and_reports_the_final_ids() {
    let (client, mut attempts) = (&annalsdb::connect("memory:").await.expect("a store"), 0);
    create_rows(client, ROWS).await;
    let run = client.run_transaction(ROWS, |tx| {
        attempts += 1;
        async move {
            tx.transact(&format!(r#"[{{:db/id "copy" :row/n {}}}]"#, tx.query(FIRST, &[]).await?))?;
            tx.transact(&format!("[{{:row/id 2 :row/next {}}}]", tx.preview().await?.tempids[0].1))?;
            let history = tx
                .reading(Read { view: v1::View { history: true, ..Default::default() }, ..Read::default() });
            assert_eq!(history.query("[:find (count ?r) . :where [?r :row/next]]", &[]).await?, Edn::long(1));
            commit_elsewhere(client, ROWS, SET_FIRST).await;
            Ok::<_, Error>(tx)
        }
    });
    let committed = run.await.expect("it commits");
    let copy = committed.report.expect("it has written").tempids[0].1;
    let linked = current(client, ROWS, "[:find ?r ?n :where [_ :row/next ?r] [?r :row/n ?n]]").await;
    assert_eq!((attempts, linked), (2, format!("#{{[{copy} 11]}}")));
    assert_eq!(committed.value.transact(INSERT).expect_err("it has ended").code(), Code::InvalidArgument);
}

#[tokio::test]
async fn a_function_is_not_repeated_after_a_conflict_with_its_own_commit() {
    let folder = Folder::serving(&["--memory"]);
    for client in [&folder.client(), &annalsdb::connect("memory:").await.expect("a store")] {
        create_rows(client, ROWS).await;
        let runs = &std::cell::Cell::new(0);
        let nested = client.run_transaction(ROWS, |tx| async move {
            runs.set(runs.get() + 1);
            tx.query(FIRST, &[]).await?;
            // The first conflict in the log is with somebody else.
            commit_elsewhere(client, ROWS, SET_BOTH).await;
            client.run_transaction(ROWS, |inner| async move { inner.transact(SET_FIRST) }).await?;
            tx.transact(INSERT)
        });
        assert_eq!((outcome(&nested.await), runs.take()), ("NESTED_COMMIT", 1));

        let unrelated = client.run_transaction(ROWS, |tx| async move {
            tx.query(FIRST, &[]).await?;
            client.transact(ROWS, SET_SECOND).await?;
            if runs.replace(runs.get() + 1) == 0 {
                commit_elsewhere(client, ROWS, SET_BOTH).await;
            }
            tx.transact(INSERT)
        });
        assert_eq!((outcome(&unrelated.await), runs.take()), ("ok", 2));
    }
}

#[tokio::test]
async fn a_provisional_id_is_an_error_in_later_reads() {
    let client = &annalsdb::connect("memory:").await.expect("a store");
    create_rows(client, ROWS).await;
    let by_id = "[:find ?n . :in $ ?r :where [?r :row/n ?n]]";
    let run = client.run_transaction(ROWS, |tx| async move {
        tx.transact(INSERT)?;
        let id = tx.query("[:find ?r . :where [?r :row/id 3]]", &[]).await?;
        assert_eq!(tx.query(by_id, std::slice::from_ref(&id)).await?, Edn::long(30));
        tx.pull("[*]", &id).await.map(|_| id)
    });
    let (id, db) = (run.await.expect("it commits").value, client.db(ROWS).await.expect("a value"));
    assert_eq!(outcome(&db.pull("[*]", &id).await), "INVALID_ENTITY_ID");
    assert_eq!(outcome(&db.query(by_id, &[id]).await), "INVALID_ENTITY_ID");
}
