//! The gRPC API without the client library: unary `Next` on either peer, and authorization.

use std::time::Duration;

use annals_client::activity::ServerCall;
use annals_client::{Client, Code, Profile, Row};
use annals_edn::{Edn, read_one};
use annals_suite::harness::Folder;
use annals_transport::{Authority, Channel, ConnectOptions, Identity, Role, TlsFiles, TlsIdentity, connect};
use annals_wire::v1::database_service_client::DatabaseServiceClient;
use annals_wire::v1::query_service_client::QueryServiceClient;
use annals_wire::v1::raft_service_client::RaftServiceClient;
use annals_wire::v1::read_chunk_request::Request as Asked;
use annals_wire::v1::segment_service_client::SegmentServiceClient;
use annals_wire::{Rows, from_status, v1};

use crate::load::{self, DATABASE, ITEMS};
use crate::messages::{at_least, query};

const ROWS: usize = 50_000;

pub(crate) fn channel(profile: &Profile, endpoint: &str) -> Channel {
    open(endpoint, &profile.tls().expect("the certificates exist"))
}

pub(crate) fn open(endpoint: &str, identity: &TlsIdentity) -> Channel {
    connect(endpoint, identity, &ConnectOptions::client()).expect("an endpoint")
}

/// A client certificate from the CA of `annals dev`, for `databases` or else for all.
pub(crate) fn certificate(folder: &Folder, name: &str, role: Role, databases: &[&str]) -> TlsFiles {
    let authority = Authority::open(&folder.path().join("pki")).expect("the cluster's CA");
    let databases: Vec<String> = databases.iter().map(ToString::to_string).collect();
    let identity =
        Identity::client(authority.cluster(), name, &[role]).and_then(|all| all.limited_to(&databases));
    authority.issue(&identity.expect("valid names"), &[], folder.path(), name).expect("a certificate")
}

/// A connection to the first peer server, with a new certificate for all databases.
pub(crate) fn channel_as(folder: &Folder, name: &str, role: Role) -> Channel {
    let identity = TlsIdentity::load(certificate(folder, name, role, &[])).expect("valid files");
    open(&folder.profile().endpoints[0], &identity)
}

/// The reads that run or wait on any peer server.
pub(crate) async fn running_reads(admin: &Client) -> Vec<v1::RunningQuery> {
    let reports = admin.inspect(&ServerCall::ListQueries { id: None }).await.expect("reports");
    reports.into_iter().flat_map(|report| report.queries).collect()
}

/// A client for the web listener, which has no TLS.
pub(crate) fn http_client() -> reqwest::Client {
    reqwest::Client::builder().no_proxy().tls_certs_only([]).build().expect("an HTTP client")
}

pub(crate) fn rows_of(chunk: &v1::Chunk) -> Vec<Row> {
    let rows = Rows::new(chunk).expect("a valid chunk");
    (0..rows.len()).map(|at| rows.row(at).expect("a row")).collect()
}

