//! Guarantees for programs that use the gRPC API directly: message sizes within common limits, resumable results and
//! permissions.

use annals_edn::Code;
use annals_suite::harness::Folder;
use annals_transport::{Channel, Role};
use annals_wire::v1;
use annals_wire::v1::transaction_data::Data;
use annals_wire::{Rows, from_status};
use v1::database_service_client::DatabaseServiceClient;
use v1::query_service_client::QueryServiceClient;
use v1::read_chunk_request::Request as Part;
use v1::transact_service_client::TransactServiceClient;

use crate::load::{self, DATABASE, ITEMS};
use crate::messages::{at_least, query};
use crate::wire::{channel, channel_as};

/// Entities of a transaction that takes more than 4 MiB to tell.
const MANY: usize = 90_000;

/// A request of a library that is not Rust's: of that one the first client here took larger answers.
fn plain<M>(message: M) -> tonic::Request<M> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert("user-agent", tonic::metadata::MetadataValue::from_static("grpc-c/50.0"));
    request
}

async fn transact(channel: &Channel, request: v1::TransactRequest) -> v1::TransactResponse {
    let mut service = TransactServiceClient::new(channel.clone());
    service.transact(plain(request)).await.expect("it is committed and told").into_inner()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_of_any_size_is_told_and_can_be_read() {
    let (folder, _) = load::serve(&["--peers", "2"]).await;
    let profile = folder.profile();
    // With the limits that a library has by itself.
    let peer = channel(&profile, &profile.endpoints[0]);
    let entities: String =
        (0..MANY).map(|n| format!("{{:db/id \"a-rather-long-name-of-entity-{n}\" :item/n {n}}}")).collect();
    let request = v1::TransactRequest {
        database: DATABASE.into(),
        tx_id: vec![1; 16].into(),
        tx_data: format!("[{entities}]"),
        ..Default::default()
    };
    let answer = transact(&peer, request.clone()).await;
    let report = answer.report.expect("a report");
    let (count, database) = (report.tempid_count as usize, Some(at_least(DATABASE, report.t)));
    assert_eq!((report.datom_count as usize, count, report.datoms.is_none()), (MANY + 1, MANY, true));
    assert!((1000..MANY).contains(&report.tempids.len()), "{} tempids", report.tempids.len());
    let mut patient = TransactServiceClient::new(peer.clone()).max_decoding_message_size(64 << 20);
    let whole = patient.transact(v1::TransactRequest { answer_bytes: 64 << 20, ..request }).await;
    let whole = whole.expect("the same transaction").into_inner();
    let told = whole.report.expect("a report");
    assert_eq!(
        (whole.replayed, told.t, told.tempids.len(), told.datoms.is_some()),
        (true, report.t, MANY, true)
    );

    // Its part of the log comes in chunks, and another peer server goes on within it.
    let peers: Vec<Channel> = profile.endpoints.iter().map(|endpoint| channel(&profile, endpoint)).collect();
    let mut log = v1::LogRequest { database: database.clone(), ..Default::default() };
    let (mut rows, mut chunks) = (0, 0);
    for peer in peers.iter().cycle() {
        let part = v1::ReadChunkRequest { request: Some(Part::Log(log.clone())) };
        let answer = QueryServiceClient::new(peer.clone()).read_chunk(part).await;
        let answer = answer.expect("a chunk that the library takes").into_inner();
        if let Some(chunk) = answer.chunk {
            (rows, chunks) = (rows + chunk.row_count as usize, chunks + 1);
            log.options.get_or_insert_default().resume_token = chunk.resume_token;
        }
        if let Some(trailer) = answer.trailer {
            assert_eq!(trailer.row_count as usize, rows);
            break;
        }
    }
    assert!(rows > MANY && chunks > 5, "{rows} rows in {chunks} chunks");

    let pull = v1::PullRequest {
        database: database.clone(),
        pattern: "[(:item/n :as \"the number of this item, told at length\")]".into(),
        entity_refs: told
            .tempids
            .iter()
            .map(|tempid| v1::EntityRef { r#ref: Some(v1::entity_ref::Ref::Id(tempid.entity)) })
            .collect(),
        ..Default::default()
    };
    let mut queries = QueryServiceClient::new(peer);
    let refused = queries.pull(plain(pull)).await.expect_err("too much for one message");
    assert_eq!(from_status(&refused).code(), Code::MessageTooLarge, "{refused:?}");

    let text = "the number of an item, told at the length that fills a message: ";
    let query = format!("[:find (distinct ?s) :where [_ :item/n ?n] [(str \"{text}\" ?n) ?s]]");
    let options = Some(v1::StreamOptions { answer_bytes: 4 << 20, ..Default::default() });
    let row = v1::QueryRequest { database, query, options, ..Default::default() };
    let refused = queries.query(plain(row)).await.map(|_| ()).expect_err("a row that is too much");
    assert_eq!(from_status(&refused).code(), Code::MessageTooLarge, "{refused:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_result_goes_on_whoever_sets_its_options() {
    let (folder, client) = load::serve(&["--peers", "2"]).await;
    let t = load::fill(&client, 60_000).await;
    let profile = folder.profile();
    let peers: Vec<Channel> = profile.endpoints.iter().map(|endpoint| channel(&profile, endpoint)).collect();
    // First without options, as generated code leaves them; then with the token, and an empty view.
    let mut request = query(at_least(DATABASE, t), ITEMS);
    let mut rows = 0;
    for peer in peers.iter().cycle() {
        let mut stream = QueryServiceClient::new(peer.clone())
            .query(request.clone())
            .await
            .expect("it goes on")
            .into_inner();
        let mut ended = false;
        // Cut behind the first chunk.
        while let Some(response) = stream.message().await.expect("a part") {
            match response.message.expect("a known kind") {
                v1::query_response::Message::Header(header) => {
                    assert!(profile.endpoints.contains(&header.served_by), "{header:?}");
                    let types: Vec<&str> =
                        header.columns.iter().map(|column| column.r#type.as_str()).collect();
                    assert_eq!((types, header.cursor_id.len()), (vec!["ref", "long"], 8));
                }
                v1::query_response::Message::Chunk(chunk) => {
                    rows += Rows::new(&chunk).expect("a chunk").len();
                    request.options.get_or_insert_default().resume_token = chunk.resume_token;
                    request.database.as_mut().expect("one").view = Some(v1::View::default());
                    break;
                }
                v1::query_response::Message::Trailer(trailer) => {
                    assert_eq!(trailer.row_count, 60_000);
                    ended = true;
                }
            }
        }
        if ended {
            break;
        }
    }
    assert_eq!(rows, 60_000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_reader_serves_every_result() {
    use v1::read_request::Request as Any;
    use v1::read_response::Message;
    let (folder, client) = load::serve(&[]).await;
    let t = load::fill(&client, 500).await;
    let profile = folder.profile();
    let peer = channel(&profile, &profile.endpoints[0]);
    let database = Some(at_least(DATABASE, t));
    let requests = [
        Any::Query(query(at_least(DATABASE, t), ITEMS)),
        Any::Datoms(v1::DatomsRequest {
            database: database.clone(),
            index: v1::IndexKind::Aevt.into(),
            components: vec![":item/n".into()],
            ..Default::default()
        }),
        Any::Log(v1::LogRequest { database: database.clone(), ..Default::default() }),
        Any::IndexPull(v1::IndexPullRequest {
            database,
            index: v1::IndexKind::Avet.into(),
            selector: "[:db/ident]".into(),
            start: vec![":db/ident".into()],
            ..Default::default()
        }),
    ];
    for request in requests {
        let asked = v1::ReadRequest { request: Some(request) };
        let mut stream =
            QueryServiceClient::new(peer.clone()).read(asked).await.expect("it is read").into_inner();
        let (mut rows, mut told) = (None, None);
        while let Some(part) = stream.message().await.expect("a part") {
            match part.message.expect("a known kind") {
                Message::Header(_) => rows = Some(0),
                Message::Chunk(chunk) => {
                    *rows.as_mut().expect("a header first") += u64::from(chunk.row_count)
                }
                Message::Trailer(trailer) => told = Some(trailer.row_count),
            }
        }
        assert!(rows == told && rows > Some(0), "{rows:?} rows, {told:?} told");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn databases_are_made_at_a_peer_server_by_those_who_may() {
    let folder = Folder::serving(&[]);
    let of = |role: Role| channel_as(&folder, role.as_str(), role);
    let create = v1::CreateDatabaseRequest { name: "made".into(), ..Default::default() };
    let delete = v1::DeleteDatabaseRequest { name: "made".into(), ..Default::default() };
    let (writer, admin) = (of(Role::Writer), of(Role::Admin));
    let refused = DatabaseServiceClient::new(writer.clone()).create_database(create.clone()).await;
    assert_eq!(refused.expect_err("no right").code(), tonic::Code::PermissionDenied);
    let made = DatabaseServiceClient::new(admin.clone()).create_database(create.clone()).await;
    assert!(made.expect("an administrator may").into_inner().created);
    let again = DatabaseServiceClient::new(admin.clone()).create_database(create.clone()).await;
    assert_eq!(from_status(&again.expect_err("it is there")).code(), Code::DbExists);
    let data = Some(v1::TransactionData { data: Some(Data::Edn("[{:db/doc \"x\"}]".into())) });
    let request = v1::TransactRequest {
        database: "made".into(),
        tx_id: vec![1; 16].into(),
        data,
        ..Default::default()
    };
    assert_eq!(transact(&writer, request).await.report.expect("a report").datom_count, 2);
    let refused = DatabaseServiceClient::new(writer).delete_database(delete.clone()).await;
    assert_eq!(refused.expect_err("no right").code(), tonic::Code::PermissionDenied);
    let deleted = DatabaseServiceClient::new(admin.clone()).delete_database(delete.clone()).await;
    assert_eq!(deleted.expect("an administrator may").into_inner().incarnation.len(), 16);
    let gone = DatabaseServiceClient::new(admin).delete_database(delete).await;
    assert_eq!(from_status(&gone.expect_err("it is gone")).code(), Code::DbNotFound);
}
