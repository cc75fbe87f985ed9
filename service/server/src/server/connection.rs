//! One connection: handshake, HTTP, age, end.
//!
//! [`socket`] limits how long a write may block, and [`idle`] how long HTTP/1 waits for a request. [`request`] and
//! [`response`] charge the buffers of each call to the connection, and detect requests that stall and streams that are
//! reset in a loop. [`websocket`] takes over after an upgrade, and [`multiplex`] makes calls from the messages of a stream.
//! [`renewal`] decides when the client is asked to reconnect.

mod idle;
mod multiplex;
mod renewal;
mod request;
mod response;
mod socket;
mod websocket;

use std::convert::Infallible;
use std::error::Error as _;
use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use annals_transport::client::balancing::BALANCED_HEADER;
use annals_transport::repoll::{Executor, OnWake, Repolled};
use annals_transport::tls::BULK_PROTOCOL;
use annals_transport::tls::certificate::{Facts, serial_number};
use futures_util::future::{BoxFuture, Either};
use http::header::{AUTHORIZATION, UPGRADE};
use http::{Extensions, Request, Response, Version};
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tower::Service as _;

use super::Shared;
use super::cutoffs::Reason;
use super::port::{Port, reject};
use super::registry::{Slot, Usage};
use crate::auth::Principal;
use crate::auth::routes::MULTIPLEX_PATH;
use crate::front_end::Listener;
use crate::server::middleware::Middleware;
use crate::server::middleware::stalled_streams::StreamMonitor;
use idle::HeaderTimer;
pub(super) use idle::IdleTimeouts;
pub use multiplex::with_multiplexing;
use renewal::{grace_period, old_age};
use request::{Call, RequestBody};
use response::{Progress, Responding, ResponseBody};
use socket::{Socket, Stream};
use websocket::Upgrade;

/// The first bytes that an HTTP/2 client sends.
const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// How long an idle HTTP/1 connection waits for another request when the server drains. It is shorter than a drain's
/// final wait.
const DRAIN_LINGER: Duration = Duration::from_millis(250);

const HEALTH_CHECK_PATH: &str = "/grpc.health.v1.Health/Check";

/// Where a call comes from; in the extensions of every request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemoteAddr(pub SocketAddr);

/// Drives a connection: asks it to end at its age, for renewal or when the server drains. Its calls continue until the
/// [`grace_period`] after its age, or until the server stops. A macro because hyper's two connection types share these
/// methods but no trait.
///
/// HTTP/1 can announce a close only in a response, and a request that crosses any other close fails. An idle connection is
/// therefore left to its idle timeout, unless the server drains.
macro_rules! until_end {
    ($connection:expr, $shared:expr, $usage:expr, $monitor:expr, $is_http1:expr) => {{
        let mut connection = std::pin::pin!($connection);
        // A connection that is made during a drain is there to check the server's health.
        let draining = Some($shared.readiness.draining()).filter(|draining| !draining.is_cancelled());
        let mut age = std::pin::pin!(old_age($shared.limits.connection_age));
        let is_old = tokio::select! {
            biased;
            is_old = OnWake::new(async {
                tokio::select! {
                    () = $shared.stop.cancelled() => None,
                    () = age.as_mut() => Some(true),
                    _ = renewal::due(&$shared, &$usage) => Some(false),
                    () = drain_begins(draining.as_ref()) => Some(false),
                }
            }) => is_old,
            result = connection.as_mut() => return result,
        };
        let Some(is_old) = is_old else { return Ok(()) };
        $usage.is_closing.store(true, Relaxed);
        let mut end = std::pin::pin!($shared.stop.run_until_cancelled(async {
            if !is_old {
                age.await;
            }
            grace_period(&$shared.limits, &$monitor.bounded_calls, $is_http1.then_some(&*$usage)).await;
        }));
        if $is_http1 {
            let drained = async {
                drain_begins(draining.as_ref()).await;
                tokio::time::sleep(DRAIN_LINGER).await;
            };
            tokio::select! {
                result = connection.as_mut() => return result,
                _ = end.as_mut() => return Ok(()),
                () = drained => {}
            }
        }
        connection.as_mut().graceful_shutdown();
        tokio::select! {
            result = connection.as_mut() => result,
            _ = end => Ok(()),
        }
    }};
}

