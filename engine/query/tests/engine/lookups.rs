//! Lookups of few and of many keys, in segments and novelty.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex};

use annals_db::build::{SegmentSink, build};
use annals_db::segment::{Base, Build, Hash, Segment, SegmentPort};
use annals_db::split_mix::nth;
use annals_db::{Db, Incarnation, Lineage, Options};
use annals_edn::Error;
use annals_query::{Datum, QueryCtx};

use crate::support::{all, answer, apply, arguments, index, memory_budget, prepared};

/// Enough rows for a table to store narrow values.
const ITEMS: u64 = 17_000;
const ORDERS: u64 = 3_000;

/// An attribute of items: its name, its type, and the value of an item as EDN. Several values stop fitting a narrow
/// form near the end.
type ItemAttribute = (&'static str, &'static str, fn(u64) -> Option<String>);

const ATTRIBUTES: &[ItemAttribute] = &[
    ("small", "long", |i| Some(format!("{}", (nth(i) % 2000) as i64 - 1000))),
    ("wide", "long", |i| Some(format!("{}", if i < ITEMS - 500 { i as i64 } else { nth(i) as i64 }))),
    ("price", "bigdec", |i| Some(format!("{}.{:02}M", nth(i) % 900, i % 100))),
    ("rate", "bigdec", |i| Some(format!("{}.5{}M", i % 7, if i < ITEMS - 500 { "" } else { "0" }))),
    ("kind", "keyword", |i| (i % 50 > 0).then(|| format!(":k{}", nth(i) % 5))),
    ("label", "string", |i| Some(format!("\"é{}\"", if i < ITEMS - 500 { i % 3 } else { i }))),
    ("rare", "long", |i| (i % 400 == 0 || i < 40).then(|| i.to_string())),
];

fn attribute(name: &str, ty: &str, cardinality: &str) -> String {
    format!(
        "{{:db/ident :{name} :db/valueType :db.type/{ty} :db/cardinality :db.cardinality/{cardinality} :db/index true}}"
    )
}

fn transacted(mut db: Db, forms: impl Iterator<Item = String>) -> Db {
    for some in forms.collect::<Vec<_>>().chunks(2000) {
        db = apply(&db, &format!("[{}]", some.join(" ")));
    }
    db
}

fn with_schema(attributes: impl Iterator<Item = String>) -> Db {
    transacted(Db::empty(Incarnation(7), Options::default()), attributes)
}

/// The entities that have `attribute`, ascending.
fn entities(db: &Db, attribute: &str) -> Vec<String> {
    let rows = answer(db, &format!("[:find ?e :where [?e :{attribute}]]"), "").expect("it runs");
    printed(rows).into_iter().flatten().collect()
}

fn printed(rows: Vec<Vec<Datum>>) -> Vec<Vec<String>> {
    rows.iter().map(|row| row.iter().map(|cell| cell.to_edn().to_string()).collect()).collect()
}

/// Items, and orders that refer to random items and share labels with them.
fn shop() -> Db {
    let others =
        [("tag", "long", "many"), ("item", "ref", "one"), ("gift", "ref", "many"), ("note", "string", "one")];
    let schema = ATTRIBUTES.iter().map(|(name, ty, _)| attribute(name, ty, "one"));
    let db =
        with_schema(schema.chain(others.map(|(name, ty, cardinality)| attribute(name, ty, cardinality))));
    let item = |i: u64| {
        let entry = |(name, _, value): &ItemAttribute| Some(format!(":{name} {}", value(i)?));
        let tags: Vec<String> = (0..nth(i) % 3).map(|tag| tag.to_string()).collect();
        let entries: Vec<String> = ATTRIBUTES.iter().filter_map(entry).collect();
        format!("{{{} :tag [{}]}}", entries.join(" "), tags.join(" "))
    };
    let db = transacted(db, (0..ITEMS).map(item));
    let items = entities(&db, "small");
    let order = |i: u64| {
        let item = |seed: u64| &items[(nth(seed) % ITEMS) as usize];
        let note = ITEMS - 1 - nth(i) % 700;
        format!("{{:item {} :gift [{} {}] :note \"é{note}\"}}", item(i), item(i / 2), item(i + ORDERS))
    };
    transacted(db, (0..ORDERS).map(order))
}

