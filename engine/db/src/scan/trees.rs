//! Access to the trees of a database value's index root.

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
use crate::segment::{Leaf, Level, Tree};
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
    pub(crate) fn trees(&self, index: Index, window: &Window) -> SmallVec<[(&Tree, TreeRole); 3]> {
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
    pub(crate) fn trees_with_older(&self, index: Index, window: &Window) -> SmallVec<[(&Tree, T); 3]> {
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
        let mut marks = FactHistory::new();
        let mut read = |tree: &Tree, range: &Range, leaves: Rows<usize>, older: T| -> Result<()> {
            for at in leaves {
                let leaf = tree.leaf(at)?;
                let visit_row = |i: usize| {
                    marks.clear();
                    push_marks(&leaf, i, window, &mut marks);
                    visit(TreeRow::Leaf(&leaf, i), &marks);
                };
                match leaf.rows(range) {
                    rows if rows.len() <= FEW_ROWS || window.careful => rows.for_each(visit_row),
                    rows => leaf.each_relevant(rows, (older, T(window.hi)), visit_row),
                }
            }
            Ok(())
        };
        for (tree, older) in self.trees_with_older(range.index, window) {
            let leaves = tree.leaf_range(range);
            match self.substitute(tree, range, leaves.clone()) {
                Some((tree, range, leaves)) => read(tree, &range, leaves, older)?,
                None => read(tree, range, leaves, older)?,
            }
        }
        Ok(())
    }

    /// The same rows in AEVT, if `range` has one entity and attribute, and its `leaves` in the EAVT `tree` are not in
    /// memory. Queries keep AEVT in the cache, and its leaves have none of the attributes that are not being read.
    fn substitute(
        &self,
        tree: &Tree,
        range: &Range,
        mut leaves: Rows<usize>,
    ) -> Option<(&Tree, Range, Rows<usize>)> {
        let (Bound::Included(key), Bound::Included(end)) = (&range.start, &range.end) else { return None };
        let is_point = range.index == Index::Eavt && key.a.is_some() && (key.e, key.a) == (end.e, end.a);
        let e = key.e.filter(|_| is_point)?;
        let missing = leaves.find(|at| !tree.is_resident(*at))?;
        let levels = self.base()?.levels.iter();
        let mut pairs = levels.flat_map(|level| {
            [Level::current, Level::history].map(|of| (of(level, Index::Eavt), of(level, Index::Aevt)))
        });
        let (_, other) = pairs.find(|(eavt, _)| std::ptr::eq(*eavt, tree))?;
        let range = Range { index: Index::Aevt, ..range.clone() };
        let leaves = other.leaf_range(&range);
        let is_cheaper = leaves.clone().all(|at| other.is_resident(at)) || tree.bypass(missing, e);
        (is_cheaper && !leaves.is_empty()).then_some((other, range, leaves))
    }
}
