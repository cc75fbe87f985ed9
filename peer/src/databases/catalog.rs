//! The state of [`Databases`](super::Databases): a small entry for every database of the cluster, and the databases
//! that are in memory. A catalog of stores has no entries.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use annals_db::{Incarnation, Lineage, Options};
use annals_edn::{Code, Error};
use annals_transactions::catalog::{options_of, options_to_wire};
use annals_wire::db::{incarnation_from_wire, incarnation_to_wire};
use annals_wire::v1;

use crate::database::Database;

/// The time in which the transactors that are not among the first majority usually fetch a new root.
const REPLICATION_TIME: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(crate) struct Catalog {
    pub(crate) entries: HashMap<Incarnation, Entry>,
    names: HashMap<String, Incarnation>,
    /// The databases in memory, including those that are not readable yet.
    pub(super) by_name: BTreeMap<String, Arc<Database>>,
    pub(super) by_incarnation: HashMap<Incarnation, Arc<Database>>,
    /// Unreadable databases of a store that is read only once.
    pub(super) unreadable: BTreeMap<String, Error>,
    /// A transactor has sent the catalog.
    pub(super) heard: bool,
}

/// What a peer knows about a database of the cluster without loading it.
pub(crate) struct Entry {
    pub(crate) name: String,
    pub(super) options: Options,
    /// The newest t that is known to be committed. It includes every t that this peer served before an eviction.
    pub(crate) t: u64,
    lineage: Lineage,
    /// The newest t that this peer has acknowledged to a writer while the database was not loaded.
    pub(super) acknowledged_t: AtomicU64,
    /// The floor when the subscription began. Its snapshot need not include later transactions.
    earlier_floor: u64,
    /// The newest published root.
    pub(crate) root: Option<PublishedRoot>,
    /// The database is in memory, or is being loaded.
    pub(crate) is_wanted: bool,
    /// Why the last attempt to load it failed, or the damage that keeps it from adopting its newest root.
    pub(crate) error: Option<Error>,
}

#[derive(Clone)]
pub(crate) struct PublishedRoot {
    pub(crate) hash: Vec<u8>,
    pub(crate) t: u64,
    /// It has been read before, which removed excised data from the disk cache.
    pub(crate) was_read: bool,
    /// When it was announced, unless the database had it when this peer learned of the database.
    announced: Option<Instant>,
}

impl PublishedRoot {
    /// Whether every transactor has had the time to fetch it.
    pub(super) fn is_settled(&self) -> bool {
        self.announced.is_none_or(|announced| announced.elapsed() >= REPLICATION_TIME)
    }
}

impl Catalog {
    pub(crate) fn incarnation(&self, name: &str) -> Option<Incarnation> {
        self.names.get(name).copied()
    }

    pub(super) fn entry(&self, name: &str) -> Option<&Entry> {
        self.entries.get(self.names.get(name)?)
    }

    pub(super) fn readable(&self, name: &str) -> Option<&Arc<Database>> {
        self.by_name.get(name).filter(|database| database.is_readable())
    }

    /// Records what the snapshot of a new subscription must include.
    pub(crate) fn begin_subscription(&mut self) {
        self.entries.values_mut().for_each(|entry| entry.earlier_floor = entry.floor());
    }

    /// The known databases that an update drops, or that a snapshot omits.
    pub(crate) fn missing(&self, update: &v1::CatalogUpdate) -> Vec<Incarnation> {
        if !update.snapshot || self.entries.is_empty() {
            return update.dropped.iter().filter_map(|bytes| incarnation_from_wire(bytes)).collect();
        }
        let listed: HashSet<_> =
            update.databases.iter().filter_map(|info| incarnation_from_wire(&info.incarnation)).collect();
        self.entries.keys().filter(|id| !listed.contains(id)).copied().collect()
    }

    /// The entry that `info` replaces: an earlier database of that name, or another history of the same database.
    /// `is_current` is true if `info` includes everything that the cluster had committed before.
    pub(crate) fn replaced_by(
        &self,
        id: Incarnation,
        info: &v1::DatabaseInfo,
        is_current: bool,
    ) -> Option<Incarnation> {
        let known = self.incarnation(&info.name)?;
        // The transactor checks the history of a readable database, because it has the position.
        let has_diverged = || {
            is_current && info.t < self.entries[&known].earlier_floor && self.readable(&info.name).is_none()
        };
        (known != id || has_diverged()).then_some(known)
    }

