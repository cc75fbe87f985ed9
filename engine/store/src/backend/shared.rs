//! The operations that let several processes write to one backend without a lock or a coordinator.

use std::collections::BTreeSet;
use std::time::SystemTime;

use annals_edn::Error;
use bytes::Bytes;

use super::Backend;
use crate::Result;

/// The log target of the warnings about a standalone store that its user should see by default.
pub const WARNINGS: &str = "annals::standalone";
/// The error detail that [`in_doubt`] sets.
const MAY_EXIST: &str = "may-exist";

/// The name or the content of a file, and its entity tag if the backend has one. Files with different contents have
/// different tags.
pub(crate) type Tagged<T> = (T, Option<String>);

/// The backend of a standalone store. Every call observes the writes that completed before it, and its methods do not
/// check the file `format`.
pub(crate) trait SharedBackend: Backend {
    /// The content of each file, or `None` if it does not exist.
    fn get(&self, names: &[String]) -> Result<Vec<Option<Bytes>>>;

    /// Like [`SharedBackend::get`], with tags.
    fn get_tagged(&self, names: &[String]) -> Result<Vec<Option<Tagged<Bytes>>>> {
        Ok(self.get(names)?.into_iter().map(|found| found.map(|bytes| (bytes, None))).collect())
    }

    /// Whether a file exists.
    fn contains(&self, name: &str) -> Result<bool> {
        Ok(self.get(&[name.to_owned()])?.pop().flatten().is_some())
    }

    /// False if it is known, without a listing, that no name in the directory of `file` sorts after it.
    fn may_have_after(&self, _file: &str) -> bool {
        true
    }

    /// Atomically creates a file unless it exists, and returns its content. If that equals `bytes`, the file is durable.
    /// If the file may have been created despite an error, or may still be, the error is [`in_doubt`].
    fn create_or_get(&self, name: &str, bytes: &Bytes) -> Result<Bytes>;

    /// Makes the files that other processes have created in a directory durable.
    fn sync(&self, _folder: &str) -> Result<()> {
        Ok(())
    }

    /// Like [`Backend::names`], with tags, and only for the names that sort after `after`.
    fn names_after(&self, folder: &str, after: &str) -> Result<Vec<Tagged<String>>> {
        let names = self.names(folder)?.into_iter().filter(|name| name.as_str() > after);
        Ok(names.map(|name| (name, None)).collect())
    }

    /// Like [`Backend::names`], but `None` if that takes more than one request.
    fn few_names(&self, folder: &str) -> Result<Option<Vec<String>>> {
        self.names(folder).map(Some)
    }

    /// The subdirectories of a directory, including every one that has some file throughout the call.
    fn folders(&self, folder: &str) -> Result<BTreeSet<String>> {
        Ok(self.names(folder)?.iter().filter_map(|name| Some(name.split_once('/')?.0.to_owned())).collect())
    }

    /// The relative names of the files in a directory, with the times at which they were written.
    fn write_times(&self, folder: &str) -> Result<Vec<(String, SystemTime)>>;

    /// A file or directory that shows that the location is in use, if there is one.
    fn occupant(&self) -> Result<Option<String>>;

    /// The files and subdirectories of a store in a directory, the latter with a trailing slash.
    fn top_level(&self) -> Result<Vec<String>> {
        Ok(Vec::new())
    }

    /// Whether anything but this crate can remove files.
    fn can_lose_files(&self) -> bool {
        true
    }

    /// Fails unless listings can fence writers.
    fn check_listings(&self) -> Result<()> {
        Ok(())
    }
}

/// Marks the error of a write that may have taken effect.
pub(crate) fn in_doubt(error: Error) -> Error {
    error.with(MAY_EXIST, true)
}

/// Whether an error is from [`in_doubt`].
pub(crate) fn is_in_doubt(error: &Error) -> bool {
    error.detail(MAY_EXIST).is_some()
}
