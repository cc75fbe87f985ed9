//! The rejection of a resent transaction is final.

use std::time::Duration;

use annals_client::internal::mark_as_resent;
use annals_client::stream::{Outcome, StreamOptions};
use annals_client::{Bearer, Client, Code, LiveOptions, TxId};
use annals_db::T;
use annals_edn::Error;
use annals_peer::Peer;
use annals_suite::harness::{Folder, Signal, signal};
use annals_wire::v1::access_change::Change;
use annals_wire::v1::transact_service_client::TransactServiceClient;
use annals_wire::v1::transaction_data::Data;
use annals_wire::{from_status, v1};

use crate::policies::{LISTS, MEMBER, create_lists, grant, until};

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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_sends_a_line_again_whose_id_a_final_rejection_has_used_up() {
    let folder = Folder::empty();
    let file = folder.write("seats.edn", "{:seat/no 1}\n{:seat/no 2}\n");
    let [first, second] = ["first", "second"].map(|name| folder.store(name));
    for store in [&first, &second] {
        store.create("hall", SCHEMA);
        store.transact("hall", BOOK);
    }
    // The conflict in the first line makes the import send each line on its own, with an id that the file determines.
    first.output(&["import", "hall", &file]);
    let t =
        first.ok("log hall").lines().position(|line| line.contains(":seat/no 2")).expect("it is imported");
    let peer = Peer::standalone(&[annals_store::url_of(&folder.path().join("first"))]).expect("a store");
    let db = peer.sync("hall", Duration::from_secs(60)).await.expect("the database");
    let id = db.transaction(T(t as u64 + 1)).expect("it is readable").and_then(|tx| tx.client_id);
    let id = TxId(id.expect("it has an id").to_be_bytes());

    let booking = folder.write("booking.edn", BOOK);
    second.fails(&["transact", "hall", &booking, "--id", &id.to_string(), "--resent"], "UNIQUE_CONFLICT");
    assert!(second.ok("log hall").lines().count() == 3, "the id has a fence");
    for _ in 0..2 {
        second.output(&["import", "hall", &file]);
        assert_eq!(second.ok("log hall").matches(":seat/no 2").count(), 1);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_resend_finds_its_commit_after_a_policy_was_added() {
    let (folder, id, timeout) = (Folder::serving(&[]), TxId::random(), Duration::from_secs(60));
    let (admin, restricted) = (folder.client(), grant("ann", &[LISTS], MEMBER));
    create_lists(&admin, LISTS).await;
    let key = admin.create_access_key("ann", v1::Grant { policy: None, ..restricted.clone() }).await;
    let ann = Client::with_bearer(&folder.profile(), Bearer::new(&key.expect("a key")).expect("it is valid"));
    let (ann, list) = (ann.expect("a client"), r#"[{:list/name "new"}]"#);
    let t = ann.transact_as(LISTS, list, id, timeout).await.expect("she has no policy").t;

    admin.update_access(vec![Change::ReplaceGrant(restricted)]).await.expect("a policy");
    until(Some(Code::PolicyDenied), async || ann.transact(LISTS, list).await).await;
    mark_as_resent(&ann, id);
    let report = ann.transact_as(LISTS, list, id, timeout).await.expect("it is recognized");
    assert_eq!((report.t, report.replayed), (t, true));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_serializable_commit_whose_final_rejection_was_lost_has_a_conflict() {
    let (folder, id) = (Folder::serving(&[]), TxId::random());
    folder.create("hall", SCHEMA);
    folder.transact("hall", BOOK);
    let writes = vec![v1::TransactionData { data: Some(Data::Edn(BOOK.to_owned())) }];
    let state = v1::TransactionState { writes, ..Default::default() };
    let request = v1::TransactRequest {
        database: "hall".to_owned(),
        tx_id: id.0.to_vec().into(),
        data: Some(v1::TransactionData { data: Some(Data::Transaction(state)) }),
        resent: true,
        ..Default::default()
    };
    let profile = folder.profile();
    let mut service = TransactServiceClient::new(crate::wire::channel(&profile, &profile.endpoints[0]));
    for code in ["UNIQUE_CONFLICT", "TX_CONFLICT"] {
        let error = from_status(&service.transact(request.clone()).await.expect_err("the seat is taken"));
        assert_eq!(error.detail("final"), Some("true"));
        assert!(error.to_string().contains(code), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_of_what_a_stream_or_a_session_has_left_unknown_gets_a_final_rejection() {
    let folder = Folder::empty();
    let dev = folder.dev(&[]);
    folder.create("hall", SCHEMA);
    let (client, timeout, ids) = (folder.client(), Duration::from_secs(2), [(); 2].map(|()| TxId::random()));
    let mut stream = client.transact_stream("hall", StreamOptions { timeout, ..StreamOptions::default() });
    stream.send(TxId::random(), BOOK).await.expect("it is sent");
    stream.next().await.expect("it commits");
    let session = client.live("hall", LiveOptions::default());
    session.transact("[]").await.expect("it commits");

    signal(Signal::STOP, dev.pid());
    stream.send(ids[0], BOOK).await.expect("it is sent");
    let pending = session.send(ids[1], BOOK).await.expect("it is queued");
    assert_eq!(stream.next().await.err().map(|error| error.code()), Some(Code::UnknownOutcome));
    session.close();
    assert_eq!(pending.outcome().await.expect_err("it is closed").code(), Code::UnknownOutcome);
    dev.kill();
    let _dev = folder.shell().start(&[
        "dev",
        "--data",
        &folder.file(""),
        "--listen",
        &folder.profile().endpoints[0],
    ]);
    for id in ids {
        assert_eq!(
            book(&client, id, false).await.expect_err("the seat is taken").detail("final"),
            Some("true")
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_final_rejection_does_not_rule_out_past_dates() {
    let (server, folder) = (Folder::serving(&[]), Folder::empty());
    let store = annalsdb::connect(&folder.file("store")).await.expect("a store");
    for client in [server.client(), store] {
        client.create_database("ledger", Default::default(), false).await.expect("a database");
        for year in [1950, 2001] {
            let id = TxId::random();
            mark_as_resent(&client, id);
            let rejected = client.transact_as("ledger", BOOK, id, Duration::from_secs(60)).await;
            assert_eq!(rejected.expect_err("the attribute is unknown").detail("final"), Some("true"));
            let dated = format!("[{{:db/id \"annals.tx\" :db/txInstant #inst \"{year}-01-01\"}}]");
            client.transact("ledger", &dated).await.expect("the fence has not advanced the time");
        }
    }
}
