//! What a job fetches from a remote store, in how many round trips, and what it writes.

use super::excisions::with_word;
use super::*;
use crate::SimulatedRemote;
use crate::tests::attribute;

const LEAVES: NodeLimits = NodeLimits { rows: 64, weight: 4096, children: 64 };
const NEW_LEVEL: LevelPolicy = LevelPolicy { free: 0, amplification: 0 };
const LEVELS: LevelPolicy = LevelPolicy { free: 0, amplification: 4 };
const ONE_LEVEL: LevelPolicy = LevelPolicy { free: u64::MAX, amplification: 1 };
/// Far fewer segments than a job needs.
const CACHE: usize = 4;

/// An indexed database, and its segments.
struct Stored {
    db: Db,
    port: Arc<MemoryPort>,
}

#[derive(Debug)]
struct Cost {
    trips: usize,
    fetched: usize,
    written: usize,
}

impl Stored {
    fn new(entities: u64) -> Stored {
        let port = Arc::default();
        Stored { db: indexed(&many(&start(), 0, entities), LEAVES, &port).0, port }
    }

    /// Indexes the transactions of `change` with a cold cache. A warm one must give the same root.
    fn job(&mut self, policy: LevelPolicy, change: impl Fn(&Db) -> Db) -> Cost {
        let (warm, remote) = (change(&self.db), SimulatedRemote::new(&self.port, CACHE));
        let bodies = warm.with_excised().log(T(self.db.basis().0 + 1), T(u64::MAX), usize::MAX).unwrap();
        let cold = open(self.db.base().unwrap().hash, remote.clone()).unwrap();
        let cold = bodies.iter().fold(cold, |db, body| db.apply(body).unwrap());
        let job = Build { incarnation: INCARNATION, raft_index: warm.basis().0 };
        let mut sink = PortSink::new(&self.port);
        remote.take_counts();
        let root = build_within(LEAVES, policy, &cold, job, Lineage::default(), &mut sink).unwrap();
        let ((trips, fetched), written) = (remote.take_counts(), sink.segments);
        assert_eq!(build_within(LEAVES, policy, &warm, job, Lineage::default(), &mut sink).unwrap(), root);
        self.db = open(root, self.port.clone()).unwrap();
        check(self.db.base().unwrap(), LEAVES);
        Cost { trips, fetched, written }
    }

    fn levels(&self) -> usize {
        self.db.base().unwrap().levels.len()
    }
}

impl Cost {
    #[track_caller]
    fn assert_overlapped(&self, steps: usize, fetched: std::ops::Range<usize>) {
        assert!(fetched.contains(&self.fetched) && self.trips <= steps + self.fetched / 32, "{self:?}");
    }
}

fn entity(e: u64) -> EntityId {
    EntityId::new(Partition::USER, 1000 + e)
}

/// Gives `entities` another size.
fn resized(db: &Db, entities: impl Iterator<Item = u64>) -> Db {
    let (a, size) = (attribute(db, "n/size"), Value::Long(1000 + db.basis().0 as i64));
    let facts = entities.flat_map(|e| {
        let held = db.values(entity(e), a).unwrap().into_iter().map(move |(v, _)| (e, "size", v, false));
        held.chain([(e, "size", size.clone(), true)])
    });
    with(db, facts.collect())
}

#[test]
fn the_same_change_costs_the_same_in_a_larger_database() {
    for (policy, leaves) in [(ONE_LEVEL, 20), (NEW_LEVEL, 10)] {
        for entities in [2_000, 12_000] {
            let spread = || (0..10).map(|n| 100 + n * entities / 10);
            let cost = Stored::new(entities).job(policy, |db| resized(db, spread()));
            // The lookups, then all merges together. No leaf is fetched twice.
            cost.assert_overlapped(2, leaves..leaves + 8);
            assert!(cost.written <= 4 * leaves, "{cost:?}");
        }
    }
}

#[test]
fn a_new_level_looks_up_only_retractions_and_in_the_denser_index() {
    let links =
        |db: &Db| with(db, (0..3_000).map(|e| (e, "link", Value::Ref(entity(e + 1)), true)).collect());
    Stored::new(3_000).job(NEW_LEVEL, links).assert_overlapped(1, 0..3);
    // AEVT has 47 leaves of sizes, and EAVT three times as many.
    Stored::new(3_000).job(NEW_LEVEL, |db| resized(db, (0..3_000).step_by(10))).assert_overlapped(2, 47..52);
}

