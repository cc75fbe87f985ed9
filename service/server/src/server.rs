//! The listener: TLS, HTTP/2 and all services of a process on one port. An optional web listener serves the HTTP front
//! ends on a second port, within the same limits.
//!
//! It owns the sockets, the accept loops and one task per connection. It does not know any service: each process passes
//! its own as [`Routes`]. A failed connection does not affect the others, and only binding can fail as a whole.
//! [`Handle::drain`] stops the server within a time limit.

mod accept;
mod buffered_requests;
mod connection;
mod contract;
mod cutoffs;
pub mod health;
mod in_process;
mod limits;
pub(crate) mod local;
pub mod log_level;
mod metrics;
mod middleware;
mod outcomes;
mod plain;
mod port;
mod registry;
pub(crate) mod startup;

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_transport::runtime::{self, SideRuntime};
use annals_transport::tls::{TlsIdentity, WebTls};
use futures_util::future::join_all;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::runtime::Builder;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::service::Routes;

use crate::audit::Audit;
use crate::auth::AccessControl;
use crate::front_end::FrontEnds;
use crate::process::tasks::Tasks;
use crate::telemetry::metrics::definitions::{CONNECTION_BUFFERS, CONNECTIONS, READY};
use crate::telemetry::metrics::{Metrics, process};
use connection::IdleTimeouts;
use health::conditions::Conditions;
use health::{Readiness, State};
use middleware::Middleware;
use middleware::authenticate::Authenticator;
use middleware::count::CallMetrics;
use middleware::direct::DirectLayers;
use plain::Plain;
use port::Port;
use registry::{Capacity, Registry};

pub use buffered_requests::{Backlog, BufferedRequests};
pub use connection::{RemoteAddr, with_multiplexing};
pub use in_process::serve_in_process;
pub use limits::Limits;
pub use local::LocalTransactions;
pub use middleware::deadline::{Deadline, timed};
pub use middleware::dispatch::unreadable_request;
pub use outcomes::{Outcomes, outcomes};

/// How long connections have to close after the last call, before the server closes them.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

/// A bound socket that is not yet accepting connections.
pub struct Server {
    /// The main port, and the web listener if there is one.
    listeners: Vec<(Port, TcpListener)>,
    local_addr: SocketAddr,
    identity: TlsIdentity,
    web_tls: Option<WebTls>,
    web_idle: Option<IdleTimeouts>,
    front_ends: FrontEnds,
    limits: Limits,
    readiness: Readiness,
    metrics: Metrics,
    plain: Option<Plain>,
    bulk: Option<SideRuntime>,
    buffer_bytes: usize,
    access: AccessControl,
    audit: Audit,
    /// Whether it serves only health checks, on the sockets of a server that is starting.
    is_provisional: bool,
}

/// State shared by the accept loop and all connections.
struct Shared {
    identity: TlsIdentity,
    web_tls: Option<WebTls>,
    limits: Limits,
    web_idle: Option<IdleTimeouts>,
    registry: Arc<Registry>,
    access: AccessControl,
    middleware: Middleware,
    direct: DirectLayers,
    /// The runtime that serves segment transfers.
    bulk: Option<SideRuntime>,
    readiness: Readiness,
    metrics: Metrics,
    running: TaskTracker,
    tasks: Tasks,
    stop: CancellationToken,
}

/// A handle to a running server. Dropping it does not stop the server.
#[derive(Clone)]
pub struct Handle {
    local_addr: SocketAddr,
    direct: DirectLayers,
    access: AccessControl,
    audit: Audit,
    readiness: Readiness,
    running: TaskTracker,
    tasks: Tasks,
    stop: CancellationToken,
}

/// Raises the soft limit on open files to the hard limit. The usual soft limit of 1,024 also caps connections.
fn raise_open_file_limit() {
    let limit = getrlimit(Resource::Nofile);
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }) {
        tracing::warn!(%error, limit = ?limit.current, "cannot raise the open file limit");
    }
}

/// The number of file descriptors that the process may open.
fn open_file_limit() -> usize {
    getrlimit(Resource::Nofile).current.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX)
}

