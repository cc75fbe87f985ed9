//! The log of one database name: the fence between writers.
//!
//! Entries that a root covers are deleted, so a stale writer can create one again: a *stray*. One rule makes strays
//! harmless: **an entry that was read or written counts only if a listing made afterwards shows no root that covers
//! it.** The newest root is never deleted, so such a position has never been collected, and its file is the first that
//! was ever created there. The same holds for a root file that is still the newest after it was read, and for a
//! file that is read with the entity tag that it had in such a listing.
//!
//! [`refresh`] applies that rule to reads, and this file to writes. [`state`] applies entries to a database value,
//! [`priority`] keeps writers from starving, and [`gaps`] keeps them from taking the position of a lost entry.
//! [`restore`] creates a database from a backup, and [`load`] advances one to the root of a bulk load.

mod gaps;
pub(crate) mod load;
mod priority;
mod refresh;
mod restore;
mod state;

use std::sync::Arc;

use annals_db::layout::Position;
use annals_db::{Incarnation, Options, TxBody};
use annals_edn::{Code, Error};
use bytes::Bytes;
use priority::Priority;
pub(super) use state::Deletion;
pub use state::Head;
use state::State;
use uuid::Uuid;

use super::Standalone;
use super::catalog::Event;
use super::format::{Batch, Entry, RootFile};
use super::index::IndexJob;
use super::log_files::LogFiles;
use crate::Result;
use crate::backend::remote::is_remote;
use crate::backend::shared::is_in_doubt;

/// How often an operation starts again because other processes have advanced the log.
const MAX_ATTEMPTS: usize = 256;

/// One process's knowledge of the log of a database name. It outlives the deletion and creation of databases of that
/// name. It owns the timeline of their values, so callers apply transactions only to forks.
pub struct Log {
    files: LogFiles,
    /// the newest root that is confirmed
    root: RootFile,
    /// the state after the confirmed entries
    confirmed: State,
    /// the state after all entries that were read; a writer that waited to confirm them would lose to a busy one forever
    tip: State,
    /// the encoded transactions after the root, up to the tip, each with the position of its entry
    unindexed: Vec<(u64, Bytes)>,
    /// their total size
    unindexed_bytes: u64,
    priority: Priority,
    /// the position of the last entry in the latest listing
    last_listed: u64,
    /// the position of the last entry whose upload failed, but may still arrive
    last_in_doubt: u64,
}

/// The outcome of [`Log::append`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Appended {
    /// The transactions are durable, and follow the state that they were evaluated on.
    Committed,
    /// Another writer was first. The transactions were not applied and never will be.
    Lost,
    /// The position was indexed before this writer could confirm it, and the transactions may be among those indexed.
    /// Their ids tell.
    Unknown,
}

impl Log {
    /// Reads a log up to the first file that is missing, corrupt or replaced, and also returns the error for that file.
    /// Such a log must not be written.
    pub(super) fn read_intact(files: LogFiles) -> Result<(Log, Option<Error>)> {
        let (confirmed, tip) = (State::default(), State::default());
        let mut log = Log {
            files,
            root: RootFile::default(),
            confirmed,
            tip,
            unindexed: Vec::new(),
            unindexed_bytes: 0,
            priority: Priority::default(),
            last_listed: 0,
            last_in_doubt: 0,
        };
        let damage = match log.load() {
            Err(error) if is_damage(&error) => Some(log.with_recovery_hint(error)),
            loaded => loaded.map(|()| None)?,
        };
        Ok((log, damage))
    }

    /// The committed state, or `None` if the name has no database. It advances only during calls.
    #[must_use]
    pub fn head(&self) -> Option<&Head> {
        self.confirmed.head.as_ref()
    }

    /// The state on which to evaluate the next transactions: the head, and any entries that are read but not confirmed.
    /// Nothing derived from it may be shown before [`Log::append`] returns [`Appended::Committed`].
    #[must_use]
    pub fn tip(&self) -> Option<&Head> {
        self.tip.head.as_ref()
    }

    /// Commits transactions that were evaluated on the tip. Unless it succeeds, the tip advances, and the caller should
    /// evaluate them again at once.
    ///
    /// Without transactions it only confirms that the tip is the newest state and durable, as a rejection or the
    /// response to a duplicate requires. If that is lost, the new tip is confirmed in the same way.
    ///
    /// # Errors
    /// `DB_NOT_FOUND` if the tip has no database; `DIVERGED` if the transactions do not follow it; `STORAGE` or
    /// `DISK_FULL` if they were not stored. After any other error the outcome is unknown.
    pub fn append(&mut self, bodies: &[Arc<TxBody>]) -> Result<Appended> {
        let Some(first) = bodies.first() else { return self.confirm_tip() };
        let head = self.tip().ok_or_else(|| self.not_found())?;
        // An entry that cannot be applied would make the log unreadable.
        bodies.iter().try_fold(head.db.fork(), |db, body| db.apply(body))?;
        let incarnation = head.db.incarnation();
        let batch = Batch {
            incarnation,
            start: Position { t: head.db.basis(), lineage: head.lineage },
            is_tentative: self.tip.position > self.confirmed.position,
            bodies: bodies.iter().map(|body| body.encode().into()).collect(),
        };
        let outcome = match self.write(&Entry::Transact(batch))? {
            Appended::Committed => return Ok(Appended::Committed),
            Appended::Unknown if self.is_not_indexed(incarnation, first).map_err(unknown_outcome)? => {
                Appended::Lost
            }
            outcome => outcome,
        };
        match self.read_ahead() {
            Err(error) if outcome == Appended::Unknown => Err(unknown_outcome(error)),
            read => read.map(|()| outcome),
        }
    }

