//! Tests of reads under updates: what readers leave to a maintainer, and how much novelty they have to examine.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use super::random::Random;
use super::smoke::{FRIEND, body, declared};
use crate::attribute_columns::LayerWindow;
use crate::novelty::Tuning;
use crate::scan::run_cursor::RunCursor;
use crate::segment::{Base, Build, MemoryPort};
use crate::tests::{PortSink, rows};
use crate::{Column, Db, Dense, EntityId, Index, Lineage, Range, Value, ValueRef};

const TUNING: Tuning = Tuning { tail: 64, ratio: 4 };

/// A database whose entities have one friend each, and those friends with the t of their assertion.
#[derive(Clone)]
struct Friends {
    db: Db,
    expected: BTreeMap<u64, (u64, u64)>,
}

impl Friends {
    fn new(entities: u64) -> Friends {
        let mut friends = Friends { db: declared(TUNING), expected: BTreeMap::new() };
        friends.set((0..entities).map(|e| (e * 2, Some(e % 50))));
        friends
    }

    /// Replaces or removes the friends of some entities in one transaction.
    fn set(&mut self, changes: impl IntoIterator<Item = (u64, Option<u64>)>) {
        let (t, mut facts) = (self.db.basis().0 + 1, Vec::new());
        for (e, new) in BTreeMap::from_iter(changes) {
            let e = e + 5000;
            let fact = |v, added| (EntityId(e), FRIEND, Value::Ref(EntityId(v)), added);
            if self.expected.get(&e).map(|(old, _)| *old) != new {
                facts.extend(self.expected.remove(&e).map(|(old, _)| fact(old, false)));
                facts.extend(new.map(|new| fact(new, true)));
                self.expected.extend(new.map(|new| (e, (new, t))));
            }
        }
        self.db = self.db.apply(&body(&self.db, &facts)).unwrap();
    }

    fn update(&mut self, random: &mut Random, entities: u64, changes: u64) {
        let mut change = |_| (random.below(entities * 2), (!random.one_in(6)).then(|| random.below(50)));
        self.set((0..changes).map(&mut change));
    }

    fn index(&mut self, port: &Arc<MemoryPort>) {
        let build = Build { incarnation: self.db.incarnation(), raft_index: self.db.basis().0 };
        let root =
            crate::build::build(&self.db, build, Lineage::default(), &mut PortSink::new(port)).unwrap();
        self.db = self.db.adopt(Base::open(root, port.clone()).unwrap()).unwrap();
    }

    /// Compares scans and lookups, by entity and by value, with the expected facts.
    fn check(&self, random: &mut Random) {
        let facts = |range: &Range| -> Vec<(u64, Value, u64)> {
            rows(&self.db, range).into_iter().map(|datom| (datom.e.0, datom.v, datom.t.0)).collect()
        };
        let fact = |(e, (v, t)): (&u64, &(u64, u64))| (*e, Value::Ref(EntityId(*v)), *t);
        let mut expected: Vec<_> = self.expected.iter().map(fact).collect();
        assert!(facts(&Range::attr(FRIEND)) == expected);
        let step = 1 + random.below(200);
        let keys: Vec<u64> = (5000..12_000).filter(|_| random.one_in(step)).collect();
        let probe = self.db.probe_entities(FRIEND, &keys, true).unwrap();
        let found = |i: usize| (keys[probe.input[i] as usize], probe.v.get(i).to_value(), probe.t[i]);
        let of_keys = keys.iter().filter_map(|e| self.expected.get_key_value(e)).map(fact);
        assert!((0..probe.input.len()).map(found).eq(of_keys));

        for e in keys.iter().take(50) {
            let friend =
                |facts: &Dense<'_>| facts.of_entity(*e).next().map(|row| facts.values().get(row).to_value());
            let found = self.db.dense_by_key(Index::Aevt, FRIEND, friend);
            assert!(
                found
                    .is_none_or(|found| found == self.expected.get(e).map(|(v, _)| Value::Ref(EntityId(*v))))
            );
        }

        expected.sort_by(|x, y| x.1.cmp_index(&y.1));
        let from = Value::Ref(EntityId(random.below(25)));
        expected.retain(|(_, v, _)| v.cmp_index(&from).is_ge());
        assert!(facts(&Range::attr_values(FRIEND, Bound::Included(from), Bound::Unbounded)) == expected);
        let keys = [25 + random.below(10), 35 + random.below(20)];
        let probe = self.db.probe_values(FRIEND, &Column::Ref(keys.to_vec()), true).unwrap();
        let found = |i: usize| (probe.e[i], Value::Ref(EntityId(keys[probe.input[i] as usize])), probe.t[i]);
        expected.retain(|(_, v, _)| keys.iter().any(|key| *v == Value::Ref(EntityId(*key))));
        for key in keys {
            let found = self.db.dense_by_key(Index::Avet, FRIEND, |facts| {
                facts.of_value(&ValueRef::Ref(EntityId(key))).len()
            });
            assert!(
                found.is_none_or(|found| found == self.expected.values().filter(|(v, _)| *v == key).count())
            );
        }
        assert!((0..probe.input.len()).map(found).eq(expected));
    }

