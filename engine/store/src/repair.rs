//! What a member of a cluster does about damage in its store: it serves intact copies only, and rewrites bad files.

use annals_db::Incarnation;
use annals_db::segment::Hash;
use annals_edn::Code;
use bytes::Bytes;

use crate::Result;
use crate::backend;
use crate::damage::is_damage;
use crate::store::Store;

/// The stored bytes of a segment, from the store or else from a cache; `None` if neither has it.
///
/// # Errors
/// The segment is corrupt or unreadable. The store has failed, so that it is unknown whether it has the segment.
pub(crate) fn serve(store: &Store, hash: &Hash) -> Result<Option<Bytes>> {
    if store.is_absent_for(hash)? {
        let is_unmounted = !store.is_own() && store.has_known_databases();
        return if is_unmounted { Err(backend::out_of_reach("the configured location")) } else { Ok(None) };
    }
    or_cached(store, hash, store.read_verified(hash))
}

/// What `serve` returns for each segment. The requests to a bucket are concurrent.
#[must_use]
pub fn serve_all(store: &Store, hashes: &[Hash]) -> Vec<Result<Option<Bytes>>> {
    if !store.backend.is_afar() {
        return hashes.iter().map(|hash| serve(store, hash)).collect();
    }
    let read = hashes.iter().zip(store.backend.read(hashes));
    read.map(|(hash, read)| or_cached(store, hash, store.checked(hash, read))).collect()
}

fn or_cached(store: &Store, hash: &Hash, read: Result<Bytes>) -> Result<Option<Bytes>> {
    let error = match read {
        Err(error) if is_damage(&error) => error,
        read => return read.map(Some),
    };
    let is_missing = error.code() == Code::SegmentUnavailable;
    // A member with its own store is routinely asked for segments that it has not fetched yet.
    if is_missing && !store.is_own() {
        store.port.suspects().add(*hash, &error);
    }
    match store.port.cached_bytes(hash) {
        None if !is_missing => Err(error),
        cached => Ok(cached),
    }
}

/// Like a thorough [`Store::fill`], but [`Store::is_lacking`] continues to report what other roots may be missing.
///
/// # Errors
/// As [`Store::fill`].
pub fn repair(store: &Store, root: Hash) -> Result<()> {
    let _bringing = store.claims.bring();
    store.complete(&[root], true)
}

/// Calls `register`, which records `root` under its `number`. If the file of that number is corrupt, it is rewritten.
///
/// # Errors
/// Those of `register`; `DIVERGED` only if the number refers to another root that exists, or during a store conflict.
pub fn register_root(
    store: &Store,
    (incarnation, number): (Incarnation, u64),
    root: &Hash,
    register: impl Fn() -> Result<()>,
) -> Result<()> {
    let error = match register() {
        Err(error) if matches!(error.code(), Code::DataLoss | Code::Diverged) => error,
        registered => return registered,
    };
    match store.root(incarnation, number) {
        Ok(Some(other)) if store.backend.have(&[other])? == [true] => return Err(error),
        Err(error) if error.code() != Code::DataLoss => return Err(error),
        _ => {}
    }
    store.check_no_conflict()?;
    store.backend.replace_text(&backend::root(incarnation, number), &root.to_hex())?;
    register()
}
