//! The port of a store: a cache of decoded segments, bounded in bytes. Concurrent reads of a segment share one fetch.

mod memory;
mod memory_only;
mod policy;

use std::collections::{HashMap, HashSet};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use annals_db::segment::port::missing;
use annals_db::segment::{Base, Hash, Segment, SegmentPort};
use annals_db::{Db, Incarnation, Lineage, T};
use annals_edn::{Code, Error};
use bytes::Bytes;

use crate::Result;
use crate::backend::Backend;
use crate::backend::remote::{MAX_CONCURRENT, is_outage};
use crate::damage::{Suspects, is_damage};
use crate::disk::CachedFiles;
pub use crate::disk::DiskCache;
use crate::remote_segments::{self, RemoteSegments};
use crate::spans::FetchSpan;
use crate::traffic::{Event, Origin, Wait, came, happened};
use crate::watchdog::{self, Watchdog};
use memory::MemoryCache;
pub use memory_only::MemoryOnly;
use policy::Residents;

/// The default size of the memory cache, in bytes.
pub const DEFAULT_CACHE_BYTES: u64 = 512 << 20;
/// The number of prefetch threads for remote segments.
const AHEAD_THREADS: usize = 4;
/// The capacity of the prefetch queue. Segments that do not fit are fetched when they are read.
const AHEAD_QUEUE: usize = 64;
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
}

impl Default for Caches {
    fn default() -> Self {
        Self { memory_bytes: DEFAULT_CACHE_BYTES, disk: None }
    }
}

/// Segments of a store, verified and decoded.
pub struct CachedPort {
    shelf: Arc<CacheTiers>,
    /// the prefetch queue, if segments are remote
    ahead: Option<SyncSender<Hash>>,
}

