//! Checks that a log belongs to the name under which it was found.
//!
//! It may not, if a file system ignores case or if the directory of a log was copied. The entry that creates a database,
//! and its roots, therefore record its name: its *origin*. Logs of earlier releases have none, so a copy of one cannot be
//! told from the original. Such *twins* both open, and neither retires the segments of the other.

use std::sync::PoisonError;

use annals_db::Incarnation;
use annals_edn::{Code, Error};

use super::format::Index;
use super::log::Log;
use super::log_files::{LOGS, LogFiles, is_gone, is_name};
use crate::Result;

impl Log {
    /// Rejects the log of another name. `is_damaged` is true if only a part of it could be read.
    pub(super) fn check_identity(&self, is_damaged: bool) -> Result<()> {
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
        // Otherwise the directory was renamed.
        if Log::read_intact(files.of(&origin)?, None)?.0.incarnation() == incarnation {
            let (store, name) = (&files.store.location, files.name());
            let message = format!("{store}: {LOGS}/{name} is a copy of the log of database '{origin}'");
            return Err(Error::new(Code::Diverged, message)
                .with("database", name)
                .hint("move it out of the store; 'annals --store LOCATION fork' copies a database"));
        }
        Ok(())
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

    /// The newest indexes of the other logs that hold the database `incarnation`, whose recorded name here is `origin`.
    pub(super) fn twins(&self, incarnation: Incarnation, origin: Option<&str>) -> Result<Vec<Index>> {
        let mut twins = Vec::new();
        if origin == Some(self.name()) {
            return Ok(twins);
        }
        let known = || self.store.incarnations.lock().unwrap_or_else(PoisonError::into_inner);
        for name in self.backend().folders(LOGS)? {
            let is_unrelated = known().get(&name).is_some_and(|other| *other != incarnation);
            if name == self.name() || !is_name(&name) || is_unrelated {
                continue;
            }
            let index = match self.of(&name)?.newest_root() {
                Err(error) if is_gone(&error) => None,
                root => root?.index,
            };
            known().extend(index.as_ref().map(|index| (name, index.incarnation)));
            twins.extend(index.filter(|index| index.incarnation == incarnation));
        }
        Ok(twins)
    }
}
