//! Checks that a log belongs to the name under which it was found.
//!
//! It may not, if a file system ignores case or if the directory of a log was copied. The entry that creates a database,
//! and its roots, therefore record its name: its *origin*. Logs of earlier releases have none, so a copy of one cannot be
//! distinguished from the original. Such *twins* both open, and neither retires the segments of the other.

use std::sync::PoisonError;

use annals_db::Incarnation;
use annals_edn::{Code, Error};

use super::catalog;
use super::format::Index;
use super::log::Log;
use super::log_files::{LOGS, LogFiles, is_gone, is_name};
use crate::Result;

/// Another name that has the same database.
pub(super) struct Twin {
    pub(super) files: LogFiles,
    /// its newest index of that database
    pub(super) index: Option<Index>,
    /// whether only the catalog shows it, so that the segments which it needs are unknown
    pub(super) is_absent: bool,
}

impl Log {
    /// Rejects the log of another name. `is_damaged` is true if only a part of it could be read. A copy whose original
    /// is absent looks like a renamed log, and is rejected unless the caller `accepts_rename`.
    pub(super) fn check_identity(&self, is_damaged: bool, accepts_rename: bool) -> Result<()> {
        let files = self.files();
        let (origin, incarnation) = if self.position() > 0 {
            (self.origin().map(str::to_owned), self.incarnation())
        } else if is_damaged && let Ok(root) = files.newest_root() {
            (root.origin, root.index.map(|index| index.incarnation))
        } else {
            return Ok(());
        };
        if origin.as_deref() == Some(files.name()) {
            return Ok(());
        }
        files.check_exact_name()?;
        let Some(origin) = origin else { return Ok(()) };
        let (store, name, original) = (&files.store.location, files.name(), files.of(&origin)?);
        let diverged =
            |message, hint| Err(Error::new(Code::Diverged, message).with("database", name).hint(hint));
        let (log, damage) = Log::read_intact(original.clone())?;
        if log.incarnation() == incarnation {
            return diverged(
                format!("{store}: {LOGS}/{name} is a copy of the log of database '{origin}'"),
                "move it out of the store; 'annals --store LOCATION fork' copies a database".to_owned(),
            );
        }
        let is_renamed = match (damage, accepts_rename) {
            (Some(_), _) => accepts_rename && original.list_all()?.is_empty(),
            (None, true) => true,
            (None, false) => {
                catalog::undeleted(&original.records()?).all(|it| Some(it.incarnation) != incarnation)
            }
        };
        if is_renamed {
            return Ok(());
        }
        diverged(
            format!(
                "{store}: {LOGS}/{name} may be a copy of the log of database '{origin}', which is missing or damaged"
            ),
            format!(
                "put {LOGS}/{origin} back and move the copy out of the store; if the directory was renamed, run \
                 'annals --store STORE gc --delete-unowned', which keeps the database as '{name}'"
            ),
        )
    }
}

impl LogFiles {
    /// Rejects a new name that differs from an existing one only in case.
    pub(super) fn check_distinct_name(&self) -> Result<()> {
        let names = self.backend().folders(LOGS)?;
        match names.iter().find(|other| other.eq_ignore_ascii_case(self.name())) {
            Some(other) if !names.contains(self.name()) => {
                let message = format!("the name '{}' differs only in case from '{other}'", self.name());
                Err(Error::new(Code::DbName, message).with("database", self.name()).hint(format!(
                    "use another name: the store has {LOGS}/{other}, even if that database is deleted, and some \
                     file systems ignore case"
                )))
            }
            _ => Ok(()),
        }
    }

    /// Rejects a name under which the file system has found the log of another.
    fn check_exact_name(&self) -> Result<()> {
        if self.store.policy.is_remote {
            return Ok(());
        }
        for variant in [self.name().to_ascii_lowercase(), self.name().to_ascii_uppercase()] {
            if variant != self.name() && self.backend().contains(&format!("{LOGS}/{variant}"))? {
                return self.check_distinct_name();
            }
        }
        Ok(())
    }

    /// The other names that have the database `incarnation`, whose recorded name here is `origin`.
    pub(super) fn twins(&self, incarnation: Incarnation, origin: Option<&str>) -> Result<Vec<Twin>> {
        let mut twins = Vec::new();
        if origin == Some(self.name()) {
            return Ok(twins);
        }
        let known = || self.store.incarnations.lock().unwrap_or_else(PoisonError::into_inner);
        let records = catalog::read(self.backend())?;
        let recorded = catalog::undeleted(&records).filter(|record| record.incarnation == incarnation);
        let recorded: Vec<String> = recorded.map(|record| record.name.clone()).collect();
        let mut names = self.backend().folders(LOGS)?;
        names.extend(recorded.iter().cloned());
        for name in names {
            let is_unrelated = known().get(&name).is_some_and(|other| *other != incarnation);
            if name == self.name() || !is_name(&name) || is_unrelated {
                continue;
            }
            let files = self.of(&name)?;
            let (index, held) = files.contents()?;
            let index = index.filter(|index| index.incarnation == incarnation);
            let is_absent = held.is_none() && recorded.contains(&name) && files.list_all()?.is_empty();
            if index.is_some() || held == Some(incarnation) || is_absent {
                twins.push(Twin { files, index, is_absent });
            } else {
                known().extend(held.map(|held| (name, held)));
            }
        }
        Ok(twins)
    }

    /// The newest index of this log and its newest database, as far as they are readable.
    pub(super) fn contents(&self) -> Result<(Option<Index>, Option<Incarnation>)> {
        let index = match self.newest_root() {
            Err(error) if is_gone(&error) => None,
            root => root?.index,
        };
        let head = match Log::read_intact(self.clone()) {
            Err(error) if is_gone(&error) => None,
            read => read?.0.incarnation(),
        };
        let held = head.or(index.as_ref().map(|index| index.incarnation));
        Ok((index, held))
    }
}
