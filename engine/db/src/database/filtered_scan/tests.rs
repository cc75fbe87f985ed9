//! Tests of scans from either end, and of the estimates that read leaves, on skewed data in levels and novelty.

use std::ops::Bound;
use std::sync::Arc;

use bigdecimal::BigDecimal;

use crate::build::build_within;
use crate::build::levels::LevelPolicy;
use crate::build::writer::NodeLimits;
use crate::database::Restriction;
use crate::schema::bootstrap::attr;
use crate::segment::{Base, Build, CountingPort, MemoryPort, Reads};
use crate::tests::{PortSink, attribute, commit_at, scanned};
use crate::{
    Batch, Columns, Datom, Db, Direction, EntityId, Incarnation, Index, Lineage, Options, Range, Result, T,
    Value, ValueType,
};

const ENTITIES: u64 = 3000;
const LEAF_ROWS: usize = 128;
const DIRECTIONS: [Direction; 2] = [Direction::Forward, Direction::Backward];

/// Asserts that a scan of `range` from either end returns `expected`, the rows in index order.
pub(in crate::database) fn check_from_both_ends(db: &Db, range: &Range, expected: &[Datom], context: &str) {
    for direction in DIRECTIONS {
        let mut found = scanned(db.scan_from(range, Columns::ALL, direction, expected.len() % 7));
        if direction == Direction::Backward {
            found.reverse();
        }
        let is_same = |(x, y): (&Datom, &Datom)| Index::Eavt.cmp(&x.as_ref(), &y.as_ref()).is_eq();
        assert_eq!(found.len(), expected.len(), "{context} {direction:?} {range:?}");
        assert_eq!(found.iter().zip(expected).position(|pair| !is_same(pair)), None, "{context} {range:?}");
    }
}

#[test]
fn scans_from_both_ends_return_the_rows_of_a_plain_scan_in_every_view() {
    let Skewed { db, .. } = Skewed::new();
    let (number, price, plain) = (attribute(&db, "number"), attribute(&db, "price"), attribute(&db, "plain"));
    let mut ranges = Vec::from(Index::ALL.map(Range::all));
    ranges.extend([
        Range::attr_value(number, Value::Long(0)),
        Range::attr_values(number, Bound::Excluded(Value::Long(0)), Bound::Included(Value::Long(2000))),
        Range::attr_value(price, decimal(0)),
        Range::attr_values(price, Bound::Included(decimal(0)), Bound::Excluded(decimal(500))),
        Range::attr_values(plain, Bound::Included(Value::Long(10)), Bound::Unbounded),
        Range::attr_by_value(attr::TX_INSTANT),
        Range::attr(attr::TX_ID),
    ]);
    let views = [
        ("current", db.clone()),
        ("history", db.history()),
        ("as of", db.as_of(T(3))),
        ("since", db.since(T(2))),
        ("restricted", db.restricted(Arc::new(EvenEntities))),
    ];
    for (name, db) in &views {
        for range in &ranges {
            let expected = scanned(db.scan(range, Columns::ALL));
            check_from_both_ends(db, range, &expected, name);
        }
    }
}

#[test]
fn the_first_rows_of_a_frequent_value_read_few_leaves() {
    for direction in DIRECTIONS {
        for (name, v) in [("number", Value::Long(0)), ("price", decimal(0))] {
            let Skewed { db, reads } = Skewed::new();
            let before = reads.so_far().0;
            let range = Range::attr_value(attribute(&db, name), v);
            let (mut scan, mut batch) = (db.scan_from(&range, Columns::E, direction, 8), Batch::new(None));
            assert!(scan.next(&mut batch).unwrap());
            assert!((1..=32).contains(&batch.rows), "{name} {direction:?}: {} rows", batch.rows);
            let leaves = reads.so_far().0 - before;
            assert!(leaves <= 8, "{name} {direction:?}: {leaves} leaves");
        }
    }
}

#[test]
fn batches_grow_and_keep_the_requested_columns_and_type() {
    let Skewed { db, .. } = Skewed::new();
    let range = Range::attr_by_value(attribute(&db, "number"));
    for direction in DIRECTIONS {
        let (mut scan, mut sizes) = (db.scan_from(&range, Columns::V, direction, 4), Vec::new());
        let mut batch = Batch::new(Some(ValueType::Long));
        while scan.next(&mut batch).unwrap() {
            assert!(
                batch.e.is_empty() && matches!(&batch.v, crate::Column::Long(v) if v.len() == batch.rows)
            );
            sizes.push(batch.rows);
        }
        assert_eq!(sizes.iter().sum::<usize>() as u64, ENTITIES);
        assert!(sizes[0] <= 16 && sizes.len() < 100, "{direction:?} {sizes:?}");
    }
}

#[test]
fn a_range_of_decimals_is_split_into_parts_with_the_same_rows() {
    let Skewed { db, .. } = Skewed::new();
    let range = Range::attr_by_value(attribute(&db, "price"));
    let parts = db.split(&range, 300);
    assert!(parts.len() >= 5, "{} parts", parts.len());
    let found: Vec<Datom> = parts.iter().flat_map(|part| scanned(db.scan(part, Columns::ALL))).collect();
    assert!(found == scanned(db.scan(&range, Columns::ALL)));
}

