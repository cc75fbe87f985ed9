//! The sorted runs of one index over the arena of one layer.
//!
//! There is a tail of at most [`Tuning::tail`] positions and up to four levels above it, each [`Tuning::ratio`] times
//! the size of the next newer one. New events are merged into the tail. A tail that outgrows its size is *sealed*, and
//! sealed runs are merged until each level has one. An event is rewritten about `ratio / 2` times per level.
//!
//! Both steps work on a snapshot and publish the result atomically. Extending replaces only the tail and merging only
//! sealed runs, so neither waits for the other.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use arc_swap::{ArcSwap, Guard};
use smallvec::SmallVec;

use super::Events;
use super::run::SortedRun;
use crate::datoms::order::Index;

/// Sizes of the tail and the runs. They never affect results.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tuning {
    /// positions in the tail
    pub(crate) tail: usize,
    /// the size ratio between successive runs
    pub(crate) ratio: usize,
}

impl Default for Tuning {
    fn default() -> Self {
        Tuning { tail: 1024, ratio: 8 }
    }
}

/// The number of levels above the tail.
const LEVELS: usize = 4;

/// Runs from newest to oldest.
type Runs = SmallVec<Arc<SortedRun>, { LEVELS + 1 }>;

/// An immutable snapshot of the runs, for readers.
#[derive(Debug, Default)]
pub(crate) struct SortedRuns {
    runs: Runs,
    /// events below this position are in the runs
    pub(super) upto: u32,
    /// The runs just before the tail was last sealed. Readers that were running at that time use them, because a run
    /// that also has later events is slower to read.
    earlier: Option<Arc<SortedRuns>>,
}

impl SortedRuns {
    /// The runs from newest to oldest.
    pub(crate) fn runs(&self) -> impl DoubleEndedIterator<Item = &Arc<SortedRun>> {
        self.runs.iter()
    }
}

/// One index of a layer.
#[derive(Debug)]
pub(crate) struct LayerIndex {
    index: Index,
    tuning: Tuning,
    levels: ArcSwap<SortedRuns>,
    /// held while sealed runs are merged
    merging: Mutex<()>,
    /// how many of the oldest runs that merge has; held while newer ones are merged next to it
    claimed: Mutex<usize>,
    /// a reader has needed this index, in this generation or an earlier one
    pub(super) is_used: AtomicBool,
}

impl LayerIndex {
    pub(crate) fn new(index: Index, tuning: Tuning) -> LayerIndex {
        LayerIndex {
            index,
            tuning,
            levels: ArcSwap::default(),
            merging: Mutex::new(()),
            claimed: Mutex::new(0),
            is_used: AtomicBool::new(false),
        }
    }

    /// Runs that cover at least the events below `needed` except for the last `unsorted`, if there are such runs.
    #[inline]
    pub(crate) fn covering(&self, needed: u32, unsorted: u32) -> Option<Guard<Arc<SortedRuns>>> {
        let levels = self.levels.load();
        if let Some(earlier) = levels.earlier.as_ref().filter(|earlier| needed <= earlier.upto) {
            return Some(Guard::from_inner(earlier.clone()));
        }
        (needed.saturating_sub(unsorted) <= levels.upto).then_some(levels)
    }

    /// The number of events below `end` that have not been sorted.
    pub(crate) fn unsorted(&self, end: u32) -> usize {
        end.saturating_sub(self.levels.load().upto) as usize
    }

    /// The number of runs.
    pub(crate) fn run_count(&self) -> usize {
        self.levels.load().runs.len()
    }

    /// Unless the events below `needed` are sorted, sorts those below `end` and merges the runs. Concurrent callers
    /// wait, so that the work is done once.
    pub(crate) fn extend_and_merge(&self, events: &Events, needed: u32, end: u32) {
        let merging = self.lock();
        if self.unsorted(needed) > 0 && self.extend(events, end, false) {
            self.merge_locked(&merging, events, false);
        }
    }

