//! A tree as a sorted source: reads leaves in order, selects the rows that are visible in the window, and copies them
//! by column.

use std::ops::Range as Rows;
use std::sync::{Arc, OnceLock};

use smallvec::SmallVec;

use super::level_endings::LevelEndings;
use crate::Result;
use crate::attribute_columns::{FactEvent, FactHistory, Window};
use crate::datoms::datom::DatomRef;
use crate::datoms::gallop::gallop;
use crate::datoms::id::T;
use crate::datoms::range::{BATCH_ROWS, Columns, PackedBatch, Range};
use crate::datoms::value::{Value, ValueType};
use crate::segment::selection::Selection;
use crate::segment::zone::Zone;
use crate::segment::{Leaf, ReadAhead, Span, Tree};

/// The role of a tree's rows in a view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TreeRole {
    /// live datoms
    Current,
    /// closed intervals
    History,
    /// closed intervals of a newer level, which may retract facts that are live in an older level
    Closing,
}

/// What a scan knows about its reader.
#[derive(Clone, Copy, Default)]
pub(crate) struct ScanHints {
    /// the values that it needs; others may be skipped
    pub(crate) wanted: Option<Zone>,
    /// it reads to the end
    pub(crate) is_complete: bool,
}

impl ScanHints {
    pub(crate) const COMPLETE: ScanHints = ScanHints { wanted: None, is_complete: true };
}

/// A part of a tree.
pub(crate) struct TreeCursor {
    tree: Tree,
    role: TreeRole,
    window: Window,
    range: Range,
    hints: ScanHints,
    /// leaves not yet read
    leaves: Rows<usize>,
    ahead: ReadAhead,
    /// the loaded rows of the range, head first; no part is empty
    parts: SmallVec<LeafRows, 1>,
}

struct LeafRows {
    leaf: Arc<Leaf>,
    rows: Rows<usize>,
    /// every row is visible as stored
    clear: bool,
    /// the value of the first row, if it is a decimal and has been borrowed
    boxed: OnceLock<Value>,
}

impl LeafRows {
    fn skip_to(&mut self, row: usize) {
        if row != self.rows.start {
            self.rows.start = row;
            self.boxed.take();
        }
    }
}

/// Up to this many rows are tested for visibility individually instead of by column.
const FEW_ROWS: usize = 8;

impl TreeCursor {
    pub(crate) fn open(
        tree: &Tree,
        role: TreeRole,
        window: &Window,
        range: &Range,
        hints: ScanHints,
    ) -> Option<TreeCursor> {
        let leaves = tree.leaf_range(range);
        (!leaves.is_empty()).then(|| TreeCursor {
            tree: tree.clone(),
            role,
            window: *window,
            range: range.clone(),
            hints,
            ahead: ReadAhead::new(hints.is_complete, leaves.start),
            leaves,
            parts: SmallVec::new(),
        })
    }

    /// Takes the retractions that apply to older levels; the cursor no longer reports them. `sources` is the number of
    /// interleaved sources.
    pub(crate) fn take_endings(&mut self, ty: Option<ValueType>, sources: usize) -> Option<LevelEndings> {
        let ends = self.role == TreeRole::Closing;
        ends.then(|| {
            self.role = TreeRole::History;
            LevelEndings::new(&self.tree, &self.range, self.window.hi, ty, sources, self.hints.is_complete)
        })
    }

    fn is_history(&self) -> bool {
        self.role != TreeRole::Current
    }

    /// True if invisible rows cannot affect visible ones, and so may be skipped.
    fn skips(&self) -> bool {
        skips(self.role, &self.window)
    }

    pub(crate) fn load(&mut self) -> Result<()> {
        loop {
            self.drop_unshown();
            if !self.parts.is_empty() || self.leaves.is_empty() {
                break;
            }
            self.read_leaf()?;
        }
        // The intervals of one fact may continue in the next leaf.
        while self.is_history() && !self.leaves.is_empty() && self.head_fills_parts() {
            self.read_leaf()?;
        }
        Ok(())
    }

    fn drop_unshown(&mut self) {
        let skips = self.skips();
        while let Some(part) = self.parts.first_mut() {
            if skips && !part.clear {
                let shown = part.rows.clone().find(|row| part.leaf.is_shown(*row, &self.window));
                part.skip_to(shown.unwrap_or(part.rows.end));
            }
            if !part.rows.is_empty() {
                return;
            }
            self.parts.remove(0);
        }
    }

    fn head_fills_parts(&self) -> bool {
        let (Some(head), Some(last)) = (self.head(), self.parts.last()) else { return false };
        last.leaf.cmp_row(last.rows.end - 1, &head).is_eq()
    }

    /// Starts to fetch the leaves that it reads first, so that they arrive together with those of other trees.
    pub(crate) fn read_ahead(&mut self) {
        let mut ahead = std::mem::take(&mut self.ahead);
        self.tree.read_ahead(&mut ahead, self.leaves.clone(), |at| Some(at).filter(|at| self.reads(*at)));
        self.ahead = ahead;
    }

