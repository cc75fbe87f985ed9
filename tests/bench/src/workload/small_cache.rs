//! A database behind a cache that is smaller than its data, with a count of the reads of each segment.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use annals_db::Db;
use annals_db::segment::{Hash, Segment, SegmentPort};
use anyhow::Result;

use crate::stored::{Stored, segments_read};

/// The segment cache of a peer with a memory limit of 2 GiB.
const CACHE_BYTES: u64 = 512 << 20;
/// The limit of the column caches of such a peer.
const COLUMN_CACHE_BYTES: u64 = 128 << 20;

/// A database with a 512 MiB cache. It limits the column caches of the whole process while it exists, so no other
/// database should be open.
pub struct SmallCache {
    /// the database
    pub db: Db,
    port: Arc<CountingPort>,
}

/// Reads of segments that were not cached.
pub struct Misses {
    /// all reads
    pub reads: u64,
    /// the segments that were read
    pub distinct: u64,
    /// the reads of the segment that was read most often
    pub most: u64,
}

struct CountingPort {
    inner: Arc<dyn SegmentPort>,
    misses: Mutex<HashMap<Hash, u64>>,
}

impl SmallCache {
    /// Opens `stored` with an empty cache.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn open(stored: &Stored) -> Result<SmallCache> {
        let port =
            Arc::new(CountingPort { inner: stored.port(Some(CACHE_BYTES))?, misses: Mutex::default() });
        let db = stored.open(port.clone())?;
        annals_db::limit_column_caches(COLUMN_CACHE_BYTES);
        Ok(SmallCache { db, port })
    }

    /// The misses since the last call. They are accurate if a single thread reads.
    pub fn take_misses(&self) -> Misses {
        let misses = std::mem::take(&mut *self.port.misses.lock().unwrap_or_else(PoisonError::into_inner));
        let most = misses.values().copied().max().unwrap_or(0);
        Misses { reads: misses.values().sum(), distinct: misses.len() as u64, most }
    }
}

impl Drop for SmallCache {
    fn drop(&mut self) {
        annals_db::limit_column_caches(u64::MAX);
    }
}

impl SegmentPort for CountingPort {
    fn get(&self, hashes: &[Hash]) -> annals_db::Result<Vec<Arc<Segment>>> {
        let mut segments = Vec::with_capacity(hashes.len());
        for hash in hashes {
            let before = segments_read();
            segments.extend(self.inner.get(std::slice::from_ref(hash))?);
            if segments_read() > before {
                *self.misses.lock().unwrap_or_else(PoisonError::into_inner).entry(*hash).or_default() += 1;
            }
        }
        Ok(segments)
    }

    fn epoch(&self) -> u32 {
        self.inner.epoch()
    }

    fn prefetch(&self, hashes: &[Hash]) {
        self.inner.prefetch(hashes);
    }
}
