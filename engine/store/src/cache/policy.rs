//! Decides which entries stay in a cache that is bounded in bytes.
//!
//! Every new entry is admitted, because a reader is using it. Entries are *protected* or *on probation*, and each class
//! is evicted in least-recently-used order. The last use of an evicted entry is remembered for a while.
//!
//! - An entry that is new to a full cache is on probation until it has been used repeatedly. Such entries displace at
//!   most half of the cache, so one large scan cannot empty it.
//! - An entry that returns is protected if its previous use is later than that of the oldest protected entry, so a
//!   new working set replaces an old one.
//! - Otherwise, the working set is larger than the cache. The entry only passes through a small part of the cache, and
//!   a repeated scan keeps finding the rest.

use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;

/// Protected entries leave one part in this many of the capacity to those on probation.
const RESERVED_PARTS: u64 = 16;
/// The number of hits after which an entry is protected. The first may only follow a prefetch.
const HITS_TO_PROTECT: u8 = 2;
/// The minimum number of evicted entries that are remembered.
const MIN_REMEMBERED: usize = 1024;

/// The entries of a cache. Every operation is O(log entries), plus the same for each entry that it evicts.
pub(crate) struct Residents<K, V> {
    capacity: u64,
    entries: HashMap<K, Resident<V>>,
    probation: Queue<K>,
    protected: Queue<K>,
    /// the last use of evicted entries, in two generations, the newer first
    evicted: [HashMap<K, u64>; 2],
    /// counts uses
    clock: u64,
}

struct Resident<V> {
    value: V,
    weight: u64,
    last_use: u64,
    hits: u8,
    is_protected: bool,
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
        Residents {
            capacity,
            entries: HashMap::new(),
            probation: Queue::new(),
            protected: Queue::new(),
            evicted: Default::default(),
            clock: 0,
        }
    }

    /// The total weight of the entries.
    pub(crate) fn weight(&self) -> u64 {
        self.probation.weight + self.protected.weight
    }

    /// The value of `key`, without counting a use.
    pub(crate) fn peek(&self, key: &K) -> Option<&V> {
        self.entries.get(key).map(|entry| &entry.value)
    }

    /// The value of `key`, which becomes the most recently used.
    pub(crate) fn get(&mut self, key: &K) -> Option<&V> {
        let entry = self.entries.get_mut(key)?;
        let queue = if entry.is_protected { &mut self.protected } else { &mut self.probation };
        queue.by_last_use.remove(&entry.last_use);
        queue.weight -= entry.weight;
        self.clock += 1;
        (entry.last_use, entry.hits) = (self.clock, entry.hits.saturating_add(1));
        entry.is_protected |= entry.hits >= HITS_TO_PROTECT;
        let queue = if entry.is_protected { &mut self.protected } else { &mut self.probation };
        queue.by_last_use.insert(self.clock, *key);
        queue.weight += entry.weight;
        Some(&entry.value)
    }

    /// Adds an entry unless `key` has one, and returns the evicted values.
    pub(crate) fn insert(&mut self, key: K, value: V, weight: u64) -> Vec<V> {
        if self.entries.contains_key(&key) {
            return Vec::new();
        }
        if weight > self.capacity {
            return vec![value];
        }
        let reserved = self.capacity / RESERVED_PARTS;
        let has_room = self.protected.weight + weight <= self.capacity - reserved;
        let previous_use = self.evicted.iter_mut().find_map(|generation| generation.remove(&key));
        let is_protected = match previous_use {
            Some(_) => has_room || previous_use > self.protected.oldest_use(),
            None => has_room && self.weight() + weight <= self.capacity,
        };
        self.clock += 1;
        let queue = if is_protected { &mut self.protected } else { &mut self.probation };
        queue.by_last_use.insert(self.clock, key);
        queue.weight += weight;
        self.entries.insert(key, Resident { value, weight, last_use: self.clock, hits: 0, is_protected });
        self.evict(if previous_use.is_some() && !is_protected { reserved } else { self.capacity / 2 })
    }

    /// Changes the weight of an entry, and returns the evicted values.
    pub(crate) fn set_weight(&mut self, key: &K, weight: u64) -> Vec<V> {
        let Some(entry) = self.entries.get_mut(key) else { return Vec::new() };
        let queue = if entry.is_protected { &mut self.protected } else { &mut self.probation };
        queue.weight = queue.weight - entry.weight + weight;
        entry.weight = weight;
        self.evict(self.capacity / 2)
    }

    /// Evicts until the entries fit. Entries on probation go first while they weigh more than `allowance`.
    fn evict(&mut self, allowance: u64) -> Vec<V> {
        let mut values = Vec::new();
        while self.weight() > self.capacity {
            let from_probation = match (self.probation.oldest_use(), self.protected.oldest_use()) {
                (Some(probation), Some(protected)) => {
                    let is_stale =
                        probation < protected && self.probation.weight > self.capacity / RESERVED_PARTS;
                    probation != self.clock && (is_stale || self.probation.weight > allowance)
                }
                (probation, _) => probation.is_some(),
            };
            let queue = if from_probation { &mut self.probation } else { &mut self.protected };
            let Some((last_use, key)) = queue.by_last_use.pop_first() else { break };
            let entry = self.entries.remove(&key).expect("a queue holds only resident keys");
            queue.weight -= entry.weight;
            values.push(entry.value);
            self.remember(key, last_use);
        }
        values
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
        let mut is_miss = |key: &u64| {
            let is_miss = cache.get(key).is_none();
            cache.insert(*key, (), WEIGHT);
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
    fn an_entry_that_grows_evicts_others() {
        let mut cache = Residents::new(ENTRIES * WEIGHT);
        misses(&mut cache, 0..ENTRIES);
        assert_eq!(cache.set_weight(&200, 11 * WEIGHT).len(), 10);
        assert_eq!(cache.weight(), ENTRIES * WEIGHT);
        assert_eq!(cache.insert(ENTRIES, (), ENTRIES * WEIGHT + 1).len(), 1, "it could never fit");
    }
}
