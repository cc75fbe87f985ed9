//! The port of a store: a cache of decoded segments, bounded in bytes, in front of its sources.

mod decoders;
pub(crate) mod excision;
pub(crate) mod fetcher;
mod memory;
mod memory_only;
pub(crate) mod policy;
mod waiting;
pub(crate) mod warming;

use std::collections::{HashSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use annals_db::segment::port::missing;
use annals_db::segment::{Base, Directories, Fetch, FetchHint, Hash, Segment, SegmentPort};
use annals_db::{Incarnation, Lineage};
use annals_edn::{Code, Error};
use bytes::Bytes;

use crate::Result;
use crate::backend::Backend;
use crate::damage::{Suspects, is_damage};
use crate::disk::CachedFiles;
pub use crate::disk::DiskCache;
use crate::remote_segments::{self, RemoteSegments};
use crate::spans;
use crate::traffic::{self, Event, Origin, came, happened};
use crate::watchdog::{self, Watchdog};
use decoders::Decoders;
use fetcher::{Fetched, Fetcher, Source};
use memory::MemoryCache;
pub use memory_only::MemoryOnly;
use policy::Residents;
pub use waiting::{FetchStatus, Supervised, Waiter};

/// The default size of the memory cache, in bytes.
pub const DEFAULT_CACHE_BYTES: u64 = 512 << 20;
/// The most segments that are fetched ahead at once from a bucket, a web server or other nodes.
pub(crate) const REMOTE_THREADS: usize = 64;
/// The same for a member's directory, which may be on a network volume.
const LOCAL_THREADS: usize = 8;
/// The size of the memory cache divided by this is that of the stored bytes that are kept for repairs.
const SPARE_SHARE: u64 = 32;
/// The memory of such an entry, apart from the segment.
const SPARE_ENTRY_BYTES: usize = 256;

/// The segment caches of a process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caches {
    /// the size of the memory cache of decoded segments
    pub memory_bytes: u64,
    /// the local disk cache of remote segments, in their stored form
    pub disk: Option<DiskCache>,
    /// the most threads that fetch remote segments
    pub fetch_threads: usize,
}

impl Default for Caches {
    fn default() -> Self {
        Self { memory_bytes: DEFAULT_CACHE_BYTES, disk: None, fetch_threads: REMOTE_THREADS }
    }
}

/// Segments of a store, verified and decoded.
pub struct CachedPort {
    shelf: Arc<CacheTiers>,
    fetcher: Arc<Fetcher>,
}

struct CacheTiers {
    backend: Option<Arc<dyn Backend>>,
    /// the disk cache of remote segments
    disk: Option<CachedFiles>,
    others: Option<Arc<RemoteSegments>>,
    cache: Arc<MemoryCache>,
    decoders: Decoders,
    suspects: Suspects,
    /// bounds the reads of the backend, if there are other sources
    watchdog: Watchdog,
    /// the stored bytes of segments other than leaves, which cannot be recovered from their decoded form
    spares: OnceLock<Mutex<Residents<Hash, Bytes>>>,
}

/// One memory cache for several servers in a process. Every port that is opened while it, or a port that uses it,
/// exists uses it instead of a cache of its own.
pub struct SharedCache {
    _cache: Arc<MemoryCache>,
}

static SHARED: Mutex<Weak<MemoryCache>> = Mutex::new(Weak::new());

impl SharedCache {
    /// Creates the shared cache, with a capacity of `bytes`.
    #[must_use]
    pub fn new(bytes: u64) -> SharedCache {
        let cache = MemoryCache::new(bytes);
        *SHARED.lock().unwrap_or_else(PoisonError::into_inner) = Arc::downgrade(&cache);
        SharedCache { _cache: cache }
    }
}

/// The caches of this process, for its metrics.
static ALL: Mutex<Vec<Weak<CacheTiers>>> = Mutex::new(Vec::new());

