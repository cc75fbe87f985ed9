//! Indexes that are rebuilt from the log have the contents of those that index jobs wrote over time.

use std::sync::Arc;

use annals_edn::read_one;

use super::random::{PortSink, Walk};
use super::seeds;
use crate::build::contents::{Contents, Difference};
use crate::build::rebuild::{Rebuild, Rebuilt};
use crate::build::{build, open};
use crate::segment::{Build, MemoryPort, Segment, SegmentPort};
use crate::{Context, Db, Incarnation, Index, Limits, Lineage, NoFunctions, Options, T, Value, transact};

fn indexed(db: &Db, port: &Arc<MemoryPort>) -> Db {
    let job = Build { incarnation: db.incarnation(), raft_index: 1 << 50 };
    open(build(db, job, Lineage([7; 16]), &mut PortSink(port)).unwrap(), port.clone()).unwrap()
}

/// Rebuilds the indexes of `db` in a port that has no other leaves than those of the log.
fn rebuilt(db: &Db, port: &MemoryPort, novelty_bytes: usize) -> Rebuilt {
    let logs = Arc::new(MemoryPort::default());
    for (hash, stored) in port.all() {
        let segment = Segment::decode(&hash, &stored).unwrap();
        if matches!(segment, Segment::Root(..) | Segment::Inner(_) | Segment::LogLeaf(_)) {
            logs.put(hash, &stored);
        }
    }
    let build = Build { incarnation: db.incarnation(), raft_index: 1 << 60 };
    let port: Arc<dyn SegmentPort> = logs.clone();
    Rebuild { build, novelty_bytes }.run(db.base().unwrap().hash, &port, &mut PortSink(&logs)).unwrap()
}

fn after(db: &Db, forms: &str) -> Db {
    let (limits, client_id) = (Limits::default(), Some(db.basis().0.into()));
    let context = Context { now: 5, limits, functions: &NoFunctions, client_id, request_hash: 0 };
    db.apply(&transact(db, &read_one(forms).unwrap(), &context).unwrap()).unwrap()
}

fn counters(keep_history: bool, values: &[i64]) -> Db {
    let schema = "[{:db/ident :n :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]";
    let db = after(&Db::empty(Incarnation(1), Options { keep_history, ..Options::default() }), schema);
    values.iter().fold(db, |db, n| after(&db, &format!("[{{:db/ident :counter :n {n}}}]")))
}

#[test]
fn rebuilt_indexes_equal_the_originals() {
    let (mut compared, mut excised) = (0, 0);
    for seed in 0..seeds() {
        let mut walk =
            Walk::new(3_000_000 + seed, Options { keep_history: seed % 3 > 0, ..Options::default() });
        walk.excises = seed % 2 == 0;
        walk.run(40);
        let (latest, _) = walk.held.iter().max_by_key(|(db, _)| db.basis()).unwrap();
        let old = indexed(latest, &walk.port);
        let Rebuilt { base, lossy_excision } = rebuilt(&old, &walk.port, walk.random.below(20_000) as usize);
        let original = &old.base().unwrap().root;
        assert_eq!((base.root.lineage, base.root.log), (original.lineage, original.log), "seed {seed}");
        if lossy_excision.is_some() {
            continue;
        }
        let new = Db::open(base);
        for contents in Contents::ALL {
            assert_eq!(contents.first_difference(&old, &new).unwrap(), None, "seed {seed} {contents}");
            assert_eq!(
                contents.digest(&old).unwrap(),
                contents.digest(&new).unwrap(),
                "seed {seed} {contents}"
            );
        }
        compared += 1;
        excised += u64::from(new.last_excision().unwrap() > T(0));
    }
    assert!(
        compared > seeds() / 2 && excised > seeds() / 12,
        "{compared} compared, {excised} with excisions"
    );
}

#[test]
fn the_first_different_datom_is_found() {
    let (first, second) = (counters(true, &[1, 2, 4]), counters(true, &[1, 3, 4]));
    let (current, history) = (Contents::Current(Index::Aevt), Contents::History(Index::Aevt));
    assert_eq!(current.digest(&first).unwrap(), current.digest(&second).unwrap());
    assert_ne!(history.digest(&first).unwrap().hash, history.digest(&second).unwrap().hash);
    let Some(Difference::First(datom)) = history.first_difference(&first, &second).unwrap() else { panic!() };
    assert_eq!((&datom.v, datom.t, datom.added), (&Value::Long(2), T(4), false));
    assert_eq!(history.first_difference(&second, &first).unwrap(), Some(Difference::Second(datom)));
    let longer = Contents::ClientIds.first_difference(&first, &after(&first, "[]")).unwrap();
    assert!(matches!(longer, Some(Difference::Second(datom)) if datom.t == T(5)));
}

#[test]
fn an_excision_with_a_cutoff_is_lossy_only_without_history() {
    for keep_history in [true, false] {
        let port = Arc::default();
        let db = indexed(&counters(keep_history, &[1, 2, 3]), &port);
        let old = indexed(&after(&db, "[{:db/excise :n :db.excise/beforeT 3}]"), &port);
        let Rebuilt { base, lossy_excision } = rebuilt(&old, &port, usize::MAX);
        let difference = Contents::Current(Index::Eavt).first_difference(&old, &Db::open(base)).unwrap();
        assert_eq!(lossy_excision, (!keep_history).then_some(T(5)));
        assert_eq!(difference.is_some(), !keep_history, "{difference:?}");
    }
}
