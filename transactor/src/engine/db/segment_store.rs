//! [`SegmentStore`] for [`DbEngine`], on top of [`Store`].

use std::sync::atomic::Ordering;
use std::time::Duration;

use annals_db::segment::{Base, Build, Hash, Root};
use annals_db::{Incarnation, Lineage};
use annals_edn::{Code, Error};
use annals_store::{Collected, Probe, Store};
use annals_transport::SegmentSource;
use bytes::Bytes;

use super::DbEngine;
use crate::engine::{Restored, SegmentStore};
use crate::machine::{RootHash, RootRef};

impl SegmentStore for DbEngine {
    fn set_remote_source(&self, source: SegmentSource) {
        // A second call refers to the same nodes, so it is ignored.
        let _ = self.others.set(source);
    }

    fn is_local(&self) -> bool {
        self.store.as_ref().is_some_and(Store::is_own)
    }

    fn shared(&self) -> Option<&Store> {
        self.store.as_ref().filter(|store| !store.is_own())
    }

    fn backing_store(&self) -> Option<&Store> {
        self.store.as_ref()
    }

    fn check_health(&self) -> Result<(), Error> {
        self.probe.as_ref().map_or(Ok(()), Probe::check)
    }

    fn update_presence(&self, root_missing: bool) {
        let is_absent = |store: &Store| !store.is_own() && matches!(store.is_there(), Ok(false));
        self.marker
            .is_absent
            .store(root_missing && self.store.as_ref().is_some_and(is_absent), Ordering::Relaxed);
    }

    fn is_absent(&self) -> bool {
        self.marker.is_absent.load(Ordering::Relaxed)
    }

    fn is_migrating(&self) -> bool {
        self.marker.is_migrating()
    }

    fn finish_migration(&self) {
        self.marker.finish_migration();
    }

    fn contains(&self, hash: &RootHash) -> bool {
        self.store.as_ref().is_some_and(|store| store.has(&Hash(*hash)))
    }

    fn get(&self, hash: &RootHash) -> Result<Option<Bytes>, Error> {
        self.get_all(std::slice::from_ref(hash)).next().unwrap_or(Ok(None))
    }

