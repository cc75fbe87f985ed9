//! Which databases are in memory, and at which root: loading, the adoption of new roots, and eviction.

use annals_db::segment::Base;
use annals_db::{Db, Incarnation, Lineage};
use annals_edn::Error;
use annals_store::is_damage;

use super::Reception;
use crate::Result;
use crate::databases::Eviction;
use crate::feed::root_reads::{LARGE_NOVELTY_DATOMS, Lane, ReadOutcome, Root, RootRead};

/// One round of eviction ends after it has found this many databases in use.
const MAX_SKIPPED: usize = 32;

impl Reception {
    /// Loads the databases that readers have started to wait for.
    pub(in crate::feed) fn load_requested(&mut self) {
        for name in self.databases.demand.take_new() {
            let id = self.databases.read().incarnation(&name);
            if let Some(id) = id {
                self.load(id, Lane::Urgent);
            }
        }
    }

    /// The next root to read, if a thread is available. Its outcome must be passed to [`Reception::finish_read`].
    pub(in crate::feed) fn start_read(&mut self) -> Option<RootRead> {
        let ticket = self.reads.start()?;
        let root = self.databases.read().entries.get(&ticket.database).and_then(|entry| entry.root.clone());
        let (hash, t, was_read) = root.map(|root| (root.hash, root.t, root.was_read)).unwrap_or_default();
        // A value knows of an excision only if it has applied that transaction.
        let db = self.databases.of(ticket.database).map(|database| database.db());
        let tidies = !was_read && db.is_none_or(|db| db.has_excised() || db.basis().0 < t);
        Some(RootRead { ticket, databases: self.databases.clone(), hash, tidies })
    }

    /// Moves a database to the root that has been read, or schedules a retry.
    pub(in crate::feed) fn finish_read(&mut self, (ticket, root): ReadOutcome) {
        if !self.reads.end(ticket) {
            return;
        }
        let id = ticket.database;
        let was_preloading = self.preloading.remove(&id);
        let read_t = root.as_ref().map_or(0, |Root { base, .. }| base.t().0);
        match root.and_then(|root| self.take_root(id, root)) {
            Ok(()) => {
                if self.reads.remove(id) {
                    self.outgoing.resume(id);
                }
                self.follow_root_after(id, read_t);
                self.evict();
            }
            Err(error) => self.retry(id, error),
        }
        if was_preloading && self.is_preloaded() {
            self.databases.told();
        }
    }

    /// Whether every preload has been attempted.
    pub(in crate::feed) fn is_preloaded(&self) -> bool {
        self.preloading.is_empty()
    }

    /// Loads the `announced` databases if the catalog is small, and all databases if it has just become small.
    pub(super) fn preload(&mut self, announced: Vec<Incarnation>, are_new: bool) {
        let limit = self.loading.map_or(usize::MAX, |loading| loading.preload.min(loading.max_databases));
        let was_small = std::mem::replace(&mut self.is_small, self.databases.read().entries.len() <= limit);
        if !self.is_small {
            return;
        }
        if are_new {
            self.first_seen.extend(announced.iter().map(|id| (*id, 0)));
        }
        let all = if was_small { announced } else { self.databases.read().entries.keys().copied().collect() };
        for id in all {
            self.load(id, Lane::Background);
            if self.databases.of(id).is_none() && self.reads.is_in_progress(id) {
                self.preloading.insert(id);
            }
        }
    }

    /// Starts to load a database, unless it is in memory.
    pub(super) fn load(&mut self, id: Incarnation, lane: Lane) {
        if self.databases.of(id).is_some() {
            return;
        }
        let mut catalog = self.databases.write();
        let Some(entry) = catalog.entries.get_mut(&id) else { return };
        entry.is_wanted = true;
        let has_root = entry.root.is_some();
        drop(catalog);
        if has_root {
            self.reads.request(id, lane);
        } else {
            self.reads.remove(id);
            self.open(id, None);
            self.evict();
        }
    }

