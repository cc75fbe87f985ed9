//! The audit log of a server on loopback whose services do nothing but authorize.

use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use annals_edn::{Code, Error};
use annals_server::audit::{Audit, AuditConfig, AuditLevel, note_changes, note_effects};
use annals_server::server::{Outcomes, outcomes};
use annals_server::{Backlog, Caller, Handle, Limits, Metrics, Routes, Server, State};
use annals_transport::{
    Authority, CancellationToken, Channel, ConnectOptions, Identity, TlsIdentity, connect,
};
use annals_wire::v1::access_change::Change;
use annals_wire::v1::access_service_client::AccessServiceClient;
use annals_wire::v1::access_service_server::{AccessService, AccessServiceServer};
use annals_wire::v1::transact_service_client::TransactServiceClient;
use annals_wire::v1::transact_service_server::{TransactService, TransactServiceServer};
use annals_wire::{to_status, v1};
use futures_util::StreamExt;
use serde_json::{Value, json};
use tonic::{Request, Response, Streaming};

use crate::stand::{Reply, until};

const CLERK: &str = "annals://test/client/clerk?roles=writer&databases=shop";
const ROOT: &str = "annals://test/client/root?roles=admin";
const NODE: &str = "annals://test/node/2";

struct Stub;

fn commit(caller: &Caller, request: &v1::TransactRequest) -> Result<v1::TransactResponse, Error> {
    caller.on_behalf_of(&request.caller)?.scope().check(&request.database)?;
    let report = v1::TransactionReport { t: 7, ..Default::default() };
    Ok(v1::TransactResponse { report: Some(report), replayed: false })
}

#[tonic::async_trait]
impl TransactService for Stub {
    async fn transact(&self, request: Request<v1::TransactRequest>) -> Reply<v1::TransactResponse> {
        commit(&Caller::of(&request).unwrap(), request.get_ref())
            .map(Response::new)
            .map_err(|error| to_status(&error))
    }

    async fn transact_many(&self, request: Request<Streaming<v1::TransactManyRequest>>) -> Reply<Outcomes> {
        let caller = Caller::of(&request).unwrap();
        let transact =
            move |message| std::future::ready(commit(&caller, &message).map_err(|error| to_status(&error)));
        Ok(Response::new(outcomes(request, &Backlog::default(), CancellationToken::new(), transact)))
    }

    async fn tx_status(&self, _: Request<v1::TxStatusRequest>) -> Reply<v1::TxStatusResponse> {
        Ok(Response::new(Default::default()))
    }
}

#[tonic::async_trait]
impl AccessService for Stub {
    async fn who_am_i(&self, _: Request<v1::WhoAmIRequest>) -> Reply<v1::WhoAmIResponse> {
        Ok(Response::new(Default::default()))
    }

    async fn update_access(
        &self,
        request: Request<v1::UpdateAccessRequest>,
    ) -> Reply<v1::UpdateAccessResponse> {
        note_changes(&request.get_ref().changes);
        let response = v1::UpdateAccessResponse { revision: 1, changed: vec![true, false, true] };
        note_effects(&response);
        Ok(Response::new(response))
    }

    async fn list_access(&self, _: Request<v1::ListAccessRequest>) -> Reply<v1::ListAccessResponse> {
        Ok(Response::new(Default::default()))
    }

    async fn check_access(&self, _: Request<v1::CheckAccessRequest>) -> Reply<v1::CheckAccessResponse> {
        Ok(Response::new(Default::default()))
    }
}

struct Audited {
    directory: tempfile::TempDir,
    authority: Authority,
    handle: Handle,
    metrics: Metrics,
    file: PathBuf,
}

