//! Accounts for every segment of a store, so that garbage collection deletes nothing merely because no log names it.
//!
//! The header of a segment names its database. A segment that no index refers to is garbage only if it was retired, if
//! its database has a readable log that is not behind it, or if the deletion of that database is recorded. Any other is
//! *unowned*: its log may be absent only for a while, as during a copy or on a volume that is not mounted.

mod conflicts;

use std::collections::{BTreeMap, HashMap, HashSet};

use annals_db::segment::{Hash, Segment};
use annals_db::{Incarnation, T};
use annals_edn::{Code, Error};
use bytes::Bytes;

use super::catalog::{self, ALL_RECORDED, Event, Record};
use super::collect::{reachable, retired};
use super::log::Log;
use super::log_files::{LOGS, LogFiles, is_gone};
use super::{Standalone, reseal};
use crate::Result;
use crate::backend::Found;
use crate::backend::remote::is_remote;
use crate::walk::AT_A_TIME;

/// What [`Standalone::inspect`] has found.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Inspection {
    /// Signs that data is lost or at risk.
    pub problems: Vec<Error>,
    /// Irregularities that do not affect the data.
    pub warnings: Vec<String>,
}

/// The segments of a store, and the logs and records that were read afterwards.
#[derive(Default)]
pub(super) struct Survey {
    pub(super) segments: Vec<Found>,
    /// the names whose logs are readable, with their last positions
    pub(super) logs: BTreeMap<String, u64>,
    /// the names whose logs have no files, although the catalog has a database for them
    pub(super) missing: BTreeMap<String, Error>,
    /// the names whose logs are readable, but lack a root that the catalog records
    pub(super) rolled_back: BTreeMap<String, Error>,
    /// why other logs cannot be read
    pub(super) unreadable: Vec<Error>,
    /// the segments of the newest index of every log
    pub(super) in_use: HashSet<Hash>,
    /// the unfinished restores, each with its segments
    pub(super) restores: Vec<(Record, HashSet<Hash>)>,
    /// the roots among those segments that a bulk load has written
    pub(super) loaded_roots: HashSet<Hash>,
    /// by database, if the header is readable
    pub(super) unowned: BTreeMap<Option<Incarnation>, Vec<Hash>>,
    /// the last t of each database that a log holds, and the names of those logs
    live: BTreeMap<Incarnation, (T, Vec<String>)>,
    /// the records of each name, read before its log
    records: HashMap<String, Vec<Record>>,
    /// the database of each unreadable log, if that is known
    damaged: Vec<Option<Incarnation>>,
    /// the deletions that no root covers, each with the name of its log
    deletions: Vec<(String, Incarnation)>,
    deleted: HashSet<Incarnation>,
    retired: HashSet<Hash>,
}

impl Standalone {
    /// Looks for what reading the databases does not reveal: unowned segments, and copies of logs and their files.
    ///
    /// # Errors
    /// Backend errors.
    pub fn inspect(&self) -> Result<Inspection> {
        let survey = Survey::take(self, false)?;
        let mut problems = self.conflict_copies()?;
        problems.extend(survey.losses(&self.0.location).chain(survey.twins()));
        problems.extend(self.empty_directories(&survey)?);
        let mut warnings = self.harmless_conflict_copies()?;
        warnings.extend(survey.restores.iter().map(|(record, _)| {
            format!(
                "a restore or bulk load of '{}' is running or was interrupted; 'annals gc' cleans up after it",
                record.name
            )
        }));
        let mut spellings = HashMap::new();
        for name in survey.logs.keys() {
            warnings.extend(spellings.insert(name.to_ascii_lowercase(), name).map(|other| {
                format!("'{other}' and '{name}' differ only in case, so the store must not be copied to macOS or Windows")
            }));
        }
        Ok(Inspection { problems, warnings })
    }

