//! The names of the files of one log, and the requests that list and read them.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use annals_db::segment::{Base, SegmentPort};
use annals_edn::{Code, Error};
use bytes::Bytes;

use super::Shared;
use super::format::{Index, RootFile};
use crate::backend::remote::is_remote;
use crate::backend::shared::{SharedBackend, Tagged};
use crate::{Result, cache};

pub(super) const LOGS: &str = "logs";
/// Sorts before [`ROOTS`], so a listing that misses a collected entry includes the root that covers it.
pub(super) const ENTRIES: &str = "entries";
pub(super) const ROOTS: &str = "roots";
pub(super) const PRIORITY: &str = "priority";
pub(super) const RETIRED: &str = "retired";
/// Numbers in file names are padded to this width, so that listings are in numeric order.
pub(super) const DIGITS: usize = 20;
const MAX_NAME_BYTES: usize = 128;

/// The files of the log of one database name.
#[derive(Clone)]
pub(super) struct LogFiles {
    pub(super) store: Arc<Shared>,
    name: String,
}

/// The numbers of the files of a log.
#[derive(Clone, Debug, Default)]
pub(super) struct Listing {
    /// `None` if only the roots were listed
    pub(super) entries: Option<BTreeSet<u64>>,
    pub(super) roots: BTreeSet<u64>,
    /// whether a writer has requested priority; always false in a directory
    pub(super) has_priority: bool,
    /// the entries up to this position were not listed
    pub(super) after: u64,
    /// the entity tags of the files, by their full names
    tags: HashMap<String, String>,
}

impl LogFiles {
    pub(super) fn new(store: Arc<Shared>, name: &str) -> Result<LogFiles> {
        if !is_name(name) {
            let shown: String = name.chars().take(MAX_NAME_BYTES).collect();
            return Err(Error::new(Code::DbName, format!("invalid database name {shown:?}"))
                .hint("use up to 128 letters, digits and hyphens")
                .with("database", shown));
        }
        Ok(LogFiles { store, name: name.to_owned() })
    }