    /// False if leaf `at` is known to have no row that the reader needs.
    fn reads(&self, at: usize) -> bool {
        let is_unwanted = || self.hints.wanted.is_some_and(|wanted| self.tree.misses(at, &wanted));
        let is_unshown = || shows_nothing(self.role, &self.window, &self.tree.entries()[at].span);
        !self.skips() || !(is_unwanted() || is_unshown())
    }

    fn read_leaf(&mut self) -> Result<()> {
        let Some(at) = self.leaves.next().filter(|at| self.reads(*at)) else { return Ok(()) };
        let mut ahead = std::mem::take(&mut self.ahead);
        let position = |at| Some(at).filter(|at| self.reads(*at));
        let leaf =
            self.tree.leaf_after(at, || self.tree.read_ahead(&mut ahead, at..self.leaves.end, position));
        self.ahead = ahead;
        let leaf = leaf?;
        if self.hints.wanted.is_some() && self.skips() {
            self.tree.note_zone(at, &leaf);
        }
        let clear = self.role == TreeRole::Current && self.tree.covers(at, &self.window);
        let rows = leaf.rows(&self.range);
        if !rows.is_empty() {
            self.parts.push(LeafRows { leaf, rows, clear, boxed: OnceLock::new() });
        }
        Ok(())
    }

    pub(crate) fn head(&self) -> Option<DatomRef<'_>> {
        self.parts.first().map(|part| part.leaf.row_in(part.rows.start, &part.boxed))
    }

    /// Emits visible rows of the first leaf that come before `bound`, at most until the batch is full.
    pub(crate) fn emit(&mut self, bound: Option<&DatomRef<'_>>, columns: Columns, batch: &mut PackedBatch) {
        let Some(part) = self.parts.first_mut() else { return };
        let leaf = &*part.leaf;
        let events_per_row = if self.window.history && leaf.is_history() { 2 } else { 1 };
        let room = (BATCH_ROWS - batch.rows).div_ceil(events_per_row);
        let mut rows = part.rows.start..part.rows.end.min(part.rows.start + room);
        if let Some(bound) = bound {
            rows.end = gallop(rows.clone(), |i| leaf.cmp_row(i, bound).is_lt());
        }
        let end = rows.end;
        if part.clear {
            leaf.slice_packed(rows, columns, batch);
        } else if self.window.history {
            leaf.events_into(rows, |t, _| self.window.shows(t), columns, batch);
        } else {
            emit_shown(leaf, rows, &self.window, columns, batch);
        }
        part.skip_to(end);
    }

    /// Appends the events of the head's fact, and returns the number of rows that they span. All those rows are loaded.
    pub(crate) fn peek_fact(&self, marks: &mut FactHistory) -> usize {
        let Some(head) = self.head() else { return 0 };
        let rows = self.parts.iter().flat_map(|part| part.rows.clone().map(move |i| (&part.leaf, i)));
        let mut count = 0;
        for (leaf, i) in rows {
            if count > 0 && leaf.cmp_row(i, &head).is_ne() {
                break;
            }
            push_marks(leaf, i, &self.window, marks);
            count += 1;
        }
        count
    }

    pub(crate) fn advance(&mut self, mut rows: usize) {
        while let Some(part) = self.parts.first_mut() {
            let passed = rows.min(part.rows.len());
            part.skip_to(part.rows.start + passed);
            rows -= passed;
            if !part.rows.is_empty() {
                return;
            }
            self.parts.remove(0);
        }
    }
}

/// Appends the events that a row represents.
pub(crate) fn push_marks(leaf: &Leaf, i: usize, window: &Window, marks: &mut FactHistory) {
    let mark =
        |t: T, added: bool| (t.0 <= window.stored).then_some(FactEvent { t: t.0, added, unkept: false });
    marks.extend(mark(leaf.t(i), true));
    marks.extend(leaf.ended(i).and_then(|t| mark(t, false)));
}

/// Emits those of `rows` that are visible without regard to other rows of their facts.
fn emit_shown(leaf: &Leaf, rows: Rows<usize>, window: &Window, columns: Columns, batch: &mut PackedBatch) {
    if rows.len() <= FEW_ROWS {
        let shown: SmallVec<u32, FEW_ROWS> =
            rows.filter(|row| leaf.is_shown(*row, window)).map(|row| row as u32).collect();
        return leaf.select_into(&Selection::list(&shown), columns, batch);
    }
    let mut shown = Vec::with_capacity(rows.len());
    leaf.shown_rows(rows.clone(), window, &mut shown);
    let selection = if shown.len() == rows.len() { Selection::Range(rows) } else { Selection::list(&shown) };
    leaf.select_into(&selection, columns, batch);
}

fn skips(role: TreeRole, window: &Window) -> bool {
    !window.history && !window.careful && role != TreeRole::Closing
}

/// False if a scan passes over a leaf with this span.
pub(super) fn is_scanned(role: TreeRole, window: &Window, span: &Span) -> bool {
    !skips(role, window) || !shows_nothing(role, window, span)
}

fn shows_nothing(role: TreeRole, window: &Window, span: &Span) -> bool {
    span.added_min.0 > window.hi
        || span.added_max.0 < window.lo
        || (role == TreeRole::History && span.ended_max.0 <= window.hi)
}
