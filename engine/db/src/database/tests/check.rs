//! Compares every read operation with the model.

use std::ops::Bound;

use smallvec::SmallVec;

use super::model::{Model, viewed};
use super::random::{Random, attrs, entity, range, value};
use crate::database::filtered_scan::tests::check_from_both_ends;
use crate::schema::bootstrap::attr;
use crate::tests::{datoms_of, rows};
use crate::{
    AttrId, Batch, Column, Columns, Datom, Db, Dense, Direction, EntityId, Index, Key, Point, Range, T,
    Value, ValueType, View,
};
use crate::{LogSelection, Transactions, scan_in_any_order, scan_log};

pub(super) fn everything(db: &Db, model: &Model, view: View, random: &mut Random, context: &str) {
    let (db, model) = viewed(db, model, view);
    let visible = model.visible();
    assert_eq!(db.schema().attributes().count(), model.schema().attributes().count(), "{context}");
    scans(&db, &model, &visible, random, context);
    log(&db, &model, context);
    logged_rows(&db, &model, &visible, random, context);
    // Reads of one fact are netted, whatever the view shows.
    let model = Model { view: View { history: false, ..view }, ..model };
    let netted = model.visible();
    points(&db, &model, (&visible, &netted), random, context);
    probes(&db, &netted, random, context);
    maintain_sometimes(&db, random);
    transactions(&db, &model, &netted, context);
}

/// Runs the maintainer, if the value has one, at a random third of the calls.
fn maintain_sometimes(db: &Db, random: &mut Random) {
    if db.sources.committed().layer.maintainer.is_attached() && random.one_in(3) {
        db.maintain();
    }
}

fn scans(db: &Db, model: &Model, visible: &[Datom], random: &mut Random, context: &str) {
    for index in Index::ALL {
        let all = Range::all(index);
        assert_rows(&rows(db, &all), &model.rows(visible, &all), &format!("{context} {index:?}"));
    }
    for _ in 0..12 {
        maintain_sometimes(db, random);
        let range = range(random);
        let expected = model.rows(visible, &range);
        assert_rows(&rows(db, &range), &expected, &format!("{context} {range:?}"));
        narrow(db, &range, &expected, random, context);
        check_from_both_ends(db, &range, &expected, context);
        let parts = db.split(&range, 1 + expected.len() % 3);
        let in_parts: Vec<Datom> =
            parts.iter().flat_map(|part| packed_rows(db.scan(part, Columns::ALL))).collect();
        assert_rows(&in_parts, &expected, &format!("{context} {parts:?}"));
        wanted(db, &range, &expected, context);
        in_any_order(db, &range, &expected, context);
        let shows_all =
            model.view == View { history: true, ..View::default() } && !db.sources.window().careful;
        if (model.view == View::default() || shows_all) && counts_exactly(db, &range) {
            assert_eq!(db.count(&range).unwrap(), expected.len() as u64, "{context} count {range:?}");
        }
    }
}

/// Not so: ranges over several attributes of AVET, which are counted with the events that AVET happens to hold, and
/// client ids, which count one a transaction. Trees estimate.
fn counts_exactly(db: &Db, range: &Range) -> bool {
    let attr_of = |bound: &Bound<Key>| match bound {
        Bound::Included(key) | Bound::Excluded(key) => key.a,
        Bound::Unbounded => None,
    };
    let (start, end) = (attr_of(&range.start), attr_of(&range.end));
    if db.base().is_some() || db.has_excised() {
        return false;
    }
    let whole = range.start == range.end && start.is_some_and(|a| db.avet_is_whole(a));
    (start, end) != (Some(attr::TX_ID), Some(attr::TX_ID)) && (range.index != Index::Avet || whole)
}

fn packed_rows(mut scan: crate::Scan<'_>) -> Vec<Datom> {
    let (mut batch, mut all) = (crate::PackedBatch::of_type(Some(ValueType::BigDec)), Vec::new());
    while scan.next_packed(&mut batch).unwrap() {
        all.extend(datoms_of(&batch.clone().map_values(crate::PackedColumn::into_column)));
    }
    all
}

/// Whatever leaves are passed over, the rows of the value that is wanted are the same.
fn wanted(db: &Db, range: &Range, expected: &[Datom], context: &str) {
    let Some(Datom { v, .. }) = expected.get(expected.len() / 2) else { return };
    let of_value = |all: &[Datom]| Vec::from_iter(all.iter().filter(|datom| datom.v.identical(v)).cloned());
    let scan = db.scan(range, Columns::ALL).wanting((Bound::Included(v.clone()), Bound::Included(v.clone())));
    assert_rows(&of_value(&packed_rows(scan)), &of_value(expected), &format!("{context} {range:?} of {v:?}"));
}

