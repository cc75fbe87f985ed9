//! Presents a standalone store as a read-only backup, so that restore, clone, verify and all other readers of stores
//! need no second implementation.
//!
//! The view is a snapshot of the logs, as the files `databases`, `roots` and `tails` in memory. It is taken again
//! whenever all roots are listed. A backup needs a root and must not receive excised data, so a database without an
//! index, or with a pending excision, is indexed in memory. A log that has lost an entry appears as a restore point
//! with the transactions before that entry, and a newer one that is unreadable.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use annals_db::build::{SegmentSink, build};
use annals_db::layout::{Position, ROOTS};
use annals_db::segment::{Base, Build, Hash};
use annals_db::{Incarnation, Lineage, T};
use annals_edn::{Code, Error};
use bytes::Bytes;

use super::{FORMAT_FILE, Head, Log, Standalone};
use crate::Result;
use crate::backend::memory::Memory;
use crate::backend::{self, Backend, Found};
use crate::backup::tail;
use crate::inventory;

/// The backend of a [`crate::Store`] that reads a standalone store.
pub(super) struct View {
    store: Standalone,
    /// the current snapshot, and the previous one, whose segments a reader may still need
    snapshots: Mutex<[Option<Arc<Snapshot>>; 2]>,
}

#[derive(Default)]
struct Snapshot {
    files: Memory,
    /// why a log cannot be read, by the name of the root file that stands for it
    unreadable: HashMap<String, Error>,
}

impl View {
    pub(super) fn new(store: Standalone) -> View {
        View { store, snapshots: Mutex::default() }
    }

    fn snapshot(&self, is_renewed: bool) -> Result<Arc<Snapshot>> {
        if let ([Some(current), _], false) = (self.snapshots(), is_renewed) {
            return Ok(current);
        }
        let mut snapshot = Snapshot::default();
        for name in self.store.names()? {
            match self.store.read_log(&name).and_then(|(log, damage)| snapshot.add(&name, &log, damage)) {
                Err(error) if !backend::remote::is_remote(&error) => snapshot.add_unreadable(&name, error)?,
                added => added?,
            }
        }
        let snapshot = Arc::new(snapshot);
        let mut held = self.snapshots.lock().unwrap_or_else(PoisonError::into_inner);
        *held = [Some(snapshot.clone()), held[0].take()];
        Ok(snapshot)
    }

    fn snapshots(&self) -> [Option<Arc<Snapshot>>; 2] {
        self.snapshots.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn built_segment(&self, hash: &Hash) -> Option<Bytes> {
        self.snapshots().iter().flatten().find_map(|snapshot| snapshot.files.content(&backend::segment(hash)))
    }

    fn read_only<T>(&self) -> Result<T> {
        Err(backend::standalone_only(Code::Config, &self.store.0.location))
    }
}

impl Snapshot {
    fn add(&mut self, name: &str, log: &Log, damage: Option<Error>) -> Result<()> {
        let Some(head) = log.head() else { return damage.map_or(Ok(()), Err) };
        let incarnation = head.db.incarnation();
        if let Some(other) = self.files.text(&backend::name(incarnation))? {
            let message = format!("the logs of '{other}' and '{name}' are copies of one database");
            return Err(Error::new(Code::DataLoss, message).hint("move one of them out of the store"));
        }
        self.add_head(log, head, damage.is_some())?;
        self.files.put_texts(&Vec::from_iter(inventory::name_texts(incarnation, name)))?;
        damage.map_or(Ok(()), |error| self.add_unreadable_root(incarnation, log.position() + 1, error))
    }

