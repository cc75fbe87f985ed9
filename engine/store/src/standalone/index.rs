//! Index jobs. Any process may run one at any time: the job that creates the next root file wins.
//!
//! A job extends root `n` and can publish only as root `n + 1`, and its segments have a random build number. So once
//! that file has been created, the segments of all other jobs for it are garbage forever, even if such a job is frozen
//! and later creates the file again as a stray.

use std::time::Duration;

use annals_db::Incarnation;
use annals_db::build::{SegmentSink, build};
use annals_db::segment::{Build, Hash, Segment, SegmentPort};
use annals_edn::{Code, Error};
use uuid::Uuid;

use super::catalog;
use super::format::{Index, RootFile};
use super::log::{Deletion, Head, Log};
use super::log_files::{LogFiles, is_gone};
use super::{Standalone, collect};
use crate::Result;
use crate::cache::fetcher::Background;
use crate::store::Store;
use crate::traffic::{Event, happened};
use crate::walk::{AT_A_TIME, Walk};

/// Indexes one committed state of a log. It is independent of the [`Log`], which can commit while it runs.
pub struct IndexJob {
    successor: Successor,
    head: Option<Head>,
}

/// The newest index of a database, whose segments may be lost.
pub struct StoredIndex {
    /// The database.
    pub incarnation: Incarnation,
    /// The root segment.
    pub root: Hash,
    successor: Successor,
}

/// The root file that a job competes for.
struct Successor {
    files: LogFiles,
    number: u64,
    /// the last entry that it covers
    position: u64,
    /// the recorded name of its database
    origin: Option<String>,
    /// the deletions among the entries that it is the first to cover
    deletions: Vec<Deletion>,
}

/// Writes segments and records their hashes.
struct RecordingSink<'a> {
    into: Box<dyn SegmentSink + 'a>,
    written: Vec<Hash>,
}

impl Log {
    /// A job that indexes the head; `None` if the root covers it. This log adopts the new root in a later call.
    #[must_use]
    pub fn index_job(&self) -> Option<IndexJob> {
        (self.position() > self.root().position)
            .then(|| IndexJob { successor: self.successor(self.position()), head: self.head().cloned() })
    }

    /// Ensures that the next root file has been created, so that no job that has already started can publish later.
    pub(super) fn supersede_jobs(&self, grace: Duration) -> Result<()> {
        match (self.index_job(), &self.root().index) {
            (Some(job), _) => job.run_with(grace).map(drop),
            (None, Some(index)) => {
                self.successor(self.position()).publish(grace, |_| Ok(Some(index.clone()))).map(drop)
            }
            (None, None) => Ok(()),
        }
    }

    fn successor(&self, position: u64) -> Successor {
        let (origin, deletions) = (self.origin().map(str::to_owned), self.deletions().cloned().collect());
        Successor { files: self.files().clone(), number: self.root().number + 1, position, origin, deletions }
    }
}

impl Standalone {
    /// The newest index of `name`, which is found without reading a segment; `None` if it has none.
    ///
    /// # Errors
    /// `DB_NAME`; `DATA_LOSS` if the newest root file is missing or corrupt; backend errors.
    pub fn stored_index(&self, name: &str) -> Result<Option<StoredIndex>> {
        let files = LogFiles::new(self.0.clone(), name)?;
        let RootFile { number, position, index, origin } = files.newest_root()?;
        files.missing_root(&files.records()?, number)?.map_or(Ok(()), Err)?;
        let successor = Successor { files, number: number + 1, position, origin, deletions: Vec::new() };
        Ok(index.map(|Index { incarnation, root, .. }| StoredIndex { incarnation, root, successor }))
    }
}

impl StoredIndex {
    /// Replaces this index with `rebuilt`, whose new segments are in `source` and have a random build number. Returns
    /// false if this index is no longer the newest.
    ///
    /// # Errors
    /// `DIVERGED` if `rebuilt` covers other transactions; `DATA_LOSS` if the entries after it are unreadable; errors from `source` and the backend.
    pub fn replace(self, rebuilt: Hash, source: &Store) -> Result<bool> {
        let (new, _) = source.open_root(self.incarnation, rebuilt)?;
        let files = &self.successor.files;
        let is_replaced = self.successor.publish(files.store.policy.grace, |sink| {
            let old = files.store.port.get(&[self.root])?.pop();
            if !matches!(old.as_deref(), Some(Segment::Root(_, old)) if (old.t, old.lineage) == (new.t(), new.root.lineage))
            {
                return Err(Error::new(Code::Diverged, "the rebuilt index does not match the log"));
            }
            for hashes in new.reachable()?.chunks(AT_A_TIME) {
                let present = files.backend().have(hashes)?;
                for (hash, _) in hashes.iter().zip(present).filter(|(_, is_present)| !is_present) {
                    sink.put(*hash, &source.stored_anywhere(hash)?)?;
                }
            }
            sink.flush()?;
            describe(&*source.port(), self.incarnation, rebuilt).map(Some)
        })?;
        Log::read_intact(files.clone())?.1.map_or(Ok(is_replaced), Err)
    }
}

