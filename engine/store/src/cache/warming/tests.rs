//! Tests of what warming fetches.

use std::sync::RwLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use annals_db::segment::{Build, SegmentPort};
use annals_db::{Batch, Columns, Db, Incarnation, Keyword, Options, Range, ValueRef};
use annals_db::{in_series, to_the_end};

use super::*;
use crate::cache::fetcher::Source;
use crate::remote_segments::Name;
use crate::tests::{INCARNATION, SCHEMA, indexed, store, texts, with};
use crate::{Caches, DiskCache, open_root};

const TEXTS: usize = 10_000;

/// A store with the latest value of its database, from which ports fetch.
struct Cluster {
    directory: tempfile::TempDir,
    store: Store,
    db: Db,
    fetched: Arc<AtomicUsize>,
    /// fetches wait while this is locked
    gate: Arc<RwLock<()>>,
}

impl Cluster {
    fn new() -> Cluster {
        let ((directory, store), db) = (store(), with(&Db::empty(INCARNATION, Options::default()), SCHEMA));
        let mut cluster = Cluster { directory, store, db, fetched: Arc::default(), gate: Arc::default() };
        cluster.index(&texts(0, TEXTS));
        cluster
    }

    fn index(&mut self, forms: &str) {
        let db = with(&self.db, forms);
        let root = indexed(&self.store, &db, db.basis().0);
        self.db = Db::open(self.store.open_root(INCARNATION, root).unwrap().0);
    }

    /// Indexes a change in the leaf that [`read`] needs.
    fn change(&mut self) {
        self.index(&format!("[{{:n/text \"text 1 at {}\"}}]", self.db.basis().0));
    }

    fn port(&self, caches: &Caches) -> Arc<CachedPort> {
        let (store, fetched, gate) = (self.store.clone(), self.fetched.clone(), self.gate.clone());
        let others = move |names: &[Name]| {
            let _open = gate.read().unwrap();
            fetched.fetch_add(names.len(), Ordering::Relaxed);
            store.lend(names)
        };
        Arc::new(CachedPort::fetched(Arc::new(others), caches).unwrap())
    }

    fn open(&self, port: &Arc<CachedPort>) -> Base {
        open_root(port.clone(), INCARNATION, self.db.base().unwrap().hash).unwrap().0
    }

    fn fetches<T>(&self, work: impl FnOnce() -> T) -> usize {
        let before = self.fetched.load(Ordering::Relaxed);
        work();
        self.fetched.load(Ordering::Relaxed) - before
    }

    /// Changes the database, moves `base` to the new root, and returns the number of leaves that are carried over.
    fn advance(&mut self, port: &Arc<CachedPort>, base: &mut Base) -> usize {
        self.change();
        let old = std::mem::replace(base, self.open(port));
        carry_over(port, &old, base)
    }
}

fn read(base: &Base) {
    let db = Db::open(base.clone());
    let a = db.schema().attribute_of(&Keyword::new("n/text")).unwrap().id;
    db.lookup(a, &ValueRef::String("text 1")).unwrap().unwrap();
}

fn report(port: &Arc<CachedPort>) -> HotList {
    let warmer = Warmer::new(port.clone());
    assert!(warmer.sample().is_none(), "one sample is no evidence");
    let report = warmer.sample().unwrap_or_default();
    assert!(warmer.sample().is_none(), "nothing has changed");
    report
}

#[test]
fn a_leaf_is_carried_over_while_it_is_read_and_not_for_ever() {
    let mut cluster = Cluster::new();
    let port = cluster.port(&Caches::default());
    let mut base = cluster.open(&port);
    assert_eq!(cluster.fetches(|| read(&base)), 1);
    for _ in 0..5 {
        assert!(cluster.advance(&port, &mut base) > 0);
        assert_eq!(cluster.fetches(|| read(&base)), 0);
    }
    let current: HashSet<&Hash> = leaves_of(&base).collect();
    assert!(report(&port).0.iter().all(|leaf| current.contains(leaf)));
    let carried = [0; 6].map(|_| cluster.advance(&port, &mut base) > 0);
    assert_eq!(carried, [true, true, true, true, false, false]);
}

#[test]
fn lists_that_have_replaced_the_cache_fetch_no_more_for_a_while() {
    let cluster = Cluster::new();
    let [first, second] = [0; 2].map(|_| cluster.port(&Caches::default()));
    read(&cluster.open(&first));
    let (list, base, warmer) = (report(&first), cluster.open(&second), Warmer::new(second.clone()));
    warmer.add_turnover(1.5);
    assert_eq!(cluster.fetches(|| warmer.warm(&list, || vec![base.clone()])), 0);
    warmer.add_turnover(-1.0);
    assert_eq!(cluster.fetches(|| warmer.warm(&list, || vec![base.clone()])), 1);
}

