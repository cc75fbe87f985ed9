//! Corrupt and missing segments: how they differ from a failure of the store, and what a process remembers about them.
//!
//! A segment is *lost* if every source has responded without an intact copy. It is *damage* already if the store has
//! none, and another source has not responded. Both concern only the databases that refer to the segment. See
//! docs/design/storage.md#damaged-databases.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use annals_db::Incarnation;
use annals_db::layout::is_lost;
use annals_db::segment::Hash;
use annals_edn::{Code, Error};

/// The error detail with a segment that cannot be read, but may exist.
pub(crate) const UNAVAILABLE_SEGMENT: &str = "unavailable_segment";
/// Beyond this number, the suspects are forgotten. The next failed read finds each again.
const MAX_SUSPECTS: usize = 100_000;
/// The maximum number of databases that a note names.
const MAX_NOTED_NAMES: usize = 10;

/// The segments that the backend has failed to return intact.
#[derive(Default)]
pub(crate) struct Suspects {
    /// For each, whether a thorough fill has failed to replace it, and so has identified its database.
    segments: Mutex<HashMap<Hash, bool>>,
    /// A thorough fill of all roots is due.
    pub(crate) needs_check: AtomicBool,
    /// The other sources read the same store, so they have at most a cached copy.
    pub(crate) is_store_shared: AtomicBool,
}

impl Suspects {
    /// Records a failed read. Further reads of a segment that could not be replaced cause no further checks.
    pub(crate) fn add(&self, hash: Hash, error: &Error) {
        let mut segments = self.with_room();
        // A member that catches up misses many segments.
        if error.code() != Code::SegmentUnavailable && !segments.contains_key(&hash) {
            tracing::warn!(segment = %hash, %error, "a stored segment cannot be read");
        }
        if !*segments.entry(hash).or_default() {
            self.needs_check.store(true, Ordering::Relaxed);
        }
    }

    /// Records that a thorough fill could not replace a segment.
    pub(crate) fn confirm(&self, hash: Hash) {
        self.with_room().insert(hash, true);
    }

    pub(crate) fn remove(&self, hash: &Hash) {
        self.lock().remove(hash);
    }

    pub(crate) fn contains(&self, hash: &Hash) -> bool {
        self.lock().contains_key(hash)
    }

    pub(crate) fn is_store_shared(&self) -> bool {
        self.is_store_shared.load(Ordering::Relaxed)
    }

    /// The error for a segment if the backend has failed with `local`, and the other sources with `remote`.
    pub(crate) fn unresolved(&self, hash: &Hash, local: &Error, remote: Error) -> Error {
        // A missing segment may still be in the store that the cluster is leaving.
        if self.is_store_shared() && is_loss(local) && local.code() != Code::SegmentUnavailable {
            return local.clone();
        }
        match is_damage(local) && remote.code() == Code::SegmentUnavailable {
            true => remote.with(UNAVAILABLE_SEGMENT, hash),
            false => remote,
        }
    }

    fn with_room(&self) -> MutexGuard<'_, HashMap<Hash, bool>> {
        let mut segments = self.lock();
        if segments.len() >= MAX_SUSPECTS {
            segments.clear();
        }
        segments
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Hash, bool>> {
        self.segments.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether a segment is corrupt, unreadable or missing in every source.
#[must_use]
pub fn is_loss(error: &Error) -> bool {
    is_lost(error) || (error.code() == Code::Storage && error.detail("segment").is_some())
}

/// Whether an error concerns one segment, and not a store as a whole.
#[must_use]
pub fn is_damage(error: &Error) -> bool {
    is_loss(error) || error.detail(UNAVAILABLE_SEGMENT).is_some()
}

/// The error for a segment that the store does not have, and that has not been requested from other members.
#[must_use]
pub fn unavailable(hash: &Hash) -> Error {
    Error::new(Code::SegmentUnavailable, "the store has no intact copy").with(UNAVAILABLE_SEGMENT, hash)
}

/// The error for the callers of the database `name`, if `cause` is damage to its latest root.
#[must_use]
pub fn damage_error(name: &str, cause: &Error) -> Error {
    if !is_damage(cause) || cause.detail("database").is_some() {
        return cause.clone();
    }
    let why = cause.message();
    let error = match (cause.detail(UNAVAILABLE_SEGMENT), cause.detail("segment")) {
        (Some(segment), _) => {
            Error::new(cause.code(), format!("segment {segment} of database '{name}' is unavailable: {why}"))
                .hint(cause.hint_text().unwrap_or("start the members that are down; one may have a copy"))
                .with(UNAVAILABLE_SEGMENT, segment)
        }
        (None, Some(segment)) => {
            Error::new(Code::DataLoss, format!("database '{name}' has lost segment {segment}: {why}"))
                .hint("put the file back, or restore or delete the database; see docs/backup.md")
                .with("segment", segment)
        }
        (None, None) => Error::new(Code::DataLoss, format!("database '{name}' is corrupt: {why}")),
    };
    error.with("database", name)
}

/// The note for the health report of a process in which the databases with these `names` have lost data.
#[must_use]
pub fn data_loss_note(mut names: Vec<String>) -> Option<String> {
    names.sort_unstable();
    let more = names.split_off(names.len().min(MAX_NOTED_NAMES)).len();
    let list = Vec::from_iter(names.iter().map(|name| format!("'{name}'"))).join(", ");
    match (names.len(), more) {
        (0, _) => None,
        (1, _) => Some(format!("database {list} has a corrupt or missing segment")),
        (_, 0) => Some(format!("databases {list} have corrupt or missing segments")),
        _ => Some(format!("databases {list} and {more} more have corrupt or missing segments")),
    }
}

/// Marks the incarnation of a database that is created empty, and so refers only to segments that it has written. The
/// last 32 bits, which are random in a UUID, become a checksum of the others.
#[must_use]
pub fn self_contained(incarnation: Incarnation) -> Incarnation {
    let mut bytes = incarnation.to_bytes();
    let checksum = Hash::of(&bytes[..12]);
    bytes[12..].copy_from_slice(&checksum.0[..4]);
    Incarnation::from_bytes(bytes)
}

/// Whether an incarnation has the mark of [`self_contained`].
#[must_use]
pub fn is_self_contained(incarnation: Incarnation) -> bool {
    self_contained(incarnation) == incarnation
}

#[cfg(test)]
mod tests;
