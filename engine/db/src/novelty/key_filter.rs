//! A Bloom filter over the keys of a run, so that a lookup skips a run without its key in one memory access.
//!
//! The key is the entity in EAVT, the attribute and entity in AEVT, and the attribute and value in AVET. The filter of
//! a long run takes one to two bytes per event, and wrongly passes a few percent of absent keys at most.
//! A smaller filter lets a lookup skip a whole layer that lacks its attribute.

use std::hash::Hasher;
use std::sync::atomic::{AtomicU64, Ordering};

use rustc_hash::FxHasher;

use super::event::{Event, SeekKey};
use crate::datoms::id::AttrId;
use crate::datoms::order::Index;
use crate::datoms::split_mix::STEP;
use crate::datoms::value::ValueRef;

/// The most events per word of a filter.
const EVENTS_PER_WORD: usize = 8;
/// The size of the smallest filter, in words.
const MIN_WORDS: usize = 8;

/// A set of keys with false positives. Each key sets three bits of one word.
#[derive(Clone, Debug)]
pub(crate) struct KeyFilter {
    /// their number is a power of two
    words: Box<[u64]>,
}

/// The hash of a key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeyHash(u64);

/// A set of attributes, with false positives among ids that differ by a multiple of 512.
#[derive(Debug, Default)]
pub(crate) struct AttributeFilter([AtomicU64; 8]);

impl AttributeFilter {
    #[inline]
    pub(super) fn insert(&self, a: AttrId) {
        if !self.may_contain(a) {
            let (word, bit) = self.place(a);
            word.fetch_or(bit, Ordering::Release);
        }
    }

    #[inline]
    pub(crate) fn may_contain(&self, a: AttrId) -> bool {
        let (word, bit) = self.place(a);
        word.load(Ordering::Acquire) & bit != 0
    }

    #[inline]
    fn place(&self, a: AttrId) -> (&AtomicU64, u64) {
        (&self.0[(a.0 / u64::BITS) as usize % self.0.len()], 1 << (a.0 % u64::BITS))
    }
}

impl KeyFilter {
    /// An empty filter for the keys of this many events.
    pub(crate) fn new(events: usize) -> KeyFilter {
        let words = events.div_ceil(EVENTS_PER_WORD).next_power_of_two().max(MIN_WORDS);
        KeyFilter { words: vec![0; words].into() }
    }

    /// True if the filter is large enough for this many events.
    pub(crate) fn has_room(&self, events: usize) -> bool {
        events <= self.words.len() * EVENTS_PER_WORD
    }

    pub(crate) fn insert(&mut self, key: KeyHash) {
        let (word, bits) = self.place(key);
        self.words[word] |= bits;
    }

    /// False only if `key` was never inserted.
    #[inline]
    pub(crate) fn may_contain(&self, key: KeyHash) -> bool {
        let (word, bits) = self.place(key);
        self.words[word] & bits == bits
    }

    #[inline]
    fn place(&self, KeyHash(hash): KeyHash) -> (usize, u64) {
        let bit = |shift: u32| 1u64 << ((hash >> shift) & 63);
        ((hash >> 32) as usize & (self.words.len() - 1), bit(0) | bit(6) | bit(12))
    }
}

impl KeyHash {
    /// The key of an event in `index`.
    pub(crate) fn of_event(index: Index, event: &Event) -> KeyHash {
        match index {
            Index::Eavt => KeyHash::of_entity(0, event.e),
            Index::Aevt => KeyHash::of_entity(event.a(), event.e),
            Index::Avet => KeyHash::of_value(event.a(), &event.v()),
        }
    }

    /// The key of all events with the prefix `seek`; `None` if the prefix is too short.
    pub(crate) fn of_prefix(index: Index, seek: &SeekKey<'_>) -> Option<KeyHash> {
        Some(match index {
            Index::Eavt => KeyHash::of_entity(0, seek.e?),
            Index::Aevt => KeyHash::of_entity(seek.a?, seek.e?),
            Index::Avet => KeyHash::of_value(seek.a?, &seek.v?),
        })
    }

    /// A key of AEVT.
    #[inline]
    pub(crate) fn of_entity(a: u32, e: u64) -> KeyHash {
        let fold = |word: u64| {
            // WebAssembly has no instruction for a 128-bit product.
            if cfg!(target_family = "wasm") {
                let product = word.wrapping_mul(STEP);
                return (product >> 32) ^ product;
            }
            let product = u128::from(word) * u128::from(STEP);
            (product >> 64) as u64 ^ product as u64
        };
        KeyHash(fold(fold(e) ^ u64::from(a)))
    }

    /// A key of AVET. Identical values have the same hash.
    pub(crate) fn of_value(a: u32, v: &ValueRef<'_>) -> KeyHash {
        let mut hasher = FxHasher::default();
        // Normalizing a decimal costs more than the search that the filter would save.
        if !matches!(v, ValueRef::BigDec(_)) {
            v.hash_identity(&mut hasher);
        }
        KeyHash::of_entity(a, hasher.finish())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_filter_passes_its_keys_and_few_others() {
        let key = |i: u64| KeyHash::of_entity(1000, (1 << 42) + i);
        let mut filter = KeyFilter::new(4096);
        (0..4096).for_each(|i| filter.insert(key(i * 2)));
        assert!((0..4096).all(|i| filter.may_contain(key(i * 2))));
        let passed = (0..4096).filter(|i| filter.may_contain(key(i * 2 + 1))).count();
        assert!(passed < 4096 / 16, "{passed}");
    }
}