    fn is_folded(&self) -> bool {
        self.db.sources.ready_fold(Index::Aevt, FRIEND, &self.db.sources.window()).is_some()
    }

    /// The number of rows in each run that a scan of `range` examines.
    fn novelty_rows(&self, range: &Range) -> Vec<usize> {
        let held = self.db.sources.committed();
        let span = LayerWindow::of(&self.db.sources.window(), held).unwrap();
        let runs = held.layer.sorted_runs(range.index, held.end);
        let open = |run| RunCursor::open(&held.layer, run, span, range, false);
        runs.runs().filter_map(open).map(|part| part.end - part.at).collect()
    }
}

#[test]
fn long_reads_are_right_under_updates_of_every_size() {
    for seed in 0..4 {
        let (mut random, port) = (Random::new(seed), Arc::default());
        let mut friends = Friends::new(3000);
        let mut earlier = friends.clone();
        if seed % 2 == 1 {
            friends.db.attach_maintainer(Arc::new(|| true));
        }
        for step in 0..60 {
            let changes = *random.pick(&[1, 1, 3, 3, 10, 40, 2000]);
            friends.update(&mut random, 3000, changes);
            if seed % 2 == 1 && random.one_in(2) {
                friends.db.maintain();
            }
            if seed >= 2 && step % 25 == 0 {
                friends.index(&port);
            }
            friends.check(&mut random);
            if random.one_in(4) {
                std::mem::replace(&mut earlier, friends.clone()).check(&mut random);
            }
        }
    }
}

#[test]
fn concurrent_readers_are_right_while_folds_are_rebuilt() {
    let mut friends = Friends::new(300);
    friends.db.attach_maintainer(Arc::new(|| true));
    friends.index(&Arc::default());
    let (newest, is_done) = (Mutex::new(friends.clone()), AtomicBool::new(false));
    let current = || (!is_done.load(Ordering::Relaxed)).then(|| newest.lock().unwrap().clone());
    std::thread::scope(|scope| {
        scope.spawn(|| std::iter::from_fn(current).for_each(|friends| friends.db.maintain()));
        for seed in 0..2 {
            let mut random = Random::new(seed);
            scope.spawn(move || std::iter::from_fn(current).for_each(|friends| friends.check(&mut random)));
        }
        let mut random = Random::new(2);
        for step in 0..3000 {
            friends.update(&mut random, 300, if step % 100 == 0 { 200 } else { 2 });
            *newest.lock().unwrap() = friends.clone();
        }
        is_done.store(true, Ordering::Relaxed);
    });
}

#[test]
fn a_read_does_not_examine_the_history_of_a_value() {
    let mut friends = Friends::new(10);
    let e = EntityId(5000);
    for update in 0..1000 {
        friends.set([(0, Some(100 + update))]);
        assert_eq!(friends.db.probe_entities(FRIEND, &[e.0], false).unwrap().input.len(), 1);
        let updated =
            Range::attr_values(FRIEND, Bound::Included(Value::Ref(EntityId(100))), Bound::Unbounded);
        for range in [Range::entity(e), updated] {
            let examined = friends.novelty_rows(&range);
            assert!(examined.len() <= 5 && examined.iter().all(|rows| *rows <= 2), "{examined:?}");
        }
    }
    assert_eq!(rows(&friends.db.history(), &Range::entity(e)).len(), 2001);
}

