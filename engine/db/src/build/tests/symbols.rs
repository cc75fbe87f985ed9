//! Tests of trees in which symbols are sorted by code point, as in roots of format 1.

use std::cmp::Ordering;

use annals_edn::Symbol;

use super::*;
use crate::segment::leaf_writer::{LeafRow, OwnedRow, encode_leaf, span};
use crate::segment::sep::Sep;
use crate::segment::{Leaf, symbols};

const SCHEMA: &str = "[{:db/ident :n/sym :db/valueType :db.type/symbol :db/cardinality :db.cardinality/many
                        :db/index true}
                       {:db/ident :n/pair :db/valueType :db.type/tuple :db/tupleTypes [:db.type/symbol :db.type/long]
                        :db/cardinality :db.cardinality/many :db/index true}
                       {:db/ident :n/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one}]";

/// The order of values below a root of format 1.
fn by_code_point(x: &Value, y: &Value) -> Ordering {
    match (x, y) {
        (Value::Symbol(x), Value::Symbol(y)) => x.as_str().cmp(y.as_str()),
        (Value::Tuple(x), Value::Tuple(y)) => {
            let slots = x.iter().flatten().zip(y.iter().flatten()).map(|(x, y)| by_code_point(x, y));
            slots.into_iter().find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
        }
        _ => x.cmp_index(y),
    }
}

fn before(index: Index, x: &OwnedRow, y: &OwnedRow) -> Ordering {
    let (e, a, v) = (x.e.cmp(&y.e), x.a.cmp(&y.a), by_code_point(&x.v, &y.v));
    let fact = match index {
        Index::Eavt => e.then(a).then(v),
        Index::Aevt => a.then(e).then(v),
        Index::Avet => a.then(v).then(e),
    };
    fact.then(y.t.cmp(&x.t))
}

/// The tree as a version wrote it to which symbols were texts.
fn as_written_then(tree: &Tree) -> Tree {
    let leaves = (0..tree.entries().len()).map(|at| tree.leaf(at).unwrap());
    let mut rows: Vec<OwnedRow> = leaves
        .flat_map(|leaf| (0..leaf.len()).map(|at| OwnedRow::of(&leaf, at)).collect::<Vec<_>>())
        .collect();
    rows.sort_by(|x, y| before(tree.index(), x, y));
    let (mut then, mut remade, mut from) = (tree.clone(), Vec::new(), 0);
    for (at, entry) in tree.entries().iter().enumerate() {
        let own = &rows[from..from + entry.count as usize];
        let refs: Vec<LeafRow<'_>> = own.iter().map(OwnedRow::row).collect();
        let history = tree.leaf(at).unwrap().is_history();
        let leaf = Leaf::read(&encode_leaf(tree.index(), history, &refs)).unwrap();
        let sep = match from {
            0 => Sep::default(),
            _ => Sep::between(tree.index(), &rows[from - 1].datom(), &own[0].datom()),
        };
        remade.push((at, Entry { sep, span: span(&refs, history), ..entry.clone() }, Arc::new(leaf)));
        from += own.len();
    }
    then.remake(remade);
    then
}

fn symbol(n: u64) -> Value {
    let names = ["shift", "bit/and", "zip", "arith/sub", "bit.wide/or", "a-b/c", "a/z", "a"];
    Value::Symbol(Symbol::new(format!("{}{}", names[n as usize % names.len()], n / 40)))
}

#[test]
fn symbols_that_lie_by_code_point_are_put_in_order() {
    let mut db = commit(&Db::empty(INCARNATION, Options::default()), SCHEMA);
    let pair = |n: u64| Value::Tuple([Some(symbol(n)), Some(Value::Long(n as i64 % 3))].as_slice().into());
    for round in 0..4_u64 {
        let of = |e: u64| {
            let n = e * 7 + round * 5;
            let gone = (round > 0).then(|| (e, "sym", symbol(e * 7 + (round - 1) * 5), false));
            let facts = [(e, "sym", symbol(n), true), (e, "pair", pair(n + 1), true)];
            facts.into_iter().chain([(e, "name", text(format!("{round}{e}")), round == 0)]).chain(gone)
        };
        db = with(&db, (0..24).flat_map(of).filter(|fact| round == 0 || fact.1 != "name").collect());
    }
    let port = Arc::new(MemoryPort::default());
    let (db, _) = indexed(&db, SMALL, &port);
    let base = db.base().unwrap();
    assert!(base.root.symbols_as_keywords);
    let level = base.base_level();
    let holders = symbols::holders(db.schema(), &base.stats);
    assert_eq!(holders.len(), 2);
    for history in [false, true] {
        let now = Index::ALL.map(|index| if history { level.history(index) } else { level.current(index) });
        let mut then = now.map(as_written_then);
        assert!(then.iter().zip(now).all(|(then, now)| rows(then) != rows(now)), "the two orders differ");
        symbols::put_in_order(&mut then, &holders).unwrap();
        for (tree, now) in then.iter().zip(now) {
            assert_eq!(rows(tree), rows(now));
            for (row, _) in rows(now) {
                let key = crate::Key { e: Some(row.e), a: Some(row.a), v: Some(row.v.clone()) };
                let mut found = tree.leaves(&Range::prefix(tree.index(), key));
                assert!(found.next().is_some_and(|part| !part.unwrap().1.is_empty()), "{row:?}");
            }
        }
    }
}
