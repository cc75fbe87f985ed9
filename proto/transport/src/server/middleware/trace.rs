//! The outermost layer: gives each call a request id, decides whether it is traced, and polls it in its context.
//!
//! It adds the request id to the error that ends a call, whichever layer produced it, and also after a stream has
//! begun. A call that carries many transactions has no span, because each of them has its own.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use annals_wire::error::REQUEST_ID;
use annals_wire::from_status;
use http::{HeaderMap, Request, Response};
use http_body::{Body, Frame, SizeHint};
use pin_project_lite::pin_project;
use tonic::Status;
use tower::Service;

use crate::auth::identity::Principal;
use crate::context::{TRACEPARENT_HEADER, TraceParent};
use crate::telemetry::traces::{ServerSpan, SharedCall};

/// The layer.
#[derive(Clone)]
pub(crate) struct Trace<S> {
    inner: S,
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
    pub(crate) fn new(inner: S) -> Self {
        Self { inner }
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

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let (path, parent) = (request.uri().path(), request.headers().get(TRACEPARENT_HEADER));
        let is_shared = SharedCall::is_path(path);
        let principal = request.extensions().get::<Arc<Principal>>().filter(|_| !is_shared);
        let span = ServerSpan::begin(path, parent.and_then(TraceParent::parse), principal.map(Arc::as_ref));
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
        call.note(response.headers_mut());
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

impl Call {
    /// Records the status if these headers, or trailers, have it, and adds the request id to an error.
    fn note(&mut self, headers: &mut HeaderMap) {
        let Some(code) = headers.get("grpc-status") else { return };
        let error = if code == "0" { None } else { Status::from_header_map(headers) };
        self.span.record(error.as_ref());
        // The rejection that ends a stream of transactions has the id of its transaction.
        let has_id =
            |status: &Status| from_status(status).details().iter().any(|(name, _)| name == REQUEST_ID);
        if let Some(status) = error.filter(|status| !(self.is_shared && has_id(status))) {
            // This replaces the three headers of the status. They were valid before, so it cannot fail.
            let _ = self.span.identified(status).add_header(headers);
        }
    }
}
