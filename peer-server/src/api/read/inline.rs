//! Runs short reads on the thread that received them.
//!
//! Handing a point read to a worker and back takes longer than the read. If the recent reads with the same text were
//! short, a read therefore first runs *inline*. That must not delay the other tasks of the thread, so the attempt is
//! abandoned as soon as it would wait or has run for a millisecond, and the request starts again on a worker.
//!
//! A job notices that only between steps. One step can still be long, such as a pull of a million references, so all reads
//! run on workers for a while after that has happened.
//!
//! Entity reads never run inline, because nothing can abandon one while it follows components or reverse references.

use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU8, AtomicU64};
use std::time::{Duration, Instant};

/// The maximum size of a request that runs inline. Its arguments are converted without a time limit.
const MAX_REQUEST_BYTES: usize = 4 << 10;
/// A read is short if it takes at most this long.
const SHORT: Duration = Duration::from_micros(500);
/// A short read adds one to the score of its text, up to this.
const MAX_SCORE: u8 = 32;
/// A read runs inline from this score on. Any other read subtracts as much, so a few that were preempted do no harm.
const INLINE_SCORE: u8 = 8;
/// An attempt may take this long, like the turn of a job on a core.
const TOLERATED: Duration = Duration::from_millis(10);
/// After a longer one, no read runs inline for this multiple of the excess.
const PAUSE_FACTOR: u32 = 50;

/// How short the recent reads were.
pub(super) struct Scores {
    /// By the hash of their query or pull pattern. A collision causes at most a futile attempt.
    by_text: Box<[AtomicU8]>,
    hasher: RandomState,
    created: Instant,
    /// The end of the latest pause, in milliseconds after `created`.
    paused_until: AtomicU64,
}

impl Default for Scores {
    fn default() -> Scores {
        let by_text = (0..4096).map(|_| AtomicU8::new(0)).collect();
        Scores {
            by_text,
            hasher: RandomState::new(),
            created: Instant::now(),
            paused_until: AtomicU64::new(0),
        }
    }
}

impl Scores {
    /// Whether a request of `bytes` with this text should be attempted inline.
    pub(super) fn favor_inline(&self, text: &str, bytes: usize) -> bool {
        // A function of the embedding program may block.
        bytes <= MAX_REQUEST_BYTES
            && !annals_peer::query::functions::has_registered()
            && self.of(text).load(Relaxed) >= INLINE_SCORE
            && self.created.elapsed().as_millis() as u64 >= self.paused_until.load(Relaxed)
    }

    /// Records that an attempt has occupied its thread for `time`.
    pub(super) fn ran_inline(&self, time: Duration) {
        if let Some(excess) = time.checked_sub(TOLERATED) {
            let until = self.created.elapsed() + excess * PAUSE_FACTOR;
            self.paused_until.fetch_max(until.as_millis() as u64, Relaxed);
        }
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
        let hash = self.hasher.hash_one(text.get(..MAX_REQUEST_BYTES).unwrap_or(text));
        &self.by_text[hash as usize % self.by_text.len()]
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use annals_peer::query::Governor;
    use annals_server::auth::routes;
    use annals_server::{Caller, Principal};

    use super::super::workers::{Thread, Workers};
    use super::*;
    use crate::scheduler::{Job, Work};

    #[test]
    fn a_text_runs_inline_while_most_of_its_reads_are_short_and_no_attempt_was_long() {
        let scores = Scores::default();
        let after = |count, time| {
            (0..count).for_each(|_| scores.record("text", time));
            scores.favor_inline("text", 100)
        };
        assert!(!after(7, Some(SHORT)) && after(1, Some(SHORT)) && after(1000, Some(SHORT)));
        assert!(!scores.favor_inline("text", MAX_REQUEST_BYTES + 1));
        assert!(after(2, Some(2 * SHORT)) && !after(2, None));
        scores.ran_inline(TOLERATED);
        assert!(after(1000, Some(SHORT)));
        scores.ran_inline(Duration::from_secs(60));
        assert!(!after(1000, Some(SHORT)));
    }

    #[tokio::test]
    async fn an_inline_job_that_needs_time_memory_or_threads_is_abandoned_without_a_record() {
        let endless: fn(&Job) = |job| {
            while job.reason().is_none() {
                job.pace(0);
            }
        };
        let large: fn(&Job) = |job| job.reserve(64 << 20);
        let parallel: fn(&Job) = |job| assert!(!job.allows_helpers());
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