/// A connection whose handshake has finished.
struct Established {
    stream: Stream,
    listener: Listener,
    principal: Option<Arc<Principal>>,
    is_http2: bool,
    is_bulk: bool,
}

/// Serves one connection until the client ends it, it reaches its age or a limit, or the server stops.
pub(super) async fn run(stream: TcpStream, peer: SocketAddr, port: Port, slot: Slot, shared: Arc<Shared>) {
    tokio::select! {
        () = establish_and_serve(stream, peer, port, &slot, shared) => {}
        () = OnWake::new(slot.closed()) => {}
    }
}

async fn establish_and_serve(
    stream: TcpStream,
    peer: SocketAddr,
    port: Port,
    slot: &Slot,
    shared: Arc<Shared>,
) {
    // Each phase is boxed, so that a connection holds the memory of only one.
    let handshake = Box::pin(handshake(stream, port, slot, &shared));
    let established = match tokio::time::timeout(shared.limits.handshake_timeout, handshake).await {
        Ok(Ok(established)) => established,
        Ok(Err(error)) => return tracing::debug!(%peer, %error, "handshake failed"),
        Err(_) => {
            tracing::debug!(%peer, "handshake timed out");
            return slot.close(Reason::HandshakeTimeout);
        }
    };
    // A revoked certificate counts as none.
    let valid = established.principal.as_ref().filter(|principal| shared.access.renew(principal).is_ok());
    let Some(usage) = slot.establish(valid.map(Arc::as_ref)) else { return };
    let is_bulk = established.is_bulk;
    let served = Box::pin(Repolled::new(serve(established, usage, peer, shared.clone())));
    match shared.bulk.as_ref().filter(|_| is_bulk) {
        Some(runtime) => drop(AbortOnDropHandle::new(runtime.spawn(served)).await),
        None => served.await,
    }
}

/// The TLS handshake with the current certificates, and the HTTP/2 preface, for which hyper has no timeout. For a plain
/// connection, it is the wait for the first byte.
async fn handshake(
    stream: TcpStream,
    port: Port,
    slot: &Slot,
    shared: &Shared,
) -> Result<Established, Box<dyn std::error::Error + Send + Sync>> {
    stream.set_nodelay(true)?;
    if let Some(explanation) = port.mismatch(&stream).await? {
        // A client that has disconnected needs no explanation.
        let _ = reject(stream, explanation).await;
        slot.close(Reason::ProtocolError);
        return Err(explanation.into());
    }
    let (listener, (config, cluster)) = match port {
        Port::Main => (Listener::Main, shared.identity.server_config()?),
        // There is no client certificate whose cluster would matter.
        Port::WebTls(tls) => (Listener::Web, (tls.server_config(), String::new())),
        Port::WebPlain => {
            let (stream, listener) = (Stream::Right(stream), Listener::Web);
            return Ok(Established { stream, listener, principal: None, is_http2: false, is_bulk: false });
        }
    };
    let mut tls = Box::new(TlsAcceptor::from(config).accept(stream).await?);
    let (_, session) = tls.get_ref();
    let is_bulk = session.alpn_protocol() == Some(BULK_PROTOCOL);
    let is_http2 = is_bulk || matches!(session.alpn_protocol(), Some(b"h2"));
    let principal = session
        .peer_certificates()
        .and_then(|chain| chain.first())
        .and_then(|certificate| Facts::read(certificate).ok().zip(serial_number(certificate).ok()))
        .map(|(facts, serial)| {
            Arc::new(Principal::of_certificate(&cluster, &facts.uris, &facts.hosts, Some(serial)))
        });
    if is_http2 {
        let mut preface = [0; PREFACE.len()];
        tls.read_exact(&mut preface).await?;
        if preface != *PREFACE {
            slot.close(Reason::ProtocolError);
            return Err("invalid HTTP/2 preface".into());
        }
    }
    Ok(Established { stream: Stream::Left(tls), listener, principal, is_http2, is_bulk })
}

