//! Finds the copies that a file synchronization service makes when two hosts have written the same file.
//!
//! Every service keeps the name and adds to it, as in `NAME (conflicted copy DATE)`, `NAME.sync-conflict-DATE-ID`,
//! `NAME 2` and `NAME-HOST`, and does the same to directories. So a conflict copy is a file whose path contains the name
//! of one of the store's files, without being one.

use std::time::SystemTime;

use annals_edn::{Code, Error};

use crate::standalone::catalog::{CATALOG, Record};
use crate::standalone::log_files::{DIGITS, ENTRIES, LOGS, PRIORITY, RETIRED, ROOTS, is_name, number};
use crate::standalone::start::Start;
use crate::standalone::{FORMAT_FILE, Standalone};
use crate::{Result, backend};

const SEGMENTS: &str = "seg";

impl Standalone {
    /// An error for each copy of a log entry or a root, which may hold transactions that no other file has.
    pub(in crate::standalone) fn conflict_copies(&self) -> Result<Vec<Error>> {
        let error = |file: &String| {
            let message = format!("{}: {file} is a conflict copy of a file of a log", self.0.location);
            Error::new(Code::Diverged, message).hint(
                "it may have transactions that were committed on another host; stop synchronizing the store, keep a \
                 copy of all of it, and move this file out",
            )
        };
        Ok(self.foreign_files(LOGS)?.iter().filter(|file| has_number(file)).map(error).collect())
    }

    /// A warning for each copy of another file.
    pub(super) fn harmless_conflict_copies(&self) -> Result<Vec<String>> {
        let mut files = self.0.backend.top_level()?;
        files.retain(|file| file.starts_with(FORMAT_FILE) && file != FORMAT_FILE);
        files.extend(self.foreign_files(LOGS)?.into_iter().filter(|file| file.contains(PRIORITY)));
        for folder in [SEGMENTS, CATALOG, RETIRED] {
            let has_id =
                |file: &String| file.split(|c: char| !c.is_ascii_hexdigit()).any(|id| id.len() >= DIGITS);
            files.extend(self.foreign_files(folder)?.into_iter().filter(has_id));
        }
        let warning =
            |file| format!("{file} is a conflict copy; a store must not be in a synchronized directory");
        Ok(files.into_iter().map(warning).collect())
    }

    /// The files that the store has not written, in one of its directories and in the copies of that directory.
    fn foreign_files(&self, folder: &str) -> Result<Vec<String>> {
        let backend = &self.0.backend;
        let mut folders = backend.top_level()?;
        folders.retain(|other| other.starts_with(folder) && other.ends_with('/'));
        folders.iter_mut().for_each(|other| other.truncate(other.len() - 1));
        folders.extend(folders.iter().all(|other| other != folder).then(|| folder.to_owned()));
        let mut files = Vec::new();
        for folder in folders {
            files.extend(backend.names(&folder)?.into_iter().map(|name| format!("{folder}/{name}")));
        }
        // macOS stores the attributes of a file in `._NAME` on some file systems.
        files.retain(|file| !is_own(file) && !file.contains("/._"));
        files.sort();
        Ok(files)
    }
}

fn is_own(file: &str) -> bool {
    match file.split('/').collect::<Vec<_>>()[..] {
        [LOGS, name, ENTRIES | ROOTS, last] | [RETIRED, name, last] => {
            is_name(name) && number(last).is_some()
        }
        [LOGS, name, PRIORITY] => is_name(name),
        [CATALOG, name, last] if Start::parse(last).is_some() => is_name(name),
        [CATALOG, ..] => file
            .split_once('/')
            .is_some_and(|(_, rest)| Record::parse(rest, SystemTime::UNIX_EPOCH).is_some()),
        _ => backend::segment_hash(file).is_some(),
    }
}

fn has_number(file: &str) -> bool {
    let name = file.rsplit('/').next().unwrap_or(file);
    name.split(|c: char| !c.is_ascii_digit()).any(|digits| digits.len() == DIGITS)
}
