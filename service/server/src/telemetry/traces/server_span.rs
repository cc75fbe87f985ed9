//! The span of a request on the server, with the attributes of the semantic conventions for RPC or HTTP.
//!
//! A request is a call, or one transaction of a call that carries many. Each such transaction has its own id, trace
//! and audit record.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use annals_edn::Error;
use annals_transport::auth::identity::Role;
use annals_transport::context::{Notes, RequestContext, SPAN_TARGET, TraceParent, note_t};
use annals_wire::error::with_request_id;
use annals_wire::v1::transact_stream_request::Request as Message;
use annals_wire::{from_status, v1};
use http::{Method, StatusCode, Version};
use tonic::{Code, Request, Status};
use tracing::Span;
use tracing::field::Empty;

use crate::auth::Principal;
use crate::auth::routes::{self, Access, Lifetime, Route};
use crate::telemetry::audit::{Outcome, Record, failure};

const TRANSACT_MANY: &str = "/annals.v1.TransactService/TransactMany";
const TRANSACT_STREAM: &str = "/annals.v1.TransactService/TransactStream";

/// A request in progress. If it is dropped without an outcome, its client has cancelled it.
pub struct ServerSpan {
    context: RequestContext,
    has_outcome: bool,
    /// Taken when it is written.
    audit: Option<Record>,
    /// Whether the span is still to be given its principal, which is not known until a bearer credential is verified.
    awaits_principal: bool,
    /// The route of an HTTP request. The span gets it at the end, because a front end can change it.
    http_route: Option<&'static str>,
}

/// The credential that a call presents.
#[derive(Clone, Copy)]
pub(crate) enum Credential<'a> {
    None,
    Verified(&'a Principal),
    /// A credential in the request itself.
    Unverified,
}

/// A call that carries many transactions.
pub struct SharedCall {
    path: &'static str,
    /// The call's own `traceparent` header, which applies to the transactions that have none.
    parent: Option<TraceParent>,
    principal: Option<Arc<Principal>>,
    /// The record of the call, from which those of its transactions start.
    audit: Option<Record>,
}

/// The spans of the unanswered transactions of a stream that is forwarded, oldest first. Clones share them.
#[derive(Clone)]
pub struct ForwardedStream(Arc<(SharedCall, Mutex<VecDeque<ServerSpan>>)>);

impl ServerSpan {
    /// Begins a request. If it is sampled, which it never is without a credential, `span` creates its span.
    pub(crate) fn begin(
        parent: Option<TraceParent>,
        credential: Credential<'_>,
        audit: Option<Record>,
        span: impl FnOnce() -> Option<Span>,
    ) -> Self {
        let mut context = match credential {
            Credential::Verified(principal) => {
                let context = super::receive(parent, || principal.has_everywhere(Role::Node), span);
                context.span.record("enduser.id", principal.name.as_str());
                context
            }
            Credential::Unverified => super::receive(parent, || false, span),
            Credential::None => super::unsampled(parent),
        };
        let awaits_principal = matches!(credential, Credential::Unverified) && !context.span.is_none();
        context.notes = audit
            .as_ref()
            .map(|record| record.notes.clone())
            .or_else(|| awaits_principal.then(Notes::default));
        Self { context, has_outcome: false, audit, awaits_principal, http_route: None }
    }

    /// Names the route of an HTTP request. The last call wins.
    pub(crate) fn set_http_route(&mut self, route: &'static Route, method: &Method) {
        self.http_route = Some(route.path);
        if let Some(record) = &mut self.audit {
            record.route = Some(route);
        }
        if !self.context.span.is_none() {
            super::otlp::rename(&self.context.span, format!("{method} {}", route.path));
        }
    }

    /// Leaves the request out of the audit log.
    pub(crate) fn skip_audit(&mut self) {
        self.audit = None;
    }

    /// Writes the audit record, unless that has been done.
    fn audit(&mut self, outcome: impl FnOnce() -> Outcome) {
        if let Some(record) = self.audit.take() {
            record.end(self.context.request_id(), outcome());
        }
    }

    /// The context in which to work on the request.
    #[must_use]
    pub fn context(&self) -> &RequestContext {
        &self.context
    }

