//! A bounded, lock-free cache of verdicts by entity id, which the threads of one read share.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use annals_db::EntityId;
use annals_edn::Error;

use crate::batches::radix_sort;

/// 2^64 divided by the golden ratio, which spreads ids of any stride over the table.
const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;
/// The number of consecutive slots in which an entity may be stored.
const WAYS: usize = 4;
/// The size of the table that a point read uses, which needs no allocation.
const FEW_SLOTS: usize = 8;
/// The least and the greatest size of the table that the first larger batch allocates.
const SLOTS: (usize, usize) = (512, 1 << 14);

/// Each slot is 0, or `entity << 2 | 2 | verdict`. A verdict never changes, so the order of accesses does not matter.
#[derive(Default)]
pub(crate) struct Memo {
    few: [AtomicU64; FEW_SLOTS],
    many: OnceLock<Box<[AtomicU64]>>,
}

impl Memo {
    /// The verdict for `e`, from `decide` unless it is remembered.
    pub(crate) fn verdict(
        &self,
        e: u64,
        decide: impl FnOnce() -> Result<bool, Error>,
    ) -> Result<bool, Error> {
        let table = self.table(1);
        if let Some(verdict) = get(table, e) {
            return Ok(verdict);
        }
        decide().inspect(|verdict| put(table, e, *verdict))
    }

    /// The verdicts for `entities`. `decide` receives those that are not remembered, distinct and ascending.
    pub(crate) fn verdicts(
        &self,
        entities: &[u64],
        decide: impl FnOnce(&[u64]) -> Result<Vec<bool>, Error>,
    ) -> Result<Vec<bool>, Error> {
        let table = self.table(entities.len());
        // Most entities are in their first slot, and this loop over them has no branches.
        let (mut verdicts, mut differences) = (vec![false; entities.len()], 0);
        for (verdict, e) in verdicts.iter_mut().zip(entities) {
            let word = slot(table, *e, 0).load(Ordering::Relaxed);
            differences |= (word >> 2 ^ e) | (!word & 2);
            *verdict = word & 1 == 1;
        }
        let mut missing = Vec::new();
        if differences != 0 {
            for (row, (verdict, e)) in verdicts.iter_mut().zip(entities).enumerate() {
                match get(table, *e) {
                    Some(known) => *verdict = known,
                    None => missing.push(row),
                }
            }
        }
        if missing.is_empty() {
            return Ok(verdicts);
        }
        let (distinct, of_row) = radix_sort::distinct(missing.iter().map(|row| entities[*row]).collect());
        let decided = decide(&distinct)?;
        distinct.iter().zip(&decided).for_each(|(e, verdict)| put(table, *e, *verdict));
        for (at, row) in missing.into_iter().enumerate() {
            verdicts[row] = decided[of_row.as_ref().map_or(at, |of_row| of_row[at] as usize)];
        }
        Ok(verdicts)
    }

    fn table(&self, entities: usize) -> &[AtomicU64] {
        if entities <= WAYS {
            return self.many.get().map_or(&self.few, |many| many);
        }
        let slots = (entities * 8).next_power_of_two().clamp(SLOTS.0, SLOTS.1);
        self.many.get_or_init(|| (0..slots).map(|_| AtomicU64::new(0)).collect())
    }
}

/// The slot of `e` for one way. The length of `table` is a power of two.
#[inline]
fn slot(table: &[AtomicU64], e: u64, way: usize) -> &AtomicU64 {
    let first = e.wrapping_mul(MULTIPLIER) >> (u64::BITS - table.len().trailing_zeros());
    &table[(first as usize + way) & (table.len() - 1)]
}

#[inline]
fn get(table: &[AtomicU64], e: u64) -> Option<bool> {
    for way in 0..WAYS {
        match slot(table, e, way).load(Ordering::Relaxed) {
            0 => break,
            word if word >> 2 == e => return Some(word & 1 == 1),
            _ => {}
        }
    }
    None
}

fn put(table: &[AtomicU64], e: u64, verdict: bool) {
    if e <= EntityId::MAX.0 {
        let free = (0..WAYS).find(|way| slot(table, e, *way).load(Ordering::Relaxed) == 0);
        slot(table, e, free.unwrap_or(0)).store(e << 2 | 2 | u64::from(verdict), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verdicts_stay_right_when_entries_are_evicted() {
        let (memo, truth) = (Memo::default(), |e: &u64| e.is_multiple_of(3));
        for round in 0..4 {
            let entities: Vec<u64> = (0..50_000).map(|i| ((i * 7919) % 40_000) | (round << 62)).collect();
            for batch in entities.chunks(100) {
                let found = memo.verdicts(batch, |asked| Ok(asked.iter().map(truth).collect())).unwrap();
                assert_eq!(found, batch.iter().map(truth).collect::<Vec<_>>());
            }
        }
        assert!(memo.verdict(3, || Ok(true)).unwrap());
        assert!(memo.verdict(3, || panic!("the verdict is remembered")).unwrap());
    }
}
