//! The databases of a peer. Readers look them up by name, and the feed by incarnation.
//!
//! Only the feed or the stores change them. `catalog` also describes the databases of the cluster that are not in
//! memory, and `demand` has the names that readers are waiting for. `damage` records lost segments.

mod catalog;
mod damage;
mod demand;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::{Duration, Instant};

use annals_db::segment::{Base, SegmentPort};
use annals_db::{Db, Incarnation, Lineage, Upgrade};
use annals_edn::{Code, Error, Kind};
use annals_store::CachedPort;
use annals_store::{carry_over, tidy_among};
use annals_wire::v1;
use tokio::sync::watch;

use self::catalog::Catalog;
use self::damage::{DatabasePort, LostSegments};
use self::demand::Demand;
use crate::Result;
pub use crate::database::Database;
use crate::leases::Leases;
use crate::maintenance::MaintenanceQueue;
pub use annals_wire::db::{incarnation_from_wire as incarnation_of, not_found};

/// Opens published roots. This is all that a peer needs from the store.
pub trait Roots: Send + Sync {
    /// Opens the root with that hash, and returns its trees and lineage.
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE`, `DATA_LOSS`.
    fn open(&self, incarnation: Incarnation, root: &[u8]) -> Result<(Base, Lineage)>;

    /// Like [`Roots::open`], but the root is read through the port that `wrap` returns.
    fn open_through(
        &self,
        incarnation: Incarnation,
        root: &[u8],
        wrap: &WrapPort,
    ) -> Result<(Base, Lineage)> {
        let _ = wrap;
        self.open(incarnation, root)
    }

    /// Evicts from this peer's disk cache the segments of a database that its newest root does not need.
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE`, `DATA_LOSS`.
    fn tidy(&self, base: &Base) -> Result<()> {
        let _ = base;
        Ok(())
    }

    /// Checks that the store, if there is one, can be read. Blocks.
    ///
    /// # Errors
    /// If the store cannot be read.
    fn check_store(&self) -> Result<()> {
        Ok(())
    }

    /// What fetches segments from the transactors, if anything does.
    fn segment_source(&self) -> Option<&annals_transport::SegmentSource> {
        None
    }

    /// The caches through which its roots are read, if they can be warmed.
    fn cache(&self) -> Option<Arc<CachedPort>> {
        None
    }
}

/// Decorates the port of a store.
pub(crate) type WrapPort = dyn Fn(Arc<dyn SegmentPort>) -> Arc<dyn SegmentPort>;

/// The databases by name and by incarnation.
pub struct Databases {
    pub(crate) roots: Arc<dyn Roots>,
    catalog: RwLock<Catalog>,
    changed: watch::Sender<u64>,
    pub(crate) demand: Demand,
    /// orders the uses of databases, for eviction
    clock: AtomicU64,
    pub(crate) leases: Leases,
    lost: Mutex<LostSegments>,
    /// `None` if readers maintain the databases themselves
    maintenance: Option<MaintenanceQueue>,
    /// that of the cluster, which the feed reports
    pub(crate) upgrade: Upgrade,
}

/// The outcome of an attempt to evict a database.
pub(crate) enum Eviction {
    /// It has left memory, where it had a root at this t.
    Evicted { root_t: u64 },
    /// A reader has looked it up more recently.
    UsedAt(u64),
    /// A reader holds it or waits for it.
    InUse,
}

impl Databases {
    /// An empty set of databases, whose roots are opened by `roots`.
    #[must_use]
    pub fn new(roots: Arc<dyn Roots>) -> Databases {
        Databases {
            roots,
            catalog: RwLock::default(),
            changed: watch::Sender::new(0),
            demand: Demand::default(),
            clock: AtomicU64::new(0),
            leases: Leases::default(),
            lost: Mutex::default(),
            maintenance: None,
            upgrade: Upgrade::default(),
        }
    }

    /// Like [`Databases::new`], but the worker of `queue` maintains every database.
    pub(crate) fn maintained(roots: Arc<dyn Roots>, queue: MaintenanceQueue) -> Databases {
        Databases { maintenance: Some(queue), ..Databases::new(roots) }
    }

