//! Tests that a bulk load equals the same transactions, or is declined.

use annals_edn::read_one;
use annals_seeds::seeds;

use super::*;
use crate::build::bulk::{Loader, Scratch};
use crate::build::contents::Contents;
use crate::tests::attribute;
use crate::text::Search;
use crate::{Context, Limits, split_mix, transact};

const ATTRIBUTES: [(&str, &str, &str, &str); 8] = [
    ("key", "long", "one", ":db/unique :db.unique/identity"),
    ("price", "bigdec", "one", ":db/unique :db.unique/value"),
    ("text", "string", "one", ":db/fulltext true :db/index true"),
    ("tags", "symbol", "many", ":db/index true"),
    ("parts", "ref", "many", ":db/isComponent true"),
    ("link", "ref", "one", ""),
    ("pair", "tuple", "one", ":db/tupleTypes [:db.type/ref :db.type/double]"),
    ("both", "tuple", "one", ":db/tupleAttrs [:b/link :b/text] :db/index true"),
];

struct Memory {
    port: Arc<MemoryPort>,
}

impl Scratch for Memory {
    fn put(&self, hash: Hash, stored: &[u8]) -> Result<()> {
        self.port.put(hash, stored);
        Ok(())
    }

    fn is_local(&self) -> bool {
        true
    }
}

struct Records {
    state: u64,
    count: u64,
    /// Whether a record may collide with an earlier one.
    collides: bool,
}

impl Records {
    fn below(&mut self, n: u64) -> u64 {
        split_mix::next(&mut self.state) % n
    }

    fn number(&mut self) -> u64 {
        self.count += 1;
        let n = if self.collides && self.below(8) == 0 { self.below(self.count) } else { self.count };
        n * 37 % 1_009
    }

    fn record(&mut self) -> String {
        let (text, tag) =
            (["red fox", "a long common prefix 1", "a long common prefix 2 fox"], ["a", "b/c", "b.a/c"]);
        let entries = [
            format!(":db/id {}", self.number()),
            format!(":db/ident :kind/k{}", self.number()),
            format!(":b/key {}", self.number()),
            format!(":b/price -{}.{}M", self.number(), ["5", "50"][self.below(2) as usize]),
            format!(":b/text {:?}", text[self.below(3) as usize]),
            format!(":b/tags [{} {}]", tag[self.below(3) as usize], tag[self.below(3) as usize]),
            format!(":b/parts [{{:b/text \"fox\"}} {{:b/tags a :b/link {{:b/key {}}}}}]", self.number()),
            format!(":b/link {{:b/key {}}}", self.number()),
            format!(":b/pair [{} 0.5]", self.below(9)),
        ];
        let chosen =
            entries.into_iter().enumerate().filter(|(at, _)| self.below(if *at < 2 { 6 } else { 2 }) == 0);
        format!("{{{} :db/doc \"x\"}}", Vec::from_iter(chosen.map(|(_, entry)| entry)).join(" "))
    }

    fn batch(&mut self) -> String {
        format!("[{}]", Vec::from_iter((0..self.below(6)).map(|_| self.record())).join(" "))
    }
}

fn evaluate(db: &Db, text: &str, id: u128) -> Result<Arc<TxBody>> {
    let (limits, client_id) = (Limits::default(), Some(id));
    transact(
        db,
        &read_one(text).unwrap(),
        &Context { now: 9, limits, client_id, request_hash: 3, ..Context::default() },
    )
}

fn declared() -> Db {
    ATTRIBUTES.iter().fold(Db::empty(INCARNATION, Options::default()), |db, (name, kind, many, rest)| {
        let types = format!(":db/valueType :db.type/{kind} :db/cardinality :db.cardinality/{many}");
        commit(&db, &format!("[{{:db/ident :b/{name} {types} {rest}}}]"))
    })
}

fn load(base: &Base, batches: &[String], scratch: &Memory) -> Result<Base> {
    let mut loader = Loader::within((SMALL, 2_000), base, base.t().0 + 1_000, 0, scratch)?;
    for (batch, t) in batches.iter().zip(base.t().0 + 1..) {
        loader.append(Arc::unwrap_or_clone(evaluate(loader.db(), batch, t.into())?))?;
    }
    loader.finish(&|_, _| ())
}

