//! The slow-query log: one warning per slow read, with its counters and its plan.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use annals_edn::Error;

use super::redact::redacted_plan;
use super::{MAX_NAME_BYTES, redacted, truncated};
use crate::scheduler::{Job, State};

/// The maximum number of lines in one second.
const LINES_PER_SECOND: u32 = 10;
/// The maximum size of the query, and of the plan, in one line.
const MAX_TEXT_BYTES: usize = 6 << 10;

/// The state of the log's rate limit.
#[derive(Default)]
pub(super) struct SlowLog(Mutex<Window>);

#[derive(Default)]
struct Window {
    started: Option<Instant>,
    lines: u32,
    /// The slow reads that were not logged since the last line.
    suppressed: u64,
}

impl SlowLog {
    pub(super) fn write(&self, job: &Job, time: Duration, error: Option<&Error>, literals: bool) {
        let admitted = self.0.lock().unwrap_or_else(PoisonError::into_inner).admit(Instant::now());
        let Some(suppressed) = admitted else { return };
        let (work, usage) = (&job.work, &job.usage);
        let text = if literals { truncated(&work.text, MAX_TEXT_BYTES) } else { redacted(&work.text) };
        // Planning can block, and a job that never left the queue has no worker thread.
        let plan = if job.state() == State::Queued { None } else { job.plan() };
        let plan = plan.map(|plan| if literals { plan } else { redacted_plan(plan) });
        let plan = plan.map(|plan| truncated(&plan.to_string(), MAX_TEXT_BYTES));
        tracing::warn!(
            query_id = %job.id,
            request_id = %work.caller.request_id(),
            principal = job.principal(),
            database = truncated(&work.database, MAX_NAME_BYTES),
            operation = work.operation,
            // The message of an error can quote values.
            outcome = error.map_or("OK", |error| error.code().as_str()),
            time_ms = time.as_millis() as u64,
            queued_ms = usage.queued_us.load(Relaxed) / 1000,
            client_ms = usage.client_us.load(Relaxed) / 1000,
            rows_scanned = usage.rows_scanned.load(Relaxed),
            rows_sent = usage.rows_sent.load(Relaxed),
            bytes_sent = usage.bytes_sent.load(Relaxed),
            memory_bytes = usage.memory_bytes.load(Relaxed),
            suppressed = (suppressed > 0).then_some(suppressed),
            text,
            plan,
            "slow query"
        );
    }
}

impl Window {
    /// If a line may be written, returns how many were suppressed before it.
    fn admit(&mut self, now: Instant) -> Option<u64> {
        if self.started.is_none_or(|started| now.duration_since(started) >= Duration::from_secs(1)) {
            (self.started, self.lines) = (Some(now), 0);
        }
        if self.lines == LINES_PER_SECOND {
            self.suppressed += 1;
            return None;
        }
        self.lines += 1;
        Some(std::mem::take(&mut self.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_line_counts_the_suppressed_ones() {
        let (mut window, now) = (Window::default(), Instant::now());
        assert_eq!((0..25).filter_map(|_| window.admit(now)).collect::<Vec<_>>(), [0; 10]);
        let later = now + Duration::from_secs(1);
        assert_eq!([window.admit(later), window.admit(later)], [Some(15), Some(0)]);
    }
}
