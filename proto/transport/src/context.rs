//! The request that a thread is working on: its id, its span if it is sampled, and the notes for its audit record.
//!
//! The server's middleware enters a [`RequestContext`] whenever it polls a call. Log lines, forwarded requests and
//! [`child_span!`](crate::child_span) read it from there. Work that moves to another thread or task takes
//! [`RequestContext::current`] along. For a request that is not sampled, entering a context only sets thread-local
//! variables.

mod notes;
mod trace_parent;

use std::cell::Cell;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use pin_project_lite::pin_project;
use tracing::Span;

use notes::NOTES;
pub use notes::{Noted, NotedChange};
pub use notes::{Notes, Party, note, note_caller};
pub use notes::{note_database, note_query, note_t};
pub use trace_parent::random;
pub use trace_parent::{RequestId, TRACEPARENT_HEADER, TraceParent};
#[doc(hidden)]
pub use tracing;

/// The `tracing` target of the spans that are exported. Other spans, and all log events, never reach a collector.
pub const SPAN_TARGET: &str = "annals::span";

/// Whether this process exports traces.
pub static IS_EXPORTING: AtomicBool = AtomicBool::new(false);

thread_local! {
    static CURRENT: Cell<Option<TraceParent>> = const { Cell::new(None) };
}

/// Creates a child of the current span if the current request is sampled, and otherwise returns `Span::none()` without
/// evaluating the fields. The arguments are a name and fields, as for `tracing::info_span!`.
///
/// The fields are exported. They must not contain arguments, literals or error messages.
#[macro_export]
macro_rules! child_span {
    ($name:expr $(, $($fields:tt)*)?) => {
        match $crate::context::sampled_span() {
            Some(parent) => $crate::context::tracing::info_span!(
                target: $crate::context::SPAN_TARGET, parent: &parent, $name $(, $($fields)*)?
            ),
            None => $crate::context::tracing::Span::none(),
        }
    };
}

/// The current span, if it belongs to a sampled request.
#[must_use]
pub fn sampled_span() -> Option<Span> {
    let span = IS_EXPORTING.load(Ordering::Relaxed).then(Span::current)?;
    span.metadata().is_some_and(|metadata| metadata.target() == SPAN_TARGET).then_some(span)
}

/// A request's id and current span, or neither. Cloning it does not allocate.
#[derive(Clone, Debug)]
pub struct RequestContext {
    /// The id of the request, and its parent span.
    pub trace: Option<TraceParent>,
    /// The current span, if the request is sampled.
    pub span: Span,
    /// The notes, if the request may be audited.
    pub notes: Option<Notes>,
}

impl RequestContext {
    /// The context of the request that this thread is working on. It is empty outside a request.
    #[must_use]
    pub fn current() -> Self {
        let trace = CURRENT.get();
        let span = trace.filter(|trace| trace.is_sampled).and_then(|_| sampled_span());
        Self { trace, span: span.unwrap_or_else(Span::none), notes: NOTES.with_borrow(Clone::clone) }
    }

    /// The id of the request.
    #[must_use]
    pub fn request_id(&self) -> Option<RequestId> {
        self.trace.map(TraceParent::request_id)
    }

    /// The span, which is `Span::none()` unless the request is sampled.
    #[must_use]
    pub fn span(&self) -> &Span {
        &self.span
    }

    /// The value that lets another process continue the trace below this context's span.
    #[must_use]
    pub fn trace_parent(&self) -> Option<TraceParent> {
        let trace = self.trace?;
        Some(TraceParent { span_id: span_id(&self.span).unwrap_or(trace.span_id), ..trace })
    }

    /// Runs `work` in this context.
    pub fn in_scope<T>(&self, work: impl FnOnce() -> T) -> T {
        let _previous = Restore(CURRENT.replace(self.trace), NOTES.replace(self.notes.clone()));
        self.span.in_scope(work)
    }

    /// Polls `future` in this context.
    pub fn scope<F: Future>(self, future: F) -> Scoped<F> {
        Scoped { future, context: self }
    }
}

impl Default for RequestContext {
    fn default() -> Self {
        Self { trace: None, span: Span::none(), notes: None }
    }
}

impl RequestId {
    /// The id of the request that this thread is working on.
    #[must_use]
    pub fn current() -> Option<Self> {
        CURRENT.get().map(TraceParent::request_id)
    }
}

/// Restores the previous context, also after a panic.
struct Restore(Option<TraceParent>, Option<Notes>);

impl Drop for Restore {
    fn drop(&mut self) {
        CURRENT.set(self.0);
        NOTES.set(self.1.take());
    }
}

pin_project! {
    /// A future that is polled in a [`RequestContext`].
    pub struct Scoped<F> {
        #[pin]
        future: F,
        context: RequestContext,
    }
}

impl<F: Future> Future for Scoped<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        this.context.in_scope(|| this.future.poll(cx))
    }
}

#[cfg(feature = "otlp")]
fn span_id(span: &Span) -> Option<u64> {
    use opentelemetry::trace::TraceContextExt;
    use tracing_opentelemetry::OpenTelemetrySpanExt;

    let id = (!span.is_none()).then(|| span.context().span().span_context().span_id())?;
    Some(u64::from_be_bytes(id.to_bytes())).filter(|id| *id != 0)
}

/// Only a process that exports traces has spans.
#[cfg(not(feature = "otlp"))]
fn span_id(_: &Span) -> Option<u64> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_context_moves_to_another_thread_and_ends_with_its_scope() {
        let trace = TraceParent::random();
        let carried =
            RequestContext { trace: Some(trace), ..Default::default() }.in_scope(RequestContext::current);
        assert_eq!(RequestId::current(), None);
        assert_eq!(carried.trace_parent(), Some(trace));
        let seen = std::thread::spawn(move || carried.in_scope(RequestId::current)).join().unwrap();
        assert_eq!(seen, Some(trace.request_id()));
    }

    #[test]
    fn an_unsampled_request_evaluates_no_fields() {
        let mut evaluated = 0;
        let mut count = || {
            evaluated += 1;
            evaluated
        };
        assert!(child_span!("step", db.response.returned_rows = count()).is_none());
        assert!(child_span!("step").is_none());
        assert_eq!(evaluated, 0);
    }
}