    fn add_head(&self, log: &Log, head: &Head, is_damaged: bool) -> Result<()> {
        let (db, incarnation) = (&head.db, head.db.incarnation());
        let is_usable = |base: &&Base| base.t() > T(0) && !db.has_excised() && !is_damaged;
        let Some(base) = db.base().filter(is_usable) else {
            // The same state yields the same segments, so a repeated copy finds nothing new.
            let job = Build { incarnation, raft_index: db.basis().0 };
            let root = build(db, job, head.lineage, &mut &self.files)?;
            return backend::put_roots(&self.files, &[(incarnation, log.position(), root)]);
        };
        let bodies = log.last_bodies((db.basis().0 - base.t().0) as usize);
        if !bodies.is_empty() {
            let (piece, text) =
                tail::encode(Position { t: base.t(), lineage: Lineage(base.root.lineage) }, &bodies);
            self.files.put_text(&piece.file(incarnation), &text)?;
        }
        backend::put_roots(&self.files, &[(incarnation, log.index_position(), base.hash)])
    }

    /// Adds a database whose only root is unreadable, so that the other databases remain usable.
    fn add_unreadable(&mut self, name: &str, error: Error) -> Result<()> {
        let id = Hash::of(name.as_bytes()).0.into_iter().fold(0, |id, byte| id << 8 | u128::from(byte));
        self.files.put_texts(&Vec::from_iter(inventory::name_texts(Incarnation(id), name)))?;
        self.add_unreadable_root(Incarnation(id), 1, error)
    }

    fn add_unreadable_root(&mut self, incarnation: Incarnation, number: u64, mut error: Error) -> Result<()> {
        // Readers skip a restore point only if it is lost.
        if error.code() == Code::Diverged {
            error = Error::new(Code::DataLoss, error.message()).hint(error.hint_text().unwrap_or_default());
        }
        let file = backend::root(incarnation, number);
        self.files.put_text(&file, "")?;
        self.unreadable.insert(file, error);
        Ok(())
    }
}

impl Backend for View {
    fn make(&self) -> Result<()> {
        self.read_only()
    }

    fn check_writable(&self) -> Result<()> {
        self.read_only()
    }

    fn is_afar(&self) -> bool {
        self.store.0.backend.is_afar()
    }

    fn standalone_url(&self) -> Option<&str> {
        Some(&self.store.0.location)
    }

    fn read(&self, hashes: &[Hash]) -> Vec<Result<Bytes>> {
        let built: Vec<Option<Bytes>> = hashes.iter().map(|hash| self.built_segment(hash)).collect();
        let others = hashes.iter().zip(&built).filter(|(_, built)| built.is_none());
        let mut stored =
            self.store.0.backend.read(&others.map(|(hash, _)| *hash).collect::<Vec<_>>()).into_iter();
        built.into_iter().filter_map(|built| built.map(Ok).or_else(|| stored.next())).collect()
    }

    fn have(&self, hashes: &[Hash]) -> Result<Vec<bool>> {
        let stored = self.store.0.backend.have(hashes)?.into_iter().zip(hashes);
        Ok(stored.map(|(is_stored, hash)| is_stored || self.built_segment(hash).is_some()).collect())
    }

    fn sink(&self) -> Box<dyn SegmentSink + '_> {
        Box::new(self)
    }

    fn text(&self, name: &str) -> Result<Option<String>> {
        if name == FORMAT_FILE {
            return self.store.0.backend.text(name);
        }
        // The other files at the top level belong to clusters and backups.
        if !name.contains('/') {
            return Ok(None);
        }
        let snapshot = self.snapshot(false)?;
        snapshot.unreadable.get(name).map_or_else(|| snapshot.files.text(name), |error| Err(error.clone()))
    }

    fn put_text(&self, _: &str, _: &str) -> Result<()> {
        self.read_only()
    }

    fn replace_text(&self, _: &str, _: &str) -> Result<()> {
        self.read_only()
    }

    fn names(&self, folder: &str) -> Result<Vec<String>> {
        self.snapshot(folder == ROOTS)?.files.names(folder)
    }

    fn segments(&self) -> Result<Vec<Found>> {
        let mut found = self.store.0.backend.segments()?;
        found.extend(self.snapshot(false)?.files.segments()?);
        Ok(found)
    }

    fn remove(&self, _: Vec<String>) -> Result<()> {
        self.read_only()
    }
}

impl SegmentSink for &View {
    fn put(&mut self, _: Hash, _: &[u8]) -> Result<()> {
        self.read_only()
    }
}
