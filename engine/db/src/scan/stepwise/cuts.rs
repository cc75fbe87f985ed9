//! Finds the key at which the next piece of a stepwise scan ends.

use std::ops::Range as Rows;
use std::sync::OnceLock;

use crate::Result;
use crate::attribute_columns::{LayerWindow, Window};
use crate::datoms::datom::{Datom, DatomRef};
use crate::datoms::id::{EntityId, T};
use crate::datoms::order::Index;
use crate::datoms::range::{Direction, Key, Range};
use crate::datoms::value::ValueRef;
use crate::scan::by_value::contains;
use crate::scan::run_cursor::RunCursor;
use crate::scan::transaction_table::{TableColumn, TableCursor};
use crate::scan::tree::{TreeRole, is_scanned};
use crate::segment::{ReadAhead, Span, Tree};
use crate::sources::Sources;

/// A key within `range` such that no source has more than `rows` facts between the end at which reading starts and
/// that key, inclusive. `None` if the whole range is that small. Reads one or two leaves of each tree. `ahead`
/// is empty in the first call for a scan.
pub(super) fn nearest(
    sources: &Sources,
    range: &Range,
    direction: Direction,
    rows: usize,
    ahead: &mut Vec<ReadAhead>,
) -> Result<Option<Key>> {
    let window = sources.window();
    let mut search = CutSearch { range, window, direction, rows, nearest: None };
    for held in &sources.layers {
        let Some(span) = LayerWindow::of(&window, held) else { continue };
        for run in held.layer.sorted_runs(range.index, held.end).runs() {
            if let Some(part) = RunCursor::open(&held.layer, run, span, range, window.history)
                && part.end - part.at > rows
            {
                search.offer(&part.event(search.last_taken(part.at..part.end)).datom(held.layer.t_offset));
            }
        }
    }
    let trees = sources.trees(range.index, &window);
    for (number, (tree, role)) in trees.iter().enumerate() {
        let steps = search.steps(tree, tree.leaf_range(range));
        if number == ahead.len() {
            ahead.push(ReadAhead::growing(steps.start).peeking());
        }
        let position = |step| Some(search.steps(tree, step..step + 1).start);
        let is_read = |at: &usize| is_scanned(*role, &window, &tree.entries()[*at].span);
        tree.read_ahead(&mut ahead[number], steps, |step| position(step).filter(is_read));
    }
    for (tree, role) in trees {
        search.in_tree(tree, role)?;
    }
    for column in TableColumn::ALL {
        search.in_table(sources, column)?;
    }
    Ok(search.nearest.map(|row| Key { e: Some(row.e), a: Some(row.a), v: Some(row.v) }))
}

/// Collects one candidate from each source and keeps the one that is read first.
struct CutSearch<'r> {
    range: &'r Range,
    window: Window,
    direction: Direction,
    rows: usize,
    nearest: Option<Datom>,
}

impl CutSearch<'_> {
    fn offer(&mut self, row: &DatomRef<'_>) {
        let is_nearer = self.nearest.as_ref().is_none_or(|nearest| {
            let order = self.range.index.cmp_eav(row, &nearest.as_ref());
            if self.direction == Direction::Forward { order.is_lt() } else { order.is_gt() }
        });
        if is_nearer && contains(self.range, row) {
            self.nearest = Some(row.to_datom());
        }
    }

    /// The last of `positions`, in reading order, that the piece may include. `positions` must not be empty.
    fn last_taken(&self, positions: Rows<usize>) -> usize {
        let taken = self.rows.min(positions.len());
        match self.direction {
            Direction::Forward => positions.start + taken - 1,
            Direction::Backward => positions.end - taken,
        }
    }

    /// Converts the positions of leaves to steps in reading order, or back.
    fn steps(&self, tree: &Tree, leaves: Rows<usize>) -> Rows<usize> {
        match self.direction {
            Direction::Forward => leaves,
            Direction::Backward => tree.entries().len() - leaves.end..tree.entries().len() - leaves.start,
        }
    }

    /// A piece never extends past the first leaf that has rows, so that no leaf is read before it is needed.
    fn in_tree(&mut self, tree: &Tree, role: TreeRole) -> Result<()> {
        let mut leaves = tree.leaf_range(self.range);
        let is_forward = self.direction == Direction::Forward;
        while let Some(at) = if is_forward { leaves.next() } else { leaves.next_back() } {
            if self.is_skipped(role, &tree.entries()[at].span) {
                continue;
            }
            let leaf = tree.leaf(at)?;
            let rows = leaf.rows(self.range);
            if rows.len() > self.rows || !(rows.is_empty() || leaves.is_empty()) {
                self.offer(&leaf.row_in(self.last_taken(rows), &OnceLock::new()));
                break;
            }
        }
        Ok(())
    }

    /// True if a leaf with this span has no rows that the view shows.
    fn is_skipped(&self, role: TreeRole, span: &Span) -> bool {
        let Window { lo, hi, history, .. } = self.window;
        let has_ended = role != TreeRole::Current && span.ended_max.0 <= hi;
        span.added_min.0 > hi || (!history && (span.added_max.0 < lo || has_ended))
    }

    fn in_table(&mut self, sources: &Sources, column: TableColumn) -> Result<()> {
        let Some(mut table) = TableCursor::open(sources, column, &self.window, self.range)? else {
            return Ok(());
        };
        if table.len() <= self.rows as u64 {
            return Ok(());
        }
        table.load()?;
        let Some(first) = table.head().map(|row| row.t.0) else { return Ok(()) };
        let t = T(first + self.last_taken(0..table.len() as usize) as u64);
        if self.range.index != Index::Avet {
            // The entity decides the position. No value sorts before `false`.
            let v = ValueRef::Boolean(false);
            self.offer(&DatomRef { e: EntityId::of_tx(t), a: column.attr(), v, t, added: true });
        } else if let Some(mut rest) =
            TableCursor::open(sources, column, &Window { lo: t.0, ..self.window }, self.range)?
        {
            rest.load()?;
            rest.head().iter().for_each(|row| self.offer(row));
        }
        Ok(())
    }
}
