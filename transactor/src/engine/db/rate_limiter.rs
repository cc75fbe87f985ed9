//! Keeps what a member serves within so many bytes a second, however many ask.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// A line in which callers wait for their turn.
#[derive(Debug, Default)]
pub(crate) struct RateLimiter {
    /// 0: nobody waits
    bytes_per_second: u64,
    /// when all that was let through so far is paid for
    free_at: Mutex<Option<Instant>>,
}

impl RateLimiter {
    pub(crate) fn new(bytes_per_second: u64) -> Self {
        Self { bytes_per_second, free_at: Mutex::default() }
    }

    /// Blocks until the bytes that went before these are paid for.
    pub(crate) fn wait(&self, bytes: usize) {
        std::thread::sleep(self.turn(bytes, Instant::now()));
    }

    /// How long whoever comes at `now` with so many bytes has to wait.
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
