//! Maps ascending ids to their rows in constant time. Leaves, attribute columns and the lookup tables of queries use it.
//!
//! Entity ids are dense, so it is a bitmap with running counts, which takes two bits per possible id, and nothing if
//! the ids have no gaps. If ids repeat, it also takes four bytes per distinct id. Only the differences between ids
//! matter, so they may also be the bits of ascending signed numbers.

use std::ops::Range;

use smallvec::SmallVec;

/// The number of ids per block of the bitmap.
const BLOCK_IDS: u64 = 32;
/// [`IdIndex::of`] accepts up to this many possible ids per row.
const MAX_SPREAD: u64 = 16;
/// The matches of an id are written in groups of this size, because a loop of varying length is mispredicted.
const GROUP: usize = 8;

/// Numbers the distinct ids of a sorted column, and records the rows of each.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct IdIndex {
    least: u64,
    greatest: u64,
    /// the number of distinct ids if they have no gaps, and otherwise zero
    consecutive: u64,
    /// empty if the ids have no gaps
    blocks: Vec<Block>,
    /// the first row of each id, then the number of rows; empty while every id has one row
    starts: Vec<u32>,
    rows: u32,
}

/// Which of [`BLOCK_IDS`] consecutive ids have a row.
#[derive(Clone, Copy, Debug, Default)]
struct Block {
    bits: u32,
    /// the number of bits set in earlier blocks
    rank: u32,
}

impl IdIndex {
    /// The number of an id that has no row.
    pub const NONE: u32 = u32::MAX;

    /// Indexes ascending `ids`; `None` if there are none or they are too sparse. O(rows).
    pub(crate) fn of(ids: &[u64]) -> Option<IdIndex> {
        let (least, greatest, rows) = (*ids.first()?, *ids.last()?, ids.len() as u64);
        let (span, mut index) = (greatest.wrapping_sub(least), IdIndex::default());
        if span == rows - 1 && ids.is_sorted_by(|x, y| x != y) {
            return Some(IdIndex { least, greatest, consecutive: rows, rows: rows as u32, ..index });
        }
        if span / MAX_SPREAD >= rows {
            return None;
        }
        index.append(ids, usize::MAX);
        index.finish();
        Some(index)
    }

    /// Appends a row for each of `ids`, which must continue to ascend and may repeat. Returns false, and appends
    /// nothing, if the bitmap would take more than `max_bytes`.
    pub fn append(&mut self, ids: &[u64], max_bytes: usize) -> bool {
        let (Some(&first), Some(&last)) = (ids.first(), ids.last()) else { return true };
        let (least, before) = if self.rows == 0 { (first, !first) } else { (self.least, self.greatest) };
        let needed = last.wrapping_sub(least) / BLOCK_IDS + 1;
        if needed > (max_bytes / size_of::<Block>()) as u64 {
            return false;
        }
        self.blocks.resize(needed as usize, Block::default());
        // The bits of a block are collected in a register, because reloading them for each id is slow.
        let (blocks, mut at) = (&mut self.blocks[..], (first.wrapping_sub(least) / BLOCK_IDS) as usize);
        let (mut bits, mut previous, mut repeats) = (blocks[at].bits, before, false);
        for &id in ids {
            let offset = id.wrapping_sub(least);
            let block = (offset / BLOCK_IDS) as usize;
            bits = (bits * u32::from(block == at)) | (1 << (offset % BLOCK_IDS));
            repeats |= id == previous;
            (blocks[block].bits, at, previous) = (bits, block, id);
        }
        (self.least, self.greatest, previous) = (least, last, before);
        self.append_rows(ids.iter().map(|id| std::mem::replace(&mut previous, *id) != *id), repeats);
        true
    }

    /// Appends rows whose keys the caller numbers. `is_new` is true for each row that starts a key, and `repeats` if
    /// any row does not.
    pub fn append_rows(&mut self, is_new: impl ExactSizeIterator<Item = bool>, repeats: bool) {
        let (first, count) = (self.rows, is_new.len());
        self.rows += count as u32;
        if self.starts.is_empty() {
            if !repeats {
                return;
            }
            self.starts.extend(0..first);
        }
        let mut len = self.starts.len();
        self.starts.resize(len + count + 1, 0);
        // There is no branch, which would be mispredicted once per key.
        for (is_new, row) in is_new.zip(first..) {
            self.starts[len] = row;
            len += usize::from(is_new);
        }
        self.starts.truncate(len);
    }

