//! Compatibility with engines that were written before [`SegmentStore`] existed.
//!
//! Such an engine overrides the hidden store methods of [`Engine`], whose defaults delegate to
//! [`Engine::segment_store`]. The transactor reaches the store through these methods, and so supports both kinds.

use std::sync::Arc;
use std::time::Duration;

use annals_db::Incarnation;
use annals_edn::Error;
use annals_store::{Collected, Store};
use annals_transport::SegmentSource;
use bytes::Bytes;

use super::{Engine, Restored, SegmentStore};
use crate::machine::{RootHash, RootRef};

/// Returns a shared handle to the segment store of `engine`.
pub(crate) fn store_of<E: Engine>(engine: &Arc<E>) -> Arc<dyn SegmentStore> {
    Arc::new(StoreAdapter(Arc::clone(engine)))
}

struct StoreAdapter<E>(Arc<E>);

impl<E: Engine> SegmentStore for StoreAdapter<E> {
    fn set_remote_source(&self, source: SegmentSource) {
        self.0.meet(source);
    }

    fn is_local(&self) -> bool {
        self.0.keeps_own()
    }

    fn shared(&self) -> Option<&Store> {
        self.0.segment_store().shared()
    }

    fn backing_store(&self) -> Option<&Store> {
        self.0.segment_store().backing_store()
    }

    fn check_health(&self) -> Result<(), Error> {
        self.0.check_store()
    }

    fn update_presence(&self, root_missing: bool) {
        self.0.look_for_store(root_missing);
    }

    fn is_absent(&self) -> bool {
        self.0.lacks_store()
    }

    fn is_migrating(&self) -> bool {
        self.0.is_moving()
    }

    fn finish_migration(&self) {
        self.0.settle();
    }

    fn contains(&self, hash: &RootHash) -> bool {
        self.0.has_segment(hash)
    }

    fn get(&self, hash: &RootHash) -> Result<Option<Bytes>, Error> {
        self.0.segment(hash)
    }

    fn get_all<'a>(
        &'a self,
        hashes: &'a [RootHash],
    ) -> Box<dyn Iterator<Item = Result<Option<Bytes>, Error>> + 'a> {
        match self.0.segment_store().concurrency() {
            1 => Box::new(hashes.iter().map(|hash| self.get(hash))),
            _ => self.0.segment_store().get_all(hashes),
        }
    }

    fn put(&self, segments: Vec<Bytes>) -> Result<(), Error> {
        self.0.keep(segments)
    }

    fn put_uploaded(&self, id: u128, lease: Duration, segments: Vec<Bytes>) -> Result<(), Error> {
        match self.backing_store() {
            Some(_) => self.0.segment_store().put_uploaded(id, lease, segments),
            None => self.put(segments),
        }
    }

    fn fetch_missing(&self, root: &RootHash, thorough: bool) -> Result<(), Error> {
        self.0.hold(root, thorough)
    }

    fn repair(&self, root: &RootHash) -> Result<(), Error> {
        self.0.segment_store().repair(root)
    }

    fn concurrency(&self) -> usize {
        self.0.segment_store().concurrency()
    }

    fn prepare_fetches(&self, roots: &[RootHash]) {
        self.0.segment_store().prepare_fetches(roots);
    }

    fn prepare_adoptions(&self, roots: &[(Incarnation, &str, RootRef)]) {
        self.0.segment_store().prepare_adoptions(roots);
    }

    fn has_missing_segments(&self) -> bool {
        self.0.is_lacking()
    }

    fn register_root(&self, incarnation: Incarnation, root: &RootRef, name: &str) -> Result<(), Error> {
        self.0.name(incarnation, root, name)
    }

    fn is_registered(&self, incarnation: Incarnation, root: &RootRef) -> Result<bool, Error> {
        self.0.is_named(incarnation, root)
    }

    fn unregister_database(&self, incarnation: Incarnation) -> Result<(), Error> {
        self.0.unname(incarnation)
    }

    fn restore_root(&self, incarnation: Incarnation, root: &RootHash) -> Result<Restored, Error> {
        self.0.restore(incarnation, root)
    }

    fn loaded_root(
        &self,
        incarnation: Incarnation,
        base: &RootRef,
        root: &RootHash,
    ) -> Result<Option<Restored>, Error> {
        self.0.segment_store().loaded_root(incarnation, base, root)
    }

    fn release_roots(&self, roots: &[RootHash]) {
        self.0.release(roots);
    }

    fn collect_garbage(
        &self,
        roots: &[RootHash],
        min_age: Duration,
        dry_run: bool,
    ) -> Result<Option<Collected>, Error> {
        self.0.collect(roots, min_age, dry_run)
    }

    fn collect_around_damage(
        &self,
        roots: &[RootHash],
        owners: &[(RootRef, Incarnation)],
        min_age: Duration,
        dry_run: bool,
    ) -> Result<Option<Collected>, Error> {
        self.0.segment_store().collect_around_damage(roots, owners, min_age, dry_run)
    }
}

#[cfg(test)]
mod tests {
    use annals_db::Options;
    use annals_wire::v1;

    use super::*;
    use crate::engine::db::DbEngine;
    use crate::engine::{Decision, Known, Receipt, Request};

    /// An engine in the style of earlier releases, which overrides a store method of `Engine`.
    struct OldEngine;

    impl Engine for OldEngine {
        type Value = ();

        fn empty(&self, _: Incarnation, _: Options) {}

        fn open(&self, _: Incarnation, _: Options, _: &RootRef) -> Result<(), Error> {
            unreachable!()
        }

        fn apply(&self, _: &(), _: &Bytes) -> Result<(), Error> {
            unreachable!()
        }

        fn evaluate(&self, _: &(), _: &Request, _: i64) -> Result<Decision<()>, Error> {
            unreachable!()
        }

        fn find(&self, _: &(), _: u128) -> Result<Option<Known>, Error> {
            unreachable!()
        }

        fn report(&self, _: &(), _: &Receipt, _: bool) -> Result<v1::TransactionReport, Error> {
            unreachable!()
        }

        fn segment(&self, name: &RootHash) -> Result<Option<Bytes>, Error> {
            Ok(Some(Bytes::copy_from_slice(name)))
        }
    }

    #[test]
    fn store_methods_that_an_engine_overrides_are_still_called() {
        let store = store_of(&Arc::new(OldEngine));
        assert_eq!(store.get(&[7; 32]).unwrap().unwrap(), [7; 32][..]);
        assert!(!store.is_local(), "the other methods keep their defaults");
    }

    #[test]
    fn the_old_store_methods_reach_the_segment_store() {
        let (dir, mut engine) = (tempfile::tempdir().unwrap(), DbEngine::default());
        assert!(!engine.keeps_own());
        engine.store = Some(Store::own(dir.path(), Arc::new(|_: &[_]| Ok(Vec::new()))).unwrap());
        assert!(engine.keeps_own());
        assert!(store_of(&Arc::new(engine)).is_local());
    }
}
