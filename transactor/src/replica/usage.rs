//! The memory that the committed databases use, measured against the member's budget.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::committed::DatabaseSlot;
use crate::config::MemoryBudget;
use crate::engine::Engine;

/// The budget of a member, and the number of datoms in the novelty of all its databases.
#[derive(Default)]
pub(crate) struct MemoryUsage {
    pub(crate) budget: MemoryBudget,
    datoms: AtomicU64,
}

impl MemoryUsage {
    pub(super) fn new(budget: MemoryBudget) -> Self {
        Self { budget, datoms: AtomicU64::new(0) }
    }

    /// Records that the novelty of one database has changed from `before` to `after` datoms.
    pub(super) fn changed(&self, before: u64, after: u64) {
        // Only the replica writes the count, under its lock.
        let datoms = self.datoms.load(Ordering::Relaxed);
        self.datoms.store((datoms + after).saturating_sub(before), Ordering::Relaxed);
    }

    /// Recounts the datoms after a change of roots, and trims the feed buffers to the budget. O(databases).
    pub(super) fn recount<E: Engine>(&self, engine: &E, slots: &[Arc<DatabaseSlot<E>>]) {
        let datoms = slots.iter().map(|slot| engine.novelty_datoms(&slot.tip().value)).sum();
        self.datoms.store(datoms, Ordering::Relaxed);
        let covered: Vec<u64> = slots.iter().map(|slot| slot.ring().covered_bytes()).collect();
        let share = fair_share(covered, self.budget.feed_bytes);
        slots.iter().for_each(|slot| slot.ring().keep_covered(share));
    }

    /// The amount of novelty that the datoms count as, if their encoding is smaller.
    pub(super) fn least_novelty_bytes(&self) -> u64 {
        self.datoms.load(Ordering::Relaxed) * self.budget.datom_bytes
    }
}

/// The highest cap on each of `sizes` that keeps their sum within `total`.
fn fair_share(mut sizes: Vec<u64>, mut total: u64) -> u64 {
    sizes.sort_unstable();
    for (position, size) in sizes.iter().enumerate() {
        let share = total / (sizes.len() - position) as u64;
        if *size > share {
            return share;
        }
        total -= size;
    }
    u64::MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_feed_buffers_share_what_the_small_ones_leave() {
        assert_eq!(fair_share(vec![500, 0, 10, 70, 0], 100), 45);
        assert_eq!(fair_share(vec![60, 40], 100), u64::MAX);
        assert_eq!(fair_share(vec![64; 1000], 2000), 2);
    }
}
