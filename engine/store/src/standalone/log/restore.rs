//! Creates a database from an index in another store.
//!
//! A restore copies the segments under a new incarnation, and then commits one entry that names their root. Until then,
//! a record in the catalog protects them from garbage collection. The record names the only position at which that entry
//! may be written, so the segments are garbage as soon as another entry has the position.

use annals_db::Incarnation;
use annals_db::layout::Position;
use annals_db::segment::{Base, Build, Hash};
use annals_edn::{Code, Error};
use uuid::Uuid;

use super::{Appended, Log};
use crate::Result;
use crate::restored::restored_incarnation;
use crate::standalone::catalog::Event;
use crate::standalone::format::{Entry, Index};
use crate::standalone::index::{IndexJob, describe};
use crate::standalone::reseal;
use crate::store::Store;

impl Log {
    /// Creates a database with the contents and history of `root` in `source`, which is a root of `ancestor`. Creates the
    /// store if it does not exist. Returns false if the name has a database. `count` receives the size of each segment
    /// that is written.
    ///
    /// The database appears completely or not at all, and shares no segment with another.
    ///
    /// # Errors
    /// Errors from [`Log::create`] and from `source`; `OVERLOADED` if another process has used the name meanwhile.
    pub fn restore(
        &mut self,
        source: &Store,
        ancestor: Incarnation,
        root: Hash,
        count: &dyn Fn(u64),
    ) -> Result<bool> {
        self.prepare_creation()?;
        self.refresh()?;
        if self.head().is_none() {
            // This ends any earlier attempt, so that garbage collection need not take this one's position to do that.
            self.skip_position()?;
        }
        if self.head().is_some() {
            return Ok(false);
        }
        let t = Base::open(root, source.port())?.t();
        let (incarnation, position) = (restored_incarnation(ancestor, t), self.position() + 1);
        self.files.record(incarnation, Event::Restoring(position))?;
        let index = self.copy_index(source, root, incarnation, count)?;
        let outcome = self.write(&Entry::Restore(index, Some(self.files.name().to_owned())))?;
        if outcome == Appended::Lost {
            self.refresh()?;
            return if self.head().is_some() { Ok(false) } else { Err(self.contended()) };
        }
        if self.incarnation() != Some(incarnation) {
            let message = format!("database '{}' may have been restored and replaced", self.files.name());
            return Err(Error::new(Code::UnknownOutcome, message).hint("list the databases to find out"));
        }
        self.cover_restore(incarnation, position);
        Ok(true)
    }

    /// Writes a root for the restore that has committed at `position`, and records its outcome.
    pub(super) fn cover_restore(&mut self, incarnation: Incarnation, position: u64) {
        // Earlier releases can read the database only from a root. Garbage collection repeats both steps.
        let indexed = self.index_job().map(IndexJob::run).transpose();
        if let Err(error) = indexed.and_then(|_| self.settle_restore(incarnation, position)) {
            tracing::warn!(database = self.files.name(), %error, "cannot write the root of a restored database");
        }
    }

    /// Whether the restore that may commit at `position` has an outcome. If it `is_abandoned`, takes that position from it.
    pub(in crate::standalone) fn end_restore(&mut self, position: u64, is_abandoned: bool) -> Result<bool> {
        if is_abandoned && self.position() + 1 == position {
            self.skip_position()?;
        }
        Ok(self.position() >= position)
    }

    /// Records the outcome of the restore that could commit only at `position`, which is taken.
    pub(in crate::standalone) fn settle_restore(
        &mut self,
        incarnation: Incarnation,
        position: u64,
    ) -> Result<()> {
        self.sync()?;
        let is_committed = self.incarnation() == Some(incarnation);
        self.files.record(incarnation, if is_committed { Event::Created } else { Event::Deleted })?;
        self.files.remove_record(incarnation, Event::Restoring(position))
    }

    /// Ensures that the position after the tip is taken, if necessary by an entry without an effect.
    pub(super) fn skip_position(&mut self) -> Result<()> {
        let start = self.tip().map(|head| Position { t: head.db.basis(), lineage: head.lineage });
        self.write(&Entry::void(start))?;
        self.refresh()
    }

    fn copy_index(
        &self,
        source: &Store,
        root: Hash,
        incarnation: Incarnation,
        count: &dyn Fn(u64),
    ) -> Result<Index> {
        let (backend, build) =
            (self.files.backend(), Build { incarnation, raft_index: Uuid::new_v4().as_u64_pair().1 });
        let root = reseal::copy(source, root, build, &mut *backend.sink(), count)?;
        let index = describe(&*self.files.store.port, incarnation, root)?;
        self.expect_segments(&index).map(|()| index)
    }

    /// Checks that the store has all of `index`, because the garbage collection of earlier releases may have deleted a part.
    pub(super) fn expect_segments(&self, index: &Index) -> Result<()> {
        if self.files.backend().have(&self.files.open(index)?.reachable()?)?.contains(&false) {
            let message = "another process has deleted segments of the new index";
            return Err(Error::new(Code::SegmentUnavailable, message).hint("run the command again"));
        }
        Ok(())
    }
}
