//! Interleaves several sources of one attribute, one batch at a time. Each source has already applied its own
//! retractions.
//!
//! A source cannot know that a newer source has retracted one of its facts. These retractions are the ended facts of
//! newer runs (see [`crate::attribute_columns::AttributeColumns`]), which are few and sorted, and the closed intervals
//! of newer levels. They are removed from each source's batch first. The remaining rows are disjoint, and are ordered
//! by comparing dense columns.
//!
//! Sources alternate row by row when a tenth of the data is in novelty, or when a view of the past reads both the
//! current and the history trees. A row then costs one or two comparisons, whereas the general merge ([`super::merge`])
//! needs a search.

use std::ops::Range;

use smallvec::SmallVec;

use super::cursor::Cursor;
use super::fill;
use super::level_endings::LevelEndings;
use crate::Result;
use crate::attribute_columns::{EndedFacts, RowOrder, RowPlace, Window};
use crate::datoms::range::{BATCH_ROWS, Columns, PackedBatch};
use crate::datoms::value::ValueType;

/// Interleaves the sources of one attribute.
pub(crate) struct Weave {
    order: RowOrder,
    window: Window,
    columns: Columns,
    strands: Vec<SourceRows>,
    ended: Ended,
}

/// The facts of older sources that newer sources have retracted.
pub(crate) struct Ended {
    /// by runs of novelty
    pub(crate) facts: EndedFacts,
    /// by newer levels
    pub(crate) level_endings: Vec<LevelEndings>,
}

impl Ended {
    fn is_empty(&self) -> bool {
        self.facts.is_empty() && self.level_endings.is_empty()
    }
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
    /// the first ended fact that can match a remaining row
    next_ended: usize,
}

impl SourceRows {
    fn head(&self) -> RowPlace<'_> {
        RowPlace { e: &self.batch.e, v: &self.batch.v, row: self.at }
    }
}

impl Weave {
    pub(crate) fn new(
        order: RowOrder,
        window: Window,
        columns: Columns,
        ty: Option<ValueType>,
        cursors: Vec<Cursor>,
        ended: Ended,
    ) -> Weave {
        let strand = |(number, cursor)| {
            let batch = PackedBatch::of_type(ty);
            SourceRows { number, cursor, batch, at: 0, next_ended: 0 }
        };
        let strands = cursors.into_iter().enumerate().map(strand).collect();
        Weave { order, window, columns, strands, ended }
    }

    /// The columns to read from each source.
    fn wanted(&self) -> Columns {
        let wanted = self.columns.with(Columns::E);
        let wanted = if self.order == RowOrder::Entity { wanted } else { wanted.with(Columns::V) };
        if self.ended.is_empty() { wanted } else { wanted.with(Columns::T) }
    }

    /// Emits rows until the batch is full or the sources are exhausted.
    pub(crate) fn fill(&mut self, batch: &mut PackedBatch) -> Result<()> {
        while !fill::is_full(batch) {
            for strand in 0..self.strands.len() {
                self.refill(strand)?;
            }
            self.strands.retain(|strand| strand.at < strand.batch.rows);
            if self.strands.is_empty() {
                return Ok(());
            }
            let chosen = self.choose(BATCH_ROWS - batch.rows);
            self.give_out(&chosen, batch);
        }
        Ok(())
    }

    /// Refills the buffer of a source that has emitted all its rows. It stays empty if the source is exhausted.
    fn refill(&mut self, strand: usize) -> Result<()> {
        let (wanted, order) = (self.wanted(), self.order);
        let SourceRows { number, cursor, batch, at, next_ended } = &mut self.strands[strand];
        while *at == batch.rows {
            batch.drop_all();
            *at = 0;
            cursor.load()?;
            if cursor.head().is_none() {
                self.ended.level_endings.iter_mut().for_each(|endings| endings.end(*number));
                return Ok(());
            }
            cursor.emit(None, wanted, &self.window, batch)?;
            self.ended.facts.take_out(order, next_ended, batch);
            for endings in &mut self.ended.level_endings {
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
        let mut order: SmallVec<[usize; 8]> = (0..self.strands.len()).collect();
        order.sort_by(|x, y| self.order.cmp(self.strands[*x].head(), self.strands[*y].head()));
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

    fn give_out(&self, chosen: &[RowRange], batch: &mut PackedBatch) {
        for RowRange { source, rows } in chosen {
            let from = &self.strands[*source].batch;
            batch.rows += rows.len();
            if self.columns.has(Columns::E) {
                batch.e.extend_from_slice(&from.e[rows.clone()]);
            }
            if self.columns.has(Columns::A) {
                batch.a.extend_from_slice(&from.a[rows.clone()]);
            }
            if self.columns.has(Columns::T) {
                batch.t.extend_from_slice(&from.t[rows.clone()]);
            }
            if self.columns.has(Columns::ADDED) {
                batch.added.resize(batch.added.len() + rows.len(), true);
            }
            if self.columns.has(Columns::V) {
                batch.v.extend_range(&from.v, rows.clone());
            }
        }
    }
}
