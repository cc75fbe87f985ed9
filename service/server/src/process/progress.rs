//! Detects that a resource, such as a disk or a store, makes no progress.
//!
//! An operation that hangs, fails or is slow starts a *stall*, and the next one that succeeds in time ends it. A stall
//! alone does not show that another process would do better, so the watch also records when the resource was last
//! known to be fast, for others to compare with their own stalls. See docs/design/failures.md#partial-failures.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use annals_edn::Error;
use annals_wire::v1;
use tokio::time::Instant;

/// An operation that takes longer than this is slow.
const SLOW: Duration = Duration::from_secs(1);
/// An operation is fast if it takes this many times less. The gap keeps similar resources from appearing different.
const FAST_FACTOR: u32 = 4;
/// A stall ends if no operation starts for this many times the duration of a slow one.
const IDLE_FACTOR: u32 = 4;

/// The operations on one resource. Clones share them.
#[derive(Clone)]
pub struct ProgressWatch {
    slow: Duration,
    state: Arc<Mutex<History>>,
}

/// A period without an operation that succeeded in time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stall {
    /// How long it has been observed. `Duration::MAX` if the resource has failed from the start.
    pub duration: Duration,
    /// The latest error, or a description of the delay.
    pub cause: String,
}

/// An operation in progress. If it is dropped, it has no outcome.
pub struct Operation {
    watch: ProgressWatch,
    number: u64,
    started: Instant,
}

#[derive(Default)]
struct History {
    count: u64,
    /// The start of each running operation, oldest first.
    running: BTreeMap<u64, Instant>,
    streak: Option<Streak>,
    /// The start of the latest fast operation.
    confirmed: Option<Instant>,
    /// The end of the latest slow or failed operation.
    recovered: Option<Instant>,
    has_succeeded: bool,
}

/// Consecutive operations that were slow or failed.
struct Streak {
    since: Instant,
    until: Instant,
    cause: String,
}

impl Default for ProgressWatch {
    fn default() -> Self {
        Self::new(SLOW)
    }
}

impl ProgressWatch {
    /// Creates a watch for which an operation that takes longer than `slow` is slow.
    #[must_use]
    pub fn new(slow: Duration) -> Self {
        Self { slow, state: Arc::default() }
    }

    /// Records the start of an operation.
    #[must_use]
    pub fn begin(&self) -> Operation {
        let (mut history, started) = (self.history(), Instant::now());
        history.count += 1;
        let number = history.count;
        history.running.insert(number, started);
        Operation { watch: self.clone(), number, started }
    }

    /// Runs `check`, which may block, every `interval` unless another operation has confirmed the resource. Runs until
    /// dropped. A check that hangs holds one thread, and no further one starts.
    pub async fn probe(
        self,
        interval: Duration,
        check: impl Fn() -> Result<(), Error> + Clone + Send + 'static,
    ) {
        loop {
            let is_confirmed = self.history().confirmed.is_some_and(|at| at.elapsed() < interval);
            if !is_confirmed {
                let (watch, check) = (self.clone(), check.clone());
                // Timed on its own thread, so that a busy runtime does not look like a slow resource.
                let timed = move || {
                    let operation = watch.begin();
                    operation.finish(check().map_err(|error| error.message().to_owned()));
                };
                // A panic has been logged, and leaves no outcome.
                let _ = tokio::task::spawn_blocking(timed).await;
            }
            tokio::time::sleep(interval).await;
        }
    }

    /// The current stall, if there is one.
    #[must_use]
    pub fn stall(&self) -> Option<Stall> {
        let (history, now) = (self.history(), Instant::now());
        let stuck = history.running.values().next().copied().filter(|started| now - *started > self.slow);
        match (stuck, &history.streak) {
            (Some(started), streak) => Some(Stall {
                duration: now - streak.as_ref().map_or(started, |streak| streak.since.min(started)),
                cause: format!("an operation has not completed for {} s", (now - started).as_secs()),
            }),
            (None, Some(streak)) => Some(Stall {
                duration: if history.has_succeeded { streak.until - streak.since } else { Duration::MAX },
                cause: streak.cause.clone(),
            }),
            (None, None) => None,
        }
    }

