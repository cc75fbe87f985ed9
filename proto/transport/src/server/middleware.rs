//! The middleware that every call passes through, from the outermost layer to the innermost.
//!
//! 1. [`trace`] assigns the request id and the span, so that every error and log line has the id.
//! 2. [`count`] records metrics. It is outside every layer that can reject a call.
//! 3. [`authorize`] rejects unauthorized calls before any work is done, including decoding. It uses [`authenticate`].
//! 4. [`deadline`] tracks calls for draining, rejects new ones while draining, and ends those whose deadline has passed
//!    or whose caller's rights have changed.
//! 5. [`statuses`] converts panics and tonic's statuses into Annals errors, next to where they arise.
//! 6. The router dispatches to the services.
//!
//! Layer 4 is inside 3 so that rejected calls need no timer, and outside 5 because its statuses need no conversion.
//! Separately, [`stalled_streams`] terminates streams whose client has stopped reading.
//!
//! No layer spawns a task or moves a call to another thread.

pub(crate) mod authenticate;
pub(crate) mod authorize;
pub(crate) mod body;
pub(crate) mod count;
pub(crate) mod deadline;
mod lease;
pub(crate) mod stalled_streams;
pub(crate) mod statuses;
pub(crate) mod trace;

use std::sync::Arc;
use std::time::Duration;

use axum::Router;

use crate::audit::Audit;
use crate::server::health::Readiness;
use authenticate::Authenticator;
use authorize::Authorize;
use count::{CallMetrics, Count};
use deadline::Deadlines;
use statuses::Statuses;
use trace::Trace;

/// All layers. Cloned for each call, which is cheap.
pub(crate) type Middleware = Trace<Count<Authorize<Deadlines<Statuses<Router>>>>>;

/// Wraps `router` in the layers.
pub(crate) fn build(
    router: Router,
    readiness: Readiness,
    call_timeout_max: Duration,
    call_metrics: Arc<CallMetrics>,
    authenticator: Arc<Authenticator>,
    audit: Audit,
) -> Middleware {
    let deadlines = Deadlines::new(Statuses::new(router), readiness, call_timeout_max);
    Trace::new(Count::new(Authorize::new(deadlines, authenticator), call_metrics), audit)
}