fn assert_same(loaded: &Db, expected: &Db, seed: u64) {
    for contents in Contents::ALL {
        assert_eq!(contents.first_difference(loaded, expected).unwrap(), None, "{contents}, seed {seed}");
    }
    let log =
        |db: &Db| Vec::from_iter(db.log(T(1), T(u64::MAX), usize::MAX).unwrap().iter().map(|it| it.encode()));
    assert_eq!((log(loaded), loaded.next_counter()), (log(expected), expected.next_counter()), "seed {seed}");
    let found = |db: &Db| {
        let search = Search::parse("fox", None).unwrap();
        format!("{:?}", db.search(attribute(db, "b/text"), &search, true, &|_, _| Ok(())).unwrap())
    };
    assert_eq!(found(loaded), found(expected), "seed {seed}");
}

#[test]
fn a_load_equals_its_transactions_or_is_declined() {
    let (mut declined, mut most_levels) = (0, 0);
    for seed in seeds(0..60) {
        let scratch = Memory { port: Arc::default() };
        let mut records = Records { state: seed, count: 0, collides: seed % 2 == 1 };
        let mut expected = commit(&declared(), "[{:db/id 2000 :b/text \"old fox\"}]");
        expected = commit(&expected, "[{:db/id 2000 :b/text \"new fox\"}]");
        let mut base = indexed(&expected.fork(), SMALL, &scratch.port).0.base().unwrap().clone();
        for _ in 0..3 {
            let batches = Vec::from_iter((0..=records.below(12)).map(|_| records.batch()));
            let Ok(loaded) = load(&base, &batches, &scratch) else {
                assert!(records.collides, "seed {seed}");
                declined += 1;
                continue;
            };
            let mut lineage = Lineage(base.root.lineage);
            for batch in &batches {
                let body = evaluate(&expected, batch, (expected.basis().0 + 1).into()).unwrap();
                (expected, lineage) = (expected.apply(&body).unwrap(), lineage.next(&body.encode()));
            }
            check(&loaded, SMALL);
            assert_eq!(loaded.root.lineage, lineage.0);
            assert_same(&Db::open(loaded.clone()), &expected, seed);
            let tags = attribute(&expected, "b/tags");
            let counted = loaded.stats.attribute(tags).map_or(0, |stats| stats.datoms);
            assert_eq!(counted, crate::tests::rows(&expected, &Range::attr(tags)).len() as u64);
            (most_levels, base) = (most_levels.max(loaded.levels.len()), loaded);
        }
        let change = "[[:db/retractEntity 2000] {:b/key 37 :b/text \"last fox\"}]";
        let changed = indexed(&commit_at(&Db::open(base), change, 9, None), SMALL, &scratch.port).0;
        assert_same(&changed, &commit_at(&expected, change, 9, None), seed);
    }
    assert!(declined > 10 && most_levels > 2, "{declined} declined, {most_levels} levels");
}

#[test]
fn a_load_that_does_more_than_add_facts_is_declined() {
    let scratch = Memory { port: Arc::default() };
    let (db, _) = indexed(&commit(&declared(), "[{:db/id 1 :b/key 1}]"), SMALL, &scratch.port);
    let cases: [(&[&str], &str); 8] = [
        (&["{:db/id 1 :b/key 2}"], "replaces a value of :b/key"),
        (&["{:db/id \"a\" :b/key 2}"], "tempid"),
        (&["{:db/id :b/link :db/isComponent true}"], "changes the schema"),
        (&["{:db/id :b/price :db.attr/preds pos?}"], "changes the schema"),
        (&["{:b/price 1.0M}", "{:b/price 1.00M}"], "same value of :b/price"),
        (&["{:db/id 2 :b/link 1}", "{:db/id 2 :b/link 2}"], "state :b/link"),
        (&["{:db/id 2 :b/tags a}", "{:db/id 2 :b/tags [a b]}"], "state :b/tags"),
        (&["{:db/id 2 :b/link 1}", "{:db/id 2 :b/text \"a\"}"], "state :b/both"),
    ];
    for (records, reason) in cases {
        let batches = Vec::from_iter(records.iter().map(|record| format!("[{record}]")));
        let error = load(db.base().unwrap(), &batches, &scratch).err().expect(reason);
        assert!(error.code() == Code::Unsupported && error.message().contains(reason), "{error}");
    }
}
