//! The decimals of one attribute in a leaf. They are stored one after the other, and bit-packed in memory.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::packed::PackedIntegers;
use super::selection::Selection;
use crate::datoms::decimal::Decimal;
use crate::datoms::value::{Value, ValueRef};

/// Rows that are boxed together when one of them is borrowed as a value.
const BOXED_ROWS: usize = 32;
/// The memory use of a boxed decimal, in bytes.
const BOXED_BYTES: usize = 96;
/// The weight grows in steps of this many groups of boxed rows.
const GROUPS_PER_STEP: usize = 8;

type BoxedGroup = OnceLock<Box<[Value]>>;

/// Decimals that each fit in a word.
#[derive(Debug)]
pub(crate) struct PackedDecimals {
    words: PackedIntegers,
    len: usize,
    /// the values that [`PackedDecimals::borrow`] returns references to
    boxed: OnceLock<Box<[BoxedGroup]>>,
    boxed_groups: AtomicUsize,
}

impl PackedDecimals {
    pub(crate) fn new(decimals: &[Decimal]) -> PackedDecimals {
        let words: Vec<i64> = decimals.iter().map(|decimal| decimal.word()).collect();
        PackedDecimals {
            words: PackedIntegers::of(&words),
            len: decimals.len(),
            boxed: OnceLock::new(),
            boxed_groups: AtomicUsize::new(0),
        }
    }

    /// Decimal `i`. O(1).
    #[inline]
    pub(crate) fn get(&self, i: usize) -> Decimal {
        Decimal::from_word(self.words.get(i))
    }

    /// Appends the decimals of `rows` to `out`.
    pub(crate) fn copy_into(&self, rows: &Selection<'_>, out: &mut Vec<Decimal>) {
        self.words.copy_into(rows, out);
    }

    /// Decimal `i` as a value. On first access, it is boxed together with the adjacent rows, and `grown` is called if
    /// that increases [`PackedDecimals::heap_bytes`].
    pub(crate) fn borrow(&self, i: usize, grown: impl FnOnce()) -> ValueRef<'_> {
        let groups =
            self.boxed.get_or_init(|| (0..self.len.div_ceil(BOXED_ROWS)).map(|_| OnceLock::new()).collect());
        let (first, mut is_new) = (i - i % BOXED_ROWS, false);
        let group = groups[i / BOXED_ROWS].get_or_init(|| {
            is_new = true;
            (first..self.len.min(first + BOXED_ROWS)).map(|row| self.get(row).to_value()).collect()
        });
        if is_new && self.boxed_groups.fetch_add(1, Ordering::Relaxed).is_multiple_of(GROUPS_PER_STEP) {
            grown();
        }
        group[i - first].as_ref()
    }

    /// Bytes on the heap.
    pub(crate) fn heap_bytes(&self) -> usize {
        let groups = self.boxed_groups.load(Ordering::Relaxed).next_multiple_of(GROUPS_PER_STEP);
        let directory = self.boxed.get().map_or(0, |groups| size_of_val(&**groups));
        self.words.heap_bytes() + directory + (groups * BOXED_ROWS).min(self.len) * BOXED_BYTES
    }
}
