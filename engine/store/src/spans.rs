//! Segment reads in the trace of a sampled request.
//!
//! A read that waits for a segment gets a `segment fetch` span, up to a limit, and all reads are counted by tier.
//! Only the thread that calls [`trace_reads`] is observed.

use std::cell::Cell;

use tracing::Span;
use tracing::field::Empty;

use crate::traffic::Origin;

/// The target of exported spans, as in the transport crate.
const SPAN_TARGET: &str = "annals::span";
/// The maximum number of fetch spans in one call of [`trace_reads`].
const MAX_FETCH_SPANS: u32 = 32;
/// Each tier with its name and the field of its count, from the nearest to the farthest.
const TIERS: [(Origin, &str, &str); 4] = [
    (Origin::Memory, "memory", "annals.segments.memory"),
    (Origin::Disk, "disk", "annals.segments.disk"),
    (Origin::Store, "store", "annals.segments.store"),
    (Origin::Remote, "remote", "annals.segments.remote"),
];

thread_local! {
    /// Set while this thread's reads are traced.
    static READS: Cell<Option<Reads>> = const { Cell::new(None) };
}

#[derive(Clone, Copy, Default)]
struct Reads {
    /// By origin.
    segments: [i64; TIERS.len()],
    fetch_spans: u32,
}

/// Runs `work` in `span`, and traces the segments that it reads on this thread. The counts are recorded in the fields
/// `annals.segments.memory`, `.disk`, `.store` and `.remote`, which `span` should declare.
pub fn trace_reads<T>(span: &Span, work: impl FnOnce() -> T) -> T {
    if span.is_disabled() {
        return work();
    }
    let _scope = Scope { span, outer: READS.replace(Some(Reads::default())) };
    span.in_scope(work)
}

/// Records the counts when dropped.
struct Scope<'a> {
    span: &'a Span,
    outer: Option<Reads>,
}

impl Drop for Scope<'_> {
    fn drop(&mut self) {
        let reads = READS.replace(self.outer).unwrap_or_default();
        for (origin, _, field) in TIERS {
            self.span.record(field, reads.segments[origin as usize]);
        }
    }
}

/// Counts a segment that this thread has read.
pub(crate) fn count(origin: Origin) {
    if let Some(mut reads) = READS.get() {
        reads.segments[origin as usize] += 1;
        READS.set(Some(reads));
    }
}

/// A wait for a segment that is not in memory, which ends when this is dropped.
pub(crate) struct FetchSpan(Span);

impl FetchSpan {
    /// `None` unless this thread's reads are traced and the limit allows another span.
    pub(crate) fn begin() -> Option<Self> {
        let before = READS.get().filter(|reads| reads.fetch_spans < MAX_FETCH_SPANS)?;
        READS.set(Some(Reads { fetch_spans: before.fetch_spans + 1, ..before }));
        Some(Self(tracing::info_span!(
            target: SPAN_TARGET,
            "segment fetch",
            annals.cache.tier = Empty,
            annals.segments = Empty,
            annals.bytes = Empty,
        )))
    }

    /// Ends it with a segment of this stored size.
    pub(crate) fn end(self, origin: Origin, bytes: usize) {
        self.0.record("annals.cache.tier", TIERS[origin as usize].1);
        self.0.record("annals.segments", 1_i64).record("annals.bytes", bytes.cast_signed());
    }
}
