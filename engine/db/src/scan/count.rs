//! Counting a range without reading it.

mod trees;

use std::ops::Bound;

use super::run_cursor::RunCursor;
use super::transaction_table::{TableColumn, TableCursor};
use super::tree::TreeRole;
use crate::Result;
use crate::attribute_columns::{LayerWindow, Window};
use crate::datoms::id::T;
use crate::datoms::order::Index;
use crate::datoms::range::{Key, Range};
use crate::novelty::SortedRun;
use crate::segment::attempt::overlapped;
use crate::sources::Sources;
use trees::LevelTree;

/// A partly visible run is counted exactly up to this many rows, and sampled evenly beyond that.
const COUNTED_ROWS: usize = 256;
/// The sample size for a long range of a run.
const SAMPLED_ROWS: usize = 64;

impl Sources {
    /// Estimates the facts of `range` that hold at the end of the view, even if that is a history view.
    pub(crate) fn count_facts(&self, range: &Range) -> Result<u64> {
        self.count_with(range, false, |tree, range| Ok(tree.estimate(range)))
    }

    /// Estimates the rows of `range` in the current view; see [`crate::Db::count`]. O(log n).
    pub(crate) fn count(&self, range: &Range) -> Result<u64> {
        self.count_with(range, self.view.history, |tree, range| Ok(tree.estimate(range)))
    }

    /// Like `count`, but reads the leaves at the ends of the range; see [`crate::Db::count_closely`].
    pub(crate) fn count_closely(&self, range: &Range) -> Result<u64> {
        self.count_with(range, self.view.history, |tree, range| tree.count_closely(range))
    }

    /// Counts `range` in novelty and in the transaction table, and in each tree with `in_tree`. With `history`, a
    /// retraction adds a row instead of removing one.
    fn count_with(
        &self,
        range: &Range,
        history: bool,
        in_tree: impl Fn(&LevelTree<'_>, &Range) -> Result<u64>,
    ) -> Result<u64> {
        let hi = self.view.as_of.map_or(self.basis.0, |t| t.0.min(self.basis.0));
        let window = Window { lo: 0, hi, history, read: hi, careful: false, stored: u64::MAX };
        let range = self.countable(range);
        if let Some(a) = range.attribute().filter(|_| range.index != Index::Eavt && !history)
            && let Some(whole) = self.sole_run(range.index, a, &window)
        {
            return Ok(whole.find(a, &range).len() as u64);
        }
        let mut net = 0;
        for held in &self.layers {
            let Some(span) = LayerWindow::of(&window, held) else { continue };
            for run in held.layer.sorted_runs(range.index, held.end).runs() {
                let part = RunCursor::open(&held.layer, run, span, &range, history);
                net += part.map_or(0, |part| count_run(&part, if history { 1 } else { -1 }));
            }
        }
        let present = Window { hi: self.basis.0, read: self.basis.0, ..window };
        // Oldest level first: a level can retract at most the facts in the levels below it.
        let (mut live, mut older) = (0, T(0));
        if let Some(base) = self.base() {
            let trees = self.trees(range.index, &present).into_iter().rev().map(|(tree, role)| {
                let level = LevelTree { tree, role, stats: &base.stats, older, history };
                if role == TreeRole::Current {
                    older = older.max(tree.span().added_max);
                }
                level
            });
            for counted in overlapped(trees, |tree| Ok((tree.role, in_tree(tree, &range)? as i64))) {
                let (role, rows) = counted?;
                if role == TreeRole::Current {
                    live += rows;
                } else if history {
                    net += 2 * rows;
                } else {
                    live -= live.min(rows);
                }
            }
        }
        // Each level's estimate may be that of the whole attribute.
        let a = range.attribute().filter(|_| history && range.index != Index::Eavt);
        let facts = a.and_then(|a| self.base()?.stats.attribute(a)).map(|stats| stats.datoms as i64);
        net += facts.map_or(live, |facts| live.min(facts));
        for column in TableColumn::ALL {
            net += TableCursor::open(self, column, &window, &range)?.map_or(0, |table| table.len() as i64);
        }
        Ok(net.max(0) as u64)
    }

    /// An AVET range of an attribute that AVET does not hold becomes the attribute's AEVT range.
    fn countable(&self, range: &Range) -> Range {
        let (Bound::Included(Key { a: Some(a), .. }) | Bound::Excluded(Key { a: Some(a), .. })) = range.start
        else {
            return range.clone();
        };
        match range.index {
            Index::Avet if !self.avet_is_whole(a) => Range::attr(a),
            _ => range.clone(),
        }
    }
}

/// The assertions, plus `retraction` for each retraction. Novelty has no redundant events, so -1 gives the net number
/// of facts.
fn count_run(part: &RunCursor, retraction: i64) -> i64 {
    let rows = part.end - part.at;
    let shown = |run: &SortedRun| part.span.covers(run);
    if shown(&part.run) {
        let retracted = part.run.retracted(part.at, part.end);
        return rows as i64 + (retraction - 1) * retracted as i64;
    }
    let sign = |event: &crate::novelty::Event| if event.added() { 1 } else { retraction };
    let shown = |i: usize| Some(part.event(i)).filter(|event| part.span.shows(event)).map_or(0, sign);
    if rows <= COUNTED_ROWS {
        return (part.at..part.end).map(shown).sum();
    }
    let sum: i64 = (0..SAMPLED_ROWS).map(|i| shown(part.at + i * rows / SAMPLED_ROWS)).sum();
    sum * rows as i64 / SAMPLED_ROWS as i64
}
