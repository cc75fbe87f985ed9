//! The accept loop, which makes room and backs off when the host runs out of file descriptors or memory.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use annals_transport::client::Backoff;
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

use super::registry::{Registry, Slot};
use crate::auth::permit::CHECK_INTERVAL;

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_secs(1));
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Accepts connections until `stop`, with one task per connection. `registry` limits their number.
pub(super) async fn run<F>(
    listener: TcpListener,
    registry: Arc<Registry>,
    stop: CancellationToken,
    each: impl Fn(TcpStream, SocketAddr, Slot) -> F,
) where
    F: Future<Output = ()> + Send + 'static,
{
    tokio::select! {
        () = accept(listener, registry, each) => {}
        () = keep_timer_pending() => {}
        () = stop.cancelled() => {}
    }
}

/// Keeps a timer on this runtime that is due no later than that of any new call. Tokio makes a system call whenever a
/// new timer is the earliest, which every call that waits would otherwise pay for.
async fn keep_timer_pending() {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

async fn accept<F>(
    listener: TcpListener,
    registry: Arc<Registry>,
    each: impl Fn(TcpStream, SocketAddr, Slot) -> F,
) where
    F: Future<Output = ()> + Send + 'static,
{
    let mut failures = AcceptFailures::default();
    loop {
        // This waits only until connections that the registry has closed have released their sockets.
        let Ok(descriptor) = registry.descriptors.clone().acquire_owned().await else { return };
        match listener.accept().await {
            Ok((stream, peer)) => {
                failures.backoff.reset();
                tokio::spawn(each(stream, peer, registry.admit(peer.ip(), descriptor)));
            }
            Err(error) => {
                if let Some(pause) = failures.after(&error, Instant::now()) {
                    registry.free_descriptor();
                    tokio::time::sleep(pause).await;
                }
            }
        }
    }
}

/// Tracks accept failures caused by resource exhaustion, for backoff and rate-limited logging.
struct AcceptFailures {
    backoff: Backoff,
    logged: Option<Instant>,
}

impl Default for AcceptFailures {
    fn default() -> Self {
        Self { backoff: BACKOFF, logged: None }
    }
}

impl AcceptFailures {
    /// How long to wait after `error`. `None` if only one connection failed.
    fn after(&mut self, error: &io::Error, now: Instant) -> Option<Duration> {
        if is_connection_error(error) {
            return None;
        }
        if self.logged.is_none_or(|logged| now.duration_since(logged) >= LOG_INTERVAL) {
            self.logged = Some(now);
            tracing::error!(%error, "cannot accept connections");
        }
        Some(self.backoff.pause())
    }
}

/// True if only this connection failed. Any other error indicates a lack of file descriptors or memory.
fn is_connection_error(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted | io::ErrorKind::ConnectionReset | io::ErrorKind::Interrupted
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn want_of_descriptors_is_waited_out_with_growing_pauses() {
        let emfile = io::Error::from_raw_os_error(24);
        let (mut failures, now) = (AcceptFailures::default(), Instant::now());
        let pauses: Vec<_> = (0..9).filter_map(|_| failures.after(&emfile, now)).collect();
        assert_eq!([pauses[0], pauses[1], pauses[8]].map(|pause| pause.as_millis()), [10, 20, 1000]);
        assert_eq!(failures.after(&io::ErrorKind::ConnectionAborted.into(), now), None);
        failures.backoff.reset();
        assert_eq!(failures.after(&emfile, now), Some(Duration::from_millis(10)));
    }
}
