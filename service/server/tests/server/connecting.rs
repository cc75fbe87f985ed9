//! Connecting to servers whose handshake differs from that of Annals, or stalls.

use std::convert::Infallible;
use std::io::Cursor;
use std::sync::Arc;

use annals_transport::{ConnectOptions, Identity, TlsIdentity, connect};
use axum::body::Body;
use http::Response;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use crate::stand::{CLUSTER, Stand, pull, server_config};

/// What a client's HTTP/2 begins with.
const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Settings of a server that knows nothing of us but HTTP/2.
fn acceptor(stand: &Stand) -> TlsAcceptor {
    let identity = Identity::node(CLUSTER, "proxy").unwrap();
    let files = stand.authority.issue(&identity, &[], stand.folder.path(), "proxy").unwrap();
    let mut config = server_config(&files);
    config.alpn_protocols = vec![b"h2".to_vec()];
    TlsAcceptor::from(Arc::new(config))
}

#[tokio::test]
async fn a_server_that_lets_the_client_speak_first_is_reached() {
    let stand = Stand::start().await;
    let acceptor = acceptor(&stand);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        let (stream, _) = listener.accept().await.unwrap();
        let mut tls = acceptor.accept(stream).await.unwrap();
        let mut preface = [0; PREFACE.len()];
        tls.read_exact(&mut preface).await.unwrap();
        assert_eq!(&preface, PREFACE);
        let (rest, writer) = tokio::io::split(tls);
        let whole = tokio::io::join(Cursor::new(preface).chain(rest), writer);
        let unimplemented = service_fn(|_| async {
            let response = Response::builder().header("grpc-status", "12").body(Body::empty());
            Ok::<_, Infallible>(response.unwrap())
        });
        let _ = http2::Builder::new(TokioExecutor::new())
            .serve_connection(TokioIo::new(whole), unimplemented)
            .await;
    });
    let identity = TlsIdentity::anonymous(stand.ca()).unwrap();
    let channel = connect(&format!("localhost:{port}"), &identity, &ConnectOptions::client()).unwrap();
    let status = pull(channel, "x").await.expect_err("it has no services");
    assert_eq!(status.code(), tonic::Code::Unimplemented, "{status:?}");
}

#[tokio::test]
async fn an_abandoned_connection_attempt_does_not_fail_a_later_call() {
    let stand = Stand::start().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("localhost:{}", listener.local_addr().unwrap().port());
    let (identity, options) = (TlsIdentity::anonymous(stand.ca()).unwrap(), ConnectOptions::node());
    let channel = connect(&endpoint, &identity, &options).unwrap();
    let _silent = tokio::select! {
        result = pull(channel.clone(), "x") => panic!("{result:?}"),
        accepted = listener.accept() => accepted.unwrap(),
    };
    tokio::time::sleep(options.connect_timeout * 3 / 2).await;
    let server = stand.handle.local_addr();
    tokio::spawn(async move {
        let (mut client, _) = listener.accept().await.unwrap();
        let _ =
            tokio::io::copy_bidirectional(&mut client, &mut TcpStream::connect(server).await.unwrap()).await;
    });
    let status = pull(channel, "x").await.expect_err("the caller has no credential");
    assert_eq!(status.code(), tonic::Code::Unauthenticated, "{status:?}");
}
