//! Finds the rows of an entity or an integer value in a sorted packed column, in constant time.
//!
//! A leaf builds one when it is decoded, in about two nanoseconds per row. Entity ids are dense, so it is usually a
//! bitmap with running counts, which takes two bits per id.

use std::ops::Range;

use smallvec::SmallVec;

use super::packed::PackedIntegers;
use crate::datoms::gallop::{gallop, search};

/// Keys per word of a bitmap.
const WORD_KEYS: u64 = 16;
/// A bitmap is used for up to this many possible keys per row.
const MAX_SPREAD: u64 = 16;
/// The minimum average number of rows in a bucket.
const BUCKET_ROWS: usize = 2;
/// The matches of a key are written in groups of this size, because a loop of varying length is mispredicted.
const GROUP: usize = 8;

/// An entity id, a reference, a long or an instant.
pub(crate) trait IntegerKey: Copy {
    /// Converts the key, preserving the order.
    fn signed(self) -> i64;

    /// Reinterprets the key, preserving only equality.
    fn bits(self) -> i64;
}

impl IntegerKey for i64 {
    #[inline]
    fn signed(self) -> i64 {
        self
    }

    #[inline]
    fn bits(self) -> i64 {
        self
    }
}

impl IntegerKey for u64 {
    /// No entity has an id above 2^62.
    #[inline]
    fn signed(self) -> i64 {
        i64::try_from(self).unwrap_or(i64::MAX)
    }

    #[inline]
    fn bits(self) -> i64 {
        self as i64
    }
}

/// An index of consecutive, ascending numbers of a column. It counts rows from the first of them.
#[derive(Debug)]
pub(crate) struct KeyIndex {
    /// the position of the first row in the column
    offset: u32,
    len: u32,
    least: i64,
    greatest: i64,
    /// no key has several rows
    unique: bool,
    layout: Layout,
}

#[derive(Debug)]
enum Layout {
    /// Every possible key has exactly one row.
    Consecutive,
    /// Numbers the distinct keys. Unless they are unique, `starts` has the first row of each, then the row count.
    Bitmap { words: Box<[BitmapWord]>, starts: Box<[u16]> },
    /// For sparse keys: the first row of each range of `2^shift` keys, then the row count.
    Buckets { shift: u32, starts: Box<[u16]> },
}

#[derive(Clone, Copy, Debug, Default)]
struct BitmapWord {
    /// one bit for each key that has a row
    present: u16,
    /// the number of bits set in the preceding words
    before: u16,
}

/// The number of bits set in each byte. The baseline of x86-64 has no instruction for this.
static ONES: [u8; 256] = {
    let (mut ones, mut byte) = ([0; 256], 0);
    while byte < ones.len() {
        ones[byte] = byte.count_ones() as u8;
        byte += 1;
    }
    ones
};

#[inline(always)]
fn ones(bits: u16) -> u32 {
    u32::from(ONES[usize::from(bits >> 8)]) + u32::from(ONES[usize::from(bits as u8)])
}

/// The number of present keys below `least + distance`, and 1 if that key is present, otherwise 0.
#[inline(always)]
fn rank(words: &[BitmapWord], distance: u64) -> (u32, u32) {
    let BitmapWord { present, before } = words[(distance / WORD_KEYS) as usize];
    // The key's bit becomes the highest, and those of greater keys are dropped.
    let bits = u32::from(present) << (WORD_KEYS - 1 - distance % WORD_KEYS);
    (u32::from(before) + ones(bits as u16 & (u16::MAX >> 1)), bits >> (WORD_KEYS - 1) & 1)
}

impl KeyIndex {
    /// Indexes `rows` of `column`, at most 65,535; `None` if there are none or they are not ascending.
    pub(crate) fn new(column: &PackedIntegers, rows: Range<usize>) -> Option<KeyIndex> {
        let mut keys = Vec::with_capacity(rows.len());
        column.chunks(rows.clone(), |chunk| keys.extend_from_slice(chunk));
        let (least, greatest) = (*keys.first()?, *keys.last()?);
        let unique = keys.is_sorted_by(|x, y| x < y);
        if !unique && !keys.is_sorted() {
            return None;
        }
        let span = greatest.abs_diff(least);
        let layout = if unique && span == keys.len() as u64 - 1 {
            Layout::Consecutive
        } else if span / MAX_SPREAD < keys.len() as u64 {
            let starts = if unique { Box::default() } else { first_rows(&keys) };
            Layout::Bitmap { words: bitmap(&keys, span), starts }
        } else {
            buckets(&keys, span)
        };
        Some(KeyIndex { offset: rows.start as u32, len: keys.len() as u32, least, greatest, unique, layout })
    }

