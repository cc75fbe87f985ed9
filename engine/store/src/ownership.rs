//! The files by which the copies of a cluster notice each other in a shared store
//! (docs/design/storage.md#store-ownership).
//!
//! ```text
//! owners/<32 hex>/<16 hex>-<sequence>-<log index>-<period>    empty; a leader's mark, with its period in milliseconds
//! owners/<32 hex>/conflict                                    why the cluster may delete nothing
//! owners/<32 hex>/deleted-<incarnation>                       empty; a deleted database that still has its files
//! ```
//!
//! This module only reads and writes them. The transactor decides what they mean. All calls block.

use std::time::Duration;

use annals_db::Incarnation;
use annals_db::segment::Hash;
use annals_edn::{Code, Error};

use crate::Result;
use crate::backend;
use crate::parallel::for_each;
use crate::store::Store;

const OWNERS: &str = "owners";
const CONFLICT: &str = "conflict";
const DELETED: &str = "deleted-";

/// The files of one cluster, and of all its copies.
#[derive(Clone)]
pub struct OwnerFiles {
    store: Store,
    directory: String,
}

/// A record that a majority has confirmed a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderMark {
    /// The random id of the leader's process.
    pub process: u64,
    /// Counts the marks that the process has written successfully.
    pub sequence: u64,
    /// The log index that was committed at the time.
    pub log_index: u64,
    /// The time until the next mark, in milliseconds.
    pub period_ms: u32,
}

/// The database and the number of a root file.
pub type RootFile = (Incarnation, u64);

impl OwnerFiles {
    /// The files of the cluster with this random identity.
    #[must_use]
    pub fn new(store: Store, cluster: u128) -> Self {
        Self { store, directory: format!("{OWNERS}/{cluster:032x}") }
    }

    /// Returns the marks, and the reason for the conflict if one is recorded.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn read(&self) -> Result<(Vec<LeaderMark>, Option<String>)> {
        let names = self.store.backend.names(&self.directory)?;
        let conflict = match names.iter().any(|name| name == CONFLICT) {
            true => self.store.backend.text(&self.path(CONFLICT))?,
            false => None,
        };
        Ok((names.iter().filter_map(|name| LeaderMark::parse(name)).collect(), conflict))
    }

    /// The marks of the other clusters in the store, sorted by their file names.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn marks_of_others(&self) -> Result<Vec<LeaderMark>> {
        let mut names = self.store.backend.names(OWNERS)?;
        names.sort_unstable();
        let mut marks = Vec::new();
        for (cluster, file) in names.iter().filter_map(|name| name.split_once('/')) {
            if !self.directory.ends_with(cluster) {
                marks.extend(LeaderMark::parse(file));
            }
        }
        Ok(marks)
    }

    /// Writes a mark.
    ///
    /// # Errors
    /// The store does not exist; backend errors.
    pub fn put_mark(&self, mark: &LeaderMark) -> Result<()> {
        self.put(&mark.name(), "")
    }

    /// Removes marks.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn remove_marks(&self, marks: &[LeaderMark]) -> Result<()> {
        self.store.backend.remove(marks.iter().map(|mark| self.path(&mark.name())).collect())
    }

    /// Records a conflict, unless one is recorded.
    ///
    /// # Errors
    /// The store does not exist; backend errors.
    pub fn put_conflict(&self, reason: &str) -> Result<()> {
        self.put(CONFLICT, reason)
    }

    /// Removes the record of a conflict.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn remove_conflict(&self) -> Result<()> {
        self.store.backend.remove(vec![self.path(CONFLICT)])
    }

    /// Records that a database was deleted, so that any later leader removes its files.
    ///
    /// # Errors
    /// The store does not exist; backend errors.
    pub fn put_deletion(&self, database: Incarnation) -> Result<()> {
        self.put(&format!("{DELETED}{}", database.to_hex()), "")
    }

    /// The databases whose deletion is recorded.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn deletions(&self) -> Result<Vec<Incarnation>> {
        let parse =
            |name: &String| u128::from_str_radix(name.strip_prefix(DELETED)?, 16).ok().map(Incarnation);
        Ok(self.store.backend.names(&self.directory)?.iter().filter_map(parse).collect())
    }

    /// Removes the record of a deletion, if there is one.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn remove_deletion(&self, database: Incarnation) -> Result<()> {
        self.store.backend.remove(vec![self.path(&format!("{DELETED}{}", database.to_hex()))])
    }

    /// Lists the root files of all databases in the store.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn root_files(&self) -> Result<Vec<RootFile>> {
        let parse = |name: &String| {
            let (incarnation, number) = backend::parts(name)?;
            Some((incarnation, number.parse().ok()?))
        };
        Ok(backend::list_files(&*self.store.backend, "roots")?.iter().filter_map(parse).collect())
    }

    /// Returns for each file whether it refers to a root that is not `is_own`. A file that is corrupt, or whose root
    /// segment does not exist, refers to nothing.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn are_foreign(
        &self,
        files: &[RootFile],
        is_own: impl Fn(Incarnation, &Hash) -> bool + Sync,
    ) -> Result<Vec<bool>> {
        let is_foreign = |(incarnation, number): &RootFile| match self.store.root(*incarnation, *number) {
            Ok(Some(root)) if !is_own(*incarnation, &root) => Ok(self.store.backend.have(&[root])? == [true]),
            Err(error) if error.code() != Code::DataLoss => Err(error),
            _ => Ok(false),
        };
        for_each(files, self.store.concurrency(), is_foreign).into_iter().collect()
    }

    /// Removes root files. Their segments become garbage.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn remove_roots(&self, files: &[RootFile]) -> Result<()> {
        self.store.backend.remove(files.iter().map(|(id, number)| backend::root(*id, *number)).collect())
    }

    /// Checks that no cluster in the store has recorded a conflict.
    ///
    /// # Errors
    /// `DIVERGED`, which names the file; backend errors.
    pub fn check_no_conflict(&self) -> Result<()> {
        self.store.check_no_conflict()
    }

    /// Never creates the store, because it may be a volume that is not mounted.
    fn put(&self, name: &str, text: &str) -> Result<()> {
        if !self.store.is_there()? {
            return Err(backend::out_of_reach("the configured location"));
        }
        self.store.backend.put_text(&self.path(name), text)
    }

    fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.directory)
    }
}

