//! Reads from trees whose leaves have several mini-blocks, compared with the facts that were written.

use std::ops::Bound;

use super::*;
use crate::datoms::split_mix;
use crate::segment::Reads;
use crate::{AttrId, Batch, Column, Columns, Decimal, Range};

const LEAVES: NodeLimits = NodeLimits { rows: 300, weight: 1 << 20, children: 8 };
const MORE_SCHEMA: &str = "[{:db/ident :n/amount :db/valueType :db.type/bigdec :db/cardinality :db.cardinality/one
                             :db/index true}
                            {:db/ident :n/pair :db/valueType :db.type/tuple :db/cardinality :db.cardinality/one
                             :db/tupleTypes [:db.type/long :db.type/bigdec] :db/index true}]";

fn declared() -> Db {
    commit_at(&start(), MORE_SCHEMA, 6, Some(2))
}

fn attribute(db: &Db, name: &str) -> AttrId {
    db.schema().attribute_of(&Keyword::new(format!("n/{name}"))).unwrap().id
}

fn entity(e: u64) -> u64 {
    EntityId::new(Partition::USER, 1000 + e).0
}

/// The integer `n` as a decimal with `scale` zeros after the point.
fn decimal(n: u64, scale: u64) -> Value {
    Decimal::new((n * 10_u64.pow(scale as u32)) as i64, scale as u32).unwrap().to_value()
}

/// The entities of `range` in ascending order, and the number of segments that the scan reads.
fn scanned(db: &Db, range: &Range) -> (Vec<u64>, u64) {
    let reads = Arc::new(Reads::default());
    let db = db.counting(&reads).unwrap();
    let (before, _) = reads.so_far();
    let (mut scan, mut batch, mut found) = (db.scan(range, Columns::E), Batch::new(None), Vec::new());
    while scan.next(&mut batch).unwrap() {
        found.extend_from_slice(&batch.e);
    }
    found.sort_unstable();
    (found, reads.so_far().0 - before)
}

#[test]
fn decimal_and_tuple_bounds_match_every_scale_and_read_only_their_leaves() {
    // Each number has 70 entities, in three scales.
    let pair =
        |n: u64, scale| Value::Tuple([Some(Value::Long(1)), Some(decimal(n, scale))].as_slice().into());
    for name in ["amount", "pair"] {
        let value = |n, scale| if name == "pair" { pair(n, scale) } else { decimal(n, scale) };
        let facts = (0..4200).map(|e| (e, name, value(e / 70, e % 3), true)).collect();
        let (db, _) = indexed(&with(&declared(), facts), LEAVES, &Arc::new(MemoryPort::default()));
        let a = attribute(&db, name);
        for n in 0..20 {
            let of = |n: u64| Vec::from_iter((n * 70..n * 70 + 70).map(entity));
            let (found, segments) = scanned(&db, &Range::attr_value(a, value(n, n % 4)));
            assert!(found == of(n) && segments <= 2, "{name} {n}: {segments} segments");
            let between =
                Range::attr_values(a, Bound::Excluded(value(n, 0)), Bound::Excluded(value(n + 2, 2)));
            let (found, segments) = scanned(&db, &between);
            assert!(found == of(n + 1) && segments <= 4, "{name} {n}: {segments} segments");
            let probe = db.probe_values(a, &Column::Mixed(vec![value(n, 1)]), false).unwrap();
            assert_eq!(probe.e, of(n));
        }
    }
}

/// Facts of the attribute `name` for entities that are consecutive, dense, and then sparse.
fn facts_of(name: &str, random: &mut u64) -> Vec<(u64, Value)> {
    let (mut facts, mut e) = (Vec::new(), 0);
    for i in 0..2100 {
        e += 1 + split_mix::next(random) % [1, 4, 900][i / 700];
        let n = split_mix::next(random) % 5000;
        match name {
            "name" => {
                facts.push((e, Value::String(format!("the name {}", if i < 900 { n % 7 } else { n }).into())))
            }
            "amount" => facts.push((e, decimal(n, if i < 900 { 2 } else { n % 3 }))),
            _ => facts.extend((0..n % 12).map(|k| (e, Value::Ref(EntityId(entity(n % 400 + k * k * k)))))),
        }
    }
    facts
}

/// Looks up every `stride`-th of `facts` by entity and by value, along with absent and duplicate keys.
fn check_lookups(db: &Db, a: AttrId, facts: &[(u64, Value)], shown: &[(u64, Value)], stride: usize) {
    let sample = || facts.iter().step_by(stride);
    let mut entities: Vec<u64> =
        sample().map(|(e, _)| entity(*e) + u64::from(e % 11 == 0 && stride > 1)).collect();
    entities.sort_unstable();
    let probe = db.probe_entities(a, &entities, false).unwrap();
    let found = (0..probe.input.len()).map(|row| (probe.input[row], probe.v.get(row).to_value()));
    let expected = (0_u32..).zip(&entities).flat_map(|(i, key)| {
        let rows = shown[shown.partition_point(|(e, _)| entity(*e) < *key)..].iter();
        rows.take_while(move |(e, _)| entity(*e) == *key).map(move |(_, v)| (i, v.clone()))
    });
    assert!(found.eq(expected), "by entity, stride {stride}");

    let mut values: Vec<&Value> = sample().take(300).map(|(_, v)| v).collect();
    values.sort_by(|x, y| x.cmp_index(y));
    let mut keys = Column::of(values[0].value_type());
    values.iter().for_each(|v| keys.push(v.as_ref()));
    let probe = db.probe_values(a, &keys, false).unwrap();
    let expected = (0_u32..)
        .zip(values)
        .flat_map(|(i, key)| shown.iter().filter(move |(_, v)| v == key).map(move |(e, _)| (i, entity(*e))));
    assert!(probe.input.into_iter().zip(probe.e).eq(expected), "by value, stride {stride}");
}

#[test]
fn lookups_and_scans_find_the_facts_of_the_present_and_the_past() {
    let mut random = 38;
    for name in ["name", "amount", "link"] {
        let facts = facts_of(name, &mut random);
        let part = |keep: &dyn Fn(usize) -> bool| -> Vec<(u64, Value)> {
            facts.iter().enumerate().filter(|(i, _)| keep(*i)).map(|(_, fact)| fact.clone()).collect()
        };
        let changed = |db: &Db, facts: Vec<(u64, Value)>, added| {
            with(db, facts.into_iter().map(|(e, v)| (e, name, v, added)).collect())
        };
        let past = changed(&declared(), part(&|i| i % 5 != 0), true);
        let db = changed(&changed(&past, part(&|i| i % 5 == 0), true), part(&|i| i % 10 == 1), false);
        let (db, _) = indexed(&db, LEAVES, &Arc::new(MemoryPort::default()));
        let a = attribute(&db, name);
        let then = db.as_of(past.basis());
        for (db, shown) in [(db, part(&|i| i % 10 != 1)), (then, part(&|i| i % 5 != 0))] {
            // The widest strides come first, before the attribute has been read often enough to be folded.
            [701, 37, 3, 1].into_iter().for_each(|stride| check_lookups(&db, a, &facts, &shown, stride));
            assert_eq!(
                scanned(&db, &Range::attr(a)).0,
                Vec::from_iter(shown.iter().map(|(e, _)| entity(*e)))
            );
        }
    }
}
