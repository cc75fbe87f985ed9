//! Reads ranges of a history view in any order.
//!
//! Every event is a row of such a view, so the sources need not be merged: each is copied in bulk, and those that
//! cannot have the wanted kind of event are not read. A range whose facts must be resolved individually is merged as usual.

use std::ops::Range as Rows;
use std::sync::Arc;

use smallvec::SmallVec;

use super::ranges_ahead::RangesAhead;
use super::run_cursor::RunCursor;
use super::transaction_table::{TableColumn, may_hold};
use super::{ViewScan, fill};
use crate::Result;
use crate::attribute_columns::{LayerWindow, Window};
use crate::datoms::id::{AttrId, T};
use crate::datoms::order::Index;
use crate::datoms::range::{BATCH_ROWS, Columns, PackedBatch, Range};
use crate::novelty::SortedRun;
use crate::segment::{Leaf, ReadAhead, Tree};
use crate::sources::Sources;

/// A batch ends after this many pieces, even if it is empty, so that the reader can stop.
const MAX_PIECES: usize = 1024;

/// The rows of some ranges, one range after the other.
pub(crate) struct EventScan<'a> {
    sources: &'a Sources,
    columns: Columns,
    /// if set, rows of the other kind may be skipped
    added: Option<bool>,
    /// the reader reads to the end
    pub(crate) is_complete: bool,
    ranges: std::vec::IntoIter<Range>,
    /// the number of ranges that have been opened
    opened: usize,
    ahead: RangesAhead<'a>,
    /// the range that is being read
    range: Range,
    window: Window,
    /// the unread parts of `range`; the last is read next
    parts: SmallVec<Part<'a>, 6>,
}

/// The rows of a range in one source. The intervals of a tree that began by `older` are asserted in another one.
enum Part<'a> {
    Leaves {
        tree: &'a Tree,
        leaves: Rows<usize>,
        ahead: ReadAhead,
        older: T,
    },
    Leaf {
        leaf: Arc<Leaf>,
        rows: Rows<usize>,
        older: T,
    },
    Run(RunCursor),
    /// all sources
    Merged(Box<ViewScan<'a>>),
}

