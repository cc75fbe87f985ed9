//! The segment cache of a follower. It never waits: a read of a segment that it lacks fails, and is recorded so that
//! the driver can fetch it.
//!
//! An operation is retried until it has all of its segments, so those that it has used are not evicted before it ends.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use annals_db::segment::port::missing;
use annals_db::segment::{Hash, Segment, SegmentPort};
use annals_db::{CompactSort, Result};
use annals_edn::{Code, Error};
use rustc_hash::{FxHashMap, FxHashSet};

/// The maximum number of segments that are fetched ahead in one round.
const MAX_HINTS: usize = 32;

pub(super) struct SegmentCache {
    limit_bytes: usize,
    /// the number of the current operation
    operation: AtomicU32,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// each with the latest operation that used it
    segments: FxHashMap<Hash, (Arc<Segment>, u32)>,
    /// those that the current attempt needed
    needed: Vec<Hash>,
    /// those that the current attempt announced
    hinted: Vec<Hash>,
    /// those that the web server did not have during the current operation
    absent: FxHashSet<Hash>,
}

impl SegmentCache {
    pub(super) fn new(limit_bytes: usize) -> SegmentCache {
        SegmentCache { limit_bytes, operation: AtomicU32::new(0), state: Mutex::default() }
    }

    /// Ends the previous operation, whose segments can now be evicted.
    pub(super) fn begin_operation(&self) {
        self.operation.fetch_add(1, Ordering::Relaxed);
        self.state().absent.clear();
        self.evict();
    }

    /// Verifies and adds a fetched segment. `stored` is `None` if the web server does not have it.
    pub(super) fn insert(&self, hash: Hash, stored: Option<&[u8]>) -> Result<()> {
        let Some(stored) = stored else {
            self.state().absent.insert(hash);
            return Ok(());
        };
        let segment = Arc::new(Segment::decode(&hash, stored)?);
        self.state().segments.insert(hash, (segment, self.epoch()));
        Ok(())
    }

    /// Evicts segments of earlier operations, and fails if those of the current one exceed the limit.
    pub(super) fn enforce_limit(&self) -> Result<()> {
        if self.evict() <= self.limit_bytes {
            return Ok(());
        }
        let message = format!("the read needs more than the segment cache of {} bytes", self.limit_bytes);
        Err(Error::new(Code::MemoryBudgetExceeded, message)
            .with("limit", self.limit_bytes)
            .hint("increase the size of the cache, or read less data at once"))
    }

    /// The segments to fetch before the attempt that just ended is repeated.
    pub(super) fn take_missing(&self) -> Vec<Hash> {
        let state = &mut *self.state();
        let (mut hashes, hinted) = (std::mem::take(&mut state.needed), std::mem::take(&mut state.hinted));
        if !hashes.is_empty() {
            hashes.extend(hinted.iter().rev().take(MAX_HINTS));
        }
        hashes.compact().sort_unstable();
        hashes.dedup();
        hashes
    }

    /// The approximate memory of the cached segments.
    pub(super) fn bytes(&self) -> usize {
        self.state().segments.values().map(|(segment, _)| segment.weight()).sum()
    }

    /// Evicts the least recently used segments down to the limit, and returns the remaining size. A leaf grows when it
    /// is searched, so sizes are measured again each time.
    fn evict(&self) -> usize {
        let mut bytes = self.bytes();
        if bytes <= self.limit_bytes {
            return bytes;
        }
        let (now, segments) = (self.epoch(), &mut self.state().segments);
        let mut by_age: Vec<(u32, Hash)> =
            segments.iter().map(|(hash, (_, used))| (now.wrapping_sub(*used), *hash)).collect();
        by_age.compact().sort_unstable();
        while bytes > self.limit_bytes
            && let Some((1.., hash)) = by_age.pop()
        {
            bytes -= segments.remove(&hash).map_or(0, |(segment, _)| segment.weight());
        }
        bytes
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn can_fetch(&self, hash: &Hash) -> bool {
        !self.segments.contains_key(hash) && !self.absent.contains(hash)
    }
}

impl SegmentPort for SegmentCache {
    fn get(&self, hashes: &[Hash]) -> Result<Vec<Arc<Segment>>> {
        let mut state = self.state();
        let get_one = |hash: &Hash| {
            if state.can_fetch(hash) {
                state.needed.push(*hash);
            }
            let (segment, used) = state.segments.get_mut(hash).ok_or_else(|| missing(hash))?;
            *used = self.epoch();
            Ok(segment.clone())
        };
        // Visit all of them before failing, so that they are fetched together.
        let found: Vec<Result<Arc<Segment>>> = hashes.iter().map(get_one).collect();
        found.into_iter().collect()
    }

    fn prefetch(&self, hashes: &[Hash]) {
        let mut state = self.state();
        for hash in hashes {
            if state.can_fetch(hash) {
                state.hinted.push(*hash);
            }
        }
    }

    fn epoch(&self) -> u32 {
        self.operation.load(Ordering::Relaxed)
    }
}
