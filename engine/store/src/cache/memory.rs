//! The memory cache of decoded segments, bounded in bytes.
//!
//! Trees reach cached leaves through weak references, without this cache's lock. To learn which leaves are in use, the
//! cache starts a new epoch whenever it has loaded a fraction of its capacity; see
//! [`annals_db::segment::SegmentPort::epoch`].

use std::cell::Cell;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use annals_db::segment::{Directories, Hash, Segment};

use super::fetcher::Background;
use super::policy::{RESERVED_PARTS, Residents};
use crate::traffic::{Tier, evicted};

/// The number of epochs in which the cache loads as many bytes as it holds.
const EPOCHS_PER_CAPACITY: u64 = 32;
/// Segments that are fetched ahead take up to one part in this many of the capacity.
const FETCH_SHARE: u64 = 4;
/// The least memory for those, which is enough for 32 large leaves. A smaller cache does not account for all of it.
const MIN_FETCH_BYTES: u64 = 16 << 20;
/// The heat of a segment after one read. Each new root of its database takes one away.
const FIRST_HEAT: u8 = 2;
/// The heat after another read.
pub(super) const FULL_HEAT: u8 = 4;

pub(crate) struct MemoryCache {
    capacity: u64,
    residents: Mutex<Residents<Hash, Cached>>,
    /// the weight of the segments that are being fetched, or held for their readers
    pub(super) fetching: AtomicU64,
    /// These take up to half of the capacity.
    pub(super) directories: Arc<Directories>,
    /// the weight of all segments loaded so far
    loaded: AtomicU64,
    epoch: AtomicU32,
}

struct Cached {
    segment: Arc<Segment>,
    heat: Cell<u8>,
}

impl MemoryCache {
    pub(crate) fn new(capacity: u64) -> Arc<MemoryCache> {
        Arc::new(MemoryCache {
            capacity,
            residents: Mutex::new(Residents::new(capacity)),
            fetching: AtomicU64::new(0),
            directories: Arc::default(),
            loaded: AtomicU64::new(0),
            epoch: AtomicU32::new(0),
        })
    }

    /// Its size and capacity, in bytes.
    pub(crate) fn bytes(&self) -> [u64; 2] {
        [self.residents().weight(), self.capacity]
    }

    #[inline]
    pub(crate) fn epoch(&self) -> u32 {
        self.epoch.load(Ordering::Relaxed)
    }

    /// True if the segment is cached. Does not count as a use.
    pub(crate) fn contains(&self, hash: &Hash) -> bool {
        self.residents().peek(hash).is_some()
    }

    pub(crate) fn get(&self, hash: &Hash) -> Option<Arc<Segment>> {
        let mut residents = self.residents();
        let Cached { segment, heat } = residents.get(hash)?;
        if heat.get() < FULL_HEAT && !Background::is_active() {
            heat.set(if heat.get() == 0 { FIRST_HEAT } else { FULL_HEAT });
        }
        Some(segment.clone())
    }

    /// The capacity that the directories leave for segments.
    pub(super) fn segment_capacity(&self) -> u64 {
        self.capacity - self.directories.bytes().min(self.capacity / 2)
    }

    /// Makes the trees report each leaf when they next use it.
    pub(super) fn begin_epoch(&self) {
        self.epoch.fetch_add(1, Ordering::Relaxed);
    }

    /// Lowers the heat of a segment by one, and returns what it was.
    pub(super) fn cool(&self, hash: &Hash) -> u8 {
        self.residents()
            .peek(hash)
            .map_or(0, |Cached { heat, .. }| heat.replace(heat.get().saturating_sub(1)))
    }

    /// Gives a cached segment at least this heat, protects it if one read cannot explain that, and returns its weight.
    pub(super) fn heat(&self, hash: &Hash, heat: u8) -> Option<u64> {
        let mut residents = self.residents();
        let cached = if heat > FIRST_HEAT { residents.protect(hash) } else { residents.peek(hash) }?;
        cached.heat.set(heat.max(cached.heat.get()));
        Some(cached.segment.weight() as u64)
    }

    /// Makes a segment the first to be evicted.
    pub(super) fn retire(&self, hash: &Hash) {
        self.residents().retire(hash);
    }

    /// The most recently used of the protected hot leaves, hottest first.
    pub(super) fn hot_leaves(&self, max_count: usize, max_bytes: u64) -> Vec<Hash> {
        let (residents, mut hot, mut bytes) = (self.residents(), Vec::new(), 0);
        for (hash, Cached { segment, heat }, weight) in residents.protected().take(4 * max_count) {
            if hot.len() >= max_count || bytes >= max_bytes {
                break;
            }
            if heat.get() > 0 && matches!(**segment, Segment::Leaf(_) | Segment::LogLeaf(_)) {
                hot.push((*hash, heat.get()));
                bytes += weight;
            }
        }
        drop(residents);
        hot.sort_by_key(|(_, heat)| FULL_HEAT - heat);
        hot.into_iter().map(|(hash, _)| hash).collect()
    }

    /// The memory for segments that are fetched ahead.
    pub(crate) fn fetch_budget(&self) -> u64 {
        (self.capacity / FETCH_SHARE).max(MIN_FETCH_BYTES)
    }

    /// Whether a read that fetches this many bytes should leave the other segments in the cache.
    pub(crate) fn is_long_read(&self, bytes: u64) -> bool {
        bytes > self.capacity / RESERVED_PARTS
    }

    /// Adds a segment. `is_passing` if it is part of a long read.
    pub(crate) fn insert(self: &Arc<Self>, hash: Hash, segment: &Arc<Segment>, is_passing: bool) {
        if let Segment::Leaf(leaf) = &**segment {
            let cache = Arc::downgrade(self);
            leaf.on_growth(move || cache.upgrade().iter().for_each(|cache| cache.update_weight(&hash)));
        }
        let weight = segment.weight() as u64;
        let fetching = self.fetching.load(Ordering::Relaxed).saturating_sub(weight);
        let others =
            fetching.min(self.capacity / FETCH_SHARE) + self.directories.bytes().min(self.capacity / 2);
        let heat = Cell::new(if is_passing || Background::is_active() { 0 } else { FIRST_HEAT });
        let mut residents = self.residents();
        residents.set_capacity(self.capacity - others);
        let removed = residents.insert(hash, Cached { segment: segment.clone(), heat }, weight, is_passing);
        // The evicted segments are freed after the lock is released.
        drop(residents);
        evicted(Tier::Memory, removed.len());
        let loaded = self.loaded.fetch_add(weight, Ordering::Relaxed);
        let epoch_bytes = (self.capacity / EPOCHS_PER_CAPACITY).max(1);
        if loaded % epoch_bytes + weight >= epoch_bytes {
            self.begin_epoch();
        }
    }

    /// Weighs a cached segment again.
    pub(crate) fn update_weight(&self, hash: &Hash) {
        let mut residents = self.residents();
        let Some(weight) = residents.peek(hash).map(|cached| cached.segment.weight()) else { return };
        let removed = residents.set_weight(hash, weight as u64);
        drop(residents);
        evicted(Tier::Memory, removed.len());
    }

    fn residents(&self) -> MutexGuard<'_, Residents<Hash, Cached>> {
        self.residents.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
