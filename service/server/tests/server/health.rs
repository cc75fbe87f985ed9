//! Health checks over HTTPS, plain HTTP and gRPC.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use annals_edn::Code;
use annals_server::{CERTIFICATE, Condition, Conditions, Startup};
use annals_server::{Limits, Routes, Server, State};
use annals_transport::{Authority, ConnectOptions, Identity, TlsIdentity, connect};
use annals_wire::v1::admin_service_client::AdminServiceClient;
use annals_wire::{from_status, v1};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use crate::stand::{Stand, TIMEOUT};

/// Status line and body of a GET without a client certificate.
pub(crate) async fn get(stand: &Stand, path: &str) -> (String, String) {
    get_at(stand, stand.handle.local_addr(), path).await
}

async fn get_at(stand: &Stand, address: SocketAddr, path: &str) -> (String, String) {
    let config = stand.client_config(None);
    let stream = TcpStream::connect(address).await.unwrap();
    let name = ServerName::try_from("localhost").unwrap();
    let mut tls = tokio_rustls::TlsConnector::from(Arc::new(config)).connect(name, stream).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n");
    tls.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    tokio::time::timeout(TIMEOUT, tls.read_to_string(&mut answer)).await.expect("in time").unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").expect("a whole answer");
    (head.lines().next().unwrap_or_default().to_owned(), body.to_owned())
}

#[tokio::test]
async fn health_answers_over_https_without_a_certificate() {
    let stand = Stand::start().await;
    for path in ["/health", "/livez", "/readyz"] {
        assert_eq!(get(&stand, path).await, ("HTTP/1.1 200 OK".into(), "ok".into()), "{path}");
    }
    stand.handle.readiness().set(State::Starting).await;
    assert_eq!(get(&stand, "/livez").await.0, "HTTP/1.1 200 OK");
    assert_eq!(get(&stand, "/readyz").await, ("HTTP/1.1 503 Service Unavailable".into(), "starting".into()));
}

#[tokio::test]
async fn the_plain_port_answers_health_and_nothing_else() {
    let stand = Stand::start().await;
    let server = Server::bind("127.0.0.1:0", stand.identity.clone(), Limits::clients()).unwrap();
    let (server, address) = server.with_plain_health("127.0.0.1:0").unwrap();
    let handle = server.serve(Routes::default()).unwrap();
    let get = async |path: &str| {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(format!("GET {path} HTTP/1.1\r\nhost: x\r\n\r\n").as_bytes()).await.unwrap();
        let mut answer = String::new();
        tokio::time::timeout(TIMEOUT, stream.read_to_string(&mut answer)).await.expect("in time").unwrap();
        answer.lines().next().unwrap_or_default().to_owned()
    };
    assert_eq!(get("/readyz").await, "HTTP/1.1 503 Service Unavailable");
    handle.readiness().set(State::Ready).await;
    assert_eq!(get("/readyz").await, "HTTP/1.1 200 OK");
    assert_eq!(get("/annals.v1.QueryService/Pull").await, "HTTP/1.1 404 Not Found");
}

#[tokio::test]
async fn grpc_health_follows_the_readiness() {
    let stand = Stand::start().await;
    let mut client = HealthClient::new(stand.anonymous());
    let request = HealthCheckRequest { service: "annals.v1.QueryService".into() };
    let mut status = async || client.check(request.clone()).await.expect("an answer").into_inner().status;
    assert_eq!(status().await, ServingStatus::Serving as i32);
    stand.handle.readiness().set(State::Starting).await;
    assert_eq!(status().await, ServingStatus::NotServing as i32);
    stand.handle.readiness().set(State::Ready).await;
    assert_eq!(status().await, ServingStatus::Serving as i32);
}

fn asking(service: &str) -> HealthCheckRequest {
    HealthCheckRequest { service: service.into() }
}

#[tokio::test]
async fn grpc_health_knows_only_services_that_are_there() {
    let stand = Stand::start().await;
    let mut client = HealthClient::new(stand.anonymous());
    client.check(asking("")).await.expect("the process as a whole");
    for absent in ["annals.v1.TransactService", "annals.v1.Nope"] {
        let status = client.check(asking(absent)).await.expect_err(absent);
        assert_eq!(status.code(), tonic::Code::NotFound);
        let mut changes = client.watch(asking(absent)).await.expect("a stream").into_inner();
        let first = changes.message().await.expect("a message").expect("one at once");
        assert_eq!(first.status, ServingStatus::ServiceUnknown as i32);
    }
}

