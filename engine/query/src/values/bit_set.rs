//! Bit sets of small integers.

/// A bit set of small numbers. Numbers below 64, the common case, need no allocation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct BitSet {
    first: u64,
    rest: Vec<u64>,
}

impl BitSet {
    /// True when `number` is in it.
    #[inline]
    pub(crate) fn has(&self, number: usize) -> bool {
        let word =
            if number < 64 { self.first } else { self.rest.get(number / 64 - 1).copied().unwrap_or(0) };
        word >> (number % 64) & 1 == 1
    }

    /// Inserts `number`; true if it was absent.
    #[inline]
    pub(crate) fn add(&mut self, number: usize) -> bool {
        let word = if number < 64 { &mut self.first } else { self.word(number / 64 - 1) };
        let bit = 1u64 << (number % 64);
        let new = *word & bit == 0;
        *word |= bit;
        new
    }

    #[cold]
    fn word(&mut self, at: usize) -> &mut u64 {
        if self.rest.len() <= at {
            self.rest.resize(at + 1, 0);
        }
        &mut self.rest[at]
    }

    /// Adds all members of `other`.
    #[inline]
    pub(crate) fn join(&mut self, other: &BitSet) {
        self.first |= other.first;
        for (at, theirs) in other.rest.iter().enumerate() {
            *self.word(at) |= theirs;
        }
    }

    /// The members that are not in `other`.
    pub(crate) fn without(&self, other: &BitSet) -> BitSet {
        let word = |(i, word): (usize, &u64)| word & !other.rest.get(i).copied().unwrap_or(0);
        BitSet { first: self.first & !other.first, rest: self.rest.iter().enumerate().map(word).collect() }
    }

    /// True if the sets intersect.
    #[inline]
    pub(crate) fn meets(&self, other: &BitSet) -> bool {
        self.first & other.first != 0 || self.rest.iter().zip(&other.rest).any(|(x, y)| x & y != 0)
    }

    /// True if `other` is a subset.
    #[inline]
    pub(crate) fn covers(&self, other: &BitSet) -> bool {
        let lacks = |(i, word): (usize, &u64)| word & !self.rest.get(i).copied().unwrap_or(0) != 0;
        other.first & !self.first == 0 && !other.rest.iter().enumerate().any(lacks)
    }

    /// Removes all members.
    #[inline]
    pub(crate) fn clear(&mut self) {
        self.first = 0;
        self.rest.clear();
    }

    /// True when empty.
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.first == 0 && self.rest.iter().all(|word| *word == 0)
    }

    /// The members in ascending order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = usize> + '_ {
        let words = std::iter::once(self.first).chain(self.rest.iter().copied());
        words.enumerate().flat_map(|(at, word)| bits(word).map(move |bit| at * 64 + bit))
    }
}

/// The bits that are set, ascending.
fn bits(word: u64) -> impl Iterator<Item = usize> {
    let lowest = |word: u64| (word != 0).then_some(word);
    // `word & (word - 1)` clears the lowest set bit.
    std::iter::successors(lowest(word), move |word| lowest(word & (word - 1)))
        .map(|word| word.trailing_zeros() as usize)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use annals_db::split_mix;

    use super::*;

    #[test]
    fn it_is_a_set() {
        let mut state = 11;
        let mut random = |below: usize| (split_mix::next(&mut state) % below as u64) as usize;
        for most in [60, 64, 65, 300] {
            let mut draw = || -> (BitSet, BTreeSet<usize>) {
                let mut bits = BitSet::default();
                let numbers: BTreeSet<usize> = (0..random(20)).map(|_| random(most)).collect();
                numbers.iter().for_each(|number| assert!(bits.add(*number)));
                numbers.iter().for_each(|number| assert!(!bits.add(*number)));
                (bits, numbers)
            };
            for _ in 0..200 {
                let ((x, a), (y, b)) = (draw(), draw());
                assert!(x.iter().eq(a.iter().copied()));
                assert!((0..400).all(|number| x.has(number) == a.contains(&number)));
                assert!(x.without(&y).iter().eq(a.difference(&b).copied()));
                assert_eq!((x.meets(&y), x.covers(&y)), (!a.is_disjoint(&b), a.is_superset(&b)));
                assert_eq!(x.is_empty(), a.is_empty());
                let mut both = x.clone();
                both.join(&y);
                assert!(both.iter().eq(a.union(&b).copied()) && both.covers(&x));
                both.clear();
                assert!(both.is_empty());
            }
        }
    }
}
