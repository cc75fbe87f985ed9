//! Tests of the levels of a root, and the writes that they save.

use super::*;

const LEAVES: NodeLimits = NodeLimits { rows: 64, weight: 4096, children: 16 };
const LEVELS: LevelPolicy = LevelPolicy { free: 0, amplification: 4 };
const ONE_LEVEL: LevelPolicy = LevelPolicy { free: u64::MAX, amplification: 1 };

/// The value upon its new root, and how many bytes the job wrote.
fn indexed(db: &Db, policy: LevelPolicy, port: &Arc<MemoryPort>) -> (Db, usize) {
    let build = Build { incarnation: INCARNATION, raft_index: db.basis().0 };
    let mut sink = PortSink::new(port);
    let root = build_within(LEAVES, policy, db, build, Lineage::default(), &mut sink).unwrap();
    let base = Base::open(root, port.clone()).unwrap();
    check(&base, LEAVES);
    (db.adopt(base).unwrap(), sink.bytes)
}

/// What rounds of changes make jobs write, and the most levels that a root had.
fn written(policy: LevelPolicy, change: impl Fn(&Db, u64) -> Db) -> (Db, usize, usize) {
    let port = Arc::default();
    let (mut db, _) = indexed(&many(&start(), 0, 20_000), policy, &port);
    let (mut bytes, mut levels) = (0, 0);
    for round in 0..60 {
        let (next, written) = indexed(&change(&db, round), policy, &port);
        (db, bytes) = (next, bytes + written);
        levels = levels.max(db.base().unwrap().levels.len());
    }
    (db, bytes, levels)
}

/// Another size for entities all over the database.
fn scattered(db: &Db, round: u64) -> Db {
    let a = db.schema().attribute_of(&Keyword::new("n/size")).unwrap().id;
    let facts = (0..100).flat_map(|i| {
        let e = (i * 199 + round * 7919) % 20_000;
        let held = db.values(EntityId::new(Partition::USER, 1000 + e), a).unwrap();
        let held = held.into_iter().map(move |(v, _)| (e, "size", v, false));
        held.chain([(e, "size", Value::Long((1000 + round * 100 + i) as i64), true)])
    });
    with(db, facts.collect())
}

#[test]
fn scattered_changes_are_gathered_before_they_go_into_the_base() {
    let (gathered, some, levels) = written(LEVELS, scattered);
    let (at_once, all, _) = written(ONE_LEVEL, scattered);
    assert!(some * 3 < all, "{some} bytes with levels, {all} without");
    assert!((2..=4).contains(&levels), "{levels} levels");
    for index in Index::ALL {
        let rows = |db: &Db| crate::tests::rows(&db.history(), &Range::all(index));
        assert_eq!(rows(&gathered), rows(&at_once));
    }
}

#[test]
fn changes_at_the_end_of_each_index_stay_in_one_level() {
    let (_, _, levels) = written(LEVELS, |db, round| {
        let facts = (0..100).map(|i| (20_000 + round * 100 + i, "size", Value::Long(i as i64), true));
        with(db, facts.collect())
    });
    assert_eq!(levels, 1);
}
