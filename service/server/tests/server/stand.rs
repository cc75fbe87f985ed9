//! A test server with a small query service, and client certificates for it.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use annals_edn::Error;
use annals_server::process::memory::RequestMemory;
use annals_server::server::with_multiplexing;
use annals_server::{Caller, Deadline, Handle, Limits, Metrics, Routes, Server, State};
use annals_transport::{Authority, Channel, ConnectOptions, Identity, Role, TlsFiles, TlsIdentity, connect};
use annals_wire::v1::query_service_client::QueryServiceClient;
use annals_wire::v1::query_service_server::{QueryService, QueryServiceServer};
use annals_wire::v1::transact_service_server::TransactService;
use annals_wire::{from_status, v1};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tempfile::TempDir;
use tokio_stream::Stream;
use tonic::{IntoRequest, Request, Response, Status, Streaming};

pub(crate) const CLUSTER: &str = "test";
/// Longer than anything here takes, shorter than a hang.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(20);

static REQUESTS: RequestMemory = RequestMemory::new();

/// The result of a method of a test service.
pub(crate) type Reply<T> = Result<Response<T>, Status>;

/// A running server, its authority, and what its service saw.
pub(crate) struct Stand {
    pub(crate) folder: TempDir,
    pub(crate) authority: Authority,
    pub(crate) handle: Handle,
    pub(crate) identity: TlsIdentity,
    pub(crate) metrics: Metrics,
    pub(crate) dropped_work: Arc<AtomicUsize>,
}

impl Stand {
    pub(crate) async fn start() -> Self {
        Self::with_limits(Limits::clients()).await
    }

    pub(crate) async fn with_limits(limits: Limits) -> Self {
        Self::configured(limits, 4096, |server| server).await
    }

    pub(crate) async fn configured(
        limits: Limits,
        message_bytes: usize,
        configure: impl FnOnce(Server) -> Server,
    ) -> Self {
        Self::on_threads(1, limits, message_bytes, configure).await
    }

    pub(crate) async fn on_threads(
        threads: usize,
        limits: Limits,
        message_bytes: usize,
        configure: impl FnOnce(Server) -> Server,
    ) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let authority = Authority::open_or_create(&folder.path().join("ca"), CLUSTER).unwrap();
        let files =
            authority.ensure(&Identity::node(CLUSTER, "1").unwrap(), &[], folder.path(), "node").unwrap();
        let identity = TlsIdentity::load(files).unwrap();
        let server = configure(Server::bind("127.0.0.1:0", identity.clone(), limits).unwrap());
        let metrics = server.metrics();
        let dropped_work = Arc::new(AtomicUsize::new(0));
        let service = Echo { dropped_work: dropped_work.clone() };
        let routes =
            Routes::new(QueryServiceServer::new(service.clone()).max_decoding_message_size(message_bytes));
        let routes = with_multiplexing(routes, (service.clone(), service), &REQUESTS);
        let handle = server.serve_on_threads(routes, threads).unwrap();
        handle.readiness().set(State::Ready).await;
        Self { folder, authority, handle, identity, metrics, dropped_work }
    }

    /// The value of a metric, given with its labels.
    pub(crate) fn metric(&self, sample: &str) -> usize {
        let text = self.metrics.text();
        text.lines()
            .find_map(|line| line.strip_prefix(sample)?.strip_prefix(' ')?.parse().ok())
            .expect(sample)
    }

    /// Waits until a metric is `expected`.
    pub(crate) async fn metric_when(&self, sample: &str, expected: impl Fn(usize) -> bool) {
        let deadline = std::time::Instant::now() + TIMEOUT;
        while !expected(self.metric(sample)) {
            assert!(std::time::Instant::now() < deadline, "{sample}:\n{}", self.metrics.text());
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    pub(crate) fn endpoint(&self) -> String {
        format!("localhost:{}", self.handle.local_addr().port())
    }

    pub(crate) fn ca(&self) -> PathBuf {
        self.authority.certificate()
    }

    pub(crate) fn client_files(&self, name: &str, roles: &[Role]) -> TlsFiles {
        let identity = Identity::client(CLUSTER, name, roles).unwrap();
        self.authority.issue(&identity, &[], self.folder.path(), name).unwrap()
    }

    /// The TLS settings of a client that does not use this crate, with the certificate in `files` or without one.
    pub(crate) fn client_config(&self, files: Option<TlsFiles>) -> rustls::ClientConfig {
        let mut roots = rustls::RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(self.ca()).unwrap()).unwrap();
        let provider = Arc::new(annals_transport::crypto_provider());
        let builder = rustls::ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .unwrap()
            .with_root_certificates(roots);
        let Some(files) = files else { return builder.with_no_client_auth() };
        let chain = vec![CertificateDer::from_pem_file(&files.cert).unwrap()];
        builder.with_client_auth_cert(chain, PrivateKeyDer::from_pem_file(&files.key).unwrap()).unwrap()
    }

    /// A channel with a new certificate for the client `name`.
    pub(crate) fn client(&self, name: &str, roles: &[Role]) -> Channel {
        self.channel(&TlsIdentity::load(self.client_files(name, roles)).unwrap())
    }

    pub(crate) fn reader(&self) -> Channel {
        self.client("reader", &[Role::Reader])
    }

    pub(crate) fn anonymous(&self) -> Channel {
        self.channel(&TlsIdentity::anonymous(self.ca()).unwrap())
    }

    pub(crate) fn channel(&self, identity: &TlsIdentity) -> Channel {
        connect(&self.endpoint(), identity, &ConnectOptions::client()).unwrap()
    }
}