    /// The rows of `key`. If it has none, the empty range where they would be.
    #[inline(always)]
    pub(crate) fn rows(&self, column: &PackedIntegers, key: i64) -> Range<u32> {
        if key < self.least {
            return 0..0;
        }
        if key > self.greatest {
            return self.len..self.len;
        }
        let distance = key.wrapping_sub(self.least) as u64;
        match &self.layout {
            Layout::Consecutive => distance as u32..distance as u32 + 1,
            Layout::Bitmap { words, starts } => {
                let (rank, present) = rank(words, distance);
                match self.unique {
                    true => rank..rank + present,
                    false => starts[rank as usize].into()..starts[(rank + present) as usize].into(),
                }
            }
            Layout::Buckets { shift, starts } => {
                let bucket = (distance >> shift) as usize;
                self.search(column, starts[bucket].into()..starts[bucket + 1].into(), key)
            }
        }
    }

    fn search(&self, column: &PackedIntegers, rows: Range<usize>, key: i64) -> Range<u32> {
        let at = |row: usize| column.get(self.offset as usize + row);
        let start = search(rows.clone(), |row| at(row) < key);
        start as u32..gallop(start..rows.end, |row| at(row) == key) as u32
    }

    /// Looks up ascending `keys`, which are numbered from `first`, and appends the key number of each match to
    /// `numbers`. Returns the matching rows if they are consecutive. Otherwise, it appends them to `rows`, which
    /// must be empty.
    pub(crate) fn find<K: IntegerKey>(
        &self,
        column: &PackedIntegers,
        keys: &[K],
        first: u32,
        numbers: &mut Vec<u32>,
        rows: &mut Vec<u32>,
    ) -> Option<Range<u32>> {
        if let [key] = keys {
            let found = self.rows(column, key.signed());
            numbers.extend(std::iter::repeat_n(first, found.len()));
            return Some(found);
        }
        let skipped = gallop(0..keys.len(), |i| keys[i].signed() < self.least);
        let keys = &keys[skipped..];
        let keys = &keys[..keys.partition_point(|key| key.signed() <= self.greatest)];
        let first = first + skipped as u32;
        if let Some(found) = self.aligned(column, keys) {
            numbers.extend(first..first + keys.len() as u32);
            return Some(found);
        }
        let least = self.least;
        let distance = move |key: K| key.signed().wrapping_sub(least) as u64;
        match &self.layout {
            Layout::Consecutive => {
                numbers.extend(first..first + keys.len() as u32);
                rows.extend(keys.iter().map(move |key| distance(*key) as u32));
            }
            Layout::Bitmap { words, .. } if self.unique => {
                let words = &**words;
                rows.extend(keys.iter().map(move |key| {
                    let (row, present) = rank(words, distance(*key));
                    row << 1 | present
                }));
                keep_present(rows, first, numbers);
            }
            _ => return self.find_ranges(column, keys, first, numbers, rows),
        }
        None
    }

    /// The rows of `keys`, if they are consecutive with one per key. This is typical when the keys come from another
    /// attribute of the same entities.
    fn aligned<K: IntegerKey>(&self, column: &PackedIntegers, keys: &[K]) -> Option<Range<u32>> {
        let (Some(first), Some(last)) = (keys.first(), keys.last()) else { return Some(0..0) };
        if !self.unique {
            return None;
        }
        let found = self.rows(column, first.signed()).start..self.rows(column, last.signed()).end;
        if found.len() != keys.len() {
            return None;
        }
        let (start, mut rest, mut differences) = ((self.offset + found.start) as usize, keys, 0);
        column.chunks(start..start + keys.len(), |chunk| {
            differences |= chunk.iter().zip(rest).fold(0, |all, (number, key)| all | (number ^ key.bits()));
            rest = &rest[chunk.len()..];
        });
        (differences == 0).then_some(found)
    }

    /// As [`KeyIndex::find`], for any number of rows per key.
    fn find_ranges<K: IntegerKey>(
        &self,
        column: &PackedIntegers,
        keys: &[K],
        first: u32,
        numbers: &mut Vec<u32>,
        rows: &mut Vec<u32>,
    ) -> Option<Range<u32>> {
        let ranges: SmallVec<[Range<u32>; 16]> =
            keys.iter().map(|key| self.rows(column, key.signed())).collect();
        let count = ranges.iter().map(|range| (range.end - range.start) as usize).sum();
        expand(&ranges, count, numbers, |key, _| first + key);
        if ranges.windows(2).all(|pair| pair[0].end == pair[1].start) {
            let start = ranges.first().map_or(0, |range| range.start);
            return Some(start..start + count as u32);
        }
        expand(&ranges, count, rows, |_, row| row);
        None
    }

    /// Bytes on the heap.
    pub(crate) fn heap_bytes(&self) -> usize {
        match &self.layout {
            Layout::Consecutive => 0,
            Layout::Bitmap { words, starts } => size_of_val(&**words) + size_of_val(&**starts),
            Layout::Buckets { starts, .. } => size_of_val(&**starts),
        }
    }
}

