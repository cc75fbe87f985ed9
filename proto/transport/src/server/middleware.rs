//! The middleware that every call passes through, from the outermost layer to the innermost.
//!
//! 1. [`count`] records metrics. It is outside every layer that can reject a call.
//! 2. [`authorize`] rejects unauthorized calls before any work is done, including decoding.
//! 3. [`deadline`] tracks calls for draining, rejects new ones while draining, and enforces deadlines.
//! 4. [`statuses`] converts panics and tonic's statuses into Annals errors, next to where they arise.
//! 5. The router dispatches to the services.
//!
//! Layer 3 is inside 2 so that rejected calls need no timer, and outside 4 because its statuses need no conversion.
//! Separately, [`stalled_streams`] terminates streams whose client has stopped reading.
//!
//! No layer spawns a task or moves a call to another thread.

pub(crate) mod authorize;
pub(crate) mod body;
pub(crate) mod count;
pub(crate) mod deadline;
pub(crate) mod stalled_streams;
pub(crate) mod statuses;

use std::sync::Arc;
use std::time::Duration;

use axum::Router;

use crate::server::health::Readiness;
use authorize::Authorize;
use count::{CallMetrics, Count};
use deadline::Deadlines;
use statuses::Statuses;

/// All layers. Cloned for each call, which is cheap.
pub(crate) type Middleware = Count<Authorize<Deadlines<Statuses<Router>>>>;

/// Wraps `router` in the layers.
pub(crate) fn build(
    router: Router,
    readiness: Readiness,
    call_timeout_max: Duration,
    call_metrics: Arc<CallMetrics>,
) -> Middleware {
    Count::new(
        Authorize::new(Deadlines::new(Statuses::new(router), readiness, call_timeout_max)),
        call_metrics,
    )
}
