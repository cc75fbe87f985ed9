//! Limits the rate at which a member serves segments, across all callers.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Delays callers in order of arrival.
#[derive(Debug, Default)]
pub(crate) struct RateLimiter {
    /// 0 means unlimited.
    bytes_per_second: u64,
    /// When the bytes admitted so far have used up their time.
    free_at: Mutex<Option<Instant>>,
}

impl RateLimiter {
    pub(crate) fn new(bytes_per_second: u64) -> Self {
        Self { bytes_per_second, free_at: Mutex::default() }
    }

    /// Blocks until `bytes` may be sent.
    pub(crate) fn wait(&self, bytes: usize) {
        std::thread::sleep(self.turn(bytes, Instant::now()));
    }

    /// Reserves time for `bytes`, and returns how long a caller that arrives at `now` must wait.
    fn turn(&self, bytes: usize, now: Instant) -> Duration {
        if self.bytes_per_second == 0 {
            return Duration::ZERO;
        }
        let mut free_at = self.free_at.lock().unwrap_or_else(PoisonError::into_inner);
        let begin = free_at.map_or(now, |at| at.max(now));
        *free_at = Some(begin + Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64));
        begin - now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_spread_over_time() {
        let (pace, now) = (RateLimiter::new(1_000), Instant::now());
        assert_eq!(pace.turn(500, now), Duration::ZERO);
        assert_eq!(pace.turn(2_000, now), Duration::from_millis(500));
        assert_eq!(pace.turn(1, now + Duration::from_secs(1)), Duration::from_millis(1_500));
        assert_eq!(
            pace.turn(1, now + Duration::from_secs(60)),
            Duration::ZERO,
            "what was not used is not saved up"
        );
        assert_eq!(RateLimiter::new(0).turn(usize::MAX, now), Duration::ZERO);
    }
}
