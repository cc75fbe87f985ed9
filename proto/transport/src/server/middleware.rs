//! What every call passes on its way to a service, from the outside in.
//!
//! 1. [`count`]: outside of all that may refuse a call.
//! 2. [`authorize`]: nothing of a call from a caller without the right runs, not even its decoding.
//! 3. [`deadline`]: holds a drain up, refuses calls while draining, and ends them when their time is up, body included.
//!    Inside of 2, so that refusals cost no timer; outside of 4, so that its own statuses need no tidying.
//! 4. [`statuses`]: panics and tonic's own statuses become ours, next to where they are made.
//! 5. the router of all services.
//!
//! Beside it, [`stalled_streams`] ends streams whose client does not read.
//!
//! No layer spawns or moves a call to another thread.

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

/// The whole stack; cheap to clone, once a call.
pub(crate) type Middleware = Count<Authorize<Deadlines<Statuses<Router>>>>;

/// Puts the stack together.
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
