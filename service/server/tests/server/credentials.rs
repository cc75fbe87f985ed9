//! Bearer credentials, revoked certificates, and the end of open calls when rights change.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use annals_edn::{Code, Error};
use annals_server::auth::{CALLER_HEADER, Claims, TokenVerifier, VerifiedToken};
use annals_server::{AccessControl, Limits, Routes, Server, State};
use annals_transport::auth::keys;
use annals_transport::tls::certificate::read_file;
use annals_transport::{Channel, ConnectOptions, Role, TlsIdentity, Transactions, connect};
use annals_wire::v1::query_service_client::QueryServiceClient;
use annals_wire::v1::transact_service_client::TransactServiceClient;
use annals_wire::v1::transact_service_server::TransactServiceServer;
use annals_wire::{from_status, v1};
use tonic::{Request, Streaming};

use crate::roles::call;
use crate::stand::{Stand, TIMEOUT, read_until_error, start_query, until};
use crate::writer::Writer;

/// Accepts any token after the first refresh. The token is the subject.
#[derive(Default)]
struct LateKeys {
    refreshes: AtomicU64,
}

impl TokenVerifier for LateKeys {
    fn verify(&self, token: &str, _: bool) -> Result<Option<VerifiedToken>, Error> {
        let token =
            VerifiedToken { subject: token.to_owned(), claims: Claims::default(), expires_ms: i64::MAX };
        Ok((self.generation() > 0).then_some(token))
    }

    fn refresh(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async {
            tokio::task::yield_now().await;
            self.refreshes.fetch_add(1, SeqCst);
        })
    }

    fn generation(&self) -> u64 {
        self.refreshes.load(SeqCst)
    }
}

async fn start(access: &AccessControl) -> Stand {
    Stand::configured(Limits::clients(), 4096, |server| server.with_access(access.clone())).await
}

/// Installs `keys`, and makes `key:app` and all JWTs readers.
fn install(access: &AccessControl, keys: &[&v1::AccessKey], revoked: &[&str]) {
    let reader = |principal: &str| v1::Grant {
        name: principal.to_owned(),
        principal: principal.to_owned(),
        role: v1::AccessRole::Reader.into(),
        ..Default::default()
    };
    let revocation =
        |serial: &&str| v1::RevokedCertificate { serial: (*serial).to_owned(), ..Default::default() };
    access.install(&v1::AccessRules {
        revision: access.revision() + 1,
        cluster_version: 2,
        keys: keys.iter().copied().cloned().collect(),
        grants: ["jwt:*", "key:app"].map(reader).into(),
        revoked_certificates: revoked.iter().map(revocation).collect(),
        ..Default::default()
    });
}

fn request<T>(bearer: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    if !bearer.is_empty() {
        request.metadata_mut().insert("authorization", format!("Bearer {bearer}").parse().unwrap());
    }
    request
}

/// The name of the principal that the service saw. The pattern `wait` never gets a response.
async fn pull(channel: &Channel, bearer: &str, pattern: &str) -> Result<String, Code> {
    let message = v1::PullRequest { pattern: pattern.to_owned(), ..Default::default() };
    let mut client = QueryServiceClient::new(channel.clone());
    let response = tokio::time::timeout(TIMEOUT, client.pull(request(bearer, message))).await.unwrap();
    match response.map_err(|status| from_status(&status).code())?.into_inner().values.swap_remove(0).kind {
        Some(v1::value::Kind::StringValue(name)) => Ok(name),
        other => panic!("not a name: {other:?}"),
    }
}

async fn query(channel: &Channel, bearer: &str, query: &str) -> Streaming<v1::QueryResponse> {
    let message = v1::QueryRequest { query: query.to_owned(), ..Default::default() };
    start_query(channel.clone(), request(bearer, message)).await
}

async fn end(stream: Streaming<v1::QueryResponse>) -> Error {
    read_until_error(stream).await.1
}

