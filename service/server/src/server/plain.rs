//! A second port that serves only health checks and metrics over plain HTTP, for probes that do not support TLS.

use std::net::{SocketAddr, TcpListener};

use annals_edn::Error;
use http::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::TcpStream;
use tower::Service;

use super::cutoffs::Reason;
use super::registry::{Capacity, Registry, Slot};
use super::{Shared, accept, health, metrics};

/// A connection serves one request, so it counts as unfinished until it ends.
const CAPACITY: Capacity = Capacity { connections: 0, handshakes: 64, buffer_bytes: 0 };
/// The maximum size of a request's headers, and of the buffered part of a response.
const HTTP_BUFFER_BYTES: usize = 64 << 10;

/// A bound plain port.
pub(super) struct Plain {
    listener: TcpListener,
    pub(super) local_addr: SocketAddr,
}

impl Plain {
    pub(super) fn bind(listen: &str) -> Result<Self, Error> {
        let (listener, local_addr) = super::bind(listen)?;
        Ok(Self { listener, local_addr })
    }

    pub(super) fn try_clone(&self) -> std::io::Result<Self> {
        Ok(Self { listener: self.listener.try_clone()?, local_addr: self.local_addr })
    }

    /// Serves on the current runtime until the server stops.
    pub(super) fn serve(self, shared: &Shared) -> Result<(), Error> {
        let listener = tokio::net::TcpListener::from_std(self.listener).map_err(super::internal)?;
        let probes = health::probes::routes(shared.readiness.clone(), false);
        let router = probes.merge(metrics::routes(shared.metrics.clone()));
        let (header_timeout, timeout) =
            (shared.limits.header_read_timeout, shared.limits.stream_stall_timeout);
        let each = move |stream: TcpStream, _: SocketAddr, slot: Slot| {
            let mut http = http1::Builder::new();
            http.timer(TokioTimer::new()).header_read_timeout(header_timeout);
            http.keep_alive(false).max_buf_size(HTTP_BUFFER_BYTES);
            let router = router.clone();
            async move {
                let service = service_fn(move |request: Request<Incoming>| router.clone().call(request));
                tokio::select! {
                    // A probe that disconnects early is not worth logging.
                    served = http.serve_connection(TokioIo::new(stream), service) => {
                        if served.is_err_and(|error| error.is_timeout()) {
                            slot.close(Reason::HandshakeTimeout);
                        }
                    }
                    () = tokio::time::sleep(timeout) => slot.close(Reason::NotReading),
                    () = slot.closed() => {}
                }
            }
        };
        let registry = Registry::new(CAPACITY, shared.registry.cutoffs.clone());
        shared.tasks.spawn("health port", accept::run(listener, registry, shared.stop.clone(), each));
        Ok(())
    }
}