impl Audited {
    async fn start(level: AuditLevel) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let (authority, file) = (
            Authority::create(&directory.path().join("ca"), "test").unwrap(),
            directory.path().join("audit.log"),
        );
        let files =
            authority.issue(&Identity::node("test", "1").unwrap(), &[], directory.path(), "node").unwrap();
        let server =
            Server::bind("127.0.0.1:0", TlsIdentity::load(files).unwrap(), Limits::clients()).unwrap();
        let server = server.with_audit(Audit::new(&AuditConfig { level, file: Some(file.clone()) }).unwrap());
        let metrics = server.metrics();
        let services =
            Routes::new(TransactServiceServer::new(Stub)).add_service(AccessServiceServer::new(Stub));
        let handle = server.serve(services).unwrap();
        handle.readiness().set(State::Ready).await;
        Self { directory, authority, handle, metrics, file }
    }

    /// A connection with a certificate for the identity `uri`, or without one.
    fn channel(&self, uri: Option<&str>) -> Channel {
        let identity = match uri.map(|uri| Identity::parse(uri).unwrap()) {
            Some(identity) => {
                let name = fastrand::u64(..).to_string();
                TlsIdentity::load(self.authority.issue(&identity, &[], self.directory.path(), &name).unwrap())
            }
            None => TlsIdentity::anonymous(self.authority.certificate()),
        };
        let endpoint = format!("localhost:{}", self.handle.local_addr().port());
        connect(&endpoint, &identity.unwrap(), &ConnectOptions::client()).unwrap()
    }

    /// The records so far. An administrative request marks their end, and is left out.
    async fn records(&self) -> Vec<Value> {
        AccessServiceClient::new(self.channel(Some(ROOT)))
            .list_access(v1::ListAccessRequest {})
            .await
            .unwrap();
        let read = || std::fs::read_to_string(&self.file).unwrap_or_default();
        let is_marker = |line: &str| line.contains("ListAccess");
        let text =
            until(read, |text| text.ends_with('\n') && text.lines().last().is_some_and(is_marker)).await;
        text.lines().map(|line| serde_json::from_str(line).unwrap()).take(text.lines().count() - 1).collect()
    }
}

fn transaction(database: &str, caller: &'static str) -> v1::TransactRequest {
    v1::TransactRequest { database: database.to_owned(), caller: caller.into(), ..Default::default() }
}

/// The values of `fields` in each record.
fn columns(records: &[Value], fields: &[&str]) -> Value {
    records.iter().map(|record| fields.iter().map(|field| record[field].clone()).collect::<Value>()).collect()
}

#[tokio::test]
async fn each_level_adds_to_the_one_before() {
    let all = json!([
        ["cert:clerk", "Transact", ["wages"], "ROLE_MISSING"],
        [null, "Transact", [], "UNAUTHENTICATED"],
        ["cert:root", "CheckAccess", [], "OK"],
        ["cert:clerk", "Transact", ["shop"], "OK"],
        ["cert:clerk", "TxStatus", [], "OK"],
    ]);
    for (level, count) in [(AuditLevel::Admin, 3), (AuditLevel::Writes, 4), (AuditLevel::All, 5)] {
        let server = Audited::start(level).await;
        let client = |uri| TransactServiceClient::new(server.channel(uri));
        let mut clerk = client(Some(CLERK));
        clerk.transact(transaction("wages", "")).await.unwrap_err();
        client(None).transact(transaction("shop", "")).await.unwrap_err();
        let mut root = AccessServiceClient::new(server.channel(Some(ROOT)));
        root.check_access(v1::CheckAccessRequest::default()).await.unwrap();
        clerk.transact(transaction("shop", "")).await.unwrap();
        clerk.tx_status(v1::TxStatusRequest::default()).await.unwrap();
        client(Some(NODE)).tx_status(v1::TxStatusRequest::default()).await.unwrap();
        let mut health = tonic_health::pb::health_client::HealthClient::new(server.channel(None));
        health.check(tonic_health::pb::HealthCheckRequest::default()).await.unwrap();
        let seen = columns(&server.records().await, &["principal", "operation", "databases", "outcome"]);
        assert_eq!(seen.as_array().unwrap()[..], all.as_array().unwrap()[..count], "{level:?}");
    }
}

#[tokio::test]
async fn a_record_matches_the_error_and_keeps_user_text_on_one_line() {
    let server = Audited::start(AuditLevel::Admin).await;
    let name = "x\"}\n{\u{1b}[2J\u{9b}\u{2028}";
    let mut clerk = TransactServiceClient::new(server.channel(Some(CLERK)));
    let status = clerk.transact(transaction(&format!("{name}{}", "é".repeat(9_000)), "")).await.unwrap_err();
    let records = server.records().await;
    let text = |field: &str| records[0][field].as_str().unwrap();
    let error = annals_wire::from_status(&status);
    assert!(error.details().iter().any(|(name, id)| name == "request_id" && id == text("request_id")));
    assert!(text("credential").starts_with("certificate ") && text("address").starts_with("127.0.0.1:"));
    assert!(text("time").len() == 24 && text("time").ends_with('Z'), "{}", text("time"));
    assert_eq!(records[0]["databases"], json!([format!("{name}{}", "é".repeat(57))]));
    assert!(!std::fs::read_to_string(&server.file).unwrap().contains(['\u{1b}', '\u{9b}', '\u{2028}']));
}

