//! Which store a member had when all that it reads was there. One that is given another is not ready before that is so
//! again: otherwise the last member on the old store could leave it while nobody else has what lies there.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Mutex, PoisonError};

/// The file in a data directory that names the store.
const FILE: &str = "store-in-use";
/// What stands there for a store of the member's own.
const OWN: &str = "own";

/// Where nothing is kept no store is ever changed.
#[derive(Default)]
pub(super) struct StoreMarker {
    file: PathBuf,
    url: String,
    /// what the file says; none before all was there for the first time
    recorded: Mutex<Option<String>>,
    /// the group has published something, and there is no store where it should be
    pub(super) is_absent: AtomicBool,
}

impl StoreMarker {
    /// Of the member with this data directory, whose configuration names the store `url`.
    pub(super) fn of(dir: &Path, url: Option<&str>) -> StoreMarker {
        let file = dir.join(FILE);
        let recorded = Mutex::new(fs::read_to_string(&file).ok());
        StoreMarker { file, url: url.unwrap_or(OWN).to_owned(), recorded, is_absent: false.into() }
    }

    pub(super) fn is_migrating(&self) -> bool {
        let recorded = self.recorded.lock().unwrap_or_else(PoisonError::into_inner);
        recorded.as_ref().is_some_and(|recorded| *recorded != self.url)
    }

    /// All that this member reads is in the store.
    pub(super) fn finish_migration(&self) {
        let mut recorded = self.recorded.lock().unwrap_or_else(PoisonError::into_inner);
        if self.url.is_empty() || recorded.as_ref() == Some(&self.url) {
            return;
        }
        if let Err(error) = fs::write(&self.file, &self.url) {
            tracing::warn!(%error, file = %self.file.display(), "could not record the store in use");
        }
        *recorded = Some(self.url.clone());
    }
}