    /// Creates a database, and the store if it does not exist. Returns false if the name has one.
    ///
    /// # Errors
    /// `CONFIG` if the location is in use or cannot fence writers; `DB_NAME` if another name differs only in case;
    /// `DATA_LOSS` if the log of this name may be missing; `UNKNOWN_OUTCOME`; errors from [`Log::refresh`].
    pub fn create(&mut self, options: Options) -> Result<bool> {
        self.prepare_creation()?;
        let incarnation = Incarnation(Uuid::now_v7().as_u128());
        let entry = Entry::Create(incarnation, options, Some(self.files.name().to_owned()));
        for _ in 0..MAX_ATTEMPTS {
            self.refresh()?;
            if self.head().is_some() {
                return self.sync().map(|()| false);
            }
            match self.write(&entry)? {
                Appended::Lost => {}
                Appended::Unknown if self.incarnation() != Some(incarnation) => {
                    let message =
                        format!("database '{}' may have been created and deleted", self.files.name());
                    return Err(Error::new(Code::UnknownOutcome, message).hint("create it again"));
                }
                Appended::Committed | Appended::Unknown => {
                    // Every index job also writes this record.
                    if let Err(error) = self.files.record(incarnation, Event::Created) {
                        tracing::warn!(database = self.files.name(), %error, "cannot record a new database");
                    }
                    return Ok(true);
                }
            }
        }
        Err(self.contended())
    }

    /// Deletes the database. Returns false if the name has none. Its segments are removed after the grace period.
    ///
    /// # Errors
    /// Errors from [`Log::refresh`], after which the outcome is unknown.
    pub fn delete(&mut self) -> Result<bool> {
        for _ in 0..MAX_ATTEMPTS {
            self.refresh()?;
            let Some(incarnation) = self.incarnation() else { return self.sync().map(|()| false) };
            if self.write(&Entry::Delete(incarnation))? == Appended::Lost
                || self.incarnation() == Some(incarnation)
            {
                continue;
            }
            // A root without a database lets the entries and segments be removed. Garbage collection also writes it.
            if let Some(Err(error)) = self.index_job().map(IndexJob::run) {
                tracing::warn!(database = self.files.name(), %error, "cannot remove the files of a deleted database");
            }
            return self.sync().map(|()| true);
        }
        Err(self.contended())
    }

    /// Whether the log after the root has reached its limit of entries or bytes, or contains an excision.
    #[must_use]
    pub fn is_index_due(&self) -> bool {
        let policy = &self.files.store.policy;
        let entries = self.confirmed.position - self.root.position;
        entries > 0
            && (entries >= policy.index_entries
                || self.unindexed_bytes >= policy.index_bytes
                || self.head().is_some_and(|head| head.db.has_excised()))
    }

    pub(super) fn files(&self) -> &LogFiles {
        &self.files
    }

    pub(super) fn root(&self) -> &RootFile {
        &self.root
    }

    /// The position of the last confirmed entry.
    pub(super) fn position(&self) -> u64 {
        self.confirmed.position
    }

    /// The recorded name of the head's database.
    pub(super) fn origin(&self) -> Option<&str> {
        self.confirmed.origin.as_deref()
    }

    /// The confirmed deletions after the root.
    pub(super) fn deletions(&self) -> impl Iterator<Item = &Deletion> {
        self.confirmed.deletions.iter()
    }

    /// The position of the root file that has the index of the head, or else of an entry from which on the log has it.
    pub(super) fn index_position(&self) -> u64 {
        let index = self.head().and_then(|head| head.db.base()).map(|base| base.hash);
        match self.root.index.as_ref().is_some_and(|own| Some(own.root) != index) {
            true => self.unindexed.first().map_or(self.position(), |(position, _)| position - 1),
            false => self.root.position,
        }
    }

    /// The last `count` encoded transactions, which must all follow the root.
    pub(super) fn last_bodies(&self, count: usize) -> Vec<Bytes> {
        self.unindexed[self.unindexed.len() - count..].iter().map(|(_, body)| body.clone()).collect()
    }