struct CacheTiers {
    backend: Option<Arc<dyn Backend>>,
    /// the disk cache of remote segments
    disk: Option<CachedFiles>,
    others: Option<Arc<RemoteSegments>>,
    cache: Arc<MemoryCache>,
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
        let shelf = Arc::new(CacheTiers { backend, disk, others, cache, suspects, watchdog, spares });
        let mut all = ALL.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|shelf| shelf.strong_count() > 0);
        all.push(Arc::downgrade(&shelf));
        let ahead = (shelf.others.is_some() || !is_near).then(|| fetch_ahead(&shelf));
        Ok(CachedPort { shelf, ahead })
    }

    /// After an excision, evicts from the disk cache the segments of this database that `base` does not need, or all
    /// of them if the root cannot be read completely.
    ///
    /// # Errors
    /// None.
    pub fn tidy(&self, base: &Base) -> Result<()> {
        let Some(disk) = &self.shelf.disk else { return Ok(()) };
        if !Db::open(base.clone()).last_excision().is_ok_and(|t| t == T(0)) {
            disk.tidy(base.incarnation(), &base.reachable().unwrap_or_default().into_iter().collect());
        }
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

    /// Checks that no operation on the disk cache hangs.
    pub(crate) fn check_disk(&self) -> Result<()> {
        self.shelf.disk.as_ref().map_or(Ok(()), |disk| disk.watchdog.check("the disk cache"))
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

impl CacheTiers {
    /// Reads one segment. Concurrent reads of it share one fetch.
    fn one(&self, hash: &Hash) -> Result<Arc<Segment>> {
        if let Some(known) = self.cache.get(hash) {
            came(Origin::Memory, 0);
            return Ok(known);
        }
        MemoryOnly::check_fetch()?;
        let _span = FetchSpan::begin();
        self.cache.load(hash, || self.fetch(hash))
    }

    fn fetch(&self, hash: &Hash) -> Result<Arc<Segment>> {
        let _waiting = Wait::Fetch.begin();
        if let Some(kept) = self.disk.as_ref().and_then(|disk| disk.get(hash)) {
            return Ok(Arc::new(kept));
        }
        let own = match &self.backend {
            Some(backend) => self.read(backend, *hash),
            None => Err(missing(hash)),
        };
        let own = own.and_then(|(stored, origin)| self.take(hash, &stored, origin));
        match (own, &self.others) {
            (Err(error), Some(others)) if error.code() != Code::FormatUnsupported => {
                self.fetch_elsewhere(&**others, hash, error).map(Arc::new)
            }
            (own, _) => own.map(Arc::new),
        }
    }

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
        self.unless_hung(backend, 1, read).or_else(elsewhere).unwrap_or_else(|| read(&**backend))
    }

    /// Runs an operation on this many `segments` of the backend. Returns `None` if it hangs and there are other sources.
    fn unless_hung<T: Send + 'static>(
        &self,
        backend: &Arc<dyn Backend>,
        segments: usize,
        work: impl FnOnce(&dyn Backend) -> T + Send + 'static,
    ) -> Option<T> {
        if self.others.is_none() {
            return Some(work(&**backend));
        }
        let (backend, rounds) = (Arc::clone(backend), segments.div_ceil(MAX_CONCURRENT) as u32);
        self.watchdog.run(watchdog::TIMEOUT * rounds, move || work(&*backend))
    }

    /// Fetches a segment that the backend has failed to return with `error`.
    fn fetch_elsewhere(&self, others: &RemoteSegments, hash: &Hash, error: Error) -> Result<Segment> {
        if let Some(backend) = self.backend.as_ref().filter(|_| is_damage(&error)) {
            self.suspects.add(*hash, &error);
            if error.code() == Code::DataLoss {
                // Another thread may have done this already, and a copy is of use even if the disk has failed.
                drop(backend.set_aside(hash));
            }
        }
        if let Some(stored) = self.spare(hash) {
            return self.take(hash, &stored, Origin::Memory);
        }
        let found = remote_segments::fetch(others, &[*hash]);
        let mut found = found.map_err(|remote| self.suspects.unresolved(hash, &error, remote))?;
        let (_, stored) = found.find(|(found, _)| found == hash).ok_or(error)?;
        self.take(hash, &stored, Origin::Remote)
    }

    fn spare(&self, hash: &Hash) -> Option<Bytes> {
        self.lock_spares()?.get(hash).cloned()
    }

    fn lock_spares(&self) -> Option<MutexGuard<'_, Residents<Hash, Bytes>>> {
        Some(self.spares.get()?.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Decodes a fetched segment, and stores it in the disk cache, if there is one.
    fn take(&self, hash: &Hash, stored: &Bytes, origin: Origin) -> Result<Segment> {
        let segment = Segment::decode(hash, stored).inspect_err(|_| happened(Event::Damaged, 1))?;
        came(origin, stored.len());
        if let Some(disk) = &self.disk {
            disk.put(*hash, stored);
        }
        if !matches!(segment, Segment::Leaf(_) | Segment::LogLeaf(_))
            && let Some(mut spares) = self.lock_spares()
        {
            // A response may be part of a larger buffer.
            spares.insert(*hash, Bytes::copy_from_slice(stored), (stored.len() + SPARE_ENTRY_BYTES) as u64);
        }
        Ok(segment)
    }

    /// Fetches those of `hashes` that are remote and not cached, in one batch.
    fn fetch_many(&self, hashes: &[Hash]) -> Result<HashMap<Hash, Arc<Segment>>> {
        let is_at_hand =
            |hash: &Hash| self.cache.contains(hash) || self.disk.as_ref().is_some_and(|disk| disk.has(hash));
        let mut wanted: Vec<Hash> = hashes.iter().filter(|hash| !is_at_hand(hash)).copied().collect();
        let _span = (wanted.len() > 1).then(FetchSpan::begin);
        let (mut stored, _waiting) = (Vec::new(), (wanted.len() > 1).then(|| Wait::Fetch.begin()));
        if wanted.len() > 1
            && let Some(backend) = &self.backend
        {
            if backend.is_afar() {
                let names = wanted.clone();
                let Some(read) = self.unless_hung(backend, names.len(), move |it| it.read(&names)) else {
                    return Ok(self.fetch_many_remotely(&wanted));
                };
                for (hash, read) in std::mem::take(&mut wanted).into_iter().zip(read) {
                    match read {
                        Ok(read) => stored.push((hash, read, Origin::Store)),
                        // Fetching these one by one would wait for the deadline once for each.
                        Err(error) if is_outage(&error) && self.others.is_none() => return Err(error),
                        Err(error) if is_outage(&error) => wanted.push(hash),
                        Err(_) => {}
                    }
                }
            } else if self.others.is_some() {
                let names = wanted.clone();
                let Some(here) = self.unless_hung(backend, names.len(), move |it| it.have(&names)) else {
                    return Ok(self.fetch_many_remotely(&wanted));
                };
                let mut here = here?.into_iter();
                wanted.retain(|_| here.next() == Some(false));
            } else {
                wanted.clear();
            }
        }
        if wanted.len() > 1
            && let Some(others) = &self.others
        {
            let is_outage = self.backend.as_ref().is_some_and(|backend| backend.is_afar());
            let found = remote_segments::fetch(&**others, &wanted).map_err(|remote| match is_outage {
                true => remote,
                false => self.suspects.unresolved(&wanted[0], &missing(&wanted[0]), remote),
            })?;
            stored.extend(found.map(|(hash, stored)| (hash, stored, Origin::Remote)));
        }
        Ok(self.take_many(stored))
    }

    /// Fetches what the other sources have of `hashes`, while the backend hangs.
    fn fetch_many_remotely(&self, hashes: &[Hash]) -> HashMap<Hash, Arc<Segment>> {
        let found = self.others.as_ref().and_then(|others| remote_segments::fetch(&**others, hashes).ok());
        self.take_many(
            found.into_iter().flatten().map(|(hash, stored)| (hash, stored, Origin::Remote)).collect(),
        )
    }

    /// Decodes and caches fetched segments. The caller fetches a corrupt one again, from any source.
    fn take_many(&self, stored: Vec<(Hash, Bytes, Origin)>) -> HashMap<Hash, Arc<Segment>> {
        let taken = stored.into_iter().filter_map(|(hash, stored, origin)| {
            let segment = Arc::new(self.take(&hash, &stored, origin).ok()?);
            self.cache.insert(hash, &segment);
            Some((hash, segment))
        });
        taken.collect()
    }
}

impl SegmentPort for CachedPort {
    fn get(&self, hashes: &[Hash]) -> Result<Vec<Arc<Segment>>> {
        let shelf = &*self.shelf;
        let taken = match hashes {
            [_, _, ..] if self.ahead.is_some() && !MemoryOnly::is_active() => shelf.fetch_many(hashes)?,
            _ => HashMap::new(),
        };
        let one = |hash: &Hash| taken.get(hash).cloned().map_or_else(|| shelf.one(hash), Ok);
        hashes.iter().map(one).collect()
    }

    fn prefetch(&self, hashes: &[Hash]) {
        let Some(ahead) = &self.ahead else { return };
        for hash in hashes.iter().filter(|hash| !self.shelf.cache.contains(hash)) {
            // If the queue is full, the reader fetches the segment itself.
            let _ = ahead.try_send(*hash);
        }
    }

    fn grown(&self, hash: &Hash) {
        self.shelf.cache.update_weight(hash);
    }

    fn epoch(&self) -> u32 {
        self.shelf.cache.epoch()
    }
}

/// Starts the prefetch threads, which exit when the port is dropped.
fn fetch_ahead(shelf: &Arc<CacheTiers>) -> SyncSender<Hash> {
    let (sender, announced) = sync_channel(AHEAD_QUEUE);
    let announced = Arc::new(Mutex::new(announced));
    for _ in 0..AHEAD_THREADS {
        let (announced, shelf) = (announced.clone(), Arc::downgrade(shelf));
        let work = move || while fetch_next(&announced, &shelf) {};
        if let Err(error) = std::thread::Builder::new().name("annals-ahead".to_owned()).spawn(work) {
            // Without prefetch threads, readers fetch segments themselves.
            drop(error);
        }
    }
    sender
}

fn fetch_next(announced: &Mutex<Receiver<Hash>>, shelf: &Weak<CacheTiers>) -> bool {
    let next = announced.lock().unwrap_or_else(PoisonError::into_inner).recv();
    let (Ok(hash), Some(shelf)) = (next, shelf.upgrade()) else { return false };
    // Any error is reported when the segment is actually read.
    let _ = shelf.one(&hash);
    true
}
