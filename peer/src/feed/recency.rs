//! The loaded databases in the order of their last use.
//!
//! Readers only stamp a database with the clock of the catalog. Its place in this order is corrected when it comes up
//! for eviction, so a lookup takes no additional lock.

use std::collections::{BTreeSet, HashMap};

use annals_db::Incarnation;

#[derive(Default)]
pub(super) struct Recency {
    order: BTreeSet<(u64, Incarnation)>,
    stamps: HashMap<Incarnation, u64>,
}

impl Recency {
    pub(super) fn count(&self) -> usize {
        self.stamps.len()
    }

    pub(super) fn oldest(&self) -> Option<(u64, Incarnation)> {
        self.order.first().copied()
    }

    pub(super) fn set(&mut self, id: Incarnation, stamp: u64) {
        self.remove(id);
        self.stamps.insert(id, stamp);
        self.order.insert((stamp, id));
    }

    pub(super) fn remove(&mut self, id: Incarnation) {
        if let Some(stamp) = self.stamps.remove(&id) {
            self.order.remove(&(stamp, id));
        }
    }
}
