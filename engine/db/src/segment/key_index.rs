//! Finds the rows of an entity or an integer value in a sorted packed column, in constant time.
//!
//! Building one takes about two nanoseconds per row, so a leaf waits until its searches have cost as much. Entity ids
//! are dense, so it is usually an [`IdIndex`]. Sparse keys are divided into buckets, which are searched.

use std::ops::Range;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::packed::PackedIntegers;
use crate::datoms::gallop::{gallop, search};
use crate::datoms::id_index::{IdIndex, list_matches};

/// The minimum average number of rows in a bucket.
const BUCKET_ROWS: usize = 2;
/// Indexing this many rows costs about as much as one binary search.
const ROWS_PER_SEARCH: usize = 128;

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
    Dense(IdIndex),
    /// For sparse keys: the first row of each range of `2^shift` keys, then the row count.
    Buckets {
        shift: u32,
        starts: Box<[u16]>,
    },
}

/// An index that is built once it is worthwhile. A leaf that is evicted after a few lookups never pays for it.
#[derive(Debug, Default)]
pub(crate) struct LazyKeyIndex {
    index: OnceLock<Option<KeyIndex>>,
    searches: AtomicUsize,
}

impl LazyKeyIndex {
    /// The index of `rows` of `column`, for looking up this many `keys`; `None` if the caller should search instead.
    /// Calls `grown` after building it.
    #[inline(always)]
    pub(crate) fn get(
        &self,
        column: &PackedIntegers,
        rows: Range<usize>,
        keys: usize,
        grown: impl Fn(),
    ) -> Option<&KeyIndex> {
        match self.index.get() {
            Some(index) => index.as_ref(),
            None => self.build_if_due(column, rows, keys).inspect(|_| grown()),
        }
    }

    /// The index, if it has been built.
    #[inline]
    pub(crate) fn built(&self) -> Option<&KeyIndex> {
        self.index.get()?.as_ref()
    }

    /// Bytes on the heap.
    pub(crate) fn heap_bytes(&self) -> usize {
        self.built().map_or(0, KeyIndex::heap_bytes)
    }

    #[cold]
    fn build_if_due(&self, column: &PackedIntegers, rows: Range<usize>, keys: usize) -> Option<&KeyIndex> {
        if self.searches.fetch_add(keys, Ordering::Relaxed) + keys <= rows.len().div_ceil(ROWS_PER_SEARCH) {
            return None;
        }
        self.index.get_or_init(|| KeyIndex::new(column, rows)).as_ref()
    }
}

impl KeyIndex {
    /// Indexes `rows` of `column`, at most 65,535; `None` if there are none or they are not ascending.
    pub(crate) fn new(column: &PackedIntegers, rows: Range<usize>) -> Option<KeyIndex> {
        let mut keys = Vec::with_capacity(rows.len());
        column.chunks(rows.clone(), |chunk| keys.extend(chunk.iter().map(|key| *key as u64)));
        let (least, greatest) = (keys.first()?.bits(), keys.last()?.bits());
        let unique = keys.is_sorted_by(|x, y| x.bits() < y.bits());
        if !unique && !keys.is_sorted_by_key(|key| key.bits()) {
            return None;
        }
        let layout =
            IdIndex::of(&keys).map_or_else(|| buckets(&keys, greatest.abs_diff(least)), Layout::Dense);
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
        match &self.layout {
            Layout::Dense(ids) => ids.rows(key as u64),
            Layout::Buckets { shift, starts } => {
                let bucket = (key.abs_diff(self.least) >> shift) as usize;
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
        match &self.layout {
            Layout::Dense(ids) => ids.find(keys.iter().map(|key| key.signed() as u64), first, numbers, rows),
            Layout::Buckets { .. } => {
                list_matches(keys.iter().map(|key| self.rows(column, key.signed())), first, numbers, rows)
            }
        }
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

    /// Bytes on the heap.
    pub(crate) fn heap_bytes(&self) -> usize {
        match &self.layout {
            Layout::Dense(ids) => ids.heap_bytes(),
            Layout::Buckets { starts, .. } => size_of_val(&**starts),
        }
    }
}

fn buckets(keys: &[u64], span: u64) -> Layout {
    let most = (keys.len() / BUCKET_ROWS).max(2) as u64;
    let shift = span.ilog2() + 1 - most.ilog2();
    let mut starts = vec![0; (span >> shift) as usize + 2];
    for (row, key) in keys.iter().enumerate() {
        starts[(key.wrapping_sub(keys[0]) >> shift) as usize + 1] = row as u16 + 1;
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
