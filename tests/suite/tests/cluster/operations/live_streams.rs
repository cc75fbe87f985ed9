//! Live streams at the edge of a peer server: credentials on a WebSocket, invalid messages, draining and the audit log.

#[path = "../../../../../service/server/tests/server/front_ends/websocket_client.rs"]
#[allow(dead_code)]
mod websocket_client;

use std::net::SocketAddr;

use annals_client::Code;
use annals_suite::harness::{Folder, PATIENCE, accept, eventually};
use annals_transport::Role;
use annals_wire::v1::access_change::Change;
use annals_wire::v1::live_outcome::Outcome;
use annals_wire::v1::live_service_client::LiveServiceClient;
use annals_wire::{Message, Rows, decode_error, from_status, v1};
use serde_json::{Value, json};
use tonic::codegen::tokio_stream;

use self::websocket_client::{BINARY, Socket};
use crate::issuer::expiry;
use crate::messages::value;
use crate::operations::access_table::{ISSUER, PAIR, peer_settings};
use crate::operations::plant::{Cluster, StoreKind};

pub(crate) const DATABASE: &str = "shop";
const SCHEMA: &str = "[{:db/ident :note/tenant :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
                       {:db/ident :note/of? :db/fn {:params [?e ?tenant] :where [[?e :note/tenant ?tenant]]}}]";
const HOUR_SECONDS: u64 = 3600;

/// A cluster in which every JWT can read and write the notes of its claim `tenant`.
pub(crate) struct Site {
    pub(crate) cluster: Cluster,
    files: Folder,
}

impl Site {
    pub(crate) async fn start() -> Site {
        let files = Folder::empty();
        let audit = format!("[audit]\nlevel = 'writes'\nfile = {:?}\n", files.file("audit.log"));
        let cluster = Cluster::start_with(1, StoreKind::Own, &(peer_settings(&files) + &audit)).await;
        let client = cluster.client();
        client.create_database(DATABASE, v1::DatabaseOptions::default(), false).await.expect("a database");
        client.transact(DATABASE, SCHEMA).await.expect("a schema");
        let policy = v1::Policy { read: "(note/of? ?e ?claim/tenant)".into(), ..Default::default() };
        let tenants = v1::Grant { policy: Some(policy), ..grant("tenants", "jwt:*", Role::Writer) };
        client.update_access(vec![Change::CreateGrant(tenants)]).await.expect("a grant");
        let site = Site { cluster, files };
        site.commit("[]").await;
        site
    }

    /// Commits a transaction, and waits until the peer server has it and all earlier changes of the rules.
    pub(crate) async fn commit(&self, data: &str) -> u64 {
        let client = self.cluster.client();
        let t = client.transact(DATABASE, data).await.expect("a transaction").t;
        client.sync(DATABASE, Some(t), PATIENCE).await.expect("the peer server catches up");
        t
    }

    /// A socket whose subscription has had its first update.
    async fn subscribed(&self, token: &str) -> Live {
        let mut live = Live::connect(self.web(), token).await;
        live.send(opening(DATABASE)).await;
        assert_eq!(live.next().await.changes.len(), 1);
        live
    }

    fn web(&self) -> SocketAddr {
        self.cluster.peer.web_addr().expect("a web listener")
    }

    /// Waits for `count` audit records of transactions on live streams.
    async fn audited(&self, count: usize) -> Vec<Value> {
        let read = async || {
            let text = std::fs::read_to_string(self.files.file("audit.log")).unwrap_or_default();
            let records = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
            let records: Vec<Value> = records.filter(|it| it["operation"] == "LiveTransaction").collect();
            accept(records, |records| records.len() >= count)
        };
        eventually("the transactions are audited", read).await
    }
}

/// A live stream on a WebSocket.
pub(crate) struct Live(Socket);

impl Live {
    pub(crate) async fn connect(web: SocketAddr, token: &str) -> Live {
        let mut live = Live(Socket::open(web, "/v1/live", "").await);
        live.renew(token).await;
        live
    }

    pub(crate) async fn send(&mut self, request: v1::LiveRequest) {
        self.0.send(BINARY, &request.encode_to_vec()).await;
    }