/// Some columns only.
fn narrow(db: &Db, range: &Range, expected: &[Datom], random: &mut Random, context: &str) {
    let some = [Columns::E, Columns::V, Columns::T, Columns::NONE, Columns::A.with(Columns::ADDED)];
    let columns = *random.pick(&some);
    let mut batch = Batch::new(Some(*random.pick(&[ValueType::Long, ValueType::String, ValueType::Ref])));
    let mut scan = db.scan(range, columns);
    let mut at = 0;
    while scan.next(&mut batch).unwrap() {
        let wanted = &expected[at..at + batch.rows];
        at += batch.rows;
        let ask = |column| if columns.has(column) { wanted } else { &[] };
        assert!(batch.e.iter().copied().eq(ask(Columns::E).iter().map(|d| d.e.0)), "{context} {range:?}");
        assert!(batch.a.iter().copied().eq(ask(Columns::A).iter().map(|d| d.a.0)), "{context} {range:?}");
        assert!(batch.t.iter().copied().eq(ask(Columns::T).iter().map(|d| d.t.0)), "{context} {range:?}");
        assert!(
            batch.added.iter().copied().eq(ask(Columns::ADDED).iter().map(|d| d.added)),
            "{context} {range:?}"
        );
        let values: Vec<Value> = (0..batch.v.len()).map(|i| batch.v.get(i).to_value()).collect();
        assert_eq!(
            values,
            ask(Columns::V).iter().map(|d| d.v.clone()).collect::<Vec<_>>(),
            "{context} {range:?}"
        );
    }
    assert_eq!(at, expected.len(), "{context} {range:?}");
}

/// Sorts rows by their transaction, and then as in EAVT.
fn by_transaction(mut rows: Vec<Datom>) -> Vec<Datom> {
    rows.sort_by(|x, y| x.t.cmp(&y.t).then_with(|| Index::Eavt.cmp(&x.as_ref(), &y.as_ref())));
    rows
}

fn in_any_order(db: &Db, range: &Range, expected: &[Datom], context: &str) {
    for added in [None, Some(true), Some(false)] {
        let of_kind = |rows: Vec<Datom>| {
            by_transaction(Vec::from_iter(rows.into_iter().filter(|datom| added != Some(!datom.added))))
        };
        let found = packed_rows(scan_in_any_order(db, vec![range.clone()], added, Columns::ALL));
        assert_rows(&of_kind(found), &of_kind(expected.to_vec()), &format!("{context} {range:?} {added:?}"));
    }
}

/// The log gives the rows of the indexes, in the order of their transactions.
fn logged_rows(db: &Db, model: &Model, visible: &[Datom], random: &mut Random, context: &str) {
    for round in 0..4 {
        let some = |random: &mut Random| round > 0 && random.one_in(2);
        let e = some(random).then(|| entity(random));
        let a = some(random)
            .then(|| *random.pick(&Vec::from_iter(attrs().chain([attr::TX_ID, attr::TX_INSTANT]))));
        let added = some(random).then(|| random.one_in(2));
        let mut ts = Vec::from_iter(if some(random) { random.below(9) } else { 0 }..db.basis().0 + 2);
        let transactions = match round {
            0 | 1 => Transactions::Range(ts.first().map_or(u64::MAX, |t| *t)..=u64::MAX, Direction::Backward),
            _ => {
                ts.retain(|_| random.one_in(2));
                Transactions::List(ts.clone().into_iter())
            }
        };
        let mut expected = model.rows(visible, &a.map_or(Range::all(Index::Eavt), Range::attr));
        expected.retain(|datom| {
            ts.contains(&datom.t.0) && e.is_none_or(|e| e == datom.e) && added != Some(!datom.added)
        });
        let found =
            packed_rows(scan_log(db, LogSelection { transactions, e, a, added }, Columns::ALL, 1 + round));
        let context = format!("{context} the log of {e:?} {a:?} {added:?} in {ts:?}");
        assert!(found.is_sorted_by(|x, y| if round < 2 { x.t >= y.t } else { x.t <= y.t }), "{context}");
        assert_rows(&by_transaction(found), &by_transaction(expected), &context);
    }
}

