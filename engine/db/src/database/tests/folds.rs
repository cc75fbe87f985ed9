//! Tests that folds are created after enough reads, replace the sources, and are ignored once they are stale.

use super::smoke::{FRIEND, NAME, body, declared, text};
use crate::novelty::Tuning;
use crate::tests::rows;
use crate::{Column, Datom, Db, EntityId, Index, Range, T, Value};

/// Entities with a friend and a name that changes now and then, spread over several runs.
fn changing() -> Db {
    let mut db = declared(Tuning { tail: 8, ratio: 8 });
    for i in 0..90u64 {
        let e = EntityId(i % 30 + 1);
        let old = db.values(e, NAME).unwrap().pop().map(|(old, _)| (e, NAME, old, false));
        let mut facts: Vec<_> = old.into_iter().collect();
        facts.push((e, NAME, text(&format!("{i}")), true));
        if i < 30 {
            facts.push((e, FRIEND, Value::Ref(EntityId(i / 2 + 1)), true));
        }
        db = db.apply(&body(&db, &facts)).unwrap();
        // Reading sorts what is new: into several runs, if it is done now and then.
        for range in [Range::attr(NAME), Range::attr_by_value(NAME)] {
            assert_eq!(rows(&db, &range).len() as u64, (i + 1).min(30));
        }
    }
    db
}

fn is_folded(db: &Db, range: &Range) -> bool {
    let window = db.sources.window();
    let fold = db.sources.fold_entry(range.index, NAME, &window).expect("the view nets");
    fold.made().as_ref().is_some_and(|made| made.hi == window.hi)
}

/// Reads until the fold is made; every read answers the same.
fn read_often(db: &Db, range: &Range) -> Vec<Datom> {
    let first = rows(db, range);
    for _ in 0..20 {
        assert_eq!(rows(db, range), first);
    }
    assert!(is_folded(db, range), "{range:?}");
    first
}

#[test]
fn what_is_read_often_is_folded_and_stays_right() {
    let db = changing();
    let names = read_often(&db, &Range::attr(NAME));
    assert_eq!(names.len(), 30);
    assert_eq!(read_often(&db, &Range::attr_by_value(NAME)).len(), 30);
    let keys: Vec<u64> = (0..40).collect();
    let found = db.probe_entities(NAME, &keys, true).unwrap();
    let shown = names.iter().map(|datom| (datom.e.0 as u32, datom.t.0));
    assert!(found.input.iter().copied().zip(found.t.iter().copied()).eq(shown));
    let mut values = Column::of(crate::ValueType::String);
    ["66", "7", "80"].into_iter().for_each(|name| values.push(text(name).as_ref()));
    assert_eq!(db.probe_values(NAME, &values, false).unwrap().input, [0, 2], "7 was replaced");
    let of =
        |e: u64| db.dense(Index::Aevt, NAME, |piece| piece.values().get(piece.of_entity(e).start).to_value());
    assert_eq!(of(7), Some(names[6].v.clone()));
    let with = |name| db.dense(Index::Avet, NAME, |piece| piece.of_value(&text(name).as_ref()).len());
    assert_eq!((with("66"), with("7")), (Some(1), Some(0)));
    let some = Range::attr_values(
        NAME,
        std::ops::Bound::Excluded(text("66")),
        std::ops::Bound::Included(text("70")),
    );
    assert_eq!(rows(&db, &some).len(), 4);
}

#[test]
fn a_new_event_leaves_the_fold_to_older_values() {
    let db = changing();
    let old = read_often(&db, &Range::attr(NAME));
    let e = EntityId(3);
    let other = db.apply(&body(&db, &[(e, FRIEND, Value::Ref(EntityId(9)), true)])).unwrap();
    assert_eq!(rows(&other, &Range::attr(NAME)), old, "it is of another attribute");
    let (held, _) = other.values(e, NAME).unwrap().pop().expect("it has a name");
    let new = other.apply(&body(&other, &[(e, NAME, held, false), (e, NAME, text("new"), true)])).unwrap();
    let names = rows(&new, &Range::attr(NAME));
    assert_eq!(names.iter().filter(|datom| datom.v == text("new")).count(), 1);
    assert_eq!(names.len(), 30);
    assert_eq!(rows(&db, &Range::attr(NAME)), old);
    assert_eq!(read_often(&new, &Range::attr(NAME)), names);
}

#[test]
fn the_past_has_folds_of_its_own() {
    let db = changing();
    for (index, range) in [(Index::Aevt, Range::attr(NAME)), (Index::Avet, Range::attr_by_value(NAME))] {
        assert_eq!(range.index, index);
        let present = read_often(&db, &range);
        for t in [75, 85, 89] {
            let then = db.at(T(t)).unwrap();
            let past = read_often(&db.as_of(T(t)), &range);
            assert_eq!(past, rows(&then, &range));
            assert_ne!(past, present);
        }
        assert_eq!(rows(&db, &range), present);
    }
}
