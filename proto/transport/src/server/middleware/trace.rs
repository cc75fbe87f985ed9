//! The outermost layer: gives each call a request id, decides whether it is traced, polls it in its context, and
//! writes its audit record when it ends.
//!
//! It adds the request id to the error that ends a call, whichever layer produced it, and also after a stream has
//! begun. A call that carries many transactions has no span, because each of them has its own. It has an audit
//! record only if it fails as a whole.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use annals_edn::Code;
use annals_wire::error::REQUEST_ID;
use annals_wire::from_status;
use http::header::AUTHORIZATION;
use http::{HeaderMap, Request, Response, StatusCode};
use http_body::{Body, Frame, SizeHint};
use pin_project_lite::pin_project;
use tonic::Status;
use tower::Service;

use crate::auth::identity::Principal;
use crate::auth::routes;
use crate::context::{TRACEPARENT_HEADER, TraceParent};
use crate::server::RemoteAddr;
use crate::telemetry::audit::Audit;
use crate::telemetry::traces::{Credential, ServerSpan, SharedCall};

/// The layer.
#[derive(Clone)]
pub(crate) struct Trace<S> {
    inner: S,
    audit: Audit,
}

/// A call in flight.
struct Call {
    span: ServerSpan,
    is_shared: bool,
}

pin_project! {
    /// The inner response future. Its body takes over the call.
    pub(crate) struct Tracing<F> {
        #[pin]
        inner: F,
        call: Option<Call>,
    }
}

pin_project! {
    /// The inner response body.
    pub(crate) struct TracedBody<B> {
        #[pin]
        inner: B,
        call: Call,
    }
}

impl<S> Trace<S> {
    pub(crate) fn new(inner: S, audit: Audit) -> Self {
        Self { inner, audit }
    }
}

impl<S, B, R> Service<Request<B>> for Trace<S>
where
    S: Service<Request<B>, Response = Response<R>, Error = Infallible>,
{
    type Response = Response<TracedBody<R>>;
    type Error = Infallible;
    type Future = Tracing<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<B>) -> Self::Future {
        let (path, parent) = (request.uri().path(), request.headers().get(TRACEPARENT_HEADER));
        let is_shared = SharedCall::is_path(path);
        let principal = request.extensions().get::<Arc<Principal>>();
        let record = self.audit.is_on().then(|| {
            let address = request.extensions().get::<RemoteAddr>().map(|address| address.0);
            self.audit.begin(routes::find(path), principal.cloned(), address)
        });
        let shared_record = record.as_ref().filter(|_| is_shared).cloned();
        let credential = match principal {
            _ if is_shared => Credential::None,
            Some(principal) => Credential::Verified(principal),
            None if request.headers().contains_key(AUTHORIZATION) => Credential::Bearer,
            None => Credential::None,
        };
        let span = ServerSpan::begin(path, parent.and_then(TraceParent::parse), credential, record);
        if let Some(record) = shared_record {
            request.extensions_mut().insert(record);
        }
        let inner = span.context().in_scope(|| self.inner.call(request));
        Tracing { inner, call: Some(Call { span, is_shared }) }
    }
}

impl<F, R> Future for Tracing<F>
where
    F: Future<Output = Result<Response<R>, Infallible>>,
{
    type Output = Result<Response<TracedBody<R>>, Infallible>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let context = this.call.as_ref().expect("a future is not polled after it is ready").span.context();
        let Ok(mut response) = ready!(context.in_scope(|| this.inner.poll(cx)));
        let mut call = this.call.take().expect("it was there before the poll");
        match response.status() {
            StatusCode::UNAUTHORIZED => call.span.audit(|| Err((Code::Unauthenticated, None))),
            StatusCode::FORBIDDEN => call.span.audit(|| Err((Code::RoleMissing, None))),
            _ => call.note(response.headers_mut()),
        }
        Poll::Ready(Ok(response.map(|inner| TracedBody { inner, call })))
    }
}

impl<B: Body> Body for TracedBody<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        let this = self.project();
        let mut polled = this.call.span.context().in_scope(|| this.inner.poll_frame(cx));
        if let Poll::Ready(Some(Ok(frame))) = &mut polled
            && let Some(trailers) = frame.trailers_mut()
        {
            this.call.note(trailers);
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        // Clients cancel a shared call when they no longer need it.
        if self.is_shared {
            self.span.skip_audit();
        }
    }
}

impl Call {
    /// Records the status if these headers, or trailers, have it, and adds the request id to an error.
    fn note(&mut self, headers: &mut HeaderMap) {
        let Some(code) = headers.get("grpc-status") else { return };
        let error = if code == "0" { None } else { Status::from_header_map(headers) };
        // The rejection that ends a stream of transactions has the id of its transaction.
        let has_id =
            |status: &Status| from_status(status).details().iter().any(|(name, _)| name == REQUEST_ID);
        let is_own_outcome = !self.is_shared || error.as_ref().is_some_and(|status| !has_id(status));
        if !is_own_outcome {
            self.span.skip_audit();
        }
        self.span.record(error.as_ref());
        if let Some(status) = error.filter(|_| is_own_outcome) {
            // This replaces the three headers of the status. They were valid before, so it cannot fail.
            let _ = self.span.identified(status).add_header(headers);
        }
    }
}
