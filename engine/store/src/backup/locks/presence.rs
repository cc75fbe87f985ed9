//! Detects that a prune on the same host has been killed, so that a restarted backup need not wait for its lock to expire.
//!
//! A prune holds an advisory lock on the backup's directory, which the kernel releases when the process ends. The name of
//! the lock file identifies the kernel and the mounted directory, and only a process that has the same ones relies on the
//! advisory lock. It is not used on a network file system, where a deletion can still be in flight after the process has
//! ended, and where clones of a virtual machine would have the same scope without sharing their locks.

use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Random for each boot of a Linux kernel, and the same in all its containers.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// The open directory of a backup.
pub(super) struct Presence {
    directory: File,
    /// Identifies the processes that see each other's advisory locks on it.
    pub(super) scope: u32,
}

impl Presence {
    /// `None` if the scope of an advisory lock is unknown.
    pub(super) fn open(path: &Path) -> Option<Presence> {
        let (boot, directory) = (fs::read(BOOT_ID).ok()?, File::open(path).ok()?);
        let (metadata, mut hasher) = (directory.metadata().ok()?, DefaultHasher::new());
        (boot, metadata.dev(), metadata.ino()).hash(&mut hasher);
        Some(Presence { directory, scope: hasher.finish() as u32 })
    }

    /// Shows that a prune is running, until the result is dropped.
    pub(super) fn announce(self) -> Option<Presence> {
        self.directory.try_lock_shared().is_ok().then_some(self)
    }

    /// Whether no prune in this scope is running.
    pub(super) fn is_vacant(&self) -> bool {
        self.directory.try_lock().is_ok()
    }
}

impl Drop for Presence {
    fn drop(&mut self) {
        // Closing is not enough while a child process that is starting has a copy of the descriptor.
        let _ = self.directory.unlock();
    }
}