#[test]
fn long_reads_and_background_work_make_nothing_hot() {
    let mut cluster = Cluster::new();
    let port = cluster.port(&Caches::default());
    let mut base = cluster.open(&port);
    let db = Db::open(base.clone());
    let range = Range::attr(db.schema().attribute_of(&Keyword::new("n/text")).unwrap().id);
    let scan = || {
        let mut scan = to_the_end(db.scan(&range, Columns::V));
        while scan.next(&mut Batch::new(None)).unwrap() {}
    };
    assert!(cluster.fetches(|| in_series(1 << 30, scan)) > 1);
    let background = Background::begin();
    assert_eq!(cluster.fetches(|| read(&base)), 1);
    drop(background);
    assert!(report(&port).is_empty());
    assert_eq!(cluster.advance(&port, &mut base), 0);
}

#[test]
fn a_list_warms_another_cache_but_only_with_leaves_of_its_roots() {
    let mut cluster = Cluster::new();
    let [first, second, third] = [0; 3].map(|_| cluster.port(&Caches::default()));
    read(&cluster.open(&first));
    let (list, base) = (HotList::decode(&report(&first).encode()), cluster.open(&second));
    assert_eq!(cluster.fetches(|| Warmer::new(second.clone()).warm(&list, || vec![base.clone()])), 1);
    assert_eq!(cluster.fetches(|| read(&base)), 0);
    assert_eq!(report(&second).0, list.0);

    cluster.change();
    let base = cluster.open(&third);
    assert_eq!(cluster.fetches(|| Warmer::new(third).warm(&list, || vec![base])), 0);
}

#[test]
fn a_restart_refills_the_memory_from_the_disk() {
    let cluster = Cluster::new();
    let disk = DiskCache { folder: cluster.directory.path().join("cache"), bytes: 1 << 30 };
    let caches = Caches { disk: Some(disk), ..Caches::default() };
    let port = cluster.port(&caches);
    read(&cluster.open(&port));
    let list = report(&port);
    let port = cluster.port(&caches);
    let (warmer, base) = (Warmer::new(port.clone()), cluster.open(&port));
    assert_eq!(cluster.fetches(|| warmer.warm(&warmer.saved(), || vec![base])), 0);
    assert!(!list.is_empty() && list.0.iter().all(|leaf| port.shelf.cache.contains(leaf)));
}

#[test]
fn warming_is_bounded_by_the_cache_and_in_time() {
    let cluster = Cluster::new();
    let all = HotList::of(leaves_of(cluster.db.base().unwrap()).copied());
    let weights = cluster.store.port.get(&all.0).unwrap().into_iter().map(|leaf| leaf.weight() as u64);
    let small = cluster.port(&Caches { memory_bytes: weights.sum::<u64>() / 4, ..Caches::default() });
    let base = cluster.open(&small);
    assert!((1..all.0.len()).contains(&cluster.fetches(|| Warmer::new(small).warm(&all, || vec![base]))));

    let port = cluster.port(&Caches::default());
    let (base, _hanging) = (cluster.open(&port), cluster.gate.write().unwrap());
    assert!(!Warmer::new(port).warm(&all, || vec![base]), "another step would not help");
}

#[test]
fn excised_data_leaves_the_disk_cache_also_if_another_database_wrote_it() {
    let mut cluster = Cluster::new();
    let folder = cluster.directory.path().join("cache");
    let disk = DiskCache { folder: folder.clone(), bytes: 1 << 30 };
    let caches = Caches { disk: Some(disk), memory_bytes: 1, ..Caches::default() };
    let port = cluster.port(&caches);
    let cached = |base: &Base| {
        Vec::from_iter(leaves_of(base).filter(|leaf| folder.join(leaf.to_hex()).exists()).copied())
    };
    let fetch = |leaves: &[Hash]| leaves.iter().for_each(|leaf| drop(port.shelf.fetch(leaf, false).unwrap()));

    let (restored, source) = (Incarnation(8), cluster.db.base().unwrap().hash);
    let (root, _) =
        cluster.store.put_root_of(Build { incarnation: restored, raft_index: 0 }, source).unwrap();
    let old = open_root(port.clone(), restored, root).unwrap().0;
    let all = Vec::from_iter(leaves_of(&old).copied());
    fetch(&all);
    cluster.db = Db::open(cluster.store.open_root(restored, root).unwrap().0);
    let excised = with(&cluster.db, "[{:db/excise [:n/text \"text 1\"]}]");
    let new = open_root(port.clone(), restored, indexed(&cluster.store, &excised, 2)).unwrap().0;
    let kept = Vec::from_iter(all.iter().copied().filter(|leaf| leaves_of(&new).any(|it| it == leaf)));
    assert!(cached(&old) == all && !kept.is_empty() && kept.len() < all.len());

    port.tidy(&new).unwrap();
    assert_eq!(cached(&old), kept);
    carry_over(&port, &old, &new);
    fetch(&all);
    assert_eq!(cached(&old), kept, "a read of the old root does not bring it back");

    let port = cluster.port(&caches);
    all.iter().for_each(|leaf| drop(port.shelf.fetch(leaf, false).unwrap()));
    port.tidy(&new).unwrap();
    assert_eq!(cached(&old), all, "a later load leaves the segments of other writers");
}
