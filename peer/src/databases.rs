//! The databases of a peer. Readers look them up by name, and the feed by incarnation.
//!
//! Only the feed or the stores change them. If the root of a database cannot be read yet, its name is recorded with the error.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::{Arc, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::Duration;

use annals_db::segment::Base;
use annals_db::{Db, Incarnation, Lineage};
use annals_edn::{Code, Error, Kind};
use annals_transactions::catalog::options_of;
use annals_wire::v1;
use tokio::sync::watch;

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
}

/// The databases by name and by incarnation.
pub struct Databases {
    roots: Arc<dyn Roots>,
    catalog: RwLock<Catalog>,
    changed: watch::Sender<u64>,
    pub(crate) leases: Leases,
    /// `None` if readers maintain the databases themselves
    maintenance: Option<MaintenanceQueue>,
}

#[derive(Default)]
struct Catalog {
    by_name: BTreeMap<String, Arc<Database>>,
    by_incarnation: HashMap<Incarnation, Arc<Database>>,
    /// In the catalog, and not readable yet.
    closed: BTreeMap<String, (Incarnation, Error)>,
    /// Unreadable databases of a store that is read only once.
    unreadable: BTreeMap<String, Error>,
    /// A transactor has sent the catalog.
    heard: bool,
}

impl Databases {
    /// An empty set of databases, whose roots are opened by `roots`.
    #[must_use]
    pub fn new(roots: Arc<dyn Roots>) -> Databases {
        Databases {
            roots,
            catalog: RwLock::default(),
            changed: watch::Sender::new(0),
            leases: Leases::default(),
            maintenance: None,
        }
    }

    /// Like [`Databases::new`], but the worker of `queue` maintains every database.
    pub(crate) fn maintained(roots: Arc<dyn Roots>, queue: MaintenanceQueue) -> Databases {
        Databases { maintenance: Some(queue), ..Databases::new(roots) }
    }

    /// The database of that name.
    ///
    /// # Errors
    /// `DB_NOT_FOUND`; `NOT_READY` until a transactor has sent the catalog, and while the root of this database cannot
    /// be read.
    pub fn get(&self, name: &str) -> Result<Arc<Database>> {
        let catalog = self.read();
        if let Some(database) = catalog.by_name.get(name) {
            return Ok(database.clone());
        }
        if let Some(why) = catalog.unreadable.get(name) {
            return Err(why.clone().with("database", name));
        }
        if let Some((_, why)) = catalog.closed.get(name) {
            let message = format!("database '{name}' is not readable on this peer yet: {why}");
            return Err(Error::new(Code::NotReady, message)
                .with("database", name)
                .hint("the peer retries automatically; check that it can reach the store"));
        }
        Err(if catalog.heard { not_found(name) } else { unheard().with("database", name) })
    }

    /// All readable databases, sorted by name.
    ///
    /// # Errors
    /// `NOT_READY` until a transactor has sent the catalog.
    pub fn list(&self) -> Result<Vec<Arc<Database>>> {
        let catalog = self.read();
        if catalog.heard { Ok(catalog.by_name.values().cloned().collect()) } else { Err(unheard()) }
    }

    /// Waits until a database that exists in the cluster is available on this peer.
    ///
    /// # Errors
    /// As [`Databases::get`], if `timeout` expires first.
    pub async fn arrived(&self, name: &str, timeout: Duration) -> Result<Arc<Database>> {
        self.found(timeout, || self.get(name)).await
    }

    /// Like [`Databases::arrived`], but waits for a specific incarnation, in case the name has been reused.
    ///
    /// # Errors
    /// As [`Databases::arrived`]; `BASIS_NOT_REACHED` while the name refers to another incarnation on this peer.
    pub async fn arrived_as(
        &self,
        name: &str,
        incarnation: &[u8],
        timeout: Duration,
    ) -> Result<Arc<Database>> {
        let find = || {
            let database = self.get(name)?;
            if incarnation_of(incarnation) == Some(database.incarnation) {
                return Ok(database);
            }
            let message =
                format!("database '{name}' was recreated, and this peer has not received the new one yet");
            Err(Error::new(Code::BasisNotReached, message).with("database", name))
        };
        self.found(timeout, find).await
    }

    async fn found(
        &self,
        timeout: Duration,
        find: impl Fn() -> Result<Arc<Database>>,
    ) -> Result<Arc<Database>> {
        let mut changes = self.changes();
        let arrival = async { while find().is_err() && changes.changed().await.is_ok() {} };
        // The lookup below determines whether it arrived in time.
        let _ = tokio::time::timeout(timeout, arrival).await;
        find()
    }