impl LeaderMark {
    /// The time until the next mark.
    #[must_use]
    pub fn period(&self) -> Duration {
        Duration::from_millis(self.period_ms.into())
    }

    fn name(&self) -> String {
        format!("{:016x}-{}-{}-{}", self.process, self.sequence, self.log_index, self.period_ms)
    }

    fn parse(name: &str) -> Option<Self> {
        let [process, sequence, log_index, period_ms] = name.split('-').collect::<Vec<_>>()[..] else {
            return None;
        };
        let mark = Self {
            process: u64::from_str_radix(process, 16).ok()?,
            sequence: sequence.parse().ok()?,
            log_index: log_index.parse().ok()?,
            period_ms: period_ms.parse().ok()?,
        };
        (mark.name() == name).then_some(mark)
    }
}

impl Store {
    /// Fails while any cluster has a conflict in this store. Some of its roots then have no root file, so their
    /// segments appear to be garbage to the unrelated clusters too.
    ///
    /// # Errors
    /// `DIVERGED`, which names the file; backend errors.
    pub fn check_no_conflict(&self) -> Result<()> {
        if self.is_own() {
            return Ok(());
        }
        let is_conflict = |name: &String| name.split_once('/').is_some_and(|(_, file)| file == CONFLICT);
        let Some(name) = self.backend.names(OWNERS)?.into_iter().find(is_conflict) else { return Ok(()) };
        let message = format!("a cluster in this store has a store conflict, recorded in {OWNERS}/{name}");
        Err(Error::new(Code::Diverged, message)
            .hint("run 'annals gc --claim' on that cluster, or delete the file if it no longer exists"))
    }
}

#[cfg(test)]
mod tests {
    use annals_db::{Db, Options};

    use super::*;
    use crate::repair::register_root;
    use crate::tests::{INCARNATION, SCHEMA, indexed, store, with};

    const MARK: LeaderMark = LeaderMark { process: 0xab, sequence: 2, log_index: 30, period_ms: 1_000 };

    #[test]
    fn a_cluster_reads_only_its_own_marks_and_creates_no_store() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&format!("file://{}/store", dir.path().display())).unwrap();
        let files = OwnerFiles::new(store.clone(), 1);
        assert!(files.put_mark(&MARK).is_err() && !store.is_there().unwrap());
        store.take_for_cluster().unwrap();
        files.put_mark(&MARK).unwrap();
        files.put("ab-2-30-1000", "not a mark").unwrap();
        assert_eq!(files.read().unwrap(), (vec![MARK], None));
        assert_eq!(OwnerFiles::new(store, 2).read().unwrap(), (vec![], None));
        files.remove_marks(&[MARK]).unwrap();
        assert_eq!(files.read().unwrap(), (vec![], None));
    }

    #[test]
    fn nothing_is_collected_or_replaced_during_a_conflict() {
        let (_dir, store) = store();
        let root = indexed(&store, &with(&Db::empty(INCARNATION, Options::default()), SCHEMA), 1);
        let (files, dangling) = (OwnerFiles::new(store.clone(), 1), Hash([7; 32]));
        store.put_root(INCARNATION, 2, &dangling).unwrap();
        let listed = [(INCARNATION, 1), (INCARNATION, 2)];
        assert_eq!(files.are_foreign(&listed, |_, _| false).unwrap(), [true, false]);
        assert_eq!(files.are_foreign(&listed, |_, hash| *hash == root).unwrap(), [false, false]);

        files.put_conflict("a reason").unwrap();
        assert_eq!(files.read().unwrap().1.as_deref(), Some("a reason"));
        let register =
            || register_root(&store, (INCARNATION, 2), &root, || store.put_root(INCARNATION, 2, &root));
        assert_eq!(register().unwrap_err().code(), Code::Diverged);
        assert_eq!(store.collect(&[], Duration::ZERO, false).unwrap_err().code(), Code::Diverged);
        assert_eq!(store.root(INCARNATION, 2).unwrap(), Some(dangling));

        files.remove_conflict().unwrap();
        register().unwrap();
        assert!(store.collect(&[root], Duration::ZERO, false).unwrap().is_some());
    }
}
