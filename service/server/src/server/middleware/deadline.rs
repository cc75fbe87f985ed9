//! Tracks calls in flight, rejects new calls while draining, and enforces deadlines.
//!
//! The deadline is the client's `grpc-timeout`, capped at [`crate::Limits::call_timeout_max`]. Services find it as
//! [`Deadline`] in the request's extensions, and may apply an earlier one. It also covers the response body: a stream
//! that exceeds it ends with DEADLINE_EXCEEDED in its trailers, or is aborted if it is not a gRPC stream, and its
//! producer is dropped. A call whose [`Lease`] ends for another reason ends in the same way.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use annals_edn::{Code, Error};
use axum::Router;
use axum::body::Body;
use http::{Extensions, HeaderMap, HeaderName, Request, Response};
use pin_project_lite::pin_project;
use tokio::time::{Instant, Sleep};

use super::body::{CallBody, CallGuards};
use super::dispatch::{Dispatched, dispatch};
use super::lease::{Lease, Rights, draining};
use super::stalled_streams::StreamMonitor;
use crate::auth::routes::{Lifetime, Protocol, Route};
use crate::server::health::{Readiness, State};

const TIMEOUT_HEADER: HeaderName = HeaderName::from_static("grpc-timeout");

/// The time by which a call must complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deadline(pub Instant);

/// The deadline that the caller itself has set.
#[derive(Clone, Copy)]
struct ClientDeadline(Instant);

/// Unwraps a request. Limits the message's own timeout, which may be 0, to the time until the caller's deadline.
pub fn timed<M>(request: tonic::Request<M>, limit_ms: impl FnOnce(&mut M) -> &mut u32) -> M {
    let requested = request.extensions().get::<ClientDeadline>().copied();
    let mut message = request.into_inner();
    let limit_ms = limit_ms(&mut message);
    if let Some(ClientDeadline(deadline)) = requested {
        let left = deadline.saturating_duration_since(Instant::now()).as_millis();
        let left = u32::try_from(left).unwrap_or(u32::MAX).max(1);
        *limit_ms = if *limit_ms == 0 { left } else { left.min(*limit_ms) };
    }
    message
}

/// The layer.
#[derive(Clone)]
pub(super) struct Deadlines {
    router: Router,
    readiness: Readiness,
    timeout_max: Duration,
}

impl Deadlines {
    pub(super) fn new(router: Router, readiness: Readiness, timeout_max: Duration) -> Self {
        Self { router, readiness, timeout_max }
    }

    /// Starts an authorized call under the limits of its route's lifetime.
    pub(super) fn call(
        &self,
        mut request: Request<Body>,
        route: &'static Route,
        rights: Rights,
    ) -> Result<Timed, Error> {
        let requested = parse_timeout(request.headers())?;
        let is_bounded = route.lifetime == Lifetime::Bounded;
        let ends_at_drain = route.lifetime == Lifetime::Unbounded && route.protocol == Protocol::Http;
        if (is_bounded || ends_at_drain) && self.readiness.state() == State::Draining {
            return Err(draining());
        }
        let limit = (route.lifetime != Lifetime::Unbounded).then_some(self.timeout_max);
        let deadline = set_deadline(request.extensions_mut(), requested, limit);
        let monitor = request.extensions_mut().remove::<Arc<StreamMonitor>>();
        let guard = is_bounded.then(|| CallGuards {
            _server: self.readiness.begin_call(),
            _connection: monitor.as_ref().map(|monitor| monitor.bounded_calls.token()),
        });
        let inner = Some(dispatch(&self.router, request, route, rights.http())?);
        let lease = Lease { deadline, rights, until_drain: ends_at_drain.then(|| self.readiness.clone()) };
        Ok(Timed { inner, lease, sleep: None, monitor, guard })
    }
}

