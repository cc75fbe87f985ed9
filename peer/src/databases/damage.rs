//! The databases of a peer whose latest root has lost a segment.
//!
//! Every root is read through a [`DatabasePort`], which names the database in such an error and records the segment.
//! The record is only reported: a read that needs no lost segment succeeds.

use std::collections::HashMap;
use std::sync::{Arc, MutexGuard, PoisonError, Weak};

use annals_db::Incarnation;
use annals_db::segment::{Directories, Fetch, FetchHint, Hash, Segment, SegmentPort};
use annals_edn::{Code, Error};
use annals_store::{damage_error, is_damage};

use super::Databases;
use super::catalog::Entry;
use crate::Result;

/// The port of one root.
#[derive(Clone)]
pub(super) struct DatabasePort {
    pub(super) port: Arc<dyn SegmentPort>,
    pub(super) databases: Weak<Databases>,
    pub(super) incarnation: Incarnation,
    pub(super) root: Vec<u8>,
}

/// For each database, a segment that it has lost, and the port of its root.
pub(super) type LostSegments = HashMap<Incarnation, (Hash, DatabasePort)>;

impl SegmentPort for DatabasePort {
    fn get(&self, hashes: &[Hash]) -> Result<Vec<Arc<Segment>>> {
        self.port.get(hashes).map_err(|error| self.explain(error))
    }

    fn prefetch(&self, hashes: &[Hash]) {
        self.port.prefetch(hashes);
    }

    fn fetch_ahead(&self, hash: &Hash, hint: FetchHint) -> Option<Arc<dyn Fetch>> {
        self.port.fetch_ahead(hash, hint)
    }

    fn directories(&self) -> Option<&Arc<Directories>> {
        self.port.directories()
    }

    fn grown(&self, hash: &Hash) {
        self.port.grown(hash);
    }

    fn epoch(&self) -> u32 {
        self.port.epoch()
    }
}

impl DatabasePort {
    fn explain(&self, cause: Error) -> Error {
        // If this peer is cut off, the database is not at fault, and another peer can read it.
        let is_damaged = is_damage(&cause) && !annals_wire::error::asks_to_reconnect(&cause);
        let Some(databases) = self.databases.upgrade().filter(|_| is_damaged) else { return cause };
        let catalog = databases.read();
        let Some(entry) = catalog.entries.get(&self.incarnation) else { return cause };
        // The segments of an older root are collected, and those of a new one may not have reached every transactor.
        let is_complete = entry.root.as_ref().is_some_and(|root| root.hash == self.root && root.is_settled());
        if cause.code() == Code::SegmentUnavailable && !is_complete {
            return cause;
        }
        let error = damage_error(&entry.name, &cause);
        drop(catalog);
        if let Some(segment) = error.detail("segment").and_then(Hash::from_hex)
            && databases.lost_segments().insert(self.incarnation, (segment, self.clone())).is_none()
        {
            tracing::error!(database = error.detail("database"), %error, hint = error.hint_text(), "data loss");
        }
        error
    }
}

impl Databases {
    /// Whether any database has lost a segment.
    pub(crate) fn has_lost_segments(&self) -> bool {
        !self.lost_segments().is_empty()
    }

    /// Reads the lost segments again, and returns the names of the databases that still have one. Blocks.
    pub(crate) fn recheck_lost_segments(&self) -> Vec<String> {
        let (lost, mut names) = (self.lost_segments().clone(), Vec::new());
        for (id, (segment, port)) in lost {
            let is_latest = |entry: &&Entry| entry.root.as_ref().is_some_and(|it| it.hash == port.root);
            let name = self.read().entries.get(&id).filter(is_latest).map(|entry| entry.name.clone());
            match name.filter(|_| port.port.get(&[segment]).is_err()) {
                Some(name) => names.push(name),
                None => drop(self.lost_segments().remove(&id)),
            }
        }
        names
    }

    /// Why the newest root of a database cannot be read, if that is because of damage.
    pub(crate) fn root_damage(&self, id: Incarnation) -> Option<Error> {
        self.read().entries.get(&id)?.error.clone().filter(is_damage)
    }

    fn lost_segments(&self) -> MutexGuard<'_, LostSegments> {
        self.lost.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