    fn get_all<'a>(
        &'a self,
        hashes: &'a [RootHash],
    ) -> Box<dyn Iterator<Item = Result<Option<Bytes>, Error>> + 'a> {
        if self.concurrency() == 1 && hashes.len() > 1 {
            // Nothing is gained by reading ahead of a caller that may stop early.
            return Box::new(hashes.iter().map(|hash| self.get(hash)));
        }
        let read = match self.store() {
            Ok(store) => annals_store::serve_all(store, &Vec::from_iter(hashes.iter().copied().map(Hash))),
            Err(error) => vec![Err(error); hashes.len()],
        };
        Box::new(read.into_iter().inspect(|read| {
            self.rate_limiter.wait(read.iter().flatten().map(Bytes::len).sum());
        }))
    }

    fn put(&self, segments: Vec<Bytes>) -> Result<(), Error> {
        self.store()?.keep(segments).map_err(|error| self.write_failed(error))
    }

    fn put_uploaded(&self, id: u128, lease: Duration, segments: Vec<Bytes>) -> Result<(), Error> {
        annals_store::Upload { id, lease }
            .keep(self.store()?, segments)
            .map_err(|error| self.write_failed(error))
    }

    fn fetch_missing(&self, root: &RootHash, thorough: bool) -> Result<(), Error> {
        self.store()?.fill(Hash(*root), thorough)
    }

    fn repair(&self, root: &RootHash) -> Result<(), Error> {
        annals_store::repair(self.store()?, Hash(*root))
    }

    fn concurrency(&self) -> usize {
        self.store.as_ref().map_or(1, Store::concurrency)
    }

    fn prepare_fetches(&self, roots: &[RootHash]) {
        // A shared store already has them.
        if let Some(store) = self.store.as_ref().filter(|store| store.is_own() && roots.len() > 1) {
            drop(store.fill_all(&Vec::from_iter(roots.iter().copied().map(Hash)), false));
        }
    }

    fn prepare_adoptions(&self, roots: &[(Incarnation, &str, RootRef)]) {
        // In a bucket, a batch saves no request.
        let Some(store) = self.store.as_ref().filter(|store| store.concurrency() == 1 && roots.len() > 1)
        else {
            return;
        };
        let named: Vec<_> =
            roots.iter().map(|(id, name, root)| (*id, *name, root.number, Hash(root.hash))).collect();
        let filled = store.fill_all(&Vec::from_iter(named.iter().map(|(.., hash)| *hash)), false);
        drop(filled.and_then(|()| store.take_for_cluster()).and_then(|()| store.put_named_roots(&named)));
    }

    fn has_missing_segments(&self) -> bool {
        self.store.as_ref().is_some_and(Store::is_lacking)
    }

    /// Only published roots are registered under a number, and every member writes the same registration.
    fn register_root(&self, incarnation: Incarnation, root: &RootRef, name: &str) -> Result<(), Error> {
        let (store, hash) = (self.store()?, Hash(root.hash));
        store.take_for_cluster()?;
        let register = || store.put_named_root(incarnation, name, root.number, &hash);
        register_unless_taken(store, (incarnation, root.number), &hash, register)
    }

    fn is_registered(&self, incarnation: Incarnation, root: &RootRef) -> Result<bool, Error> {
        match self.store()?.root(incarnation, root.number) {
            Err(error) if error.code() == Code::DataLoss => Ok(false),
            registered => Ok(registered? == Some(Hash(root.hash))),
        }
    }

    fn unregister_database(&self, incarnation: Incarnation) -> Result<(), Error> {
        self.named().remove(&incarnation);
        self.store()?.unname(incarnation)
    }

    fn restore_root(&self, incarnation: Incarnation, root: &RootHash) -> Result<Restored, Error> {
        let (store, root) = (self.store()?, Hash(*root));
        // Only the copy is published, and nothing would release a claim on any other root.
        annals_store::with_complete_root(store, root, || {
            let (hash, said) = store.put_root_of(Build { incarnation, raft_index: 0 }, root)?;
            store.open_root(incarnation, hash)?;
            Ok(restored(1, hash, &said))
        })
    }

    fn loaded_root(
        &self,
        incarnation: Incarnation,
        base: &RootRef,
        root: &RootHash,
    ) -> Result<Option<Restored>, Error> {
        let (store, root) = (self.store()?, Hash(*root));
        annals_store::with_complete_root(store, root, || {
            let loaded = Base::open(root, store.port())?;
            // With the build number of an earlier base, its claim would be released too soon.
            let is_timely =
                annals_store::last_possible_base(store, root).is_some_and(|(_, t)| t >= base.covers_t);
            if loaded.incarnation() != incarnation
                || loaded.root.previous != Some(Hash(base.hash))
                || !is_timely
            {
                return Ok(None);
            }
            store.claim(root);
            Ok(Some(restored(base.number + 1, root, &loaded.root)))
        })
    }

    fn release_roots(&self, roots: &[RootHash]) {
        if let Some(store) = &self.store {
            store.release(&roots.iter().map(|root| Hash(*root)).collect::<Vec<_>>());
        }
    }

    fn collect_garbage(
        &self,
        roots: &[RootHash],
        min_age: Duration,
        dry_run: bool,
    ) -> Result<Option<Collected>, Error> {
        let roots: Vec<Hash> = roots.iter().copied().map(Hash).collect();
        self.store()?.collect(&roots, min_age, dry_run)
    }

    fn collect_around_damage(
        &self,
        roots: &[RootHash],
        owners: &[(RootRef, Incarnation)],
        min_age: Duration,
        dry_run: bool,
    ) -> Result<Option<Collected>, Error> {
        let roots: Vec<Hash> = roots.iter().copied().map(Hash).collect();
        let owners = owners.iter().map(|(root, owner)| (Hash(root.hash), *owner)).collect();
        annals_store::collect_around_damage(self.store()?, &roots, owners, min_age, dry_run)
    }
}

/// Registers a root, unless a copy of the cluster has taken its number in a shared store. That must not keep the root
/// from being adopted, and `indexing::ownership` reports it.
pub(super) fn register_unless_taken(
    store: &Store,
    file: (Incarnation, u64),
    root: &Hash,
    register: impl Fn() -> Result<(), Error>,
) -> Result<(), Error> {
    match annals_store::register_root(store, file, root, register) {
        Err(error) if error.code() == Code::Diverged && !store.is_own() => Ok(()),
        registered => registered,
    }
}

fn restored(number: u64, hash: Hash, root: &Root) -> Restored {
    Restored {
        root: RootRef { number, hash: hash.0, covers_t: root.t.0, lineage: Lineage(root.lineage) },
        options: root.options,
        next_counter: root.next_counter,
        last_instant: root.last_instant,
    }
}
