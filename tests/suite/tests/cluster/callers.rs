//! Forwarded callers: what a peer server sends to a transactor, and what a transactor accepts.

use annals_edn::{Code, Error};
use annals_peer_server::{Config, PeerServer};
use annals_server::auth::CALLER_HEADER;
use annals_server::server::{Backlog, Outcomes, outcomes};
use annals_server::{Caller, Limits, Routes, Server};
use annals_suite::harness::{Folder, eventually};
use annals_transport::{Authority, Identity, Role, TlsIdentity, Transactions};
use annals_wire::v1::database_service_client::DatabaseServiceClient;
use annals_wire::v1::feed_service_server::{FeedService, FeedServiceServer};
use annals_wire::v1::subscribe_response::Message as FeedMessage;
use annals_wire::v1::transact_service_client::TransactServiceClient;
use annals_wire::v1::transact_service_server::{TransactService, TransactServiceServer};
use annals_wire::v1::transact_stream_request::Request as StreamMessage;
use annals_wire::{from_status, to_status, v1};
use tonic::codegen::{BoxStream, tokio_stream};
use tonic::{Request, Response, Status, Streaming};

use crate::wire::open;

/// A transactor that rejects every request with the name of its caller.
struct EchoCaller;

fn echo(caller: Result<Caller, Error>) -> Status {
    let name = caller.expect("a valid caller").principal().name.clone();
    to_status(&Error::new(Code::CasFailed, name))
}

#[tonic::async_trait]
impl TransactService for EchoCaller {
    async fn transact(
        &self,
        request: Request<v1::TransactRequest>,
    ) -> Result<Response<v1::TransactResponse>, Status> {
        static HAS_LAPSED: std::sync::atomic::AtomicBool = std::sync::atomic::AtomicBool::new(false);
        if request.get_ref().tx_data.starts_with("lapse") {
            let is_retry = HAS_LAPSED.fetch_xor(true, std::sync::atomic::Ordering::Relaxed);
            let code = if is_retry { Code::Unauthenticated } else { Code::UnknownOutcome };
            return Err(to_status(&Error::new(code, "revoked")));
        }
        Err(echo(Caller::of(&request).and_then(|node| node.on_behalf_of(&request.get_ref().caller))))
    }

    async fn transact_many(
        &self,
        request: Request<Streaming<v1::TransactManyRequest>>,
    ) -> Result<Response<Outcomes>, Status> {
        let node = Caller::of(&request).expect("a caller");
        let reject = move |message: v1::TransactRequest| {
            std::future::ready(Err(echo(node.on_behalf_of(&message.caller))))
        };
        Ok(Response::new(outcomes(request, &Backlog::default(), Default::default(), reject)))
    }

    /// Responds with a status that no Annals process produces.
    async fn tx_status(
        &self,
        request: Request<v1::TxStatusRequest>,
    ) -> Result<Response<v1::TxStatusResponse>, Status> {
        let mut status = Status::failed_precondition(echo(Caller::of(&request)).message());
        status.metadata_mut().insert("x-proxy", "1".parse().expect("a header value"));
        Err(status)
    }

    async fn transact_stream(
        &self,
        request: Request<Streaming<v1::TransactStreamRequest>>,
    ) -> Result<Response<BoxStream<v1::TransactStreamResponse>>, Status> {
        Err(echo(Caller::of(&request)))
    }
}

/// Confirms that there are no access rules, without which a peer server accepts no client.
#[tonic::async_trait]
impl FeedService for EchoCaller {
    async fn subscribe(
        &self,
        _: Request<Streaming<v1::SubscribeRequest>>,
    ) -> Result<Response<BoxStream<v1::SubscribeResponse>>, Status> {
        let rules = v1::AccessRules { cluster_version: 1, ..Default::default() };
        let heartbeat = v1::FeedHeartbeat { silence_ms: Some(0), ..Default::default() };
        let messages = [FeedMessage::Access(rules), FeedMessage::Heartbeat(heartbeat)];
        let responses = messages.map(|message| v1::SubscribeResponse { message: Some(message) });
        Ok(Response::new(Box::pin(tokio_stream::iter(responses.into_iter().map(Ok)))))
    }
}

fn clerk(cluster: &str, name: &str) -> Identity {
    let identity = Identity::client(cluster, name, &[Role::Admin]).expect("a valid name");
    identity.limited_to(&["shop".into()]).expect("a valid database name")
}

fn issue(authority: &Authority, identity: &Identity, folder: &Folder, name: &str) -> TlsIdentity {
    let files = authority.issue(identity, &[], folder.path(), name).expect("a certificate");
    TlsIdentity::load(files).expect("valid files")
}

fn transaction(database: &str, id: u8, caller: &str) -> v1::TransactRequest {
    v1::TransactRequest {
        database: database.into(),
        tx_id: vec![id; 16].into(),
        tx_data: "[{:db/doc \"x\"}]".into(),
        caller: caller.to_owned().into(),
        ..Default::default()
    }
}

fn stream_start(database: &str) -> tokio_stream::Once<v1::TransactStreamRequest> {
    let start = v1::TransactStreamStart { database: database.into(), ..Default::default() };
    tokio_stream::once(v1::TransactStreamRequest { request: Some(StreamMessage::Start(start)) })
}

fn on_behalf_of<T>(caller: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(CALLER_HEADER, caller.parse().expect("a header value"));
    request
}

