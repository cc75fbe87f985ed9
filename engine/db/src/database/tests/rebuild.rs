//! Indexes that are rebuilt from the log have the contents of those that index jobs wrote over time.

use std::collections::HashSet;
use std::sync::Arc;

use annals_seeds::{scaled, seeds};

use super::WALKS;
use super::random::{Walk, attrs};
use crate::build::contents::{Contents, Difference};
use crate::build::rebuild::{Rebuild, Rebuilt};
use crate::build::replay::Replay;
use crate::build::{build, open};
use crate::segment::{Build, MemoryPort, Root, Segment, SegmentPort};
use crate::tests::{PortSink, attribute, commit_at, rows};
use crate::{AttrId, Db, EntityId, Incarnation, Index, Lineage, Options, Range, T, TxBody, Value};

fn indexed(db: &Db, port: &Arc<MemoryPort>) -> Db {
    let job = Build { incarnation: db.incarnation(), raft_index: 1 << 50 };
    open(build(db, job, Lineage([7; 16]), &mut PortSink::new(port)).unwrap(), port.clone()).unwrap()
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
    Rebuild { build, novelty_bytes }.run(db.base().unwrap().hash, &port, &mut PortSink::new(&logs)).unwrap()
}

fn after(db: &Db, forms: &str) -> Db {
    commit_at(db, forms, 5, Some(db.basis().0.into()))
}

fn counters(keep_history: bool, values: &[i64]) -> Db {
    let schema = "[{:db/ident :n :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]";
    let db = after(&Db::empty(Incarnation(1), Options { keep_history, ..Options::default() }), schema);
    values.iter().fold(db, |db, n| after(&db, &format!("[{{:db/ident :counter :n {n}}}]")))
}

/// Every other seed has excisions, and every third keeps no history.
fn walked(seed: u64) -> Walk {
    let mut walk =
        Walk::new(3_000_000 + seed, Options { keep_history: !seed.is_multiple_of(3), ..Options::default() });
    walk.excises = seed.is_multiple_of(2);
    walk.run(40);
    walk
}

fn facts(db: &Db, attributes: impl Iterator<Item = AttrId>) -> HashSet<(EntityId, AttrId, Value)> {
    attributes.flat_map(|a| rows(db, &Range::attr(a))).map(|datom| (datom.e, datom.a, datom.v)).collect()
}

#[test]
fn rebuilt_indexes_equal_the_originals() {
    let (mut excised, mut cut_off) = (0, 0);
    for seed in seeds(0..WALKS * 2) {
        let mut walk = walked(seed);
        let (latest, _) = walk.held.iter().max_by_key(|(db, _)| db.basis()).unwrap();
        let old = indexed(latest, &walk.port);
        let Rebuilt { base, lossy_excision } = rebuilt(&old, &walk.port, walk.random.below(20_000) as usize);
        let original = &old.base().unwrap().root;
        assert_eq!((base.root.lineage, base.root.log), (original.lineage, original.log), "seed {seed}");
        let new = Db::open(base);
        for contents in Contents::ALL {
            assert_eq!(contents.first_difference(latest, &new).unwrap(), None, "seed {seed} {contents}");
            assert_eq!(contents.first_difference(&old, &new).unwrap(), None, "seed {seed} {contents}");
            assert_eq!(
                contents.digest(latest).unwrap(),
                contents.digest(&new).unwrap(),
                "seed {seed} {contents}"
            );
        }
        cut_off += u64::from(lossy_excision.is_some());
        excised += u64::from(new.last_excision().unwrap() > T(0));
    }
    assert!(
        excised > scaled(WALKS) / 2 && cut_off > scaled(WALKS) / 6,
        "{excised} with excisions, {cut_off} with cutoffs"
    );
}