pub(crate) fn request(t: u64) -> v1::QueryRequest {
    let database = v1::DatabaseValue { view: Some(v1::View::default()), ..at_least(DATABASE, t) };
    let options =
        v1::StreamOptions { chunk_bytes: 32 << 10, want_stats: true, ..v1::StreamOptions::default() };
    v1::QueryRequest { options: Some(options), ..query(database, ITEMS) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn next_goes_on_at_either_peer() {
    let (folder, client) = load::serve(&["--peers", "2"]).await;
    let t = load::fill(&client, ROWS).await;
    load::sync_peers(&folder, DATABASE, Some(t)).await;
    let peers = peers(&folder);
    for (query, streams) in [
        (ITEMS, true),
        ("[:find ?n :where [_ :item/n ?n]]", false),
        ("[:find (pull ?e [:item/n]) ?n :where [?e :item/n ?n]]", true),
        ("[:find ?n ?e :where [?e :item/n ?n] :order-by [[?n :desc]]]", false),
    ] {
        let request = v1::QueryRequest { query: query.to_string(), ..request(t) };
        let whole = client.query(DATABASE, query, &[], &annals_client::Read::default()).await;
        let whole = load::rows(whole.expect("the query")).await;
        assert_eq!(whole.len(), ROWS);
        let (rows, read) = chunk_by_chunk(&peers, request.clone()).await;
        assert!(rows == whole, "chunk by chunk at two peers differs: {query}");
        // Each chunk is made by a run of its own, which begins at the rows that are left if a scan delivers them.
        assert!(!streams || read < ROWS as i64 / 2, "the last run read {read} datoms: {query}");
        // Another request, so that no run of the one before is met.
        let mut request = request;
        request.options.as_mut().expect("made with options").limit = Some(1 << 40);
        let (rows, read) = chunk_by_chunk(&peers[..1], request).await;
        assert!(rows == whole, "chunk by chunk at one peer differs: {query}");
        // The peer keeps the run of the first chunk for all others.
        assert!(read >= ROWS as i64, "the run that ended had read {read} datoms: {query}");
    }
}

pub(crate) type Peer = QueryServiceClient<Channel>;

/// Every peer server of a cluster.
pub(crate) fn peers(folder: &Folder) -> Vec<Peer> {
    let profile = folder.profile();
    let peer = |endpoint: &String| {
        QueryServiceClient::new(channel(&profile, endpoint)).max_decoding_message_size(8 << 20)
    };
    profile.endpoints.iter().map(peer).collect()
}

/// The rows of a result that is taken by unary calls, at the peers in turns; the datoms that the last run read.
async fn chunk_by_chunk(peers: &[Peer], request: v1::QueryRequest) -> (Vec<Row>, i64) {
    let (rows, trailer) = in_chunks(peers, Asked::Query(request)).await;
    let stats = read_one(&trailer.stats).expect("statistics were asked for");
    let datoms = stats.get("run").and_then(|run| run.get("datoms")).and_then(Edn::as_long);
    (rows, datoms.expect("datoms are counted"))
}

/// Reads a result of more than four chunks with unary calls that alternate between the peers.
pub(crate) async fn in_chunks(peers: &[Peer], mut request: Asked) -> (Vec<Row>, v1::ResultTrailer) {
    let mut rows = Vec::new();
    for (call, peer) in peers.iter().cycle().enumerate() {
        let next = v1::ReadChunkRequest { request: Some(request.clone()) };
        let response = peer.clone().read_chunk(next).await.expect("a chunk").into_inner();
        if let Some(chunk) = response.chunk {
            rows.extend(rows_of(&chunk));
            options_of(&mut request).resume_token = chunk.resume_token;
        }
        if let Some(trailer) = response.trailer {
            assert!(call > 3, "only {call} chunks");
            assert_eq!(trailer.row_count, rows.len() as u64);
            return (rows, trailer);
        }
    }
    unreachable!("there are peers")
}

pub(crate) fn options_of(request: &mut Asked) -> &mut v1::StreamOptions {
    let options = match request {
        Asked::Query(request) => &mut request.options,
        Asked::Datoms(request) => &mut request.options,
        Asked::Log(request) => &mut request.options,
        Asked::IndexPull(request) => &mut request.options,
    };
    options.get_or_insert_default()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_is_of_one_request_and_one_database() {
    let (folder, client) = load::serve(&["--peers", "2"]).await;
    let t = load::fill(&client, 10_000).await;
    let profile = folder.profile();
    let mut peer = QueryServiceClient::new(channel(&profile, &profile.endpoints[0]));
    let mut asked = request(t);
    let first = peer
        .read_chunk(v1::ReadChunkRequest { request: Some(Asked::Query(asked.clone())) })
        .await
        .expect("a chunk");
    let token = first.into_inner().chunk.expect("there are rows").resume_token;
    asked.options.as_mut().expect("made with options").resume_token = token;

    let other = v1::QueryRequest { query: "[:find ?e :where [?e :item/n _]]".to_string(), ..asked.clone() };
    let refused = peer
        .read_chunk(v1::ReadChunkRequest { request: Some(Asked::Query(other)) })
        .await
        .expect_err("refused");
    assert_eq!(from_status(&refused).code(), Code::CursorMismatch);
    client.delete_database(DATABASE).await.expect("it is there");
    load::create(&client).await;
    // The peer that answered may go on where it was; another begins with the database of that name.
    let synced = folder.client_of(1).sync(DATABASE, None, Duration::from_secs(20)).await;
    synced.expect("the peer catches up");
    let mut peer = QueryServiceClient::new(channel(&profile, &profile.endpoints[1]));
    let refused = peer
        .read_chunk(v1::ReadChunkRequest { request: Some(Asked::Query(asked)) })
        .await
        .expect_err("refused");
    assert_eq!(from_status(&refused).code(), Code::CursorExpired);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_is_stopped_is_never_ready() {
    let folder = Folder::empty();
    let dev = folder.dev(&[]);
    let profile = folder.profile();
    let (config, _) = folder.embedded();
    dev.kill();
    let store = format!("file://{}", folder.path().join("store").display());
    let roots = annals_peer::roots::stored(&store).expect("a folder");
    let identity = profile.tls().expect("the certificates exist");
    let peer = annals_peer::Peer::start(config, identity, roots).expect("a transactor is named");
    peer.stop().await;
    assert_eq!(peer.ready().await.expect_err("it follows nobody").code(), Code::NotReady);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_may_not_speak_for_a_node() {
    let folder = Folder::serving(&[]);
    let profile = folder.profile();
    let to_transactor = channel(&profile, &profile.transactors[0]);
    let vote = RaftServiceClient::new(to_transactor.clone()).vote(v1::VoteRequest::default()).await;
    assert_eq!(vote.expect_err("no member").code(), tonic::Code::PermissionDenied);
    let read =
        RaftServiceClient::new(to_transactor.clone()).read_index(v1::ReadIndexRequest::default()).await;
    assert_eq!(read.expect_err("no member").code(), tonic::Code::PermissionDenied);
    let hold = SegmentServiceClient::new(to_transactor).hold(v1::HoldRequest::default()).await;
    assert_eq!(hold.expect_err("no node").code(), tonic::Code::PermissionDenied);
    load::create(&folder.client()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nobody_calls_without_a_certificate() {
    let folder = Folder::serving(&[]);
    let profile = folder.profile();
    let nobody = TlsIdentity::anonymous(profile.ca.clone()).expect("the authority is there");
    for endpoint in profile.endpoints.iter().chain(&profile.transactors) {
        let channel = open(endpoint, &nobody);
        let mut databases = DatabaseServiceClient::new(channel.clone());
        let list = databases.list_databases(v1::ListDatabasesRequest::default());
        assert_eq!(list.await.expect_err("refused").code(), tonic::Code::Unauthenticated, "{endpoint}");
        let vote = RaftServiceClient::new(channel).vote(v1::VoteRequest::default()).await;
        assert_eq!(vote.expect_err("refused").code(), tonic::Code::Unauthenticated, "{endpoint}");
    }
    load::create(&folder.client()).await;
}