impl Server {
    /// Binds `listen`, a host and port. Port 0 selects any free port. Processes bind all sockets before they start
    /// work.
    ///
    /// # Errors
    /// [`Code::Config`] if the address is in use or not local, or `identity` is not valid for a server.
    pub fn bind(listen: &str, identity: TlsIdentity, limits: Limits) -> Result<Self, Error> {
        identity.server_config()?;
        raise_open_file_limit();
        let (listener, local_addr) = bind(listen)?;
        Ok(Self::on(vec![(Port::Main, listener)], local_addr, identity, limits))
    }

    fn on(
        listeners: Vec<(Port, TcpListener)>,
        local_addr: SocketAddr,
        identity: TlsIdentity,
        limits: Limits,
    ) -> Self {
        Self {
            listeners,
            local_addr,
            identity,
            web_tls: None,
            web_idle: None,
            front_ends: FrontEnds::default(),
            limits,
            readiness: Readiness::new(),
            metrics: Metrics::default(),
            plain: None,
            bulk: None,
            buffer_bytes: limits::BUFFER_BYTES,
            access: AccessControl::default(),
            audit: Audit::default(),
            is_provisional: false,
        }
    }

    /// Authenticates and authorizes requests with `access`. By default, only the roles in certificates apply.
    #[must_use]
    pub fn with_access(self, access: AccessControl) -> Self {
        Self { access, ..self }
    }

    /// Records requests in `audit`. By default, none are recorded.
    #[must_use]
    pub fn with_audit(self, audit: Audit) -> Self {
        Self { audit, ..self }
    }

    /// Sets the maximum size of the request and response buffers of all clients together. The default is 256 MiB.
    #[must_use]
    pub fn with_buffer_bytes(self, buffer_bytes: usize) -> Self {
        Self { buffer_bytes, ..self }
    }

    /// Serves HTTP requests with `front_ends`. By default, there are none.
    #[must_use]
    pub fn with_front_ends(self, front_ends: FrontEnds) -> Self {
        Self { front_ends, ..self }
    }

    /// Binds the web listener, which serves the front ends and the health checks, and never asks for a client
    /// certificate. Without `tls`, it serves plain HTTP/1.1 on any address. Also returns its address.
    ///
    /// # Errors
    /// [`Code::Config`] if the address is in use or not local.
    pub fn with_web(mut self, listen: &str, tls: Option<WebTls>) -> Result<(Self, SocketAddr), Error> {
        let (listener, address) = bind(listen)?;
        self.listeners.push((tls.clone().map_or(Port::WebPlain, Port::WebTls), listener));
        Ok((Self { web_tls: tls, ..self }, address))
    }

    /// Sets how long an HTTP/1 connection of the web listener waits for its next request, before and after it has
    /// carried a valid credential. By default, it waits as long as one of the main port.
    #[must_use]
    pub fn with_web_idle_timeouts(self, anonymous: Duration, authenticated: Duration) -> Self {
        Self { web_idle: Some(IdleTimeouts { anonymous, authenticated }), ..self }
    }

    /// Binds a further port that serves `/health`, `/livez`, `/readyz` and `/metrics` over plain HTTP, for probes that
    /// do not support TLS. Also returns its address.
    ///
    /// # Errors
    /// [`Code::Config`] if the address is in use or not local.
    pub fn with_plain_health(self, listen: &str) -> Result<(Self, SocketAddr), Error> {
        let plain = Plain::bind(listen)?;
        let address = plain.local_addr;
        Ok((Self { plain: Some(plain), ..self }, address))
    }

    /// Serves the connections of a [`SegmentSource`](annals_transport::SegmentSource) on a separate runtime, so that a member that
    /// catches up or a cache that fills does not take threads from other calls.
    ///
    /// # Errors
    /// [`Code::Internal`] if a thread cannot be started.
    pub fn with_bulk_runtime(self) -> Result<Self, Error> {
        Ok(Self { bulk: Some(SideRuntime::start("annals-bulk").map_err(internal)?), ..self })
    }

    /// The address that the server listens on.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// The state that health checks report. It starts as [`State::Starting`].
    #[must_use]
    pub fn readiness(&self) -> Readiness {
        self.readiness.clone()
    }

    /// The registry behind `/metrics`, to which the process adds its own sources.
    #[must_use]
    pub fn metrics(&self) -> Metrics {
        self.metrics.clone()
    }

