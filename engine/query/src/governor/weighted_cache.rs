//! A cache that is bounded in bytes, for the crates that must build without threads or clocks.

use std::borrow::Borrow;
use std::collections::HashMap;
use std::hash::Hash;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// Each cache of a process gets at most its memory limit divided by this.
const SHARE: u64 = 64;

static MAX_CAPACITY_BYTES: AtomicU64 = AtomicU64::new(u64::MAX);

/// Fits the caches of compiled functions, policies and regular expressions into the memory limit of the process.
pub fn limit_compiled_caches(memory_limit_bytes: u64) {
    MAX_CAPACITY_BYTES.store(memory_limit_bytes / SHARE, Relaxed);
}

/// A map that evicts its least recently used entries when their total size exceeds its capacity. The most recently used
/// entry stays, whatever its size.
///
/// Values may grow while they are cached. Replacing an entry weighs it again, and adding one weighs all of them, in
/// linear time.
pub struct WeightedCache<K, V> {
    entries: HashMap<K, Entry<V>>,
    weigh: fn(&K, &V) -> usize,
    capacity_bytes: usize,
    bytes: usize,
    /// Counts the uses of all entries.
    clock: AtomicU64,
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
        WeightedCache { entries: HashMap::new(), weigh, capacity_bytes, bytes: 0, clock: AtomicU64::new(0) }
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

    /// Adds or replaces an entry, and evicts others if necessary.
    pub fn insert(&mut self, key: K, value: V) {
        let bytes = (self.weigh)(&key, &value);
        match self.entries.insert(key, Entry { value, bytes, last_used: self.tick().into() }) {
            Some(replaced) => self.bytes = self.bytes - replaced.bytes + bytes,
            None => self.weigh_all(),
        }
        if self.bytes > self.capacity() {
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
        self.bytes = 0;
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
    fn an_oversized_entry_stays_until_the_next_insertion() {
        assert_eq!(keys(&cache(&[10, 500])), [1]);
        assert_eq!(keys(&cache(&[10, 500, 10])), [2]);
    }
}
