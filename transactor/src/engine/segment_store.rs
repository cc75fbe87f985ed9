//! The interface to a member's segment store: the I/O that [`Engine`](super::Engine) leaves out.

use std::time::Duration;

use annals_db::Incarnation;
use annals_edn::{Code, Error};
use annals_store::{Collected, Store};
use annals_transport::SegmentSource;
use bytes::Bytes;

use super::Restored;
use crate::machine::{RootHash, RootRef};

/// Stores, replicates and garbage-collects the segments and roots of one member.
///
/// The defaults are those of an engine that keeps no segments.
pub trait SegmentStore: Send + Sync {
    /// Sets the source of the segments that other nodes store. Called once, before any database is opened.
    fn set_remote_source(&self, source: SegmentSource) {
        let _ = source;
    }

    /// Whether each member has its own store, as opposed to one that all members share.
    fn is_local(&self) -> bool {
        false
    }

    /// The store, if other processes may use it too.
    fn shared(&self) -> Option<&Store> {
        None
    }

    /// The store, whether it is shared or not.
    fn backing_store(&self) -> Option<&Store> {
        None
    }

    /// Checks that the store is readable and writable. Blocks.
    ///
    /// # Errors
    /// The reason why it is not.
    fn check_health(&self) -> Result<(), Error> {
        Ok(())
    }

    /// Updates [`SegmentStore::is_absent`]. If a published root is missing, blocks to check that the store exists.
    fn update_presence(&self, root_missing: bool) {
        let _ = root_missing;
    }

    /// Whether the last check found no store at the configured location, for example because it is not mounted.
    fn is_absent(&self) -> bool {
        false
    }

    /// Whether the member was configured with a new store and has not copied all its indexes there yet. It is not
    /// ready until then, so that the other members do not leave the old store too early.
    fn is_migrating(&self) -> bool {
        false
    }

    /// Records that the store contains every index that the member reads. Blocks briefly.
    fn finish_migration(&self) {}

    /// Whether the store contains a segment.
    fn contains(&self, hash: &RootHash) -> bool {
        let _ = hash;
        false
    }

    /// Returns the stored bytes of a segment, if the store contains it. Blocks, also to enforce the rate limit for
    /// serving segments.
    ///
    /// # Errors
    /// `DATA_LOSS` if it is corrupt; storage errors, also if the store is unreachable.
    fn get(&self, hash: &RootHash) -> Result<Option<Bytes>, Error> {
        let _ = hash;
        Ok(None)
    }

    /// [`SegmentStore::get`] for each segment. The store may read them all at once.
    fn get_all<'a>(
        &'a self,
        hashes: &'a [RootHash],
    ) -> Box<dyn Iterator<Item = Result<Option<Bytes>, Error>> + 'a> {
        Box::new(hashes.iter().map(|hash| self.get(hash)))
    }

    /// Stores segments durably. Blocks.
    ///
    /// # Errors
    /// There is no store; storage errors.
    fn put(&self, segments: Vec<Bytes>) -> Result<(), Error> {
        let _ = segments;
        Err(no_store())
    }

    /// Like [`SegmentStore::put`], for the upload with this id, whose claims last for `lease`.
    fn put_uploaded(&self, id: u128, lease: Duration, segments: Vec<Bytes>) -> Result<(), Error> {
        let _ = (id, lease);
        self.put(segments)
    }

    /// Fetches the missing segments under `root` and stores them durably. With `thorough`, checks every segment.
    /// Blocks.
    ///
    /// # Errors
    /// No reachable node has a segment; storage errors.
    fn fetch_missing(&self, root: &RootHash, thorough: bool) -> Result<(), Error> {
        let _ = (root, thorough);
        Ok(())
    }

    /// Like a thorough [`SegmentStore::fetch_missing`], but does not reset [`SegmentStore::has_missing_segments`].
    fn repair(&self, root: &RootHash) -> Result<(), Error> {
        self.fetch_missing(root, true)
    }

    /// The number of threads over which the operations for many databases should be spread.
    fn concurrency(&self) -> usize {
        1
    }

    /// Announces calls of [`SegmentStore::fetch_missing`] for these roots, so that the store can do their work in one
    /// batch. Those calls report any error. Blocks.
    fn prepare_fetches(&self, roots: &[RootHash]) {
        let _ = roots;
    }

    /// Announces the adoption of published roots, each with its database and that one's name, so that the store can
    /// fetch and register them in one batch. The adoptions report any error. Blocks.
    fn prepare_adoptions(&self, roots: &[(Incarnation, &str, RootRef)]) {
        let _ = roots;
    }

    /// Whether a read did not find a segment that the store should contain. A thorough
    /// [`SegmentStore::fetch_missing`] repairs this.
    fn has_missing_segments(&self) -> bool {
        false
    }

    /// Registers a published root of the database `name`, for readers that have access to the store only. Blocks.
    ///
    /// # Errors
    /// Storage errors.
    fn register_root(&self, incarnation: Incarnation, root: &RootRef, name: &str) -> Result<(), Error> {
        let _ = (incarnation, root, name);
        Ok(())
    }

    /// Whether `root` is registered under its number. A root is registered only once it is complete. Blocks.
    ///
    /// # Errors
    /// Storage errors.
    fn is_registered(&self, incarnation: Incarnation, root: &RootRef) -> Result<bool, Error> {
        let _ = (incarnation, root);
        Ok(true)
    }

    /// Removes the name and the registered roots of a deleted database. Blocks.
    ///
    /// # Errors
    /// Storage errors.
    fn unregister_database(&self, incarnation: Incarnation) -> Result<(), Error> {
        let _ = incarnation;
        Ok(())
    }

    /// Writes the first root of a new database from an existing root whose segments the cluster has. Blocks.
    ///
    /// # Errors
    /// A segment is missing, or `root` is not a root.
    fn restore_root(&self, incarnation: Incarnation, root: &RootHash) -> Result<Restored, Error> {
        let _ = (incarnation, root);
        Err(no_store())
    }

    /// Checks that the cluster has all segments of the `root` of a bulk load. Returns `None` unless it follows `base`.
    /// Blocks.
    fn loaded_root(
        &self,
        incarnation: Incarnation,
        base: &RootRef,
        root: &RootHash,
    ) -> Result<Option<Restored>, Error> {
        let _ = (incarnation, base, root);
        Err(no_store())
    }

    /// Unpins roots that are no longer live, so that their segments can be collected.
    fn release_roots(&self, roots: &[RootHash]) {
        let _ = roots;
    }

    /// Deletes the segments that are older than `min_age` and unreachable from `roots`, or only counts them in a dry
    /// run. Returns `None` if there is no store, or if it cannot be collected at the moment. Blocks.
    ///
    /// # Errors
    /// Storage errors.
    fn collect_garbage(
        &self,
        roots: &[RootHash],
        min_age: Duration,
        dry_run: bool,
    ) -> Result<Option<Collected>, Error> {
        let _ = (roots, min_age, dry_run);
        Ok(None)
    }

    /// Like [`SegmentStore::collect_garbage`], but keeps what an unreadable root might reference instead of failing.
    /// `owners` has the database of each root, as far as it is known.
    fn collect_around_damage(
        &self,
        roots: &[RootHash],
        owners: &[(RootRef, Incarnation)],
        min_age: Duration,
        dry_run: bool,
    ) -> Result<Option<Collected>, Error> {
        let _ = owners;
        self.collect_garbage(roots, min_age, dry_run)
    }
}

fn no_store() -> Error {
    Error::new(Code::Unsupported, "this engine has no segment store")
}
