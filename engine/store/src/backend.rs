//! The interface of a storage backend, and the names of the files in it.
//!
//! [`files`] implements it for a directory, [`bucket`] for an object store, and [`web`] for a read-only web server.
//! [`remote`] runs and retries the requests of the last two. [`shared`] has the further operations that a standalone
//! store needs, which [`memory`] implements too.

#[cfg(feature = "cloud")]
pub(crate) mod bucket;
pub mod files;
pub(crate) mod memory;
pub(crate) mod remote;
pub(crate) mod shared;
#[cfg(feature = "cloud")]
pub(crate) mod web;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::path::Path;
use std::time::SystemTime;

use annals_db::Incarnation;
use annals_db::build::SegmentSink;
use annals_db::segment::Hash;
use annals_edn::{Code, Error};
use bytes::Bytes;

use crate::Result;
use crate::inventory::Witnesses;
use crate::owned;
use crate::parallel::for_each;

pub(crate) use annals_db::layout::{FORMAT, name, parts, root, segment};

/// The content of the file `format` in a standalone store.
pub(crate) const STANDALONE_FORMAT: &str = "annals standalone 1\n";

/// A set of write-once files with names that the store chooses. All calls may block.
pub(crate) trait Backend: Send + Sync {
    /// Creates the store if it does not exist.
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE` if it existed before and has disappeared; `STORAGE`, `DISK_FULL`.
    fn make(&self) -> Result<()>;

    /// Tests whether the store, which need not exist yet, can be written. Leaves nothing behind.
    ///
    /// # Errors
    /// `STORAGE`, `DISK_FULL`; `CONFIG` if the backend lacks a guarantee that the store requires.
    fn check_writable(&self) -> Result<()>;

    /// Creates files with the permissions that the umask allows from now on, instead of private ones.
    fn follow_umask(&self) {}

    /// Whether reads have high latency, so that many should be in flight at once.
    fn is_afar(&self) -> bool {
        false
    }

    /// The directory that has the files, if they are in a local file system.
    fn local_directory(&self) -> Option<&Path> {
        None
    }

    /// The number of threads over which the requests for many databases should be spread.
    fn concurrency(&self) -> usize {
        if self.is_afar() { remote::MAX_CONCURRENT } else { 1 }
    }

    /// The URL of the standalone store, if this is the read-only view of one.
    fn standalone_url(&self) -> Option<&str> {
        None
    }

    /// Whether this is the read-only view of a standalone store.
    fn is_standalone(&self) -> bool {
        self.standalone_url().is_some()
    }

    /// Whether a thorough fill reads every leaf, instead of checking that it exists.
    fn verifies_leaves(&self) -> bool {
        false
    }

    /// Whether a member's own store was deleted while its process was running.
    fn is_emptied(&self) -> bool {
        false
    }

    /// The stored bytes of each segment, in the requested order; `SEGMENT_UNAVAILABLE` for a missing one.
    fn read(&self, hashes: &[Hash]) -> Vec<Result<Bytes>>;

    /// Which of the segments exist and can be read. An empty or archived one counts as absent.
    ///
    /// # Errors
    /// If the backend fails.
    fn have(&self, hashes: &[Hash]) -> Result<Vec<bool>>;

    /// Quarantines a corrupt segment of a member's own store. Any other store keeps the file until an intact copy
    /// replaces it, because the fault may be in the read, and no other copy may exist.
    ///
    /// # Errors
    /// If the backend fails.
    fn set_aside(&self, _hash: &Hash) -> Result<()> {
        Ok(())
    }

    /// A sink for segments; they are durable when its `flush` returns.
    fn sink(&self) -> Box<dyn SegmentSink + '_>;

    /// Reads a small file; `None` if it does not exist.
    ///
    /// # Errors
    /// If the backend fails.
    fn text(&self, name: &str) -> Result<Option<String>>;

    /// Creates a small file unless it exists. The file is durable on return.
    ///
    /// # Errors
    /// If the backend fails.
    fn put_text(&self, name: &str, text: &str) -> Result<()>;

    /// Like [`Backend::text`], for many files.
    ///
    /// # Errors
    /// If the backend fails.
    fn texts(&self, names: &[String]) -> Result<Vec<Option<String>>> {
        for_each(names, self.concurrency(), |name| self.text(name)).into_iter().collect()
    }

    /// Like [`Backend::put_text`], for many names with their texts, in any order.
    ///
    /// # Errors
    /// If the backend fails.
    fn put_texts(&self, files: &[(String, String)]) -> Result<()> {
        for_each(files, self.concurrency(), |(name, text)| self.put_text(name, text)).into_iter().collect()
    }

    /// Creates or replaces a small file.
    ///
    /// # Errors
    /// If the backend fails.
    fn replace_text(&self, name: &str, text: &str) -> Result<()>;

    /// The relative names of all files in a directory and its subdirectories.
    ///
    /// # Errors
    /// If the backend fails.
    fn names(&self, folder: &str) -> Result<Vec<String>>;

    /// Lists all segments.
    ///
    /// # Errors
    /// If the backend fails.
    fn segments(&self) -> Result<Vec<Found>>;

    /// Removes files, ignoring those that do not exist.
    ///
    /// # Errors
    /// If the backend fails.
    fn remove(&self, names: Vec<String>) -> Result<()>;

    /// Lists unused files from before `then`: temporary files of dead processes, and quarantined segments.
    ///
    /// # Errors
    /// If the backend fails.
    fn leftovers(&self, then: SystemTime) -> Result<Vec<String>> {
        let _ = then;
        Ok(Vec::new())
    }
}

/// A segment in a store.
pub(crate) struct Found {
    pub(crate) hash: Hash,
    pub(crate) bytes: u64,
    pub(crate) written: SystemTime,
}

/// A database, as the file names of a store describe it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// its identity
    pub incarnation: Incarnation,
    /// its name when it was first stored here
    pub name: Option<String>,
    /// the numbers of its roots
    pub numbers: Vec<u64>,
}

/// Checks the content of the file `format` of a cluster's store or a backup.
pub(crate) fn check_format(location: impl Display, format: &str) -> Result<()> {
    if format == STANDALONE_FORMAT {
        return Err(standalone_only(Code::FormatUnsupported, location));
    }
    annals_db::layout::check_format(location, format)
}

/// The error for using a standalone store as another kind of store.
pub(crate) fn standalone_only(code: Code, location: impl Display) -> Error {
    let message = format!(
        "{location} is a standalone store, so it cannot be a cluster's store, a backup or a web copy"
    );
    Error::new(code, message).hint(
        "use another location; 'annals clone' makes a backup of this store, and 'annals restore' moves a database into a cluster",
    )
}

/// The error for a bucket or a web server in a build without them.
#[cfg(not(feature = "cloud"))]
pub(crate) fn without_cloud() -> Error {
    Error::missing_feature("cloud", "stores in buckets or on web servers")
}

/// The hash of the segment that is stored under exactly this name.
pub(crate) fn segment_hash(name: &str) -> Option<Hash> {
    Hash::from_hex(name.rsplit('/').next()?).filter(|hash| segment(hash) == name)
}

/// The full names of the store's own files in `roots`, `tails` or `databases`.
pub(crate) fn list_files(backend: &dyn Backend, folder: &str) -> Result<Vec<String>> {
    let names = backend.names(folder)?.into_iter().map(|name| format!("{folder}/{name}"));
    Ok(names.filter(|name| owned::is_listable(name)).collect())
}

/// The error for a location where an expected store is missing.
pub(crate) fn out_of_reach(location: impl Display) -> Error {
    let message = format!("there is no store in {location}, but one is expected");
    Error::new(Code::SegmentUnavailable, message).hint(
        "mount the volume, correct `store` in the configuration, or prepare a new store with 'annals store move'",
    )
}

/// Records roots under their numbers. The first writer of a number wins.
pub(crate) fn put_roots(backend: &dyn Backend, roots: &[(Incarnation, u64, Hash)]) -> Result<()> {
    let files: Vec<_> = roots.iter().map(|(id, number, hash)| (root(*id, *number), hash.to_hex())).collect();
    backend.put_texts(&files)?;
    let check = |(incarnation, number, hash): &(Incarnation, u64, Hash)| match root_hash(
        backend,
        *incarnation,
        *number,
    )? {
        Some(held) if held == *hash => Ok(()),
        _ => Err(Error::new(Code::Diverged, format!("a different root {number} already exists"))),
    };
    for_each(roots, backend.concurrency(), check).into_iter().collect()
}

pub(crate) fn root_hash(
    backend: &dyn Backend,
    incarnation: Incarnation,
    number: u64,
) -> Result<Option<Hash>> {
    let name = root(incarnation, number);
    let Some(text) = backend.text(&name)? else { return Ok(None) };
    annals_db::layout::root_hash(&name, &text).map(Some)
}

/// Lists every database that has a root, with its recorded name, if any, and its root numbers in order.
pub(crate) fn databases(backend: &dyn Backend) -> Result<Vec<Listed>> {
    let mut found: BTreeMap<Incarnation, BTreeSet<u64>> = BTreeMap::new();
    for root in list_files(backend, "roots")? {
        if let Some((incarnation, number)) = parts(&root) {
            found.entry(incarnation).or_default().extend(number.parse::<u64>());
        }
    }
    let witnesses = Witnesses::read(backend)?;
    // A single witness decides the name, which saves a request per database.
    let unclear = Vec::from_iter(found.keys().copied().filter(|id| witnesses.of(*id).len() != 1));
    let texts = backend.texts(&Vec::from_iter(unclear.iter().copied().map(name)))?;
    let mut texts: BTreeMap<_, _> = unclear.into_iter().zip(texts).collect();
    let listed = found.into_iter().map(|(incarnation, numbers)| {
        let name = witnesses.name(incarnation, texts.remove(&incarnation).flatten());
        Listed { incarnation, name, numbers: numbers.into_iter().collect() }
    });
    Ok(listed.collect())
}