#[tokio::test]
async fn one_connection_carries_every_kind_of_bearer_credential() {
    let (access, verifier) = (AccessControl::default(), Arc::new(LateKeys::default()));
    let (key, record) = keys::generate("app", "key:app", 0);
    install(&access, &[&record], &[]);
    access.set_pairs(vec![("k".into(), "s".into())], Vec::new(), None);
    access.set_verifier(verifier.clone());
    let stand = start(&access).await;
    let channel = stand.anonymous();
    for (bearer, name) in
        [(key.as_str(), "key:app"), ("k,s", "pair:k"), ("ann", "jwt:ann"), ("bob", "jwt:bob")]
    {
        assert_eq!(pull(&channel, bearer, "").await.as_deref(), Ok(name));
    }
    assert_eq!(verifier.refreshes.load(SeqCst), 1);
    for bearer in ["", "k:t", "annals_0"] {
        assert_eq!(pull(&channel, bearer, "").await, Err(Code::Unauthenticated), "{bearer}");
    }
    let failures =
        |reason| stand.metric(&format!("annals_authentication_failures_total{{reason=\"{reason}\"}}"));
    assert_eq!((failures("missing"), failures("invalid"), stand.metric("annals_cluster_version")), (1, 2, 2));
    assert_eq!(
        pull(&stand.reader(), &key, "").await.unwrap(),
        "key:app",
        "a certificate does not widen a key"
    );
    assert_eq!(pull(&stand.reader(), "annals_0", "").await, Err(Code::Unauthenticated));
    assert!(pull(&stand.channel(&stand.identity), "", "").await.is_ok(), "a node states its version");
    access.allow_anonymous();
    assert_eq!(pull(&channel, "", "").await.unwrap(), "anonymous");
}

#[tokio::test]
async fn revoking_a_key_ends_all_of_its_calls_and_no_other() {
    let access = AccessControl::default();
    let [(key, record), (other, other_record)] =
        ["old", "new"].map(|name| keys::generate(name, "key:app", 0));
    install(&access, &[&record, &other_record], &[]);
    let stand = start(&access).await;
    let channel = stand.anonymous();
    let waiting = tokio::spawn({
        let (channel, key) = (channel.clone(), key.clone());
        async move { pull(&channel, &key, "wait").await }
    });
    let (slow, unread) = (query(&channel, &key, "").await, query(&channel, &key, "flood").await);
    let mut unaffected = query(&channel, &other, "").await;
    // The flood fills its window in the meantime.
    for _ in 0..5 {
        unaffected.message().await.unwrap();
    }
    install(&access, &[&other_record], &[]);
    let deadline = Instant::now() + TIMEOUT;
    while stand.dropped_work.load(SeqCst) < 3 {
        assert!(Instant::now() < deadline, "a call is still running");
        unaffected.message().await.unwrap();
    }
    assert_eq!(waiting.await.unwrap(), Err(Code::Unauthenticated));
    assert_eq!([end(slow).await.code(), end(unread).await.code()], [Code::Unauthenticated; 2]);
    assert!(unaffected.message().await.unwrap().is_some());
    assert_eq!(stand.dropped_work.load(SeqCst), 3);
}

#[tokio::test]
async fn a_revoked_certificate_loses_its_established_connection() {
    let access = AccessControl::default();
    let stand = start(&access).await;
    let [(serial, revoked), (other_serial, renewed)] = [(); 2].map(|()| {
        let files = stand.client_files("ann", &[Role::Reader]);
        let identity = TlsIdentity::load(files.clone()).unwrap();
        let serial = read_file(&files.cert).unwrap().1;
        // A channel would load the files of the next certificate.
        std::fs::remove_file(&files.cert).unwrap();
        (serial, stand.channel(&identity))
    });
    assert!(serial != other_serial && serial.len() > 30, "{serial}");
    let stream = query(&revoked, "", "").await;
    install(&access, &[], &[&serial]);
    assert!(end(stream).await.message().contains(&format!("{serial} has been revoked")));
    assert_eq!(pull(&revoked, "", "").await, Err(Code::Unauthenticated));
    assert!(pull(&renewed, "", "").await.is_ok());
}

#[tokio::test]
async fn streams_end_when_a_pair_is_removed_a_key_expires_or_the_rules_go_stale() {
    let access = AccessControl::new(Duration::from_secs(2));
    let stand = start(&access).await;
    let channel = stand.anonymous();
    access.set_pairs(vec![("k".into(), "s".into())], Vec::new(), None);
    let [(key, record), (brief, mut brief_record)] =
        ["a", "b"].map(|name| keys::generate(name, "key:app", 0));
    assert_eq!(pull(&stand.anonymous(), &key, "").await, Err(Code::AccessStale));
    brief_record.expires_ms =
        SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as i64 + 1_500;
    install(&access, &[&record, &brief_record], &[]);
    access.confirm(Instant::now() + Duration::from_secs(1));
    let paired = query(&channel, "k:s", "").await;
    let certified = query(&stand.reader(), "", "").await;
    let (lasting, expiring) = (query(&channel, &key, "").await, query(&channel, &brief, "").await);
    access.set_pairs(vec![("k".into(), "t".into())], Vec::new(), None);
    assert_eq!(end(paired).await.message(), "the key pair is not valid");
    assert_eq!(end(expiring).await.message(), "the access key b has expired");
    assert_eq!([end(lasting).await.code(), end(certified).await.code()], [Code::AccessStale; 2]);
}

