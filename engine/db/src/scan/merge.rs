//! The general merge of all sorted sources, which emits consecutive rows in bulk.
//!
//! The source with the smallest head emits all its rows up to the head of the next source at once. Only facts that
//! occur in several sources are resolved individually. The sources are kept sorted by their heads, so a step costs one
//! or two comparisons rather than one per source.

use std::cmp::Ordering;

use smallvec::SmallVec;

use super::cursor::Cursor;
use super::fill;
use crate::Result;
use crate::attribute_columns::{FactHistory, Window};
use crate::datoms::datom::DatomRef;
use crate::datoms::id::T;
use crate::datoms::order::Index;
use crate::datoms::range::{Columns, PackedBatch};

/// A merge of the sources of one index, each positioned at its next row.
pub(crate) struct Merge {
    index: Index,
    window: Window,
    cursors: Vec<Cursor>,
    /// the sources that have rows left, sorted by head; any others have yet to be loaded and inserted
    order: SmallVec<usize, 8>,
    unplaced: SmallVec<usize, 8>,
}

impl Merge {
    pub(crate) fn new(index: Index, window: Window, cursors: Vec<Cursor>) -> Merge {
        let unplaced = (0..cursors.len()).collect();
        Merge { index, window, cursors, order: SmallVec::new(), unplaced }
    }

    /// Emits rows until the batch is full or the sources are exhausted.
    pub(crate) fn fill(&mut self, columns: Columns, batch: &mut PackedBatch) -> Result<()> {
        while !fill::is_full(batch) {
            self.place()?;
            if self.order.is_empty() {
                return Ok(());
            }
            let ties = self.ties();
            if ties > 1 || self.window.careful {
                self.fact(ties, columns, batch);
            } else {
                self.stretch(columns, batch)?;
            }
        }
        Ok(())
    }

    /// Loads the sources that advanced and reinserts them by head, dropping exhausted ones.
    fn place(&mut self) -> Result<()> {
        while let Some(moved) = self.unplaced.last().copied() {
            self.cursors[moved].load()?;
            self.unplaced.pop();
            let Some(head) = self.cursors[moved].head() else { continue };
            let before = |&&other: &&usize| self.cmp_head(other, &head) == Ordering::Less;
            let place = self.order.iter().take_while(before).count();
            self.order.insert(place, moved);
        }
        Ok(())
    }

    fn cmp_head(&self, cursor: usize, row: &DatomRef<'_>) -> Ordering {
        let head = self.cursors[cursor].head().expect("a placed source has a head");
        self.index.cmp_eav(&head, row)
    }

    /// The number of sources whose head is the smallest fact.
    fn ties(&self) -> usize {
        let [least, others @ ..] = &self.order[..] else { return 0 };
        let Some(head) = self.cursors[*least].head().filter(|_| !others.is_empty()) else { return 1 };
        1 + others.iter().take_while(|&&other| self.cmp_head(other, &head) == Ordering::Equal).count()
    }

    fn stretch(&mut self, columns: Columns, batch: &mut PackedBatch) -> Result<()> {
        let least = self.order.remove(0);
        self.unplaced.push(least);
        let Some(&next) = self.order.first() else {
            return self.cursors[least].emit(None, columns, &self.window, batch);
        };
        let [cursor, next] = self.cursors.get_disjoint_mut([least, next]).expect("two different sources");
        cursor.emit(next.head().as_ref(), columns, &self.window, batch)
    }

    /// Resolves and emits the fact at the head of the first `ties` sources, and advances past it.
    fn fact(&mut self, ties: usize, columns: Columns, batch: &mut PackedBatch) {
        let mut marks = FactHistory::new();
        let mut passed: SmallVec<usize, 8> = SmallVec::new();
        passed.extend(self.order[..ties].iter().map(|&at| self.cursors[at].peek_fact(&mut marks)));
        self.window.net(&mut marks);
        let head = self.cursors[self.order[0]].head().expect("a placed source has a head");
        for mark in &marks {
            fill::row(batch, columns, &DatomRef { t: T(mark.t), added: mark.added, ..head });
        }
        self.unplaced.extend(self.order.drain(..ties));
        for (&at, rows) in self.unplaced.iter().zip(passed) {
            self.cursors[at].advance(rows);
        }
    }
}
