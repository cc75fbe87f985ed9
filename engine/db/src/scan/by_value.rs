//! The fallback for AVET ranges of an attribute that is not in AVET: its AEVT range, sorted by value.

use std::cmp::Ordering;
use std::ops::Bound;

use super::fill;
use crate::datoms::compact_sort::CompactSort;
use crate::datoms::datom::{Datom, DatomRef};
use crate::datoms::id::{AttrId, EntityId, T};
use crate::datoms::order::Index;
use crate::datoms::range::{Columns, PackedBatch, Range};
use crate::novelty::SeekKey;

/// Materialised rows in AVET order. O(n log n) in the attribute's datoms, memory O(rows in range).
#[derive(Default)]
pub(crate) struct ByValue {
    rows: Vec<Datom>,
    at: usize,
}

impl ByValue {
    /// Adds the rows of an AEVT batch of attribute `a` that are within the AVET range `range`.
    pub(crate) fn take(&mut self, a: AttrId, range: &Range, batch: &PackedBatch) {
        for i in 0..batch.rows {
            let (e, t) = (EntityId(batch.e[i]), T(batch.t[i]));
            let row = DatomRef { e, a, v: batch.v.get(i), t, added: batch.added[i] };
            if contains(range, &row) {
                self.rows.push(row.to_datom());
            }
        }
    }

    pub(crate) fn sort(&mut self) {
        self.rows.compact().sort_unstable_by(|x, y| Index::Avet.cmp(&x.as_ref(), &y.as_ref()));
    }

    pub(crate) fn fill(&mut self, columns: Columns, batch: &mut PackedBatch) {
        while let Some(datom) = self.rows.get(self.at)
            && !fill::is_full(batch)
        {
            fill::row(batch, columns, &datom.as_ref());
            self.at += 1;
        }
    }
}

/// True if `row` is within `range`.
pub(crate) fn contains(range: &Range, row: &DatomRef<'_>) -> bool {
    let order = |key| SeekKey::of(key).cmp_row(range.index, row);
    let after_start = match &range.start {
        Bound::Unbounded => true,
        Bound::Included(key) => order(key) != Ordering::Less,
        Bound::Excluded(key) => order(key) == Ordering::Greater,
    };
    after_start
        && match &range.end {
            Bound::Unbounded => true,
            Bound::Included(key) => order(key) != Ordering::Greater,
            Bound::Excluded(key) => order(key) == Ordering::Less,
        }
}