    /// The files of another name in the same store.
    pub(super) fn of(&self, name: &str) -> Result<LogFiles> {
        LogFiles::new(self.store.clone(), name)
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn backend(&self) -> &dyn SharedBackend {
        &*self.store.backend
    }

    pub(super) fn entries_folder(&self) -> String {
        format!("{LOGS}/{}/{ENTRIES}", self.name)
    }

    pub(super) fn roots_folder(&self) -> String {
        format!("{LOGS}/{}/{ROOTS}", self.name)
    }

    pub(super) fn priority(&self) -> String {
        format!("{LOGS}/{}/{PRIORITY}", self.name)
    }

    pub(super) fn retired_folder(&self) -> String {
        format!("{RETIRED}/{}", self.name)
    }

    pub(super) fn entry(&self, position: u64) -> String {
        format!("{}/{position:0DIGITS$}", self.entries_folder())
    }

    pub(super) fn root(&self, number: u64) -> String {
        format!("{}/{number:0DIGITS$}", self.roots_folder())
    }

    pub(super) fn retired(&self, number: u64) -> String {
        format!("{}/{number:0DIGITS$}", self.retired_folder())
    }

    /// The number of the newest root, or 0 if there is none.
    pub(super) fn newest_root_number(&self) -> Result<u64> {
        Ok(self.list_after(u64::MAX)?.root())
    }

    /// Lists the roots, and also the entries after `position` if that costs no more.
    pub(super) fn list_after(&self, position: u64) -> Result<Listing> {
        if self.store.policy.is_remote {
            return self.list_entries_after(position);
        }
        Ok(Listing { roots: self.numbers(&self.roots_folder())?, ..Listing::default() })
    }

    /// Lists all entries and then the roots. In a bucket with versioning, that steps over every entry that was deleted.
    pub(super) fn list_all(&self) -> Result<Listing> {
        self.list_entries_after(0)
    }

    /// Lists the entries and then the roots. In a bucket, it skips the entries up to `position`.
    pub(super) fn list_entries_after(&self, position: u64) -> Result<Listing> {
        if !self.store.policy.is_remote {
            let entries = Some(self.entry_positions()?);
            return Ok(Listing { entries, roots: self.numbers(&self.roots_folder())?, ..Listing::default() });
        }
        let mut listing = Listing { entries: Some(BTreeSet::new()), after: position, ..Listing::default() };
        let folder = format!("{LOGS}/{}", self.name);
        for (file, tag) in self.backend().names_after(&folder, &format!("{ENTRIES}/{position:0DIGITS$}"))? {
            listing.add(&file);
            listing.tags.extend(tag.map(|tag| (format!("{folder}/{file}"), tag)));
        }
        Ok(listing)
    }

    pub(super) fn entry_positions(&self) -> Result<BTreeSet<u64>> {
        self.numbers(&self.entries_folder())
    }

    fn numbers(&self, folder: &str) -> Result<BTreeSet<u64>> {
        Ok(self.backend().names(folder)?.iter().filter_map(|name| number(name)).collect())
    }

    /// The entries at those of `positions` that have one.
    pub(super) fn read_entries(&self, positions: Vec<u64>) -> Result<BTreeMap<u64, Bytes>> {
        let names: Vec<String> = positions.iter().map(|position| self.entry(*position)).collect();
        let read = positions.into_iter().zip(self.backend().get(&names)?);
        Ok(read.filter_map(|(position, bytes)| Some((position, bytes?))).collect())
    }

    /// Fails with `DATA_LOSS` if the file is missing or corrupt.
    pub(super) fn read_root(&self, number: u64) -> Result<RootFile> {
        let file = self.root(number);
        let bytes = self.backend().get(std::slice::from_ref(&file))?.pop().flatten();
        let bytes = bytes.ok_or_else(|| self.lost(&file, "missing"))?;
        RootFile::decode(number, &bytes).ok_or_else(|| self.lost(&file, "corrupt"))
    }

    /// Reads and confirms the newest root, or returns the state before the first entry if there is none.
    pub(super) fn newest_root(&self) -> Result<RootFile> {
        let mut number = self.newest_root_number()?;
        while number > 0 {
            let (root, newest) = (self.read_root(number), self.newest_root_number()?);
            if newest == number {
                return root;
            }
            number = newest;
        }
        Ok(RootFile::default())
    }

    /// Opens an index in one round trip.
    pub(super) fn open(&self, index: &Index) -> Result<Base> {
        // Any error recurs when the segment is actually needed.
        let _preloaded = self.store.port.get(&[&[index.root], &index.preload[..]].concat());
        Ok(cache::open_root(self.store.port.clone(), index.incarnation, index.root)?.0)
    }

    /// The error for the newest index, if opening it failed with `error`. No retry can find a segment that it has lost.
    pub(super) fn unreadable_index(&self, error: Error) -> Error {
        if !is_gone(&error) {
            return error;
        }
        let message = format!("the index of database '{}' cannot be read: {}", self.name, error.message());
        Error::new(Code::DataLoss, message)
            .with("database", &self.name)
            .hint("rebuild it with 'annals --store LOCATION reindex DATABASE'")
    }

    /// The error for a file that the log needs.
    pub(super) fn lost(&self, file: &str, how: &str) -> Error {
        Error::new(Code::DataLoss, format!("{}: {file} is {how}", self.store.location))
            .with("database", &self.name)
            .hint(format!(
                "put it back, and exclude the store from lifecycle rules, or restore a backup under another name; to \
                 give the database up, stop all processes, delete {LOGS}/{}, and run 'annals --store STORE gc \
                 --delete-unowned'",
                self.name
            ))
    }
}

impl Listing {
    /// The content that was read from `file`, if the file was the same when it was listed.
    pub(super) fn unchanged(&self, file: &str, read: Option<Tagged<Bytes>>) -> Option<Bytes> {
        let (bytes, tag) = read?;
        (*self.tags.get(file)? == tag?).then_some(bytes)
    }

    pub(super) fn has_tag(&self, file: &str) -> bool {
        self.tags.contains_key(file)
    }

    fn add(&mut self, file: &str) {
        self.has_priority |= file == PRIORITY;
        match file.split_once('/').and_then(|(folder, name)| Some((folder, number(name)?))) {
            Some((ENTRIES, position)) => self.entries.get_or_insert_default().insert(position),
            Some((ROOTS, number)) => self.roots.insert(number),
            _ => false,
        };
    }

    /// The number of the newest root, or 0 if there is none.
    pub(super) fn root(&self) -> u64 {
        self.roots.last().copied().unwrap_or(0)
    }

    /// Whether the entries were listed, and there are neither entries nor roots.
    pub(super) fn is_empty(&self) -> bool {
        self.root() == 0 && self.last() == Some(0)
    }

    /// The position of the last entry, or 0 if there is none; `None` if the entries were not listed.
    pub(super) fn last(&self) -> Option<u64> {
        self.entries.as_ref().map(|entries| entries.last().copied().unwrap_or(0))
    }
}

/// Whether a file is missing or corrupt, as opposed to its backend being unavailable.
pub(super) fn is_gone(error: &Error) -> bool {
    matches!(error.code(), Code::DataLoss | Code::SegmentUnavailable) && !is_remote(error)
}

/// The number in the name of a file.
pub(super) fn number(name: &str) -> Option<u64> {
    let is_number = name.len() == DIGITS && name.bytes().all(|digit| digit.is_ascii_digit());
    name.parse().ok().filter(|_| is_number)
}

pub(super) fn is_name(name: &str) -> bool {
    (1..=MAX_NAME_BYTES).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}
