//! The edits that turn the rows of one group into those of another, in O(n log n).
//!
//! The edits are minimal if the common rows keep their order, and a single row that has moved costs two. Other
//! permutations get correct edits that may be longer than necessary.

use std::ops::Range;

use annals_db::CompactSort;

use crate::rows::{Group, Row};

/// Calls `replace` with ranges of old rows and the ranges of new rows that replace them, in ascending order. One of
/// the two may be empty.
pub(super) fn each(old: &Group<'_>, new: &Group<'_>, mut replace: impl FnMut(Range<usize>, Range<usize>)) {
    let shorter = old.len().min(new.len());
    let prefix = (0..shorter).take_while(|at| old.row(*at) == new.row(*at)).count();
    let is_equal_from_end = |back: &usize| old.row(old.len() - back) == new.row(new.len() - back);
    let suffix = (1..=shorter - prefix).take_while(is_equal_from_end).count();
    let (mut olds, mut news) = (prefix..old.len() - suffix, prefix..new.len() - suffix);
    let (in_old, in_new) = (Positions::of(old, olds.clone()), Positions::of(new, news.clone()));
    while !olds.is_empty() && !news.is_empty() {
        let (i, j) = (olds.start, news.start);
        let (removed, inserted) = match (in_new.distance(old.row(i), j), in_old.distance(new.row(j), i)) {
            (Some(0), _) => {
                (olds.start, news.start) = (i + 1, j + 1);
                continue;
            }
            (None, _) => (1, 0),
            // Of two rows that have changed places, the one that has moved farther is edited.
            (Some(old_moved), Some(new_moved)) if old_moved > new_moved => (1, 0),
            (Some(_), _) => (0, 1),
        };
        (olds.start, news.start) = (i + removed, j + inserted);
        replace(i..olds.start, j..news.start);
    }
    if !olds.is_empty() || !news.is_empty() {
        replace(olds, news);
    }
}

/// Rows with their positions, sorted.
struct Positions<'a>(Vec<(Row<'a>, usize)>);

impl<'a> Positions<'a> {
    fn of(group: &Group<'a>, rows: Range<usize>) -> Positions<'a> {
        let mut positions: Vec<_> = rows.map(|at| (group.row(at), at)).collect();
        positions.compact().sort_unstable();
        Positions(positions)
    }

    /// How far after `from` the next occurrence of `row` is.
    fn distance(&self, row: Row<'_>, from: usize) -> Option<usize> {
        let (next, at) = self.0.get(self.0.partition_point(|entry| *entry < (row, from)))?;
        (*next == row).then(|| at - from)
    }
}
