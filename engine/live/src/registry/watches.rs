//! The read sets of all slices, and the recent datoms against which a new read set is checked.

use std::collections::{BTreeMap, VecDeque};

use annals_db::reads::ReadSet;
use annals_db::{Datom, T};
use slab::Slab;

use super::ViewId;
use super::changes::MAX_DATOMS;
use super::index::Index;

/// The maximum number of pairs of a new read set and a recent datom that one evaluation checks.
const MAX_CHECKS: usize = 1 << 20;

/// The read sets by slot number.
#[derive(Default)]
pub(super) struct Watches {
    slots: Slab<Watch>,
    index: Index,
}

/// The read set of one slice.
pub(super) struct Watch {
    pub(super) view: ViewId,
    /// the first id of the slice's window
    pub(super) start: u64,
    reads: ReadSet,
}

impl Watches {
    /// Adds a slice that has read nothing, and returns its slot.
    pub(super) fn add(&mut self, view: ViewId, start: u64) -> usize {
        self.slots.insert(Watch { view, start, reads: ReadSet::default() })
    }

    pub(super) fn set(&mut self, slot: usize, reads: ReadSet) {
        self.index.replace(slot, &self.slots[slot].reads, &reads);
        self.slots[slot].reads = reads;
    }

    pub(super) fn remove(&mut self, slot: usize) {
        self.set(slot, ReadSet::default());
        self.slots.remove(slot);
    }

    /// Calls `visit` for each slice that has read `datom`, possibly repeatedly.
    pub(super) fn each_hit(&self, datom: &Datom, mut visit: impl FnMut(&Watch)) {
        let datom = datom.as_ref();
        self.index.each_candidate(&datom, |slot| {
            let watch = &self.slots[slot];
            if watch.reads.contains(&datom) {
                visit(watch);
            }
        });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.slots.is_empty() && self.index.is_empty()
    }
}

/// The datoms that were committed since the oldest basis at which an evaluation is pending.
#[derive(Default)]
pub(super) struct RecentLog {
    /// the number of pending evaluations by basis
    pending: BTreeMap<T, usize>,
    datoms: VecDeque<Datom>,
    /// `datoms` is complete after this t
    complete_after: T,
}

impl RecentLog {
    /// Keeps the datoms after `basis`, which is the current one, until it is released.
    pub(super) fn hold(&mut self, basis: T) {
        *self.pending.entry(basis).or_default() += 1;
    }

    pub(super) fn release(&mut self, basis: T) {
        let count = self.pending.entry(basis).or_insert(1);
        *count -= 1;
        if *count == 0 {
            self.pending.remove(&basis);
            let oldest = self.pending.keys().next().copied().unwrap_or(T(u64::MAX));
            self.datoms.drain(..self.datoms.partition_point(|datom| datom.t <= oldest));
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty() && self.datoms.is_empty()
    }

    /// Adds the datoms up to `basis`.
    pub(super) fn extend(&mut self, datoms: Vec<Datom>, basis: T) {
        if self.datoms.len() + datoms.len() > MAX_DATOMS {
            (self.datoms, self.complete_after) = (VecDeque::new(), basis);
        } else if !self.pending.is_empty() {
            self.datoms.extend(datoms);
        }
    }

    /// A t after `basis` before which no datom is in `reads`, unless none is at all. `reads` is one of `peers` read
    /// sets that are checked together.
    pub(super) fn first_hit(&self, reads: &ReadSet, basis: T, peers: usize) -> Option<T> {
        let mut since = self.datoms.range(self.datoms.partition_point(|datom| datom.t <= basis)..);
        let checks = since.len().saturating_mul(peers).saturating_mul(1 + reads.regions().len() / 4);
        if basis < self.complete_after || checks > MAX_CHECKS {
            return Some(T(basis.0 + 1));
        }
        since.find(|datom| reads.contains(&datom.as_ref())).map(|datom| datom.t)
    }
}
