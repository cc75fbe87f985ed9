//! The layer that observes a call: gives it a request id, decides whether it is traced, polls it in its context, and
//! records its outcome in the span, the metrics and the audit log.
//!
//! It converts the error that ends a call to the call's protocol, whichever layer produced it, and adds the request id,
//! also after a gRPC stream has begun. A call that carries many requests has no span, because each of them has its
//! own. It has an audit record only if it fails as a whole.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use annals_edn::{Code, Error};
use annals_transport::context::{TRACEPARENT_HEADER, TraceParent};
use annals_wire::error::{REQUEST_ID, grpc_code};
use annals_wire::{from_status, to_status};
use axum::body::Body;
use bytes::Bytes;
use http::header::CONTENT_LENGTH;
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode};
use http_body::{Body as _, Frame, SizeHint};
use pin_project_lite::pin_project;
use tonic::Status;

use super::authenticate::Presented;
use super::authorize::{Authorize, Authorizing};
use super::body::CallBody;
use super::count::{CallMetrics, Counted};
use super::routing::Routed;
use crate::auth::Principal;
use crate::auth::routes::{Lifetime, MULTIPLEX_PATH};
use crate::front_end::{HttpCall, cause, status_of};
use crate::server::RemoteAddr;
use crate::telemetry::audit::Audit;
use crate::telemetry::traces::{Credential, ServerSpan, SharedCall, http_span, rpc_span};

/// The layer.
pub(super) struct Trace {
    inner: Authorize,
    call_metrics: Arc<CallMetrics>,
    audit: Audit,
}

/// A call in flight.
struct Call {
    span: ServerSpan,
    counted: Option<Counted>,
    is_shared: bool,
    /// Set until a call that is not a gRPC call has its outcome.
    http: Option<Arc<HttpCall>>,
}

pin_project! {
    /// The inner response future. Its body takes over the call.
    pub(crate) struct Tracing {
        #[pin]
        inner: Authorizing,
        call: Option<Call>,
    }
}

/// The inner response body.
pub(crate) struct TracedBody {
    inner: CallBody,
    call: Call,
}

impl Trace {
    pub(super) fn new(inner: Authorize, call_metrics: Arc<CallMetrics>, audit: Audit) -> Self {
        Self { inner, call_metrics, audit }
    }

    pub(super) fn call(&self, mut routed: Routed) -> Tracing {
        let (request, route, http) = (&routed.request, routed.target.route(), routed.http.clone());
        let counted = route.and_then(|route| self.call_metrics.begin(route));
        let is_shared =
            route.is_some_and(|route| SharedCall::is_path(route.path) || route.path == MULTIPLEX_PATH);
        let principal = request.extensions().get::<Arc<Principal>>();
        let record = self.audit.is_on().then(|| {
            let address = request.extensions().get::<RemoteAddr>().map(|address| address.0);
            self.audit.begin(route, principal.cloned(), address)
        });
        // A live stream can carry transactions too.
        let is_unbounded = route.is_some_and(|route| route.lifetime == Lifetime::Unbounded);
        let shared_record = record.as_ref().filter(|_| is_shared || is_unbounded).cloned();
        let credential = match (principal, &routed.credential) {
            _ if is_shared => Credential::None,
            (Some(principal), _) => Credential::Verified(principal),
            (None, Presented::None | Presented::NoToken) => Credential::None,
            (None, _) => Credential::Unverified,
        };
        let headers = http.as_ref().map_or(request.headers(), |call| &call.head.headers);
        let parent = headers.get(TRACEPARENT_HEADER).and_then(TraceParent::parse);
        let mut span = ServerSpan::begin(parent, credential, record, || match &http {
            Some(_) => http_span(route?, request),
            None => rpc_span(route?),
        });
        if let Some((route, call)) = route.zip(http.as_ref()) {
            span.set_http_route(route, &call.head.method);
        }
        if let Some(record) = shared_record {
            routed.request.extensions_mut().insert(record);
        }
        let inner = span.context().in_scope(|| self.inner.call(routed));
        Tracing { inner, call: Some(Call { span, counted, is_shared, http }) }
    }
}

impl Future for Tracing {
    type Output = Result<Response<TracedBody>, Infallible>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let context = this.call.as_ref().expect("a future is not polled after it is ready").span.context();
        let outcome = ready!(context.in_scope(|| this.inner.poll(cx)));
        let mut call = this.call.take().expect("it was there before the poll");
        let response = match call.http.clone() {
            Some(http) => call.respond_http(&http, outcome),
            None => call.respond_grpc(outcome),
        };
        Poll::Ready(Ok(response.map(|inner| TracedBody { inner, call })))
    }
}

