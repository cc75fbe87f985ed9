//! Set operations on strictly ascending lists of entity ids.

use std::ops::Range;

use crate::values::saturating_usize;

/// If one list is this many times longer than the other, searching it is faster than a merge.
const SEARCH_RATIO: usize = 8;
/// The same ratio for testing each entry of the longer list in a bitmap.
const BITMAP_RATIO: usize = 24;
/// The number of entries that can be set and cleared in a bitmap in the time of one step of a merge.
const MARKS_PER_STEP: usize = 4;
/// The maximum number of ids that a bitmap spans, which takes 2 MiB.
const MAX_SPAN: u64 = 1 << 24;

/// The list that consecutive rows have in common. Once it has been used enough, its entries are marked in a bitmap,
/// which tests an id without a branch.
#[derive(Default)]
pub(super) struct RepeatedList {
    /// the side and the key of the list
    owner: (usize, u64),
    /// the merge steps that the list has taken part in
    steps: usize,
    /// the entries that are set in `bits`; empty if the list is not marked
    marked: Vec<u64>,
    /// by offset from the first marked entry
    bits: Vec<u64>,
}

impl RepeatedList {
    /// Records that `list` is about to be used for `steps` merge steps, and marks it if that pays off.
    #[inline]
    pub(super) fn is_marked(&mut self, owner: (usize, u64), list: &[u64], steps: usize) -> bool {
        if owner != self.owner {
            self.marked.iter().for_each(|id| self.bits[((id - self.marked[0]) / 64) as usize] = 0);
            self.marked.clear();
            (self.owner, self.steps) = (owner, 0);
        }
        if self.marked.is_empty() {
            self.steps += steps;
            if self.steps * MARKS_PER_STEP >= list.len() {
                self.mark(list);
            }
        }
        !self.marked.is_empty()
    }

    fn mark(&mut self, list: &[u64]) {
        let (Some(first), Some(last)) = (list.first(), list.last()) else { return };
        if last - first >= MAX_SPAN {
            return;
        }
        let words = ((last - first) / 64) as usize + 1;
        self.bits.resize(words.max(self.bits.len()), 0);
        list.iter().map(|id| id - first).for_each(|bit| self.bits[(bit / 64) as usize] |= 1 << (bit % 64));
        self.marked.extend_from_slice(list);
    }

    /// As [`intersect`], where `part` contains every marked entry that `other` can contain.
    #[inline]
    pub(super) fn intersect(&self, part: &[u64], other: &[u64], common: &mut Vec<u64>) {
        if other.len() > part.len() * BITMAP_RATIO {
            return intersect(part, other, common);
        }
        let (first, bits) = (self.marked[0], &self.bits[..]);
        let is_set = |bit: u64| bits.get(saturating_usize(bit / 64)).map_or(0, |word| word >> (bit % 64) & 1);
        for chunk in other.chunks(64) {
            let mut found: u64 =
                chunk.iter().rev().fold(0, |found, id| found << 1 | is_set(id.wrapping_sub(first)));
            while found != 0 {
                common.push(chunk[found.trailing_zeros() as usize]);
                found &= found - 1;
            }
        }
    }
}

/// The part of `list` in `range`.
#[inline]
pub(super) fn within<'l>(mut list: &'l [u64], range: &Range<u64>) -> &'l [u64] {
    if range.start > 0 {
        list = &list[list.partition_point(|id| *id < range.start)..];
    }
    if range.end < u64::MAX {
        list = &list[..list.partition_point(|id| *id < range.end)];
    }
    list
}

/// Fills the empty `common` with the ids that are in both lists. O(shorter * log(longer / shorter)).
pub(super) fn intersect(left: &[u64], right: &[u64], common: &mut Vec<u64>) {
    let (shorter, longer) = if left.len() <= right.len() { (left, right) } else { (right, left) };
    common.extend_from_slice(shorter);
    retain(common, longer);
}

/// Removes the `ids` that are not in `list`.
pub(super) fn retain(ids: &mut Vec<u64>, mut list: &[u64]) {
    if list.len() > ids.len() * SEARCH_RATIO {
        return ids.retain(|id| {
            list = from(list, *id);
            list.first() == Some(id)
        });
    }
    // Branch-free, because the order of the two heads is unpredictable.
    let (mut at, mut other, mut count) = (0, 0, 0);
    while at < ids.len() && other < list.len() {
        let (id, listed) = (ids[at], list[other]);
        ids[count] = id;
        count += usize::from(id == listed);
        at += usize::from(id <= listed);
        other += usize::from(id >= listed);
    }
    ids.truncate(count);
}

/// The entries of `list` that are not less than `id`. O(log distance).
#[inline]
fn from(mut list: &[u64], id: u64) -> &[u64] {
    let mut step = 8;
    while step < list.len() && list[step - 1] < id {
        list = &list[step..];
        step *= 4;
    }
    &list[list[..step.min(list.len())].partition_point(|entry| *entry < id)..]
}