/// The current and maximum size in bytes of this process's caches, in memory and on disk.
#[must_use]
pub fn sizes() -> [(&'static str, [u64; 2]); 2] {
    let all: Vec<_> =
        ALL.lock().unwrap_or_else(PoisonError::into_inner).iter().filter_map(Weak::upgrade).collect();
    let add = |[x, y]: [u64; 2], [held, most]: [u64; 2]| [x + held, y.saturating_add(most)];
    let mut seen = HashSet::new();
    let distinct = all.iter().filter(|shelf| seen.insert(Arc::as_ptr(&shelf.cache)));
    let memory = distinct.map(|shelf| shelf.cache.bytes());
    let disk = all.iter().filter_map(|shelf| shelf.disk.as_ref().map(CachedFiles::bytes));
    [("memory", memory.fold([0; 2], add)), ("disk", disk.fold([0; 2], add))]
}

impl CachedPort {
    /// A port that fetches every segment from `others`.
    ///
    /// # Errors
    /// If the directory of the disk cache is unusable.
    pub fn fetched(others: Arc<RemoteSegments>, caches: &Caches) -> Result<CachedPort> {
        CachedPort::with(None, Some(others), caches)
    }

    /// Reads from `backend`, and fetches missing segments from `others`.
    pub(crate) fn with(
        backend: Option<Arc<dyn Backend>>,
        others: Option<Arc<RemoteSegments>>,
        caches: &Caches,
    ) -> Result<CachedPort> {
        let shared = SHARED.lock().unwrap_or_else(PoisonError::into_inner).upgrade();
        let cache = shared.unwrap_or_else(|| MemoryCache::new(caches.memory_bytes));
        let is_near = backend.as_ref().is_some_and(|backend| !backend.is_afar());
        let disk = caches.disk.as_ref().filter(|_| !is_near).map(CachedFiles::open).transpose()?;
        let (suspects, watchdog, spares) = Default::default();
        let decoders = Decoders::new(cache.fetch_budget())?;
        let shelf =
            Arc::new(CacheTiers { backend, disk, others, cache, decoders, suspects, watchdog, spares });
        let mut all = ALL.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|shelf| shelf.strong_count() > 0);
        all.push(Arc::downgrade(&shelf));
        let threads = match is_near {
            true => usize::from(shelf.others.is_some()) * LOCAL_THREADS,
            false => caches.fetch_threads,
        };
        let fetcher = Fetcher::new(shelf.clone(), shelf.cache.clone(), threads);
        Ok(CachedPort { shelf, fetcher })
    }

    /// After an excision, evicts from the disk cache the segments of this database that `base` does not need, or all
    /// of them if the root cannot be read completely.
    ///
    /// # Errors
    /// None.
    pub fn tidy(&self, base: &Base) -> Result<()> {
        excision::tidy_among(self, base, &|_| false);
        Ok(())
    }

    /// The segments that a read has found missing or corrupt in the backend.
    pub(crate) fn suspects(&self) -> &Suspects {
        &self.shelf.suspects
    }

    /// From now on, keeps copies of roots and inner nodes, from which a store that has the only other one is repaired.
    pub(crate) fn keep_spares(&self) {
        self.shelf
            .spares
            .get_or_init(|| Mutex::new(Residents::new(self.shelf.cache.bytes()[1] / SPARE_SHARE)));
    }

    /// The stored bytes of a segment, if a cache has them.
    pub(crate) fn cached_bytes(&self, hash: &Hash) -> Option<Bytes> {
        self.shelf.spare(hash).or_else(|| self.shelf.disk.as_ref()?.stored(hash))
    }

    /// The disk cache, if there is one.
    pub(crate) fn disk(&self) -> Option<&CachedFiles> {
        self.shelf.disk.as_ref()
    }

    /// Checks that no read of the backend hangs.
    pub(crate) fn check_backend(&self) -> Result<()> {
        self.shelf.watchdog.check("the store")
    }

    /// The size of the cached segments in bytes.
    #[cfg(test)]
    pub(crate) fn weight(&self) -> u64 {
        self.shelf.cache.bytes()[0]
    }
}

