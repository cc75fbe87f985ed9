//! Decides which entries stay in a cache that is bounded in bytes.
//!
//! Every new entry is admitted, because a reader is using it. Entries are *protected*, *on probation* or *passing*, and
//! each class is evicted in least-recently-used order. The last use of an evicted entry is remembered for a while.
//!
//! - An entry that is new to a full cache is on probation until it has been used repeatedly. Such entries displace at
//!   most half of the cache.
//! - If it is part of a long read, it only passes through a small part of the cache, so a scan leaves the rest alone.
//! - An entry that returns is protected if its previous use is later than that of the oldest protected entry, so a
//!   new working set replaces an old one.
//! - Otherwise, the working set is larger than the cache. The entry is passing too, and a repeated scan keeps finding
//!   the rest.
//! - An entry that has been replaced is *retired*, and evicted before all others.

use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;

/// Protected entries leave one part in this many of the capacity to the others.
pub(crate) const RESERVED_PARTS: u64 = 16;
/// The number of hits after which an entry is protected.
const HITS_TO_PROTECT: u8 = 2;
/// The minimum number of evicted entries that are remembered.
const MIN_REMEMBERED: usize = 1024;

/// The entries of a cache. Every operation is O(log entries), plus the same for each entry that it evicts.
pub(crate) struct Residents<K, V> {
    capacity: u64,
    entries: HashMap<K, Resident<V>>,
    /// by class
    queues: [Queue<K>; 4],
    /// the last use of evicted entries, in two generations, the newer first
    evicted: [HashMap<K, u64>; 2],
    /// counts uses
    clock: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Class {
    Retired,
    Passing,
    Probation,
    Protected,
}

struct Resident<V> {
    value: V,
    weight: u64,
    last_use: u64,
    hits: u8,
    class: Class,
}

/// The entries of one class.
struct Queue<K> {
    by_last_use: BTreeMap<u64, K>,
    weight: u64,
}

impl<K> Queue<K> {
    fn new() -> Self {
        Queue { by_last_use: BTreeMap::new(), weight: 0 }
    }

    fn oldest_use(&self) -> Option<u64> {
        self.by_last_use.keys().next().copied()
    }
}

impl<K: Copy + Eq + Hash, V> Residents<K, V> {
    pub(crate) fn new(capacity: u64) -> Self {
        let queues = std::array::from_fn(|_| Queue::new());
        Residents { capacity, entries: HashMap::new(), queues, evicted: Default::default(), clock: 0 }
    }

    /// The total weight of the entries.
    pub(crate) fn weight(&self) -> u64 {
        self.queues.iter().map(|queue| queue.weight).sum()
    }

    /// Changes the capacity. The next insertion evicts what no longer fits.
    pub(crate) fn set_capacity(&mut self, capacity: u64) {
        self.capacity = capacity;
    }

    /// The value of `key`, without counting a use.
    pub(crate) fn peek(&self, key: &K) -> Option<&V> {
        self.entries.get(key).map(|entry| &entry.value)
    }

    /// The value of `key`, which becomes the most recently used.
    pub(crate) fn get(&mut self, key: &K) -> Option<&V> {
        let entry = self.entries.get_mut(key)?;
        let queue = &mut self.queues[entry.class as usize];
        queue.by_last_use.remove(&entry.last_use);
        queue.weight -= entry.weight;
        self.clock += 1;
        (entry.last_use, entry.hits) = (self.clock, entry.hits.saturating_add(1));
        if entry.hits >= HITS_TO_PROTECT && entry.class != Class::Retired {
            entry.class = Class::Protected;
        }
        let queue = &mut self.queues[entry.class as usize];
        queue.by_last_use.insert(self.clock, *key);
        queue.weight += entry.weight;
        Some(&entry.value)
    }

    /// Like [`Residents::get`], and protects the entry at once unless it is retired.
    pub(crate) fn protect(&mut self, key: &K) -> Option<&V> {
        self.entries.get_mut(key)?.hits = HITS_TO_PROTECT;
        self.get(key)
    }

    /// Makes an entry the first to be evicted, even if it is used again.
    pub(crate) fn retire(&mut self, key: &K) {
        let Some(entry) = self.take(key) else { return };
        self.put(*key, Resident { class: Class::Retired, ..entry });
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        self.take(key).map(|entry| entry.value)
    }

