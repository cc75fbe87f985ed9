//! Ended facts: the facts of older sources that a run retracts, as columns.
//!
//! Novelty contains no redundant events. If a run's oldest event for a fact is a retraction, it ends a fact that is
//! visible in an older source; no other event in a run does. The facts visible in a view are therefore those visible in
//! each source, minus the ended facts of newer sources whose t is within the view.

use super::row_order::{RowOrder, RowPlace};
use crate::datoms::gallop::{gallop, search};
use crate::datoms::packed_column::PackedColumn;
use crate::datoms::range::{PackedBatch, PackedProbe};
use crate::datoms::value::ValueType;

/// Ended facts of one attribute from several runs, in index order.
#[derive(Debug)]
pub(crate) struct EndedFacts {
    e: Vec<u64>,
    v: PackedColumn,
    t: Vec<u64>,
}

impl EndedFacts {
    /// An empty set for values of type `ty`.
    pub(crate) fn new(ty: Option<ValueType>) -> EndedFacts {
        EndedFacts { e: Vec::new(), v: PackedColumn::of(ty), t: Vec::new() }
    }

    pub(crate) fn len(&self) -> usize {
        self.e.len()
    }

    /// The last fact.
    pub(crate) fn last(&self) -> Option<RowPlace<'_>> {
        Some(self.place(self.e.len().checked_sub(1)?))
    }

    /// A copy of the facts from index `first` on, whose values have type `ty`.
    pub(crate) fn from(&self, first: usize, ty: Option<ValueType>) -> EndedFacts {
        let mut v = PackedColumn::of(ty);
        v.extend_range(&self.v, first..self.e.len());
        EndedFacts { e: self.e[first..].to_vec(), v, t: self.t[first..].to_vec() }
    }

    /// Like [`EndedFacts::push`], for a value that is in a column: `append` copies it.
    pub(crate) fn push_with(&mut self, e: u64, append: impl FnOnce(&mut PackedColumn), t: u64) {
        self.e.push(e);
        append(&mut self.v);
        self.t.push(t);
    }

    fn place(&self, row: usize) -> RowPlace<'_> {
        RowPlace { e: &self.e, v: &self.v, row }
    }

    /// Removes the retracted rows from a source's next batch. `from` is the first ended fact that can still match, and
    /// is advanced.
    pub(crate) fn take_out(&self, order: RowOrder, from: &mut usize, batch: &mut PackedBatch) {
        let (mut ended, mut row) = (Vec::new(), 0);
        while *from < self.e.len() && row < batch.rows {
            let cmp = |row: usize| order.cmp(RowPlace { e: &batch.e, v: &batch.v, row }, self.place(*from));
            row = order.before(RowPlace { e: &batch.e, v: &batch.v, row }, batch.rows, self.place(*from));
            if row == batch.rows {
                break;
            }
            if cmp(row).is_eq() && batch.t[row] < self.t[*from] && ended.last() != Some(&(row as u32)) {
                ended.push(row as u32);
            }
            *from += 1;
        }
        if !ended.is_empty() {
            batch.drop_rows(&ended);
        }
    }

    /// Removes the retracted rows from a source's lookup result, in which the rows of each key are sorted. `keys` holds
    /// the key index of each ended fact.
    pub(crate) fn take_from(&self, keys: &[u32], probe: &mut PackedProbe) {
        let (by_entity, mut of_key, mut ended) = (probe.e.is_empty(), 0..0, Vec::new());
        for (at, &key) in keys.iter().enumerate() {
            if at == 0 || key != keys[at - 1] {
                // Key indexes ascend, except for a duplicate key that spans two leaves.
                let from = if at > 0 && key < keys[at - 1] { 0 } else { of_key.end };
                let start = gallop(from..probe.input.len(), |row| probe.input[row] < key);
                of_key = start..gallop(start..probe.input.len(), |row| probe.input[row] == key);
            }
            let cmp = |row: usize| match by_entity {
                true => probe.v.cmp_rows(row, &self.v, at),
                false => probe.e[row].cmp(&self.e[at]),
            };
            let first = search(of_key.clone(), |row| cmp(row).is_lt());
            let same = (first..of_key.end).take_while(|row| cmp(*row).is_eq());
            ended.extend(same.filter(|row| probe.t[*row] < self.t[at]).map(|row| row as u32));
        }
        ended.sort_unstable();
        ended.dedup();
        if !ended.is_empty() {
            probe.drop_rows(&ended);
        }
    }
}