    /// Fails if the store has the segments of a database with neither a log nor a record, as the first release wrote
    /// none. Nothing shows its name, which may be the one that is about to be created. Once all segments are accounted
    /// for, it records every database, so that the check is not needed again.
    pub(super) fn expect_no_unrecorded_loss(&self) -> Result<()> {
        let backend = &*self.0.backend;
        if backend.contains(ALL_RECORDED)? {
            return Ok(());
        }
        let survey = Survey::take(self, false)?;
        if let Some(incarnation) = survey.nameless_database() {
            return Err(survey.unowned_error(&self.0.location, Some(incarnation)));
        }
        if !survey.unowned.is_empty() || !survey.unreadable.is_empty() || survey.twins().next().is_some() {
            return Ok(());
        }
        for (incarnation, (_, names)) in &survey.live {
            LogFiles::new(self.0.clone(), &names[0])?.record(*incarnation, Event::Created)?;
        }
        backend.create_or_get(ALL_RECORDED, &Bytes::new()).map(drop)
    }

    /// The only trace of a lost log whose database has neither an index nor a record in the catalog.
    fn empty_directories(&self, survey: &Survey) -> Result<Vec<Error>> {
        let empty = survey.logs.iter().filter(|(_, position)| **position == 0);
        let mut found: Vec<String> = empty.map(|(name, _)| format!("{LOGS}/{name} has no entries")).collect();
        if !self.0.policy.is_remote && !self.0.backend.contains(LOGS)? && survey.missing.is_empty() {
            found.push(format!("the directory {LOGS} is missing"));
        }
        let hint =
            format!("put the files back; to accept the loss, leave {LOGS} without empty subdirectories");
        Ok(found.into_iter().map(|message| Error::new(Code::DataLoss, message).hint(&hint)).collect())
    }
}

impl Survey {
    /// The order matters: whatever accounts for a listed segment was written before it, or before its predecessor was
    /// removed. The record of a restore precedes its entry, and an entry that deletes precedes its record.
    /// See [`Log::check_identity`] for `accepts_renames`.
    pub(super) fn take(store: &Standalone, accepts_renames: bool) -> Result<Survey> {
        let backend = &*store.0.backend;
        let mut survey = Survey { segments: backend.segments()?, ..Survey::default() };
        for record in catalog::read(backend)? {
            if matches!(record.event, Event::Restoring(_)) {
                survey.restores.push((record.clone(), HashSet::new()));
            }
            survey.records.entry(record.name.clone()).or_default().push(record);
        }
        for name in store.names()? {
            survey.add_log(store, name, accepts_renames)?;
        }
        survey.deleted = catalog::deleted(&catalog::read(backend)?, &survey.deletions);
        let listed = survey.segments.iter().map(|segment| segment.hash);
        let others: Vec<Hash> =
            listed.filter(|hash| !survey.in_use.contains(hash) && !survey.retired.contains(hash)).collect();
        for hashes in others.chunks(AT_A_TIME) {
            for (hash, stored) in hashes.iter().zip(backend.read(hashes)) {
                match stored {
                    // Another process has collected it.
                    Err(error) if is_gone(&error) => {}
                    stored => survey.add_unreferenced(*hash, &stored?),
                }
            }
        }
        Ok(survey)
    }

    /// Whether the store has, or has had, a later index than the log of `name`.
    pub(super) fn is_behind(&self, name: &str) -> bool {
        self.rolled_back.contains_key(name) || self.has_later_index(name)
    }

    /// Whether a root segment has transactions that the log of `name` lacks.
    pub(super) fn has_later_index(&self, name: &str) -> bool {
        let mut logs = self.unowned.keys().flatten().filter_map(|incarnation| self.live.get(incarnation));
        logs.any(|(_, names)| names.iter().any(|other| other == name))
    }

    pub(super) fn is_live(&self, incarnation: Incarnation) -> bool {
        self.live.contains_key(&incarnation)
    }

    /// One error for each missing root, and for the unowned segments of each database.
    pub(super) fn losses(&self, location: &str) -> impl Iterator<Item = Error> {
        let unowned = self.unowned.keys().map(move |incarnation| self.unowned_error(location, *incarnation));
        unowned.chain(self.rolled_back.values().cloned())
    }

    fn unowned_error(&self, location: &str, incarnation: Option<Incarnation>) -> Error {
        let mut reason = "to give that data up";
        let cause = match incarnation.map(|incarnation| (incarnation, self.live.get(&incarnation))) {
            Some((_, Some((t, names)))) => {
                format!("an index of '{}' is newer than its log, which ends at t {}", names[0], t.0)
            }
            Some((id, None)) => {
                reason = "if an earlier release has deleted that database, or to give it up";
                format!("no readable log has their database, {}", id.to_hex())
            }
            None => "their headers are corrupt".to_owned(),
        };
        let count = self.unowned.get(&incarnation).map_or(0, Vec::len);
        Error::new(Code::DataLoss, format!("{location} has {count} unowned segments: {cause}")).hint(format!(
            "put any missing files of {LOGS}/ back; {reason}, run 'annals --store STORE gc --delete-unowned'"
        ))
    }

