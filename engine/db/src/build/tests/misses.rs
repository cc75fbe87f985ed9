//! Tests of what a point read loads and builds when its leaf is not cached.

use std::sync::Mutex;

use rustc_hash::FxHashMap;

use super::*;
use crate::build::writer::LOCAL_LEAF_BYTES;
use crate::datoms::split_mix;
use crate::segment::{Reads, envelope};

/// A local sink that checks the size of each leaf of a current tree.
struct LocalSink<'a>(&'a MemoryPort);

impl SegmentSink for LocalSink<'_> {
    fn put(&mut self, hash: Hash, stored: &[u8]) -> Result<()> {
        if let Segment::Leaf(leaf) = Segment::decode(&hash, stored)? {
            let bytes = envelope::open(&hash, stored)?.payload.len();
            assert!(bytes <= LOCAL_LEAF_BYTES || leaf.len() == 1 || leaf.is_history(), "{bytes}");
        }
        self.0.put(hash, stored);
        Ok(())
    }

    fn is_local(&self) -> bool {
        true
    }
}

#[test]
fn a_local_store_gets_the_same_rows_in_bounded_leaves() {
    let (ports, mut random) = ([Arc::new(MemoryPort::default()), Arc::default()], 54);
    let (mut local, mut usual) = (many(&start(), 10_000, 3000), many(&start(), 10_000, 3000));
    for round in 0..3 {
        let name = |e: u64| {
            let repeats = if e == 700 { 5000 } else { 1 + e as usize / 500 };
            (e * 3 + round, "name", text(split_mix::next(&mut random).to_string().repeat(repeats)), true)
        };
        let facts: Vec<_> = (0..2000).map(name).collect();
        usual = indexed(&with(&usual, facts.clone()), NodeLimits::FORMAT, &ports[0]).0;
        let job = Build { incarnation: INCARNATION, raft_index: round };
        let root = build(&with(&local, facts), job, Lineage::default(), &mut LocalSink(&ports[1])).unwrap();
        local = open(root, ports[1].clone()).unwrap();
        check(local.base().unwrap(), NodeLimits::FORMAT);
        for (local, usual) in trees(local.base().unwrap()).zip(trees(usual.base().unwrap())) {
            assert!(rows(local) == rows(usual));
            assert!(local.entries().len() <= 10 * usual.entries().len(), "{}", local.entries().len());
        }
    }
}

#[test]
fn the_value_of_a_queried_attribute_is_read_without_another_leaf() {
    let (db, _) = indexed(&many(&start(), 0, 100), NodeLimits::FORMAT, &Arc::default());
    let reads = Arc::new(Reads::default());
    let counted = db.counting(&reads).unwrap();
    let (e, a) =
        (EntityId::new(Partition::USER, 1042), db.schema().attribute_of(&Keyword::new("n/size")).unwrap().id);
    counted.probe_entities(a, &[e.0], false).unwrap();
    let before = reads.so_far();
    assert_eq!(counted.values(e, a).unwrap()[..], [(Value::Long(42), T(2))]);
    assert_eq!(reads.so_far(), before);
}

/// A port without a cache, which records the index of each leaf that it loads.
struct UncachedPort(FxHashMap<Hash, Arc<[u8]>>, Mutex<Vec<Index>>);

impl SegmentPort for UncachedPort {
    fn get(&self, hashes: &[Hash]) -> Result<Vec<Arc<Segment>>> {
        let load = |hash| {
            let segment = Segment::decode(hash, &self.0[hash])?;
            if let Segment::Leaf(leaf) = &segment {
                self.1.lock().unwrap().push(leaf.index());
            }
            Ok(Arc::new(segment))
        };
        hashes.iter().map(load).collect()
    }
}

#[test]
fn an_evicted_eavt_leaf_is_loaded_only_for_a_second_attribute() {
    let stored = Arc::default();
    let (cached, _) = indexed(&many(&start(), 0, 100), NodeLimits::FORMAT, &stored);
    let port = Arc::new(UncachedPort(stored.all().into_iter().collect(), Mutex::default()));
    let db = open(cached.base().unwrap().hash, port.clone()).unwrap();
    for (e, name) in [(1001, "n/size"), (1002, "n/size"), (1003, "n/link"), (1003, "n/name")] {
        let (e, a) =
            (EntityId::new(Partition::USER, e), db.schema().attribute_of(&Keyword::new(name)).unwrap().id);
        assert_eq!(db.values(e, a).unwrap(), cached.values(e, a).unwrap());
    }
    assert_eq!(*port.1.lock().unwrap(), [Index::Eavt, Index::Aevt, Index::Aevt, Index::Eavt]);
}

#[test]
fn a_leaf_indexes_its_keys_only_after_repeated_lookups() {
    let (db, _) = indexed(&many(&start(), 0, 2000), NodeLimits::FORMAT, &Arc::default());
    let leaf = db.base().unwrap().base_level().current(Index::Eavt).leaf(0).unwrap();
    let find = |e: u64| leaf.rows(&Range::entity(EntityId::new(Partition::USER, 1000 + e)));
    let (weight, searched) = (leaf.weight(), [0, 77, 1999, 2000].map(find));
    assert_eq!(leaf.weight(), weight);
    assert!((0..100).all(|e| find(e).len() == 3) && leaf.weight() > weight);
    assert_eq!([0, 77, 1999, 2000].map(find), searched);
}
