//! A read with an order and a limit conflicts with the changes that alter its page, and not with those after it.

use annals_seeds::seeds;
use fastrand::Rng;

use super::*;

const JOBS: &str = "[
 {:db/ident :job/id :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :job/at :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :job/negated :db/valueType :db.type/double :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :job/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :job/unindexed :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
 {:db/ident :job/state :db/valueType :db.type/keyword :db/cardinality :db.cardinality/one :db/index true}]";
const QUERIES: [&str; 10] = [
    "[:find ?j ?at :where [?j :job/at ?at] :order-by ?at :limit 1]",
    "[:find ?j :with ?at :where [?j :job/at ?at] :order-by ?at :offset 1 :limit 2]",
    "[:find [?id ?at] :where [?j :job/at ?at] [?j :job/id ?id] :order-by ?at :limit 1]",
    "[:find (pull ?j [:job/id]) ?at :where [?j :job/state :queued] [?j :job/at ?at] :order-by ?at :limit 2]",
    "[:find ?j ?at :in $ ?state :where [?j :job/state ?state] [?j :job/at ?at] :order-by ?at :limit 1]",
    "[:find ?j ?x :where [?j :job/negated ?x] [?j :job/state :queued] :order-by [?x :desc] :limit 2]",
    "[:find ?name :where [?j :job/name ?name] (not [?j :job/state :done]) :order-by ?name :limit 3]",
    "[:find ?j ?n :where [?j :job/unindexed ?n] :order-by ?n :limit 1]",
    "[:find ?j :where [?j :job/state :queued] :limit 2]",
    "[:find ?j ?at :where [?j :job/at ?at] [(>= ?at 10)] :order-by ?at ?j :limit 2]",
];
/// The queries, and then a scan and a pull of an index in each direction.
const READS: usize = QUERIES.len() + 4;

fn job(id: u64, at: u64, state: &str) -> String {
    format!(
        "{{:job/id {id} :job/at {at} :job/negated -{at}.5 :job/name \"{at:06}\" :job/unindexed {at} :job/state :{state}}}"
    )
}

async fn read(tx: &annals_client::Tx, number: usize) -> Result<Edn, Error> {
    if let Some(query) = QUERIES.get(number) {
        return tx.query(query, &Vec::from_iter(query.contains(":in").then(|| Edn::keyword("queued")))).await;
    }
    let options = v1::StreamOptions { limit: Some(2), ..Default::default() };
    let (tx, reverse) = (tx.reading(Read { options, ..Read::default() }), number % 2 == 1);
    let (index, attribute) =
        (v1::IndexKind::Avet, Edn::keyword(if reverse { "job/negated" } else { "job/at" }));
    if number < QUERIES.len() + 2 {
        let mode = if reverse { v1::DatomsMode::ReverseSeek } else { v1::DatomsMode::Datoms };
        return tx.datoms(index, mode, &[attribute]).await;
    }
    let start = vec![attribute.to_string()];
    tx.index_pull(&annals_client::Walk { index, selector: "[:job/id]".into(), start, reverse }).await
}

/// Reads a page while `change` is committed. Returns whether that has changed the page, and whether it was a conflict.
async fn race(client: &Client, name: &str, number: usize, change: &str) -> (bool, bool) {
    let page = async || {
        client.run_transaction(name, |tx| async move { read(&tx, number).await }).await.expect("a page").value
    };
    let before = &page().await;
    let run = client.run_transaction_within(name, Duration::ZERO, |tx| async move {
        assert_eq!(read(&tx, number).await?, *before);
        commit_elsewhere(client, name, change).await;
        tx.transact("[]")
    });
    let result = run.await;
    assert!(matches!(outcome(&result), "ok" | "data"), "{result:?}");
    if let Some(query) = QUERIES.get(number).filter(|query| !query.contains(":in")) {
        assert_eq!(current(client, name, query).await, page().await.to_string(), "{query}");
    }
    (page().await != *before, result.is_err())
}