    /// The database of that name.
    ///
    /// # Errors
    /// `DB_NOT_FOUND`; `NOT_READY` until a transactor has sent the catalog, and while this database is not loaded;
    /// `DATA_LOSS` if it cannot be loaded or advance because its root has lost a segment.
    pub fn get(&self, name: &str) -> Result<Arc<Database>> {
        let catalog = self.read();
        if let Some(database) = catalog.readable(name) {
            if let Some(loss) = (database.lag() > 0).then(|| catalog.entry(name)?.loss()).flatten() {
                return Err(loss.clone());
            }
            database.mark_used(self.clock.load(Ordering::Relaxed));
            return Ok(database.clone());
        }
        if let Some(why) = catalog.unreadable.get(name) {
            return Err(why.clone().with("database", name));
        }
        match catalog.entry(name) {
            Some(entry) => {
                Err(entry.loss().cloned().unwrap_or_else(|| not_loaded(name, entry.error.as_ref())))
            }
            None if catalog.heard => Err(not_found(name)),
            None => Err(unheard().with("database", name)),
        }
    }

    /// All readable databases, sorted by name.
    ///
    /// # Errors
    /// `NOT_READY` until a transactor has sent the catalog.
    pub fn list(&self) -> Result<Vec<Arc<Database>>> {
        let heard = self.read().heard;
        if heard { Ok(self.all()) } else { Err(unheard()) }
    }

    /// Describes a database without loading it. The t of one that is not loaded is that of the last heartbeat.
    ///
    /// # Errors
    /// `DB_NOT_FOUND`; `NOT_READY` until a transactor has sent the catalog.
    pub fn describe(&self, name: &str) -> Result<v1::DatabaseInfo> {
        let described = self.read().describe(name);
        described.map_or_else(|| self.get(name).map(|database| database.describe()), Ok)
    }

    /// Like [`Databases::describe`], for all databases whose name `includes` accepts, sorted by name.
    ///
    /// # Errors
    /// `NOT_READY` until a transactor has sent the catalog.
    pub fn describe_all(&self, includes: impl Fn(&str) -> bool) -> Result<Vec<v1::DatabaseInfo>> {
        let catalog = self.read();
        if !catalog.heard {
            return Err(unheard());
        }
        let mut names: Vec<String> = catalog.names().filter(|name| includes(name)).cloned().collect();
        // While the feed waits for this lock, every request waits behind it.
        drop(catalog);
        names.sort_unstable();
        Ok(names.iter().filter_map(|name| self.read().describe(name)).collect())
    }

    /// If a database is neither in memory nor being loaded, returns true and ensures that it includes `t` once it is
    /// readable. A writer then need not wait for its transaction to arrive.
    #[must_use]
    pub fn require_on_load(&self, incarnation: &[u8], t: u64) -> bool {
        let catalog = self.read();
        let entry = incarnation_of(incarnation).and_then(|id| catalog.entries.get(&id));
        let Some(entry) = entry.filter(|entry| !entry.is_wanted) else { return false };
        entry.acknowledged_t.fetch_max(t, Ordering::Relaxed);
        true
    }

    /// Waits until a database that exists in the cluster is available on this peer, and loads it if necessary.
    ///
    /// # Errors
    /// As [`Databases::get`], if `timeout` expires first.
    pub async fn arrived(&self, name: &str, timeout: Duration) -> Result<Arc<Database>> {
        self.found(name, timeout, || self.get(name)).await
    }

    /// Like [`Databases::arrived`], but waits for a specific incarnation, in case the name has been reused.
    ///
    /// # Errors
    /// As [`Databases::arrived`], except that a database that this peer has not received yet is `BASIS_NOT_REACHED`.
    pub async fn arrived_as(
        &self,
        name: &str,
        incarnation: &[u8],
        timeout: Duration,
    ) -> Result<Arc<Database>> {
        let find = || {
            let wanted = incarnation_of(incarnation);
            match self.get(name) {
                Ok(database) if wanted != Some(database.incarnation) => {}
                // The damaged database may have been deleted and restored.
                Err(error) if error.code() == Code::DataLoss && wanted != self.read().incarnation(name) => {}
                Err(error) if error.code() == Code::DbNotFound => {}
                found => return found,
            }
            let message =
                format!("database '{name}' has been created, but this peer has not received it yet");
            Err(Error::new(Code::BasisNotReached, message).with("database", name))
        };
        self.found(name, timeout, find).await
    }

