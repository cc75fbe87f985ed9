//! Records the last store that contained all the indexes of this member.
//!
//! A member that is configured with a different store is not ready until that store is complete. Otherwise, the last
//! member could leave the old store while it holds the only copy of some segments.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Mutex, PoisonError};

/// The file in a data directory that names the store.
const FILE: &str = "store-in-use";
/// The file's content for a store that is local to the member.
const OWN: &str = "own";

/// The default, for a member without a data directory, never migrates.
#[derive(Default)]
pub(super) struct StoreMarker {
    file: PathBuf,
    url: String,
    /// The file's content; `None` until a store has been complete once.
    recorded: Mutex<Option<String>>,
    /// The cluster has published a root, but the configured store does not exist.
    pub(super) is_absent: AtomicBool,
}

impl StoreMarker {
    /// Reads the marker in the data directory `dir` of a member that is configured with the store `url`.
    pub(super) fn of(dir: &Path, url: Option<&str>) -> StoreMarker {
        let file = dir.join(FILE);
        let recorded = Mutex::new(fs::read_to_string(&file).ok());
        StoreMarker { file, url: url.unwrap_or(OWN).to_owned(), recorded, is_absent: false.into() }
    }

    pub(super) fn is_migrating(&self) -> bool {
        let recorded = self.recorded.lock().unwrap_or_else(PoisonError::into_inner);
        recorded.as_ref().is_some_and(|recorded| *recorded != self.url)
    }

    /// Records that the configured store is complete.
    pub(super) fn finish_migration(&self) {
        let mut recorded = self.recorded.lock().unwrap_or_else(PoisonError::into_inner);
        if self.url.is_empty() || recorded.as_ref() == Some(&self.url) {
            return;
        }
        if let Err(error) = fs::write(&self.file, &self.url) {
            tracing::warn!(%error, file = %self.file.display(), "could not record which store is in use");
        }
        *recorded = Some(self.url.clone());
    }
}
