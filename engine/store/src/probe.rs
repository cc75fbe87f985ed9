//! Checks whether a store is usable, for the readiness of the process that depends on it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::Result;
use crate::backend;
use crate::cache::CachedPort;
use crate::disk::CachedFiles;
use crate::store::Store;

/// Repeated checks of one store.
pub struct Probe {
    store: Store,
    /// The store's URL or directory, for messages.
    location: String,
    /// Whether the process writes to the store.
    writes: bool,
    /// The store has existed or must exist, so its absence no longer means that nothing has been written yet.
    expected: AtomicBool,
    /// The last attempt to write succeeded. A bucket bills test writes and may keep their versions, so it gets one
    /// only at startup and after a failure.
    writable: AtomicBool,
}

impl Probe {
    /// The time between two checks.
    pub const INTERVAL: Duration = Duration::from_secs(2);

    /// For a process that only reads `store`.
    #[must_use]
    pub fn reading(store: Store, location: &str) -> Probe {
        let (expected, writable) = (AtomicBool::new(false), AtomicBool::new(false));
        Probe { store, location: location.to_owned(), writes: false, expected, writable }
    }

    /// For a process that also writes to `store`.
    #[must_use]
    pub fn writing(store: Store, location: &str) -> Probe {
        Probe { writes: true, ..Probe::reading(store, location) }
    }

    /// Records that the cluster has published an index, so the store must exist.
    pub fn expect_store(&self) {
        self.expected.store(true, Ordering::Relaxed);
    }

    /// Makes the next check test a write. Call it when a write has failed.
    pub fn retest_writes(&self) {
        self.writable.store(false, Ordering::Relaxed);
    }

    /// Checks the store once. Blocks. A store that has not been created yet is usable.
    ///
    /// # Errors
    /// Why the store is unusable: it has disappeared, or it cannot be read or written.
    pub fn check(&self) -> Result<()> {
        check_disk_cache(&self.store.port)?;
        // The file below may be in the page cache, unlike a segment. In a shared store, a segment may hang for every
        // member, and each would hand over to the next.
        if self.store.is_own() || !self.writes {
            self.store.port.check_backend()?;
        }
        if self.store.is_there()? {
            self.expected.store(true, Ordering::Relaxed);
        } else if self.expected.load(Ordering::Relaxed) && !self.store.is_own() {
            return Err(backend::out_of_reach(&self.location));
        }
        if self.writes && !(self.store.backend.is_afar() && self.writable.load(Ordering::Relaxed)) {
            self.store.backend.check_writable()?;
            self.writable.store(true, Ordering::Relaxed);
        }
        Ok(())
    }
}

/// Checks the disk cache of `port`, if it has one.
///
/// # Errors
/// `STORAGE` while an operation on it hangs.
pub fn check_disk_cache(port: &CachedPort) -> Result<()> {
    port.disk().map_or(Ok(()), |disk| disk.watchdog.check("the disk cache"))
}

/// A test of whether the disk cache of `port` can be written, if it has one. The test blocks. Reads continue while it
/// fails, so it should not affect readiness.
pub fn disk_cache_test(port: Arc<CachedPort>) -> Option<impl Fn() -> Result<()> + Send + Sync + 'static> {
    port.disk()?;
    Some(move || port.disk().map_or(Ok(()), CachedFiles::check_writable))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use annals_edn::Code;

    use super::*;
    use crate::{Hash, url_of};

    #[test]
    fn asking_a_new_store_for_a_segment_does_not_prevent_its_creation() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&url_of(&dir.path().join("new"))).unwrap();
        let hash = Hash::of(b"segment");
        assert!(!store.has(&hash) && store.stored(&hash).unwrap().is_none());
        store.keep([b"segment"]).unwrap();
        assert!(store.has(&hash));
    }

    #[test]
    fn a_store_is_unusable_while_it_is_unmounted_or_unreadable() {
        let dir = tempfile::tempdir().unwrap();
        let (path, away) = (dir.path().join("store"), dir.path().join("away"));
        let store = Store::open(&url_of(&path)).unwrap();
        let probe = Probe::writing(store.clone(), "here");
        probe.check().unwrap();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0, "a check leaves nothing behind");
        let misconfigured = Probe::reading(store.clone(), "here");
        misconfigured.expect_store();
        assert_eq!(misconfigured.check().unwrap_err().code(), Code::SegmentUnavailable);
        store.keep([b"segment"]).unwrap();
        probe.check().unwrap();

        fs::rename(&path, &away).unwrap();
        assert_eq!(probe.check().unwrap_err().code(), Code::SegmentUnavailable);
        fs::write(&path, "a file").unwrap();
        assert_eq!(probe.check().unwrap_err().code(), Code::Storage);
        fs::remove_file(&path).unwrap();
        fs::rename(&away, &path).unwrap();
        probe.check().unwrap();
    }
}