    /// All databases that are currently available, sorted by name.
    #[must_use]
    pub fn all(&self) -> Vec<Arc<Database>> {
        self.read().by_name.values().cloned().collect()
    }

    /// The database of that incarnation.
    #[must_use]
    pub fn by_incarnation(&self, bytes: &[u8]) -> Option<Arc<Database>> {
        self.of(incarnation_of(bytes)?)
    }

    /// Counts changes of the catalog; await it to see new and deleted databases.
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }

    pub(crate) fn count(&self) -> usize {
        self.read().by_name.len()
    }

    pub(crate) fn of(&self, incarnation: Incarnation) -> Option<Arc<Database>> {
        self.read().by_incarnation.get(&incarnation).cloned()
    }

    /// Removes the databases that a catalog update drops, or that a snapshot omits.
    pub(crate) fn forget_missing(&self, update: &v1::CatalogUpdate) {
        let mut catalog = self.write();
        if update.snapshot {
            let listed = update.databases.iter().filter_map(|info| incarnation_of(&info.incarnation));
            catalog.keep(&listed.collect());
        }
        update.dropped.iter().filter_map(|bytes| incarnation_of(bytes)).for_each(|id| catalog.forget(id));
    }

    /// Signals that a catalog update has been applied.
    pub(crate) fn told(&self) {
        self.write().heard = true;
        self.changed.send_modify(|count| *count += 1);
    }

    /// Adds an empty database that has no root.
    pub(crate) fn add_empty(&self, info: &v1::DatabaseInfo, incarnation: Incarnation) {
        let db = Db::empty(incarnation, options_of(info.options.as_ref()));
        self.add(Database::new(info.name.clone(), db, Lineage::default()));
    }

    /// Reads a published root and moves its database to it. An unknown database is created from it, as `name`.
    ///
    /// # Errors
    /// Store errors, in which case nothing has changed.
    pub(crate) fn read_root(&self, incarnation: Incarnation, hash: &[u8], name: Option<&str>) -> Result<()> {
        // Lease the old root first: it stays in use for as long as the new one cannot be read.
        if let Some(database) = self.of(incarnation)
            && let Some(old) = database.db().base().filter(|old| old.hash.0 != hash)
        {
            self.leases.replaced(old);
        }
        let (base, lineage) = self.roots.open(incarnation, hash)?;
        // Data that was excised, now or while this peer was offline, is in segments that no newer root needs.
        if self.of(incarnation).is_none_or(|database| database.db().has_excised()) {
            // Nothing depends on this cleanup, so a failure is only logged.
            if let Err(error) = self.roots.tidy(&base) {
                tracing::warn!(%error, "the disk cache may still contain excised data");
            }
        }
        match (self.of(incarnation), name) {
            (Some(database), _) => database.take_root(base, lineage)?,
            (None, Some(name)) => self.add(Database::new(name.to_string(), Db::open(base), lineage)),
            (None, None) => {}
        }
        Ok(())
    }

    /// Records why a database in the catalog cannot be read yet.
    pub(crate) fn close(&self, name: &str, incarnation: Incarnation, why: Error) {
        self.write().closed.insert(name.to_string(), (incarnation, why));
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
        catalog.closed.remove(&database.name);
        catalog.unreadable.remove(&database.name);
        // The name may have belonged to another database that the same message drops.
        if let Some(before) = catalog.by_name.insert(database.name.clone(), database.clone()) {
            catalog.by_incarnation.remove(&before.incarnation);
        }
        catalog.by_incarnation.insert(database.incarnation, database);
        drop(catalog);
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

    fn read(&self) -> RwLockReadGuard<'_, Catalog> {
        self.catalog.read().expect("no holder panics")
    }

    fn write(&self) -> RwLockWriteGuard<'_, Catalog> {
        self.catalog.write().expect("no holder panics")
    }
}

impl Catalog {
    fn keep(&mut self, listed: &HashSet<Incarnation>) {
        self.closed.retain(|_, (id, _)| listed.contains(id));
        self.by_name.retain(|_, database| listed.contains(&database.incarnation));
        self.by_incarnation.retain(|id, _| listed.contains(id));
    }

    fn forget(&mut self, incarnation: Incarnation) {
        self.closed.retain(|_, (id, _)| *id != incarnation);
        if let Some(database) = self.by_incarnation.remove(&incarnation)
            && self.by_name.get(&database.name).is_some_and(|named| named.incarnation == incarnation)
        {
            self.by_name.remove(&database.name);
        }
    }
}

fn unheard() -> Error {
    Error::new(Code::NotReady, "this peer has not received the list of databases yet").hint(
        "retry shortly; if the error persists, check that the transactors in the peer's configuration are running",
    )
}