/// Opens a root, and returns its trees and lineage.
///
/// # Errors
/// `DIVERGED` when the root belongs to another database; errors from the port.
pub fn open_root(
    port: Arc<dyn SegmentPort>,
    incarnation: Incarnation,
    root: Hash,
) -> Result<(Base, Lineage)> {
    annals_db::layout::open_root(port, incarnation, root)
}

impl Source for CacheTiers {
    /// Reads one segment from the nearest source that has it.
    fn fetch(&self, hash: &Hash, is_passing: bool) -> Result<Fetched> {
        let decode = |stored: &Bytes| self.decoders.decode(*hash, stored);
        if let Some((kept, bytes)) = self.disk.as_ref().and_then(|disk| disk.get(hash, decode)) {
            return Ok((Arc::new(kept), Origin::Disk, bytes));
        }
        let own = match &self.backend {
            Some(backend) => self.read(backend, *hash),
            None => Err(missing(hash)),
        };
        let own = own.and_then(|(stored, origin)| self.take(hash, &stored, origin, is_passing));
        match (own, &self.others) {
            (Err(error), Some(others)) if error.code() != Code::FormatUnsupported => {
                let (stored, origin) = self.fetch_elsewhere(&**others, hash, error)?;
                self.take(hash, &stored, origin, is_passing)
            }
            (own, _) => own,
        }
    }

    fn is_near(&self, hash: &Hash) -> bool {
        self.backend.as_ref().is_some_and(|backend| !backend.is_afar())
            || self.disk.as_ref().is_some_and(|disk| disk.has(hash))
    }
}

impl CacheTiers {
    /// Reads a segment from the backend, or from another source if the backend hangs.
    fn read(&self, backend: &Arc<dyn Backend>, hash: Hash) -> Result<(Bytes, Origin)> {
        let read = move |backend: &dyn Backend| {
            let stored = backend.read(&[hash]).pop().ok_or_else(|| missing(&hash)).flatten();
            stored.map(|stored| (stored, Origin::Store))
        };
        let elsewhere = || {
            let mut found = remote_segments::fetch(&**self.others.as_ref()?, &[hash]).ok()?;
            found.find(|(found, _)| *found == hash).map(|(_, stored)| Ok((stored, Origin::Remote)))
        };
        if self.others.is_none() {
            return read(&**backend);
        }
        let watched = Arc::clone(backend);
        // Concurrent downloads share their link, so a slow one does not mean that the bucket hangs.
        let progress = || if backend.is_afar() { traffic::downloaded() } else { 0 };
        let own = self.watchdog.run_with_progress(watchdog::TIMEOUT, progress, move || read(&*watched));
        own.or_else(elsewhere).unwrap_or_else(|| read(&**backend))
    }

    /// Fetches a segment that the backend has failed to return with `error`.
    fn fetch_elsewhere(&self, others: &RemoteSegments, hash: &Hash, error: Error) -> Result<(Bytes, Origin)> {
        if let Some(backend) = self.backend.as_ref().filter(|_| is_damage(&error)) {
            self.suspects.add(*hash, &error);
            if error.code() == Code::DataLoss {
                // Another thread may have done this already, and a copy is of use even if the disk has failed.
                drop(backend.set_aside(hash));
            }
        }
        if let Some(stored) = self.spare(hash) {
            return Ok((stored, Origin::Memory));
        }
        let found = remote_segments::fetch(others, &[*hash]);
        let mut found = found.map_err(|remote| self.suspects.unresolved(hash, &error, remote))?;
        let (_, stored) = found.find(|(found, _)| found == hash).ok_or(error)?;
        Ok((stored, Origin::Remote))
    }