    /// Sorts the events below `end` into the tail, without waiting. Returns true if that sealed the tail.
    pub(crate) fn extend(&self, events: &Events, end: u32, keeps_earlier: bool) -> bool {
        loop {
            let before = self.levels.load_full();
            if end <= before.upto {
                return false;
            }
            let tail = before.runs.first().filter(|run| self.level(run) == 0);
            let run = self.extended(events, tail, before.upto..end);
            let is_sealed = run.as_ref().is_some_and(|run| self.level(run) > 0);
            let earlier = match (is_sealed, keeps_earlier) {
                (false, _) => before.earlier.clone(),
                (true, false) => None,
                (true, true) => {
                    Some(Arc::new(SortedRuns { runs: before.runs.clone(), upto: before.upto, earlier: None }))
                }
            };
            let replaced = self.levels.rcu(|now| {
                if now.upto != before.upto {
                    return Arc::clone(now);
                }
                let runs = run.iter().chain(&now.runs[usize::from(tail.is_some())..]).cloned().collect();
                Arc::new(SortedRuns { runs, upto: end, earlier: earlier.clone() })
            });
            if replaced.upto == before.upto {
                return is_sealed;
            }
        }
    }

    /// The tail with the events at `positions`; `None` if it would be empty.
    fn extended(
        &self,
        events: &Events,
        tail: Option<&Arc<SortedRun>>,
        positions: std::ops::Range<u32>,
    ) -> Option<Arc<SortedRun>> {
        let fresh: Vec<u32> =
            positions.filter(|&at| self.index != Index::Avet || events[at as usize].in_avet()).collect();
        if fresh.is_empty() {
            return tail.cloned();
        }
        let run = SortedRun::sorted(events, self.index, fresh);
        Some(Arc::new(match tail {
            Some(tail) => SortedRun::merged(events, tail, &run),
            None => run,
        }))
    }

    /// Merges sealed runs until each level has one. The columns that readers use are rebuilt before they see the
    /// result.
    pub(crate) fn merge(&self, events: &Events) {
        self.merge_locked(&self.lock(), events, true);
    }

    fn merge_locked(&self, _merging: &MutexGuard<'_, ()>, events: &Events, inherits_columns: bool) {
        let mut claimed = self.claimed();
        let sealed = self.sealed();
        *claimed = sealed.len();
        drop(claimed);
        let merged = self.merged(events, &sealed, inherits_columns);
        let mut claimed = self.claimed();
        self.replace(&sealed, &merged, 0);
        *claimed = 0;
    }

    /// Merges the short runs that were sealed last, without waiting for a longer merge.
    pub(crate) fn merge_newest(&self, events: &Events) {
        let claimed = self.claimed();
        let sealed = self.sealed();
        let free = &sealed[..sealed.len() - *claimed];
        let short = &free[..free.iter().take_while(|run| self.level(run) <= LEVELS / 2).count()];
        self.replace(short, &self.merged(events, short, false), sealed.len() - short.len());
    }

    fn sealed(&self) -> Runs {
        self.levels.load().runs().filter(|run| self.level(run) > 0).cloned().collect()
    }

    /// The events of `sealed` in at most one run per level.
    fn merged(&self, events: &Events, sealed: &[Arc<SortedRun>], inherits_columns: bool) -> Runs {
        // Each merged run, with the range of `sealed` that it replaces.
        let mut merged: Vec<(Arc<SortedRun>, std::ops::Range<usize>)> = Vec::new();
        for (at, run) in sealed.iter().enumerate().rev() {
            let (mut run, mut inputs) = (run.clone(), at..at + 1);
            while let Some((older, its_inputs)) =
                merged.pop_if(|(older, _)| self.level(older) <= self.level(&run))
            {
                (run, inputs.end) = (Arc::new(SortedRun::merged(events, &older, &run)), its_inputs.end);
            }
            merged.push((run, inputs));
        }
        for (run, inputs) in merged.iter().filter(|(_, inputs)| inherits_columns && inputs.len() > 1) {
            sealed[inputs.clone()].iter().for_each(|input| run.inherit_columns(events, input));
        }
        merged.into_iter().rev().map(|(run, _)| run).collect()
    }

