//! The difference between two answers, in the form in which a client applies it.

use std::ops::Range;

use super::groups::{GroupChange, each_change};
use super::{Answer, Shape, edit};
use crate::rows::{Group, Rows};

/// The edits of a list, or those of a scope. It depends only on the two results, and not on their slices.
#[derive(Clone, Debug, Default)]
pub struct Difference {
    /// For a list: the edits, to be applied in order.
    pub splices: Vec<Splice>,
    /// For a list: the rows that the splices insert.
    pub inserted: Rows,
    /// For a scope: the entities that have left it, ascending.
    pub left: Vec<u64>,
    /// For a scope: the datoms that the remaining entities have lost.
    pub retracted: Rows,
    /// For a scope: the new datoms, including all those of the entities that have entered it.
    pub asserted: Rows,
}

/// Replaces consecutive rows of a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Splice {
    /// The index of the first row, after the earlier splices have been applied.
    pub at: usize,
    /// The number of rows to remove.
    pub removed: usize,
    /// The number of rows to insert in their place.
    pub inserted: usize,
}

pub(super) fn between(old: &Answer, new: &Answer) -> Difference {
    let mut difference = Difference::default();
    let is_list = old.shape == Shape::List && new.shape == Shape::List;
    each_change(old, new, |change| match is_list {
        true => difference.add_to_list(&change),
        false => difference.add_to_scope(&change),
    });
    difference
}

impl Difference {
    /// Whether the results are equal.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.splices.is_empty()
            && self.left.is_empty()
            && self.retracted.is_empty()
            && self.asserted.is_empty()
    }

    fn add_to_list(&mut self, change: &GroupChange<'_>) {
        let mut replace = |olds: Range<usize>, news: Range<usize>| {
            let next = Splice { at: change.position + news.start, removed: olds.len(), inserted: news.len() };
            match self.splices.last_mut() {
                Some(last) if last.at + last.inserted == next.at => {
                    last.removed += next.removed;
                    last.inserted += next.inserted;
                }
                _ => self.splices.push(next),
            }
            change.new.iter().for_each(|new| self.inserted.push(new, news.clone()));
        };
        let all = |group: Option<Group<'_>>| 0..group.map_or(0, |group| group.len());
        match (&change.old, &change.new) {
            (Some(old), Some(new)) => edit::each(old, new, replace),
            _ => replace(all(change.old), all(change.new)),
        }
    }

    fn add_to_scope(&mut self, change: &GroupChange<'_>) {
        match (&change.old, &change.new) {
            (Some(old), Some(new)) => edit::each(old, new, |olds, news| {
                self.retracted.push(old, olds);
                self.asserted.push(new, news);
            }),
            (None, Some(new)) => self.asserted.push(new, 0..new.len()),
            (old, None) => self.left.extend(old.map(|old| old.key)),
        }
    }
}