/// What each transaction asserted and still holds, where the log tells it.
fn transactions(db: &Db, model: &Model, netted: &[Datom], context: &str) {
    let all = model.rows(netted, &Range::all(Index::Eavt));
    for t in 1..=db.basis().0 {
        let Some(found) = db.asserted_by(T(t)).unwrap() else { continue };
        let expected: Vec<Datom> = all.iter().filter(|datom| datom.t == T(t)).cloned().collect();
        assert_rows(&datoms_of(&found).collect::<Vec<_>>(), &expected, &format!("{context} asserted by {t}"));
    }
}

fn points(
    db: &Db,
    model: &Model,
    (visible, netted): (&[Datom], &[Datom]),
    random: &mut Random,
    context: &str,
) {
    // Who had a value last, which only a history shows.
    let last = |a: AttrId, v: &Value| {
        let had = visible.iter().filter(|d| db.view().history && d.a == a && d.v.identical(v));
        had.map(|datom| (datom.t, datom.added, datom.e)).max().map(|(_, _, e)| e)
    };
    for i in 0..8 {
        let (e, a, v) = fact(if i % 2 == 0 { netted } else { visible }, random);
        let mut held: Vec<&Datom> = netted.iter().filter(|datom| datom.e == e && datom.a == a).collect();
        held.sort_by(|x, y| x.v.cmp_index(&y.v));
        let values: SmallVec<(Value, T), 1> = held.iter().map(|datom| (datom.v.clone(), datom.t)).collect();
        assert_eq!(db.values(e, a).unwrap(), values, "{context} values {e} {a:?}");
        let holds = held.iter().find(|datom| datom.v.identical(&v)).map(|datom| datom.t);
        assert_eq!(db.holds(e, a, &v.as_ref()).unwrap(), holds, "{context} holds {e} {a:?} {v:?}");
        let with = netted.iter().filter(|datom| datom.a == a && datom.v.identical(&v));
        let first = with.map(|datom| datom.e).min();
        assert_eq!(db.lookup(a, &v.as_ref()).unwrap(), first.or(last(a, &v)), "{context} lookup {a:?} {v:?}");
    }
    let target = entity(random);
    let is_ref = |a: AttrId| model.schema().attribute(a).is_some_and(|a| a.is_ref());
    let refers = netted.iter().filter(|datom| is_ref(datom.a) && datom.v.identical(&Value::Ref(target)));
    let mut expected: Vec<(AttrId, EntityId, T)> = refers.map(|datom| (datom.a, datom.e, datom.t)).collect();
    expected.sort();
    assert_eq!(db.referrers(target).unwrap(), expected, "{context} referrers of {target}");
}

fn fact(netted: &[Datom], random: &mut Random) -> (EntityId, AttrId, Value) {
    if netted.is_empty() || random.one_in(3) {
        let a = AttrId(1000 + random.below(10) as u32);
        return (entity(random), a, value(random, Some(ValueType::Long)));
    }
    let datom = random.pick(netted);
    (datom.e, datom.a, datom.v.clone())
}

fn probes(db: &Db, netted: &[Datom], random: &mut Random, context: &str) {
    for a in attrs().chain([attr::TX_INSTANT, attr::IDENT, attr::TX_ID]) {
        let mut of_attr: Vec<&Datom> = netted.iter().filter(|datom| datom.a == a).collect();
        let mut entities: Vec<u64> = (0..random.below(12)).map(|_| entity(random).0).collect();
        entities.extend(of_attr.iter().map(|datom| datom.e.0).filter(|_| random.one_in(3)));
        entities.sort_unstable();
        let mut expected = Vec::new();
        of_attr.sort_by(|x, y| Index::Aevt.cmp(&x.as_ref(), &y.as_ref()));
        for (i, &e) in entities.iter().enumerate() {
            let rows = of_attr.iter().filter(|datom| datom.e.0 == e);
            expected.extend(rows.map(|datom| (i as u32, datom.v.clone(), datom.t.0)));
        }
        let probe = db.probe_entities(a, &entities, true).unwrap();
        let found = (0..probe.input.len()).map(|i| (probe.input[i], probe.v.get(i).to_value(), probe.t[i]));
        assert_eq!(found.collect::<Vec<_>>(), expected, "{context} probe {a:?} {entities:?}");
        maintain_sometimes(db, random);
        for whole in [Range::attr(a), Range::attr_by_value(a)].iter().filter(|_| !db.view().history) {
            let mut expected: Vec<Datom> = of_attr.iter().map(|datom| (*datom).clone()).collect();
            expected.sort_by(|x, y| whole.index.cmp(&x.as_ref(), &y.as_ref()));
            assert_rows(&rows(db, whole), &expected, &format!("{context} {whole:?}"));
        }
        if !db.view().history {
            dense(db, a, &of_attr, context);
        }
        probe_values(db, a, &of_attr, random, context);
    }
}