/// `rows` has an element per key: its row, followed by a bit that is set if the key is present. Reduces it to the rows
/// of the present keys, and appends their numbers, counted from `first`, to `numbers`.
fn keep_present(rows: &mut Vec<u32>, first: u32, numbers: &mut Vec<u32>) {
    let known = numbers.len();
    numbers.extend(first..first + rows.len() as u32);
    if rows.iter().fold(1, |all, row| all & row) == 1 {
        return rows.iter_mut().for_each(|row| *row >>= 1);
    }
    let (new, all, mut count) = (&mut numbers[known..], &mut rows[..], 0);
    for i in 0..all.len() {
        let row = all[i];
        (new[count], all[count]) = (first + i as u32, row >> 1);
        count += row as usize & 1;
    }
    numbers.truncate(known + count);
    rows.truncate(count);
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

fn bitmap(keys: &[i64], span: u64) -> Box<[BitmapWord]> {
    let mut words = vec![BitmapWord::default(); (span / WORD_KEYS) as usize + 1];
    // The current word is accumulated in a register, so that no store waits for the previous one.
    let (mut current, mut present) = (0, 0);
    for key in keys {
        let distance = key.wrapping_sub(keys[0]) as u64;
        let word = (distance / WORD_KEYS) as usize;
        present = (present & u16::from(word == current).wrapping_neg()) | 1 << (distance % WORD_KEYS);
        words[word].present = present;
        current = word;
    }
    let mut before = 0;
    for word in &mut words {
        word.before = before;
        before += ones(word.present) as u16;
    }
    words.into()
}

/// The first row of each distinct key, then the row count.
fn first_rows(keys: &[i64]) -> Box<[u16]> {
    let (mut starts, mut distinct) = (vec![0; keys.len() + 1], 1);
    for (i, pair) in keys.windows(2).enumerate() {
        starts[distinct] = i as u16 + 1;
        distinct += usize::from(pair[0] != pair[1]);
    }
    starts[distinct] = keys.len() as u16;
    starts[..=distinct].into()
}

fn buckets(keys: &[i64], span: u64) -> Layout {
    let most = (keys.len() / BUCKET_ROWS).max(2) as u64;
    let shift = span.ilog2() + 1 - most.ilog2();
    let mut starts = vec![0; (span >> shift) as usize + 2];
    for (row, key) in keys.iter().enumerate() {
        starts[(key.wrapping_sub(keys[0]) as u64 >> shift) as usize + 1] = row as u16 + 1;
    }
    let mut before = 0;
    for start in &mut starts {
        before = before.max(*start);
        *start = before;
    }
    Layout::Buckets { shift, starts: starts.into() }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Ascending numbers whose gaps are at least `least_gap`, and below `least_gap + 2^bits`.
    fn ascending(start: i64, gaps: &[u64], least_gap: i64, bits: u32) -> Vec<i64> {
        let step = |sum: &mut i64, gap: &u64| {
            *sum = sum.saturating_add(least_gap + (gap % (1 << bits)) as i64);
            Some(*sum)
        };
        gaps.iter().scan(start, step).collect()
    }

    proptest! {
        #[test]
        fn finds_the_rows_that_a_scan_finds(
            start in prop::sample::select(vec![i64::MIN, -100, 3 << 42]),
            gaps in prop::collection::vec(any::<u64>(), 4..400),
            least_gap in 0_i64..2,
            bits in prop::sample::select(vec![0_u32, 1, 3, 9, 40, 62]),
            (stride, noise) in (1_usize..4, 0_usize..3),
        ) {
            let numbers = ascending(start, &gaps, least_gap, bits);
            let column = PackedIntegers::of(&numbers);
            let (index, numbers) = (KeyIndex::new(&column, 3..numbers.len()).unwrap(), &numbers[3..]);
            let mut keys: Vec<i64> = numbers.iter().copied().step_by(stride).collect();
            if noise > 0 {
                keys.extend(numbers.iter().step_by(5).map(|key| key.saturating_add(noise as i64 - 1)));
                keys.extend([i64::MIN, i64::MAX]);
            }
            keys.sort_unstable();
            let mut expected = Vec::new();
            for (number, key) in (7_u32..).zip(&keys) {
                let rows = numbers.partition_point(|x| x < key) as u32..numbers.partition_point(|x| x <= key) as u32;
                prop_assert_eq!(index.rows(&column, *key), rows.clone());
                expected.extend(rows.map(|row| (number, row)));
            }
            let (mut found, mut rows) = (Vec::new(), Vec::new());
            let consecutive = index.find(&column, &keys, 7, &mut found, &mut rows);
            rows.extend(consecutive.into_iter().flatten());
            prop_assert_eq!(found.len(), rows.len());
            prop_assert_eq!(Vec::from_iter(found.into_iter().zip(rows)), expected);
        }
    }

    #[test]
    fn unsorted_numbers_get_no_index() {
        assert!(KeyIndex::new(&PackedIntegers::of(&[1, 3, 2]), 0..3).is_none());
    }
}
