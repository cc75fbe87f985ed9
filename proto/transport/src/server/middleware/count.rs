//! The outermost layer: counts calls by method, status and error code, and records their latency. Rejected calls are
//! included.
//!
//! A call costs one path lookup and three atomic additions, and only errors are decoded. Calls outside the API, such as
//! health checks and reflection, are not counted.

use std::collections::HashMap;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use annals_edn::Code;
use http::{HeaderMap, Request, Response};
use pin_project_lite::pin_project;
use tower::Service;

use super::body::CallBody;
use crate::telemetry::metrics::definitions::{CALL_SECONDS, CALLS, ERRORS};
use crate::telemetry::metrics::{Counter, Durations, Report};

/// The statuses of gRPC by number.
const STATUSES: [&str; 17] = [
    "OK",
    "CANCELLED",
    "UNKNOWN",
    "INVALID_ARGUMENT",
    "DEADLINE_EXCEEDED",
    "NOT_FOUND",
    "ALREADY_EXISTS",
    "PERMISSION_DENIED",
    "RESOURCE_EXHAUSTED",
    "FAILED_PRECONDITION",
    "ABORTED",
    "OUT_OF_RANGE",
    "UNIMPLEMENTED",
    "INTERNAL",
    "UNAVAILABLE",
    "DATA_LOSS",
    "UNAUTHENTICATED",
];
/// The status of a call whose client disconnected before it ended.
const CANCELLED: usize = 1;

/// The call metrics of a process.
pub(crate) struct CallMetrics {
    /// Where each path is in `methods`.
    places: HashMap<String, usize>,
    methods: Vec<Method>,
    errors: Vec<Counter>,
}

#[derive(Default)]
struct Method {
    name: String,
    statuses: [Counter; STATUSES.len()],
    seconds: Durations,
}

impl CallMetrics {
    pub(crate) fn new() -> Arc<Self> {
        let method = |name| Method { name, ..Method::default() };
        let methods: Vec<Method> = annals_wire::method_names().into_iter().map(method).collect();
        let places =
            methods.iter().enumerate().map(|(at, method)| (format!("/{}", method.name), at)).collect();
        let errors = Code::ALL.iter().map(|_| Counter::default()).collect();
        Arc::new(Self { places, methods, errors })
    }

    pub(crate) fn record(&self, report: &mut Report) {
        for Method { name, statuses, seconds } in &self.methods {
            let counts = STATUSES.iter().zip(statuses).filter(|(_, count)| count.get() > 0);
            counts.for_each(|(status, count)| report.record(&CALLS, &[name, status], count.get()));
            if !seconds.is_empty() {
                report.record_durations(&CALL_SECONDS, &[name], seconds);
            }
        }
        for (code, count) in Code::ALL.iter().zip(&self.errors).filter(|(_, count)| count.get() > 0) {
            report.record(&ERRORS, &[code.as_str()], count.get());
        }
    }

    fn note_error(&self, headers: &HeaderMap) {
        let code =
            tonic::Status::from_header_map(headers).map(|status| annals_wire::from_status(&status).code());
        if let Some(at) = code.and_then(|code| Code::ALL.iter().position(|known| *known == code)) {
            self.errors[at].add(1);
        }
    }
}

/// A call in flight. It is counted when dropped.
pub(crate) struct Counted {
    call_metrics: Arc<CallMetrics>,
    /// The index of its method.
    at: usize,
    begun: Instant,
    status: usize,
}

impl Counted {
    /// Notes the status if these headers, or trailers, have it.
    pub(crate) fn note(&mut self, headers: &HeaderMap) {
        let status = headers.get("grpc-status").and_then(|status| status.to_str().ok()?.parse().ok());
        if let Some(status) = status.filter(|status| *status < STATUSES.len()) {
            self.status = status;
            if status != 0 {
                self.call_metrics.note_error(headers);
            }
        }
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        let method = &self.call_metrics.methods[self.at];
        method.statuses[self.status].add(1);
        method.seconds.add(self.begun.elapsed());
    }
}

/// The layer.
#[derive(Clone)]
pub(crate) struct Count<S> {
    inner: S,
    call_metrics: Arc<CallMetrics>,
}

impl<S> Count<S> {
    pub(crate) fn new(inner: S, call_metrics: Arc<CallMetrics>) -> Self {
        Self { inner, call_metrics }
    }
}

impl<S, B> Service<Request<B>> for Count<S>
where
    S: Service<Request<B>, Response = Response<CallBody>, Error = Infallible>,
{
    type Response = Response<CallBody>;
    type Error = Infallible;
    type Future = Counting<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let at = self.call_metrics.places.get(request.uri().path()).copied();
        let (call_metrics, begun) = (&self.call_metrics, Instant::now());
        let counted =
            at.map(|at| Counted { call_metrics: call_metrics.clone(), at, begun, status: CANCELLED });
        Counting { inner: self.inner.call(request), counted }
    }
}

pin_project! {
    /// The inner response future. Its body takes over the measurement.
    pub(crate) struct Counting<F> {
        #[pin]
        inner: F,
        counted: Option<Counted>,
    }
}

impl<F> Future for Counting<F>
where
    F: Future<Output = Result<Response<CallBody>, Infallible>>,
{
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let Ok(mut response) = ready!(this.inner.poll(cx));
        if let Some(mut counted) = this.counted.take() {
            counted.note(response.headers());
            response.body_mut().count(counted);
        }
        Poll::Ready(Ok(response))
    }
}