async fn serve(established: Established, usage: Arc<Usage>, peer: SocketAddr, shared: Arc<Shared>) {
    let Established { stream, listener, principal, is_http2, .. } = established;
    let stall_timeout = shared.limits.stream_stall_timeout;
    let monitor = Arc::new(StreamMonitor::new(stall_timeout, shared.registry.cutoffs.clone()));
    let replay: &[u8] = if is_http2 { PREFACE } else { &[] };
    let socket = Socket::new(stream, replay, usage.clone(), stall_timeout);
    let upgrade = Arc::new(Mutex::new(None));
    let calls = Calls {
        upgrade: upgrade.clone(),
        shared: shared.clone(),
        listener,
        is_http10: socket.is_http10.clone(),
        principal,
        peer: RemoteAddr(peer),
        monitor: monitor.clone(),
        usage: usage.clone(),
        multiplexed: Arc::new(Semaphore::new(shared.limits.streams_per_connection as usize)),
    };
    let io = TokioIo::new(socket);
    // It is boxed, so that a WebSocket does not hold its memory.
    let http = Box::pin(async {
        match is_http2 {
            true => until_end!(http2(&shared).serve_connection(io, calls), shared, usage, monitor, false),
            false => until_end!(
                http1(&shared, listener, &usage).serve_connection(io, calls).with_upgrades(),
                shared,
                usage,
                monitor,
                true
            ),
        }
    });
    let connection = async {
        http.await?;
        let upgrade = upgrade.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(upgrade) = upgrade {
            Box::pin(websocket::serve(upgrade, &shared)).await;
        }
        Ok::<(), hyper::Error>(())
    };
    let result = tokio::select! {
        result = connection => result,
        () = OnWake::new(monitor.run()) => Ok(()),
        () = OnWake::new(usage.not_reading(stall_timeout)) => return usage.close(Reason::NotReading),
    };
    if let Err(error) = result {
        tracing::debug!(%peer, %error, "connection ended");
        if let Some(reason) = fault_of_client(&error, is_http2) {
            usage.close(reason);
        }
    }
}

/// Why HTTP/2 closed a connection, if it did so because of the client. An HTTP/1 timeout only ends an idle connection.
fn fault_of_client(error: &hyper::Error, is_http2: bool) -> Option<Reason> {
    if error.is_timeout() {
        return is_http2.then_some(Reason::PingTimeout);
    }
    let error = error.source()?.downcast_ref::<h2::Error>().filter(|error| error.is_library())?;
    let is_excessive = error.reason() == Some(h2::Reason::ENHANCE_YOUR_CALM);
    Some(if is_excessive { Reason::StreamResets } else { Reason::ProtocolError })
}

/// Ends when `draining` is cancelled, if there is one.
async fn drain_begins(draining: Option<&CancellationToken>) {
    match draining {
        Some(draining) => draining.cancelled().await,
        None => std::future::pending().await,
    }
}

fn http2(shared: &Shared) -> http2::Builder<Executor> {
    let limits = &shared.limits;
    let mut builder = http2::Builder::new(Executor);
    builder
        .timer(TokioTimer::new())
        .max_concurrent_streams(limits.streams_per_connection)
        .max_local_error_reset_streams(limits.local_error_resets)
        .max_pending_accept_reset_streams(limits.pending_accept_resets)
        .max_header_list_size(limits.header_list_bytes)
        .max_send_buf_size(limits.send_buffer_bytes)
        .initial_stream_window_size(limits.stream_window_bytes)
        .initial_connection_window_size(limits.connection_window_bytes)
        .keep_alive_interval(limits.keepalive_interval)
        .keep_alive_timeout(limits.keepalive_timeout);
    builder
}

