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
pub(super) struct StorePlace {
    file: PathBuf,
    url: String,
    /// what the file says; none before all was there for the first time
    noted: Mutex<Option<String>>,
    /// the group has published something, and there is no store where it should be
    pub(super) is_absent: AtomicBool,
}

impl StorePlace {
    /// Of the member with this data directory, whose configuration names the store `url`.
    pub(super) fn of(dir: &Path, url: Option<&str>) -> StorePlace {
        let file = dir.join(FILE);
        let noted = Mutex::new(fs::read_to_string(&file).ok());
        StorePlace { file, url: url.unwrap_or(OWN).to_owned(), noted, is_absent: false.into() }
    }

    pub(super) fn is_moving(&self) -> bool {
        let noted = self.noted.lock().unwrap_or_else(PoisonError::into_inner);
        noted.as_ref().is_some_and(|noted| *noted != self.url)
    }

    /// All that this member reads is in the store.
    pub(super) fn settle(&self) {
        let mut noted = self.noted.lock().unwrap_or_else(PoisonError::into_inner);
        if self.url.is_empty() || noted.as_ref() == Some(&self.url) {
            return;
        }
        if let Err(error) = fs::write(&self.file, &self.url) {
            tracing::warn!(%error, file = %self.file.display(), "the store in use cannot be noted");
        }
        *noted = Some(self.url.clone());
    }
}