fn code<T>(result: Result<T, Status>) -> Option<Code> {
    result.err().map(|status| from_status(&status).code())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_server_forwards_each_caller_and_returns_the_exact_error() {
    let folder = Folder::empty();
    let authority = Authority::create(folder.path(), "test").expect("a new CA");
    let node = Identity::node("test", "1").expect("a valid name");
    let tls = authority.issue(&node, &[], folder.path(), "node").expect("a certificate");
    let identity = TlsIdentity::load(tls.clone()).expect("valid files");
    let server = Server::bind("127.0.0.1:0", identity, Limits::clients()).expect("a free port");
    let routes =
        Routes::new(TransactServiceServer::new(EchoCaller)).add_service(FeedServiceServer::new(EchoCaller));
    let transactor = server.serve(routes).expect("a listener");
    let address = transactor.local_addr();
    let text = format!(
        "cluster_id = 'test'\nid = '1'\nlisten = '127.0.0.1:0'\ntransactors = ['{address}']\n\
         [tls]\nca = {:?}\ncert = {:?}\nkey = {:?}\n",
        tls.ca, tls.cert, tls.key
    );
    let file = folder.write("peer.toml", text);
    let peer =
        PeerServer::start(Config::load(file.as_ref()).expect("a valid file")).await.expect("a peer server");

    for name in ["ann", "bob"] {
        let caller = clerk("test", name);
        let channel = open(&peer.local_addr().to_string(), &issue(&authority, &caller, &folder, name));
        let (mut client, uri) = (TransactServiceClient::new(channel), caller.to_string());
        eventually("the peer server has the rules", async || {
            match code(client.clone().transact(transaction("shop", 1, "")).await) {
                Some(Code::AccessStale) => Err("they are stale"),
                _ => Ok(()),
            }
        })
        .await;
        // A large transaction is forwarded in a call of its own.
        let large = v1::TransactRequest { tx_data: " ".repeat(100_000), ..transaction("shop", 1, "") };
        for status in [
            client.transact(transaction("shop", 1, "")).await.expect_err("an echo"),
            client.transact(large).await.expect_err("an echo"),
            client.transact_stream(stream_start("shop")).await.expect_err("an echo"),
        ] {
            let id = annals_wire::from_status(&status).details()[0].1.clone();
            let expected = Error::new(Code::CasFailed, &uri).with("request_id", id);
            assert_eq!(status.details(), to_status(&expected).details(), "{status}");
        }
        let request = v1::TxStatusRequest { database: "shop".into(), ..Default::default() };
        let status = client.tx_status(request).await.expect_err("an echo");
        assert_eq!((status.code(), status.message()), (tonic::Code::FailedPrecondition, uri.as_str()));
        assert!(status.details().is_empty() && status.metadata().contains_key("x-proxy"), "{status:?}");
        // A denied retry does not decide the attempt before it.
        let lapse = v1::TransactRequest { tx_data: "lapse".repeat(20_000), ..transaction("shop", 1, "") };
        assert_eq!(code(client.transact(lapse).await), Some(Code::UnknownOutcome));
        let as_node = transaction("shop", 1, &node.to_string());
        assert_eq!(code(client.transact(as_node).await), Some(Code::RoleMissing));
    }
    peer.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transactor_enforces_the_scope_of_a_caller_that_a_node_forwards() {
    let folder = Folder::serving(&["--nodes", "3", "--peers", "1"]);
    for name in ["shop", "wages"] {
        folder.client().create_database(name, Default::default(), false).await.expect("a new database");
    }
    let (profile, (_, node)) = (folder.profile(), folder.embedded());
    let authority = Authority::open(profile.ca.parent().expect("a file")).expect("the cluster's CA");
    let clerk = clerk(authority.cluster(), "clerk").to_string();
    let denied = Some(Code::RoleMissing);
    // Two of the three members are followers, which forward the caller once more.
    for (at, endpoint) in (0..).step_by(4).zip(&profile.transactors) {
        let channel = open(endpoint, &node);
        let (mut client, shared) =
            (TransactServiceClient::new(channel.clone()), Transactions::over(channel.clone()));
        // The last one has no caller, as from a peer server of an earlier release.
        let cases = [("shop", clerk.as_str(), None), ("wages", &clerk, denied), ("wages", "", None)];
        for (id, (database, caller, expected)) in (at..).zip(cases) {
            let request = transaction(database, id, caller);
            assert_eq!(code(shared.transact(Request::new(request.clone())).await), expected, "{database}");
            assert_eq!(code(client.transact(request).await), expected, "{database}");
        }
        assert_eq!(code(client.transact_stream(on_behalf_of(&clerk, stream_start("wages"))).await), denied);
        let mut databases = DatabaseServiceClient::new(channel);
        let delete = v1::DeleteDatabaseRequest { name: "wages".into(), ..Default::default() };
        assert_eq!(code(databases.delete_database(on_behalf_of(&clerk, delete)).await), denied);
        let create = v1::CreateDatabaseRequest { name: "shop".into(), ..Default::default() };
        assert_eq!(code(databases.create_database(on_behalf_of(&clerk, create)).await), Some(Code::DbExists));

        let mut admin = TransactServiceClient::new(crate::wire::channel(&profile, endpoint));
        assert_eq!(code(admin.transact(transaction("shop", 99, &clerk)).await), denied);
    }
}
