//! The memory cache of decoded segments, bounded in bytes. Concurrent reads of a missing segment share one fetch.
//!
//! Trees reach cached leaves through weak references, without this cache's lock. To learn which leaves are in use, the
//! cache starts a new epoch whenever it has loaded a fraction of its capacity; see
//! [`annals_db::segment::SegmentPort::epoch`].

use std::collections::HashMap;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use annals_db::segment::{Hash, Segment};
use tokio::runtime::{Handle, RuntimeFlavor};

use super::policy::Residents;
use crate::Result;
use crate::traffic::{Tier, evicted};

/// The number of epochs in which the cache loads as many bytes as it holds.
const EPOCHS_PER_CAPACITY: u64 = 32;

/// The outcome of a fetch, for the threads that wait for it. The thread that fetches holds the lock.
type SharedFetch = Arc<Mutex<Option<Result<Arc<Segment>>>>>;

pub(crate) struct MemoryCache {
    capacity: u64,
    residents: Mutex<Residents<Hash, Arc<Segment>>>,
    fetches: Mutex<HashMap<Hash, SharedFetch>>,
    /// the weight of all segments loaded so far
    loaded: AtomicU64,
    epoch: AtomicU32,
}

impl MemoryCache {
    pub(crate) fn new(capacity: u64) -> Arc<MemoryCache> {
        Arc::new(MemoryCache {
            capacity,
            residents: Mutex::new(Residents::new(capacity)),
            fetches: Mutex::default(),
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
        self.residents().get(hash).cloned()
    }

    /// Calls `fetch` and caches its segment. If another thread is fetching the segment, waits for its result instead.
    pub(crate) fn load(
        self: &Arc<Self>,
        hash: &Hash,
        fetch: impl FnOnce() -> Result<Arc<Segment>>,
    ) -> Result<Arc<Segment>> {
        let fetches = || self.fetches.lock().unwrap_or_else(PoisonError::into_inner);
        let shared = fetches().entry(*hash).or_default().clone();
        let mut locked = shared.try_lock().ok().unwrap_or_else(|| wait_for(&shared));
        let outcome = locked.get_or_insert_with(|| {
            // Another fetch may have completed since the caller missed the segment.
            let cached = self.get(hash);
            let outcome = cached.map_or_else(|| fetch().inspect(|segment| self.insert(*hash, segment)), Ok);
            fetches().remove(hash);
            outcome
        });
        outcome.clone()
    }

    pub(crate) fn insert(self: &Arc<Self>, hash: Hash, segment: &Arc<Segment>) {
        if let Segment::Leaf(leaf) = &**segment {
            let cache = Arc::downgrade(self);
            leaf.on_growth(move || cache.upgrade().iter().for_each(|cache| cache.update_weight(&hash)));
        }
        let weight = segment.weight() as u64;
        // The evicted segments are freed after the lock is released.
        let removed = self.residents().insert(hash, segment.clone(), weight);
        evicted(Tier::Memory, removed.len());
        let loaded = self.loaded.fetch_add(weight, Ordering::Relaxed);
        let epoch_bytes = (self.capacity / EPOCHS_PER_CAPACITY).max(1);
        if loaded % epoch_bytes + weight >= epoch_bytes {
            self.epoch.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Weighs a cached segment again.
    pub(crate) fn update_weight(&self, hash: &Hash) {
        let mut residents = self.residents();
        let Some(weight) = residents.peek(hash).map(|segment| segment.weight()) else { return };
        let removed = residents.set_weight(hash, weight as u64);
        drop(residents);
        evicted(Tier::Memory, removed.len());
    }

    fn residents(&self) -> MutexGuard<'_, Residents<Hash, Arc<Segment>>> {
        self.residents.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Waits for another thread's fetch. A worker of an async runtime first hands over its tasks, because the fetch may
/// depend on one of them: the node that has the segment can be in this process.
fn wait_for(fetch: &SharedFetch) -> MutexGuard<'_, Option<Result<Arc<Segment>>>> {
    let lock = || fetch.lock().unwrap_or_else(PoisonError::into_inner);
    // `block_in_place` panics in a `LocalSet`, which runs on one of the application's own threads.
    let is_pooled = std::thread::current()
        .name()
        .is_some_and(|name| name.starts_with("tokio-") || name.starts_with("annals-"));
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) if is_pooled => tokio::task::block_in_place(lock),
        _ => lock(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;
    use std::time::Duration;

    use annals_edn::{Code, Error};

    use super::*;

    #[test]
    fn a_task_that_waits_for_a_fetch_does_not_block_the_task_that_serves_it() {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap();
        let (cache, hash) = (MemoryCache::new(1 << 20), Hash([7; 32]));
        let ((request, requested), (respond, response)) = (channel(), channel());
        let fetch = move || {
            request.send(()).unwrap();
            let code = response.recv_timeout(Duration::from_secs(60)).unwrap_or(Code::SegmentUnavailable);
            Err(Error::new(code, "the response"))
        };
        let other = cache.clone();
        let fetcher = std::thread::spawn(move || other.load(&hash, fetch).err().map(|error| error.code()));
        requested.recv().unwrap();
        let waiter = runtime.spawn(async move {
            tokio::spawn(async move { respond.send(Code::DataLoss) });
            cache.load(&hash, || panic!("the fetch is shared")).err().map(|error| error.code())
        });
        assert_eq!(runtime.block_on(waiter).unwrap(), Some(Code::DataLoss));
        assert_eq!(fetcher.join().unwrap(), Some(Code::DataLoss));
    }

    #[test]
    fn a_fetch_that_panics_is_repeated_by_the_next_reader_also_in_a_local_set() {
        let (cache, hash) = (MemoryCache::new(1 << 20), Hash([7; 32]));
        let other = cache.clone();
        assert!(std::thread::spawn(move || other.load(&hash, || panic!("a bug"))).join().is_err());
        let load = async { cache.load(&hash, || Err(Error::new(Code::DataLoss, "the response"))) };
        let outcome = tokio::task::LocalSet::new().block_on(&tokio::runtime::Runtime::new().unwrap(), load);
        assert_eq!(outcome.err().map(|error| error.code()), Some(Code::DataLoss));
    }
}