impl TracedBody {
    /// Ends an HTTP call with `error`, unless it has ended. Returns the error with the request id.
    pub(crate) fn fail(mut self, error: Error) -> Error {
        self.call.end_http(Some(&error));
        self.call.span.context().request_id().into_iter().fold(error, |error, id| error.with(REQUEST_ID, id))
    }
}

impl http_body::Body for TracedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let Self { inner, call } = &mut *self;
        let mut frame = ready!(call.span.context().in_scope(|| Pin::new(&mut *inner).poll_frame(cx)));
        match &mut frame {
            Some(Ok(frame)) if call.http.is_none() => {
                if let Some(trailers) = frame.trailers_mut() {
                    call.note(trailers);
                }
            }
            Some(Ok(_)) if !inner.is_end_stream() => {}
            Some(Ok(_)) | None => call.end_http(None),
            Some(Err(error)) => {
                call.end_http(Some(cause(error).unwrap_or(&Error::new(Code::Internal, "the body failed"))));
            }
        }
        Poll::Ready(frame)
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
        self.follow_reroute();
        // Clients cancel a shared call when they no longer need it.
        if self.is_shared {
            self.span.skip_audit();
        }
    }
}

impl Call {
    fn respond_grpc(&mut self, outcome: Result<Response<CallBody>, Error>) -> Response<CallBody> {
        let mut response =
            outcome.unwrap_or_else(|error| to_status(&error).into_http().map(CallBody::without_lease));
        self.note(response.headers_mut());
        response
    }

    fn respond_http(
        &mut self,
        http: &HttpCall,
        outcome: Result<Response<CallBody>, Error>,
    ) -> Response<CallBody> {
        let id = self.span.context().request_id();
        let (mut response, error) = match outcome {
            Ok(response) => {
                let error = error_of_status(response.status());
                (response, error)
            }
            Err(error) => {
                let rejection = self.span.context().in_scope(|| http.rejection(error.clone(), id));
                (rejection.map(CallBody::without_lease), Some(error))
            }
        };
        http.add_headers(response.headers_mut(), id);
        if http.head.method == Method::HEAD {
            drop_body(&mut response);
        }
        self.span.record_status(response.status());
        if error.is_some() || response.body().is_end_stream() {
            self.end_http(error.as_ref());
        }
        response
    }

    /// Records the outcome of a call that is not a gRPC call, unless it has one.
    fn end_http(&mut self, error: Option<&Error>) {
        self.follow_reroute();
        if self.http.take().is_none() {
            return;
        }
        self.span.record_http(error, error.is_some_and(|error| status_of(error).is_server_error()));
        if let Some(counted) = &mut self.counted {
            let code = error.map(Error::code);
            counted.end(code.map_or(tonic::Code::Ok, grpc_code), error);
        }
    }

    /// Records the call under the route that its front end has selected last.
    fn follow_reroute(&mut self) {
        let Some(http) = &self.http else { return };
        let Some(route) = http.rerouted() else { return };
        self.span.set_http_route(route, &http.head.method);
        if let Some(counted) = &mut self.counted {
            counted.reroute(route);
        }
    }

    /// Records the gRPC status if these headers, or trailers, have it, and adds the request id to an error.
    fn note(&mut self, headers: &mut HeaderMap) {
        let Some(code) = headers.get("grpc-status") else { return };
        let status = if code == "0" { None } else { Status::from_header_map(headers) };
        let error = status.as_ref().map(from_status);
        if let Some(counted) = &mut self.counted {
            counted.end(status.as_ref().map_or(tonic::Code::Ok, Status::code), error.as_ref());
        }
        // The rejection that ends a stream of transactions has the id of its transaction.
        let has_id = |error: &Error| error.detail(REQUEST_ID).is_some();
        let is_own_outcome = !self.is_shared || error.is_some_and(|error| !has_id(&error));
        if !is_own_outcome {
            self.span.skip_audit();
        }
        self.span.record(status.as_ref());
        if let Some(status) = status.filter(|_| is_own_outcome) {
            // This replaces the three headers of the status. They were valid before, so it cannot fail.
            let _ = self.span.identified(status).add_header(headers);
        }
    }
}

/// The error to record for a response that has an error status without an Annals error.
fn error_of_status(status: StatusCode) -> Option<Error> {
    let code = match status.as_u16() {
        ..400 => return None,
        400..500 => Code::InvalidArgument,
        500.. => Code::Internal,
    };
    Some(Error::new(code, status.as_str()))
}

/// Adapts `response` to a `HEAD` request. The HTTP/2 library would otherwise send its body.
fn drop_body(response: &mut Response<CallBody>) {
    let body = std::mem::replace(response.body_mut(), CallBody::without_lease(Body::empty()));
    if let Some(length) = body.size_hint().exact().filter(|length| *length > 0) {
        response.headers_mut().insert(CONTENT_LENGTH, HeaderValue::from(length));
    }
}