impl Sources {
    /// True if no retraction of `a` is stored, so that its history has only the facts that still hold. Reads at most one
    /// leaf of each history tree.
    pub(crate) fn never_retracts(&self, a: AttrId) -> Result<bool> {
        for held in &self.layers {
            let retracts = |run: &Arc<SortedRun>| {
                let rows = if run.plain { 0..0 } else { run.rows_of(held.layer.events(), a.0) };
                run.retracted(rows.start, rows.end) > 0
            };
            if held.layer.sorted_runs(Index::Aevt, held.end).runs().any(retracts) {
                return Ok(false);
            }
        }
        for level in self.base().iter().flat_map(|base| base.levels.iter()) {
            let tree = level.history(Index::Aevt);
            let leaves = tree.leaf_range(&Range::attr(a));
            if leaves.len() > 1 || (leaves.len() == 1 && !tree.leaf(leaves.start)?.attr_rows(a).is_empty()) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

impl<'a> EventScan<'a> {
    pub(crate) fn new(
        sources: &'a Sources,
        ranges: Vec<Range>,
        added: Option<bool>,
        columns: Columns,
    ) -> Self {
        let (range, window, parts) = (Range::all(Index::Eavt), sources.window(), SmallVec::new());
        EventScan {
            sources,
            columns,
            added,
            is_complete: false,
            ranges: ranges.into_iter(),
            opened: 0,
            ahead: RangesAhead::new(sources),
            range,
            window,
            parts,
        }
    }

    /// Refills `batch`, which may stay empty; false at the end.
    pub(crate) fn next(&mut self, batch: &mut PackedBatch) -> Result<bool> {
        batch.drop_all();
        for _ in 0..MAX_PIECES {
            match self.parts.last_mut() {
                _ if fill::is_full(batch) => break,
                Some(Part::Merged(_)) if batch.rows > 0 => break,
                Some(Part::Merged(scan)) => match scan.next(batch)? {
                    true => break,
                    false => self.parts.clear(),
                },
                Some(_) => self.read_piece(batch)?,
                None => match self.ranges.next() {
                    Some(range) => {
                        self.open(range);
                        self.read_ahead();
                    }
                    None => return Ok(batch.rows > 0),
                },
            }
        }
        Ok(true)
    }

    /// Fetches the leaves of the next ranges together with those of the one that has just been opened.
    fn read_ahead(&mut self) {
        self.opened += 1;
        if self.is_complete {
            let ranges = self.ranges.as_slice().iter().map(|range| by_attribute(range.clone()).0);
            self.ahead.advance_where(
                self.opened - 1,
                || (self.opened..).zip(ranges),
                |tree, _, at, window| with_events(tree, at, window, self.added).is_some(),
            );
        }
    }

    fn open(&mut self, range: Range) {
        let (sources, (range, a)) = (self.sources, by_attribute(range));
        let window = sources.window_of(a);
        let is_sorted_on_read = range.index == Index::Avet && !a.is_some_and(|a| sources.avet_is_whole(a));
        let is_in_table =
            TableColumn::ALL.into_iter().any(|column| may_hold(&range, column, 1, sources.basis.0));
        let mut is_merged = !window.history || window.careful || is_sorted_on_read || is_in_table;
        for (number, held) in sources.layers.iter().enumerate() {
            let Some(span) = LayerWindow::of(&window, held).filter(|_| !is_merged) else { continue };
            let runs = held.layer.sorted_runs(range.index, held.end);
            let open = |run| RunCursor::open(&held.layer, run, span, &range, true);
            self.parts.extend(runs.runs().filter_map(open).map(Part::Run));
            // The bootstrap datoms are also in the trees.
            is_merged = number == 0 && !self.parts.is_empty();
        }
        if is_merged {
            self.parts.clear();
            let mut scan = Box::new(ViewScan::new(sources, &range, self.columns));
            scan.hints.is_complete = self.is_complete;
            return self.parts.push(Part::Merged(scan));
        }
        for (tree, older) in sources.trees_with_older(range.index, &window) {
            let leaves = tree.leaf_range(&range);
            let mut ahead = ReadAhead::new(self.is_complete, leaves.start);
            tree.read_ahead(&mut ahead, leaves.clone(), |at| with_events(tree, at, &window, self.added));
            self.parts.push(Part::Leaves { tree, leaves, ahead, older });
        }
        (self.range, self.window) = (range, window);
    }

    /// Reads from the last part, at most until the batch is full, and removes that part at its end.
    fn read_piece(&mut self, batch: &mut PackedBatch) -> Result<()> {
        let (window, kind, room) = (self.window, self.added, BATCH_ROWS - batch.rows);
        let is_wanted = |t: u64, added: bool| window.shows(t) && kind != Some(!added);
        match self.parts.last_mut() {
            Some(Part::Leaves { tree, leaves, ahead, older }) if leaves.start < leaves.end => {
                let (steps, position) = (leaves.clone(), |at| with_events(tree, at, &window, kind));
                if let Some(at) = leaves.next().and_then(position) {
                    let (leaf, older) =
                        (tree.leaf_after(at, || tree.read_ahead(ahead, steps, position))?, *older);
                    self.parts.push(Part::Leaf { rows: leaf.rows(&self.range), leaf, older });
                }
            }
            Some(Part::Leaf { leaf, rows, older }) if rows.start < rows.end => {
                let events_per_row = if leaf.is_history() && kind.is_none() { 2 } else { 1 };
                let piece = rows.start..rows.end.min(rows.start + room.div_ceil(events_per_row));
                rows.start = piece.end;
                let first_own = if leaf.is_history() && older.0 > 0 { older.0 + 1 } else { 0 };
                let is_own = |t: u64, added: bool| is_wanted(t, added) && (!added || t >= first_own);
                leaf.events_into(piece, is_own, self.columns, batch);
            }
            Some(Part::Run(part)) if part.at < part.end => {
                let piece = part.at..part.end.min(part.at + room);
                part.at = piece.end;
                let is_chosen = |row: &usize| {
                    kind != Some(part.run.is_retraction(*row))
                        && (part.clear || part.span.shows(part.event(*row)))
                };
                let chosen: SmallVec<u32, 16> =
                    piece.filter(is_chosen).map(|row| part.run.positions[row]).collect();
                fill::fill(batch, self.columns, part.layer.events(), part.layer.t_offset, &chosen);
            }
            _ => drop(self.parts.pop()),
        }
        Ok(())
    }
}

/// `range` and its attribute. If it has one, it moves from EAVT to AEVT, where the values of an attribute are contiguous.
fn by_attribute(mut range: Range) -> (Range, Option<AttrId>) {
    let a = range.attribute().filter(|_| range.index != Index::Eavt || range.entity_of_bounds().is_some());
    if a.is_some() && range.index == Index::Eavt {
        range.index = Index::Aevt;
    }
    (range, a)
}

/// Leaf `at`, if it may have events in `window`. With `added`, only those of that kind count.
fn with_events(tree: &Tree, at: usize, window: &Window, added: Option<bool>) -> Option<usize> {
    let span = tree.entries()[at].span;
    let overlaps = |least: T, most: T| least.0 <= window.hi && window.lo <= most.0;
    let asserts = added != Some(false) && overlaps(span.added_min, span.added_max);
    let retracts = added != Some(true) && span.ended_max.0 > 0;
    (asserts || (retracts && overlaps(span.ended_min, span.ended_max))).then_some(at)
}
