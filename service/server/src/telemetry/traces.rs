//! Distributed tracing: sampling, the spans that continue another process's trace, and export with OTLP.
//!
//! A server's `main` calls [`start`] once it has read its configuration. Sampling is decided once per request, before
//! any span exists, so an unsampled request creates no tracing data. An unreachable collector only loses spans.

mod config;
#[cfg(feature = "otlp")]
mod export;
#[cfg_attr(not(feature = "otlp"), path = "traces/without_otlp.rs")]
mod otlp;
mod sampler;
mod server_span;

use std::sync::atomic::{AtomicBool, Ordering};

use annals_transport::context::{RequestContext, SPAN_TARGET, TraceParent};

use tracing::{Metadata, Span};

pub use config::TracingConfig;
pub(super) use otlp::layer;
pub use otlp::{LastSpans, start};
pub(crate) use server_span::{Credential, describe_status, http_span, rpc_span};
pub use server_span::{ForwardedStream, ServerSpan, SharedCall};

/// The context of a request that arrives with `parent`. If the request is sampled, `span` creates its span, or returns
/// `None` for a kind of request that is never traced. `is_from_node` is only called while tracing is on.
fn receive(
    parent: Option<TraceParent>,
    is_from_node: impl FnOnce() -> bool,
    span: impl FnOnce() -> Option<Span>,
) -> RequestContext {
    let is_sampled = otlp::sampler().is_some_and(|sampler| sampler.samples(parent, is_from_node()));
    let mut context = unsampled(parent);
    if let Some(span) = is_sampled.then(span).flatten() {
        // Starts the span now, while the generator of trace ids can see the request.
        context.in_scope(|| otlp::begin(&span, parent));
        context.trace = context.trace.map(|trace| TraceParent { is_sampled: true, ..trace });
        context.span = span;
    }
    context
}

/// The context of a request that is not traced. It keeps the trace id of `parent`.
fn unsampled(parent: Option<TraceParent>) -> RequestContext {
    let trace = TraceParent { is_sampled: false, ..parent.unwrap_or_else(TraceParent::random) };
    RequestContext { trace: Some(trace), span: Span::none(), notes: None }
}

/// The span in which a peer applies a transaction that was committed under `parent`. It is part of the transaction's
/// trace, and also links to it, as the conventions for consumers recommend.
#[must_use]
pub fn applying(parent: TraceParent, database: &str, t: u64) -> RequestContext {
    let span = || {
        let span = tracing::info_span!(
            target: SPAN_TARGET,
            parent: None,
            "apply",
            otel.kind = "consumer",
            db.namespace = database,
            annals.t = t.cast_signed(),
        );
        otlp::link(&span, parent);
        Some(span)
    };
    receive(Some(parent), || true, span)
}

/// Whether a span or an event belongs in the log. Of the events of the OpenTelemetry library, which repeat with every
/// batch, only its first report of spans that the collector has rejected does. The exporter logs the other failures.
pub(super) fn is_logged(metadata: &Metadata<'_>) -> bool {
    static HAS_REPORTED: AtomicBool = AtomicBool::new(false);
    if metadata.target().starts_with("opentelemetry") {
        return metadata.name().ends_with(".PartialSuccess") && !HAS_REPORTED.swap(true, Ordering::Relaxed);
    }
    metadata.target() != SPAN_TARGET
}