    /// Removes the bitmap of an unfinished index and returns its ids, ascending. Their rows remain.
    pub fn take_ids(&mut self) -> Vec<u64> {
        let mut ids = Vec::new();
        for (Block { mut bits, .. }, number) in std::mem::take(&mut self.blocks).into_iter().zip(0u64..) {
            while bits != 0 {
                ids.push(self.least.wrapping_add(number * BLOCK_IDS + u64::from(bits.trailing_zeros())));
                bits &= bits - 1;
            }
        }
        ids
    }

    /// Prepares the index for lookups, after the last row.
    pub fn finish(&mut self) {
        if !self.starts.is_empty() {
            self.starts.push(self.rows);
            self.starts.shrink_to_fit();
        }
        let mut count = 0;
        for block in &mut self.blocks {
            block.rank = count;
            count += block.bits.count_ones();
        }
        if u64::from(count).checked_sub(1) == Some(self.greatest.wrapping_sub(self.least)) {
            (self.consecutive, self.blocks) = (count.into(), Vec::new());
        }
    }

    /// Appends the number of each of `ids`, or [`IdIndex::NONE`], to `numbers`.
    #[inline]
    pub fn numbers(&self, ids: impl Iterator<Item = u64>, numbers: &mut Vec<u32>) {
        let (least, count, blocks) = (self.least, self.consecutive, &self.blocks[..]);
        let offsets = ids.map(move |id| id.wrapping_sub(least));
        if blocks.is_empty() {
            numbers.extend(offsets.map(move |at| if at < count { at as u32 } else { IdIndex::NONE }));
        } else {
            // All ones if the id is absent. A branch on that would often be mispredicted.
            let ranks = offsets.map(move |offset| rank(blocks, offset));
            numbers.extend(ranks.map(|(rank, present)| rank | present.wrapping_sub(1)));
        }
    }

    /// The rows of `id`. For an absent id between the least and the greatest, the empty range where they would be.
    #[inline(always)]
    pub(crate) fn rows(&self, id: u64) -> Range<u32> {
        let offset = id.wrapping_sub(self.least);
        let (rank, present) =
            if offset < self.consecutive { (offset as u32, 1) } else { rank(&self.blocks, offset) };
        match self.starts() {
            None => rank..rank + present,
            Some(starts) => starts[rank as usize]..starts[(rank + present) as usize],
        }
    }

    /// Looks up `ids`, which are numbered from `first`, and appends that number to `numbers` for each match. Either
    /// returns the matching rows as a range, or appends them to `rows`, which must be empty.
    #[inline]
    pub(crate) fn find(
        &self,
        ids: impl Iterator<Item = u64>,
        first: u32,
        numbers: &mut Vec<u32>,
        rows: &mut Vec<u32>,
    ) -> Option<Range<u32>> {
        if !self.starts.is_empty() {
            return list_matches(ids.map(|id| self.rows(id)), first, numbers, rows);
        }
        self.numbers(ids, rows);
        keep_present(rows, first, numbers);
        None
    }

    /// The first row of each id, then the number of rows; `None` if the id with number `i` has only row `i`.
    #[inline]
    #[must_use]
    pub fn starts(&self) -> Option<&[u32]> {
        (!self.starts.is_empty()).then_some(&self.starts)
    }

    /// Bytes on the heap.
    #[must_use]
    pub fn heap_bytes(&self) -> usize {
        size_of_val(&self.blocks[..]) + size_of_val(&self.starts[..])
    }
}