#[tokio::test]
async fn a_revocation_leaves_a_running_write_unknown_and_applies_on_the_next_hop() {
    let (access, writer) = (AccessControl::default(), Writer::default());
    let stand = start(&access).await;
    let server = Server::bind("127.0.0.1:0", stand.identity.clone(), Limits::clients()).unwrap();
    let routes = Routes::new(TransactServiceServer::new(writer.clone()));
    let handle = server.with_access(access.clone()).serve(routes).unwrap();
    handle.readiness().set(State::Ready).await;
    let files = stand.client_files("ann", &[Role::Writer]);
    let (serial, identity) = (read_file(&files.cert).unwrap().1, TlsIdentity::load(files).unwrap());
    let endpoint = format!("localhost:{}", handle.local_addr().port());
    let channel = connect(&endpoint, &identity, &ConnectOptions::client()).unwrap();
    let transact = || {
        let mut client = TransactServiceClient::new(channel.clone());
        let message = v1::TransactRequest { tx_data: "wait".to_owned(), ..Default::default() };
        async move { from_status(&client.transact(message).await.unwrap_err()) }
    };
    let running = tokio::spawn(transact());
    let shared = Transactions::over(channel.clone());
    let message =
        |text: &str| Request::new(v1::TransactRequest { tx_data: text.to_owned(), ..Default::default() });
    shared.transact(message("1")).await.unwrap();
    let sharing =
        tokio::spawn(async move { from_status(&shared.transact(message("wait")).await.unwrap_err()) });
    // Responses on the same connection show that the spawned task has sent its transaction.
    Transactions::over(channel.clone()).transact(message("2")).await.unwrap();
    until(|| writer.alone.load(SeqCst), |arrived| *arrived > 0).await;
    let encoded = writer.caller.lock().unwrap().as_ref().unwrap().encode("shop");
    let forward = async |caller: &str| {
        let mut request = Request::new(v1::PullRequest::default());
        request.metadata_mut().insert(CALLER_HEADER, caller.parse().unwrap());
        let response = QueryServiceClient::new(stand.channel(&stand.identity)).pull(request).await;
        response.err().map(|status| from_status(&status).code())
    };
    let caller = str::from_utf8(&encoded).unwrap();
    assert_eq!(forward(caller).await, None);

    install(&access, &[], &[&serial]);
    for write in [running, sharing] {
        let error = tokio::time::timeout(TIMEOUT, write).await.unwrap().unwrap();
        assert_eq!(error.code(), Code::UnknownOutcome);
        assert!(error.message().ends_with(&format!("{serial} has been revoked")), "{error}");
    }
    assert_eq!(transact().await.code(), Code::Unauthenticated);
    assert_eq!(forward(caller).await, Some(Code::Unauthenticated));
    assert_eq!(forward("annals://test/client/ann?roles=writer").await, None, "the serial number is optional");
}

#[tokio::test]
async fn removing_a_signing_key_ends_the_streams_of_tokens() {
    let (access, verifier) = (AccessControl::default(), Arc::new(LateKeys::default()));
    install(&access, &[], &[]);
    access.set_verifier(verifier.clone());
    let stand = start(&access).await;
    let channel = stand.anonymous();
    let stream = query(&channel, "ann", "").await;
    verifier.refreshes.fetch_add(1, SeqCst);
    let error = end(stream).await;
    assert_eq!(error.code(), Code::AccessStale);
    assert_eq!(error.message(), "a JWT signing key was removed during the call");
    assert_eq!(pull(&channel, "ann", "").await.unwrap(), "jwt:ann", "this token is still valid");
}

#[tokio::test]
async fn a_server_without_rules_does_not_let_a_certificate_change_them() {
    let access = AccessControl::new(TIMEOUT);
    let stand = start(&access).await;
    let identity = TlsIdentity::load(stand.client_files("root", &[Role::Admin])).unwrap();
    // The server closes the connection after `ACCESS_STALE`, so each call has its own.
    let admin = || stand.channel(&identity);
    let update = async || call(&admin(), "annals.v1.AccessService/UpdateAccess").await.unwrap_err().code();
    assert_eq!(update().await, Code::AccessStale);
    assert_eq!(pull(&admin(), "", "").await, Err(Code::AccessStale));
    install(&access, &[], &[]);
    access.confirm(Instant::now());
    assert_eq!(update().await, Code::Unsupported, "it is admitted, but this server lacks the service");
}
