//! Records of the databases that a store has had. They are outside `logs/`, so that the absence of a log is not
//! mistaken for a deletion. A record is an empty file. It can show that a log is out of date, but never changes the
//! state that a log holds. It applies to one name, because a copy of a log has the same incarnation under another.
//!
//! ```text
//! catalog/<name>/<incarnation>.created                 written after the entry that creates the database
//! catalog/<name>/<incarnation>.indexed-<number>        written after that root, and removed after the next
//! catalog/<name>/<incarnation>.deleted                 written before the entry that deletes it is collected
//! catalog/<name>/<incarnation>.restoring-<position>    exists while a restore may still commit at that position
//! catalog/all.recorded                                 written after the records of all databases that had none
//! ```

use std::collections::HashSet;
use std::time::SystemTime;

use annals_db::Incarnation;
use annals_edn::{Code, Error};
use bytes::Bytes;

use super::format::RootFile;
use super::log::Log;
use super::log_files::{LOGS, LogFiles, is_name};
use crate::Result;
use crate::backend::shared::SharedBackend;

pub(super) const CATALOG: &str = "catalog";
/// No database has this name.
pub(super) const ALL_RECORDED: &str = "catalog/all.recorded";

/// One file of the catalog.
#[derive(Clone, Debug)]
pub(super) struct Record {
    pub(super) name: String,
    pub(super) incarnation: Incarnation,
    pub(super) event: Event,
    pub(super) written: SystemTime,
}

/// What a record states.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Event {
    Created,
    /// with the number of its newest root
    Indexed(u64),
    Deleted,
    /// with the position of the entry that would commit the restore
    Restoring(u64),
}

impl LogFiles {
    /// Durably records an event of a database of this name.
    pub(super) fn record(&self, incarnation: Incarnation, event: Event) -> Result<()> {
        self.backend().create_or_get(&file(self.name(), incarnation, event), &Bytes::new()).map(drop)
    }

    pub(super) fn remove_record(&self, incarnation: Incarnation, event: Event) -> Result<()> {
        self.backend().remove(vec![file(self.name(), incarnation, event)])
    }

    /// Records a root that has been published, instead of the older ones, and the creation of its database.
    pub(super) fn record_root(&self, root: &RootFile) -> Result<()> {
        let records = self.records()?;
        if let Some(index) = &root.index {
            if !records.iter().any(|it| (it.incarnation, it.event) == (index.incarnation, Event::Created)) {
                self.record(index.incarnation, Event::Created)?;
            }
            self.record(index.incarnation, Event::Indexed(root.number))?;
        }
        self.remove_records(records, |event| matches!(event, Event::Indexed(number) if number < root.number))
    }

    /// Removes those of `records` whose event `is_obsolete`.
    pub(super) fn remove_records(
        &self,
        records: Vec<Record>,
        is_obsolete: impl Fn(Event) -> bool,
    ) -> Result<()> {
        let obsolete = records.into_iter().filter(|record| is_obsolete(record.event));
        self.backend().remove(obsolete.map(|it| file(&it.name, it.incarnation, it.event)).collect())
    }

    /// The error for a log that lacks a root in `records`, which are those of this name. Its newest root was `known`,
    /// before or after they were read.
    pub(super) fn missing_root(&self, records: &[Record], known: u64) -> Result<Option<Error>> {
        let numbers = undeleted(records).filter_map(|record| match record.event {
            Event::Indexed(number) => Some(number),
            _ => None,
        });
        let recorded = numbers.max().unwrap_or(0);
        // A root precedes its record, so only a listing that follows the records is proof.
        if recorded <= known || recorded <= self.newest_root_number()? {
            return Ok(None);
        }
        Ok(Some(self.lost(&self.root(recorded), "missing").hint(format!(
            "{LOGS}/{} is older than the rest of the store: put its newest files back; to continue from the older \
             state and give up the later transactions, run 'annals --store STORE gc --delete-unowned'",
            self.name()
        ))))
    }

    /// Removes the records of the roots that the log lacks.
    pub(super) fn forget_missing_roots(&self) -> Result<()> {
        let records = self.records()?;
        let newest = self.newest_root_number()?;
        self.remove_records(records, |event| matches!(event, Event::Indexed(number) if number > newest))
    }

