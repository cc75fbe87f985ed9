//! Round-robin endpoint selection that skips recently failed endpoints.

use std::time::{Duration, Instant};

/// A failed endpoint receives one call per interval until it responds.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The rotation over endpoint indexes, which wrap around.
pub(crate) struct RoundRobin {
    next: usize,
    skipped_until: Vec<Option<Instant>>,
}

impl RoundRobin {
    pub(crate) fn new(endpoints: usize) -> RoundRobin {
        RoundRobin { next: 0, skipped_until: vec![None; endpoints.max(1)] }
    }

    /// The next endpoint, or `None` if all of them failed recently.
    pub(crate) fn next(&mut self, now: Instant) -> Option<usize> {
        let count = self.skipped_until.len();
        let mut in_turn = (self.next..self.next + count).map(|at| at % count);
        let at = in_turn.find(|at| self.skipped_until[*at].is_none_or(|until| until <= now))?;
        self.skipped_until[at] = self.skipped_until[at].map(|_| now + RETRY_INTERVAL);
        self.next = at + 1;
        Some(at)
    }

    pub(crate) fn succeeded(&mut self, at: usize) {
        *self.skipped_until_mut(at) = None;
    }

    pub(crate) fn failed(&mut self, at: usize, now: Instant) {
        *self.skipped_until_mut(at) = Some(now + RETRY_INTERVAL);
    }

    fn skipped_until_mut(&mut self, at: usize) -> &mut Option<Instant> {
        let count = self.skipped_until.len();
        &mut self.skipped_until[at % count]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_endpoint_is_probed_once_per_interval_until_it_responds() {
        let (mut round_robin, now) = (RoundRobin::new(3), Instant::now());
        let five = |round_robin: &mut RoundRobin, now| [(); 5].map(|()| round_robin.next(now).unwrap());
        assert_eq!(five(&mut round_robin, now), [0, 1, 2, 0, 1]);
        round_robin.failed(4, now);
        assert_eq!(five(&mut round_robin, now), [2, 0, 2, 0, 2]);
        assert_eq!(five(&mut round_robin, now + RETRY_INTERVAL), [0, 1, 2, 0, 2]);
        round_robin.succeeded(1);
        assert_eq!(five(&mut round_robin, now + RETRY_INTERVAL), [0, 1, 2, 0, 1]);
        (0..3).for_each(|at| round_robin.failed(at, now));
        assert_eq!(round_robin.next(now), None);
    }
}