    pub(crate) async fn next(&mut self) -> v1::LiveResponse {
        v1::LiveResponse::decode(&self.0.message().await[..]).expect("a response")
    }

    /// Sends a transaction, and returns its t, or the error of the transaction or the stream.
    pub(crate) async fn transact(&mut self, data: &str) -> Result<u64, Code> {
        self.send(v1::LiveRequest { transactions: vec![transaction(data)], ..Default::default() }).await;
        loop {
            let mut response = self.next().await;
            match response.outcomes.pop().and_then(|outcome| outcome.outcome) {
                Some(Outcome::Committed(report)) => return Ok(report.t),
                Some(Outcome::Rejected(error)) => return Err(decode_error(error).code()),
                None if response.error.is_empty() => {}
                None => return Err(decode_error(response.error).code()),
            }
        }
    }

    async fn renew(&mut self, token: &str) {
        self.send(v1::LiveRequest { token: token.to_owned(), ..Default::default() }).await;
    }

    /// The error that ends the stream.
    async fn error(self) -> Code {
        let last = v1::LiveResponse::decode(&self.0.last_message().await[..]).expect("a response");
        let error = decode_error(last.error);
        assert!(error.detail("request_id").is_some(), "{error:?}");
        error.code()
    }
}

/// The first request of a stream, which subscribes to the tenants of all notes.
pub(crate) fn opening(database: &str) -> v1::LiveRequest {
    let open = v1::LiveOpen { database: Some(value(database)), ..Default::default() };
    v1::LiveRequest { open: Some(open), subscribe: vec![subscription()], ..Default::default() }
}

pub(crate) fn subscription() -> v1::Subscription {
    let query =
        v1::LiveQuery { query: "[:find ?tenant :where [_ :note/tenant ?tenant]]".into(), inputs: Vec::new() };
    v1::Subscription { id: 1, subject: Some(v1::subscription::Subject::Query(query)), ..Default::default() }
}

fn transaction(data: &str) -> v1::LiveTransaction {
    let data = v1::TransactionData { data: Some(v1::transaction_data::Data::Edn(data.to_owned())) };
    v1::LiveTransaction {
        tx_id: fastrand::u128(..).to_be_bytes().to_vec().into(),
        data: Some(data),
        ..Default::default()
    }
}

fn grant(name: &str, principal: &str, role: Role) -> v1::Grant {
    let (role, databases) = (v1::AccessRole::from(role).into(), vec![DATABASE.to_owned()]);
    v1::Grant { name: name.into(), principal: principal.into(), role, databases, ..Default::default() }
}

