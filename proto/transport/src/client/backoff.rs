//! Exponential backoff: each retry delay is twice the previous one, up to a maximum.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

/// The retry delays of one task. They are deterministic unless [`Backoff::with_jitter`] is set.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    initial: Duration,
    max: Duration,
    next: Duration,
    jitter: bool,
}

impl Backoff {
    /// Creates a sequence of delays that grows from `initial` to `max`.
    #[must_use]
    pub const fn new(initial: Duration, max: Duration) -> Self {
        Self { initial, max, next: initial, jitter: false }
    }

    /// Shortens each delay by a random amount of up to half, so that clients that failed together do not retry together.
    #[must_use]
    pub const fn with_jitter(self) -> Self {
        Self { jitter: true, ..self }
    }

    /// Returns the delay before the next attempt.
    pub fn pause(&mut self) -> Duration {
        let delay = self.next;
        self.next = (delay * 2).min(self.max);
        if !self.jitter {
            return delay;
        }
        let random = RandomState::new().hash_one(()) as u16;
        delay - delay / 2 * u32::from(random) / u32::from(u16::MAX)
    }

    /// Restarts from the initial delay, typically after a success.
    pub fn reset(&mut self) {
        self.next = self.initial;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(70));

    #[test]
    fn delays_double_up_to_the_maximum_and_restart() {
        let mut backoff = BACKOFF;
        let pauses = [(); 4].map(|()| backoff.pause().as_millis());
        assert_eq!(pauses, [20, 40, 70, 70]);
        backoff.reset();
        assert_eq!(backoff.pause().as_millis(), 20);
    }

    #[test]
    fn jitter_spreads_delays_over_the_upper_half() {
        let (mut plain, mut jittered) = (BACKOFF, BACKOFF.with_jitter());
        let mut seen = BTreeSet::new();
        for _ in 0..200 {
            let (full, delay) = (plain.pause(), jittered.pause());
            assert!((full / 2..=full).contains(&delay), "{delay:?} of {full:?}");
            seen.insert(delay);
        }
        assert!(seen.len() > 100, "only {} distinct delays", seen.len());
    }
}
