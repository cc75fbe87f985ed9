//! Merges the changes from novelty and from the levels being compacted into the sort order of a tree.

use std::cmp::Ordering;
use std::collections::VecDeque;
use std::ops::Range as Rows;
use std::sync::Arc;

use super::changes::FactChange;
use super::pace::Pace;
use crate::Result;
use crate::datoms::order::Index;
use crate::datoms::range::Range;
use crate::novelty::prefix::datom_prefix;
use crate::segment::leaf_writer::weight;
use crate::segment::sep::Sep;
use crate::segment::{Leaf, Leaves, Tree};

/// The weight of the changes that are read ahead to find their leaves: as much as 32 leaves.
const MAX_BUFFERED_BYTES: usize = 8 << 20;

/// The sorted changes to one tree. For a current tree each fact appears once, taken from the newest source.
pub(super) struct ChangeStream<'a> {
    pub(super) index: Index,
    pub(super) history: bool,
    /// newest first
    sources: Vec<ChangeSource<'a>>,
    /// the source with the smallest next change
    least: Option<usize>,
    /// the changes that precede those of the sources
    buffered: VecDeque<FactChange>,
    buffered_bytes: usize,
}

/// The sorted changes from one source.
pub(super) type Origin<'a> = Box<dyn Iterator<Item = Result<FactChange>> + 'a>;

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
        let mut stream = ChangeStream {
            index,
            history,
            sources,
            least: None,
            buffered: VecDeque::new(),
            buffered_bytes: 0,
        };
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
        self.buffered.front().or_else(|| self.unbuffered())
    }

    /// True if the next change sorts before the separator `next`. Without a separator, every change does.
    pub(super) fn is_before(&self, next: Option<&Sep>) -> bool {
        self.precedes(self.peek(), next)
    }

    /// As [`ChangeStream::is_before`], for the first change that is not buffered.
    pub(super) fn has_unbuffered_before(&self, next: Option<&Sep>) -> bool {
        self.precedes(self.unbuffered(), next)
    }

    /// Buffers the changes before `next`. Returns false if they do not fit.
    pub(super) fn buffer_until(&mut self, next: &Sep) -> Result<bool> {
        while self.has_unbuffered_before(Some(next)) {
            if self.buffered_bytes >= MAX_BUFFERED_BYTES {
                return Ok(false);
            }
            let Some(change) = self.take_least()? else { break };
            self.buffered_bytes += weight(&change.v.as_ref());
            self.buffered.push_back(change);
        }
        Ok(true)
    }

    /// Takes the next change.
    pub(super) fn next(&mut self) -> Result<Option<FactChange>> {
        let Some(change) = self.buffered.pop_front() else { return self.take_least() };
        self.buffered_bytes -= weight(&change.v.as_ref());
        Ok(Some(change))
    }

    fn unbuffered(&self) -> Option<&FactChange> {
        self.sources[self.least?].head.as_ref()
    }

    fn precedes(&self, change: Option<&FactChange>, next: Option<&Sep>) -> bool {
        change.is_some_and(|change| next.is_none_or(|next| !next.admits(self.index, &change.fact())))
    }

    fn take_least(&mut self) -> Result<Option<FactChange>> {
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
    match index {
        Index::Eavt => {}
        Index::Aevt => pace.sort(&mut changes, |x, y| x.a.cmp(&y.a)),
        Index::Avet => sort(index, &mut changes, pace, |x, y| x.v.as_ref().cmp_index(&y.v.as_ref())),
    }
    debug_assert!(changes.is_sorted_by(|x, y| index.cmp_eav(&x.fact(), &y.fact()).is_lt()));
    Box::new(changes.into_iter().cloned().map(Ok))
}

/// Sorts changes into the order of a tree.
pub(super) fn sorted<'a>(index: Index, mut changes: Vec<&'a FactChange>, pace: &Pace) -> Origin<'a> {
    sort(index, &mut changes, pace, |x, y| x.cmp(y, index));
    Box::new(changes.into_iter().cloned().map(Ok))
}

/// A stable sort by the first two components of `index`, and then by `rest`. A copy of those components decides most
/// comparisons without a cache miss.
fn sort(
    index: Index,
    changes: &mut [&FactChange],
    pace: &Pace,
    rest: impl Fn(&FactChange, &FactChange) -> Ordering,
) {
    let key = |change: &FactChange| datom_prefix(index, change.e, change.a.0, || change.v.as_ref());
    let mut keyed = Vec::from_iter(pace.each(changes.iter()).map(|change| (key(change), *change)));
    pace.sort(&mut keyed, |(x_key, x), (y_key, y)| x_key.cmp(y_key).then_with(|| rest(x, y)));
    changes.iter_mut().zip(keyed).for_each(|(place, (_, change))| *place = change);
}

/// The rows of a tree, as changes to an older tree.
pub(super) fn rows_of<'a>(tree: &Tree) -> Origin<'a> {
    Box::new(TreeRows { leaves: tree.leaves(&Range::all(tree.index())).complete(), leaf: None })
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