#[test]
fn a_replay_up_to_any_t_has_the_facts_of_that_t_that_were_not_excised() {
    for seed in seeds(0..WALKS).filter(|seed| seed % 2 == 0) {
        let walk = walked(seed);
        let (latest, model) = walk.held.iter().max_by_key(|(db, _)| db.basis()).unwrap();
        for source in [latest, &indexed(latest, &walk.port)] {
            let (mut db, mut expected) = (Db::empty(source.incarnation(), source.options()), HashSet::new());
            let replayed = Replay::of(source).unwrap().log(T(1), T(u64::MAX), usize::MAX).unwrap();
            assert_eq!(replayed.len(), model.line.len());
            for (body, original) in replayed.iter().zip(&model.line) {
                db = db.apply(body).unwrap();
                for datom in original.datoms.iter().filter(|datom| attrs().any(|a| a == datom.a)) {
                    let fact = (datom.e, datom.a, datom.v.clone());
                    let is_current = datom.added && !model.is_gone(datom);
                    let _ = if is_current { expected.insert(fact) } else { expected.remove(&fact) };
                }
                assert_eq!(facts(&db, attrs()), expected, "seed {seed} t {}", body.t.0);
            }
        }
    }
}

#[test]
fn a_replay_omits_the_facts_whose_retractions_an_earlier_release_excised() {
    let port = Arc::default();
    let whole = after(&counters(false, &[1, 2, 3, 2, 4]), "[{:db/excise :n :db.excise/beforeT 3}]");
    let whole = indexed(&whole, &port);
    // The indexes of `whole`, with a log that has no retractions.
    let mut damaged = Db::empty(whole.incarnation(), whole.options());
    for body in whole.log(T(1), T(8), 8).unwrap() {
        let datoms = body.datoms.iter().filter(|datom| datom.added).cloned().collect();
        damaged = damaged.apply(&Arc::new(TxBody { datoms, ..TxBody::clone(&body) })).unwrap();
    }
    let log = indexed(&damaged, &port).base().unwrap().root.log;
    let root = Root { log, ..Root::clone(&whole.base().unwrap().root) };
    let (hash, stored) = root.seal(Build { incarnation: whole.incarnation(), raft_index: 1 });
    port.put(hash, &stored);

    let n = attribute(&whole, "n");
    let values = |db: &Db| -> Vec<Value> {
        let bodies = Replay::of(db).unwrap().log(T(1), T(8), 8).unwrap();
        let datoms = bodies.iter().flat_map(|body| &body.datoms);
        datoms.filter(|datom| datom.a == n && datom.added).map(|datom| datom.v.clone()).collect()
    };
    assert_eq!(values(&whole), [2, 3, 2, 4].map(Value::Long));
    assert_eq!(values(&open(hash, port).unwrap()), [Value::Long(4)]);
}

#[test]
fn a_fact_that_is_asserted_again_during_its_excision_has_no_earlier_history() {
    let port = Arc::default();
    let excised = after(&counters(true, &[1]), "[{:db/excise :n}]");
    let again = after(&excised, "[{:db/ident :counter :n 1}]");
    let root = indexed(&excised, &port);
    let applied = root.apply(&again.with_excised().log(T(4), T(5), 1).unwrap()[0]).unwrap();
    let adopted = again.adopt(root.base().unwrap().clone()).unwrap();
    let (expected, history) = (indexed(&again, &port), Contents::History(Index::Eavt));
    for (name, db) in [("pending", &again), ("applied", &applied), ("adopted", &adopted)] {
        assert_eq!(history.first_difference(db, &expected).unwrap(), None, "{name}");
    }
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
fn an_excision_with_a_cutoff_keeps_the_retractions_of_later_facts() {
    for keep_history in [true, false] {
        let port = Arc::default();
        let db = indexed(&counters(keep_history, &[1, 2, 3]), &port);
        let old = indexed(&after(&db, "[{:db/excise :n :db.excise/beforeT 3}]"), &port);
        let Rebuilt { base, lossy_excision } = rebuilt(&old, &port, usize::MAX);
        let difference = Contents::Current(Index::Eavt).first_difference(&old, &Db::open(base)).unwrap();
        assert_eq!(lossy_excision, (!keep_history).then_some(T(5)));
        assert_eq!(difference, None);
    }
}
