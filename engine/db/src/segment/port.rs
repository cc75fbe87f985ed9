//! The synchronous port through which the engine reads segments. Its implementations fetch, verify, decode and cache
//! them.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use annals_edn::{Code, Error};
use rustc_hash::FxHashMap;

use super::{Directories, Entry, Hash, Segment};
use crate::Result;

/// Provides segments by hash. Called on threads that may block (a query pool), never on the workers of an async
/// runtime.
pub trait SegmentPort: Send + Sync {
    /// Returns the segments with these hashes, in that order, verified and decoded.
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE` if no source responds or has the segment; `DATA_LOSS` if the bytes do not match the hash.
    fn get(&self, hashes: &[Hash]) -> Result<Vec<Arc<Segment>>>;

    /// Hints that these segments will be requested soon.
    fn prefetch(&self, _hashes: &[Hash]) {}

    /// Starts to fetch a segment that will be requested soon. Returns `None` if [`SegmentPort::get`] would not wait for it.
    /// The default calls [`SegmentPort::prefetch`], so a port that wraps another one should forward both.
    fn fetch_ahead(&self, hash: &Hash, _hint: FetchHint) -> Option<Arc<dyn Fetch>> {
        self.prefetch(&[*hash]);
        Some(Arc::new(Hinted))
    }

    /// Where the trees that are opened through this port share their directories, whose memory a cache should count.
    fn directories(&self) -> Option<&Arc<Directories>> {
        None
    }

    /// Reports that a segment has grown in memory since it was returned, so that a cache can update its weight. The
    /// engine does not call this: a cache observes a leaf with [`super::Leaf::on_growth`].
    fn grown(&self, _hash: &Hash) {}

    /// A number that a cache changes to learn which segments are still in use. A tree holds weak references
    /// to its leaves, and requests a leaf again on its first use in each epoch.
    fn epoch(&self) -> u32 {
        0
    }
}

/// A fetch that was started ahead. Its segment stays in memory until this is dropped, which also cancels a fetch that has
/// not begun. [`SegmentPort::get`] returns the segment, or the error.
pub trait Fetch: Send + Sync {
    /// Whether it has ended.
    fn is_done(&self) -> bool;

    /// Whether it has ended with an error.
    fn has_failed(&self) -> bool {
        false
    }

    /// Waits until it has ended.
    fn wait(&self);

    /// The number of fetches that one reader may hold now, which depends on the free memory.
    fn allowance(&self) -> usize;
}

/// What a reader knows about a segment that it fetches ahead.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct FetchHint {
    /// its stored size, or zero if that is unknown
    pub stored_bytes: u64,
    /// the number of segments that the same read has fetched, or expects to; a cache need not keep those of a long read
    pub series: usize,
}

impl FetchHint {
    pub(crate) fn of(entry: &Entry, series: usize) -> FetchHint {
        FetchHint { stored_bytes: entry.stored, series }
    }
}

/// The fetch of a port that only takes hints.
struct Hinted;

impl Fetch for Hinted {
    fn is_done(&self) -> bool {
        true
    }

    fn wait(&self) {}

    fn allowance(&self) -> usize {
        32
    }
}

/// Segments in memory: for tests, for in-process databases, and for staging.
#[derive(Default)]
pub struct MemoryPort {
    segments: Mutex<FxHashMap<Hash, StoredSegment>>,
}

struct StoredSegment {
    stored: Arc<[u8]>,
    decoded: Option<Arc<Segment>>,
}

impl MemoryPort {
    /// Stores the bytes of a segment under its hash.
    pub fn put(&self, hash: Hash, stored: &[u8]) {
        let held = StoredSegment { stored: stored.into(), decoded: None };
        self.segments.lock().unwrap_or_else(PoisonError::into_inner).entry(hash).or_insert(held);
    }

    /// All hashes and stored bytes, in arbitrary order.
    #[must_use]
    pub fn all(&self) -> Vec<(Hash, Arc<[u8]>)> {
        let held = self.segments.lock().unwrap_or_else(PoisonError::into_inner);
        held.iter().map(|(hash, held)| (*hash, held.stored.clone())).collect()
    }
}

impl SegmentPort for MemoryPort {
    fn get(&self, hashes: &[Hash]) -> Result<Vec<Arc<Segment>>> {
        let mut segments = self.segments.lock().unwrap_or_else(PoisonError::into_inner);
        let mut one = |hash: &Hash| {
            let held = segments.get_mut(hash).ok_or_else(|| missing(hash))?;
            if held.decoded.is_none() {
                held.decoded = Some(Arc::new(Segment::decode(hash, &held.stored)?));
            }
            Ok(held.decoded.clone().expect("decoded above"))
        };
        hashes.iter().map(&mut one).collect()
    }

    fn fetch_ahead(&self, _: &Hash, _: FetchHint) -> Option<Arc<dyn Fetch>> {
        None
    }
}

/// Shared counters of the segments requested and their decoded size.
#[derive(Debug, Default)]
pub struct Reads {
    segments: AtomicU64,
    bytes: AtomicU64,
}

impl Reads {
    /// Segments and bytes so far.
    #[must_use]
    pub fn so_far(&self) -> (u64, u64) {
        (self.segments.load(Ordering::Relaxed), self.bytes.load(Ordering::Relaxed))
    }
}

/// A port that counts the reads through another port, both cache hits and fetches. It has no epochs, in which a tree
/// would request a leaf again and count it twice.
pub(crate) struct CountingPort {
    pub(crate) port: Arc<dyn SegmentPort>,
    pub(crate) reads: Arc<Reads>,
}

impl SegmentPort for CountingPort {
    fn get(&self, hashes: &[Hash]) -> Result<Vec<Arc<Segment>>> {
        let found = self.port.get(hashes)?;
        let weight = |segment: &Arc<Segment>| match &**segment {
            Segment::Leaf(leaf) => leaf.column_weight(),
            other => other.weight(),
        };
        let bytes: usize = found.iter().map(weight).sum();
        self.reads.segments.fetch_add(found.len() as u64, Ordering::Relaxed);
        self.reads.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        Ok(found)
    }

    fn prefetch(&self, hashes: &[Hash]) {
        self.port.prefetch(hashes);
    }

    fn fetch_ahead(&self, hash: &Hash, hint: FetchHint) -> Option<Arc<dyn Fetch>> {
        self.port.fetch_ahead(hash, hint)
    }
}

/// The error for a segment that no source has.
#[must_use]
pub fn missing(hash: &Hash) -> Error {
    Error::new(Code::SegmentUnavailable, "a segment of the database is missing from the store")
        .with("segment", hash)
}