    /// Ends the request with `outcome`, and adds the request id to an error.
    ///
    /// # Errors
    /// The error in `outcome`.
    pub fn finish<T>(mut self, outcome: Result<T, Status>) -> Result<T, Status> {
        self.record(outcome.as_ref().err());
        outcome.map_err(|status| self.identified(status))
    }

    /// Adds the request id to an error.
    pub(crate) fn identified(&self, status: Status) -> Status {
        match self.context.request_id() {
            Some(id) => with_request_id(status, id),
            None => status,
        }
    }

    /// Records the outcome. Only codes are recorded, because messages can quote data.
    pub(crate) fn record(&mut self, error: Option<&Status>) {
        self.has_outcome = true;
        self.audit(|| error.map_or(Ok(()), |status| failure(&from_status(status))));
        let span = self.context.span();
        if span.is_none() {
            return;
        }
        let (name, is_server_error) = describe_status(error.map_or(Code::Ok, Status::code));
        span.record("rpc.status_code", name);
        span.record("error.type", error.map(|status| from_status(status).code().as_str()));
        span.record("otel.status_code", is_server_error.then_some("error"));
    }

    /// Records the status of an HTTP response.
    pub(crate) fn record_status(&self, status: StatusCode) {
        self.context.span.record("http.response.status_code", i64::from(status.as_u16()));
    }

    /// Records the outcome of an HTTP request, which can be an error although its status is 200.
    pub(crate) fn record_http(&mut self, error: Option<&Error>, is_server_error: bool) {
        self.has_outcome = true;
        self.audit(|| error.map_or(Ok(()), failure));
        self.context.span.record("error.type", error.map(|error| error.code().as_str()));
        self.context.span.record("otel.status_code", is_server_error.then_some("error"));
    }
}

impl Drop for ServerSpan {
    fn drop(&mut self) {
        self.audit(|| Err((annals_edn::Code::Cancelled, None)));
        let span = self.context.span();
        if let Some(notes) = self.context.notes.as_ref().filter(|_| self.awaits_principal) {
            let caller = notes.lock().caller.clone();
            span.record("enduser.id", caller.as_ref().map(|caller| caller.principal_id()));
        }
        span.record("http.route", self.http_route);
        if !self.has_outcome {
            span.record(
                if self.http_route.is_some() { "error.type" } else { "rpc.status_code" },
                "CANCELLED",
            );
        }
        // An exported span ends when it was last exited.
        span.in_scope(|| ());
    }
}

impl SharedCall {
    /// Whether the calls of `path` carry many transactions.
    pub(crate) fn is_path(path: &str) -> bool {
        path == TRANSACT_MANY || path == TRANSACT_STREAM
    }

    /// A `TransactMany` call.
    #[must_use]
    pub fn many<T>(request: &Request<T>) -> Self {
        Self::of(request, TRANSACT_MANY)
    }

    /// A `TransactStream` call.
    #[must_use]
    pub fn stream<T>(request: &Request<T>) -> Self {
        Self::of(request, TRANSACT_STREAM)
    }

    fn of<T>(request: &Request<T>, path: &'static str) -> Self {
        Self {
            path,
            parent: TraceParent::of(request.metadata()),
            principal: request.extensions().get().cloned(),
            audit: request.extensions().get().cloned(),
        }
    }

    /// Begins the request of one transaction, whose `traceparent` field may be empty.
    #[must_use]
    pub fn begin(&self, traceparent: &str) -> ServerSpan {
        let parent = TraceParent::parse(traceparent).or(self.parent);
        let credential = self.principal.as_deref().map_or(Credential::None, Credential::Verified);
        let audit = self.audit.as_ref().map(Record::fork);
        ServerSpan::begin(parent, credential, audit, || rpc_span(routes::find(self.path)?))
    }
}

impl ForwardedStream {
    /// Starts tracing a `TransactStream` call.
    #[must_use]
    pub fn of<T>(request: &Request<T>) -> Self {
        Self(Arc::new((SharedCall::stream(request), Mutex::default())))
    }

    /// Begins the request of a transaction, and returns the message to forward.
    #[must_use]
    pub fn begin(&self, mut message: v1::TransactStreamRequest) -> v1::TransactStreamRequest {
        let (call, unanswered) = &*self.0;
        if let Some(Message::Transaction(transaction)) = &mut message.request {
            let span = call.begin(&transaction.traceparent);
            transaction.traceparent =
                span.context.trace_parent().map(TraceParent::encode).unwrap_or_default();
            unanswered.lock().expect("no holder panics").push_back(span);
        }
        message
    }

