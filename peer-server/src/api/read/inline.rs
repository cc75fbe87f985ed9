//! Runs short reads on the thread that received them.
//!
//! Handing a point read to a worker and back takes longer than the read. If the recent reads with the same text were
//! short, a read therefore first runs *inline*. That must not delay the other tasks of the thread, so the attempt is
//! abandoned as soon as it would wait or has run for a millisecond, and the request starts again on a worker.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// The maximum size of a request that runs inline. Its arguments are converted without a time limit.
const MAX_REQUEST_BYTES: usize = 4 << 10;
/// A read is short if it takes at most this long.
const SHORT: Duration = Duration::from_micros(500);
/// A short read adds one to the score of its text, up to this.
const MAX_SCORE: u8 = 32;
/// A read runs inline from this score on. Any other read subtracts as much, so a few that were preempted do no harm.
const INLINE_SCORE: u8 = 8;

/// How short the recent reads were, by the hash of their query or pull pattern. A collision affects only speed.
pub(super) struct Scores(Box<[AtomicU8]>);

impl Default for Scores {
    fn default() -> Scores {
        Scores((0..4096).map(|_| AtomicU8::new(0)).collect())
    }
}

impl Scores {
    /// Whether a request of `bytes` with this text should be attempted inline.
    pub(super) fn favor_inline(&self, text: &str, bytes: usize) -> bool {
        // A function of the embedding program may block.
        bytes <= MAX_REQUEST_BYTES
            && !annals_peer::query::functions::has_registered()
            && self.of(text).load(Relaxed) >= INLINE_SCORE
    }

    /// Records a read that took `time`, or `None` if it failed or was abandoned.
    pub(super) fn record(&self, text: &str, time: Option<Duration>) {
        let score = self.of(text);
        let before = score.load(Relaxed);
        let after = match time {
            Some(time) if time <= SHORT => MAX_SCORE.min(before + 1),
            _ => before.saturating_sub(INLINE_SCORE),
        };
        if after != before {
            score.store(after, Relaxed);
        }
    }

    fn of(&self, text: &str) -> &AtomicU8 {
        let mut hasher = DefaultHasher::new();
        text.get(..MAX_REQUEST_BYTES).unwrap_or(text).hash(&mut hasher);
        &self.0[hasher.finish() as usize % self.0.len()]
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Instant;

    use annals_peer::query::Governor;
    use annals_transport::auth::routes;
    use annals_transport::{Caller, Principal};

    use super::super::workers::{Thread, Workers};
    use super::*;
    use crate::scheduler::{Job, Work};

    #[test]
    fn a_text_runs_inline_while_most_of_its_reads_are_short() {
        let scores = Scores::default();
        let after = |count, time| {
            (0..count).for_each(|_| scores.record("text", time));
            scores.favor_inline("text", 100)
        };
        assert!(!after(7, Some(SHORT)) && after(1, Some(SHORT)) && after(1000, Some(SHORT)));
        assert!(!scores.favor_inline("text", MAX_REQUEST_BYTES + 1) && !scores.favor_inline("other", 100));
        assert!(after(2, Some(2 * SHORT)) && !after(2, None));
    }

    #[tokio::test]
    async fn an_inline_job_that_needs_time_memory_or_threads_is_abandoned_without_a_record() {
        let endless: fn(&Job) = |job| {
            while job.reason().is_none() {
                job.pace(0);
            }
        };
        let (large, parallel): (fn(&Job), fn(&Job)) =
            (|job| job.reserve(64 << 20), |job| assert!(!job.allows_helpers()));
        for (work, is_abandoned) in [(endless, true), (large, true), (parallel, true), (|_| (), false)] {
            let principal = Principal::new("dev", &["annals://dev/client/ann?roles=reader".to_owned()], &[]);
            let route = routes::find("/annals.v1.QueryService/Query").unwrap();
            let caller = Caller::authorize(Arc::new(principal), route).unwrap();
            let (database, text, deadline) =
                (String::new(), String::new(), Instant::now() + Duration::from_secs(600));
            let job = Job::new(Work { caller, operation: "query", database, text, deadline });
            let (workers, running) = (Workers::new(1), job.clone());
            let work = move || {
                work(&running);
                Ok(std::thread::current().id())
            };
            let thread = workers.call_on(Thread::Inline, job.clone(), deadline, work).await.ok();
            assert_eq!(thread, (!is_abandoned).then(|| std::thread::current().id()));
            assert_eq!(
                (job.is_abandoned(), workers.activity().shapes().is_empty()),
                (is_abandoned, is_abandoned)
            );
            assert_eq!(workers.running().0, 0);
        }
    }
}
