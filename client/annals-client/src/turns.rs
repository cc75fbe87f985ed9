//! Whose turn it is where a client balances: every endpoint's, but for those that have failed lately.

use std::time::{Duration, Instant};

/// An endpoint that has failed gets one call in so long, until it answers.
const REST: Duration = Duration::from_secs(1);

/// Endpoints by number; behind the last they begin again.
pub(crate) struct Turns {
    next: usize,
    resting_until: Vec<Option<Instant>>,
}

impl Turns {
    pub(crate) fn new(endpoints: usize) -> Turns {
        Turns { next: 0, resting_until: vec![None; endpoints.max(1)] }
    }

    /// None while all rest.
    pub(crate) fn next(&mut self, now: Instant) -> Option<usize> {
        let count = self.resting_until.len();
        let mut in_turn = (self.next..self.next + count).map(|at| at % count);
        let at = in_turn.find(|at| self.resting_until[*at].is_none_or(|until| until <= now))?;
        self.resting_until[at] = self.resting_until[at].map(|_| now + REST);
        self.next = at + 1;
        Some(at)
    }

    pub(crate) fn answered(&mut self, at: usize) {
        *self.rest(at) = None;
    }

    pub(crate) fn failed(&mut self, at: usize, now: Instant) {
        *self.rest(at) = Some(now + REST);
    }

    fn rest(&mut self, at: usize) -> &mut Option<Instant> {
        let count = self.resting_until.len();
        &mut self.resting_until[at % count]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_that_failed_is_tried_once_after_its_rest_and_takes_turns_when_it_answers() {
        let (mut turns, now) = (Turns::new(3), Instant::now());
        let five = |turns: &mut Turns, now| [(); 5].map(|()| turns.next(now).unwrap());
        assert_eq!(five(&mut turns, now), [0, 1, 2, 0, 1]);
        turns.failed(4, now);
        assert_eq!(five(&mut turns, now), [2, 0, 2, 0, 2]);
        assert_eq!(five(&mut turns, now + REST), [0, 1, 2, 0, 2]);
        turns.answered(1);
        assert_eq!(five(&mut turns, now + REST), [0, 1, 2, 0, 1]);
        (0..3).for_each(|at| turns.failed(at, now));
        assert_eq!(turns.next(now), None);
    }
}
