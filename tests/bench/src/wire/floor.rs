//! The lower bound: an empty unary tonic call over rustls, with messages the size of a point query's.

use std::io::Read;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use annals_transport::{Authority, ConnectOptions, Identity, TlsIdentity, connect};
use annals_wire::v1::transact_service_client::TransactServiceClient;
use annals_wire::v1::transact_service_server::{TransactService, TransactServiceServer};
use annals_wire::v1::{
    TransactManyRequest, TransactManyResponse, TransactRequest, TransactResponse, TransactStreamRequest,
    TransactStreamResponse, TransactionReport, TxStatusRequest, TxStatusResponse,
};
use anyhow::Result;
use futures_util::stream;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::service::TowerToHyperService;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::version::TLS13;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

use crate::process::Process;

const CLUSTER: &str = "floor";
/// Bytes of an answer: a small row, its header and its trailer.
const ANSWER_BYTES: usize = 128;
/// Windows as wide as the product's.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 4 << 20;

/// A floor server in a process of its own, and a client of it.
pub struct Floor {
    _server: Process,
    client: TransactServiceClient<Channel>,
}

impl Floor {
    /// Makes certificates in `folder`, starts this executable again as a floor server, and connects.
    pub async fn start(folder: &Path) -> Result<Floor> {
        let pki = folder.join("floor");
        let authority = Authority::open_or_create(&pki, CLUSTER)?;
        authority.ensure(&Identity::node(CLUSTER, "floor-1")?, &[], &pki, "server")?;
        let files = authority.ensure(&Identity::client(CLUSTER, "bench", &[])?, &[], &pki, "client")?;
        let mut command = Command::new(std::env::current_exe()?);
        let server =
            Process::spawn(command.arg("floor").arg(&pki).stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let address = server.output.line()?;
        let identity = TlsIdentity::load(files)?;
        let channel = connect(address.trim(), &identity, &ConnectOptions::client())?;
        let client = TransactServiceClient::new(channel);
        Ok(Floor { _server: server, client })
    }

    /// One call with a request of about `bytes` bytes.
    pub async fn call(&mut self, bytes: usize) -> Result<()> {
        let request = TransactRequest {
            tx_id: vec![7; 16].into(),
            tx_data: "x".repeat(bytes),
            timeout_ms: 60_000,
            ..TransactRequest::default()
        };
        let mut request = Request::new(request);
        request.set_timeout(Duration::from_secs(60));
        self.client.transact(request).await?;
        Ok(())
    }
}

/// Serves until standard input closes; prints the address first.
pub fn serve(pki: &Path) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let acceptor = TlsAcceptor::from(Arc::new(tls(pki)?));
    runtime.spawn(async move {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        println!("{}", listener.local_addr()?);
        // There is only one client, and it connects once.
        let (socket, _) = listener.accept().await?;
        socket.set_nodelay(true)?;
        let io = TokioIo::new(acceptor.accept(socket).await?);
        // tonic's own TLS feature must stay disabled: it would reject the product's channels, which do their own TLS.
        http2::Builder::new(TokioExecutor::new())
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .serve_connection(io, TowerToHyperService::new(TransactServiceServer::new(Nothing)))
            .await?;
        anyhow::Ok(())
    });
    std::io::stdin().read_to_end(&mut Vec::new())?;
    Ok(())
}

/// TLS 1.3 by ring, as the product has it.
fn tls(pki: &Path) -> Result<ServerConfig> {
    let chain = CertificateDer::pem_file_iter(pki.join("server.pem"))?.collect::<Result<Vec<_>, _>>()?;
    let key = PrivateKeyDer::from_pem_file(pki.join("server.key"))?;
    let provider = Arc::new(annals_transport::crypto_provider());
    let builder = ServerConfig::builder_with_provider(provider).with_protocol_versions(&[&TLS13])?;
    let mut config = builder.with_no_client_auth().with_single_cert(chain, key)?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(config)
}

/// Answers at once.
struct Nothing;

#[tonic::async_trait]
impl TransactService for Nothing {
    type TransactStreamStream = stream::Empty<Result<TransactStreamResponse, Status>>;
    type TransactManyStream = stream::Empty<Result<TransactManyResponse, Status>>;

    async fn transact(&self, _: Request<TransactRequest>) -> Result<Response<TransactResponse>, Status> {
        let report =
            TransactionReport { lineage: vec![7; ANSWER_BYTES].into(), ..TransactionReport::default() };
        Ok(Response::new(TransactResponse { report: Some(report), replayed: false }))
    }

    async fn tx_status(&self, _: Request<TxStatusRequest>) -> Result<Response<TxStatusResponse>, Status> {
        Ok(Response::new(TxStatusResponse::default()))
    }

    async fn transact_stream(
        &self,
        _: Request<Streaming<TransactStreamRequest>>,
    ) -> Result<Response<Self::TransactStreamStream>, Status> {
        Ok(Response::new(stream::empty()))
    }

    async fn transact_many(
        &self,
        _: Request<Streaming<TransactManyRequest>>,
    ) -> Result<Response<Self::TransactManyStream>, Status> {
        Ok(Response::new(stream::empty()))
    }
}
