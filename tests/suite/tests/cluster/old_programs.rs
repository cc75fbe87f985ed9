//! Current servers serve a program generated from a frozen contract: see tests/compatibility/README.md.

use annals_suite::harness::Folder;
use annals_transport::Channel;
use v1::database_service_client::DatabaseServiceClient;
use v1::query_response::Message;
use v1::query_service_client::QueryServiceClient;
use v1::transact_service_client::TransactServiceClient;
use v1::value::Kind;

use crate::wire::channel;

#[allow(
    missing_docs,
    unreachable_pub,
    dead_code,
    clippy::all,
    clippy::pedantic,
    clippy::unwrap_used,
    rustdoc::all
)]
mod v1 {
    include!("../../../compatibility/contract-1/generated/annals.v1.rs");
}

const DATABASE: &str = "old";

async fn transact(channel: Channel, id: u8, text: &str) -> v1::TransactionReport {
    let request = v1::TransactRequest {
        database: DATABASE.into(),
        tx_id: vec![id; 16].into(),
        tx_data: text.into(),
        timeout_ms: 20_000,
        ..v1::TransactRequest::default()
    };
    let answer = TransactServiceClient::new(channel).transact(request).await.expect("a transaction");
    answer.into_inner().report.expect("a report")
}

fn value(t: u64) -> v1::DatabaseValue {
    let read_level = Some(v1::ReadLevel { level: Some(v1::read_level::Level::AtLeastT(t)) });
    v1::DatabaseValue { name: DATABASE.into(), read_level, ..v1::DatabaseValue::default() }
}

/// The rows of a query, and how often the header and the trailer came.
async fn rows(channel: Channel, t: u64, query: &str, args: &[&str]) -> (u32, usize, usize) {
    let request = v1::QueryRequest {
        database: Some(value(t)),
        query: query.into(),
        args: args.iter().map(|arg| (*arg).into()).collect(),
        options: Some(v1::StreamOptions::default()),
    };
    let answer = QueryServiceClient::new(channel).query(request).await.expect("a query");
    let (mut stream, mut seen) = (answer.into_inner(), (0, 0, 0));
    while let Some(response) = stream.message().await.expect("a stream to its end") {
        match response.message.expect("a kind that this program knows") {
            Message::Header(header) => seen.1 += usize::from(header.basis_t >= t),
            Message::Chunk(chunk) => seen.0 += chunk.row_count,
            Message::Trailer(_) => seen.2 += 1,
        }
    }
    seen
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_program_of_the_first_contract_is_served() {
    let folder = Folder::serving(&[]);
    let profile = folder.profile();
    let peer = channel(&profile, &profile.endpoints[0]);
    let transactor = channel(&profile, &profile.transactors[0]);
    let create = v1::CreateDatabaseRequest { name: DATABASE.into(), ..v1::CreateDatabaseRequest::default() };
    let created = DatabaseServiceClient::new(transactor).create_database(create).await;
    assert!(created.expect("a database").into_inner().created);
    let schema = "[{:db/ident :note/text :db/valueType :db.type/string :db/cardinality :db.cardinality/one
                    :db/unique :db.unique/identity}]";
    transact(peer.clone(), 1, schema).await;
    let written = transact(peer.clone(), 2, "[{:db/id \"a\" :note/text \"one\"} {:note/text \"two\"}]").await;
    assert_eq!(written.tempids.len(), 1);
    assert_eq!(
        transact(peer.clone(), 2, "[{:db/id \"a\" :note/text \"one\"} {:note/text \"two\"}]").await.t,
        written.t
    );
    let all = "[:find ?e ?text :where [?e :note/text ?text]]";
    assert_eq!(rows(peer.clone(), written.t, all, &[]).await, (2, 1, 1));
    let one = "[:find ?e :in $ ?text :where [?e :note/text ?text]]";
    assert_eq!(rows(peer.clone(), written.t, one, &["\"two\""]).await, (1, 1, 1));
    let pull = v1::PullRequest {
        database: Some(value(written.t)),
        pattern: "[:note/text]".into(),
        entities: vec!["[:note/text \"one\"]".into(), "[:note/text \"none\"]".into()],
        timeout_ms: 20_000,
    };
    let pulled = QueryServiceClient::new(peer).pull(pull).await.expect("a pull").into_inner().values;
    assert!(matches!(pulled[0].kind, Some(Kind::MapValue(_))), "{pulled:?}");
    assert_eq!(pulled.len(), 2);
}
