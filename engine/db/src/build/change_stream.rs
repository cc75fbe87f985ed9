//! Merges the changes from novelty and from the levels being compacted into the sort order of a tree.

use std::cmp::Ordering;
use std::ops::Range as Rows;
use std::sync::Arc;

use super::changes::FactChange;
use super::pace::Pace;
use crate::Result;
use crate::datoms::order::Index;
use crate::datoms::range::Range;
use crate::segment::sep::Sep;
use crate::segment::{Leaf, Leaves, Tree};

/// The sorted changes to one tree. For a current tree each fact appears once, taken from the newest source.
pub(super) struct ChangeStream<'a> {
    pub(super) index: Index,
    pub(super) history: bool,
    /// newest first
    sources: Vec<ChangeSource<'a>>,
    /// the source with the smallest next change
    least: Option<usize>,
}

/// The sorted changes from one source.
type Origin<'a> = Box<dyn Iterator<Item = Result<FactChange>> + 'a>;

struct ChangeSource<'a> {
    head: Option<FactChange>,
    rest: Origin<'a>,
}

impl ChangeSource<'_> {
    /// Takes the head.
    fn advance(&mut self) -> Result<Option<FactChange>> {
        let next = self.rest.next().transpose()?;
        Ok(std::mem::replace(&mut self.head, next))
    }
}

impl<'a> ChangeStream<'a> {
    /// Merges `origins`, which are ordered newest first.
    pub(super) fn new(index: Index, history: bool, origins: Vec<Origin<'a>>) -> Result<ChangeStream<'a>> {
        let source = |mut rest: Origin<'a>| Ok(ChangeSource { head: rest.next().transpose()?, rest });
        let sources = origins.into_iter().map(source).collect::<Result<_>>()?;
        let mut stream = ChangeStream { index, history, sources, least: None };
        stream.least = stream.find_least();
        Ok(stream)
    }

    /// A stream of `changes`, which need not be sorted.
    pub(super) fn of(
        index: Index,
        history: bool,
        changes: &'a [FactChange],
        pace: &Pace,
    ) -> Result<ChangeStream<'a>> {
        ChangeStream::new(index, history, vec![sorted(index, changes.iter().collect(), pace)])
    }

    /// The next change.
    pub(super) fn peek(&self) -> Option<&FactChange> {
        self.sources[self.least?].head.as_ref()
    }

    /// True if the next change sorts before the separator `next`. Without a separator, every change does.
    pub(super) fn is_before(&self, next: Option<&Sep>) -> bool {
        self.peek().is_some_and(|change| next.is_none_or(|next| !next.admits(self.index, &change.fact())))
    }

    /// Takes the next change.
    pub(super) fn next(&mut self) -> Result<Option<FactChange>> {
        let Some(least) = self.least else { return Ok(None) };
        let change = self.sources[least].advance()?;
        // Novelty on its own contains each fact once.
        if let (false, true, Some(change)) = (self.history, self.sources.len() > 1, &change) {
            let same = |head: &FactChange| self.index.cmp_eav(&head.fact(), &change.fact()).is_eq();
            for older in &mut self.sources[least..] {
                while older.head.as_ref().is_some_and(same) {
                    older.advance()?;
                }
            }
        }
        self.least = self.find_least();
        Ok(change)
    }

    fn find_least(&self) -> Option<usize> {
        let heads =
            self.sources.iter().enumerate().filter_map(|(at, source)| Some((at, source.head.as_ref()?)));
        heads.min_by(|(_, x), (_, y)| self.cmp(x, y)).map(|(at, _)| at)
    }

    fn cmp(&self, x: &FactChange, y: &FactChange) -> Ordering {
        match self.history {
            true => x.cmp(y, self.index),
            false => self.index.cmp_eav(&x.fact(), &y.fact()),
        }
    }
}

/// Sorts changes, one per fact, into the order of a current tree. Each attribute's changes arrive sorted by entity, and
/// keep that order among equal values.
pub(super) fn reordered<'a>(index: Index, mut changes: Vec<&'a FactChange>, pace: &Pace) -> Origin<'a> {
    if index != Index::Eavt {
        pace.sort(&mut changes, |x, y| x.a.cmp(&y.a));
    }
    if index == Index::Avet {
        for attribute in changes.chunk_by_mut(|x, y| x.a == y.a) {
            pace.sort(attribute, |x, y| x.v.as_ref().cmp_index(&y.v.as_ref()));
        }
    }
    debug_assert!(changes.is_sorted_by(|x, y| index.cmp_eav(&x.fact(), &y.fact()).is_lt()));
    Box::new(changes.into_iter().cloned().map(Ok))
}

/// Sorts changes into the order of a tree.
pub(super) fn sorted<'a>(index: Index, mut changes: Vec<&'a FactChange>, pace: &Pace) -> Origin<'a> {
    pace.sort(&mut changes, |x, y| x.cmp(y, index));
    Box::new(changes.into_iter().cloned().map(Ok))
}

/// The rows of a tree, as changes to an older tree.
pub(super) fn rows_of<'a>(tree: &Tree) -> Origin<'a> {
    Box::new(TreeRows { leaves: tree.leaves(&Range::all(tree.index())), leaf: None })
}

/// The intervals of a history tree that began at or before `bound`, as deletions from the current trees of older
/// levels.
pub(super) fn endings_of<'a>(tree: &Tree, bound: u64) -> Origin<'a> {
    let is_below = move |change: &Result<FactChange>| {
        change.as_ref().map_or(true, |change| change.live.is_some_and(|t| t <= bound))
    };
    let ending = |change: Result<FactChange>| Ok(FactChange { live: None, ..change? });
    Box::new(rows_of(tree).filter(is_below).map(ending))
}

struct TreeRows {
    leaves: Leaves,
    leaf: Option<(Arc<Leaf>, Rows<usize>)>,
}

impl Iterator for TreeRows {
    type Item = Result<FactChange>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some((leaf, rows)) = &mut self.leaf
                && let Some(row) = rows.next()
            {
                return Some(Ok(FactChange::row(leaf, row)));
            }
            match self.leaves.next()? {
                Ok(leaf) => self.leaf = Some(leaf),
                Err(error) => return Some(Err(error)),
            }
        }
    }
}
