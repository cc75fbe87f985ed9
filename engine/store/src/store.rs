//! A store: its backend, and the port that reads from it.

use std::collections::HashSet;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};

use annals_db::build::SegmentSink;
use annals_db::layout::StoreReader;
use annals_db::segment::port::missing;
use annals_db::segment::{Base, Build, Hash, Root, Segment, SegmentPort};
use annals_db::{Incarnation, Lineage};
use annals_edn::{Code, Error};
use bytes::Bytes;

use crate::Result;
use crate::backend::files::Files;
use crate::backend::remote::{is_outage, is_remote};
use crate::backend::{self, Backend, Listed};
#[cfg(feature = "cloud")]
use crate::backend::{bucket::Bucket, remote::Timeouts, web::Web};
use crate::cache::{self, CachedPort, Caches};
use crate::collect::Claims;
use crate::damage::is_damage;
use crate::fill::{Filling, fill};
use crate::inventory;
use crate::location::{Address, Location};
use crate::remote_segments::{Name, RemoteSegments};
use crate::sink::Sink;
use crate::standalone::{self, Standalone};
use crate::traffic::{Event, happened};
use crate::transfer;
use crate::walk::{AT_A_TIME, Walk};

/// A store of segments and roots. Clones share it.
#[derive(Clone)]
pub struct Store {
    pub(crate) backend: Arc<dyn Backend>,
    pub(crate) port: Arc<CachedPort>,
    /// for a member's own store: the source of missing segments
    pub(crate) others: Option<Arc<RemoteSegments>>,
    /// for a shared store: the source of segments that were written before the cluster used this store
    lenders: Option<Arc<RemoteSegments>>,
    pub(crate) claims: Arc<Claims>,
    filling: Arc<Filling>,
    /// the databases that this process has read or named; a shared store may contain others
    known: Arc<Mutex<HashSet<Incarnation>>>,
}

