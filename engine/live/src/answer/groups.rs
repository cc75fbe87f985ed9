//! Finds the groups in which two answers differ, without reading the slices that they share.

use std::cmp::Ordering;
use std::sync::Arc;

use annals_db::CompactSort;

use super::{Answer, Part, Shape};
use crate::rows::Group;

/// A key whose rows differ.
pub(super) struct GroupChange<'a> {
    /// for a list, the number of rows before the group in the new answer
    pub(super) position: usize,
    pub(super) old: Option<Group<'a>>,
    pub(super) new: Option<Group<'a>>,
}

/// Consecutive parts that the answers do not share, which cover the same window in both.
struct Gap<'a> {
    position: usize,
    old: &'a [Part],
    new: &'a [Part],
}

/// Calls `visit` for each difference, by ascending key.
pub(super) fn each_change<'a>(old: &'a Answer, new: &'a Answer, mut visit: impl FnMut(GroupChange<'a>)) {
    let gaps = gaps(&old.parts, &new.parts);
    if old.shape != Shape::SharedEntities && new.shape != Shape::SharedEntities {
        return gaps.iter().for_each(|gap| merge(gap.position, groups(gap.old), groups(gap.new), &mut visit));
    }
    let distinct = |side: fn(&Gap<'a>) -> &'a [Part]| {
        let mut all: Vec<Group<'a>> = gaps.iter().flat_map(|gap| groups(side(gap))).collect();
        all.compact().sort_by_key(|group| group.key);
        all.dedup_by_key(|group| group.key);
        all.into_iter()
    };
    let mut changes = Vec::new();
    merge(0, distinct(|gap| gap.old), distinct(|gap| gap.new), &mut |change| changes.push(change));
    // An entity that a shared slice has is the same in both answers.
    let keys: Vec<u64> = changes.iter().filter_map(|change| Some(change.old.or(change.new)?.key)).collect();
    let mut is_kept = vec![false; keys.len()];
    let mut replaced = gaps.iter().flat_map(|gap| gap.new).peekable();
    let may_move = changes.iter().any(|change| change.old.is_none() || change.new.is_none());
    for part in new.parts.iter().filter(|_| may_move) {
        if replaced.next_if(|next| next.start == part.start).is_none() {
            mark_common(&keys, part.slice.keys(), &mut is_kept);
        }
    }
    changes.into_iter().zip(is_kept).filter(|(_, is_kept)| !is_kept).for_each(|(change, _)| visit(change));
}

fn gaps<'a>(old: &'a [Part], new: &'a [Part]) -> Vec<Gap<'a>> {
    let is_shared = |i: usize, j: usize| {
        old.get(i).zip(new.get(j)).is_some_and(|(old, new)| Arc::ptr_eq(&old.slice, &new.slice))
    };
    let (mut gaps, mut i, mut j, mut position) = (Vec::new(), 0, 0, 0);
    while i < old.len() || j < new.len() {
        if is_shared(i, j) {
            (i, j, position) = (i + 1, j + 1, position + new[j].rows);
            continue;
        }
        let (first_old, first_new) = (i, j);
        while (i < old.len() || j < new.len()) && !is_shared(i, j) {
            match (old.get(i), new.get(j)) {
                (Some(old), new) if new.is_none_or(|new| old.start <= new.start) => i += 1,
                _ => j += 1,
            }
        }
        gaps.push(Gap { position, old: &old[first_old..i], new: &new[first_new..j] });
        position += new[first_new..j].iter().map(|part| part.rows).sum::<usize>();
    }
    gaps
}

fn groups(parts: &[Part]) -> impl Iterator<Item = Group<'_>> {
    parts.iter().flat_map(|part| part.slice.groups())
}

fn merge<'a>(
    mut position: usize,
    old: impl Iterator<Item = Group<'a>>,
    new: impl Iterator<Item = Group<'a>>,
    visit: &mut impl FnMut(GroupChange<'a>),
) {
    let (mut olds, mut news) = (old.peekable(), new.peekable());
    loop {
        let order = match (olds.peek(), news.peek()) {
            (Some(old), Some(new)) => old.key.cmp(&new.key),
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (None, None) => return,
        };
        let (old, new) = (olds.next_if(|_| order.is_le()), news.next_if(|_| order.is_ge()));
        if old.map(|group| group.bytes()) != new.map(|group| group.bytes()) {
            visit(GroupChange { position, old, new });
        }
        position += new.map_or(0, |group| group.len());
    }
}

/// Marks those of `keys` that are among `others`. Both ascend; the shorter list is searched for in the longer.
fn mark_common(keys: &[u64], others: &[u64], marks: &mut [bool]) {
    if keys.len() <= others.len() {
        keys.iter().zip(marks).for_each(|(key, mark)| *mark |= others.binary_search(key).is_ok());
    } else {
        others.iter().filter_map(|other| keys.binary_search(other).ok()).for_each(|at| marks[at] = true);
    }
}