    /// Queues the newest root of a database, if anything needs it.
    pub(super) fn follow_root(&mut self, id: Incarnation) {
        match self.databases.of(id).map(|database| database.db()) {
            Some(db) => {
                let is_urgent = db.has_excised() || db.novelty_datoms() >= LARGE_NOVELTY_DATOMS;
                self.replace_root(&db, if is_urgent { Lane::Urgent } else { Lane::Background });
            }
            None if self.loading.is_some_and(|loading| loading.has_disk_cache) => {
                self.reads.request(id, Lane::Cleanup);
            }
            None => {}
        }
    }

    /// Queues the newest root of a loaded database, whose newest value is `db`.
    pub(super) fn replace_root(&mut self, db: &Db, lane: Lane) {
        // The old root stays in use for as long as the new one has not been read.
        if let Some(old) = db.base() {
            self.databases.leases.replaced(old);
        }
        self.reads.request(db.incarnation(), lane);
    }

    /// Evicts the least recently used idle databases that exceed the bound.
    pub(super) fn evict(&mut self) {
        let Some(loading) = self.loading else { return };
        let mut skipped = 0;
        while self.recency.count() > loading.max_databases
            && skipped < MAX_SKIPPED.min(self.recency.count())
            && let Some((stamp, id)) = self.recency.oldest()
        {
            match self.databases.evict(id, stamp) {
                Eviction::Evicted { root_t } => {
                    self.untrack(id);
                    self.outgoing.unloaded(id);
                    self.follow_root_after(id, root_t);
                }
                Eviction::UsedAt(later) => self.recency.set(id, later),
                Eviction::InUse => {
                    self.recency.set(id, self.databases.tick());
                    skipped += 1;
                }
            }
        }
    }

    /// Discards the state of a database that has left memory.
    pub(super) fn untrack(&mut self, id: Incarnation) {
        self.reads.remove(id);
        self.recency.remove(id);
        self.preloading.remove(&id);
        self.lagging.remove(&id);
        self.asked.remove(&id);
        self.first_seen.remove(&id);
    }

    fn follow_root_after(&mut self, id: Incarnation, t: u64) {
        let newest = self.databases.read().entries.get(&id).and_then(|entry| Some(entry.root.as_ref()?.t));
        if newest.is_some_and(|newest| newest > t) {
            self.follow_root(id);
        }
    }

    fn take_root(&mut self, id: Incarnation, Root { base, lineage, prepared }: Root) -> Result<()> {
        self.databases.write().mark_read(id, &base.hash.0);
        let Some(database) = self.databases.of(id) else {
            self.open(id, Some((base, lineage)));
            return Ok(());
        };
        if database.db().novelty_datoms() >= LARGE_NOVELTY_DATOMS {
            tokio::task::block_in_place(|| database.take_root(base, lineage, prepared))?;
        } else {
            database.take_root(base, lineage, prepared)?;
        }
        self.databases.demand.wake(&database.name);
        self.outgoing.moved(id);
        Ok(())
    }

    /// Creates the value of a database if it is wanted, and requests the transactions after `root`.
    fn open(&mut self, id: Incarnation, root: Option<(Base, Lineage)>) {
        let Some(committed_t) = self.databases.open(id, root, self.loading.is_some()) else { return };
        self.first_seen.entry(id).or_insert(committed_t);
        self.recency.set(id, self.databases.tick());
        self.committed(id, committed_t);
        self.outgoing.resume(id);
        self.outgoing.moved(id);
    }

    fn retry(&mut self, id: Incarnation, error: Error) {
        let (failures, is_loaded) = (self.reads.retry(id), self.databases.of(id).is_some());
        let mut catalog = self.databases.write();
        let Some(entry) = catalog.entries.get_mut(&id) else { return };
        if entry.is_wanted {
            entry.error = (!is_loaded || is_damage(&error)).then(|| error.clone());
        }
        let database = entry.name.clone();
        drop(catalog);
        self.databases.demand.wake(&database);
        if failures.is_power_of_two() {
            tracing::warn!(database, %error, failures, "cannot read a root; retrying");
        }
    }
}