    /// All values, in no particular order.
    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.entries.values().map(|entry| &entry.value)
    }

    /// The protected entries with their weights, the most recently used first.
    pub(crate) fn protected(&self) -> impl Iterator<Item = (&K, &V, u64)> {
        self.queues[Class::Protected as usize].by_last_use.values().rev().map(|key| {
            let entry = &self.entries[key];
            (key, &entry.value, entry.weight)
        })
    }

    /// Adds an entry unless `key` has one, and returns the evicted values. `is_passing` if it is part of a long read.
    pub(crate) fn insert(&mut self, key: K, value: V, weight: u64, is_passing: bool) -> Vec<V> {
        if self.entries.contains_key(&key) {
            return Vec::new();
        }
        if weight > self.capacity {
            return vec![value];
        }
        let [.., probation, protected] = &self.queues;
        let has_room = protected.weight + weight <= self.capacity - self.capacity / RESERVED_PARTS;
        let class = match self.evicted.iter_mut().find_map(|generation| generation.remove(&key)) {
            Some(previous_use) if has_room || Some(previous_use) > protected.oldest_use() => Class::Protected,
            Some(_) => Class::Passing,
            None if is_passing => Class::Passing,
            None if has_room && protected.weight + probation.weight + weight <= self.capacity => {
                Class::Protected
            }
            None => Class::Probation,
        };
        self.clock += 1;
        self.put(key, Resident { value, weight, last_use: self.clock, hits: 0, class });
        self.evict()
    }

    /// Changes the weight of an entry, and returns the evicted values.
    pub(crate) fn set_weight(&mut self, key: &K, weight: u64) -> Vec<V> {
        let Some(entry) = self.entries.get_mut(key) else { return Vec::new() };
        let queue = &mut self.queues[entry.class as usize];
        queue.weight = queue.weight - entry.weight + weight;
        entry.weight = weight;
        self.evict()
    }

    fn put(&mut self, key: K, entry: Resident<V>) {
        let queue = &mut self.queues[entry.class as usize];
        queue.by_last_use.insert(entry.last_use, key);
        queue.weight += entry.weight;
        self.entries.insert(key, entry);
    }

    fn take(&mut self, key: &K) -> Option<Resident<V>> {
        let entry = self.entries.remove(key)?;
        let queue = &mut self.queues[entry.class as usize];
        queue.by_last_use.remove(&entry.last_use);
        queue.weight -= entry.weight;
        Some(entry)
    }

    /// Evicts until the entries fit.
    fn evict(&mut self) -> Vec<V> {
        let mut values = Vec::new();
        while self.weight() > self.capacity {
            let class = self.class_to_evict();
            let queue = &mut self.queues[class as usize];
            let Some((last_use, key)) = queue.by_last_use.pop_first() else { break };
            let entry = self.entries.remove(&key).expect("a queue holds only resident keys");
            queue.weight -= entry.weight;
            values.push(entry.value);
            if class != Class::Retired {
                self.remember(key, last_use);
            }
        }
        values
    }

    /// The entry that was just used is evicted last.
    fn class_to_evict(&self) -> Class {
        let [_, oldest @ ..] =
            self.queues.each_ref().map(|queue| queue.oldest_use().filter(|used| *used != self.clock));
        let [retired, passing, probation, _] = self.queues.each_ref().map(|queue| queue.weight);
        let reserved = self.capacity / RESERVED_PARTS;
        match oldest {
            _ if retired > 0 => Class::Retired,
            [Some(_), ..] if passing > reserved => Class::Passing,
            [_, Some(used), Some(protected)] => {
                let is_stale = used < protected && probation > reserved;
                if is_stale || probation > self.capacity / 2 { Class::Probation } else { Class::Protected }
            }
            [_, Some(_), None] => Class::Probation,
            [_, None, Some(_)] => Class::Protected,
            _ if passing > 0 => Class::Passing,
            _ if probation > 0 => Class::Probation,
            _ => Class::Protected,
        }
    }