/// Where a store is, and who writes to it.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub enum StoreKind<'a> {
    /// Any store at a URL. Without remote segments, a standalone store is opened for reading only: it appears as a
    /// backup, whose state advances whenever its databases are listed.
    Any(&'a str),
    /// A URL that all members of a cluster share. Roots that are missing because the cluster used another store before
    /// are copied from the remote segments.
    Shared(&'a str),
    /// A URL that only this process maintains. The store is created at once.
    Exclusive(&'a str),
    /// The directory of a member's own store.
    Member(&'a Path),
}

/// The options of [`Store::new`].
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct StoreOptions {
    /// the source of the segments that the store does not have
    pub remote_segments: Option<Arc<RemoteSegments>>,
    /// the sizes and location of the caches
    pub caches: Caches,
}

impl Store {
    /// Opens a store. If it does not exist, it is created with its first segment.
    ///
    /// # Errors
    /// `CONFIG` for an unsupported URL; errors from the backend and from the directory of the disk cache.
    pub fn new(kind: StoreKind<'_>, options: StoreOptions) -> Result<Store> {
        let StoreOptions { remote_segments: remote, caches } = options;
        let backend: Arc<dyn Backend> = match kind {
            StoreKind::Any(url) => match place_of(url, false) {
                Err(error) if error.code() == Code::FormatUnsupported && remote.is_none() => {
                    Standalone::open(url, &standalone::Config::default())?.ok_or(error)?.view()
                }
                backend => backend?,
            },
            StoreKind::Shared(url) => {
                Location::parse(url)?.expect_writable().and_then(|()| place_of(url, false))?
            }
            StoreKind::Exclusive(url) => place_of(url, true).and_then(|it| it.make().map(|()| it))?,
            StoreKind::Member(dir) => Arc::new(Files::open_own(dir)?),
        };
        let port = CachedPort::with(Some(backend.clone()), remote.clone(), &caches)?;
        let is_shared = matches!(kind, StoreKind::Any(_) | StoreKind::Shared(_));
        port.suspects().is_store_shared.store(is_shared, Ordering::Relaxed);
        Ok(match kind {
            StoreKind::Any(_) => Store::of(backend, port, None),
            StoreKind::Shared(_) => {
                port.keep_spares();
                Store { lenders: remote, ..Store::of(backend, port, None) }
            }
            _ => Store::of(backend, port, Some(remote.unwrap_or_else(no_segments))),
        })
    }

    /// [`Store::new`] for [`StoreKind::Any`], with the default options.
    pub fn open(url: &str) -> Result<Store> {
        Store::new(StoreKind::Any(url), StoreOptions::default())
    }

    /// [`Store::new`] for [`StoreKind::Any`].
    pub fn open_with(url: &str, others: Option<Arc<RemoteSegments>>, caches: &Caches) -> Result<Store> {
        Store::new(StoreKind::Any(url), StoreOptions { remote_segments: others, caches: caches.clone() })
    }

    /// [`Store::new`] for [`StoreKind::Shared`].
    pub fn shared_with(url: &str, others: Arc<RemoteSegments>, caches: &Caches) -> Result<Store> {
        Store::new(StoreKind::Shared(url), fetching(others, caches))
    }

    /// [`Store::own_with`], with the default caches.
    pub fn own(dir: &Path, others: Arc<RemoteSegments>) -> Result<Store> {
        Store::own_with(dir, others, &Caches::default())
    }

    /// [`Store::new`] for [`StoreKind::Member`].
    pub fn own_with(dir: &Path, others: Arc<RemoteSegments>, caches: &Caches) -> Result<Store> {
        Store::new(StoreKind::Member(dir), fetching(others, caches))
    }

    /// [`Store::new`] for [`StoreKind::Exclusive`], with the default caches.
    pub fn own_at(url: &str, others: Arc<RemoteSegments>) -> Result<Store> {
        Store::new(StoreKind::Exclusive(url), fetching(others, &Caches::default()))
    }

    pub(crate) fn of(
        backend: Arc<dyn Backend>,
        port: CachedPort,
        others: Option<Arc<RemoteSegments>>,
    ) -> Store {
        let (port, claims, filling, known) = (Arc::new(port), Arc::default(), Arc::default(), Arc::default());
        Store { backend, port, others, lenders: None, claims, filling, known }
    }

    /// See [`CachedPort::tidy`].
    ///
    /// # Errors
    /// As [`CachedPort::tidy`].
    pub fn tidy(&self, base: &Base) -> Result<()> {
        self.port.tidy(base)
    }

    /// Whether it is a member's own store, so that new segments must be sent to the other members.
    #[must_use]
    pub fn is_own(&self) -> bool {
        self.others.is_some()
    }

    /// Durably copies all segments of `root` into this store. A shared store already has them. With `thorough`, every
    /// segment is checked; otherwise an existing inner node implies its children.
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE` if no source has a segment; backend errors.
    pub fn fill(&self, root: Hash, thorough: bool) -> Result<()> {
        self.fill_all(&[root], thorough)
    }

    /// Like [`Store::fill`], for several roots at once, which takes far fewer requests and syncs.
    ///
    /// # Errors
    /// As [`Store::fill`]. Any of the roots may then be incomplete.
    pub fn fill_all(&self, roots: &[Hash], thorough: bool) -> Result<()> {
        let _bringing = self.claims.bring();
        if thorough {
            self.port.suspects().needs_check.store(false, Ordering::Relaxed);
        }
        self.complete(roots, thorough)?;
        // Claim them only now: the segments of an incomplete root cannot be enumerated, which would block all collection.
        roots.iter().for_each(|root| self.claims.claim_root(*root));
        Ok(())
    }

    pub(crate) fn complete(&self, roots: &[Hash], thorough: bool) -> Result<()> {
        let nobody = no_segments();
        let is_known = |root| self.backend.is_afar() && self.claims.has_root(root);
        let is_intact = |root| match self.read_expected(root) {
            Err(error) if is_damage(&error) => Ok(false),
            read => read.map(|stored| stored.is_some()),
        };
        let has = |all: bool, root| Result::Ok(all && (is_known(root) || is_intact(root)?));
        let others = match (&self.others, &self.lenders) {
            (Some(others), _) => others,
            (None, Some(lenders)) if thorough || !roots.iter().try_fold(true, has)? => lenders,
            (None, Some(_)) => return Ok(()),
            (None, None) if thorough => &nobody,
            (None, None) => return self.port.get(roots).map(drop),
        };
        let _turn = self.filling.enter(roots);
        self.backend.make().and_then(|()| fill(&*self.backend, &self.port, &**others, roots, thorough))
    }

    /// The number of threads over which the operations for many databases should be spread: one, unless the store has a
    /// high latency. See [`crate::parallel`].
    #[must_use]
    pub fn concurrency(&self) -> usize {
        self.backend.concurrency()
    }

    /// Whether an intact copy of a segment is here. If so, it is retained for a day, so that the caller can rely on it.
    #[must_use]
    pub fn has(&self, hash: &Hash) -> bool {
        transfer::has_all(self, &[*hash], None) == [true]
    }

    /// Returns those of `names` that this store can provide, so that it can be the source of another store.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn lend(&self, names: &[Name]) -> Result<Vec<(Name, Bytes)>> {
        let hashes: Vec<Hash> = names.iter().copied().map(Hash).collect();
        let mut found = Vec::new();
        for (hash, read) in hashes.iter().zip(self.backend.read(&hashes)) {
            match read {
                Err(error) if error.code() == Code::SegmentUnavailable && !is_remote(&error) => {}
                read => found.push((hash.0, self.verified(hash, read?)?)),
            }
        }
        Ok(found)
    }

    /// The stored bytes of a segment, from this store or a remote source.
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE` if no source has it; backend errors.
    pub fn stored_anywhere(&self, hash: &Hash) -> Result<Bytes> {
        transfer::stored_anywhere(self, &[*hash])?.pop().ok_or_else(|| missing(hash))
    }

    /// Whether a thorough [`Store::fill`] is due: since the last one, a read has missed a segment or the directory has
    /// been emptied.
    #[must_use]
    pub fn is_lacking(&self) -> bool {
        self.port.suspects().needs_check.load(Ordering::Relaxed) || self.backend.is_emptied()
    }

    /// The stored bytes of a segment, for another node; `None` if it is not here.
    ///
    /// # Errors
    /// `DATA_LOSS` if they are corrupt, in which case a member's own store discards them until a thorough
    /// [`Store::fill`] restores them; backend errors.
    pub fn stored(&self, hash: &Hash) -> Result<Option<Bytes>> {
        if self.is_absent_for(hash)? { Ok(None) } else { self.read_expected(hash) }
    }

    /// Whether a directory has neither this segment nor a store. A failed read would mark it as unmounted, which a
    /// request from outside must not do.
    pub(crate) fn is_absent_for(&self, hash: &Hash) -> Result<bool> {
        Ok(!self.backend.is_afar() && self.backend.have(&[*hash])? == [false] && !self.is_there()?)
    }

    /// Reads a segment that something refers to. If its directory has no store, none is created there afterwards.
    fn read_expected(&self, hash: &Hash) -> Result<Option<Bytes>> {
        match self.read_verified(hash) {
            Err(error) if error.code() == Code::SegmentUnavailable => Ok(None),
            read => read.map(Some),
        }
    }

    /// Reads a segment from the backend. One that is corrupt or unreadable becomes a suspect.
    pub(crate) fn read_verified(&self, hash: &Hash) -> Result<Bytes> {
        self.checked(hash, self.backend.read(&[*hash]).pop().ok_or_else(|| missing(hash))?)
    }

    /// [`Store::read_verified`] for a segment that has been read already.
    pub(crate) fn checked(&self, hash: &Hash, read: Result<Bytes>) -> Result<Bytes> {
        match read {
            Err(error) if error.code() == Code::Storage && is_damage(&error) => {
                self.port.suspects().add(*hash, &error);
                Err(error)
            }
            read => self.verified(hash, read?),
        }
    }

    fn verified(&self, hash: &Hash, stored: Bytes) -> Result<Bytes> {
        if Hash::of(&stored) == *hash {
            return Ok(stored);
        }
        happened(Event::Damaged, 1);
        let error = Error::new(Code::DataLoss, format!("segment {hash} is corrupt")).with("segment", hash);
        self.port.suspects().add(*hash, &error);
        if self.is_own() {
            // Another thread may have done this already. A suspect is replaced in any case.
            drop(self.backend.set_aside(hash));
        }
        Err(error)
    }

    /// Whether the store exists.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn is_there(&self) -> Result<bool> {
        Ok(self.backend.text("format")?.is_some())
    }

    /// Rejects a location without a store, which is either not mounted or wrong. A location that does not respond is
    /// accepted, because it may recover.
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE`.
    pub fn expect(&self, url: &str) -> Result<()> {
        if let Ok(false) = self.is_there() { Err(backend::out_of_reach(url)) } else { Ok(()) }
    }

    /// Tests whether the store, which need not exist yet, can be written. Leaves nothing behind.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn try_place(&self) -> Result<()> {
        self.backend.check_writable()
    }

    /// The port through which database values read segments.
    #[must_use]
    pub fn port(&self) -> Arc<dyn SegmentPort> {
        self.port.clone()
    }

    #[cfg(test)]
    pub(crate) fn cache_weight(&self) -> u64 {
        self.port.weight()
    }

    /// A sink for the segments of an index job; all are durable when its `flush` returns.
    #[must_use]
    pub fn sink(&self) -> Sink<'_> {
        Sink::new(self.backend.sink(), self.claims.write())
    }

    /// Protects the segments of a complete but unpublished root from garbage collection.
    pub fn claim(&self, root: Hash) {
        self.claims.claim_root(root);
    }

    /// Opens a root, and returns its trees and lineage.
    ///
    /// # Errors
    /// `DIVERGED` if the root belongs to another database; errors from the port.
    pub fn open_root(&self, incarnation: Incarnation, root: Hash) -> Result<(Base, Lineage)> {
        let opened = cache::open_root(self.port(), incarnation, root)?;
        self.know(incarnation);
        Ok(opened)
    }

    /// Records root `number`.
    ///
    /// # Errors
    /// `DIVERGED` if the number refers to a different root; backend errors.
    pub fn put_root(&self, incarnation: Incarnation, number: u64, root: &Hash) -> Result<()> {
        self.know(incarnation);
        backend::put_roots(&*self.backend, &[(incarnation, number, *root)])
    }

    /// Records root `number`, and the name of its database.
    ///
    /// # Errors
    /// Errors from [`Store::put_root`].
    pub fn put_named_root(
        &self,
        incarnation: Incarnation,
        name: &str,
        number: u64,
        root: &Hash,
    ) -> Result<()> {
        self.put_named_roots(&[(incarnation, name, number, *root)])
    }

    /// Like [`Store::put_named_root`], for several databases at once.
    ///
    /// # Errors
    /// As [`Store::put_named_root`]. Any of the roots may then have been recorded.
    pub fn put_named_roots(&self, roots: &[(Incarnation, &str, u64, Hash)]) -> Result<()> {
        // Write the names first: they are not written again once the roots exist.
        let names =
            roots.iter().flat_map(|(incarnation, name, ..)| inventory::name_texts(*incarnation, name));
        self.backend.put_texts(&names.collect::<Vec<_>>())?;
        roots.iter().for_each(|(incarnation, ..)| self.know(*incarnation));
        let roots: Vec<_> =
            roots.iter().map(|(incarnation, _, number, root)| (*incarnation, *number, *root)).collect();
        backend::put_roots(&*self.backend, &roots)
    }

    /// Deletes the records of a database and all its roots. The next garbage collection removes the unreferenced
    /// segments.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn unname(&self, incarnation: Incarnation) -> Result<()> {
        let roots =
            self.root_numbers(incarnation)?.into_iter().map(|number| backend::root(incarnation, number));
        let name = self.backend.text(&backend::name(incarnation))?;
        self.backend.remove(roots.chain(inventory::name_files(incarnation, name.as_deref())).collect())
    }

    fn know(&self, incarnation: Incarnation) {
        self.known.lock().unwrap_or_else(PoisonError::into_inner).insert(incarnation);
    }

    pub(crate) fn has_known_databases(&self) -> bool {
        !self.known.lock().unwrap_or_else(PoisonError::into_inner).is_empty()
    }

    /// Whether this process may remove the data that the roots of this database refer to.
    pub(crate) fn is_ours(&self, incarnation: Incarnation) -> bool {
        self.is_own() || self.known.lock().unwrap_or_else(PoisonError::into_inner).contains(&incarnation)
    }

    /// Every database that has a root here.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn databases(&self) -> Result<Vec<Listed>> {
        backend::databases(&*self.backend)
    }

    /// The hash of root `number`.
    ///
    /// # Errors
    /// `DATA_LOSS` if the file does not contain a hash; backend errors.
    pub fn root(&self, incarnation: Incarnation, number: u64) -> Result<Option<Hash>> {
        backend::root_hash(&*self.backend, incarnation, number)
    }

    /// Durably writes stored segments, each under the hash of its bytes.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn keep(&self, segments: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Result<()> {
        self.keep_claiming(segments, |hash| self.claims.claim_segments([hash]))
    }

    pub(crate) fn keep_claiming(
        &self,
        segments: impl IntoIterator<Item = impl AsRef<[u8]>>,
        claim: impl Fn(Hash),
    ) -> Result<()> {
        let mut sink = self.sink();
        for stored in segments {
            let hash = Hash::of(stored.as_ref());
            claim(hash);
            sink.put(hash, stored.as_ref())?;
        }
        sink.flush()
    }

    /// Writes a copy of `root` that belongs to the database of `build`. Returns its hash and content.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the segment is not a root; errors from the port and the backend.
    pub fn put_root_of(&self, build: Build, root: Hash) -> Result<(Hash, Root)> {
        let segment = self.port.get(&[root])?.pop().ok_or_else(|| missing(&root))?;
        let (Segment::Root(_, said), Some((hash, stored))) = (&*segment, segment.as_root_of(build)) else {
            return Err(Error::new(Code::InvalidArgument, "that segment is not a root").with("segment", root));
        };
        // The sink protects the copy until it is claimed as a root. A claim on it as a segment could outlast that.
        let mut sink = self.sink();
        sink.put(hash, &stored).and_then(|()| sink.flush())?;
        self.claims.claim_root(hash);
        Ok((hash, said.clone()))
    }

    /// Reads every segment of `roots`, and calls `flawed` for each that is missing or corrupt. The children of a
    /// corrupt inner node are not checked. Returns the number and total size of the intact segments.
    ///
    /// # Errors
    /// Backend errors, except those from reading a segment.
    pub fn verify(&self, roots: &[Hash], flawed: impl FnMut(&Hash, &Error)) -> Result<(u64, u64)> {
        self.verify_telling(roots, |_| (), flawed)
    }

    /// Like [`Store::verify`], and calls `told` with the size of each intact segment.
    ///
    /// # Errors
    /// As [`Store::verify`].
    pub fn verify_telling(
        &self,
        roots: &[Hash],
        told: impl Fn(u64),
        mut flawed: impl FnMut(&Hash, &Error),
    ) -> Result<(u64, u64)> {
        let (mut walk, mut segments, mut bytes) = (Walk::new(roots.iter().copied()), 0, 0);
        loop {
            let some = walk.step(AT_A_TIME);
            if some.is_empty() {
                return Ok((segments, bytes));
            }
            let read = self.backend.read(&some.iter().map(|(hash, _)| *hash).collect::<Vec<_>>());
            for ((hash, height), read) in some.into_iter().zip(read) {
                match read.and_then(|stored| Ok((Segment::decode(&hash, &stored)?, stored.len()))) {
                    Ok((segment, size)) => {
                        (segments, bytes) = (segments + 1, bytes + size as u64);
                        told(size as u64);
                        walk.descend(&segment, height);
                    }
                    Err(error) if is_outage(&error) => return Err(error),
                    Err(error) => flawed(&hash, &error),
                }
            }
        }
    }

    /// Makes the next thorough fill read a segment, and replace it if it is corrupt.
    pub fn suspect(&self, hash: Hash) {
        self.port.suspects().confirm(hash);
    }

    /// The newest root with a number of at least `from`. This is the entry point for a reader that has only the store.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn newest_root(&self, incarnation: Incarnation, from: u64) -> Result<Option<(u64, Hash)>> {
        let newest = self.root_numbers(incarnation)?.into_iter().max();
        let Some(newest) = newest.filter(|newest| *newest >= from) else { return Ok(None) };
        Ok(self.root(incarnation, newest)?.map(|hash| (newest, hash)))
    }
}

fn fetching(remote_segments: Arc<RemoteSegments>, caches: &Caches) -> StoreOptions {
    StoreOptions { remote_segments: Some(remote_segments), caches: caches.clone() }
}

fn no_segments() -> Arc<RemoteSegments> {
    Arc::new(|_| Ok(Vec::new()))
}

fn place_of(url: &str, own: bool) -> Result<Arc<dyn Backend>> {
    let location = Location::parse(url)?;
    Ok(match &location.address {
        Address::Directory(dir) if own => Arc::new(Files::open_copy(dir)?),
        Address::Directory(dir) => Arc::new(Files::open(dir)?),
        #[cfg(feature = "cloud")]
        Address::Bucket(provider, url) => Arc::new(Bucket::open(*provider, url)?),
        #[cfg(not(feature = "cloud"))]
        Address::Bucket(..) | Address::Web(_) => return Err(crate::backend::without_cloud()),
        #[cfg(feature = "cloud")]
        Address::Web(url) => Arc::new(Web::open(url, location.to_string(), Timeouts::default())?),
        Address::Memory => {
            return Err(Error::new(Code::Config, "'memory:' can only be a standalone store")
                .hint("use a directory or a bucket"));
        }
    })
}
