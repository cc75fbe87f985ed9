//! The timer for HTTP/1 request headers, which hyper also runs while a connection is idle.
//!
//! Proxies and connection pools typically reuse a connection for 60 seconds, and a request fails if the server closes
//! it at that moment. A client that has authenticated therefore gets more time than one that may be stalling.

use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hyper::rt::{Sleep, Timer};
use hyper_util::rt::TokioTimer;

use crate::server::registry::Usage;

/// The default time that a connection with a principal gets in addition to the header timeout.
const KEEP_ALIVE: Duration = Duration::from_secs(70);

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