    /// Waits until a database has reached the `basis` that the cluster has reported. Returns `None` if this peer has a
    /// history that the cluster has lost, or if the database is replaced meanwhile. `earlier` is where the database was
    /// before the request, which a cluster with the same history cannot be behind.
    pub(crate) async fn at_basis(
        &self,
        name: &str,
        basis: &v1::FeedPosition,
        earlier: Option<(Incarnation, u64)>,
        timeout: Duration,
    ) -> Result<Option<Arc<Database>>> {
        let (begun, database) = (Instant::now(), self.arrived_as(name, &basis.incarnation, timeout).await?);
        if earlier.is_some_and(|(id, t)| id == database.incarnation && t > basis.t) {
            return Ok(None);
        }
        tokio::select! {
            biased;
            reached = database.reached(basis.t, timeout.saturating_sub(begun.elapsed())) => drop(reached?),
            () = self.until_replaced(&database) => return Ok(None),
        }
        Ok(Some(database).filter(|database| !database.contradicts(basis.t, &basis.lineage)))
    }

    async fn until_replaced(&self, database: &Arc<Database>) {
        let mut changed = self.changed.subscribe();
        while self.of(database.incarnation).is_some_and(|current| Arc::ptr_eq(&current, database)) {
            changed.changed().await.expect("the catalog has the sender");
        }
    }

    async fn found(
        &self,
        name: &str,
        timeout: Duration,
        find: impl Fn() -> Result<Arc<Database>>,
    ) -> Result<Arc<Database>> {
        if let Ok(database) = find() {
            return Ok(database);
        }
        let mut waiter = self.demand.request(name);
        let arrival = async {
            while find().is_err_and(|error| error.code() != Code::DataLoss) {
                waiter.woken().await;
            }
        };
        // The lookup below determines whether it arrived in time.
        let _ = tokio::time::timeout(timeout, arrival).await;
        find()
    }

    /// All databases that are currently available, sorted by name.
    #[must_use]
    pub fn all(&self) -> Vec<Arc<Database>> {
        self.read().by_name.values().filter(|database| database.is_readable()).cloned().collect()
    }

    /// The database of that incarnation.
    #[must_use]
    pub fn by_incarnation(&self, bytes: &[u8]) -> Option<Arc<Database>> {
        self.of(incarnation_of(bytes)?).filter(|database| database.is_readable())
    }

