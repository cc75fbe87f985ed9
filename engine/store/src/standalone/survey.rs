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

use super::catalog::{self, Event, Record};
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
    /// by database, if the header is readable
    pub(super) unowned: BTreeMap<Option<Incarnation>, Vec<Hash>>,
    /// the last t of each database that a log holds, and the names of those logs
    live: BTreeMap<Incarnation, (T, Vec<String>)>,
    deleted: HashSet<Incarnation>,
    retired: HashSet<Hash>,
}

impl Standalone {
    /// Looks for what reading the databases does not reveal: unowned segments, and copies of logs and their files.
    ///
    /// # Errors
    /// Backend errors.
    pub fn inspect(&self) -> Result<Inspection> {
        let survey = Survey::take(self)?;
        let mut problems = self.conflict_copies()?;
        problems.extend(survey.losses(&self.0.location).chain(survey.twins()));
        problems.extend(self.empty_directories(&survey)?);
        let mut warnings = self.harmless_conflict_copies()?;
        warnings.extend(survey.restores.iter().map(|(record, _)| {
            format!(
                "a restore of '{}' is running or was interrupted; 'annals gc' cleans up after it",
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

    /// Fails if a store without a catalog, as the first release wrote it, has the segments of a database without a log.
    /// Nothing shows its name, which may be the one that is about to be created.
    pub(super) fn expect_no_unrecorded_loss(&self) -> Result<()> {
        let backend = &*self.0.backend;
        if !catalog::read(backend)?.is_empty() || backend.segments()?.is_empty() {
            return Ok(());
        }
        let survey = Survey::take(self)?;
        let has_lost_log = survey.unowned.keys().flatten().any(|incarnation| !survey.is_live(*incarnation));
        // The segments of an unreadable log are unowned too, but its name is known.
        let loss = survey.losses(&self.0.location).next();
        loss.filter(|_| has_lost_log && survey.unreadable.is_empty()).map_or(Ok(()), Err)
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
    pub(super) fn take(store: &Standalone) -> Result<Survey> {
        let backend = &*store.0.backend;
        let mut survey = Survey { segments: backend.segments()?, ..Survey::default() };
        let (records, mut roots) = (catalog::read(backend)?, HashMap::new());
        for record in catalog::undeleted(&records) {
            if let Event::Indexed(number) = record.event {
                let newest = roots.entry(record.name.as_str()).or_insert(number);
                *newest = number.max(*newest);
            }
        }
        for name in store.names()? {
            let root = roots.get(name.as_str()).copied().unwrap_or(0);
            survey.add_log(store, name, root)?;
        }
        let restores = records.into_iter().filter(|record| matches!(record.event, Event::Restoring(_)));
        survey.restores = restores.map(|record| (record, HashSet::new())).collect();
        survey.deleted.extend(catalog::deleted(&catalog::read(backend)?));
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

    /// Whether the store has a later index than the log of `name`.
    pub(super) fn is_behind(&self, name: &str) -> bool {
        let mut logs = self.unowned.keys().flatten().filter_map(|incarnation| self.live.get(incarnation));
        self.rolled_back.contains_key(name) || logs.any(|(_, names)| names.iter().any(|other| other == name))
    }

    pub(super) fn is_live(&self, incarnation: Incarnation) -> bool {
        self.live.contains_key(&incarnation)
    }

    /// One error for each missing root, and for the unowned segments of each database.
    pub(super) fn losses(&self, location: &str) -> impl Iterator<Item = Error> {
        let unowned = self.unowned.iter().map(move |(incarnation, segments)| {
            let cause = match incarnation.map(|incarnation| (incarnation, self.live.get(&incarnation))) {
                Some((_, Some((t, names)))) => {
                    format!("an index of '{}' is newer than its log, which ends at t {}", names[0], t.0)
                }
                Some((id, None)) => format!("no readable log has their database, {}", id.to_hex()),
                None => "their headers are corrupt".to_owned(),
            };
            Error::new(Code::DataLoss, format!("{location} has {} unowned segments: {cause}", segments.len()))
                .hint(format!(
                    "put the missing files of {LOGS}/ back; to give that data up, run 'annals --store STORE gc \
                     --delete-unowned'"
                ))
        });
        unowned.chain(self.rolled_back.values().cloned())
    }

    fn twins(&self) -> impl Iterator<Item = Error> {
        self.live.values().filter(|(_, names)| names.len() > 1).map(|(_, names)| {
            let message = format!("these logs are copies of one database: {}", names.join(", "));
            Error::new(Code::Diverged, message).hint(format!("move all but one of them out of {LOGS}/"))
        })
    }

    fn add_log(&mut self, store: &Standalone, name: String, recorded_root: u64) -> Result<()> {
        let files = LogFiles::new(store.0.clone(), &name)?;
        match store.log(&name).and_then(|log| self.add_readable(&log, recorded_root)) {
            Ok(()) => {}
            Err(error) if is_remote(&error) => return Err(error),
            Err(error) if error.code() == Code::DataLoss && files.list_all()?.is_empty() => {
                self.missing.insert(name, error);
            }
            Err(error) => {
                let root = files.newest_root().unwrap_or_default();
                self.in_use.extend(reachable(&files, root.index.as_ref()).unwrap_or_default());
                self.unreadable.push(error);
            }
        }
        self.retired.extend(retired(&files, |_| true)?.into_iter().flat_map(|(_, segments)| segments));
        Ok(())
    }

    fn add_readable(&mut self, log: &Log, recorded_root: u64) -> Result<()> {
        let name = log.files().name().to_owned();
        if log.root().number < recorded_root {
            let error = log.files().lost(&log.files().root(recorded_root), "missing").hint(
                "put it back; to continue from the older state, run 'annals --store STORE gc --delete-unowned'",
            );
            self.rolled_back.insert(name.clone(), error);
        }
        if let Some(head) = log.head() {
            match head.db.base().map(|base| base.reachable()).transpose() {
                // The index has just been replaced and collected. Its successor consists of it and newer segments.
                Err(error) if is_gone(&error) && log.files().list()?.root() > log.root().number => {}
                segments => self.in_use.extend(segments?.into_iter().flatten()),
            }
            let (t, names) = self.live.entry(head.db.incarnation()).or_insert((T(0), Vec::new()));
            *t = head.db.basis().max(*t);
            names.push(name.clone());
        }
        self.deleted.extend(log.deletions().map(|deletion| deletion.incarnation));
        self.logs.insert(name, log.position());
        Ok(())
    }

    fn add_unreferenced(&mut self, hash: Hash, stored: &[u8]) {
        let Some((incarnation, is_root)) = reseal::owner(stored) else {
            return self.unowned.entry(None).or_default().push(hash);
        };
        let restore = self.restores.iter_mut().find(|(record, _)| record.incarnation == incarnation);
        let is_owned = match (self.live.get(&incarnation), restore) {
            (Some((last, _)), _) => {
                let root = is_root.then(|| Segment::decode(&hash, stored));
                !matches!(root, Some(Ok(Segment::Root(_, root))) if root.t > *last)
            }
            (None, Some((_, segments))) => segments.insert(hash),
            (None, None) => self.deleted.contains(&incarnation),
        };
        if !is_owned {
            self.unowned.entry(Some(incarnation)).or_default().push(hash);
        }
    }
}