    /// The evidence that the resource works; `None` during a stall, and before the first fast operation.
    #[must_use]
    pub fn evidence(&self) -> Option<v1::ResourceHealth> {
        if self.stall().is_some() {
            return None;
        }
        let history = self.history();
        let age_ms = |at: Instant| u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX);
        let recovered_ms = history.recovered.map(age_ms);
        Some(v1::ResourceHealth { confirmed_ms: age_ms(history.confirmed?), recovered_ms })
    }

    /// Locks the history, and ends a streak that nothing has continued.
    fn history(&self) -> MutexGuard<'_, History> {
        let mut history = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if history.running.is_empty() {
            history.streak.take_if(|streak| streak.until.elapsed() > self.slow * IDLE_FACTOR);
        }
        history
    }
}

impl Operation {
    /// Records the outcome, with the message of an error.
    pub fn finish(self, outcome: Result<(), String>) {
        let (mut history, now) = (self.watch.history(), Instant::now());
        let (taken, slow) = (now - self.started, self.watch.slow);
        history.has_succeeded |= outcome.is_ok();
        let cause = match outcome {
            Err(error) => error,
            Ok(()) if taken > slow => format!("an operation took {:.1} s", taken.as_secs_f64()),
            Ok(()) => {
                history.streak = None;
                if taken <= slow / FAST_FACTOR {
                    history.confirmed = history.confirmed.max(Some(self.started));
                }
                return;
            }
        };
        let since = history.streak.as_ref().map_or(self.started, |streak| streak.since.min(self.started));
        history.streak = Some(Streak { since, until: now, cause });
        history.recovered = Some(now);
    }
}

impl Drop for Operation {
    fn drop(&mut self) {
        self.watch.history().running.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    async fn run(watch: &ProgressWatch, millis: u64, outcome: Result<(), &str>) {
        let operation = watch.begin();
        advance(Duration::from_millis(millis)).await;
        operation.finish(outcome.map_err(str::to_owned));
    }

    fn stall_ms(watch: &ProgressWatch) -> Option<u128> {
        watch.stall().map(|stall| stall.duration.as_millis())
    }

    #[tokio::test(start_paused = true)]
    async fn a_hung_operation_is_a_stall_although_others_succeed() {
        let watch = ProgressWatch::default();
        let hung = watch.begin();
        run(&watch, 10, Ok(())).await;
        assert_eq!(stall_ms(&watch), None);
        advance(Duration::from_secs(5)).await;
        run(&watch, 10, Ok(())).await;
        assert_eq!((stall_ms(&watch), watch.evidence()), (Some(5_020), None));
        hung.finish(Ok(()));
        run(&watch, 10, Ok(())).await;
        assert_eq!(watch.evidence(), Some(v1::ResourceHealth { confirmed_ms: 10, recovered_ms: Some(10) }));
    }

    #[tokio::test(start_paused = true)]
    async fn slow_and_failed_operations_add_up_but_idle_time_does_not() {
        let watch = ProgressWatch::default();
        run(&watch, 1_500, Ok(())).await;
        advance(Duration::from_secs(2)).await;
        assert_eq!(stall_ms(&watch), Some(1_500));
        run(&watch, 0, Err("no space")).await;
        assert_eq!(watch.stall(), Some(Stall { duration: SLOW * 7 / 2, cause: "no space".into() }));
        advance(Duration::from_secs(5)).await;
        assert_eq!(stall_ms(&watch), None);
    }

    #[tokio::test(start_paused = true)]
    async fn an_operation_that_is_neither_slow_nor_fast_proves_nothing() {
        let watch = ProgressWatch::default();
        run(&watch, 0, Err("not mounted")).await;
        assert_eq!(watch.stall().unwrap().duration, Duration::MAX);
        run(&watch, 900, Ok(())).await;
        assert_eq!((watch.stall(), watch.evidence()), (None, None));
    }
}
