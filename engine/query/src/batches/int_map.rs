//! A map from machine words to numbers. It uses direct addressing for dense keys such as entity ids, and a hash table
//! otherwise.

use crate::batches::key_table::{finish_hash, mix};
use crate::batches::sharded_table::ShardedTable;
use crate::values::saturating_usize;

/// The minimum number of words before direct addressing is considered.
const MIN_DENSE: usize = 256;
/// The maximum number of slots per word in a directly addressed table.
const SPREAD: u64 = 16;

/// The log2 size of the direct-mapped cache that is used for a few scattered words.
const RECENT_BITS: u32 = 8;

/// Assigns consecutive numbers from 0 to distinct words.
#[derive(Clone, Debug)]
pub(crate) struct IntMap {
    /// the number of words
    len: u32,
    /// the least and the greatest word
    ends: (u64, u64),
    /// the word of the first slot
    first: u64,
    /// number + 1 by slot; 0 if empty
    places: Vec<u32>,
    /// words outside the directly addressed range, with their numbers
    beyond: ShardedTable<(u64, u32)>,
    /// the size of `beyond` at which direct addressing is reconsidered
    review: usize,
}

impl Default for IntMap {
    fn default() -> Self {
        let (places, beyond) = (Vec::new(), ShardedTable::default());
        IntMap { len: 0, ends: (u64::MAX, 0), first: 0, places, beyond, review: MIN_DENSE }
    }
}

impl IntMap {
    /// Calls `each` with every word and its number, in arbitrary order.
    pub(crate) fn each(&self, mut each: impl FnMut(u64, u32)) {
        for (place, number) in self.places.iter().enumerate().filter(|(_, number)| **number != 0) {
            each(self.first.wrapping_add(place as u64), number - 1);
        }
        self.beyond.iter().for_each(|(word, number)| each(*word, *number));
    }

    /// The number of `word`, if it is there.
    #[inline]
    pub(crate) fn get(&self, word: u64) -> Option<u32> {
        let place = word.wrapping_sub(self.first);
        match self.places.get(saturating_usize(place)) {
            Some(&number) => number.checked_sub(1),
            None if self.beyond.len() == 0 => None,
            None => self.beyond.find(hash(word), |item| item.0 == word).map(|(_, number)| number),
        }
    }

    /// The number of each of `words`, or `u32::MAX`. If all keys are in the array, hits and misses take the same branches.
    pub(crate) fn get_all(&self, words: impl Iterator<Item = u64>) -> Vec<u32> {
        let Some(last) = self.places.len().checked_sub(1).filter(|_| self.beyond.len() == 0) else {
            return words.map(|word| self.get(word).unwrap_or(u32::MAX)).collect();
        };
        let (first, places) = (self.first, &self.places[..=last]);
        let number = |word: u64| {
            let place = saturating_usize(word.wrapping_sub(first));
            std::hint::select_unpredictable(place <= last, places[place.min(last)], 0).wrapping_sub(1)
        };
        words.map(number).collect()
    }

    /// The number of `word`, and whether it is new.
    #[inline]
    pub(crate) fn insert(&mut self, word: u64) -> (u32, bool) {
        let next = self.len;
        let place = word.wrapping_sub(self.first);
        let number = match self.places.get_mut(saturating_usize(place)) {
            Some(number) if *number != 0 => return (*number - 1, false),
            Some(number) => {
                *number = next + 1;
                next
            }
            None => {
                let is = |item: &(u64, u32)| item.0 == word;
                self.beyond.find_or_insert(hash(word), (word, next), is, |item| hash(item.0)).1
            }
        };
        if number == next {
            self.len += 1;
            self.ends = (self.ends.0.min(word), self.ends.1.max(word));
            if self.beyond.len() >= self.review {
                self.consider();
            }
        }
        (number, number == next)
    }

    /// Inserts the `word` of each of `keys` and fills in their `numbers`. Returns the new number of words.
    pub(crate) fn number<K: Copy>(
        &mut self,
        keys: &[K],
        word: impl Fn(K) -> u64 + Copy,
        numbers: &mut [u32],
    ) -> u32 {
        let mut done = self.number_placed(keys, word, numbers);
        if done < keys.len() {
            let words = keys[done..].iter().map(|key| word(*key));
            let (least, most) = words.fold((u64::MAX, 0), |(least, most), x| (least.min(x), most.max(x)));
            self.expect(least, most, keys.len());
            done += self.number_placed(&keys[done..], word, &mut numbers[done..]);
        }
        let rest = keys[done..].iter().map(|key| word(*key)).zip(&mut numbers[done..]);
        if rest.len() < MIN_DENSE || self.len > 1 << (RECENT_BITS - 2) {
            rest.for_each(|(word, number)| *number = self.insert(word).0);
            return self.len;
        }
        // A word and its number plus one; 0 if empty.
        let mut recent = [(0, 0); 1 << RECENT_BITS];
        for (word, number) in rest {
            let slot = &mut recent[(hash(word) >> (u64::BITS - RECENT_BITS)) as usize];
            if slot.0 != word || slot.1 == 0 {
                *slot = (word, self.insert(word).0 + 1);
            }
            *number = slot.1 - 1;
        }
        self.len
    }

