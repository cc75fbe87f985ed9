//! A tree as a sorted source: reads leaves in order, selects the rows that are visible in the window, and copies them
//! by column.

use std::cmp::Ordering;
use std::collections::VecDeque;
use std::ops::{Bound, Range as Rows};
use std::sync::Arc;

use super::by_value::contains;
use super::fill;
use super::level_endings::LevelEndings;
use crate::Result;
use crate::attribute_columns::{FactEvent, FactHistory, Window};
use crate::datoms::datom::DatomRef;
use crate::datoms::gallop::gallop;
use crate::datoms::order::Index;
use crate::datoms::range::{BATCH_ROWS, Columns, Key, PackedBatch, Range};
use crate::datoms::value::ValueType;
use crate::segment::zone::Zone;
use crate::segment::{Leaf, Span, Tree};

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

/// A part of a tree.
pub(crate) struct TreeCursor {
    tree: Tree,
    role: TreeRole,
    window: Window,
    range: Range,
    /// the requested range, if `range` had to be widened
    asked: Option<Range>,
    /// the values that the reader needs
    wanted: Option<Zone>,
    /// leaves not yet read
    leaves: Rows<usize>,
    /// the loaded rows of the range, head first; no part is empty
    parts: VecDeque<LeafRows>,
}

struct LeafRows {
    leaf: Arc<Leaf>,
    rows: Rows<usize>,
    /// every row is visible as stored
    clear: bool,
}

impl LeafRows {
    /// The first of `rows` that is visible on its own; `rows.end` if there is none.
    fn next_shown(&self, role: TreeRole, window: &Window, mut rows: Rows<usize>) -> usize {
        let end = rows.end;
        let found = match self.leaf.ready() {
            Some(dense) => dense.seen(window, self.clear).and_then(|seen| rows.find(|&row| seen.shows(row))),
            None => rows.find(|&row| is_shown(role, window, &self.leaf, row)),
        };
        found.unwrap_or(end)
    }
}

/// The number of leaves that a scan prefetches.
const PREFETCH_LEAVES: usize = 8;

impl TreeCursor {
    pub(crate) fn open(
        tree: &Tree,
        role: TreeRole,
        window: &Window,
        range: &Range,
        wanted: Option<Zone>,
    ) -> Option<TreeCursor> {
        let wide = widened(range);
        let asked = wide.is_some().then(|| range.clone());
        let range = wide.unwrap_or_else(|| range.clone());
        let leaves = tree.leaf_range(&range);
        let (tree, window) = (tree.clone(), *window);
        (!leaves.is_empty()).then(|| TreeCursor {
            tree,
            role,
            window,
            range,
            asked,
            wanted,
            leaves,
            parts: VecDeque::new(),
        })
    }

    /// Takes the retractions that apply to older levels; the cursor no longer reports them. `sources` is the number of
    /// interleaved sources.
    pub(crate) fn take_endings(&mut self, ty: Option<ValueType>, sources: usize) -> Option<LevelEndings> {
        let ends = self.role == TreeRole::Closing;
        ends.then(|| {
            self.role = TreeRole::History;
            LevelEndings::new(&self.tree, &self.range, self.window.hi, ty, sources)
        })
    }

    pub(crate) fn is_history(&self) -> bool {
        self.role != TreeRole::Current
    }

    /// True if invisible rows cannot affect visible ones, and so may be skipped.
    fn skips(&self) -> bool {
        !self.window.history && !self.window.careful && self.role != TreeRole::Closing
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
        while let Some(part) = self.parts.front_mut() {
            if skips && !part.clear {
                part.rows.start = part.next_shown(self.role, &self.window, part.rows.clone());
            }
            if !part.rows.is_empty() {
                return;
            }
            self.parts.pop_front();
        }
    }

    fn head_fills_parts(&self) -> bool {
        let (Some(head), Some(last)) = (self.head(), self.parts.back()) else { return false };
        let last = last.leaf.row(last.rows.end - 1);
        self.tree.index().cmp_eav(&head, &last) == Ordering::Equal
    }

    fn read_leaf(&mut self) -> Result<()> {
        let Some(at) = self.leaves.next() else { return Ok(()) };
        let wanted = self.wanted.filter(|_| self.skips());
        if wanted.is_some_and(|wanted| self.tree.misses(at, &wanted)) {
            return Ok(());
        }
        if !self.leaves.is_empty() && at % PREFETCH_LEAVES == 0 {
            self.tree.prefetch(self.leaves.start..self.leaves.end.min(self.leaves.start + PREFETCH_LEAVES));
        }
        let span = self.tree.entries()[at].span;
        if self.skips() && shows_nothing(self.role, &self.window, &span) {
            return Ok(());
        }
        let leaf = self.tree.leaf(at)?;
        if wanted.is_some() {
            self.tree.note_zone(at, &leaf);
        }
        let mut rows = leaf.rows(&self.range);
        if let Some(asked) = &self.asked {
            let inside = |i: &usize| contains(asked, &leaf.row(*i));
            let start = rows.clone().find(inside).unwrap_or(rows.end);
            rows = start..rows.clone().rev().find(inside).map_or(start, |last| last + 1);
        }
        if !rows.is_empty() {
            let clear = self.role == TreeRole::Current && self.tree.covers(at, &self.window);
            self.tree.dense(at, &leaf, rows.len());
            self.parts.push_back(LeafRows { leaf, rows, clear });
        }
        Ok(())
    }

