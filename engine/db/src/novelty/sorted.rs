//! The sorted runs of one index over the arena of one layer.
//!
//! There is a tail of at most [`Tuning::tail`] positions and four runs above it, each [`Tuning::ratio`] times the size
//! of the next newer one. Readers extend the runs to the events that they need, once for all readers; writers never do.
//! An event is rewritten about `ratio / 2` times per level.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use arc_swap::ArcSwap;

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

/// The number of runs, including the tail, which is the newest.
const LEVELS: usize = 5;

/// An immutable snapshot of the runs, for readers.
#[derive(Debug, Default)]
pub(crate) struct SortedRuns {
    runs: [Option<Arc<SortedRun>>; LEVELS],
}

impl SortedRuns {
    pub(crate) fn runs(&self) -> impl DoubleEndedIterator<Item = &Arc<SortedRun>> {
        self.runs.iter().flatten()
    }
}

/// One index of a layer.
#[derive(Debug)]
pub(crate) struct LayerIndex {
    index: Index,
    tuning: Tuning,
    levels: ArcSwap<SortedRuns>,
    /// events below this position are in `levels`; advanced after `levels` is stored
    upto: AtomicU32,
    extending: Mutex<()>,
}

impl LayerIndex {
    pub(crate) fn new(index: Index, tuning: Tuning) -> LayerIndex {
        LayerIndex {
            index,
            tuning,
            levels: ArcSwap::from_pointee(SortedRuns::default()),
            upto: AtomicU32::new(0),
            extending: Mutex::new(()),
        }
    }

    /// The runs, covering at least the events below `needed`. If necessary, sorts the missing events up to `published`.
    pub(crate) fn levels(
        &self,
        events: &Events,
        needed: u32,
        published: &AtomicU32,
    ) -> arc_swap::Guard<Arc<SortedRuns>> {
        if self.upto.load(Ordering::Acquire) < needed {
            let _one = self.extending.lock().unwrap_or_else(PoisonError::into_inner);
            if self.upto.load(Ordering::Acquire) < needed {
                self.extend(events, published.load(Ordering::Acquire));
            }
        }
        self.levels.load()
    }

    fn extend(&self, events: &Events, end: u32) {
        let fresh: Vec<u32> = (self.upto.load(Ordering::Acquire)..end)
            .filter(|&at| self.index != Index::Avet || events[at as usize].in_avet())
            .collect();
        if !fresh.is_empty() {
            let mut runs = self.levels.load().runs.clone();
            let run = SortedRun::sorted(events, self.index, fresh);
            self.push_down(events, &mut runs, run);
            self.levels.store(Arc::new(SortedRuns { runs }));
        }
        self.upto.store(end, Ordering::Release);
    }

    /// Merges `run` into the tail, and each run that outgrows its level into the next.
    fn push_down(&self, events: &Events, runs: &mut [Option<Arc<SortedRun>>; LEVELS], run: SortedRun) {
        let mut run = Arc::new(run);
        let mut room = self.tuning.tail;
        for slot in &mut runs[..] {
            if let Some(held) = slot.take() {
                run = Arc::new(SortedRun::merged(events, &held, &run));
            }
            if run.len() <= room {
                *slot = Some(run);
                return;
            }
            room = room.saturating_mul(self.tuning.ratio);
        }
        runs[LEVELS - 1] = Some(run);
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
    fn every_event_is_in_one_run_and_runs_keep_their_sizes() {
        let (events, published) = (Events::new(), AtomicU32::new(0));
        let sorted = LayerIndex::new(Index::Eavt, Tuning { tail: 4, ratio: 2 });
        for i in 0..500_u32 {
            let e = EntityId(u64::from(i) * 7919 % 100);
            let datom = Datom { e, a: AttrId(1), v: Value::Long(i.into()), t: T(i.into()), added: true };
            events.push(Event::new(&datom, i, EventFlags::default()));
            published.store(i + 1, Ordering::Release);
            if !i.is_multiple_of(3) {
                continue;
            }
            let levels = sorted.levels(&events, i + 1, &published);
            let mut held: Vec<u32> = levels.runs().flat_map(|run| run.positions.iter().copied()).collect();
            held.sort_unstable();
            assert!(held.into_iter().eq(0..=i));
            let room = (0..LEVELS as u32 - 1).map(|level| 4 << level);
            let sizes = levels.runs.iter().map(|run| run.as_ref().map_or(0, |run| run.len()));
            assert!(sizes.zip(room).all(|(size, room)| size <= room));
        }
    }
}
