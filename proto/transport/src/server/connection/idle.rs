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

/// The time that a connection with a principal gets in addition to the header timeout.
const KEEP_ALIVE: Duration = Duration::from_secs(70);

/// The timer of one connection.
pub(super) struct HeaderTimer(pub(super) Arc<Usage>);

impl Timer for HeaderTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        self.sleep_until(self.now() + duration)
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        TokioTimer::new().sleep_until(if self.0.is_named() { deadline + KEEP_ALIVE } else { deadline })
    }

    fn now(&self) -> Instant {
        TokioTimer::new().now()
    }
}