/// A JWT that is accepted for between `seconds - 1` and `seconds`.
pub(crate) fn jwt(subject: &str, tenant: &str, seconds: u64) -> String {
    ISSUER.token(json!({"aud": "annals", "sub": subject, "tenant": tenant, "exp": expiry(seconds)}))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_websocket_outlives_its_token_only_if_that_is_renewed() {
    let site = Site::start().await;
    for token in ["", "annals_wrong", "no.jwt.either", &jwt("ann", "acme", 0)] {
        assert_eq!(Live::connect(site.web(), token).await.error().await, Code::Unauthenticated, "{token}");
    }
    let short = jwt("ann", "acme", 4);
    let (expiring, mut renewed) = tokio::join!(site.subscribed(&short), site.subscribed(&short));
    assert!(renewed.transact("[]").await.is_ok());
    renewed.renew(&jwt("ann", "acme", HOUR_SECONDS)).await;
    assert_eq!(expiring.error().await, Code::Unauthenticated);

    site.commit(r#"[{:note/tenant "acme"} {:note/tenant "globex"}]"#).await;
    let chunk = loop {
        let mut response = renewed.next().await;
        assert!(response.error.is_empty(), "{}", decode_error(response.error));
        if let Some(chunk) = response.changes.pop().and_then(|change| change.rows) {
            break chunk;
        }
    };
    let rows = Rows::new(&chunk).expect("rows");
    assert_eq!((rows.len(), rows.edn(0, 0).expect("a cell").as_str()), (1, Some("acme")));
    assert!(renewed.transact(r#"[{:note/tenant "acme"}]"#).await.is_ok(), "writes use the new token too");
    site.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_principal_or_other_rights_end_a_websocket() {
    let site = Site::start().await;
    let (client, ann) = (site.cluster.client(), jwt("ann", "acme", HOUR_SECONDS));
    for (token, code) in [
        (jwt("bob", "acme", HOUR_SECONDS), Code::Unauthenticated),
        (jwt("ann", "globex", HOUR_SECONDS), Code::AccessStale),
        (jwt("ann", "acme", 0), Code::Unauthenticated),
    ] {
        let mut live = site.subscribed(&ann).await;
        live.renew(&token).await;
        assert_eq!(live.error().await, code);
    }
    let key = client.create_access_key("app", grant("app", "key:app", Role::Reader)).await.expect("a key");
    site.commit("[]").await;
    let (with_key, with_jwt) = (site.subscribed(&key).await, site.subscribed(&ann).await);
    let changes =
        vec![Change::RevokeKey("app".into()), Change::CreateGrant(grant("ann", "jwt:ann", Role::Reader))];
    client.update_access_lifting(changes, &["tenants".into()]).await.expect("valid changes");
    assert_eq!([with_key.error().await, with_jwt.error().await], [Code::Unauthenticated, Code::AccessStale]);
    site.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_messages_and_a_drain_end_a_stream_with_their_error() {
    let site = Site::start().await;
    let mut garbage = Live(Socket::open(site.web(), "/v1/live", "").await);
    garbage.0.send(BINARY, &[0xff; 8]).await;
    assert_eq!(garbage.error().await, Code::InvalidArgument);
    for (message, code) in
        [(vec![0xff; 8], Code::InvalidArgument), (vec![0; 17 << 20], Code::MessageTooLarge)]
    {
        let mut live = site.subscribed(PAIR).await;
        live.0.send(BINARY, &message).await;
        assert_eq!(live.error().await, code);
    }

    let mut grpc =
        LiveServiceClient::new(site.cluster.channel(&site.cluster.admin, &site.cluster.endpoints().0));
    let huge = v1::LiveRequest { token: "x".repeat(17 << 20), ..Default::default() };
    let mut responses = grpc.live(tokio_stream::iter([huge])).await.expect("a stream").into_inner();
    assert_eq!(from_status(&responses.message().await.expect_err("too large")).code(), Code::MessageTooLarge);

    let mut live = Live(Socket::open(site.web(), "/v1/live", "").await);
    live.send(v1::LiveRequest { token: PAIR.into(), ..opening(DATABASE) }).await;
    assert!(live.next().await.advance.is_some(), "a small first message can open the stream");
    site.cluster.stop().await;
    assert_eq!(live.error().await, Code::Draining);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_transaction_of_a_live_stream_has_an_audit_record() {
    let site = Site::start().await;
    let mut live = site.subscribed(&jwt("ann", "acme", HOUR_SECONDS)).await;
    let t = live.transact(r#"[{:note/tenant "acme"}]"#).await.expect("its own tenant");
    assert_eq!(live.transact(r#"[{:note/tenant "globex"}]"#).await, Err(Code::PolicyDenied));

    let mut grpc =
        LiveServiceClient::new(site.cluster.channel(&site.cluster.admin, &site.cluster.endpoints().0));
    let request = v1::LiveRequest { transactions: vec![transaction("[]")], ..opening(DATABASE) };
    let mut responses = grpc.live(tokio_stream::iter([request])).await.expect("a stream").into_inner();
    while responses.message().await.expect("no error").expect("a response").outcomes.is_empty() {}

    let fields = |record: &Value| json!(["principal", "databases", "outcome", "t"].map(|name| &record[name]));
    let expected = [
        json!(["jwt:ann", [DATABASE], "OK", t]),
        json!(["jwt:ann", [DATABASE], "POLICY_DENIED", null]),
        // An empty transaction has used up the id of the rejected one.
        json!(["cert:admin", [DATABASE], "OK", t + 2]),
    ];
    assert_eq!(site.audited(3).await.iter().map(fields).collect::<Vec<_>>(), expected);
    site.cluster.stop().await;
}
