//! What a backup records about its source: the cluster, the state of each database, and the access rules.
//!
//! A copy writes the manifest before any data, with the t that each database must reach. An unfinished copy is therefore
//! one whose files do not meet its manifest. docs/format.md specifies the file, and `recording` keeps it current. All
//! calls block.

use std::collections::BTreeMap;

use annals_client::{Code, Error};
use annals_db::{Incarnation, T};
use annals_store::Store;
use annals_store::is_damage;
use serde::{Deserialize, Serialize};

/// The version of the format.
const FORMAT: u32 = 1;
/// The maximum number of databases that an error names.
const MAX_NAMED: usize = 10;

/// The manifest of a backup. That of a backup without the file is empty.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Manifest {
    pub(super) format: u32,
    /// The source of the latest copy of all databases or, before there is one, of the latest copy.
    pub cluster: Option<String>,
    /// When that cluster had these databases, in milliseconds since 1970. `None` before a copy of all databases.
    pub(super) as_of_ms: Option<i64>,
    /// The log index that it had applied then, if its servers report one.
    pub(super) log_index: Option<u64>,
    /// False if data has been copied since without its access rules, which may have changed.
    pub rules_are_current: bool,
    /// Whether an earlier release has created the backup in a bucket that is not known to be private.
    pub(super) may_be_served: bool,
    /// By incarnation, in hexadecimal.
    pub(super) databases: BTreeMap<String, DatabaseRecord>,
    /// By cluster. Those of a cluster stay when one that was restored from it takes over.
    pub(super) rules: BTreeMap<String, RecordedRules>,
}

/// A database of the source.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct DatabaseRecord {
    pub name: String,
    /// `None` if it was copied by an earlier release, and its cluster has not claimed it.
    pub cluster: Option<String>,
    pub state: DatabaseState,
    /// The transaction up to which a finished copy has it.
    pub t: u64,
    /// An index in the log of its cluster at which it existed. A later state without it has deleted it.
    pub created_by: Option<u64>,
}

impl DatabaseRecord {
    /// The record of a database that only an earlier release has copied.
    pub fn unclaimed(name: String) -> DatabaseRecord {
        DatabaseRecord { name, cluster: None, state: DatabaseState::Current, t: 0, created_by: None }
    }
}

/// Whether a restore of all databases includes a database.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DatabaseState {
    /// Its cluster has it.
    Current,
    /// Its cluster has deleted it.
    Deleted,
    /// The source of the latest copy of all databases does not have it, but another cluster may.
    Former,
}

/// The access rules of a cluster.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct RecordedRules {
    /// The position of their latest change in the cluster's log.
    pub revision: u64,
    /// The version of the cluster, which determines the fields of `export`.
    pub cluster_version: u32,
    /// In the format of `annals access export`.
    pub export: serde_json::Value,
}

/// A database that a copy has not finished.
pub struct Unfinished {
    /// Its name.
    pub name: String,
    /// Its last transaction in the backup, or 0.
    pub reached: T,
    /// The transaction that the copy was to reach.
    pub expected: T,
}

impl Manifest {
    /// Reads the manifest of `store`.
    pub fn read(store: &Store) -> Result<Manifest, Error> {
        let Some(text) = store.manifest()? else { return Ok(Manifest::default()) };
        let parsed = serde_json::from_str::<Manifest>(&text).ok().filter(|it| it.format == FORMAT);
        let mut manifest = parsed.ok_or_else(|| {
            Error::new(Code::FormatUnsupported, "this version cannot read the manifest of the backup")
                .hint("run the release that wrote it, or a newer one")
        })?;
        // An earlier release has written to the backup, and does not copy the rules.
        if store.lists_manifest()? == Some(false) {
            manifest.rules_are_current = false;
        }
        Ok(manifest)
    }

    pub(super) fn write(mut self, store: &Store) -> Result<(), Error> {
        self.format = FORMAT;
        store.put_manifest(&serde_json::to_string(&self).expect("a manifest is plain data"))
    }

    /// Whether a state of its cluster at this time and log index is at least as recent. The index is the better evidence.
    pub(super) fn is_reached_by(&self, as_of_ms: i64, log_index: Option<u64>) -> bool {
        match self.log_index.zip(log_index) {
            Some((ours, theirs)) => ours <= theirs,
            None => self.as_of_ms.is_none_or(|ours| ours <= as_of_ms),
        }
    }

