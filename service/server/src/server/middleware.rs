//! The middleware that every call passes through, whether it is a gRPC call or a request for an HTTP front end. From
//! the outermost layer to the innermost:
//!
//! 1. [`routing`] finds the protocol, the route and the credential, once for all layers.
//! 2. [`trace`] assigns the request id and the span, so that every error and log line has the id. It converts the
//!    errors of the inner layers to the request's protocol, and records each outcome, also in the metrics of [`count`].
//! 3. [`authorize`] rejects unauthorized calls before any work is done, including decoding. It uses [`authenticate`].
//! 4. [`deadline`] tracks calls for draining, rejects new ones while draining, and ends those whose deadline has passed
//!    or whose caller's rights have changed.
//! 5. [`dispatch`] calls the service or the front end, and converts panics and tonic's statuses into Annals errors.
//!
//! Layer 4 is inside 3 so that rejected calls need no timer. Separately, [`stalled_streams`] terminates streams whose
//! client has stopped reading, [`websocket`] turns a WebSocket into a call, and [`direct`] applies layers 2 to 4 to a call
//! that is not an HTTP request.
//!
//! No layer spawns a task or moves a call to another thread.

pub(crate) mod authenticate;
mod authorize;
mod body;
pub(crate) mod count;
pub(crate) mod deadline;
pub(crate) mod direct;
pub(crate) mod dispatch;
mod lease;
pub(crate) mod routing;
pub(crate) mod stalled_streams;
pub(crate) mod trace;
mod websocket;

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use annals_edn::{Code, Error};
use axum::body::Body;
use axum::{BoxError, Router};
use bytes::Bytes;
use http::{Request, Response};
use tower::Service;

use crate::audit::Audit;
use crate::auth::routes::Access;
use crate::front_end::FrontEnds;
use crate::server::health::Readiness;
use authenticate::Authenticator;
use authorize::Authorize;
use count::CallMetrics;
use deadline::Deadlines;
use routing::Target;
use trace::{Trace, TracedBody, Tracing};

/// All layers. Clones share them.
#[derive(Clone)]
pub(crate) struct Middleware(Arc<Layers>);

struct Layers {
    /// The server is starting, and can neither authenticate nor serve anything but health checks.
    is_provisional: bool,
    front_ends: FrontEnds,
    authenticator: Arc<Authenticator>,
    outermost: Trace,
}

/// Wraps `router` and `front_ends` in the layers.
pub(crate) fn build(
    router: Router,
    readiness: Readiness,
    call_timeout_max: Duration,
    call_metrics: Arc<CallMetrics>,
    authenticator: Arc<Authenticator>,
    audit: Audit,
    front_ends: FrontEnds,
) -> Middleware {
    let deadlines = Deadlines::new(router, readiness, call_timeout_max);
    let outermost = Trace::new(Authorize::new(deadlines, authenticator.clone()), call_metrics, audit);
    Middleware(Arc::new(Layers { is_provisional: false, front_ends, authenticator, outermost }))
}

impl Middleware {
    /// Sets whether every request that needs a credential is rejected with `NOT_READY`.
    pub(crate) fn provisional(mut self, is_provisional: bool) -> Self {
        Arc::get_mut(&mut self.0).expect("it has not been cloned yet").is_provisional = is_provisional;
        self
    }
}

impl<B> Service<Request<B>> for Middleware
where
    B: http_body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    type Response = Response<TracedBody>;
    type Error = Infallible;
    type Future = Tracing;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Tracing {
        let mut routed = routing::resolve(&self.0.front_ends, request.map(Body::new));
        if self.0.is_provisional
            && !routed.target.route().is_some_and(|route| matches!(route.access, Access::Open))
        {
            let error = Error::new(Code::NotReady, "this server is starting");
            routed.target = Target::Rejected(error.hint("use another server, or retry later"));
        }
        self.0.outermost.call(routed)
    }
}