    fn spare(&self, hash: &Hash) -> Option<Bytes> {
        self.lock_spares()?.get(hash).cloned()
    }

    fn lock_spares(&self) -> Option<MutexGuard<'_, Residents<Hash, Bytes>>> {
        Some(self.spares.get()?.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Decodes a fetched segment, and stores it in the disk cache, if there is one.
    fn take(&self, hash: &Hash, stored: &Bytes, origin: Origin, is_passing: bool) -> Result<Fetched> {
        let segment = self.decoders.decode(*hash, stored).inspect_err(|_| happened(Event::Damaged, 1))?;
        came(origin, stored.len());
        if let Some(disk) = &self.disk {
            disk.put(*hash, stored, is_passing);
        }
        if !matches!(segment, Segment::Leaf(_) | Segment::LogLeaf(_))
            && let Some(mut spares) = self.lock_spares()
        {
            // A response may be part of a larger buffer.
            spares.insert(
                *hash,
                Bytes::copy_from_slice(stored),
                (stored.len() + SPARE_ENTRY_BYTES) as u64,
                false,
            );
        }
        Ok((Arc::new(segment), origin, stored.len()))
    }
}

impl CachedPort {
    fn one(&self, hash: &Hash) -> Result<Arc<Segment>> {
        if let Some(known) = self.shelf.cache.get(hash) {
            came(Origin::Memory, 0);
            spans::count(Origin::Memory);
            return Ok(known);
        }
        MemoryOnly::check_fetch()?;
        self.fetcher.get(hash)
    }

    /// As [`SegmentPort::get`], within a read of this many segments.
    pub(crate) fn get_in_series(&self, hashes: &[Hash], series: usize) -> Result<Vec<Arc<Segment>>> {
        let mut hint = FetchHint::default();
        hint.series = series;
        let (mut segments, mut unstarted) = (Vec::with_capacity(hashes.len()), hashes.iter().enumerate());
        let mut window: VecDeque<(usize, Arc<dyn Fetch>)> = VecDeque::new();
        for (at, hash) in hashes.iter().enumerate() {
            while window.back().is_none_or(|(_, fetch)| window.len() < fetch.allowance().min(REMOTE_THREADS))
                && let Some((later, hash)) = unstarted.next()
            {
                window.extend(self.fetch_ahead(hash, hint).map(|fetch| (later, fetch)));
            }
            segments.push(self.one(hash)?);
            window.pop_front_if(|(fetched, _)| *fetched == at);
        }
        Ok(segments)
    }

    fn should_fetch_ahead(&self, hash: &Hash) -> bool {
        self.fetcher.fetches_ahead() && !MemoryOnly::is_active() && !self.shelf.cache.contains(hash)
    }
}

impl SegmentPort for CachedPort {
    fn get(&self, hashes: &[Hash]) -> Result<Vec<Arc<Segment>>> {
        if let [hash] = hashes {
            return Ok(vec![self.one(hash)?]);
        }
        self.get_in_series(hashes, 0)
    }

    fn prefetch(&self, hashes: &[Hash]) {
        hashes.iter().filter(|hash| self.should_fetch_ahead(hash)).for_each(|hash| self.fetcher.hint(hash));
    }

    fn fetch_ahead(&self, hash: &Hash, hint: FetchHint) -> Option<Arc<dyn Fetch>> {
        if self.should_fetch_ahead(hash) { Some(self.fetcher.start(hash, hint)) } else { None }
    }

    fn directories(&self) -> Option<&Arc<Directories>> {
        Some(&self.shelf.cache.directories)
    }

    fn grown(&self, hash: &Hash) {
        self.shelf.cache.update_weight(hash);
    }

    fn epoch(&self) -> u32 {
        self.shelf.cache.epoch()
    }
}

impl Drop for CachedPort {
    fn drop(&mut self) {
        self.fetcher.close();
    }
}
