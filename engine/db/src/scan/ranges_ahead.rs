//! Fetches the leaves of many short ranges together, for a reader that scans them one after the other.

use super::tree::{TreeRole, is_scanned};
use crate::attribute_columns::Window;
use crate::datoms::order::Index;
use crate::datoms::range::Range;
use crate::segment::attempt::fetches_started;
use crate::segment::{ReadAhead, Tree};
use crate::sources::Sources;

/// The scan of a longer range fetches its further leaves itself.
const MAX_LEAVES_PER_RANGE: usize = 32;

/// The read-ahead for numbered ranges. It does nothing until its thread has started a fetch.
pub struct RangesAhead<'a> {
    sources: &'a Sources,
    /// [`fetches_started`] at its creation
    started: usize,
    trees: Option<Vec<TreeAhead<'a>>>,
}

struct TreeAhead<'a> {
    tree: &'a Tree,
    /// in reading order: the last of the consecutive ranges that need a leaf, and its position
    leaves: Vec<(usize, usize)>,
    ahead: ReadAhead,
}

impl<'a> RangesAhead<'a> {
    pub(crate) fn new(sources: &'a Sources) -> RangesAhead<'a> {
        RangesAhead { sources, started: fetches_started(), trees: None }
    }

    /// Moves to range `number`. `rest` returns the unread ranges with their numbers, which ascend.
    #[inline]
    pub fn advance<I: Iterator<Item = (usize, Range)>>(&mut self, number: usize, rest: impl FnOnce() -> I) {
        self.advance_where(number, rest, |tree, role, at, window| {
            is_scanned(role, window, &tree.entries()[at].span)
        });
    }

    /// As [`RangesAhead::advance`], for a reader that skips the leaves for which `is_read` is false.
    #[inline]
    pub(super) fn advance_where<I: Iterator<Item = (usize, Range)>>(
        &mut self,
        number: usize,
        rest: impl FnOnce() -> I,
        is_read: impl Fn(&Tree, TreeRole, usize, &Window) -> bool,
    ) {
        if self.trees.is_none() && fetches_started() == self.started {
            return;
        }
        let trees = self.trees.get_or_insert_with(|| list_leaves(self.sources, &mut rest(), &is_read));
        for TreeAhead { tree, leaves, ahead } in trees {
            let steps = leaves.partition_point(|(last, _)| *last < number)..leaves.len();
            tree.read_ahead(ahead, steps, |step| Some(leaves[step].1));
        }
    }

    /// Whether it has begun to fetch ahead.
    pub(crate) fn is_active(&self) -> bool {
        self.trees.is_some()
    }
}

#[cold]
fn list_leaves<'a>(
    sources: &'a Sources,
    ranges: &mut dyn Iterator<Item = (usize, Range)>,
    is_read: &dyn Fn(&Tree, TreeRole, usize, &Window) -> bool,
) -> Vec<TreeAhead<'a>> {
    let (window, mut all) = (sources.window(), Vec::<TreeAhead<'a>>::new());
    for (number, range) in ranges.filter(|(_, range)| is_read_from_trees(sources, range, &window)) {
        for (tree, role) in sources.trees(range.index, &window) {
            let place = all.iter().position(|known| std::ptr::eq(known.tree, tree)).unwrap_or(all.len());
            if place == all.len() {
                all.push(TreeAhead { tree, leaves: Vec::new(), ahead: ReadAhead::complete() });
            }
            let leaves = &mut all[place].leaves;
            let needed = tree.leaf_range(&range).take(MAX_LEAVES_PER_RANGE);
            for at in needed.filter(|at| is_read(tree, role, *at, &window)) {
                leaves.pop_if(|(_, last)| *last == at);
                leaves.push((number, at));
            }
        }
    }
    all
}

/// False if a scan of `range` reads a fold, or another index.
fn is_read_from_trees(sources: &Sources, range: &Range, window: &Window) -> bool {
    match (range.index, range.attribute()) {
        (Index::Eavt, _) | (Index::Aevt, None) => true,
        (Index::Avet, None) => false,
        (Index::Avet, Some(a)) if !sources.avet_is_whole(a) => false,
        (index, Some(a)) => sources.ready_fold(index, a, window).is_none(),
    }
}