#[tokio::test]
async fn what_a_process_lacks_is_told_until_it_is_there() {
    let stand = Stand::start().await;
    let readiness = stand.handle.readiness();
    let mut client = HealthClient::new(stand.anonymous());
    let mut changes = client.watch(asking("annals.v1.QueryService")).await.expect("a stream").into_inner();
    let mut told = async || changes.message().await.expect("a message").expect("no end").status;
    assert_eq!(told().await, ServingStatus::Serving as i32);

    readiness.report_problem("leader", Some("no leader was heard".into())).await;
    readiness.report_problem("store", None).await;
    let unavailable = || "HTTP/1.1 503 Service Unavailable".to_owned();
    assert_eq!(get(&stand, "/readyz").await, (unavailable(), "no leader was heard".into()));
    let list = "[+]process ok\n[+]service ok\n[-]leader failed: no leader was heard\n[+]store ok\nreadyz check failed\n";
    assert_eq!(get(&stand, "/readyz?verbose").await, (unavailable(), list.into()));
    assert_eq!(get(&stand, "/livez").await.0, "HTTP/1.1 200 OK");
    assert_eq!(told().await, ServingStatus::NotServing as i32);

    readiness.report_problem("leader", None).await;
    assert_eq!(get(&stand, "/readyz").await, ("HTTP/1.1 200 OK".into(), "ok".into()));
    assert_eq!(told().await, ServingStatus::Serving as i32);

    readiness.report_note("feed", Some("it is slow".into())).await;
    assert_eq!(get(&stand, "/readyz").await, ("HTTP/1.1 200 OK".into(), "ok".into()));
    assert!(get(&stand, "/readyz?verbose").await.1.contains("[+]feed ok: it is slow\n"));
}

#[tokio::test]
async fn a_process_that_only_a_restart_helps_is_not_alive() {
    let stand = Stand::start().await;
    let ok = "[+]process ok\nlivez check passed\n";
    assert_eq!(get(&stand, "/livez?verbose=1").await, ("HTTP/1.1 200 OK".into(), ok.into()));
    stand.handle.readiness().report_fatal("the log cannot be written".into()).await;
    stand.handle.readiness().report_fatal("and this follows from it".into()).await;
    for path in ["/health", "/livez", "/readyz"] {
        let expected = ("HTTP/1.1 503 Service Unavailable".into(), "the log cannot be written".into());
        assert_eq!(get(&stand, path).await, expected, "{path}");
    }
}

#[tokio::test]
async fn a_server_that_is_starting_is_alive_and_rejects_calls_as_not_ready() {
    let stand = Stand::start().await;
    let server = Server::bind("127.0.0.1:0", stand.identity.clone(), Limits::clients()).unwrap();
    let (address, startup) = (server.local_addr(), Startup::begin(&server).unwrap());
    assert_eq!(get_at(&stand, address, "/livez").await.0, "HTTP/1.1 200 OK");
    assert_eq!(
        get_at(&stand, address, "/readyz").await,
        ("HTTP/1.1 503 Service Unavailable".into(), "starting".into())
    );
    // It cannot know the access keys yet, so it must not reject a caller as unauthenticated.
    let anonymous = TlsIdentity::anonymous(stand.ca()).unwrap();
    let channel = connect(&address.to_string(), &anonymous, &ConnectOptions::node()).unwrap();
    let rejected = AdminServiceClient::new(channel).status(v1::StatusRequest::default()).await.unwrap_err();
    assert_eq!(from_status(&rejected).code(), Code::NotReady);

    drop(startup);
    let handle = server.serve(Routes::default()).unwrap();
    handle.readiness().set(State::Ready).await;
    assert_eq!(get_at(&stand, address, "/readyz").await.0, "HTTP/1.1 200 OK");
}

#[tokio::test]
async fn a_condition_appears_in_the_probe_and_the_metrics_until_it_ends() {
    let stand = Stand::start().await;
    let conditions = Conditions::of(stand.handle.readiness());
    for (condition, expected) in [
        (Some(Condition::Unready("it hangs".into())), "[-]disk failed: it hangs\nreadyz check failed\n"),
        (Some(Condition::Warning("all hang".into())), "[+]disk ok: all hang\nreadyz check passed\n"),
        (None, "[+]disk ok\nreadyz check passed\n"),
    ] {
        conditions.set("disk", condition.clone());
        let listed = get(&stand, "/readyz?verbose").await.1;
        assert_eq!(listed, format!("[+]process ok\n[+]service ok\n{expected}"));
        assert_eq!(
            stand.metrics.text().contains("annals_condition{condition=\"disk\"} 1"),
            condition.is_some()
        );
    }
}

#[tokio::test]
async fn the_api_port_does_not_name_databases_to_a_caller_without_a_credential() {
    let stand = Stand::start().await;
    for condition in [Condition::Warning, Condition::Unready] {
        Conditions::of(stand.handle.readiness()).set("databases", Some(condition("in 'tenant'".into())));
        let listed = get(&stand, "/readyz?verbose").await.1;
        assert!(
            listed.contains("describes the condition databases") && !listed.contains("tenant"),
            "{listed}"
        );
    }
}

#[tokio::test]
async fn an_expired_certificate_is_a_condition_until_its_renewal() {
    let stand = Stand::start().await;
    let issue = |seconds| {
        let authority =
            Authority::open(&stand.folder.path().join("ca")).unwrap().lasting(Duration::from_secs(seconds));
        authority
            .issue(&Identity::node(authority.cluster(), "1").unwrap(), &[], stand.folder.path(), "node")
            .unwrap();
        assert!(stand.identity.reload().unwrap());
    };
    issue(3);
    let conditions = Conditions::of(stand.handle.readiness());
    let expiry = async {
        while conditions.expired_certificate().is_none() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, expiry).await.unwrap();
    assert_eq!(stand.metric("annals_ready"), 1, "the other replicas may share the certificate");
    conditions.set(CERTIFICATE, conditions.expired_certificate().map(Condition::Unready));
    stand.metric_when("annals_ready", |ready| ready == 0).await;
    issue(3_600);
    stand.metric_when("annals_ready", |ready| ready == 1).await;
}