impl IndexJob {
    /// Builds and publishes the index, and then removes the entries that it covers and the segments whose grace period
    /// has ended. Returns false if another job was first.
    ///
    /// # Errors
    /// If the backend fails. The log is intact, and a later job completes the work.
    pub fn run(self) -> Result<bool> {
        let grace = self.successor.files.store.policy.grace;
        self.run_with(grace)
    }

    fn run_with(self, grace: Duration) -> Result<bool> {
        self.successor.publish(grace, |sink| {
            let Some(Head { db, lineage }) = &self.head else { return Ok(None) };
            let _background = Background::begin();
            let job = Build { incarnation: db.incarnation(), raft_index: Uuid::new_v4().as_u64_pair().1 };
            let root = match db.base() {
                Some(base) if base.t() == db.basis() && !db.has_excised() => base.hash,
                _ => build(db, job, *lineage, sink)?,
            };
            describe(&*self.successor.files.store.port, db.incarnation(), root).map(Some)
        })
    }
}

impl Successor {
    /// Creates the root file for the index that `write` makes durable. Returns false if another job has created it.
    fn publish(
        &self,
        grace: Duration,
        write: impl FnOnce(&mut dyn SegmentSink) -> Result<Option<Index>>,
    ) -> Result<bool> {
        let (files, backend) = (&self.files, self.files.backend());
        let mut sink = RecordingSink { into: backend.sink(), written: Vec::new() };
        files.store.check_listings()?;
        let root = match write(&mut sink).and_then(|index| self.prepare(index)) {
            Ok(root) => root,
            Err(error) => {
                collect::remove_segments(backend, &sink.written)?;
                // If another job was first, the segments that this one reads may have been collected.
                return if files.newest_root_number()? >= self.number { Ok(false) } else { Err(error) };
            }
        };
        let bytes = root.encode();
        let is_ours = match backend.create_or_get(&files.root(self.number), &bytes) {
            // A full disk must not fill up further. After any other error, the request may still take effect.
            Err(error) if error.code() == Code::DiskFull && files.newest_root_number()? < self.number => {
                return collect::remove_segments(backend, &sink.written).and(Err(error));
            }
            held => held? == bytes,
        };
        let listing = files.list_all()?;
        // If there is a newer root, the file may be a stray, and it is unknown whether this job's segments are in use.
        if listing.root() != self.number {
            return Ok(false);
        }
        if is_ours {
            files.record_root(&root)?;
            collect::remove_replaced(files, &root, &listing)?;
            match collect::reachable(files, root.index.as_ref()) {
                // A later job has replaced this root, and continues from here.
                Err(error) if is_gone(&error) => {}
                in_use => collect::remove_expired(files, grace, &in_use?)?,
            }
            files.record_start(&root)?;
        } else {
            collect::remove_segments(backend, &sink.written)?;
        }
        Ok(is_ours)
    }

    /// Records the deletions, whose entries will be collected, and returns the root file for `index`.
    fn prepare(&self, index: Option<Index>) -> Result<RootFile> {
        let files = &self.files;
        for Deletion { incarnation, origin, .. } in &self.deletions {
            // Their records keep this one from standing for the deletion of their databases.
            for twin in files.twins(*incarnation, origin.as_deref())? {
                twin.files.record(*incarnation, catalog::Event::Created)?;
            }
            files.record(*incarnation, catalog::Event::Deleted)?;
        }
        let origin = match &index {
            Some(index) if files.twins(index.incarnation, self.origin.as_deref())?.is_empty() => {
                Some(files.name().to_owned())
            }
            Some(_) => self.origin.clone(),
            None => None,
        };
        Ok(RootFile { number: self.number, position: self.position, index, origin })
    }
}

impl SegmentSink for RecordingSink<'_> {
    fn put(&mut self, hash: Hash, stored: &[u8]) -> Result<()> {
        self.written.push(hash);
        self.into.put(hash, stored).inspect(|()| happened(Event::Written, 1))
    }

    fn is_local(&self) -> bool {
        self.into.is_local()
    }

    fn accepts_word_indexes(&self) -> bool {
        true
    }

    fn flush(&mut self) -> Result<()> {
        self.into.flush()
    }
}

/// Finds the segments below `root` that opening it reads: all but the leaves.
pub(super) fn describe(port: &dyn SegmentPort, incarnation: Incarnation, root: Hash) -> Result<Index> {
    let (mut walk, mut preload) = (Walk::new([root]), Vec::new());
    loop {
        let some = walk.step(AT_A_TIME);
        if some.is_empty() {
            return Ok(Index { incarnation, root, preload });
        }
        let (hashes, heights): (Vec<Hash>, Vec<u8>) =
            some.into_iter().filter(|(_, height)| *height > 0).unzip();
        for ((segment, hash), height) in port.get(&hashes)?.into_iter().zip(hashes).zip(heights) {
            match &*segment {
                Segment::Root(_, root) => preload.extend([root.schema, root.stats]),
                _ => preload.push(hash),
            }
            walk.descend(&segment, height);
        }
    }
}
