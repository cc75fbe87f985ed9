//! Write backpressure: delays each request more as unindexed novelty grows.
//!
//! Most delays are microseconds, but timers have millisecond resolution. Short delays are therefore accumulated across
//! all callers, and the caller that brings the total to a few milliseconds sleeps for all of it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The maximum delay of a request.
const MAX_PAUSE: Duration = Duration::from_millis(200);
/// The minimum sleep.
const LEAST_SLEEP: Duration = Duration::from_millis(5);

/// The accumulated delay that no caller has slept yet, in nanoseconds.
#[derive(Default)]
pub(super) struct Throttle(AtomicU64);

impl Throttle {
    /// Adds the delay of one request at `novelty` of at most `max` bytes, and returns how long to sleep now. An
    /// index job starts at `threshold`.
    pub(super) fn take(&self, novelty: u64, threshold: u64, max: u64) -> Option<Duration> {
        let delay = delay(novelty, threshold, max);
        // A request that is not to be delayed must not sleep for those of other databases.
        if delay.is_zero() {
            return None;
        }
        if delay >= LEAST_SLEEP {
            return Some(delay);
        }
        let delay = u64::try_from(delay.as_nanos()).expect("less than a second");
        let sum = Duration::from_nanos(self.0.fetch_add(delay, Ordering::Relaxed) + delay);
        if sum < LEAST_SLEEP {
            return None;
        }
        // Another caller may have taken the accumulated delay.
        Some(Duration::from_nanos(self.0.swap(0, Ordering::Relaxed))).filter(|sum| !sum.is_zero())
    }
}

/// Zero up to twice the threshold, which lies between a quarter and half of `max`. Then quadratic in the excess.
fn delay(novelty: u64, threshold: u64, max: u64) -> Duration {
    let free = threshold.saturating_mul(2).clamp(max / 4, max / 2);
    let share = novelty.saturating_sub(free) as f64 / (max - free).max(1) as f64;
    MAX_PAUSE.mul_f64(share.min(1.0).powi(2))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX: u64 = 256 << 20;

    /// What a thousand requests sleep together.
    fn of_a_thousand(novelty: u64) -> Duration {
        let throttle = Throttle::default();
        (0..1000).filter_map(|_| throttle.take(novelty, MAX / 8, MAX)).sum()
    }

    #[test]
    fn an_ordinary_index_job_delays_nobody() {
        assert_eq!(delay(MAX / 2, MAX / 4, MAX), Duration::ZERO);
        assert!(delay(MAX / 2, MAX / 8, MAX) > Duration::ZERO);
    }

    #[test]
    fn writers_slow_down_without_a_step() {
        assert_eq!(of_a_thousand(MAX / 4), Duration::ZERO);
        let mut before = Duration::ZERO;
        for mib in 65..=256 {
            let slept = of_a_thousand(mib << 20);
            let exact = delay(mib << 20, MAX / 8, MAX) * 1000;
            assert!(slept <= exact && exact - slept < LEAST_SLEEP, "{mib} MiB: {slept:?}, not {exact:?}");
            assert!(
                slept >= before && slept - before < Duration::from_secs(3),
                "{mib} MiB: {before:?}, {slept:?}"
            );
            before = slept;
        }
        assert_eq!(before, MAX_PAUSE * 1000);
    }
}