/// An attribute that was sought often enough to lie in one piece, entity by entity and value by value. The datoms are
/// in the order of AEVT.
fn dense(db: &Db, a: AttrId, of_attr: &[&Datom], context: &str) {
    (0..4).for_each(|_| [Index::Aevt, Index::Avet].into_iter().for_each(|index| db.warm(index, a)));
    let facts = |fits: &dyn Fn(&Datom) -> bool| -> Vec<(u64, Value)> {
        of_attr.iter().filter(|datom| fits(datom)).map(|datom| (datom.e.0, datom.v.clone())).collect()
    };
    let of = |piece: &Dense<'_>, rows: std::ops::Range<usize>| -> Vec<(u64, Value)> {
        rows.map(|row| (piece.entities()[row], piece.values().get(row).to_value())).collect()
    };
    for datom in of_attr {
        db.dense(Index::Aevt, a, |piece| {
            let expected = facts(&|other| other.e == datom.e);
            assert_eq!(of(piece, piece.of_entity(datom.e.0)), expected, "{context} {a:?} of {}", datom.e);
        });
        db.dense(Index::Avet, a, |piece| {
            let expected = facts(&|other| other.v.identical(&datom.v));
            assert_eq!(
                of(piece, piece.of_value(&datom.v.as_ref())),
                expected,
                "{context} {a:?} with {:?}",
                datom.v
            );
        });
    }
}

fn probe_values(db: &Db, a: AttrId, of_attr: &[&Datom], random: &mut Random, context: &str) {
    let mut values: Vec<Value> =
        of_attr.iter().map(|datom| datom.v.clone()).filter(|_| random.one_in(2)).collect();
    values.extend((0..3).map(|_| value(random, Some(ValueType::Long))));
    values.sort_by(Value::cmp_index);
    let mut expected: Vec<(u32, u64, u64)> = Vec::new();
    for (i, v) in values.iter().enumerate() {
        let rows = of_attr.iter().filter(|datom| datom.v.identical(v));
        expected.extend(rows.map(|datom| (i as u32, datom.e.0, datom.t.0)));
    }
    expected.sort_unstable();
    let probe = db.probe_values(a, &Column::Mixed(values.clone()), true).unwrap();
    let found = (0..probe.input.len()).map(|i| (probe.input[i], probe.e[i], probe.t[i]));
    assert_eq!(found.collect::<Vec<_>>(), expected, "{context} probe values {a:?} {values:?}");
}

fn log(db: &Db, model: &Model, context: &str) {
    let bodies = db.log(T(2), T(5), 2).unwrap();
    let some = model.line.iter().filter(|body| (2..5).contains(&body.t.0)).take(2);
    let expected: Vec<_> = some.map(|body| model.told(body)).collect();
    assert!(bodies.iter().map(|body| &**body).eq(&expected), "{context} log {bodies:?} {expected:?}");
    for body in &model.line {
        if let Some(id) = body.client_id {
            let found = db.transaction_by_client_id(id).unwrap().unwrap();
            assert_eq!(found.t, body.t, "{context} client id");
        }
        let last = model.line.iter().rev().find(|other| other.instant <= body.instant).unwrap().t;
        assert_eq!(
            db.point(Point::Instant(body.instant)).unwrap(),
            last,
            "{context} instant {}",
            body.instant
        );
    }
    assert_eq!(db.transaction_by_client_id(3).unwrap(), None);
    assert_eq!(db.point(Point::Instant(0)).unwrap(), T(0));
}

fn assert_rows(found: &[Datom], expected: &[Datom], context: &str) {
    if found == expected {
        return;
    }
    let missing: Vec<&Datom> = expected.iter().filter(|datom| !found.contains(datom)).collect();
    let extra: Vec<&Datom> = found.iter().filter(|datom| !expected.contains(datom)).collect();
    panic!(
        "{context}\nmissing {missing:?}\nextra {extra:?}\n{} rows, {} expected",
        found.len(),
        expected.len()
    );
}
