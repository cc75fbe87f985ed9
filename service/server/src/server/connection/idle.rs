//! The timer for HTTP/1 request headers, which hyper also runs while a connection is idle.
//!
//! Proxies and connection pools typically reuse a connection for 60 seconds, and a request fails if the server closes
//! it at that moment. A client that has authenticated therefore gets more time than one that may be stalling.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use std::time::{Duration, Instant};

use hyper::rt::{Sleep, Timer};
use hyper_util::rt::TokioTimer;

use crate::server::registry::Usage;

/// The default time that a connection with a principal gets in addition to the header timeout.
const KEEP_ALIVE: Duration = Duration::from_secs(70);

/// How long a connection that is due to close waits for another request. It is shorter than a drain's final wait.
const LINGER: Duration = Duration::from_millis(250);

/// Drives a connection until it has a request in progress, or has been idle for [`LINGER`]. Returns its result if it
/// ends first. HTTP/1 can announce a close only in a response, and a close between two requests makes the second fail.
pub(super) async fn until_request<F: Future>(
    mut connection: Pin<&mut F>,
    usage: &Usage,
) -> Option<F::Output> {
    let request = poll_fn(|context| match connection.as_mut().poll(context) {
        Poll::Ready(result) => Poll::Ready(Some(result)),
        Poll::Pending if usage.working.load(Relaxed) > 0 => Poll::Ready(None),
        Poll::Pending => Poll::Pending,
    });
    tokio::time::timeout(LINGER, request).await.ok().flatten()
}

/// How long an HTTP/1 connection may wait for the complete headers of its next request.
#[derive(Clone, Copy)]
pub(in crate::server) struct IdleTimeouts {
    pub(in crate::server) anonymous: Duration,
    /// For a connection that has a principal. It is never in effect shorter than `anonymous`.
    pub(in crate::server) authenticated: Duration,
}

impl IdleTimeouts {
    pub(super) fn by_default(header_timeout: Duration) -> Self {
        Self { anonymous: header_timeout, authenticated: header_timeout + KEEP_ALIVE }
    }
}

/// The timer of one connection, for which hyper is given the anonymous timeout.
pub(super) struct HeaderTimer(pub(super) Arc<Usage>, pub(super) IdleTimeouts);

impl Timer for HeaderTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        self.sleep_until(self.now() + duration)
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        let extension = self.1.authenticated.saturating_sub(self.1.anonymous);
        TokioTimer::new().sleep_until(if self.0.is_named() { deadline + extension } else { deadline })
    }

    fn now(&self) -> Instant {
        TokioTimer::new().now()
    }
}
