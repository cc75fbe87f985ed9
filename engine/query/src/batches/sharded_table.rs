//! A hash table that never rehashes all of its entries at once. With millions of keys, a full rehash would take longer
//! than a cancelled query is allowed to keep running.
//!
//! A large table is split into shards that grow independently. The shards receive unequal shares of the items, so they
//! do not all grow at the same time.

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

/// The number of items above which the table is split.
const MANY: usize = 1 << 15;
/// The most items that space is reserved for before they are known to be distinct.
const EXPECTED: usize = 1 << 10;
/// The number of shards after the split.
const SHARDS: usize = 256;

/// Items by hash. Besides the lowest and highest bits of a hash, bits 40 to 55 must be well distributed.
#[derive(Clone, Debug)]
pub(crate) struct ShardedTable<T> {
    tables: Vec<HashTable<T>>,
    len: usize,
}

impl<T> Default for ShardedTable<T> {
    fn default() -> Self {
        ShardedTable { tables: vec![HashTable::new()], len: 0 }
    }
}

impl<T: Copy> ShardedTable<T> {
    /// The number of items.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Reserves space for a first batch of `items`, so that a small table is not rehashed repeatedly.
    pub(crate) fn expect(&mut self, items: usize) {
        if self.len == 0 && self.tables[0].capacity() == 0 {
            self.tables[0] = HashTable::with_capacity(items.min(EXPECTED));
        }
    }

    /// The item with this hash that satisfies `is`. O(1).
    #[inline]
    pub(crate) fn find(&self, hash: u64, is: impl FnMut(&T) -> bool) -> Option<T> {
        self.tables[shard(hash, self.tables.len())].find(hash, is).copied()
    }

    /// The item that satisfies `is`. If there is none, inserts and returns `fresh`. O(1).
    #[inline]
    pub(crate) fn find_or_insert(
        &mut self,
        hash: u64,
        fresh: T,
        is: impl FnMut(&T) -> bool,
        hash_of: impl Fn(&T) -> u64,
    ) -> T {
        let count = self.tables.len();
        match self.tables[shard(hash, count)].entry(hash, is, &hash_of) {
            Entry::Occupied(found) => return *found.get(),
            Entry::Vacant(place) => place.insert(fresh),
        };
        self.len += 1;
        if count == 1 && self.len > MANY {
            self.divide(hash_of);
        }
        fresh
    }

    /// All items, in arbitrary order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.tables.iter().flatten()
    }

    #[cold]
    fn divide(&mut self, hash_of: impl Fn(&T) -> u64) {
        let whole = std::mem::replace(&mut self.tables, vec![HashTable::new(); SHARDS]);
        for item in whole.into_iter().flatten() {
            let hash = hash_of(&item);
            self.tables[shard(hash, SHARDS)].insert_unique(hash, item, &hash_of);
        }
    }
}

/// The shard of a hash, out of `count` shards.
#[inline]
fn shard(hash: u64, count: usize) -> usize {
    if count == 1 {
        return 0;
    }
    // The maximum of two bytes selects shard i with probability (2i + 1) / 65,536.
    let (x, y) = (hash >> 40 & 0xff, hash >> 48 & 0xff);
    x.max(y) as usize
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batches::key_table::finish_hash;
    use crate::batches::key_table::mix;

    #[test]
    fn items_are_found_again_and_no_table_has_many() {
        let hash = |word: u64| finish_hash(mix(0, word));
        let hash_of = |item: &(u64, u32)| hash(item.0);
        let mut shards = ShardedTable::default();
        let count = MANY as u32 * 11 + 5;
        for round in 0..2 {
            for number in 0..count {
                let word = u64::from(number) << 20;
                let found =
                    shards.find_or_insert(hash(word), (word, number + round), |x| x.0 == word, hash_of);
                assert_eq!(found, (word, number));
            }
            assert_eq!(shards.len(), count as usize);
        }
        assert_eq!(shards.find(hash(7), |item| item.0 == 7), None);
        let mut numbers: Vec<u32> = shards.iter().map(|item| item.1).collect();
        numbers.sort_unstable();
        assert!(numbers.into_iter().eq(0..count));
        let largest = shards.tables.iter().map(HashTable::len).max();
        assert!(largest < Some(count as usize / 50), "{largest:?} items in one table");
    }
}