    /// Publishes `merged` in place of `sealed`, which are followed by this many `older` runs.
    fn replace(&self, sealed: &[Arc<SortedRun>], merged: &Runs, older: usize) {
        if merged.len() == sealed.len() {
            return;
        }
        self.levels.rcu(|now| {
            let (newer, older) = now.runs.split_at(now.runs.len() - older);
            let runs =
                newer[..newer.len() - sealed.len()].iter().chain(merged).chain(older).cloned().collect();
            Arc::new(SortedRuns { runs, upto: now.upto, earlier: now.earlier.clone() })
        });
    }

    /// Builds the columns that readers have requested.
    pub(crate) fn build_requested_columns(&self, events: &Events) {
        let levels = self.levels.load_full();
        let earlier = levels.earlier.iter().flat_map(|earlier| earlier.runs());
        levels.runs().chain(earlier).for_each(|run| run.build_requested_columns(events));
    }

    /// The lowest level that has room for `run`; 0 is the tail.
    fn level(&self, run: &SortedRun) -> usize {
        let rooms = std::iter::successors(Some(self.tuning.tail), |room| room.checked_mul(self.tuning.ratio));
        rooms.take(LEVELS).take_while(|room| *room < run.len()).count()
    }

    fn claimed(&self) -> MutexGuard<'_, usize> {
        self.claimed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lock(&self) -> MutexGuard<'_, ()> {
        self.merging.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::super::event::EventFlags;
    use super::*;
    use crate::datoms::datom::Datom;
    use crate::datoms::id::{AttrId, EntityId, T};
    use crate::datoms::value::Value;
    use crate::novelty::Event;

    #[test]
    fn short_and_long_merges_run_concurrently() {
        let (events, sorted) = (Events::new(), LayerIndex::new(Index::Eavt, Tuning { tail: 2, ratio: 3 }));
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| {
                for i in 0..20_000_u32 {
                    let e = EntityId(u64::from(i) * 7919 % 100);
                    let datom =
                        Datom { e, a: AttrId(1), v: Value::Long(i.into()), t: T(i.into()), added: true };
                    events.push(Event::new(&datom, i, EventFlags::default()));
                    if sorted.extend(&events, i + 1, false) {
                        sorted.merge_newest(&events);
                    }
                }
            });
            while !writer.is_finished() {
                sorted.merge(&events);
            }
        });
        let levels = sorted.covering(20_000, 0).unwrap();
        assert_eq!(levels.runs().map(|run| run.len()).sum::<usize>(), 20_000);
        assert!(levels.runs.is_sorted_by(|newer, older| newer.t_min == older.t_max + 1));
    }

    #[test]
    fn every_event_is_in_one_run_and_each_level_has_one_run_after_a_merge() {
        let events = Events::new();
        let sorted = LayerIndex::new(Index::Eavt, Tuning { tail: 4, ratio: 2 });
        for i in 0..500_u32 {
            let e = EntityId(u64::from(i) * 7919 % 100);
            let datom = Datom { e, a: AttrId(1), v: Value::Long(i.into()), t: T(i.into()), added: true };
            events.push(Event::new(&datom, i, EventFlags::default()));
            if !i.is_multiple_of(3) {
                continue;
            }
            sorted.extend(&events, i + 1, true);
            let is_merged = i.is_multiple_of(7);
            if is_merged {
                sorted.merge(&events);
            }
            let levels = sorted.covering(i + 1, 0).unwrap();
            let mut held: Vec<u32> = levels.runs().flat_map(|run| run.positions.iter().copied()).collect();
            held.sort_unstable();
            assert!(held.into_iter().eq(0..=i));
            assert!(levels.runs.is_sorted_by(|newer, older| newer.t_min > older.t_max));
            assert!(!is_merged || levels.runs.is_sorted_by(|x, y| sorted.level(x) < sorted.level(y)));
        }
    }
}
