//! The memory that the committed databases use, measured against the member's budget.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use super::committed::DatabaseSlot;
use super::ledger::Ledger;
use crate::config::MemoryBudget;
use crate::engine::Engine;

/// The maximum number of adoptions whose transactions the feed buffers retain.
const MAX_COVERED: usize = 1 << 16;

/// The budget of a member, and the novelty of its databases.
pub(crate) struct MemoryUsage {
    pub(crate) budget: MemoryBudget,
    ledger: Mutex<Ledger>,
}

impl MemoryUsage {
    pub(super) fn new(budget: MemoryBudget) -> Self {
        Self { budget, ledger: Mutex::new(Ledger::new(budget)) }
    }

    /// Locks the accounts of novelty. Only the replica changes them.
    pub(crate) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().expect("the ledger lock is not poisoned")
    }
}

/// The transactions that feed buffers retain although roots cover them, in the order in which they were covered.
pub(super) struct CoveredFrames<E: Engine> {
    /// A database, the t of its root, and the size of the frames that this root was the first to cover.
    adoptions: VecDeque<(Weak<DatabaseSlot<E>>, u64, u64)>,
    bytes: u64,
}

impl<E: Engine> Default for CoveredFrames<E> {
    fn default() -> Self {
        Self { adoptions: VecDeque::new(), bytes: 0 }
    }
}

impl<E: Engine> CoveredFrames<E> {
    /// Records that a root covers `bytes` more of `slot`, up to `t`, and evicts the oldest frames beyond `budget`.
    pub(super) fn add(&mut self, slot: &Arc<DatabaseSlot<E>>, t: u64, bytes: u64, budget: u64) {
        self.adoptions.push_back((Arc::downgrade(slot), t, bytes));
        self.bytes += bytes;
        while self.bytes > budget || self.adoptions.len() > MAX_COVERED {
            let Some((slot, t, bytes)) = self.adoptions.pop_front() else { return };
            let kept = if self.bytes > budget { bytes.saturating_sub(self.bytes - budget) } else { 0 };
            if let Some(slot) = slot.upgrade() {
                slot.ring().evict(t, kept);
            }
            self.bytes -= bytes - kept;
            if kept > 0 {
                self.adoptions.push_front((slot, t, kept));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use annals_db::{Incarnation, Options};
    use bytes::Bytes;

    use super::super::committed::Tip;
    use super::super::ring::RingFrame;
    use super::*;
    use crate::engine::testing::{Sum, Sums};

    #[test]
    fn feed_buffers_retain_the_most_recently_covered_frames_within_the_budget() {
        let mut covered = CoveredFrames::<Sums>::default();
        let cover = |id| {
            let lineage = annals_db::Lineage::default();
            let tip = Tip { value: Sum::default(), t: 4, lineage, instant: 0, root: None };
            let slot = Arc::new(DatabaseSlot::new(Incarnation(id), String::new(), Options::default(), tip));
            for t in 1..=4 {
                let body = Bytes::from_static(&[0; 10]);
                slot.ring().push(RingFrame {
                    t,
                    prev_lineage: lineage,
                    lineage,
                    encoded: body.clone(),
                    body,
                });
            }
            slot.ring().cover(3);
            covered.add(&slot, 3, 30, 50);
            slot
        };
        let slots = [1, 2, 3].map(cover);
        assert_eq!(slots.map(|slot| slot.ring().bytes()), [10, 30, 40]);
    }
}
