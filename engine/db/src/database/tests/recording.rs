//! If a transaction changes the result of a read, one of its datoms is in the read set.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::{Bound, RangeInclusive};
use std::sync::Arc;

use annals_seeds::seeds;

use super::random::{Random, Walk, attrs, entity, range, value};
use crate::database::restriction::Restriction;
use crate::reads::Recorder;
use crate::schema::bootstrap::attr;
use crate::{
    AttrId, Batch, Column, Columns, Datom, Db, Direction, EntityId, Index, Key, Options, Point, Probe, Range,
    Result, Scan, T, Value, View,
};
use crate::{LogSelection, Transactions, scan_in_any_order, scan_log};

/// The arguments of the reads. The datom is often one of the next transaction.
struct Question {
    datom: Datom,
    /// another value of the attribute
    other: Value,
    range: Range,
    index: Index,
    instant: i64,
    client_id: u128,
}

/// A read, and its result as text. `None` is not a result: the reader must then use another method.
type Read = (&'static str, fn(&Db, &Question) -> Option<String>);

const READS: [Read; 22] = [
    ("values", |db, Question { datom, .. }| text(db.values(datom.e, datom.a))),
    ("holds", |db, Question { datom, .. }| text(db.holds(datom.e, datom.a, &datom.v.as_ref()))),
    ("lookup", |db, Question { datom, .. }| text(db.lookup(datom.a, &datom.v.as_ref()))),
    ("referrers", |db, Question { datom, .. }| match datom.v {
        Value::Ref(target) => text(db.referrers(target)),
        _ => None,
    }),
    ("probe_entities", |db, Question { datom, .. }| {
        text(db.probe_entities(datom.a, &[datom.e.0, datom.e.0 + 1, datom.e.0 + 2], true).map(matches))
    }),
    ("probe_values", |db, Question { datom, .. }| {
        let mut values = Column::of(datom.v.value_type());
        values.push(datom.v.as_ref());
        text(db.probe_values(datom.a, &values, true).map(matches))
    }),
    ("scan", |db, question| text(rows(db.scan(&question.range, Columns::ALL)))),
    ("scan of a prefix", |db, Question { datom, index, .. }| {
        let key = Key { e: Some(datom.e), a: Some(datom.a), v: Some(datom.v.clone()) };
        text(rows(db.scan_from(&Range::prefix(*index, key), Columns::ALL, Direction::Backward, 1)))
    }),
    ("scan of a window", scan_window),
    ("wanting", scan_wanted),
    ("scan_in_any_order", |db, question| {
        text(rows(scan_in_any_order(db, vec![question.range.clone()], None, Columns::ALL)))
    }),
    ("scan_log of the past", |db, Question { datom, .. }| logged(db, 0..=datom.t.0 - 1, None, datom.a)),
    ("scan_log of the future", |db, Question { datom, .. }| {
        logged(db, datom.t.0..=u64::MAX, Some(datom.e), datom.a)
    }),
    ("tally", |db, _| text(db.tally(&|| true).map(|tally| tally.map(|tally| tally.datoms)))),
    ("log", |db, Question { datom, .. }| text(db.log(T(1), T(datom.t.0 + 1), 1000).map(|log| log.len()))),
    ("log_range", |db, Question { datom, .. }| text(Ok(db.log_range(T(1), T(datom.t.0 + 1))))),
    ("asserted_by", |db, Question { datom, .. }| {
        text(db.asserted_by(datom.t).transpose()?.map(|batch| (batch.e, batch.a)))
    }),
    ("transaction", |db, Question { datom, .. }| text(db.transaction(datom.t).map(|row| row.is_some()))),
    ("transaction_by_client_id", |db, question| {
        text(db.transaction_by_client_id(question.client_id).map(|body| body.map(|body| body.t)))
    }),
    ("point", |db, question| text(db.point(Point::Instant(question.instant)))),
    ("at", |db, Question { datom, .. }| text(db.at(datom.t).map(|db| db.basis()))),
    ("known_at", |db, Question { datom, .. }| text(db.known_at(T(datom.t.0 - 1)).map(drop))),
];

/// Hides every third entity.
struct Thirds;

#[test]
fn a_read_whose_result_changes_has_recorded_a_datom_of_the_transaction() {
    // By read: how often its result changed, and how often its read set showed that it could not have.
    let mut counts: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
    for seed in seeds(0..super::WALKS / 3) {
        let mut walk =
            Walk::new(3_000_000 + seed, Options { keep_history: seed % 4 > 0, ..Options::default() });
        walk.run(15);
        for _ in 0..12 {
            let last = walk.held.len() - 1;
            let facts = walk.facts(last);
            walk.apply(last, facts);
            let (before, after) = (walk.held[last].0.clone(), walk.held[last + 1].0.clone());
            (0..6).for_each(|_| check(&before, &after, &mut walk.random, &mut counts, seed));
        }
    }
    let is_untested = |(name, (changed, spared)): &(&&str, &(usize, usize))| {
        *changed == 0 || (*spared == 0 && **name != "tally")
    };
    assert_eq!(counts.len(), READS.len());
    assert!(!counts.iter().any(|entry| is_untested(&entry)), "{counts:?}");
}

#[test]
fn a_recorded_value_offers_no_direct_access_and_passes_its_recorder_on() {
    let mut offered = [0; 3];
    for seed in seeds(0..10) {
        let mut walk = Walk::new(4_000_000 + seed, Options::default());
        walk.run(30);
        for (db, _) in &walk.held {
            let recorded = db.recorded(Arc::new(Recorder::new(0)));
            for a in attrs() {
                let access = |db: &Db| {
                    let unchecked =
                        db.restricted(Arc::new(Thirds)).dense_unchecked(Index::Aevt, a, |_, _| ());
                    [db.dense(Index::Aevt, a, |_| ()), db.dense_by_key(Index::Aevt, a, |_| ()), unchecked]
                };
                offered.iter_mut().zip(access(db)).for_each(|(count, it)| *count += it.iter().count());
                assert_eq!(access(&recorded), [None; 3]);
            }
            assert_derived_values_record(&recorded);
        }
    }
    assert!(offered.iter().all(|count| *count > 0), "{offered:?}");
}

fn logged(db: &Db, ts: RangeInclusive<u64>, e: Option<EntityId>, a: AttrId) -> Option<String> {
    let selection = LogSelection {
        transactions: Transactions::Range(ts, Direction::Forward),
        e,
        a: Some(a),
        added: None,
    };
    text(rows(scan_log(db, selection, Columns::ALL, 1)))
}

fn assert_derived_values_record(db: &Db) {
    let mut derived = vec![db.fork(), db.history().present(), db.unrestricted(), db.flattened()];
    derived.extend(db.base().and_then(|base| db.adopt(base.clone()).ok()));
    if let Some(earlier) = db.basis().0.checked_sub(1).and_then(|t| db.at(T(t)).ok()) {
        let last = db.log(db.basis(), T(u64::MAX), 1).unwrap();
        derived.extend([earlier.fork().apply(&last[0]).unwrap(), earlier]);
    }
    assert!(derived.iter().all(Db::is_recorded));
}

fn check(
    before: &Db,
    after: &Db,
    random: &mut Random,
    counts: &mut BTreeMap<&str, (usize, usize)>,
    seed: u64,
) {
    let changes = datoms_of_last(after);
    let question = question(after, &changes, random);
    let mut point = || random.one_in(5).then(|| T(random.below(after.basis().0 + 2)));
    let view = View { as_of: point(), since: point(), history: random.one_in(4) };
    let (is_restricted, limit) = (random.one_in(4), if random.one_in(8) { 1 } else { usize::MAX });
    let seen = |db: &Db| {
        let db = db.with_view(view);
        if is_restricted { db.restricted(Arc::new(Thirds)) } else { db }
    };
    for (name, read) in READS {
        let recorder = Arc::new(Recorder::new(limit));
        let results =
            read(&seen(&before.recorded(recorder.clone())), &question).zip(read(&seen(after), &question));
        let Some((old, new)) = results else { continue };
        let reads = recorder.finish().0;
        let is_hit = changes.iter().any(|datom| reads.contains(&datom.as_ref()));
        let Question { datom, range, .. } = &question;
        assert!(
            is_hit || old == new,
            "seed {seed}: {name} of {datom:?}, {range:?} in {view:?}: {old}, then {new}"
        );
        let (changed, spared) = counts.entry(name).or_default();
        *changed += usize::from(old != new);
        *spared += usize::from(!is_hit);
    }
}

/// The datoms of the last transaction, including those of the transaction table.
fn datoms_of_last(db: &Db) -> Vec<Datom> {
    let body = db.log(db.basis(), T(u64::MAX), 1).unwrap().remove(0);
    let mut datoms = db.log_datoms(&body).unwrap();
    let id = |id: u128| Datom { a: attr::TX_ID, v: Value::Uuid(id.into()), ..datoms[0].clone() };
    let id = body.client_id.map(id);
    datoms.extend(id);
    datoms
}

fn question(after: &Db, changes: &[Datom], random: &mut Random) -> Question {
    let mut datom = random.pick(changes).clone();
    let other = value(random, Some(datom.v.value_type()));
    match random.below(6) {
        0 => datom.e = entity(random),
        1 => datom.v = value(random, Some(datom.v.value_type())),
        2 => datom.t = T(1 + random.below(datom.t.0)),
        _ => {}
    }
    Question {
        other,
        range: range(random),
        index: *random.pick(&Index::ALL),
        instant: after.last_instant() + 10 - random.below(4) as i64 * 10,
        client_id: after.transaction(datom.t).unwrap().and_then(|row| row.client_id).unwrap_or(0),
        datom,
    }
}

/// Scans the entities near that of the datom, which have its attribute or also its value.
fn scan_window(db: &Db, Question { datom, index, .. }: &Question) -> Option<String> {
    let (a, v) =
        ((*index != Index::Eavt).then_some(datom.a), (*index == Index::Avet).then(|| datom.v.clone()));
    let key = |e| Bound::Included(Key { e: Some(EntityId(e)), a, v: v.clone() });
    let range = Range { index: *index, start: key(datom.e.0.saturating_sub(1)), end: key(datom.e.0 + 1) };
    text(rows(db.scan(&range, Columns::ALL)))
}

/// Scans an attribute for the values between two.
fn scan_wanted(db: &Db, Question { datom, other, index, .. }: &Question) -> Option<String> {
    let mut ends = [datom.v.clone(), if *index == Index::Avet { datom.v.clone() } else { other.clone() }];
    ends.sort_by(Value::cmp_index);
    let wanted = (Bound::Included(ends[0].clone()), Bound::Included(ends[1].clone()));
    let mut found = rows(db.scan(&Range::attr(datom.a), Columns::ALL).wanting(wanted)).unwrap();
    found.retain(|(_, _, v, ..)| ends[0].cmp_index(v).is_le() && v.cmp_index(&ends[1]).is_le());
    text(Ok(found))
}

fn text<X: Debug>(result: Result<X>) -> Option<String> {
    Some(format!("{:?}", result.map_err(|error| error.code())))
}

type Row = (u64, u32, Value, u64, bool);

fn rows(mut scan: Scan<'_>) -> Result<Vec<Row>> {
    let (mut batch, mut all) = (Batch::new(None), Vec::new());
    while scan.next(&mut batch)? {
        let row =
            |at: usize| (batch.e[at], batch.a[at], batch.v.get(at).to_value(), batch.t[at], batch.added[at]);
        all.extend((0..batch.rows).map(row));
    }
    Ok(all)
}

fn matches(probe: Probe) -> impl Debug {
    let values: Vec<Value> = (0..probe.v.len()).map(|at| probe.v.get(at).to_value()).collect();
    (probe.input, probe.e, values, probe.t)
}

impl Restriction for Thirds {
    fn columns(&self) -> Columns {
        Columns::E
    }

    fn keep(&self, rows: &Batch) -> Result<Vec<bool>> {
        self.keep_entities(&rows.e)
    }

    fn keep_entities(&self, entities: &[u64]) -> Result<Vec<bool>> {
        entities.iter().map(|e| self.keep_entity(*e)).collect()
    }

    fn keep_entity(&self, e: u64) -> Result<bool> {
        Ok(!e.is_multiple_of(3))
    }
}