/// The number of bits set before `offset`, and the bit at `offset`. Both are zero beyond the last block.
#[inline(always)]
fn rank(blocks: &[Block], offset: u64) -> (u32, u32) {
    let block = usize::try_from(offset / BLOCK_IDS).ok().and_then(|at| blocks.get(at));
    let Block { bits, rank } = block.copied().unwrap_or_default();
    // The bit at `offset` becomes the highest, and later ones are dropped.
    let bits = bits << (BLOCK_IDS - 1 - offset % BLOCK_IDS);
    (rank + (bits << 1).count_ones(), bits >> (BLOCK_IDS - 1))
}

/// Removes [`IdIndex::NONE`] from `rows`, and appends the former positions of the rest, counted from `first`, to
/// `numbers`.
fn keep_present(rows: &mut Vec<u32>, first: u32, numbers: &mut Vec<u32>) {
    let known = numbers.len();
    numbers.extend(first..first + rows.len() as u32);
    if !rows.contains(&IdIndex::NONE) {
        return;
    }
    let (new, all, mut count) = (&mut numbers[known..], &mut rows[..], 0);
    for i in 0..all.len() {
        let row = all[i];
        (new[count], all[count]) = (first + i as u32, row);
        count += usize::from(row != IdIndex::NONE);
    }
    numbers.truncate(known + count);
    rows.truncate(count);
}

/// As [`IdIndex::find`], given the rows of each id.
#[inline]
pub(crate) fn list_matches(
    ranges: impl Iterator<Item = Range<u32>>,
    first: u32,
    numbers: &mut Vec<u32>,
    rows: &mut Vec<u32>,
) -> Option<Range<u32>> {
    let ranges: SmallVec<Range<u32>, 16> = ranges.collect();
    let count = ranges.iter().map(|range| (range.end - range.start) as usize).sum();
    expand(&ranges, count, numbers, |key, _| first + key);
    if ranges.windows(2).all(|pair| pair[0].end == pair[1].start) {
        let start = ranges.first().map_or(0, |range| range.start);
        return Some(start..start + count as u32);
    }
    expand(&ranges, count, rows, |_, row| row);
    None
}

/// Appends `value(index of the range, row)` for each of the `count` rows in `ranges`.
#[inline]
fn expand(ranges: &[Range<u32>], count: usize, out: &mut Vec<u32>, value: impl Fn(u32, u32) -> u32) {
    let known = out.len();
    out.resize(known + count + GROUP, 0);
    let (new, mut at) = (&mut out[known..], 0);
    for (key, range) in ranges.iter().enumerate() {
        let (len, mut done) = ((range.end - range.start) as usize, 0);
        // The next range overwrites the surplus of the last group.
        loop {
            for (i, slot) in new[at + done..][..GROUP].iter_mut().enumerate() {
                *slot = value(key as u32, range.start + (done + i) as u32);
            }
            done += GROUP;
            if done >= len {
                break;
            }
        }
        at += len;
    }
    out.truncate(known + count);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_rows_of_each_id() {
        for (repeats, gap) in [(1, 1), (1, 2), (3, 1), (3, 2)] {
            let ids: Vec<u64> = (0..500).map(|i| (1 << 42) + i / repeats * gap).collect();
            let mut in_batches = IdIndex::default();
            assert!(ids.chunks(7).all(|ids| in_batches.append(ids, usize::MAX)));
            in_batches.finish();
            for index in [IdIndex::of(&ids).expect("the ids are dense"), in_batches] {
                for id in (1 << 42) - 2..(1 << 42) + 1100 {
                    let expected: Vec<u32> = (0..500).filter(|row| ids[*row as usize] == id).collect();
                    assert_eq!(Vec::from_iter(index.rows(id)), expected);
                    let (mut numbers, mut rows) = (vec![3], Vec::new());
                    let range = index.find([0, id, u64::MAX].into_iter(), 7, &mut numbers, &mut rows);
                    assert_eq!(range.map_or(rows, Vec::from_iter), expected);
                    assert_eq!(numbers, [vec![3], vec![8; expected.len()]].concat());
                }
            }
        }
    }

    #[test]
    fn sparse_ids_get_no_index() {
        let ids: Vec<u64> = (0..500).map(|i| i * 17).collect();
        assert!(IdIndex::of(&ids).is_none() && IdIndex::of(&[]).is_none());
    }
}