/// Returns the deadline of a call with these timeouts, and adds it to the extensions of its request.
pub(super) fn set_deadline(
    extensions: &mut Extensions,
    requested: Option<Duration>,
    limit: Option<Duration>,
) -> Option<Instant> {
    let deadline = Instant::now() + requested.into_iter().chain(limit).min()?;
    extensions.insert(Deadline(deadline));
    if requested.is_some() {
        extensions.insert(ClientDeadline(deadline));
    }
    Some(deadline)
}

pin_project! {
    /// The inner response future, or the error that ends the lease.
    pub(super) struct Timed {
        #[pin]
        inner: Option<Dispatched>,
        lease: Lease,
        #[pin]
        sleep: Option<Sleep>,
        monitor: Option<Arc<StreamMonitor>>,
        guard: Option<CallGuards>,
    }
}

impl Future for Timed {
    type Output = Result<Response<CallBody>, Error>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let mut this = self.project();
        let inner = this.inner.as_mut().as_pin_mut().expect("a future is not polled after it is ready");
        let outcome = match this.lease.poll(|| inner.poll(cx)) {
            Ok(Poll::Ready(outcome)) => outcome,
            Ok(Poll::Pending) => Err(ready!(this.lease.poll_end(this.sleep, cx))),
            Err(error) => Err(error),
        };
        this.inner.set(None);
        let (lease, monitor, guard) = (std::mem::take(this.lease), this.monitor.take(), this.guard.take());
        Poll::Ready(outcome.map(|response| response.map(|body| CallBody::new(body, lease, monitor, guard))))
    }
}

/// `grpc-timeout`: up to eight digits and a unit.
fn parse_timeout(headers: &HeaderMap) -> Result<Option<Duration>, Error> {
    let Some(value) = headers.get(TIMEOUT_HEADER) else { return Ok(None) };
    let parsed = value.to_str().ok().and_then(|text| {
        let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
        if digits.is_empty() || digits.len() > 8 || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let count: u64 = digits.parse().ok()?;
        match unit {
            "H" => Some(Duration::from_secs(count * 3600)),
            "M" => Some(Duration::from_secs(count * 60)),
            "S" => Some(Duration::from_secs(count)),
            "m" => Some(Duration::from_millis(count)),
            "u" => Some(Duration::from_micros(count)),
            "n" => Some(Duration::from_nanos(count)),
            _ => None,
        }
    });
    match parsed {
        Some(timeout) => Ok(Some(timeout.min(Duration::from_secs(365 * 86_400)))),
        None => Err(Error::new(Code::InvalidArgument, "malformed grpc-timeout header")
            .hint("use up to eight digits followed by one of H, M, S, m, u or n")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timeout(text: &str) -> Option<Option<Duration>> {
        let mut headers = HeaderMap::new();
        headers.insert("grpc-timeout", text.as_bytes().try_into().expect("a header value"));
        parse_timeout(&headers).ok()
    }

    #[test]
    fn the_callers_deadline_limits_the_timeout_of_the_message() {
        let left = 50_000..=60_000;
        for (named, requested, taken) in
            [(0, false, 0..=0), (7, true, 7..=7), (0, true, left.clone()), (90_000, true, left)]
        {
            let mut request = tonic::Request::new(named);
            if requested {
                request.extensions_mut().insert(ClientDeadline(Instant::now() + Duration::from_secs(60)));
            }
            assert!(taken.contains(&timed(request, |limit_ms| limit_ms)), "{named} {requested}");
        }
    }

    #[test]
    fn timeouts_are_read_by_the_book() {
        assert_eq!(timeout("300m"), Some(Some(Duration::from_millis(300))));
        assert_eq!(timeout("1S"), Some(Some(Duration::from_secs(1))));
        assert_eq!(timeout("99999999H"), Some(Some(Duration::from_secs(365 * 86_400))));
        for bad in ["", "S", "-1S", "999999999H", "abc", "1s", "1 S", "１S"] {
            assert_eq!(timeout(bad), None, "{bad}");
        }
        assert_eq!(parse_timeout(&HeaderMap::new()).ok(), Some(None));
    }
}