    /// Accepts connections on the current runtime. Adds health and reflection services, which report only on
    /// `services`.
    ///
    /// # Errors
    /// [`Code::Internal`] if the socket cannot be registered with the runtime.
    pub fn serve(mut self, services: Routes) -> Result<Handle, Error> {
        let (listeners, plain) = (std::mem::take(&mut self.listeners), self.plain.take());
        let (shared, handle) = self.share(services);
        shared.serve_health(plain)?;
        shared.tasks.spawn("listener", shared.accept(&listeners)?);
        Ok(handle)
    }

    /// Accepts connections on `threads` threads, each with its own runtime. A call stays on one thread from request to
    /// response, which is cheaper than moving it. Services must not block, and must run heavy work elsewhere.
    ///
    /// # Errors
    /// [`Code::Internal`] if a thread or runtime cannot be started.
    pub fn serve_on_threads(mut self, services: Routes, threads: usize) -> Result<Handle, Error> {
        let (listeners, mut plain) = (std::mem::take(&mut self.listeners), self.plain.take());
        let (shared, handle) = self.share(services);
        for number in 0..threads.max(1) {
            shared.start_thread(number, &listeners, plain.take())?;
        }
        Ok(handle)
    }

    fn share(self, services: Routes) -> (Arc<Shared>, Handle) {
        let services = strip_fallback(services);
        let names = contract::served(&services);
        let reflection = contract::reflection(&names);
        let router = Routes::new(health::grpc::service(&self.readiness, names))
            .into_axum_router()
            .merge(services)
            .merge(strip_fallback(reflection))
            .merge(health::probes::routes(self.readiness.clone(), true))
            .merge(metrics::routes(self.metrics.clone()));
        let (running, tasks, stop) = (TaskTracker::new(), Tasks::default(), CancellationToken::new());
        let registry = Registry::new(self.capacity(), Arc::default());
        let call_metrics = CallMetrics::new(&self.front_ends);
        let authenticator = Arc::new(Authenticator::new(self.access.clone()));
        self.record(&registry, &call_metrics, &authenticator);
        let (readiness, timeout_max) = (self.readiness, self.limits.call_timeout_max);
        let direct =
            DirectLayers { call_metrics: call_metrics.clone(), readiness: readiness.clone(), timeout_max };
        let handle = Handle {
            local_addr: self.local_addr,
            direct: direct.clone(),
            access: self.access.clone(),
            audit: self.audit.clone(),
            readiness: readiness.clone(),
            running: running.clone(),
            tasks: tasks.clone(),
            stop: stop.clone(),
        };
        let shared = Shared {
            registry,
            direct,
            middleware: middleware::build(
                router,
                readiness.clone(),
                timeout_max,
                call_metrics,
                authenticator,
                self.audit,
                self.front_ends,
            )
            .provisional(self.is_provisional),
            access: self.access,
            bulk: self.bulk,
            identity: self.identity,
            web_tls: self.web_tls,
            limits: self.limits,
            web_idle: self.web_idle,
            readiness,
            metrics: self.metrics,
            running,
            tasks,
            stop,
        };
        (Arc::new(shared), handle)
    }

    /// The limits that fit the open file limit of the process.
    fn capacity(&self) -> Capacity {
        let open_files = open_file_limit();
        let capacity = Capacity::new(&self.limits, self.buffer_bytes, open_files);
        if capacity.connections < self.limits.connections {
            tracing::info!(
                open_files,
                "the open file limit allows only {} connections",
                capacity.connections
            );
        }
        capacity
    }

    /// Registers the listener's metrics.
    fn record(
        &self,
        registry: &Arc<Registry>,
        call_metrics: &Arc<CallMetrics>,
        authenticator: &Arc<Authenticator>,
    ) {
        process::add(&self.metrics);
        let (registry, call_metrics) = (registry.clone(), call_metrics.clone());
        let (identity, serving) = (self.identity.clone(), self.readiness.serving());
        let (authenticator, audit, web_tls) =
            (authenticator.clone(), self.audit.clone(), self.web_tls.clone());
        let conditions = Conditions::of(self.readiness.clone());
        self.metrics.add(move |report| {
            conditions.record(report);
            report.record(&READY, &[], u8::from(*serving.borrow()));
            report.record(&CONNECTIONS, &[], registry.connections());
            report.record(&CONNECTION_BUFFERS, &[], registry.buffered());
            registry.cutoffs.record(report);
            crate::telemetry::metrics::certificates::record(report, &identity, web_tls.as_ref());
            call_metrics.record(report);
            authenticator.record(report);
            audit.record(report);
        });
    }
}