    pub(crate) fn head(&self) -> Option<DatomRef<'_>> {
        self.parts.front().map(|part| part.leaf.row(part.rows.start))
    }

    /// Emits the visible rows of the first leaf that come before `bound`, until the batch is full.
    pub(crate) fn emit(&mut self, bound: Option<&DatomRef<'_>>, columns: Columns, batch: &mut PackedBatch) {
        let Some(part) = self.parts.front_mut() else { return };
        let index = self.tree.index();
        let before = |bound: &DatomRef<'_>| {
            gallop(part.rows.clone(), |i| index.cmp_eav(&part.leaf.row(i), bound) == Ordering::Less)
        };
        let to = bound.map_or(part.rows.end, before);
        if let Some(dense) = part.leaf.ready() {
            part.rows.start = match dense.seen(&self.window, part.clear) {
                Some(seen) => fill::lines_shown(seen, dense.base, part.rows.start..to, columns, batch),
                None => to,
            };
            return;
        }
        if part.clear {
            let end = to.min(part.rows.start + BATCH_ROWS - batch.rows);
            part.leaf.slice_packed(part.rows.start..end, columns, batch);
            part.rows.start = end;
            return;
        }
        let shown = |i: usize| is_shown(self.role, &self.window, &part.leaf, i);
        while part.rows.start < to && batch.rows < BATCH_ROWS {
            let start = part.rows.start;
            let most = to.min(start + BATCH_ROWS - batch.rows);
            let end = (start..most).find(|&i| !shown(i)).unwrap_or(most);
            part.leaf.slice_packed(start..end, columns, batch);
            part.rows.start = (end..to).find(|&i| shown(i)).unwrap_or(to);
        }
    }

    /// Appends the events of the head's fact, and returns the number of rows that they span. All those rows are loaded.
    pub(crate) fn peek_fact(&self, marks: &mut FactHistory) -> usize {
        let Some(head) = self.head() else { return 0 };
        let rows = self.parts.iter().flat_map(|part| part.rows.clone().map(move |i| (&part.leaf, i)));
        let mut count = 0;
        for (leaf, i) in rows {
            if count > 0 && self.tree.index().cmp_eav(&leaf.row(i), &head) != Ordering::Equal {
                break;
            }
            push_marks(leaf, i, marks);
            count += 1;
        }
        count
    }

    pub(crate) fn advance(&mut self, mut rows: usize) {
        while let Some(part) = self.parts.front_mut() {
            let passed = rows.min(part.rows.len());
            part.rows.start += passed;
            rows -= passed;
            if !part.rows.is_empty() {
                return;
            }
            self.parts.pop_front();
        }
    }
}

/// Appends the events that a row represents.
pub(crate) fn push_marks(leaf: &Leaf, i: usize, marks: &mut FactHistory) {
    let mark = |t: u64, added: bool| FactEvent { t, added, unkept: false };
    marks.push(mark(leaf.t(i).0, true));
    marks.extend(leaf.ended(i).map(|t| mark(t.0, false)));
}

/// True if row `i` is visible without regard to other rows of its fact.
fn is_shown(role: TreeRole, window: &Window, leaf: &Leaf, i: usize) -> bool {
    window.shows(leaf.t(i).0) && (role == TreeRole::Current || leaf.ended(i).is_some_and(|t| t.0 > window.hi))
}

fn shows_nothing(role: TreeRole, window: &Window, span: &Span) -> bool {
    span.added_min.0 > window.hi
        || span.added_max.0 < window.lo
        || (role == TreeRole::History && span.ended_max.0 <= window.hi)
}

/// The part of a tree to read for a range with a decimal in a bound; `None` for other ranges. AVET sorts equal decimals
/// by scale before entity, so the entity of such a bound is dropped, and the reader checks the rows at both ends.
pub(crate) fn widened(range: &Range) -> Option<Range> {
    let wide = |bound: &Bound<Key>| {
        let (Bound::Included(key) | Bound::Excluded(key)) = bound else { return None };
        key.v.as_ref().is_some_and(|v| v.as_ref().has_scale()).then(|| match (range.index, key.e) {
            (Index::Avet, Some(_)) => Bound::Included(Key { e: None, ..key.clone() }),
            _ => bound.clone(),
        })
    };
    let (start, end) = (wide(&range.start), wide(&range.end));
    if start.is_none() && end.is_none() {
        return None;
    }
    let start = start.unwrap_or_else(|| range.start.clone());
    let end = end.unwrap_or_else(|| range.end.clone());
    Some(Range { index: range.index, start, end })
}