fn http1(shared: &Shared, listener: Listener, usage: &Arc<Usage>) -> http1::Builder {
    let configured = shared.web_idle.filter(|_| listener == Listener::Web);
    let timeouts = configured.unwrap_or_else(|| IdleTimeouts::by_default(shared.limits.header_read_timeout));
    let mut builder = http1::Builder::new();
    builder
        .timer(HeaderTimer(usage.clone(), timeouts))
        .header_read_timeout(timeouts.anonymous)
        .max_buf_size(64 << 10);
    builder
}

/// The calls of one connection.
#[derive(Clone)]
struct Calls {
    shared: Arc<Shared>,
    listener: Listener,
    /// Shared with the [`Socket`].
    is_http10: Arc<AtomicBool>,
    /// The principal of its certificate.
    principal: Option<Arc<Principal>>,
    peer: RemoteAddr,
    monitor: Arc<StreamMonitor>,
    usage: Arc<Usage>,
    /// Limits the running calls of all its multiplexed streams.
    multiplexed: Arc<Semaphore>,
    /// Set once a front end has accepted a WebSocket.
    upgrade: Arc<Mutex<Option<Upgrade>>>,
}

type Responded = Result<Response<ResponseBody>, Infallible>;
type Calling = Responding<<Middleware as tower::Service<Request<RequestBody>>>::Future>;

impl Calls {
    /// Adds what the middleware needs to know about the connection.
    fn describe(&self, extensions: &mut Extensions) {
        if self.listener == Listener::Web {
            extensions.insert(Listener::Web);
        }
        extensions.insert(self.peer);
        extensions.insert(self.monitor.clone());
        if let Some(principal) = &self.principal {
            extensions.insert(principal.clone());
        }
        if self.principal.as_ref().is_none_or(|principal| principal.identities.is_empty())
            || !self.usage.is_named()
        {
            extensions.insert(self.usage.clone());
        }
    }

    /// Responds to a request that asks for an upgrade, and keeps the upgrade if the response accepts it.
    fn upgrading(&self, io: OnUpgrade, call: Arc<Call>, response: Calling) -> BoxFuture<'static, Responded> {
        let (upgrade, mut extensions) = (self.upgrade.clone(), Extensions::new());
        self.describe(&mut extensions);
        Box::pin(async move {
            let Ok(mut response) = response.await;
            if let Some(accepted) = response.extensions_mut().remove() {
                *upgrade.lock().unwrap_or_else(PoisonError::into_inner) =
                    Some(Upgrade { io, accepted, extensions, call });
            }
            Ok(response)
        })
    }
}

impl hyper::service::Service<Request<Incoming>> for Calls {
    type Response = Response<ResponseBody>;
    type Error = Infallible;
    type Future = Either<Calling, BoxFuture<'static, Responded>>;

    fn call(&self, mut request: Request<Incoming>) -> Self::Future {
        if request.version() == Version::HTTP_10 {
            self.is_http10.store(true, Relaxed);
            request.headers_mut().remove(UPGRADE);
        }
        self.describe(request.extensions_mut());
        // A bearer credential takes precedence over the certificate, so its failures must be throttled too.
        if self.principal.is_some() && request.headers().contains_key(AUTHORIZATION) {
            request.extensions_mut().insert(self.usage.clone());
        }
        if request.uri().path() == MULTIPLEX_PATH {
            request.extensions_mut().insert(self.clone());
        }
        let Shared { limits, middleware, .. } = &*self.shared;
        let call = Call::begin(self.usage.clone(), &request);
        let upgrade = request.extensions_mut().remove::<OnUpgrade>().map(|io| (io, call.clone()));
        let mut progress = Progress::begin(call.clone(), limits.local_error_resets);
        if request.uri().path() == HEALTH_CHECK_PATH {
            progress.is_probe = true;
            self.usage.is_balanced.fetch_or(request.headers().contains_key(BALANCED_HEADER), Relaxed);
        }
        let request = request.map(|body| RequestBody::new(body, call, limits.stream_stall_timeout));
        let response = progress.track(middleware.clone().call(request));
        match upgrade {
            None => Either::Left(response),
            Some((io, call)) => Either::Right(self.upgrading(io, call, response)),
        }
    }
}