#[test]
fn a_merge_of_levels_fetches_the_leaves_that_they_touch_together() {
    for (stride, fetched) in [(7, 700..1_100), (150, 150..250)] {
        let mut stored = Stored::new(10_000);
        stored.job(NEW_LEVEL, |db| resized(db, (0..10_000).step_by(stride)));
        stored.job(NEW_LEVEL, |db| resized(db, (3..10_000).step_by(stride)));
        stored.job(ONE_LEVEL, |db| resized(db, 5..6)).assert_overlapped(6, fetched);
        assert_eq!(stored.levels(), 1);
    }
}

#[test]
fn one_update_does_not_merge_a_scattered_level_into_the_base() {
    let mut stored = Stored::new(6_000);
    stored.job(LEVELS, |db| resized(db, (0..6_000).step_by(20)));
    let cost = stored.job(LEVELS, |db| resized(db, 5..6));
    assert!(cost.written < 20 && stored.levels() > 1, "{cost:?}");
}

#[test]
fn an_attribute_enters_and_leaves_avet_with_overlapped_fetches() {
    let mut stored = Stored::new(10_000);
    let indexes = |value| move |db: &Db| commit(db, &format!("[[:db/add :n/size :db/index {value}]]"));
    stored.job(LEVELS, indexes(true)).assert_overlapped(4, 150..180);
    stored.job(LEVELS, indexes(false)).assert_overlapped(4, 150..180);
}

/// Appends `count` transactions that each fill a leaf of the log.
fn padded(db: &Db, count: u64) -> Db {
    (0..count).fold(db.clone(), |db, _| {
        let last = db.log(db.basis(), T(u64::MAX), 1).unwrap().remove(0);
        let (t, tempids) = (T(last.t.0 + 1), vec![("x".repeat(140_000).into(), entity(0))]);
        db.apply(&Arc::new(TxBody { t, client_id: None, tempids, datoms: Vec::new(), ..(*last).clone() }))
            .unwrap()
    })
}

#[test]
fn an_excision_reads_the_log_ahead_and_rewrites_only_its_own_leaves_in_each_level() {
    let mut stored = Stored::new(6_000);
    let renamed = |from: &'static str, to: &'static str| {
        move |db: &Db| {
            let db = with(db, vec![(4_020, "name", text(from), false), (4_020, "name", text(to), true)]);
            resized(&db, (0..6_000).step_by(20))
        }
    };
    stored.job(NEW_LEVEL, |db| padded(db, 100));
    stored.job(NEW_LEVEL, renamed("name 004020", "name 1 secret"));
    stored.job(NEW_LEVEL, renamed("name 1 secret", "name 2 secret"));
    let cost = stored.job(NEW_LEVEL, |db| {
        let db = resized(db, 4_020..4_021);
        commit(&db, &format!("[{{:db/excise {}}}]", entity(4_020)))
    });
    // The log, and the names and sizes, because their greatest values are excised.
    cost.assert_overlapped(6, 300..350);
    assert!(cost.written < 80 && stored.levels() == 4, "{cost:?}");
    let base = stored.db.base().unwrap();
    for word in ["secret", "name 004020"] {
        assert_eq!(with_word(base, &stored.port, word), []);
    }
    for name in ["n/name", "n/size", "n/link"] {
        assert_eq!(base.stats.attribute(attribute(&stored.db, name)).unwrap().datoms, 5_999, "{name}");
    }
}

#[test]
fn a_rebuild_a_replay_and_a_digest_read_ahead() {
    let mut stored = Stored::new(3_000);
    stored.job(LEVELS, |db| padded(db, 100));
    let remote = SimulatedRemote::new(&stored.port, CACHE);
    let cold = open(stored.db.base().unwrap().hash, remote.clone()).unwrap();
    let cost = || {
        let (trips, fetched) = remote.take_counts();
        Cost { trips, fetched, written: 0 }
    };
    let replay = replay::Replay::of(&cold).unwrap();
    cost();
    (1..=cold.basis().0).for_each(|t| assert_eq!(replay.log(T(t), T(u64::MAX), 1).unwrap().len(), 1));
    cost().assert_overlapped(1, 100..110);
    contents::Contents::Current(Index::Avet).digest(&cold).unwrap();
    cost().assert_overlapped(4, 90..320);
    let rebuild = rebuild::Rebuild { build: cold.base().unwrap().build, novelty_bytes: usize::MAX };
    let port: Arc<dyn SegmentPort> = remote.clone();
    // It stops at its first segment.
    assert!(rebuild.run(cold.base().unwrap().hash, &port, &mut Full(0)).is_err());
    cost().assert_overlapped(3, 95..110);
}
