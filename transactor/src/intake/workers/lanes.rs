//! Decides when the turn of a ready database may start. It has no threads and no clock.
//!
//! A lane runs a fixed number of *young* turns at once, so that short turns do not compete for cores. An older turn no
//! longer counts, whether it computes or waits for a segment, and the next one starts next to it. A database whose last
//! turn was long uses a second lane, so it neither delays the first lane nor takes its threads.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// A turn that takes longer than this is long.
pub(super) const SHORT_TURN: Duration = Duration::from_micros(500);
/// How long a turn of the long lane is young. This exceeds a full turn of small transactions, so that busy databases
/// take turns instead of a thread each.
const FULL_TURN: Duration = Duration::from_micros(1500);
/// The maximum number of turns that run in addition to the young ones, in each lane.
const MAX_OLD_SHORT: usize = 64;
const MAX_OLD_LONG: usize = 32;

/// The ready databases, and the turns that are running.
pub(super) struct Lanes<T> {
    /// The short lane, then the long one.
    lanes: [Lane<T>; 2],
    started: u64,
}

/// Identifies a running turn.
pub(super) struct Ticket {
    lane: usize,
    number: u64,
}

struct Lane<T> {
    ready: VecDeque<T>,
    /// The latest running turns, oldest first, each with the time at which it stops being young.
    latest: VecDeque<(u64, Instant)>,
    running: usize,
    young_for: Duration,
    max_young: usize,
    max_running: usize,
}

impl<T> Lanes<T> {
    pub(super) fn new(max_young: usize) -> Self {
        let lane = |young_for, max_old| Lane {
            ready: VecDeque::new(),
            latest: VecDeque::new(),
            running: 0,
            young_for,
            max_young,
            max_running: max_young + max_old,
        };
        Self { lanes: [lane(SHORT_TURN, MAX_OLD_SHORT), lane(FULL_TURN, MAX_OLD_LONG)], started: 0 }
    }

    pub(super) fn max_running(&self) -> usize {
        self.lanes.iter().map(|lane| lane.max_running).sum()
    }

    pub(super) fn push(&mut self, item: T, was_long: bool) {
        self.lanes[usize::from(was_long)].ready.push_back(item);
    }

    /// The time from which a turn can start, unless that depends on a push or on the end of a turn.
    pub(super) fn due(&self, now: Instant) -> Option<Instant> {
        self.lanes.iter().filter_map(|lane| lane.due(now)).min()
    }

    /// Starts a turn if one is due.
    pub(super) fn start(&mut self, now: Instant) -> Option<(Ticket, T)> {
        let at = self.lanes.iter().position(|lane| lane.due(now).is_some_and(|due| due <= now))?;
        let lane = &mut self.lanes[at];
        let item = lane.ready.pop_front()?;
        if lane.latest.len() == lane.max_young {
            lane.latest.pop_front();
        }
        self.started += 1;
        lane.latest.push_back((self.started, now + lane.young_for));
        lane.running += 1;
        Some((Ticket { lane: at, number: self.started }, item))
    }

    pub(super) fn finish(&mut self, ticket: Ticket) {
        let lane = &mut self.lanes[ticket.lane];
        lane.latest.retain(|(number, _)| *number != ticket.number);
        lane.running -= 1;
    }
}

impl<T> Lane<T> {
    fn due(&self, now: Instant) -> Option<Instant> {
        if self.ready.is_empty() || self.running == self.max_running {
            return None;
        }
        let oldest = self.latest.front().filter(|_| self.latest.len() == self.max_young);
        Some(oldest.map_or(now, |(_, until)| *until))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_turn_waits_only_while_the_running_one_is_young() {
        let (mut lanes, now) = (Lanes::new(1), Instant::now());
        (0..3).for_each(|database| lanes.push(database, false));
        let (first, _) = lanes.start(now).unwrap();
        assert!(lanes.start(now).is_none());
        lanes.finish(first);
        let (_slow, _) = lanes.start(now).unwrap();
        assert_eq!(lanes.due(now), Some(now + SHORT_TURN));
        assert_eq!(lanes.start(now + SHORT_TURN).unwrap().1, 2);
        assert_eq!(lanes.due(now), None);
    }

    #[test]
    fn long_turns_neither_delay_short_ones_nor_take_all_threads() {
        let (mut lanes, mut now) = (Lanes::new(1), Instant::now());
        (1..=100).for_each(|database| lanes.push(database, true));
        let mut running = 0;
        while let Some(due) = lanes.due(now) {
            now = due;
            running += usize::from(lanes.start(now).is_some());
        }
        assert_eq!(running, 1 + MAX_OLD_LONG);
        lanes.push(0, false);
        assert_eq!(lanes.start(now).unwrap().1, 0);
    }
}
