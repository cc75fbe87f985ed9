//! The crate's only access to the wall clock, which tests can override.

use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use tokio::time::Instant;

/// The wall clock as the source of timestamps, checked against the clocks of the other members.
///
/// Clocks are compared by their *offset* from this process's monotonic clock. A step of the wall clock changes its
/// offset at once, so it is detected at the next timestamp, and not only at the next contact with the others.
pub(crate) struct CheckedClock {
    origin: Instant,
    /// The offsets at which timestamps are issued, in milliseconds.
    allowed: Mutex<RangeInclusive<i64>>,
    /// A timestamp has been withheld since [`CheckedClock::take_withheld`].
    withheld: AtomicBool,
}

impl Default for CheckedClock {
    fn default() -> Self {
        let allowed = Mutex::new(i64::MIN..=i64::MAX);
        Self { origin: Instant::now(), allowed, withheld: AtomicBool::new(false) }
    }
}

impl CheckedClock {
    /// The current time, or `None` if the other members contradict it.
    pub(crate) fn timestamp_ms(&self) -> Option<i64> {
        let now_ms = now_ms();
        let is_allowed = self.allowed().contains(&self.offset_ms(now_ms, Instant::now()));
        if !is_allowed {
            self.withheld.store(true, Ordering::Release);
        }
        is_allowed.then_some(now_ms)
    }

    /// The offset of a clock that showed `wall_ms` at the time `at`.
    pub(crate) fn offset_ms(&self, wall_ms: i64, at: Instant) -> i64 {
        wall_ms.saturating_sub(at.saturating_duration_since(self.origin).as_millis() as i64)
    }

    pub(crate) fn allow(&self, offsets_ms: RangeInclusive<i64>) {
        *self.allowed() = offsets_ms;
    }

    /// Whether a timestamp has been withheld since the last call.
    pub(crate) fn take_withheld(&self) -> bool {
        self.withheld.swap(false, Ordering::AcqRel)
    }

    fn allowed(&self) -> MutexGuard<'_, RangeInclusive<i64>> {
        self.allowed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Milliseconds since 1970-01-01T00:00:00Z.
pub(crate) fn now_ms() -> i64 {
    #[cfg(test)]
    if let Some(now) = MOCK_NOW_MS.get() {
        return now;
    }
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
thread_local! {
    /// Overrides the time on this thread.
    pub(crate) static MOCK_NOW_MS: std::cell::Cell<Option<i64>> = const { std::cell::Cell::new(None) };
}
