//! Records of the databases that a store has had. They are outside `logs/`, so that the absence of a log is not
//! mistaken for a deletion. A record is an empty file, and never decides the state of a database whose log exists.
//!
//! ```text
//! catalog/<name>/<incarnation>.created                 written after the entry that creates the database
//! catalog/<name>/<incarnation>.indexed-<number>        written after that root, and removed after the next
//! catalog/<name>/<incarnation>.deleted                 written before the entry that deletes it is collected
//! catalog/<name>/<incarnation>.restoring-<position>    exists while a restore may still commit at that position
//! ```

use std::collections::HashSet;
use std::time::SystemTime;

use annals_db::Incarnation;
use bytes::Bytes;

use super::format::RootFile;
use super::log_files::{LogFiles, is_name};
use crate::Result;
use crate::backend::shared::SharedBackend;

pub(super) const CATALOG: &str = "catalog";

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

    /// The records of this name.
    pub(super) fn records(&self) -> Result<Vec<Record>> {
        let files = self.backend().write_times(&format!("{CATALOG}/{}", self.name()))?;
        let record = |(file, written)| Record::parse(&format!("{}/{file}", self.name()), written);
        Ok(files.into_iter().filter_map(record).collect())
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

/// The databases whose deletion is recorded.
pub(super) fn deleted(records: &[Record]) -> HashSet<Incarnation> {
    records.iter().filter(|record| record.event == Event::Deleted).map(|record| record.incarnation).collect()
}

/// The records that show a database to exist, because its deletion is not recorded.
pub(super) fn undeleted(records: &[Record]) -> impl Iterator<Item = &Record> {
    let deleted = deleted(records);
    let existing = records.iter().filter(|record| matches!(record.event, Event::Created | Event::Indexed(_)));
    existing.filter(move |record| !deleted.contains(&record.incarnation))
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
