//! Tests of the levels of client ids.

use std::fs;
use std::path::{Path, PathBuf};

use super::contents::Contents;
use super::*;
use crate::SimulatedRemote;
use crate::datoms::split_mix::split_mix;
use crate::layout;

const LEAVES: NodeLimits = NodeLimits { rows: 32, weight: 4096, children: 64 };
const LEVELS: LevelPolicy = LevelPolicy { free: 0, amplification: 4 };

/// The sink of a cluster that has an earlier version.
struct Earlier<'a>(PortSink<'a>);

impl SegmentSink for Earlier<'_> {
    fn put(&mut self, hash: Hash, stored: &[u8]) -> Result<()> {
        self.0.put(hash, stored)
    }
}

fn random_id(t: u64) -> u128 {
    u128::from(split_mix(t)) << 64 | u128::from(t)
}

/// Runs a job after each of `batches` of empty transactions. Returns the last root, and the segments written.
fn history(batches: &[u64], id: fn(u64) -> u128, is_current: bool, port: &Arc<MemoryPort>) -> (Base, usize) {
    let (mut db, mut lineage) = (Db::empty(INCARNATION, Options::default()), Lineage::default());
    let mut sink = Earlier(PortSink::new(port));
    for batch in batches {
        for t in db.basis().0 + 1..=db.basis().0 + batch {
            db = commit_at(&db, if t == 1 { SCHEMA } else { "[]" }, 5, Some(id(t)));
            lineage = lineage.next(&db.log(T(t), T(t + 1), 1).unwrap()[0].encode());
        }
        let sink: &mut dyn SegmentSink = if is_current { &mut sink.0 } else { &mut sink };
        let job = Build { incarnation: INCARNATION, raft_index: db.basis().0 };
        db = open(build_within(LEAVES, LEVELS, &db, job, lineage, sink).unwrap(), port.clone()).unwrap();
    }
    (db.base().unwrap().clone(), sink.0.segments)
}

fn format_version(base: &Base, port: &MemoryPort) -> u8 {
    port.all().into_iter().find(|(hash, _)| *hash == base.hash).unwrap().1[4]
}

#[track_caller]
fn assert_all_found(base: &Base) {
    for t in 1..=base.t().0 {
        assert_eq!(base.t_of_client_id(random_id(t)).unwrap(), Some(T(t)));
    }
    assert_eq!(base.t_of_client_id(random_id(0)).unwrap(), None);
}

#[test]
fn random_ids_form_levels_that_one_round_trip_searches() {
    let (port, batches) = (Arc::new(MemoryPort::default()), [vec![1_500], vec![32; 30]].concat());
    let (base, some) = history(&batches, random_id, true, &port);
    let (single, all) = history(&batches, random_id, false, &port);
    assert!(2 * some < all, "{some} segments with levels, {all} without");
    assert!((2..=4).contains(&base.ids().len()) && single.ids().len() == 1);
    assert_eq!((format_version(&base, &port), format_version(&single, &port)), (4, 1));
    let digest = |base: &Base| Contents::ClientIds.digest(&Db::open(base.clone())).unwrap();
    assert_eq!(digest(&base), digest(&single));

    // A copy has only the reachable segments.
    let (copy, reachable) = (MemoryPort::default(), base.reachable().unwrap());
    port.all().iter().filter(|(hash, _)| reachable.contains(hash)).for_each(|(hash, it)| copy.put(*hash, it));
    let remote = SimulatedRemote::new(&copy, 4);
    let cold = Base::open(base.hash, remote.clone()).unwrap();
    remote.take_counts();
    assert_eq!(cold.t_of_client_id(random_id(0)).unwrap(), None);
    assert_eq!(remote.take_counts(), (1, base.ids().len()));
    assert_all_found(&cold);
    let names = base.root.names();
    assert!(base.root.id_trees().flatten().all(|top| names.contains(&(top.hash, top.height))));
}

#[test]
fn ascending_ids_stay_in_one_tree() {
    let port = Arc::default();
    let (base, _) = history(&[1_000, 32, 32, 32], u128::from, true, &port);
    assert_eq!((base.ids().len(), format_version(&base, &port)), (1, 1));
}

fn freeze(directory: &Path) {
    let port = Arc::new(MemoryPort::default());
    let (base, _) = history(&[150, 20, 2], random_id, true, &port);
    let write = |name: &str, bytes: &[u8]| {
        let file = directory.join(name);
        fs::create_dir_all(file.parent().unwrap()).and_then(|()| fs::write(&file, bytes)).unwrap();
    };
    let reachable = base.reachable().unwrap();
    for (hash, stored) in port.all().iter().filter(|(hash, _)| reachable.contains(hash)) {
        write(&layout::segment(hash), stored);
    }
    write("format", layout::FORMAT.as_bytes());
    write(&layout::name(INCARNATION), b"orders");
    write(&layout::root(INCARNATION, 1), base.hash.to_hex().as_bytes());
}

#[test]
fn frozen_levels_of_ids_are_searched_and_extended() {
    if let Some(directory) = std::env::var_os("ANNALS_FREEZE") {
        freeze(Path::new(&directory));
    }
    let store = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../tests/compatibility/id-levels");
    let files = |directory: PathBuf| fs::read_dir(directory).unwrap().map(|file| file.unwrap().path());
    let port = Arc::new(MemoryPort::default());
    for stored in files(store.join("seg")).flat_map(files).map(|file| fs::read(file).unwrap()) {
        port.put(Hash::of(&stored), &stored);
    }
    let root = fs::read_to_string(store.join(layout::root(INCARNATION, 1))).unwrap();
    let db = open(Hash::from_hex(&root).unwrap(), port.clone()).unwrap();
    assert_eq!((db.basis(), db.base().unwrap().ids().len()), (T(172), 3));
    assert_all_found(db.base().unwrap());
    let (db, _) = indexed(&commit_at(&db, "[]", 5, Some(random_id(173))), NodeLimits::FORMAT, &port);
    assert_all_found(db.base().unwrap());
}