#[test]
fn readers_request_folds_from_the_maintainer_and_keep_them_through_writes() {
    let (mut friends, mut random) = (Friends::new(500), Random::new(0));
    let (wakes, is_running) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicBool::new(true)));
    let (count, running) = (wakes.clone(), is_running.clone());
    friends.db.attach_maintainer(Arc::new(move || {
        count.fetch_add(1, Ordering::Relaxed);
        running.load(Ordering::Relaxed)
    }));
    let port = Arc::default();
    friends.index(&port);
    (0..5).for_each(|_| friends.check(&mut random));
    assert!(!friends.is_folded() && wakes.load(Ordering::Relaxed) > 0);
    friends.db.maintain();
    for _ in 0..10 {
        friends.update(&mut random, 500, 2);
        assert!(friends.is_folded());
        let is_direct =
            |e: &u64| friends.db.dense_by_key(Index::Aevt, FRIEND, |facts| facts.of_entity(*e)).is_some();
        assert!((5000..6000).filter(is_direct).count() > 900, "unchanged entities are read from the fold");
        friends.check(&mut random);
    }
    is_running.store(false, Ordering::Relaxed);
    friends.index(&port);
    (0..10).for_each(|_| friends.check(&mut random));
    assert!(friends.is_folded(), "without the maintainer, readers build folds again");
}

#[test]
fn with_a_maintainer_the_writer_sorts_a_burst_and_readers_merge_nothing() {
    let (mut friends, mut random) = (Friends::new(10), Random::new(0));
    friends.db.attach_maintainer(Arc::new(|| true));
    for _ in 0..6 {
        friends.update(&mut random, 3000, 100);
        let held = friends.db.sources.committed();
        assert!(Index::ALL.into_iter().all(|index| held.layer.unsorted(index, held.end) == 0));
    }
    friends.check(&mut random);
    assert_eq!(friends.novelty_rows(&Range::attr(FRIEND)).len(), 6);
    friends.db.maintain();
    assert!(friends.novelty_rows(&Range::attr(FRIEND)).len() <= 2);
    friends.check(&mut random);
}

#[test]
fn a_polling_writer_sorts_only_what_it_reads_and_requests_merges_once() {
    let (mut friends, mut random) = (Friends::new(10), Random::new(0));
    let mut requests = 0;
    for _ in 0..6 {
        requests += usize::from(friends.db.poll_maintenance());
        friends.update(&mut random, 3000, 100);
        friends.db.values(EntityId(1), FRIEND).unwrap();
    }
    assert_eq!((requests, friends.novelty_rows(&Range::attr(FRIEND)).len()), (1, 6));
    friends.db.maintain();
    assert!(friends.novelty_rows(&Range::attr(FRIEND)).len() <= 2 && !friends.db.poll_maintenance());
    let held = friends.db.sources.committed();
    assert!(held.layer.unsorted(Index::Eavt, held.end) > 400);
    friends.check(&mut random);
}

#[test]
fn a_prepared_adoption_includes_the_transactions_since() {
    let (mut friends, mut random) = (Friends::new(300), Random::new(0));
    let mut indexed = friends.clone();
    indexed.index(&Arc::default());
    friends.db.attach_maintainer(Arc::new(|| true));
    friends.update(&mut random, 300, 100);
    let prepared = friends.db.prepare_adoption(indexed.db.base().unwrap().clone()).unwrap();
    (0..3).for_each(|_| friends.update(&mut random, 300, 100));
    friends.db = friends.db.finish_adoption(prepared).unwrap();
    assert_eq!(friends.db.base_t(), indexed.db.basis());
    assert!(friends.db.sources.committed().layer.maintainer.is_attached());
    friends.check(&mut random);
}
