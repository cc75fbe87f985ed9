//! Sends the program's trace context with each request, without depending on any version of OpenTelemetry.

use std::sync::OnceLock;

use annals_transport::TraceParent;
use tonic::Request;

static SOURCE: OnceLock<fn() -> Option<String>> = OnceLock::new();

/// Makes all clients of this process send W3C trace context. `traceparent` is called on the task that makes a request,
/// and returns the `traceparent` value of the current span. An invalid value is not sent. Only the first call has an
/// effect.
///
/// ```
/// annals_client::propagate_traces(|| std::env::var("TRACEPARENT").ok());
/// ```
pub fn propagate_traces(traceparent: fn() -> Option<String>) {
    SOURCE.get_or_init(|| traceparent);
}

pub(crate) fn current() -> Option<TraceParent> {
    TraceParent::parse(SOURCE.get()?()?)
}

/// A request with the current trace context.
pub(crate) fn traced<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    if let Some(parent) = current() {
        parent.attach(request.metadata_mut());
    }
    request
}