    /// Numbers keys up to the first one outside the directly addressed range, and returns how many it numbered.
    fn number_placed<K: Copy>(&mut self, keys: &[K], word: impl Fn(K) -> u64, numbers: &mut [u32]) -> usize {
        let (first, places, mut done) = (self.first, &mut self.places[..], 0);
        for (key, number) in keys.iter().zip(numbers) {
            let word = word(*key);
            let Some(place) = places.get_mut(saturating_usize(word.wrapping_sub(first))) else { break };
            if *place == 0 {
                self.len += 1;
                (*place, self.ends) = (self.len, (self.ends.0.min(word), self.ends.1.max(word)));
            }
            *number = *place - 1;
            done += 1;
        }
        done
    }

    /// Prepares for up to `count` words in the range `least..=most`.
    pub(crate) fn expect(&mut self, least: u64, most: u64, count: usize) {
        let known = |word: u64| saturating_usize(word.wrapping_sub(self.first)) < self.places.len();
        if known(least) && known(most) {
            return;
        }
        if count < MIN_DENSE {
            return self.beyond.expect(count);
        }
        let ends = (self.ends.0.min(least), self.ends.1.max(most));
        // The words may repeat, so assume that only a quarter of them are distinct.
        self.address(ends, (self.len as usize + count / 4) as u64 * SPREAD);
    }

    /// Switches to direct addressing if the known words are dense enough.
    #[cold]
    fn consider(&mut self) {
        self.review = self.beyond.len() * 2;
        self.address(self.ends, u64::from(self.len) * SPREAD);
    }

    /// Extends direct addressing to all words in `least..=most`, if that range is no wider than `span`.
    fn address(&mut self, (least, most): (u64, u64), span: u64) {
        if most - least > span {
            return;
        }
        // Leave room on both sides, because later words are likely to be close.
        let room = (most - least) / 2 + MIN_DENSE as u64;
        let first = least.saturating_sub(room);
        let len = (most.saturating_add(room) - first).saturating_add(1);
        let Ok(len) = usize::try_from(len) else { return };
        let mut places = vec![0; len];
        let from = self.first.max(first);
        let old = self.places.get(saturating_usize(from - self.first)..).unwrap_or_default();
        let new = places.get_mut(saturating_usize(from - first)..).unwrap_or_default();
        new.iter_mut().zip(old).for_each(|(new, old)| *new = *old);
        self.beyond.iter().for_each(|(word, number)| places[(word - first) as usize] = number + 1);
        (self.first, self.places, self.beyond) = (first, places, ShardedTable::default());
        self.review = MIN_DENSE.max(self.len as usize);
    }
}

fn hash(word: u64) -> u64 {
    // The low bits of a round double are all zero, and a multiplication only carries upward.
    finish_hash(mix(0, word ^ word >> 32))
}

#[cfg(test)]
mod tests {
    use rustc_hash::FxHashMap;

    use super::*;

    fn check(words: impl Iterator<Item = u64> + Clone) {
        checked(IntMap::default(), words.clone());
        let mut expecting = IntMap::default();
        let (least, most) = (words.clone().min(), words.clone().max());
        expecting.expect(least.unwrap_or(0), most.unwrap_or(0), words.clone().count());
        checked(expecting, words);
    }

    fn checked(mut ints: IntMap, words: impl Iterator<Item = u64> + Clone) {
        let mut known = FxHashMap::default();
        for word in words.clone().chain(words.clone()) {
            let next = known.len() as u32;
            let wanted = *known.entry(word).or_insert(next);
            assert_eq!(ints.insert(word), (wanted, wanted == next));
            assert_eq!(ints.get(word), Some(wanted));
        }
        assert_eq!(ints.get(u64::MAX - 3), None);
        let mut all = Vec::new();
        ints.each(|word, number| all.push((number, word)));
        all.sort_unstable();
        let mut known: Vec<(u32, u64)> = known.into_iter().map(|(word, number)| (number, word)).collect();
        known.sort_unstable();
        assert_eq!(all, known);
    }

    #[test]
    fn words_near_and_far_are_found_again() {
        check(0..3000);
        check((0..3000).map(|i| i * 7 + 1_000_000));
        check((0..3000).rev().map(|i| (1 << 42) + i * 3));
        check((0..3000).map(|i: u64| i.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 1));
        check((0..3000).map(|i| if i % 9 == 0 { (1 << 60) + i } else { i }));
        check((0..600).map(|i| i * 2).chain((0..3000).map(|i| 5_000_000_000 + i)));
    }

    #[test]
    fn negative_numbers_do_not_widen_the_places() {
        check((0..2000u64).map(|i| if i % 2 == 0 { i } else { 0u64.wrapping_sub(i) }));
    }
}
