//! Sorting with little code, for the WebAssembly module.
//!
//! The standard library instantiates a whole sorting algorithm for each element type and comparison, which takes about
//! 5 KB. In WebAssembly, `items.compact().sort_by(…)` instead sorts the positions of the items with one shared
//! instance, and then moves the items. On other targets it is `items.sort_by(…)`. The sorts that dominate the time of
//! a query or a load do not use it.

use std::cmp::Ordering;

/// Selects the implementation of the sorting methods of a slice.
pub trait CompactSort<T> {
    /// The slice itself.
    #[cfg(not(target_family = "wasm"))]
    fn compact(&mut self) -> &mut [T];

    /// A view with the same sorting methods as the slice.
    #[cfg(target_family = "wasm")]
    fn compact(&mut self) -> IndirectSort<'_, T>;
}

/// Sorts a slice through its positions. Every method is stable, and takes O(n) if the slice is already sorted.
pub struct IndirectSort<'a, T>(&'a mut [T]);

impl<T> CompactSort<T> for [T] {
    #[cfg(not(target_family = "wasm"))]
    #[inline]
    fn compact(&mut self) -> &mut [T] {
        self
    }

    #[cfg(target_family = "wasm")]
    fn compact(&mut self) -> IndirectSort<'_, T> {
        IndirectSort(self)
    }
}

impl<T> IndirectSort<'_, T> {
    /// As [`slice::sort_by`].
    pub fn sort_by(self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        let items = self.0;
        let swaps = sorting_swaps(items.len(), &mut |x, y| compare(&items[x], &items[y]));
        swaps.into_iter().enumerate().for_each(|(at, other)| items.swap(at, other));
    }

    /// As [`slice::sort_by_key`].
    pub fn sort_by_key<K: Ord>(self, mut key: impl FnMut(&T) -> K) {
        self.sort_by(|x, y| key(x).cmp(&key(y)));
    }

    /// As [`slice::sort_unstable`].
    pub fn sort_unstable(self)
    where
        T: Ord,
    {
        self.sort_by(T::cmp);
    }

    /// As [`slice::sort_unstable_by`].
    pub fn sort_unstable_by(self, compare: impl FnMut(&T, &T) -> Ordering) {
        self.sort_by(compare);
    }

    /// As [`slice::sort_unstable_by_key`].
    pub fn sort_unstable_by_key<K: Ord>(self, key: impl FnMut(&T) -> K) {
        self.sort_by_key(key);
    }
}

/// For each position in turn, the one to swap it with. Empty if the items are already sorted.
#[inline(never)]
fn sorting_swaps(len: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    if (1..len).all(|at| compare(at - 1, at).is_le()) {
        return Vec::new();
    }
    let mut sources: Vec<usize> = (0..len).collect();
    sources.sort_by(|x, y| compare(*x, *y));
    let mut targets = vec![0; len];
    sources.iter().enumerate().for_each(|(target, source)| targets[*source] = target);
    for at in 0..len {
        // The swap moves the item that is now at `at` to `source`.
        let (source, target) = (sources[at], targets[at]);
        (sources[target], targets[source]) = (source, target);
    }
    sources
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_order_is_that_of_a_stable_sort(keys in prop::collection::vec(0..20u8, 0..100)) {
            let mut items: Vec<(usize, u8)> = keys.into_iter().enumerate().collect();
            let mut expected = items.clone();
            expected.sort_by_key(|(_, key)| *key);
            IndirectSort(&mut items).sort_by_key(|(_, key)| *key);
            prop_assert_eq!(items, expected);
        }
    }
}