#[test]
fn close_counts_distinguish_frequent_and_rare_values() {
    let Skewed { db, .. } = Skewed::new();
    let (number, price) = (attribute(&db, "number"), attribute(&db, "price"));
    for range in [
        Range::attr_value(number, Value::Long(0)),
        Range::attr_value(number, Value::Long(1230)),
        Range::attr_value(number, Value::Long(1231)),
        Range::attr_value(price, decimal(0)),
        Range::attr_values(number, Bound::Excluded(Value::Long(0)), Bound::Included(Value::Long(700))),
        Range::entity(EntityId(77)),
    ] {
        let exact = scanned(db.scan(&range, Columns::ALL)).len() as u64;
        let counted = db.count_closely(&range).unwrap();
        assert!(counted.abs_diff(exact) <= exact / 10, "{counted} for {exact}: {range:?}");
        let restricted = db.restricted(Arc::new(EvenEntities));
        assert_eq!(restricted.count_closely(&range).unwrap(), restricted.count(&range).unwrap());
    }
}

#[test]
fn a_sample_of_indexed_values_shows_their_skew_and_reads_few_leaves() {
    let Skewed { db, reads } = Skewed::new();
    let (number, before) = (attribute(&db, "number"), reads.so_far().0);
    let values = db.sample_values(number, 200).unwrap();
    assert!(reads.so_far().0 - before <= 8);
    assert!((180..=210).contains(&values.len()), "{} values", values.len());
    let zeros = values.iter().filter(|v| **v == Value::Long(0)).count();
    assert!((140..=195).contains(&zeros), "{zeros} zeros");
    assert_eq!(db.sample_values(number, 200).unwrap(), values);
    assert!(db.restricted(Arc::new(EvenEntities)).sample_values(number, 200).unwrap().is_empty());
}

/// A database in which nine entities in ten have the value zero, with updates in a newer level and in novelty.
struct Skewed {
    db: Db,
    reads: Arc<Reads>,
}

impl Skewed {
    fn new() -> Skewed {
        let (port, reads) = (Arc::new(MemoryPort::default()), Arc::new(Reads::default()));
        let index = |db: &Db| {
            let limits = NodeLimits { rows: LEAF_ROWS, ..NodeLimits::FORMAT };
            let policy = LevelPolicy { free: 0, amplification: 1 };
            let build = Build { incarnation: db.incarnation(), raft_index: db.basis().0 };
            let root = build_within(limits, policy, db, build, Lineage::default(), &mut PortSink::new(&port));
            let counting = CountingPort { port: port.clone(), reads: reads.clone() };
            Db::open(Base::open(root.unwrap(), Arc::new(counting)).unwrap())
        };
        let db = commit(
            &Db::empty(Incarnation(1), Options::default()),
            "[{:db/ident :number :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}
              {:db/ident :price :db/valueType :db.type/bigdec :db/cardinality :db.cardinality/one :db/index true}
              {:db/ident :plain :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]",
        );
        let db = index(&assign(&db, 1, |e| if e % 10 == 0 { e } else { 0 }));
        let db = index(&assign(&assign(&db, 37, |e| e + 5000), 74, |_| 0));
        assert_eq!(db.base().unwrap().levels.len(), 2);
        let db = (0..12).fold(db, |db, round| assign(&db, 401 + round, |e| e % 3));
        Skewed { db, reads }
    }
}

/// Gives every entity whose id is a multiple of `step` a new value of all attributes. Decimals have two scales.
fn assign(db: &Db, step: u64, value: impl Fn(u64) -> u64) -> Db {
    let entity = |e: u64| {
        let (v, zeros) = (value(e), if e % 7 < 3 { "0" } else { "00" });
        format!("{{:db/id {e} :number {v} :price {v}.{zeros}M :plain {v}}}")
    };
    let maps: Vec<String> = (1..=ENTITIES / step).map(|i| entity(i * step)).collect();
    commit(db, &format!("[{}]", maps.join(" ")))
}

fn commit(db: &Db, text: &str) -> Db {
    let t = db.basis().0 + 1;
    let client_id = (!t.is_multiple_of(3)).then_some(u128::from(1000 - t));
    commit_at(db, text, 1000 + t as i64, client_id)
}

fn decimal(n: i64) -> Value {
    Value::BigDec(Arc::new(BigDecimal::from(n)))
}

struct EvenEntities;

impl Restriction for EvenEntities {
    fn columns(&self) -> Columns {
        Columns::E
    }

    fn keep(&self, rows: &Batch) -> Result<Vec<bool>> {
        self.keep_entities(&rows.e)
    }

    fn keep_entities(&self, entities: &[u64]) -> Result<Vec<bool>> {
        entities.iter().map(|&e| self.keep_entity(e)).collect()
    }

    fn keep_entity(&self, e: u64) -> Result<bool> {
        Ok(e & 1 == 0)
    }
}