impl Shared {
    /// The accept loops of `listeners`, for the current runtime.
    fn accept(
        self: &Arc<Self>,
        listeners: &[(Port, TcpListener)],
    ) -> Result<impl Future<Output = ()> + Send + use<>, Error> {
        let mut loops = Vec::new();
        for (port, listener) in listeners {
            let listener =
                listener.try_clone().and_then(tokio::net::TcpListener::from_std).map_err(internal)?;
            loops.push(self.accept_on(port.clone(), listener));
        }
        Ok(async move {
            join_all(loops).await;
        })
    }

    fn accept_on(
        self: &Arc<Self>,
        port: Port,
        listener: tokio::net::TcpListener,
    ) -> impl Future<Output = ()> + Send + use<> {
        let shared = self.clone();
        let each = move |stream, peer, slot| {
            shared.running.track_future(connection::run(stream, peer, port.clone(), slot, shared.clone()))
        };
        accept::run(listener, self.registry.clone(), self.stop.clone(), each)
    }

    /// Starts the checks that every server has, and the plain port, on the current runtime.
    fn serve_health(&self, plain: Option<Plain>) -> Result<(), Error> {
        let conditions = Conditions::of(self.readiness.clone());
        let checks = conditions.check_connectivity(self.identity.clone(), self.web_tls.clone());
        self.tasks.spawn("connectivity check", checks);
        plain.map_or(Ok(()), |plain| plain.serve(self))
    }

    fn start_thread(
        self: &Arc<Self>,
        number: usize,
        listeners: &[(Port, TcpListener)],
        plain: Option<Plain>,
    ) -> Result<(), Error> {
        let runtime = runtime::start(&mut Builder::new_current_thread()).map_err(internal)?;
        let accept = {
            let _inside = runtime.enter();
            if number == 0 {
                self.serve_health(plain)?;
            }
            self.accept(listeners)?
        };
        let vital = self.tasks.vital("serving thread");
        std::thread::Builder::new()
            .name(format!("annals-serve-{number}"))
            .spawn(move || {
                let _vital = vital;
                runtime.block_on(accept);
            })
            .map(|_| ())
            .map_err(internal)
    }
}

impl Handle {
    /// The address that the server listens on.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// The state that health checks report.
    #[must_use]
    pub fn readiness(&self) -> Readiness {
        self.readiness.clone()
    }

    /// Waits until the server stops accepting connections unexpectedly, and returns the cause. The process is then
    /// unreachable and should exit.
    pub async fn lost(&self) -> Error {
        self.tasks.lost().await
    }

    /// Rejects new calls, asks clients to reconnect elsewhere, waits up to `limit` for calls in flight, and then closes
    /// all connections. Returns true if no call was cut off. Health checks are served until the end.
    pub async fn drain(&self, limit: Duration) -> bool {
        self.readiness.set(State::Draining).await;
        let finished = tokio::time::timeout(limit, self.readiness.idle()).await.is_ok();
        if finished {
            // The last responses may still be buffered. Connections close once those are sent.
            self.running.close();
            let _ = tokio::time::timeout(CLOSE_TIMEOUT, self.running.wait()).await;
        }
        self.tasks.stop();
        self.stop.cancel();
        // The sockets are free when this returns.
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, self.tasks.ended()).await;
        finished
    }
}

/// A bound, nonblocking socket and its address.
fn bind(listen: &str) -> Result<(TcpListener, SocketAddr), Error> {
    let bound = TcpListener::bind(listen).and_then(|listener| {
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?;
        Ok((listener, address))
    });
    bound.map_err(|error| {
        Error::new(Code::Config, format!("cannot listen on {listen}: {error}")).with("listen", listen)
    })
}

/// Two routers can be merged if at most one has a fallback; tonic gives one to each.
fn strip_fallback(routes: Routes) -> axum::Router {
    routes.into_axum_router().reset_fallback()
}

fn internal(error: std::io::Error) -> Error {
    Error::new(Code::Internal, format!("cannot start the server: {error}"))
}
