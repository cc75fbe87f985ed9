//! Reads a range in growing pieces, from either end.
//!
//! Sources can only be read forward, so the range is cut into pieces, each of which is an ordinary scan. A backward scan
//! takes the pieces from the end and reverses their rows. Cuts are found by position in each source, so a piece holds
//! a bounded number of stored rows however the values are distributed. All events of a fact are in the same piece.

mod cuts;

use std::ops::Bound;

use smallvec::SmallVec;

use super::tree::ScanHints;
use super::{RangePart, ViewScan, avet_parts};
use crate::Result;
use crate::datoms::order::Index;
use crate::datoms::range::{BATCH_ROWS, Columns, Direction, PackedBatch, Range};
use crate::segment::ReadAhead;
use crate::sources::Sources;

/// Each piece is this many times as large as the previous one.
const GROWTH: usize = 4;
/// The fewest rows per source in a piece.
const MIN_PIECE_ROWS: usize = 2;
/// The most rows per source in a piece of a backward scan, which holds a whole piece in memory.
const MAX_PIECE_ROWS: usize = 4 * BATCH_ROWS;
/// Pieces of long strings have fewer rows, for about this many bytes.
const MAX_PIECE_BYTES: usize = 4 << 20;

/// The visible rows of a range from one of its ends, in batches of growing size.
pub(crate) struct StepwiseScan<'a> {
    sources: &'a Sources,
    columns: Columns,
    direction: Direction,
    pub(crate) hints: ScanHints,
    /// for each tree; the scan of a piece reads ahead only within that piece
    ahead: Vec<ReadAhead>,
    /// the unread parts of the range; the last is read next
    parts: SmallVec<RangePart, 1>,
    /// the number of rows that each source may contribute to the next piece
    piece_rows: usize,
    /// forward: the piece being read
    open: Option<ViewScan<'a>>,
    /// backward: the unread batches of the current piece, in index order
    buffered: Vec<PackedBatch>,
}

impl<'a> StepwiseScan<'a> {
    pub(crate) fn new(
        sources: &'a Sources,
        range: &Range,
        columns: Columns,
        direction: Direction,
        first_rows: usize,
    ) -> StepwiseScan<'a> {
        let mut parts = match range.index {
            Index::Avet => avet_parts(sources, range),
            _ => SmallVec::from([RangePart::Merge(range.clone())]),
        };
        if direction == Direction::Forward {
            parts.reverse();
        }
        let piece_rows = first_rows.clamp(MIN_PIECE_ROWS, BATCH_ROWS);
        let (hints, ahead, open, buffered) = Default::default();
        StepwiseScan { sources, columns, direction, hints, ahead, parts, piece_rows, open, buffered }
    }

    /// Refills `batch` (cleared first) with at least one row; false at the end.
    pub(crate) fn next(&mut self, batch: &mut PackedBatch) -> Result<bool> {
        batch.drop_all();
        match self.direction {
            Direction::Forward => self.next_forward(batch),
            Direction::Backward => self.next_backward(batch),
        }
    }

    fn next_forward(&mut self, batch: &mut PackedBatch) -> Result<bool> {
        loop {
            if let Some(piece) = &mut self.open
                && piece.next(batch)?
            {
                return Ok(true);
            }
            self.open = self.open_piece()?;
            if self.open.is_none() {
                return Ok(false);
            }
        }
    }

    fn next_backward(&mut self, batch: &mut PackedBatch) -> Result<bool> {
        loop {
            if let Some(last) = self.buffered.pop() {
                *batch = last;
                batch.reverse();
                return Ok(true);
            }
            let Some(mut piece) = self.open_piece()? else { return Ok(false) };
            while piece.next(batch).inspect_err(|_| self.buffered.clear())? {
                self.buffered.push(batch.take());
            }
            let rows: usize = self.buffered.iter().map(|batch| batch.rows).sum();
            let bytes: usize = self.buffered.iter().map(|batch| batch.v.text_bytes()).sum();
            if let Some(fitting) = MAX_PIECE_BYTES.saturating_mul(rows).checked_div(bytes) {
                self.piece_rows = self.piece_rows.min(fitting).max(MIN_PIECE_ROWS);
            }
        }
    }

    /// Cuts the next piece off the unread parts and opens it; `None` at the end.
    fn open_piece(&mut self) -> Result<Option<ViewScan<'a>>> {
        let piece = match self.parts.pop() {
            None => return Ok(None),
            Some(RangePart::Merge(range)) => self.cut(range)?,
            // Every piece would read and sort the whole attribute.
            Some(RangePart::ByValue(_, range)) => range,
        };
        let mut scan = ViewScan::new(self.sources, &piece, self.columns);
        scan.hints = self.hints;
        Ok(Some(scan))
    }

    /// Returns the next piece of `range`, and keeps the rest as an unread part.
    fn cut(&mut self, range: Range) -> Result<Range> {
        let rows = self.piece_rows;
        if self.direction == Direction::Forward && rows >= BATCH_ROWS {
            return Ok(range);
        }
        self.piece_rows = MAX_PIECE_ROWS.min(rows * GROWTH);
        let cut = cuts::nearest(self.sources, &range, self.direction, rows, &mut self.ahead)?;
        let Some(key) = cut else { return Ok(range) };
        let Range { index, start, end } = range;
        let (included, excluded) = (Bound::Included(key.clone()), Bound::Excluded(key));
        let (piece, rest) = match self.direction {
            Direction::Forward => {
                (Range { index, start, end: included }, Range { index, start: excluded, end })
            }
            Direction::Backward => {
                (Range { index, start: included, end }, Range { index, start, end: excluded })
            }
        };
        self.parts.push(RangePart::Merge(rest));
        Ok(piece)
    }
}
