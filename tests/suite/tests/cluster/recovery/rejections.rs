//! The rejection of a resent transaction is final.

use std::time::Duration;

use annals_client::internal::mark_as_resent;
use annals_client::stream::{Outcome, StreamOptions};
use annals_client::{Client, Code, TxId};
use annals_edn::Error;
use annals_suite::harness::Folder;

const SCHEMA: &str = "[{:db/ident :seat/no :db/valueType :db.type/long :db/cardinality :db.cardinality/one
                        :db/unique :db.unique/value}]";
const BOOK: &str = "[{:seat/no 1}]";
const CANCEL: &str = "[[:db/retractEntity [:seat/no 1]]]";

async fn book(client: &Client, id: TxId, in_pipeline: bool) -> Result<u64, Error> {
    if !in_pipeline {
        return client.transact_as("hall", BOOK, id, Duration::from_secs(60)).await.map(|report| report.t);
    }
    let mut stream = client.transact_stream("hall", StreamOptions::default());
    stream.send(id, BOOK).await?;
    stream.send(TxId::random(), "[]").await?;
    match stream.next().await?.expect("it is in flight").1 {
        Outcome::Committed(report) => Ok(report.t),
        Outcome::Refused(error) => Err(error),
        Outcome::NotApplied => unreachable!("it is the first"),
    }
}

/// `late` sends the first attempts, which arrive after their retries.
async fn assert_rejections_are_final(client: &Client, late: &Client) {
    client.create_database("hall", Default::default(), false).await.expect("a database");
    client.transact("hall", SCHEMA).await.expect("the schema");
    for in_pipeline in [false, true] {
        let t = client.transact("hall", BOOK).await.expect("the seat is free").t;
        let (first, resent) = (TxId::random(), TxId::random());
        let rejection = book(client, first, in_pipeline).await.expect_err("the seat is taken");
        assert_eq!((rejection.code(), rejection.detail("final")), (Code::UniqueConflict, None));

        mark_as_resent(client, resent);
        let rejection = book(client, resent, in_pipeline).await.expect_err("the seat is taken");
        assert_eq!((rejection.code(), rejection.detail("final")), (Code::UniqueConflict, Some("true")));
        assert_eq!(client.transact("hall", CANCEL).await.expect("it is booked").t, t + 2, "after one fence");
        let rejection = book(late, resent, in_pipeline).await.expect_err("its retry was rejected");
        assert_eq!(rejection.code(), Code::TransactionIdReused);
        assert_eq!(client.transaction_status("hall", resent).await.expect("a status"), None);

        book(client, first, false).await.expect("an ordinary rejection does not use up the id");
        client.transact("hall", CANCEL).await.expect("it is booked");
    }
    let id = TxId::random();
    mark_as_resent(client, id);
    let error =
        client.transact_as("other", BOOK, id, Duration::from_secs(60)).await.expect_err("no database");
    assert_eq!(error.code(), Code::UnknownOutcome, "only the writer decides");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_attempt_cannot_commit_in_a_cluster() {
    let folder = Folder::serving(&[]);
    assert_rejections_are_final(&folder.client(), &folder.client()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_attempt_cannot_commit_in_a_standalone_store() {
    let folder = Folder::empty();
    let client = annalsdb::connect(&folder.file("store")).await.expect("a store");
    assert_rejections_are_final(&client, &client).await;
}