    /// The access rules that belong to the current databases.
    pub fn rules(&self) -> Option<&RecordedRules> {
        self.rules.get(self.cluster.as_ref()?)
    }

    /// The state of a database in the backup. One that is not recorded counts as current.
    pub fn state(&self, incarnation: Incarnation) -> DatabaseState {
        self.databases.get(&incarnation.to_hex()).map_or(DatabaseState::Current, |record| record.state)
    }

    /// The names of the current databases that had no transaction when they were last due to be copied.
    pub fn empty_databases(&self) -> impl Iterator<Item = &str> {
        self.current().filter(|(_, record)| record.t == 0).map(|(_, record)| record.name.as_str())
    }

    /// This manifest with only the databases called `name`.
    pub fn only(mut self, name: &str) -> Manifest {
        self.databases.retain(|_, record| record.name == name);
        self
    }

    /// The current databases that `store` has only in part, or not at all.
    pub fn unfinished(&self, store: &Store) -> Result<Vec<Unfinished>, Error> {
        let mut expected = Vec::from_iter(self.current().filter(|(_, record)| record.t > 0));
        if expected.is_empty() {
            return Ok(Vec::new());
        }
        // Lost and corrupt files are reported as such.
        let losses = store.cut_short()?;
        expected.retain(|(incarnation, _)| !losses.contains_key(incarnation));
        let ends = store.read_each(&expected, |store, (incarnation, _)| {
            match store.newest_state(*incarnation)? {
                (0, _) => Ok(Some(T(0))),
                (number, Some(newest)) if newest.number == number => {
                    store.last_t(*incarnation, newest.t).map(Some)
                }
                _ => Ok(None),
            }
        })?;
        let mut unfinished = Vec::new();
        for ((_, DatabaseRecord { name, t, .. }), end) in expected.into_iter().zip(ends) {
            match end {
                Ok(Some(reached)) if reached.0 < *t => {
                    unfinished.push(Unfinished { name: name.clone(), reached, expected: T(*t) });
                }
                Err(error) if !is_damage(&error) => return Err(error),
                _ => {}
            }
        }
        unfinished.sort_by(|x, y| x.name.cmp(&y.name));
        Ok(unfinished)
    }

    /// The recorded databases.
    pub(super) fn records(&self) -> impl Iterator<Item = (Incarnation, &DatabaseRecord)> {
        self.databases.iter().filter_map(|(id, record)| Some((parse_incarnation(id)?, record)))
    }

    /// The databases that a restore of all includes.
    pub(super) fn current(&self) -> impl Iterator<Item = (Incarnation, &DatabaseRecord)> {
        self.records().filter(|(_, record)| record.state == DatabaseState::Current)
    }
}

/// Parses a key of [`Manifest::databases`].
pub(super) fn parse_incarnation(hex: &str) -> Option<Incarnation> {
    u128::from_str_radix(hex, 16).ok().map(Incarnation)
}

/// Fails with `BACKUP_INCOMPLETE` if `store` is a backup whose first copy has ended before it recorded anything.
pub fn expect_begun(store: &Store) -> Result<(), Error> {
    if store.lists_manifest()? != Some(false) || store.manifest()?.is_some() || !store.databases()?.is_empty()
    {
        return Ok(());
    }
    Err(unfinished_error("it has no database"))
}

/// Fails with `BACKUP_INCOMPLETE` unless `unfinished` is empty.
pub fn expect_finished(unfinished: &[Unfinished]) -> Result<(), Error> {
    let describe = |Unfinished { name, reached, expected }: &Unfinished| match reached.0 {
        0 => format!("'{name}' is missing"),
        reached => format!("'{name}' ends at t {reached} of {}", expected.0),
    };
    let mut list = Vec::from_iter(unfinished.iter().take(MAX_NAMED).map(describe));
    if list.is_empty() {
        return Ok(());
    }
    if unfinished.len() > MAX_NAMED {
        list.push(format!("and {} more", unfinished.len() - MAX_NAMED));
    }
    Err(unfinished_error(&list.join(", ")))
}

fn unfinished_error(evidence: &str) -> Error {
    Error::new(Code::BackupIncomplete, format!("the backup is unfinished: {evidence}"))
        .hint("the command that wrote it has failed or is still running; run that command again")
}