/// Checks the join of `[?o left ?k]` with `right`, which has the key as its entity or its value, against nested loops
/// over two scans. Different plans and memory limits select different lookups and strategies.
fn check_join(db: &Db, left: &str, right: &str) {
    let scan = |find: &str, pattern: &str| {
        printed(answer(db, &format!("[:find {find} :where {pattern}]"), "").expect("it runs"))
    };
    let out = if right.contains("?x") { "?x" } else { "" };
    let mut by_key: HashMap<String, Vec<Vec<String>>> = HashMap::new();
    for row in scan(&format!("?k {out}"), right) {
        by_key.entry(row[0].clone()).or_default().push(row);
    }
    let mut expected = Vec::new();
    for row in scan("?o ?k", &format!("[?o :{left} ?k]")) {
        expected.extend(by_key.get(&row[1]).into_iter().flatten().map(|found| [&row[..1], found].concat()));
    }
    assert!(!expected.is_empty(), "{left} {right}");
    expected.sort();
    let (query, args) = (format!("[:find ?o ?k {out} :where [?o :{left} ?k] {right}]"), arguments(db, ""));
    let prepared = prepared(&query, &args);
    for seed in 0..8 {
        let ctx = memory_budget(if seed % 4 == 3 { 2 << 20 } else { 1 << 30 });
        let rows = if seed == 0 { prepared.run(&args, ctx) } else { prepared.run_any_plan(&args, ctx, seed) };
        let mut found = printed(all(rows.expect("it starts")).expect("it runs"));
        found.sort();
        assert!(
            found == expected,
            "seed {seed} of {query}: {} rows instead of {}",
            found.len(),
            expected.len()
        );
    }
}

#[test]
fn scattered_keys_find_the_same_rows_as_scans() {
    let indexed = index(&shop());
    let items = entities(&indexed, "small");
    let change = |i: u64| {
        let item = &items[i as usize * 50];
        format!("[:db/add {item} :small {}] [:db/add {item} :tag 9] [:db/retract {item} :label]", i + 5000)
    };
    let db = transacted(indexed.clone(), (0..300).map(change));
    for (name, ..) in ATTRIBUTES {
        check_join(&db, "item", &format!("[?k :{name} ?x]"));
    }
    for right in
        ["[?k :tag ?x]", "[?k :tag]", "[?k :tag 1]", "[?k :kind :k2]", "[?x :gift ?k]", "[_ :gift ?k]"]
    {
        check_join(&db, "item", right);
    }
    check_join(&db, "note", "[?x :label ?k]");
    check_join(&db, "small", "[?x :rare ?k]");
    for view in [db.as_of(indexed.basis()), db.history()] {
        check_join(&view, "gift", "[?k :small ?x]");
    }
}

/// A store whose cache holds a few segments, and which counts how often each segment is decoded.
#[derive(Default)]
struct SmallCache {
    stored: HashMap<Hash, Vec<u8>>,
    recent: Mutex<VecDeque<(Hash, Arc<Segment>)>>,
    reads: Mutex<HashMap<Hash, usize>>,
}

impl SegmentSink for SmallCache {
    fn put(&mut self, hash: Hash, stored: &[u8]) -> Result<(), Error> {
        self.stored.insert(hash, stored.to_vec());
        Ok(())
    }
}

impl SegmentPort for SmallCache {
    fn get(&self, hashes: &[Hash]) -> Result<Vec<Arc<Segment>>, Error> {
        let mut recent = self.recent.lock().expect("no holder panics");
        let get = |hash: &Hash| {
            if let Some((_, segment)) = recent.iter().find(|(known, _)| known == hash) {
                return Ok(segment.clone());
            }
            *self.reads.lock().expect("no holder panics").entry(*hash).or_default() += 1;
            let segment = Arc::new(Segment::decode(hash, &self.stored[hash])?);
            recent.truncate(5);
            recent.push_front((*hash, segment.clone()));
            Ok(segment)
        };
        hashes.iter().map(get).collect()
    }
}

#[test]
fn scattered_keys_read_no_segment_more_than_twice() {
    const ROWS: u64 = 140_000;
    let schema = [("amount", "long"), ("few", "ref"), ("most", "ref")];
    let db = with_schema(schema.into_iter().map(|(name, ty)| attribute(name, ty, "one")));
    let db = transacted(db, (0..ROWS).map(|i| format!("{{:amount {i}}}")));
    let ids = entities(&db, "amount");
    let counts = [("few", 12_000), ("most", 30_000)];
    let refs = counts.into_iter().flat_map(|(name, count)| (0..count).map(move |i| (name, nth(i) % ROWS)));
    let db = transacted(db, refs.map(|(name, row)| format!("{{:{name} {}}}", ids[row as usize])));
    let (mut store, job) = (SmallCache::default(), Build { incarnation: db.incarnation(), raft_index: 1 });
    let root = build(&db, job, Lineage::default(), &mut store).expect("it is indexed");
    let store = Arc::new(store);
    let db = Db::open(Base::open(root, store.clone()).expect("it opens"));
    for (name, count) in counts {
        let query = format!("[:find (sum ?v) :with ?o :where [?o :{name} ?e] [?e :amount ?v]]");
        let args = arguments(&db, "");
        let (prepared, sum) = (prepared(&query, &args), (0..count).map(|i| nth(i) % ROWS).sum::<u64>());
        for seed in 0..8 {
            store.reads.lock().expect("no holder panics").clear();
            let rows = prepared.run_any_plan(&args, QueryCtx::default(), seed).expect("it starts");
            assert_eq!(all(rows).expect("it runs"), [[Datum::long(sum as i64)]]);
            let most = store.reads.lock().expect("no holder panics").values().copied().max();
            assert!(most <= Some(2), "seed {seed} of {query} read a segment {most:?} times");
        }
    }
}
