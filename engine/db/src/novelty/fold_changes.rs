//! The events of a folded attribute that are newer than its fold.
//!
//! They are kept in one short run, which readers apply to the fold, so that a write does not invalidate it. Readers
//! extend the run to their basis and share the result.
//!
//! A fold cannot be updated in place, because older values share it, and an insertion would move half of its rows.

use std::sync::Arc;

use arc_swap::ArcSwap;

use super::{LayerView, SortedRun};
use crate::datoms::order::Index;

/// The changes to one attribute since it was folded, in one index.
#[derive(Debug)]
pub(crate) struct FoldChanges {
    index: Index,
    a: u32,
    collected: ArcSwap<Collected>,
}

/// The changes up to one transaction.
#[derive(Debug)]
pub(crate) struct Collected {
    /// the last t that was examined
    t: u64,
    /// `None` if the attribute has not changed; never longer than a tail
    pub(crate) run: Option<Arc<SortedRun>>,
    /// later changes did not fit
    is_full: bool,
}

impl FoldChanges {
    /// No changes to a fold of `a` as of `t`.
    pub(crate) fn new(index: Index, a: u32, t: u64) -> FoldChanges {
        FoldChanges { index, a, collected: ArcSwap::from_pointee(Collected { t, run: None, is_full: false }) }
    }

    /// The changes up to `t` at least, which must be visible in `held`. `None` if they are too many, or if some of them
    /// are older than the layer.
    pub(crate) fn upto(&self, held: &LayerView, t: u64) -> Option<arc_swap::Guard<Arc<Collected>>> {
        let known = self.collected.load();
        if known.t >= t {
            return Some(known);
        }
        if known.is_full || known.t < held.layer.t_offset {
            return None;
        }
        // A concurrent reader may replace this with an older state, which the next reader extends again.
        let extended = Arc::new(self.extended(&known, held, t));
        self.collected.store(extended.clone());
        (!extended.is_full).then(|| arc_swap::Guard::from_inner(extended))
    }

    fn extended(&self, known: &Collected, held: &LayerView, t: u64) -> Collected {
        let (layer, events) = (&held.layer, held.layer.events());
        let new = layer.end_at(known.t)..layer.end_at(t);
        let room = layer.tuning.tail - known.run.as_ref().map_or(0, |run| run.len());
        let positions: Vec<u32> = if new.len() <= layer.tuning.tail / 8 {
            // This is cheaper than having them sorted.
            new.filter(|at| events[*at as usize].a() == self.a).collect()
        } else {
            let levels = layer.sorted_runs(self.index, held.end);
            let recent = levels.runs().filter(|run| layer.t_offset + u64::from(run.t_max) > known.t);
            let positions = recent.flat_map(|run| &run.positions[run.rows_of(events, self.a)]).copied();
            positions.filter(|at| new.contains(at)).take(room + 1).collect()
        };
        if positions.len() > room {
            return Collected { t: known.t, run: known.run.clone(), is_full: true };
        }
        if positions.is_empty() {
            return Collected { t, run: known.run.clone(), is_full: false };
        }
        let mut run = SortedRun::sorted(events, self.index, positions);
        if let Some(older) = &known.run {
            run = SortedRun::merged(events, older, &run);
        }
        Collected { t, run: Some(Arc::new(run)), is_full: false }
    }
}