    /// Counts changes of the catalog; await it to see new and deleted databases.
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }

    /// The databases in memory, including those that are not readable yet.
    pub(crate) fn loaded(&self) -> Vec<Arc<Database>> {
        self.read().by_name.values().cloned().collect()
    }

    /// One of [`Databases::loaded`]. The lookup does not count as a use.
    pub(crate) fn of(&self, incarnation: Incarnation) -> Option<Arc<Database>> {
        self.read().by_incarnation.get(&incarnation).cloned()
    }

    /// Whether the cluster has a database of that name, and no attempt to load it has failed. One that has lost data
    /// counts too, because it may have been replaced.
    pub(crate) fn can_load(&self, name: &str) -> bool {
        self.read().entry(name).is_some_and(|entry| entry.error.is_none() || entry.loss().is_some())
    }

    /// Advances the clock of uses, and returns it.
    pub(crate) fn tick(&self) -> u64 {
        self.clock.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Signals that a catalog update has been applied.
    pub(crate) fn told(&self) {
        self.write().heard = true;
        self.changed.send_modify(|count| *count += 1);
    }

    /// Reads a published root, and the successors of the hot leaves of the current one. If `tidies`, removes the data
    /// that was excised before it from the disk cache. Blocks.
    ///
    /// # Errors
    /// Store errors.
    pub(crate) fn read_root(
        self: &Arc<Self>,
        id: Incarnation,
        hash: &[u8],
        tidies: bool,
    ) -> Result<(Base, Lineage)> {
        let (databases, root) = (Arc::downgrade(self), hash.to_vec());
        let wrap = move |port| -> Arc<dyn SegmentPort> {
            Arc::new(DatabasePort { port, databases: databases.clone(), incarnation: id, root: root.clone() })
        };
        let (base, lineage) = self.roots.open_through(id, hash, &wrap)?;
        let old = self.of(id).and_then(|database| database.db().base().cloned());
        if let (Some(cache), Some(old)) = (self.roots.cache(), old.filter(|old| old.t() < base.t())) {
            carry_over(&cache, &old, &base);
        }
        match self.roots.cache() {
            _ if !tidies => {}
            Some(cache) => tidy_among(&cache, &base, &|other| self.read().entries.contains_key(&other)),
            None => self.roots.tidy(&base)?,
        }
        Ok((base, lineage))
    }

    /// Adds a wanted database of the cluster, at `root` or empty, and returns the t that is known to be committed. If
    /// `catches_up`, readers see it only once it has reached that t.
    pub(crate) fn open(
        &self,
        id: Incarnation,
        root: Option<(Base, Lineage)>,
        catches_up: bool,
    ) -> Option<u64> {
        let mut catalog = self.write();
        let entry = catalog.entries.get_mut(&id).filter(|entry| entry.is_wanted)?;
        entry.error = None;
        let (name, options, t, floor) = (entry.name.clone(), entry.options, entry.t, entry.floor());
        drop(catalog);
        let (db, lineage) = match root {
            Some((base, lineage)) => (Db::open(base), lineage),
            None => (Db::empty(id, options), Lineage::default()),
        };
        let db = db.following(&self.upgrade);
        self.add(Database::new(name, db, lineage).readable_from(if catches_up { floor } else { 0 }));
        Some(t)
    }

    /// Removes a database from memory, unless it is in use or has been used after `stamp`.
    pub(crate) fn evict(&self, id: Incarnation, stamp: u64) -> Eviction {
        let mut catalog = self.write();
        if let Some(database) = catalog.by_incarnation.get(&id) {
            // The catalog has two references, and readers cannot take another while it is locked.
            if Arc::strong_count(database) > 2 || self.demand.is_awaited(&database.name) {
                return Eviction::InUse;
            }
            if database.used_at() > stamp {
                return Eviction::UsedAt(database.used_at());
            }
        }
        let database = catalog.unload(id);
        drop(catalog);
        let Some(db) = database.map(|database| database.db()) else { return Eviction::Evicted { root_t: 0 } };
        // Running reads and parked cursors keep their values, which need only their root.
        db.detach_maintainer();
        if let Some(base) = db.base() {
            self.leases.replaced(base);
        }
        Eviction::Evicted { root_t: db.base().map_or(0, |base| base.t().0) }
    }

    /// Removes a database of the cluster from the catalog.
    pub(crate) fn forget(&self, id: Incarnation) {
        let database = self.write().forget(id);
        drop(database);
        self.changed.send_modify(|count| *count += 1);
    }

    /// Records why a database cannot be read and will not be retried. Retrying cannot help, so the error is made
    /// non-retryable.
    pub(crate) fn give_up(&self, name: String, why: Error) {
        let why = match why.kind() {
            Kind::Unavailable => Error::new(Code::Storage, why.message())
                .hint("run 'annals verify' to check that the store is complete"),
            _ => why,
        };
        self.write().unreadable.insert(name, why);
    }

    pub(crate) fn add(&self, database: Database) {
        let database = Arc::new(database);
        if let Some(queue) = &self.maintenance {
            queue.register(&database);
        }
        let mut catalog = self.write();
        catalog.unreadable.remove(&database.name);
        // The name may have belonged to another database.
        if let Some(before) = catalog.by_name.insert(database.name.clone(), database.clone()) {
            catalog.by_incarnation.remove(&before.incarnation);
        }
        catalog.by_incarnation.insert(database.incarnation, database.clone());
        drop(catalog);
        self.demand.wake(&database.name);
        self.changed.send_modify(|count| *count += 1);
    }

    /// Removes the database of that name, if there is one.
    pub(crate) fn remove(&self, name: &str) {
        let mut catalog = self.write();
        if let Some(database) = catalog.by_name.remove(name) {
            catalog.by_incarnation.remove(&database.incarnation);
            drop(catalog);
            self.changed.send_modify(|count| *count += 1);
        }
    }

    pub(crate) fn read(&self) -> RwLockReadGuard<'_, Catalog> {
        self.catalog.read().expect("no holder panics")
    }

    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, Catalog> {
        self.catalog.write().expect("no holder panics")
    }
}

fn not_loaded(name: &str, why: Option<&Error>) -> Error {
    let error = match why {
        Some(why) => {
            Error::new(Code::NotReady, format!("database '{name}' is not readable on this peer yet: {why}"))
                .hint("the peer retries automatically; check that it can reach the store")
        }
        None => Error::new(Code::NotReady, format!("database '{name}' is not loaded on this peer yet"))
            .hint("retry shortly; loading a database requires a transactor"),
    };
    error.with("database", name)
}

fn unheard() -> Error {
    Error::new(Code::NotReady, "this peer has not received the list of databases yet").hint(
        "retry shortly; if the error persists, check that the transactors in the peer's configuration are running",
    )
}
