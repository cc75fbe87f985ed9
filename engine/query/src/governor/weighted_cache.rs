//! A cache that is bounded in bytes, for the crates that must build without threads or clocks.

use std::borrow::Borrow;
use std::collections::HashMap;
use std::hash::Hash;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// Each cache of a process gets at most its memory limit divided by this.
const SHARE: u64 = 64;

/// All entries are weighed again after this many uses per entry.
const USES_PER_WEIGHING: usize = 16;
/// An insertion counts as this many uses.
const USES_PER_INSERTION: usize = 128;

static MAX_CAPACITY_BYTES: AtomicU64 = AtomicU64::new(u64::MAX);

/// Fits the caches of compiled functions, policies and regular expressions into the memory limit of the process.
pub fn limit_compiled_caches(memory_limit_bytes: u64) {
    MAX_CAPACITY_BYTES.store(memory_limit_bytes / SHARE, Relaxed);
}

/// A map that evicts its least recently used entries when their total size exceeds its capacity. The most recently used
/// entry stays, whatever its size.
///
/// Values may grow while they are cached. Replacing an entry weighs it again, and all are weighed again whenever an
/// eighth of them are new, so an insertion takes amortized constant time.
pub struct WeightedCache<K, V> {
    entries: HashMap<K, Entry<V>>,
    weigh: fn(&K, &V) -> usize,
    capacity_bytes: usize,
    bytes: usize,
    /// Counts the uses of all entries.
    clock: AtomicU64,
    /// The uses that have been counted since all entries were weighed.
    unweighed_uses: usize,
}

struct Entry<V> {
    value: V,
    bytes: usize,
    last_used: AtomicU64,
}

impl<K: Eq + Hash, V> WeightedCache<K, V> {
    /// Creates an empty cache. `weigh` estimates the memory of an entry, in bytes.
    #[must_use]
    pub fn new(capacity_bytes: usize, weigh: fn(&K, &V) -> usize) -> Self {
        WeightedCache {
            entries: HashMap::new(),
            weigh,
            capacity_bytes,
            bytes: 0,
            clock: AtomicU64::new(0),
            unweighed_uses: 0,
        }
    }

    /// The value for `key`, which becomes the most recently used.
    pub fn get<Q: Eq + Hash + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let entry = self.entries.get(key)?;
        // Repeated reads of one entry by several threads write nothing.
        if entry.last_used.load(Relaxed) != self.clock.load(Relaxed) {
            entry.last_used.store(self.tick(), Relaxed);
        }
        Some(&entry.value)
    }

    /// Like [`WeightedCache::get`], for values that grow although nothing is inserted. Amortized constant time.
    pub(crate) fn get_and_weigh<Q: Eq + Hash + ?Sized>(&mut self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.maintain(1);
        self.get(key)
    }

    /// Adds or replaces an entry, and evicts others if necessary.
    pub fn insert(&mut self, key: K, value: V) {
        let bytes = (self.weigh)(&key, &value);
        let replaced = self.entries.insert(key, Entry { value, bytes, last_used: self.tick().into() });
        self.bytes = self.bytes + bytes - replaced.as_ref().map_or(0, |replaced| replaced.bytes);
        self.maintain(if replaced.is_some() { 0 } else { USES_PER_INSERTION });
    }

    /// The total size of the entries when they were last weighed.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The values, in unspecified order.
    pub(crate) fn values(&self) -> impl ExactSizeIterator<Item = &V> {
        self.entries.values().map(|entry| &entry.value)
    }

    fn maintain(&mut self, uses: usize) {
        self.unweighed_uses += uses;
        if self.unweighed_uses >= self.entries.len() * USES_PER_WEIGHING {
            self.weigh_all();
        }
        if self.bytes > self.capacity() && self.entries.len() > 1 {
            self.evict();
        }
    }

    fn capacity(&self) -> usize {
        self.capacity_bytes.min(usize::try_from(MAX_CAPACITY_BYTES.load(Relaxed)).unwrap_or(usize::MAX))
    }

    fn tick(&self) -> u64 {
        self.clock.fetch_add(1, Relaxed) + 1
    }

    fn weigh_all(&mut self) {
        (self.bytes, self.unweighed_uses) = (0, 0);
        for (key, entry) in &mut self.entries {
            entry.bytes = (self.weigh)(key, &entry.value);
            self.bytes += entry.bytes;
        }
    }

    /// Frees a quarter of the capacity, so that the next insertions need no sort.
    fn evict(&mut self) {
        let mut uses: Vec<_> =
            self.entries.values().map(|it| (it.last_used.load(Relaxed), it.bytes)).collect();
        uses.sort_unstable();
        uses.pop();
        let mut evicted_through = 0;
        for (last_used, bytes) in uses {
            if self.bytes <= self.capacity() / 4 * 3 {
                break;
            }
            (evicted_through, self.bytes) = (last_used, self.bytes - bytes);
        }
        self.entries.retain(|_, entry| entry.last_used.load(Relaxed) > evicted_through);
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    fn cache(sizes: &[usize]) -> WeightedCache<usize, Cell<usize>> {
        let mut cache = WeightedCache::<usize, Cell<usize>>::new(100, |_, size| size.get());
        sizes.iter().enumerate().for_each(|(key, size)| cache.insert(key, Cell::new(*size)));
        cache
    }

    fn keys(cache: &WeightedCache<usize, Cell<usize>>) -> Vec<usize> {
        (0..10).filter(|key| cache.entries.contains_key(key)).collect()
    }

    #[test]
    fn the_least_recently_used_entries_are_evicted() {
        let mut cache = cache(&[30, 30, 30]);
        cache.get(&0);
        cache.insert(3, Cell::new(30));
        assert_eq!((keys(&cache), cache.bytes), (vec![0, 3], 60));
    }

    #[test]
    fn an_entry_that_has_grown_is_weighed_again() {
        let mut cache = cache(&[10, 10]);
        cache.get(&0).unwrap().set(95);
        cache.insert(2, Cell::new(10));
        assert_eq!(keys(&cache), [2]);
    }

    #[test]
    fn an_insertion_weighs_a_constant_number_of_entries() {
        let mut cache = WeightedCache::<usize, Cell<usize>>::new(1 << 20, |_, weighings| {
            weighings.set(weighings.get() + 1);
            1
        });
        (0..5000).for_each(|key| cache.insert(key, Cell::new(0)));
        assert_eq!(cache.bytes(), 5000);
        assert!(cache.values().map(Cell::get).sum::<usize>() < 5000 * 12);
    }

    #[test]
    fn growth_is_noticed_without_insertions() {
        let mut cache = cache(&[10, 10]);
        for _ in 0..=2 * USES_PER_WEIGHING {
            cache.get_and_weigh(&1).unwrap().set(95);
        }
        assert_eq!(keys(&cache), [1]);
    }

    #[test]
    fn an_oversized_entry_stays_until_the_next_insertion() {
        assert_eq!(keys(&cache(&[10, 500])), [1]);
        assert_eq!(keys(&cache(&[10, 500, 10])), [2]);
    }
}