    /// A database with unowned segments whose name neither a log nor a record shows.
    fn nameless_database(&self) -> Option<Incarnation> {
        let recorded: HashSet<_> = self.records.values().flatten().map(|record| record.incarnation).collect();
        let is_named = |it: &Incarnation| {
            self.is_live(*it) || recorded.contains(it) || self.damaged.contains(&Some(*it))
        };
        // A log that is too damaged to show its database accounts for one.
        let unidentified = self.damaged.iter().filter(|held| held.is_none()).count();
        self.unowned.keys().flatten().copied().filter(|it| !is_named(it)).nth(unidentified)
    }

    fn twins(&self) -> impl Iterator<Item = Error> {
        self.live.values().filter(|(_, names)| names.len() > 1).map(|(_, names)| {
            let message = format!("these logs are copies of one database: {}", names.join(", "));
            Error::new(Code::Diverged, message).hint(format!("move all but one of them out of {LOGS}/"))
        })
    }

    fn add_log(&mut self, store: &Standalone, name: String, accepts_rename: bool) -> Result<()> {
        let files = LogFiles::new(store.0.clone(), &name)?;
        match store.log_as_found(&name, accepts_rename).and_then(|log| self.add_readable(&log)) {
            Ok(()) => {}
            Err(error) if is_remote(&error) => return Err(error),
            // Its retired segments are unowned like its others, because nothing else would delete them.
            Err(error) if error.code() == Code::DataLoss && files.list_all()?.is_empty() => {
                self.missing.insert(name, error);
                return Ok(());
            }
            Err(error) => {
                let (index, held) = files.contents().unwrap_or_default();
                self.in_use.extend(reachable(&files, index.as_ref()).unwrap_or_default());
                self.damaged.push(held);
                self.unreadable.push(error);
            }
        }
        self.retired.extend(retired(&files, |_| true)?.into_iter().flat_map(|(_, segments)| segments));
        Ok(())
    }

    fn add_readable(&mut self, log: &Log) -> Result<()> {
        let name = log.files().name().to_owned();
        let records = self.records.get(&name).map_or(&[][..], Vec::as_slice);
        if let Some(error) = log.out_of_date(records)? {
            self.rolled_back.insert(name.clone(), error);
        }
        if let Some(head) = log.head() {
            match head.db.base().map(|base| base.reachable()).transpose() {
                // The index has just been replaced and collected. Its successor consists of it and newer segments.
                Err(error) if is_gone(&error) && log.files().newest_root_number()? > log.root().number => {}
                segments => self.in_use.extend(segments?.into_iter().flatten()),
            }
            let (t, names) = self.live.entry(head.db.incarnation()).or_insert((T(0), Vec::new()));
            *t = head.db.basis().max(*t);
            names.push(name.clone());
        }
        self.deletions.extend(log.deletions().map(|deletion| (name.clone(), deletion.incarnation)));
        self.logs.insert(name, log.position());
        Ok(())
    }

    fn add_unreferenced(&mut self, hash: Hash, stored: &[u8]) {
        let Some((incarnation, is_root)) = reseal::owner(stored) else {
            return self.unowned.entry(None).or_default().push(hash);
        };
        // Nothing shows which of several loads of a database has written it.
        let mut is_restoring = false;
        for (_, segments) in self.restores.iter_mut().filter(|(record, _)| record.incarnation == incarnation)
        {
            segments.insert(hash);
            is_restoring = true;
        }
        let is_owned = match self.live.get(&incarnation) {
            Some((last, _)) => {
                let root = is_root.then(|| Segment::decode(&hash, stored));
                let is_ahead = matches!(root, Some(Ok(Segment::Root(_, root))) if root.t > *last);
                self.loaded_roots.extend((is_ahead && is_restoring).then_some(hash));
                is_restoring || !is_ahead
            }
            None => is_restoring || self.deleted.contains(&incarnation),
        };
        if !is_owned {
            self.unowned.entry(Some(incarnation)).or_default().push(hash);
        }
    }
}