    /// As [`ForwardedStream::finish`], and notes the t of a committed transaction for its audit record.
    ///
    /// # Errors
    /// The error in `response`.
    pub fn finish_commit(
        &self,
        response: Result<v1::TransactStreamResponse, Status>,
    ) -> Result<v1::TransactStreamResponse, Status> {
        let committed = response.as_ref().ok().and_then(|response| response.committed.as_ref());
        if let Some(report) = committed.and_then(|committed| committed.report.as_ref())
            && let Some(oldest) = self.0.1.lock().expect("no holder panics").front()
        {
            oldest.context.in_scope(|| note_t(report.t));
        }
        self.finish(response)
    }

    /// Ends the oldest transaction with `response`.
    ///
    /// # Errors
    /// The error in `response`.
    pub fn finish<T>(&self, response: Result<T, Status>) -> Result<T, Status> {
        let oldest = self.0.1.lock().expect("no holder panics").pop_front();
        match oldest {
            Some(span) => span.finish(response),
            None => response,
        }
    }
}

/// Health checks, metrics and the calls that only nodes make are not traced.
fn is_traced(route: &Route) -> bool {
    !matches!(route.access, Access::Open | Access::Needs(Role::Node))
        && route.lifetime != Lifetime::Monitoring
}

/// The span of an HTTP request, if its route is traced. It omits the query string, which can contain data and secrets.
pub(crate) fn http_span<B>(route: &Route, request: &http::Request<B>) -> Option<Span> {
    let version = match request.version() {
        Version::HTTP_10 => "1.0",
        Version::HTTP_11 => "1.1",
        _ => "2",
    };
    is_traced(route).then(|| {
        tracing::info_span!(
            target: SPAN_TARGET,
            parent: None,
            "http",
            otel.kind = "server",
            otel.status_code = Empty,
            http.request.method = request.method().as_str(),
            http.route = Empty,
            http.response.status_code = Empty,
            url.path = request.uri().path(),
            url.scheme = request.uri().scheme_str(),
            network.protocol.version = version,
            "error.type" = Empty,
            enduser.id = Empty,
        )
    })
}

/// The span of a gRPC call, if its route is traced.
pub(crate) fn rpc_span(route: &Route) -> Option<Span> {
    if !is_traced(route) {
        return None;
    }
    let method = route.path.trim_start_matches('/');
    Some(tracing::info_span!(
        target: SPAN_TARGET,
        parent: None,
        "rpc",
        otel.name = method,
        otel.kind = "server",
        otel.status_code = Empty,
        rpc.system.name = "grpc",
        rpc.method = method,
        rpc.status_code = Empty,
        "error.type" = Empty,
        enduser.id = Empty,
    ))
}

/// The name of a status, and whether the conventions count it as an error of the server rather than of the client.
pub(crate) fn describe_status(code: Code) -> (&'static str, bool) {
    match code {
        Code::Ok => ("OK", false),
        Code::Cancelled => ("CANCELLED", false),
        Code::Unknown => ("UNKNOWN", true),
        Code::InvalidArgument => ("INVALID_ARGUMENT", false),
        Code::DeadlineExceeded => ("DEADLINE_EXCEEDED", true),
        Code::NotFound => ("NOT_FOUND", false),
        Code::AlreadyExists => ("ALREADY_EXISTS", false),
        Code::PermissionDenied => ("PERMISSION_DENIED", false),
        Code::ResourceExhausted => ("RESOURCE_EXHAUSTED", false),
        Code::FailedPrecondition => ("FAILED_PRECONDITION", false),
        Code::Aborted => ("ABORTED", false),
        Code::OutOfRange => ("OUT_OF_RANGE", false),
        Code::Unimplemented => ("UNIMPLEMENTED", true),
        Code::Internal => ("INTERNAL", true),
        Code::Unavailable => ("UNAVAILABLE", true),
        Code::DataLoss => ("DATA_LOSS", true),
        Code::Unauthenticated => ("UNAUTHENTICATED", false),
    }
}
