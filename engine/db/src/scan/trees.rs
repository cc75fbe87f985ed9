//! Access to the trees of a database value's index root.

use smallvec::SmallVec;

use super::tree::{TreeRole, push_marks};
use crate::Result;
use crate::attribute_columns::{FactHistory, Window};
use crate::datoms::id::EntityId;
use crate::datoms::order::Index;
use crate::datoms::range::Range;
use crate::datoms::value::{Value, ValueRef};
use crate::novelty::Event;
use crate::segment::{Leaf, Tree};
use crate::sources::Sources;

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

    /// Visits the rows of `range` in the trees, in unspecified order, each with the events that it represents.
    pub(crate) fn visit_trees(
        &self,
        window: &Window,
        range: &Range,
        mut visit: impl FnMut(TreeRow<'_>, &FactHistory),
    ) -> Result<()> {
        let mut marks = FactHistory::new();
        for (tree, _) in self.trees(range.index, window) {
            for at in tree.leaf_range(range) {
                let leaf = tree.leaf(at)?;
                for i in leaf.rows(range) {
                    marks.clear();
                    push_marks(&leaf, i, &mut marks);
                    visit(TreeRow::Leaf(&leaf, i), &marks);
                }
            }
        }
        Ok(())
    }
}