    fn remember(&mut self, key: K, last_use: u64) {
        if self.evicted[0].len() >= MIN_REMEMBERED.max(2 * self.entries.len()) {
            self.evicted.swap(0, 1);
            self.evicted[0].clear();
        }
        self.evicted[0].insert(key, last_use);
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    const WEIGHT: u64 = 10;
    const ENTRIES: u64 = 320;

    /// A cache that is full of entries that are not used again.
    fn full() -> Residents<u64, ()> {
        let mut cache = Residents::new(ENTRIES * WEIGHT);
        misses(&mut cache, 10_000..10_000 + 2 * ENTRIES);
        cache
    }

    /// Reads `keys` in order, and counts the misses.
    fn misses(cache: &mut Residents<u64, ()>, keys: Range<u64>) -> usize {
        read(cache, keys, false)
    }

    fn read(cache: &mut Residents<u64, ()>, keys: Range<u64>, is_passing: bool) -> usize {
        let mut is_miss = |key: &u64| {
            let is_miss = cache.get(key).is_none();
            cache.insert(*key, (), WEIGHT, is_passing);
            assert!(cache.peek(key).is_some() && cache.weight() <= ENTRIES * WEIGHT);
            is_miss
        };
        keys.filter(&mut is_miss).count()
    }

    #[test]
    fn a_new_working_set_replaces_the_old_one() {
        let mut cache = full();
        assert_eq!([0; 2].map(|_| misses(&mut cache, 0..150)), [150, 0]);
        let rounds = [0; 4].map(|_| misses(&mut cache, 1000..1290));
        assert!(rounds[1] < 150 && rounds[2] == 0, "{rounds:?}");
    }

    #[test]
    fn a_repeated_scan_larger_than_the_cache_finds_most_of_the_cache() {
        for mut cache in [full(), Residents::new(ENTRIES * WEIGHT)] {
            let rounds = [0; 6].map(|_| misses(&mut cache, 0..400));
            assert!(rounds[3..].iter().all(|misses| *misses <= 400 - 290), "{rounds:?}");
        }
    }

    #[test]
    fn one_large_scan_leaves_the_entries_in_use() {
        let mut cache = full();
        assert_eq!([0; 3].map(|_| misses(&mut cache, 0..150)), [150, 0, 0]);
        misses(&mut cache, 1000..5000);
        assert_eq!(misses(&mut cache, 0..150), 0);
    }

    #[test]
    fn a_long_read_leaves_entries_that_were_read_only_once() {
        for mut cache in [full(), Residents::new(ENTRIES * WEIGHT)] {
            misses(&mut cache, 0..130);
            read(&mut cache, 1000..5000, true);
            assert_eq!(misses(&mut cache, 0..130), 0);
        }
    }

    #[test]
    fn the_first_long_read_gives_way_when_the_capacity_shrinks() {
        let mut cache = Residents::new(ENTRIES * WEIGHT);
        misses(&mut cache, 0..130);
        read(&mut cache, 1000..1190, true);
        cache.set_capacity(ENTRIES * WEIGHT * 3 / 4);
        read(&mut cache, 1190..5000, true);
        assert_eq!(misses(&mut cache, 0..130), 0);
    }

    #[test]
    fn retired_entries_go_first_even_if_they_are_used_again() {
        let mut cache = Residents::new(ENTRIES * WEIGHT);
        misses(&mut cache, 0..ENTRIES);
        (200..210).for_each(|key| cache.retire(&key));
        assert_eq!([0; 3].map(|_| misses(&mut cache, 200..210)), [0; 3]);
        misses(&mut cache, 1000..1010);
        assert!((0..ENTRIES).all(|key| cache.peek(&key).is_none() == (200..210).contains(&key)));
    }

    #[test]
    fn a_repeated_long_read_that_fits_is_cached() {
        let mut cache = full();
        let rounds = [0; 4].map(|_| read(&mut cache, 0..200, true));
        assert!(rounds[0] == 200 && rounds[2..] == [0, 0], "{rounds:?}");
    }

    #[test]
    fn an_entry_that_grows_evicts_others() {
        let mut cache = Residents::new(ENTRIES * WEIGHT);
        misses(&mut cache, 0..ENTRIES);
        assert_eq!(cache.set_weight(&200, 11 * WEIGHT).len(), 10);
        assert_eq!(cache.weight(), ENTRIES * WEIGHT);
        assert_eq!(cache.insert(ENTRIES, (), ENTRIES * WEIGHT + 1, false).len(), 1, "it could never fit");
    }
}
