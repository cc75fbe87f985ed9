//! What a leader knows about the other users of its shared store (docs/design/storage.md#store-ownership).
//!
//! This is state only, without I/O or a clock. `indexing::ownership` reads the store and acts on the result.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use annals_store::LeaderMark;
use tokio::time::Instant;

use crate::machine::RootHash;

/// Another leader has stopped once it has written no mark for this many of its periods.
const SILENT_PERIODS: u32 = 3;
/// A deposed leader can finish one mark, but no majority confirms it for a second one.
const LIVE_ADVANCES: u64 = 2;

/// The observations of one term of leadership. Those of an earlier term prove nothing, because other members may have
/// been the leader since.
#[derive(Default)]
pub(crate) struct Ownership {
    term: Option<u64>,
    /// Why this cluster may delete nothing. Only a claim clears it.
    pub(crate) conflict: Option<String>,
    /// Whether the store has a record of the conflict, from which later leaders learn of it.
    pub(crate) is_recorded: bool,
    /// The published roots whose root files have been compared, so that each is read only once.
    pub(crate) compared: HashSet<RootHash>,
    /// How often another process has been seen to write a mark.
    pub(crate) foreign_writes: u64,
    /// The other processes that may still write marks.
    watched: BTreeMap<u64, WatchedLeader>,
}

struct WatchedLeader {
    first_sequence: u64,
    latest: LeaderMark,
    /// When a listing first returned `latest`.
    since: Instant,
    /// How long it has to stay silent after the start of the last listing.
    silence_left: Duration,
}

/// The marks of other processes, as one listing has returned them.
pub(crate) struct MarkListing {
    pub(crate) marks: Vec<LeaderMark>,
    pub(crate) begun: Instant,
    pub(crate) ended: Instant,
    /// The committed log index, which a majority has confirmed after the listing.
    pub(crate) log_index: u64,
}

impl Ownership {
    /// Discards the observations of any other term.
    pub(crate) fn enter_term(&mut self, term: u64) {
        if self.term != Some(term) {
            *self = Self { term: Some(term), ..Self::default() };
        }
    }

    /// Records a listing, and the conflict that it proves, if any.
    pub(crate) fn observe(&mut self, listing: &MarkListing) {
        let mut marks = listing.marks.clone();
        // A process has several marks until it has removed the older ones.
        marks.sort_by_key(|mark| std::cmp::Reverse(mark.sequence));
        for mark in marks {
            self.observe_mark(mark, listing.ended);
            if mark.log_index > listing.log_index {
                self.add_conflict("a leader has committed log entries that this cluster does not have");
            }
        }
        for leader in self.watched.values_mut() {
            let silence = listing.begun.saturating_duration_since(leader.since);
            leader.silence_left = (leader.latest.period() * SILENT_PERIODS).saturating_sub(silence);
        }
        let is_listed = |process: u64| listing.marks.iter().any(|mark| mark.process == process);
        self.watched.retain(|process, leader| is_listed(*process) || !leader.silence_left.is_zero());
    }

    /// Records a conflict, unless there is one.
    pub(crate) fn add_conflict(&mut self, reason: &str) {
        self.conflict.get_or_insert_with(|| reason.to_owned());
    }

    /// How long the other leaders must still stay silent to count as stopped; `None` if all have.
    pub(crate) fn silence_left(&self) -> Option<Duration> {
        self.watched.values().map(|leader| leader.silence_left).max().filter(|left| !left.is_zero())
    }

    fn observe_mark(&mut self, mark: LeaderMark, now: Instant) {
        let known = self.watched.get(&mark.process);
        if known.is_some_and(|known| known.latest.sequence >= mark.sequence) {
            return;
        }
        let first_sequence = known.map_or(mark.sequence, |known| known.first_sequence);
        let leader = WatchedLeader { first_sequence, latest: mark, since: now, silence_left: Duration::ZERO };
        self.watched.insert(mark.process, leader);
        self.foreign_writes += 1;
        if mark.sequence - first_sequence >= LIVE_ADVANCES {
            self.add_conflict("two leaders were running at the same time");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Observes marks with a period of 10 s, given as process, sequence and log index. The own log index is 100.
    fn observe(ownership: &mut Ownership, at: Instant, marks: &[(u64, u64, u64)]) {
        let mark =
            |&(process, sequence, log_index)| LeaderMark { process, sequence, log_index, period_ms: 10_000 };
        let marks = marks.iter().map(mark).collect();
        ownership.observe(&MarkListing { marks, begun: at, ended: at, log_index: 100 });
    }

    fn seconds(count: u64) -> Duration {
        Duration::from_secs(count)
    }

    #[test]
    fn a_late_write_of_each_deposed_leader_only_extends_the_wait() {
        let (mut ownership, start) = (Ownership::default(), Instant::now());
        observe(&mut ownership, start, &[(1, 4, 80), (1, 6, 90)]);
        assert_eq!(ownership.silence_left(), Some(seconds(30)));
        let late = [(1, 4, 80), (1, 7, 95), (2, 1, 100)];
        observe(&mut ownership, start + seconds(20), &late);
        observe(&mut ownership, start + seconds(49), &late);
        assert_eq!(ownership.silence_left(), Some(seconds(1)));
        observe(&mut ownership, start + seconds(50), &late);
        assert_eq!((ownership.silence_left(), ownership.conflict), (None, None));
    }

    #[test]
    fn a_mark_that_advances_twice_is_a_conflict_even_if_a_listing_misses_it() {
        let (mut ownership, start) = (Ownership::default(), Instant::now());
        observe(&mut ownership, start, &[(1, 6, 90)]);
        observe(&mut ownership, start + seconds(10), &[]);
        assert!(ownership.silence_left().is_some() && ownership.conflict.is_none());
        observe(&mut ownership, start + seconds(20), &[(1, 8, 90)]);
        assert!(ownership.conflict.is_some());
    }

    #[test]
    fn a_mark_from_beyond_the_own_log_is_a_conflict_at_once() {
        let mut ownership = Ownership::default();
        observe(&mut ownership, Instant::now(), &[(1, 6, 101)]);
        assert!(ownership.conflict.is_some());
    }
}
