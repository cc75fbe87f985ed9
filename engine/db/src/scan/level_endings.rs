//! Finds the facts that are current in older levels but retracted in a newer one, leaf by leaf as a scan advances.

use std::ops::Range as Rows;

use crate::Result;
use crate::attribute_columns::{EndedFacts, RowOrder, RowPlace};
use crate::datoms::range::{PackedBatch, Range};
use crate::datoms::value::ValueType;
use crate::segment::{ReadAhead, Tree};

/// Facts that every source has passed are dropped once there are this many.
const MOST_PASSED: usize = 1 << 16;

/// The ended facts of one attribute in one history tree.
pub(crate) struct LevelEndings {
    tree: Tree,
    range: Range,
    /// leaves not yet read
    leaves: Rows<usize>,
    ahead: ReadAhead,
    /// only facts retracted at or before this t count
    hi: u64,
    ty: Option<ValueType>,
    read: EndedFacts,
    /// for each source, the first ended fact that can match one of its remaining rows
    next: Vec<usize>,
}

impl LevelEndings {
    pub(crate) fn new(
        tree: &Tree,
        range: &Range,
        hi: u64,
        ty: Option<ValueType>,
        sources: usize,
        is_complete: bool,
    ) -> LevelEndings {
        let (leaves, next) = (tree.leaf_range(range), vec![0; sources]);
        let (tree, range, ahead) = (tree.clone(), range.clone(), ReadAhead::new(is_complete, leaves.start));
        LevelEndings { tree, range, leaves, ahead, hi, ty, read: EndedFacts::new(ty), next }
    }

    /// Removes the rows that this level retracts from the next batch of `source`.
    pub(crate) fn take_out(&mut self, order: RowOrder, source: usize, batch: &mut PackedBatch) -> Result<()> {
        let Some(row) = batch.rows.checked_sub(1).filter(|_| self.next[source] != usize::MAX) else {
            return Ok(());
        };
        while !self.leaves.is_empty()
            && self
                .read
                .last()
                .is_none_or(|last| order.cmp(last, RowPlace { e: &batch.e, v: &batch.v, row }).is_le())
        {
            self.read_leaf()?;
        }
        self.read.take_out(order, &mut self.next[source], batch);
        self.drop_passed();
        Ok(())
    }

    /// Marks `source` as needing no further retractions from this level.
    pub(crate) fn end(&mut self, source: usize) {
        self.next[source] = usize::MAX;
    }

    fn read_leaf(&mut self) -> Result<()> {
        let Some(at) = self.leaves.next() else { return Ok(()) };
        let leaf = self.tree.next_leaf(&mut self.ahead, at..self.leaves.end)?;
        for row in leaf.rows(&self.range) {
            let ended = leaf.ended(row).filter(|ended| ended.0 <= self.hi);
            ended
                .into_iter()
                .for_each(|t| self.read.push_with(leaf.e(row).0, |values| leaf.v_into(row, values), t.0));
        }
        Ok(())
    }

    fn drop_passed(&mut self) {
        let passed = self.next.iter().copied().min().unwrap_or(0).min(self.read.len());
        if passed > MOST_PASSED {
            self.read = self.read.from(passed, self.ty);
            self.next.iter_mut().filter(|next| **next != usize::MAX).for_each(|next| *next -= passed);
        }
    }
}
