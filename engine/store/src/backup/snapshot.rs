//! Reads many databases of a store with one listing of its files.
//!
//! The state of a database follows from the names of its files. Listing them takes a request per database in a bucket,
//! and a download of the whole `listing` from a web server. A snapshot lists the files of all databases once.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use annals_db::build::SegmentSink;
use annals_db::layout::{DATABASES, LISTING, ROOTS, TAILS};
use annals_db::segment::Hash;
use annals_edn::{Code, Error};
use bytes::Bytes;

use crate::Result;
use crate::backend::remote::is_outage;
use crate::backend::{self, Backend, Found};
use crate::parallel::for_each;
use crate::store::Store;

/// A read-only backend whose directories have fixed contents.
struct Snapshot {
    backend: Arc<dyn Backend>,
    files: BTreeSet<String>,
}

impl Store {
    /// A read-only view of the databases as they are now, which sends no request to list their files. Reading one fails
    /// if its files have since been replaced. It does not detect lost files; [`Store::cut_short`] finds those of all
    /// databases at once.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn snapshot(&self) -> Result<Store> {
        // Its names are in memory already.
        if self.backend.is_standalone() {
            return Ok(self.clone());
        }
        let mut files = BTreeSet::new();
        // A root is written after its database's name, and before the pieces that it covers are removed.
        for folder in [TAILS, ROOTS, DATABASES] {
            files.extend(backend::list_files(&*self.backend, folder)?);
        }
        Ok(self.with_files(files))
    }

    /// Calls `read` for each of `databases` with a [snapshot](Store::snapshot), and again with this store if that
    /// fails. Returns the results in order.
    ///
    /// # Errors
    /// If the files cannot be listed.
    pub fn read_each<D: Sync, R: Send>(
        &self,
        databases: &[D],
        read: impl Fn(&Store, &D) -> Result<R> + Sync,
    ) -> Result<Vec<Result<R>>> {
        let snapshot = if databases.len() > 1 { self.snapshot()? } else { self.clone() };
        Ok(self.overlap(databases, |database| read(&snapshot, database).or_else(|_| read(self, database))))
    }

    /// Calls `work` for each of `items`, concurrently if this store has a high latency, and returns the results in
    /// order. Once a request has reached its deadline, the remaining items fail with its error.
    pub fn overlap<I: Sync, R: Send>(
        &self,
        items: &[I],
        work: impl Fn(&I) -> Result<R> + Sync,
    ) -> Vec<Result<R>> {
        // The requests for one database are small, and each depends on the previous one.
        let threads = if self.backend.is_afar() { 2 * self.concurrency() } else { 1 };
        let outage = OnceLock::<Error>::new();
        for_each(items, threads, |item| match outage.get() {
            Some(error) => Err(error.clone()),
            None => work(item).inspect_err(|error| {
                if is_outage(error) {
                    outage.get_or_init(|| error.clone());
                }
            }),
        })
    }

    /// A snapshot that has these `files`.
    pub(crate) fn with_files(&self, files: BTreeSet<String>) -> Store {
        let mut snapshot = self.clone();
        snapshot.backend = Arc::new(Snapshot { backend: self.backend.clone(), files });
        snapshot
    }
}

/// The relative names of those of `files` that are in `folder`.
pub(super) fn within<'a>(files: &'a BTreeSet<String>, folder: &str) -> Vec<&'a str> {
    let prefix = format!("{folder}/");
    files.range(prefix.clone()..).map_while(|file| file.strip_prefix(&prefix)).collect()
}

fn read_only<T>() -> Result<T> {
    Err(Error::new(Code::Internal, "a snapshot of a store cannot be changed"))
}

impl Backend for Snapshot {
    fn make(&self) -> Result<()> {
        read_only()
    }

    fn check_writable(&self) -> Result<()> {
        read_only()
    }

    fn is_afar(&self) -> bool {
        self.backend.is_afar()
    }

    fn read(&self, hashes: &[Hash]) -> Vec<Result<Bytes>> {
        self.backend.read(hashes)
    }

    fn have(&self, hashes: &[Hash]) -> Result<Vec<bool>> {
        self.backend.have(hashes)
    }

    fn sink(&self) -> Box<dyn SegmentSink + '_> {
        self.backend.sink()
    }

    fn text(&self, name: &str) -> Result<Option<String>> {
        // A newer listing would make the files that were added since appear to be lost.
        if name == LISTING { Ok(None) } else { self.backend.text(name) }
    }

    fn put_text(&self, _: &str, _: &str) -> Result<()> {
        read_only()
    }

    fn replace_text(&self, _: &str, _: &str) -> Result<()> {
        read_only()
    }

    fn names(&self, folder: &str) -> Result<Vec<String>> {
        Ok(within(&self.files, folder).into_iter().map(str::to_owned).collect())
    }

    fn segments(&self) -> Result<Vec<Found>> {
        self.backend.segments()
    }

    fn remove(&self, _: Vec<String>) -> Result<()> {
        read_only()
    }
}