    /// Creates the store if necessary, and checks that this name can have a new database.
    fn prepare_creation(&mut self) -> Result<()> {
        let store = Standalone(self.files.store.clone());
        store.make()?;
        if self.tip.position > 0 {
            return Ok(());
        }
        self.files.check_distinct_name()?;
        self.expect_no_lost_log()?;
        store.expect_no_unrecorded_loss()
    }

    /// Creates the entry after the tip. Returns [`Appended::Unknown`] whenever a root covers its position.
    fn write(&mut self, entry: &Entry) -> Result<Appended> {
        self.files.store.check_listings()?;
        if self.catch_up_with_listed()? {
            return Ok(Appended::Lost);
        }
        let position = self.tip.position + 1;
        let (file, bytes) = (self.files.entry(position), entry.encode(position));
        let held = self.files.backend().create_or_get(&file, &bytes);
        let may_be_stored = held.as_ref().map_or_else(is_in_doubt, |held| *held == bytes);
        if may_be_stored && held.is_err() {
            self.last_in_doubt = position;
        }
        let may_commit = may_be_stored && matches!(entry, Entry::Transact(_)) && !entry.is_void();
        held.and_then(|held| self.confirm_write(entry, &bytes, held))
            .map_err(|error| if may_commit { unknown_outcome(error) } else { error })
    }

    /// The outcome of writing `entry`, encoded as `bytes`, given that the file after the tip contains `held`.
    fn confirm_write(&mut self, entry: &Entry, bytes: &Bytes, held: Bytes) -> Result<Appended> {
        let position = self.tip.position + 1;
        let (file, listing) = (self.files.entry(position), self.files.list_after(self.root.position)?);
        self.note(&listing);
        if let Some(error) = self.rollback(&listing)? {
            // It would be an entry after a gap in the log that has replaced this one.
            return self
                .files
                .backend()
                .remove(Vec::from_iter((held == bytes).then_some(file)))
                .and(Err(error));
        }
        if held == bytes {
            self.withdraw_from_gap(entry, bytes, &listing)?;
        }
        let applied = if listing.root() == self.root.number {
            self.confirm(vec![held])?
        } else {
            self.catch_up(listing)?
        };
        if applied.contains(bytes) {
            return Ok(Appended::Committed);
        }
        if position > self.root.position {
            return Ok(Appended::Lost);
        }
        // The next index job also removes a stray, so a failure does not matter.
        let backend = self.files.backend();
        let _removed = backend.sync(&self.files.roots_folder()).and_then(|()| backend.remove(vec![file]));
        Ok(Appended::Unknown)
    }

    /// Whether the root proves that it does not contain `body`. Two writers can produce equal transactions, so it cannot
    /// prove whose it contains.
    fn is_not_indexed(&self, incarnation: Incarnation, body: &TxBody) -> Result<bool> {
        let base =
            self.head().and_then(|head| head.db.base()).filter(|base| base.incarnation() == incarnation);
        let Some(base) = base else { return Ok(false) };
        Ok(body.t > base.t()
            || base.log.row(body.t)?.is_some_and(|(leaf, row)| leaf.digest(row) != body.digest()))
    }

    fn confirm_tip(&mut self) -> Result<Appended> {
        let identity = |head: Option<&Head>| head.map(|head| (head.db.incarnation(), head.lineage));
        let (before, root) = (identity(self.tip()), self.root.number);
        self.refresh()?;
        if self.tip.position < self.last_in_doubt {
            // That upload must not commit a transaction after its retry has been rejected.
            self.skip_position()?;
        }
        self.sync()?;
        // The evaluation may have failed only because segments of the previous root were collected.
        let is_same = identity(self.head()) == before && self.root.number == root;
        Ok(if is_same { Appended::Committed } else { Appended::Lost })
    }

    /// Makes the confirmed entries durable: their writer may have died before it did.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn sync(&self) -> Result<()> {
        self.files.backend().sync(&self.files.entries_folder())
    }

    pub(super) fn incarnation(&self) -> Option<Incarnation> {
        self.head().map(|head| head.db.incarnation())
    }

    fn not_found(&self) -> Error {
        let name = self.files.name();
        Error::new(Code::DbNotFound, format!("database '{name}' does not exist")).with("database", name)
    }

    fn contended(&self) -> Error {
        let message = format!("other processes keep changing the log of database '{}'", self.files.name());
        Error::new(Code::Overloaded, message).hint("try again, or use fewer writers")
    }
}

/// The error for transactions that may have been committed. Clients treat these codes as rejections.
fn unknown_outcome(error: Error) -> Error {
    if !matches!(error.code(), Code::Storage | Code::DiskFull) {
        return error;
    }
    error.hint_text().into_iter().fold(Error::new(Code::UnknownOutcome, error.message()), Error::hint)
}

/// Whether files of a log are missing, corrupt or replaced, as opposed to their backend being unavailable.
fn is_damage(error: &Error) -> bool {
    matches!(error.code(), Code::DataLoss | Code::Diverged) && !is_remote(error)
}
