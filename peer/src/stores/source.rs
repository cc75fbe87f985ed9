//! One store of a peer. Its kind is determined on first use.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use annals_db::layout::StoreReader;
use annals_db::{Db, Incarnation, Lineage};
use annals_edn::{Code, Error};
use annals_store::standalone::{Config, Standalone};
use annals_store::{Listed, Location, Store};

use super::lock;
use crate::Result;

/// A location, and what it contains.
pub(super) struct Source {
    pub(super) location: Location,
    url: String,
    contents: Mutex<Option<Arc<Contents>>>,
}

/// The kinds of store.
pub(super) enum Contents {
    /// A standalone store, or a location where one can be created.
    Standalone(Standalone),
    /// A backup, a copy or the store of a cluster.
    Copy(Box<Snapshot>),
}

/// The databases that a store of another kind had when it was opened.
pub(super) struct Snapshot {
    pub(super) store: Store,
    exists: bool,
    by_name: BTreeMap<String, Vec<Incarnation>>,
}

impl Source {
    pub(super) fn new(url: &str) -> Result<Source> {
        Ok(Source { location: Location::parse(url)?, url: url.to_owned(), contents: Mutex::default() })
    }

    /// Opens the store once. Blocks.
    pub(super) fn contents(&self) -> Result<Arc<Contents>> {
        let mut known = lock(&self.contents);
        if let Some(contents) = &*known {
            return Ok(contents.clone());
        }
        let contents = match Standalone::open(&self.url, &Config::default())? {
            Some(store) => Contents::Standalone(store),
            None => Contents::Copy(Box::new(Snapshot::read(Store::open(&self.url)?)?)),
        };
        Ok(known.insert(Arc::new(contents)).clone())
    }

    /// Like [`Source::contents`], but fails if the location has no store, which usually means that it is misspelled.
    pub(super) fn existing(&self) -> Result<Arc<Contents>> {
        let contents = self.contents()?;
        let exists = match &*contents {
            Contents::Standalone(store) => store.exists()?,
            Contents::Copy(copy) => copy.exists,
        };
        if exists {
            return Ok(contents);
        }
        Err(Error::new(Code::FileNotFound, format!("no store found in {}", self.location)).hint(
            "specify a backup or the directory 'store' in a member's data directory, \
             or create a store with 'annals --store URL db create NAME'",
        ))
    }

    /// The names of the databases, sorted. Those of a standalone store may include deleted ones. Blocks.
    pub(super) fn names(&self) -> Result<Vec<String>> {
        match &*self.existing()? {
            Contents::Standalone(store) => store.names(),
            Contents::Copy(copy) => Ok(copy.by_name.keys().cloned().collect()),
        }
    }

    /// Whether one of [`Source::names`] belongs to a deleted database. Blocks.
    pub(super) fn is_deleted(&self, name: &str) -> Result<bool> {
        match &*self.contents()? {
            Contents::Standalone(store) => Ok(store.log(name)?.head().is_none()),
            Contents::Copy(_) => Ok(false),
        }
    }

    /// The error for a write to a store that is not standalone.
    pub(super) fn not_standalone(&self) -> Error {
        let message = format!(
            "{} is read-only: it is a backup, a copy or the store of a cluster, and a write would fork its history",
            self.location
        );
        Error::new(Code::Unsupported, message)
            .hint("write to the original database, or restore this one into a cluster or a standalone store with 'annals restore'")
    }
}

impl Snapshot {
    fn read(store: Store) -> Result<Snapshot> {
        let (exists, mut by_name) = (store.is_there()?, BTreeMap::<_, Vec<_>>::new());
        for Listed { incarnation, name, .. } in if exists { store.databases()? } else { Vec::new() } {
            by_name.entry(name.unwrap_or_else(|| incarnation.to_hex())).or_default().push(incarnation);
        }
        Ok(Snapshot { store, exists, by_name })
    }

    /// The newest value of the most recent database of that name. Blocks.
    pub(super) fn open(&self, name: &str) -> Result<Option<(Db, Lineage)>> {
        let chosen = self.store.most_recent(self.by_name.get(name).map_or(&[], Vec::as_slice))?;
        chosen.map_or(Ok(None), |incarnation| self.store.open_newest(incarnation))
    }
}