async fn create_jobs(client: &Client, name: &str, jobs: impl Iterator<Item = String>) {
    client.create_database(name, Default::default(), false).await.expect("a new database");
    client.transact(name, JOBS).await.expect("the schema");
    client.transact(name, &format!("[{}]", String::from_iter(jobs))).await.expect("the jobs");
}

#[tokio::test]
async fn a_change_after_the_page_is_no_conflict_whatever_the_length_of_the_queue() {
    let client = &annalsdb::connect("memory:").await.expect("a store");
    for length in [4, 40, 4000] {
        let name = &format!("queue-{length}");
        create_jobs(client, name, (1..=length).map(|id| job(id, 10 * id, "queued"))).await;
        for number in 0..READS {
            let (new, last) = (10_000 + number as u64, length);
            let (append, remove) =
                (job(new, 10 * new, "queued"), format!("[:db/retractEntity [:job/id {new}]]"));
            for change in [append, remove, job(last, 10 * last + 1 + number as u64, "queued")] {
                let outcome = race(client, name, number, &format!("[{change}]")).await;
                assert_eq!(outcome, (false, false), "read {number} of {length} jobs, and {change}");
            }
        }
    }
}

#[tokio::test]
async fn every_change_of_the_page_is_a_conflict() {
    let (client, mut changed) = (&annalsdb::connect("memory:").await.expect("a store"), [0; READS]);
    for seed in seeds(0..12) {
        let (name, mut random) = (&format!("seed-{seed}"), Rng::with_seed(seed));
        let random_job =
            |random: &mut Rng, id| job(id, random.u64(..30), ["queued", "done"][random.usize(..2)]);
        let count = seed % 12;
        let jobs = Vec::from_iter((0..count).map(|id| random_job(&mut random, id)));
        create_jobs(client, name, jobs.into_iter()).await;
        for number in (0..6 * READS).map(|step| step % READS) {
            let id = random.u64(..count + 2);
            let change = match random.u8(..4) {
                0 => format!("[:db/retractEntity [:job/id {id}]]"),
                1 => format!("{{:job/id {id} :job/state :{}}}", ["queued", "done"][random.usize(..2)]),
                _ => random_job(&mut random, id),
            };
            let (has_changed, is_conflict) = race(client, name, number, &format!("[{change}]")).await;
            assert!(is_conflict || !has_changed, "seed {seed}: read {number} has missed {change}");
            changed[number] += u32::from(has_changed);
        }
    }
    assert!(changed.iter().all(|count| *count >= 5), "{changed:?}");
}

#[tokio::test]
async fn nan_is_first_in_a_descending_page() {
    let (client, descending) = (&annalsdb::connect("memory:").await.expect("a store"), 5);
    create_jobs(client, "nan", (1..=4).map(|id| job(id, id, "queued"))).await;
    for change in ["{:job/id 5 :job/negated ##NaN :job/state :done}", "{:job/id 5 :job/state :queued}"] {
        let outcome = race(client, "nan", descending, &format!("[{change}]")).await;
        assert_eq!(outcome, (change.contains("queued"), true), "{change}");
    }
    let all = "[:find ?x :where [_ :job/negated ?x] :order-by ?x :limit 5]";
    let page = client.run_transaction("nan", |tx| async move { tx.query(all, &[]).await }).await;
    assert_eq!(page.expect("a page").value.to_string(), current(client, "nan", all).await);
}

#[tokio::test]
async fn a_page_of_tuples_keeps_a_row_that_a_predicate_would_round_to_a_tie() {
    let client = &annalsdb::connect("memory:").await.expect("a store");
    create_jobs(client, "tuples", (1..=2).map(|id| job(id, id, "queued"))).await;
    let query = "[:find ?key :where [_ :job/id ?id] [(ground [[1 0.05 -3] [2 0.05M -1]]) [[?id ?x ?n]]]
                  [(tuple ?x ?n) ?key] :order-by [?key :desc] :limit 2]";
    let page = client.run_transaction("tuples", |tx| async move { tx.query(query, &[]).await }).await;
    assert_eq!(page.expect("a page").value.to_string(), current(client, "tuples", query).await);
}