    /// Adds or updates the entry of a database. Returns whether its root has changed.
    pub(crate) fn announce(&mut self, id: Incarnation, info: &v1::DatabaseInfo, is_current: bool) -> bool {
        let is_known = self.entries.contains_key(&id);
        let entry = self.entries.entry(id).or_insert_with(|| {
            self.names.insert(info.name.clone(), id);
            Entry::new(info)
        });
        if is_current {
            entry.t = entry.t.min(info.t);
            entry.root.take_if(|root| root.hash[..] != info.root_hash[..]);
        }
        entry.advance(info.t, &info.lineage);
        let is_new = entry.publish(&info.root_hash, info.root_t);
        entry.root.iter_mut().filter(|_| !is_known).for_each(|root| root.announced = None);
        is_new
    }

    /// Records that a root has been read, if it is still the newest.
    pub(crate) fn mark_read(&mut self, id: Incarnation, hash: &[u8]) {
        let Some(entry) = self.entries.get_mut(&id) else { return };
        entry.error = None;
        if let Some(root) = &mut entry.root {
            root.was_read |= root.hash == hash;
        }
    }

    /// Removes a database and its entry. The caller drops the result after it has released the lock.
    pub(super) fn forget(&mut self, id: Incarnation) -> Option<Arc<Database>> {
        let database = self.unload(id);
        if let Some(entry) = self.entries.remove(&id) {
            self.names.remove(&entry.name);
        }
        database
    }

    /// Removes a database from memory, and records how far it had advanced.
    pub(super) fn unload(&mut self, id: Incarnation) -> Option<Arc<Database>> {
        let database = self.by_incarnation.remove(&id)?;
        self.by_name.remove(&database.name);
        if let Some(entry) = self.entries.get_mut(&id) {
            let position = database.position();
            entry.advance(position.t, &position.lineage);
            entry.is_wanted = false;
        }
        Some(database)
    }

    pub(super) fn describe(&self, name: &str) -> Option<v1::DatabaseInfo> {
        if let Some(database) = self.readable(name) {
            return Some(database.describe());
        }
        let (id, entry) = (self.incarnation(name)?, self.entry(name)?);
        Some(v1::DatabaseInfo {
            name: entry.name.clone(),
            incarnation: incarnation_to_wire(id),
            options: Some(options_to_wire(entry.options)),
            t: entry.t,
            lineage: entry.lineage.0.to_vec().into(),
            ..v1::DatabaseInfo::default()
        })
    }

    /// The names of all databases, in no particular order.
    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        self.names.keys().chain(self.by_name.keys().filter(|name| !self.names.contains_key(*name)))
    }
}

impl Entry {
    fn new(info: &v1::DatabaseInfo) -> Entry {
        Entry {
            name: info.name.clone(),
            options: options_of(info.options.as_ref()),
            t: 0,
            lineage: Lineage::default(),
            acknowledged_t: AtomicU64::new(0),
            earlier_floor: 0,
            root: None,
            is_wanted: false,
            error: None,
        }
    }

    /// The t that the database must reach after a load, so that no reader sees it go back in time.
    pub(super) fn floor(&self) -> u64 {
        self.t.max(self.acknowledged_t.load(Ordering::Relaxed))
    }

    /// The error of the last attempt to read its root, if that has lost a segment.
    pub(super) fn loss(&self) -> Option<&Error> {
        self.error.as_ref().filter(|error| error.code() == Code::DataLoss)
    }

    /// Records a committed position, unless a later one is known.
    pub(crate) fn advance(&mut self, t: u64, lineage: &[u8]) {
        if t >= self.t {
            (self.t, self.lineage) = (t, Lineage(lineage.try_into().unwrap_or_default()));
        }
    }

    /// Records a published root. Returns whether it is newer than the known one.
    pub(crate) fn publish(&mut self, hash: &[u8], t: u64) -> bool {
        let is_newer = |known: &PublishedRoot| t >= known.t && known.hash != hash;
        let is_new = !hash.is_empty() && self.root.as_ref().is_none_or(is_newer);
        if is_new {
            let announced = Some(Instant::now());
            self.root = Some(PublishedRoot { hash: hash.to_vec(), t, was_read: false, announced });
        }
        is_new
    }
}
