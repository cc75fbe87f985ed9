//! Access to the trees of a database value's index root.

use std::cell::OnceCell;
use std::ops::{Bound, Range as Rows};

use smallvec::SmallVec;

use super::tree::{TreeRole, push_marks};
use crate::Result;
use crate::attribute_columns::{FactHistory, Window};
use crate::datoms::id::{EntityId, T};
use crate::datoms::order::Index;
use crate::datoms::range::Range;
use crate::datoms::value::{Value, ValueRef};
use crate::novelty::Event;
use crate::segment::{Entry, Leaf, Level, ReadAhead, Tree};
use crate::sources::Sources;

/// Up to this many intervals are all visited, instead of filtered first.
const FEW_ROWS: usize = 8;

/// A reference to a row found by a point read.
#[derive(Clone, Copy)]
pub(crate) enum TreeRow<'a> {
    Event(&'a Event),
    Leaf(&'a Leaf, usize),
}

impl<'a> TreeRow<'a> {
    pub(crate) fn e(&self) -> EntityId {
        match self {
            TreeRow::Event(event) => EntityId(event.e),
            TreeRow::Leaf(leaf, i) => leaf.e(*i),
        }
    }

    pub(crate) fn v(&self) -> ValueRef<'a> {
        match self {
            TreeRow::Event(event) => event.v(),
            TreeRow::Leaf(leaf, i) => leaf.v(*i),
        }
    }

    /// The value, without copying data that is already shared.
    pub(crate) fn value(&self) -> Value {
        match self {
            TreeRow::Event(event) => event.value(),
            TreeRow::Leaf(leaf, i) => leaf.value(*i),
        }
    }
}

impl Sources {
    /// The trees of `index` that may have rows visible in `window`.
    pub(crate) fn trees(&self, index: Index, window: &Window) -> SmallVec<(&Tree, TreeRole), 3> {
        let mut trees = SmallVec::new();
        let Some(base) = self.base().filter(|base| window.lo <= base.t().0) else { return trees };
        let reads_past = window.history || window.careful || window.hi < base.t().0;
        for (i, level) in base.levels.iter().enumerate() {
            let oldest = i + 1 == base.levels.len();
            trees.push((level.current(index), TreeRole::Current));
            if reads_past || !oldest {
                trees
                    .push((level.history(index), if oldest { TreeRole::History } else { TreeRole::Closing }));
            }
        }
        trees.retain(|(tree, _)| !tree.is_empty());
        trees
    }

    /// As [`Sources::trees`], each with the last t at which a live fact of an older level was added. An interval that
    /// began by then is also live in such a level.
    pub(crate) fn trees_with_older(&self, index: Index, window: &Window) -> SmallVec<(&Tree, T), 3> {
        let (mut trees, mut older) = (SmallVec::new(), T(0));
        for (tree, role) in self.trees(index, window).into_iter().rev() {
            trees.push((tree, older));
            if role == TreeRole::Current {
                older = older.max(tree.span().added_max);
            }
        }
        trees
    }

    /// Visits the rows of `range` in the trees, in unspecified order, each with the events that it represents. It may
    /// skip those that cannot affect which facts hold at the end of `window`.
    pub(crate) fn visit_trees(
        &self,
        window: &Window,
        range: &Range,
        mut visit: impl FnMut(TreeRow<'_>, &FactHistory),
    ) -> Result<()> {
        let in_aevt = OnceCell::new();
        let mut parts: SmallVec<RangeInTree<'_>, 3> = SmallVec::new();
        for (tree, older) in self.trees_with_older(range.index, window) {
            let own = RangeInTree { tree, range, leaves: tree.leaf_range(range), older };
            parts.push(self.substitute(&own, &in_aevt).unwrap_or(own));
        }
        let (mut marks, mut ahead) = (FactHistory::new(), ReadAhead::complete());
        let mut steps = 0..parts.iter().map(|part| part.leaves.len()).sum();
        for RangeInTree { tree, range, leaves, older } in &parts {
            for at in leaves.clone() {
                let read_ahead = || {
                    // Also for a single leaf, so that `fetches_started` counts the miss.
                    ahead.advance(&**tree.port(), steps.clone(), |step| entry_to_fetch(&parts, step));
                };
                let leaf = tree.leaf_after(at, read_ahead)?;
                steps.start += 1;
                let visit_row = |i: usize| {
                    marks.clear();
                    push_marks(&leaf, i, window, &mut marks);
                    visit(TreeRow::Leaf(&leaf, i), &marks);
                };
                match leaf.rows(range) {
                    rows if rows.len() <= FEW_ROWS || window.careful => rows.for_each(visit_row),
                    rows => leaf.each_relevant(rows, (*older, T(window.hi)), visit_row),
                }
            }
        }
        Ok(())
    }

    /// The same rows in AEVT, if `part` has one entity and attribute, and its leaves in EAVT are not in memory. Queries
    /// keep AEVT in the cache, and its leaves have none of the attributes that are not being read.
    fn substitute<'a>(
        &'a self,
        part: &RangeInTree<'_>,
        in_aevt: &'a OnceCell<Range>,
    ) -> Option<RangeInTree<'a>> {
        let RangeInTree { tree, range, older, .. } = *part;
        let (Bound::Included(key), Bound::Included(end)) = (&range.start, &range.end) else { return None };
        let is_point = range.index == Index::Eavt && key.a.is_some() && (key.e, key.a) == (end.e, end.a);
        let e = key.e.filter(|_| is_point)?;
        let missing = part.leaves.clone().find(|at| !tree.is_available(*at))?;
        let levels = self.base()?.levels.iter();
        let mut pairs = levels.flat_map(|level| {
            [Level::current, Level::history].map(|of| (of(level, Index::Eavt), of(level, Index::Aevt)))
        });
        let (_, other) = pairs.find(|(eavt, _)| std::ptr::eq(*eavt, tree))?;
        let range = in_aevt.get_or_init(|| Range { index: Index::Aevt, ..range.clone() });
        let leaves = other.leaf_range(range);
        let is_cheaper = leaves.clone().all(|at| other.is_available(at)) || tree.bypass(missing, e);
        (is_cheaper && !leaves.is_empty()).then_some(RangeInTree { tree: other, range, leaves, older })
    }
}

/// The leaves of a range in one tree.
struct RangeInTree<'a> {
    tree: &'a Tree,
    range: &'a Range,
    leaves: Rows<usize>,
    /// see [`Sources::trees_with_older`]
    older: T,
}

/// [`Tree::entry_to_fetch`] for leaf number `step` of all `parts`.
fn entry_to_fetch<'a>(parts: &[RangeInTree<'a>], mut step: usize) -> Option<&'a Entry> {
    for part in parts {
        if step < part.leaves.len() {
            return part.tree.entry_to_fetch(part.leaves.start + step);
        }
        step -= part.leaves.len();
    }
    None
}