    /// The records of this name.
    pub(super) fn records(&self) -> Result<Vec<Record>> {
        let files = self.backend().write_times(&format!("{CATALOG}/{}", self.name()))?;
        let record = |(file, written)| Record::parse(&format!("{}/{file}", self.name()), written);
        Ok(files.into_iter().filter_map(record).collect())
    }
}

impl Log {
    /// The error for a log that lacks a root or a deletion in `records`, which are those of its name.
    pub(super) fn out_of_date(&self, records: &[Record]) -> Result<Option<Error>> {
        let is_deleted = |log: &Log| {
            let live = log.head().map(|head| head.db.incarnation());
            records.iter().any(|record| record.event == Event::Deleted && Some(record.incarnation) == live)
        };
        // A deletion precedes its record, so only a read that follows the records is proof.
        if !is_deleted(self) || !is_deleted(&Log::read_intact(self.files().clone())?.0) {
            return self.files().missing_root(records, self.root().number);
        }
        let name = self.files().name();
        let message = format!("{LOGS}/{name} is older than the deletion of its database");
        Ok(Some(Error::new(Code::DataLoss, message).hint(
            "put its newest files back; to undo the deletion, run 'annals --store STORE gc --delete-unowned'",
        )))
    }
}

impl Record {
    /// Parses a file name that is relative to [`CATALOG`].
    pub(super) fn parse(relative: &str, written: SystemTime) -> Option<Record> {
        let (name, rest) = relative.split_once('/')?;
        let (id, event) = rest.split_once('.')?;
        let incarnation = Incarnation(u128::from_str_radix(id, 16).ok()?);
        let event = match event {
            "created" => Event::Created,
            "deleted" => Event::Deleted,
            other => match other.split_once('-')? {
                ("indexed", number) => Event::Indexed(number.parse().ok()?),
                ("restoring", position) => Event::Restoring(position.parse().ok()?),
                _ => return None,
            },
        };
        let is_exact = is_name(name) && file(name, incarnation, event) == format!("{CATALOG}/{relative}");
        is_exact.then(|| Record { name: name.to_owned(), incarnation, event, written })
    }
}

/// All records of a store.
pub(super) fn read(backend: &dyn SharedBackend) -> Result<Vec<Record>> {
    let files = backend.write_times(CATALOG)?;
    Ok(files.iter().filter_map(|(file, written)| Record::parse(file, *written)).collect())
}

/// The databases that are deleted under every name that has had them, according to `records` and to the `deletions`
/// in logs.
pub(super) fn deleted(records: &[Record], deletions: &[(String, Incarnation)]) -> HashSet<Incarnation> {
    let logged: HashSet<_> =
        deletions.iter().map(|(name, incarnation)| (name.as_str(), *incarnation)).collect();
    let mut deleted: HashSet<_> = recorded_deletions(records).union(&logged).map(|(_, it)| *it).collect();
    for record in undeleted(records).filter(|it| !logged.contains(&(it.name.as_str(), it.incarnation))) {
        deleted.remove(&record.incarnation);
    }
    deleted
}

/// The records that show a database to exist, because its deletion is not recorded under their name.
pub(super) fn undeleted(records: &[Record]) -> impl Iterator<Item = &Record> {
    let deleted = recorded_deletions(records);
    let existing = records.iter().filter(|record| matches!(record.event, Event::Created | Event::Indexed(_)));
    existing.filter(move |record| !deleted.contains(&(record.name.as_str(), record.incarnation)))
}

fn recorded_deletions(records: &[Record]) -> HashSet<(&str, Incarnation)> {
    let deletions = records.iter().filter(|record| record.event == Event::Deleted);
    deletions.map(|record| (record.name.as_str(), record.incarnation)).collect()
}

fn file(name: &str, incarnation: Incarnation, event: Event) -> String {
    let event = match event {
        Event::Created => "created".to_owned(),
        Event::Indexed(number) => format!("indexed-{number}"),
        Event::Deleted => "deleted".to_owned(),
        Event::Restoring(position) => format!("restoring-{position}"),
    };
    format!("{CATALOG}/{name}/{}.{event}", incarnation.to_hex())
}