/// Calls `read` until its value satisfies `is_done`, and returns that value.
pub(crate) async fn until<T: Display>(read: impl Fn() -> T, is_done: impl Fn(&T) -> bool) -> T {
    let deadline = std::time::Instant::now() + TIMEOUT;
    loop {
        let value = read();
        if is_done(&value) {
            return value;
        }
        assert!(std::time::Instant::now() < deadline, "timed out at {value}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// The TLS settings of a server that does not use this crate.
pub(crate) fn server_config(files: &TlsFiles) -> rustls::ServerConfig {
    let chain = CertificateDer::pem_file_iter(&files.cert).unwrap().map(Result::unwrap).collect();
    let key = PrivateKeyDer::from_pem_file(&files.key).unwrap();
    let provider = Arc::new(annals_transport::crypto_provider());
    let builder = rustls::ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    builder.unwrap().with_no_client_auth().with_single_cert(chain, key).unwrap()
}

/// An authority of the same name that nobody trusts.
pub(crate) fn other_authority(folder: &Path) -> Authority {
    Authority::create(&folder.join("other-ca"), CLUSTER).unwrap()
}

pub(crate) async fn pull(channel: Channel, pattern: &str) -> Result<v1::PullResponse, Status> {
    let request = v1::PullRequest { pattern: pattern.to_owned(), ..Default::default() };
    tokio::time::timeout(TIMEOUT, QueryServiceClient::new(channel).pull(request))
        .await
        .expect("an answer in time")
        .map(Response::into_inner)
}

/// A query whose result is produced as fast as it is read.
pub(crate) fn flood() -> v1::QueryRequest {
    v1::QueryRequest { query: "flood".into(), ..Default::default() }
}

pub(crate) fn with_timeout<T>(message: T, timeout: Duration) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(timeout);
    request
}

pub(crate) async fn start_query(
    channel: Channel,
    request: impl IntoRequest<v1::QueryRequest>,
) -> Streaming<v1::QueryResponse> {
    QueryServiceClient::new(channel).query(request).await.expect("a stream").into_inner()
}

/// Reads a stream that must fail. Returns the number of its messages, and the error.
pub(crate) async fn read_until_error(mut stream: Streaming<v1::QueryResponse>) -> (usize, Error) {
    let read = async {
        let mut messages = 0;
        loop {
            match stream.message().await {
                Ok(Some(_)) => messages += 1,
                Ok(None) => panic!("the stream ended without an error"),
                Err(status) => return (messages, from_status(&status)),
            }
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(TIMEOUT, read).await.expect("an end in time")
}

/// Answers pulls with what it saw; queries with an endless stream, slow or as fast as it can.
#[derive(Clone)]
pub(crate) struct Echo {
    pub(crate) dropped_work: Arc<AtomicUsize>,
}

type Results<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

#[tonic::async_trait]
impl QueryService for Echo {
    async fn query(&self, request: Request<v1::QueryRequest>) -> Reply<Results<v1::QueryResponse>> {
        let work = Work(self.dropped_work.clone());
        if request.into_inner().query == "flood" {
            let chunk = v1::Chunk { resume_token: vec![0; 64 << 10].into(), ..Default::default() };
            let message = Some(v1::query_response::Message::Chunk(chunk));
            let messages = std::iter::repeat_with(move || {
                let _work = &work;
                Ok(v1::QueryResponse { message: message.clone() })
            });
            return Ok(Response::new(Box::pin(tokio_stream::iter(messages))));
        }
        let mut ticks = tokio::time::interval(Duration::from_millis(20));
        let messages = futures_util::stream::poll_fn(move |cx| {
            let _work = &work;
            ticks.poll_tick(cx).map(|_| Some(Ok(v1::QueryResponse::default())))
        });
        Ok(Response::new(Box::pin(messages)))
    }

    async fn read_chunk(&self, _: Request<v1::ReadChunkRequest>) -> Reply<v1::ReadChunkResponse> {
        panic!("a defect")
    }

    async fn pull(&self, request: Request<v1::PullRequest>) -> Reply<v1::PullResponse> {
        let principal = Caller::of(&request).map(|caller| caller.principal().name.clone());
        let has_deadline = request.extensions().get::<Deadline>().is_some();
        let texts = [principal.unwrap_or_default(), has_deadline.to_string(), request.into_inner().pattern];
        if texts[2] == "wait" {
            let _work = Work(self.dropped_work.clone());
            std::future::pending::<()>().await;
        }
        let text = |text| v1::Value { kind: Some(v1::value::Kind::StringValue(text)) };
        let values = texts.into_iter().map(text).collect();
        Ok(Response::new(v1::PullResponse { values, ..Default::default() }))
    }

    async fn read(&self, _: Request<v1::ReadRequest>) -> Reply<Results<v1::ReadResponse>> {
        Ok(Response::new(Box::pin(tokio_stream::empty())))
    }

    async fn speculate(&self, _: Request<v1::SpeculateRequest>) -> Reply<v1::SpeculateResponse> {
        Ok(Response::new(v1::SpeculateResponse::default()))
    }

    async fn datoms(&self, _: Request<v1::DatomsRequest>) -> Reply<Results<v1::DatomsResponse>> {
        Ok(Response::new(Box::pin(tokio_stream::empty())))
    }

    async fn log(&self, _: Request<v1::LogRequest>) -> Reply<Results<v1::LogResponse>> {
        Ok(Response::new(Box::pin(tokio_stream::empty())))
    }

    async fn index_pull(&self, _: Request<v1::IndexPullRequest>) -> Reply<Results<v1::IndexPullResponse>> {
        Ok(Response::new(Box::pin(tokio_stream::empty())))
    }

    async fn explain(&self, _: Request<v1::ExplainRequest>) -> Reply<v1::ExplainResponse> {
        Ok(Response::new(v1::ExplainResponse::default()))
    }

    async fn entity(&self, _: Request<v1::EntityRequest>) -> Reply<v1::EntityResponse> {
        Ok(Response::new(v1::EntityResponse::default()))
    }

    async fn db_stats(&self, _: Request<v1::DbStatsRequest>) -> Reply<v1::DbStatsResponse> {
        Ok(Response::new(v1::DbStatsResponse::default()))
    }
}

/// A transaction commits after `timeout_ms`.
#[tonic::async_trait]
impl TransactService for Echo {
    async fn transact(&self, request: Request<v1::TransactRequest>) -> Reply<v1::TransactResponse> {
        tokio::time::sleep(Duration::from_millis(request.into_inner().timeout_ms.into())).await;
        self.dropped_work.fetch_add(1, Ordering::SeqCst);
        Ok(Response::new(v1::TransactResponse::default()))
    }
}

/// Counts when it is dropped.
struct Work(Arc<AtomicUsize>);

impl Drop for Work {
    fn drop(&mut self) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}
