//! Interleaves the trees of one attribute, one batch at a time. Novelty is applied afterwards ([`super::patch`]).
//!
//! A tree cannot know that a newer level has retracted one of its facts. The closed intervals of newer levels are
//! therefore removed from each source's batch first. The remaining rows are disjoint, and are ordered by comparing
//! dense columns.
//!
//! Sources alternate row by row when much of the data is in a newer level, or when a view of the past reads both the
//! current and the history trees. A row then costs one or two comparisons, whereas the general merge ([`super::merge`])
//! needs a search.

use std::ops::Range;

use smallvec::SmallVec;

use super::cursor::Cursor;
use super::fill;
use super::level_endings::LevelEndings;
use super::patch::{ScannedAttribute, copy_rows};
use crate::Result;
use crate::attribute_columns::{RowOrder, RowPlace, Window};
use crate::datoms::compact_sort::CompactSort;
use crate::datoms::id::AttrId;
use crate::datoms::range::{BATCH_ROWS, Columns, PackedBatch};

/// Interleaves the sources of one attribute.
pub(super) struct Weave {
    a: AttrId,
    order: RowOrder,
    window: Window,
    strands: Vec<SourceRows>,
    /// the facts of older levels that newer levels have retracted
    level_endings: Vec<LevelEndings>,
}

/// Consecutive rows of one source.
struct RowRange {
    source: usize,
    rows: Range<usize>,
}

/// One source and its buffered rows.
struct SourceRows {
    /// the source's index in [`LevelEndings`]
    number: usize,
    cursor: Cursor,
    batch: PackedBatch,
    at: usize,
}

impl SourceRows {
    fn head(&self) -> RowPlace<'_> {
        RowPlace { e: &self.batch.e, v: &self.batch.v, row: self.at }
    }
}

impl Weave {
    pub(super) fn new(attribute: ScannedAttribute, mut cursors: Vec<Cursor>) -> Weave {
        let (ScannedAttribute { a, ty, order, window }, sources) = (attribute, cursors.len());
        let level_endings =
            cursors.iter_mut().filter_map(|cursor| cursor.take_endings(ty, sources)).collect();
        let strand = |(number, cursor)| SourceRows { number, cursor, batch: PackedBatch::of_type(ty), at: 0 };
        let strands = cursors.into_iter().enumerate().map(strand).collect();
        Weave { a, order, window, strands, level_endings }
    }

    /// The columns to read from each source.
    fn wanted(&self, columns: Columns) -> Columns {
        let wanted = columns.with(Columns::E);
        let wanted = if self.order == RowOrder::Entity { wanted } else { wanted.with(Columns::V) };
        if self.level_endings.is_empty() { wanted } else { wanted.with(Columns::T) }
    }

    /// Emits rows until the batch is full or the sources are exhausted. A later call may not request more columns.
    pub(super) fn fill(&mut self, columns: Columns, batch: &mut PackedBatch) -> Result<()> {
        while !fill::is_full(batch) {
            for strand in 0..self.strands.len() {
                self.refill(strand, columns)?;
            }
            self.strands.retain(|strand| strand.at < strand.batch.rows);
            if self.strands.is_empty() {
                return Ok(());
            }
            for RowRange { source, rows } in self.choose(BATCH_ROWS - batch.rows) {
                copy_rows(&self.strands[source].batch, rows, self.a, columns, batch);
            }
        }
        Ok(())
    }

    /// Refills the buffer of a source that has emitted all its rows. It stays empty if the source is exhausted.
    fn refill(&mut self, strand: usize, columns: Columns) -> Result<()> {
        let (wanted, order) = (self.wanted(columns), self.order);
        let SourceRows { number, cursor, batch, at } = &mut self.strands[strand];
        while *at == batch.rows {
            batch.drop_all();
            *at = 0;
            cursor.load()?;
            if cursor.head().is_none() {
                self.level_endings.iter_mut().for_each(|endings| endings.end(*number));
                return Ok(());
            }
            cursor.emit(None, wanted, &self.window, batch)?;
            for endings in &mut self.level_endings {
                endings.take_out(order, *number, batch)?;
            }
        }
        Ok(())
    }

    /// Selects the next row ranges, at most `room` rows in total. Stops when a source's buffer runs out, because the
    /// source may have more rows.
    fn choose(&mut self, room: usize) -> Vec<RowRange> {
        let mut chosen = Vec::new();
        if let [strand] = &mut self.strands[..] {
            let end = strand.batch.rows.min(strand.at + room);
            chosen.push(RowRange { source: 0, rows: strand.at..end });
            strand.at = end;
            return chosen;
        }
        let mut order: SmallVec<usize, 8> = (0..self.strands.len()).collect();
        order.compact().sort_by(|x, y| self.order.cmp(self.strands[*x].head(), self.strands[*y].head()));
        let mut left = room;
        while left > 0 {
            let (least, next) = (order[0], order[1]);
            let [strand, other] =
                self.strands.get_disjoint_mut([least, next]).expect("two different sources");
            // Take rows from the smallest source, up to the head of the next one.
            let most = strand.batch.rows.min(strand.at + left);
            let end = self.order.before(strand.head(), most, other.head());
            if end > strand.at {
                chosen.push(RowRange { source: least, rows: strand.at..end });
                left -= end - strand.at;
                strand.at = end;
            }
            if strand.at < most && self.order.cmp(strand.head(), other.head()).is_eq() {
                // A duplicate: the row is in both the bootstrap and a tree.
                strand.at += 1;
            }
            if strand.at == strand.batch.rows {
                break;
            }
            self.settle(&mut order);
        }
        chosen
    }

    /// Moves the first source in `order` to its sorted position.
    fn settle(&self, order: &mut [usize]) {
        let head = self.strands[order[0]].head();
        let mut at = 0;
        while at + 1 < order.len() && self.order.cmp(self.strands[order[at + 1]].head(), head).is_lt() {
            order.swap(at, at + 1);
            at += 1;
        }
    }
}