#[tokio::test]
async fn each_transaction_of_a_shared_call_has_a_record_with_its_own_caller() {
    let server = Audited::start(AuditLevel::Writes).await;
    let transactions = [("shop", CLERK), ("wages", CLERK), ("wages", "")].into_iter().zip(1..);
    let messages = transactions.map(|((database, caller), number)| {
        let request = Some(transaction(database, caller));
        v1::TransactManyRequest {
            transactions: vec![v1::NumberedTransaction { number, request, ..Default::default() }],
        }
    });
    let mut node = TransactServiceClient::new(server.channel(Some(NODE)));
    let responses = node.transact_many(tokio_stream::iter(messages.collect::<Vec<_>>())).await.unwrap();
    responses.into_inner().for_each(async |response| drop(response.unwrap())).await;
    let mut records = server.records().await;
    records.sort_by_key(|record| (record["principal"].to_string(), record["outcome"].to_string()));
    assert_eq!(
        columns(&records, &["principal", "forwarded_by", "databases", "outcome", "t"]),
        json!([
            ["cert:clerk", "node:2", ["shop"], "OK", 7],
            ["cert:clerk", "node:2", ["wages"], "ROLE_MISSING", null],
            ["node:2", null, ["wages"], "OK", 7],
        ])
    );
}

#[tokio::test]
async fn each_access_change_has_a_record_without_secrets() {
    let server = Audited::start(AuditLevel::Admin).await;
    let (_, key) = annals_transport::auth::keys::generate("shop-2", "key:shop", 1);
    let grant = v1::Grant {
        name: "users".to_owned(),
        principal: "jwt:*".to_owned(),
        role: v1::AccessRole::Reader.into(),
        databases: vec!["shop".to_owned()],
        policy: Some(v1::Policy::default()),
        ..Default::default()
    };
    let changes =
        [Change::CreateKey(key), Change::CreateGrant(grant), Change::TokenSecret(vec![b's'; 32].into())];
    let changes = changes.map(|change| v1::AccessChange { change: Some(change) }).to_vec();
    let mut root = AccessServiceClient::new(server.channel(Some(ROOT)));
    root.update_access(v1::UpdateAccessRequest { changes, ..Default::default() }).await.unwrap();
    assert_eq!(
        columns(&server.records().await, &["change", "changed"]),
        json!([
            ["create key shop-2 for key:shop", true],
            ["create grant users for jwt:*: reader on shop with a policy", false],
            ["rotate token secret", true],
        ])
    );
}

#[tokio::test]
async fn a_flood_of_denials_is_counted_and_does_not_hide_a_principal() {
    let server = Audited::start(AuditLevel::All).await;
    let mut stranger = TransactServiceClient::new(server.channel(None));
    for _ in 0..610 {
        stranger.tx_status(v1::TxStatusRequest::default()).await.unwrap_err();
    }
    TransactServiceClient::new(server.channel(Some(CLERK)))
        .transact(transaction("wages", ""))
        .await
        .unwrap_err();
    let records = server.records().await;
    assert_eq!((records.len(), &records[600]["principal"]), (601, &json!("cert:clerk")));
    assert!(server.metrics.text().contains("annals_audit_dropped_total{reason=\"rate_limit\"} 10\n"));
}

#[tokio::test]
async fn the_file_is_private_and_is_created_again_after_rotation() {
    let server = Audited::start(AuditLevel::Admin).await;
    server.records().await;
    let rotated = server.file.with_extension("1");
    std::fs::rename(&server.file, &rotated).unwrap();
    assert!(server.records().await.is_empty());
    std::fs::write(&server.file, "").unwrap();
    assert!(server.records().await.is_empty(), "a truncated file is written from its start");
    assert_eq!(std::fs::read_to_string(rotated).unwrap().lines().count(), 1);
    assert_eq!(std::fs::metadata(&server.file).unwrap().permissions().mode() & 0o777, 0o600);

    let file = Some(server.directory.path().join("missing/audit.log"));
    let error = Audit::new(&AuditConfig { level: AuditLevel::Admin, file }).err().unwrap();
    assert!(error.code() == Code::Config && error.message().contains("missing/audit.log"), "{error}");
}
