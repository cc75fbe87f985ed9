//! Random read policies on random databases, compared with a naive evaluation of the same conditions.

use std::fmt::Write;
use std::sync::Arc;

use annals_db::database::is_public;
use annals_db::{
    AttrId, Batch, Column, Columns, Datom, Db, EntityId, Filter, Incarnation, Index, Keyword, Options, Range,
    T, Value,
};
use annals_edn::{Error, read_one};
use annals_query::policy::Policies;
use annals_seeds::{scaled, seeds};

use crate::policies::{actor, commit, datoms, outcome, try_commit};
use crate::random::Random;
use crate::support::{index, index_remotely};

const ENTITIES: usize = 90;
const TAGS: [&str; 3] = ["a", "b", "c"];
const REFS: [&str; 2] = ["x/one", "x/many"];

const SCHEMA: &str = "[
 {:db/ident :x/id :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :x/tag :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :x/tags :db/valueType :db.type/string :db/cardinality :db.cardinality/many}
 {:db/ident :x/n :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :x/price :db/valueType :db.type/bigdec :db/cardinality :db.cardinality/one}
 {:db/ident :x/one :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :x/many :db/valueType :db.type/ref :db/cardinality :db.cardinality/many}]";

const QUERIES: [&str; 18] = [
    "[:find ?e ?a ?v ?tx ?op :where [?e ?a ?v ?tx ?op] [?e :x/id]]",
    "[:find ?n :where [?e :x/id \"3\"] [?e :x/n ?n]]",
    "[:find ?v :where [[:x/id \"4\"] :x/many ?v]]",
    "[:find ?e :where [?e :x/tag \"a\"]]",
    "[:find ?i ?j :where [?e :x/id ?i] [?e :x/many ?f] [?f :x/id ?j]]",
    "[:find (max ?n) (min ?n) :where [_ :x/n ?n]]",
    "[:find (count ?e) (sum ?p) :where [?e :x/price ?p]]",
    "[:find ?e ?n :where [?e :x/n ?n] [(> ?n 2)] :order-by [[?n :desc]] :limit 3]",
    "[:find ?e :where [?e :x/id] (not [?e :x/one ?f] [?f :x/tag \"b\"] [?e :x/one ?f])]",
    "[:find ?e :where [?e :x/id] (not-join [?e] [?f :x/one ?e])]",
    "[:find ?e ?n :where [?e :x/id] [(get-else $ ?e :x/n -1) ?n]]",
    "[:find ?e :where [(ground \"7\") ?i] [(vector :x/id ?i) ?r] [(entid $ ?r) ?e]]",
    "[:find ?e ?c :where [?e :x/id] [(q [:find (count ?f) . :in $ ?e :where [?f :x/many ?e]] $ ?e) ?c]]",
    "[:find (pull ?e [* {:x/one [:x/n {:x/many 2}]} :x/_many]) :where [?e :x/tag]]",
    "[:find (pull ?f [*]) :where [_ :x/many ?f]]",
    "[:find ?e ?a ?v :where [(tx-ids $ 2 nil) [?tx ...]] [(tx-data $ ?tx) [[?e ?a ?v]]]]",
    "[:find ?e ?a :where [?e ?a 3]]",
    "[:find ?e ?v :where [?tx :x/tag \"a\"] [?e :x/n ?v ?tx]]",
];

/// A condition on an entity.
enum Condition {
    /// It has this literal, or the claim `?tag` or `?group`, as a value of `:x/tag` or `:x/tags`.
    Tagged(&'static str, &'static str),
    /// It is the caller, by `:x/id`.
    Caller,
    /// It refers to the caller, who is given as a lookup ref.
    RefersToCaller(&'static str),
    /// The caller has this tag.
    CallerTagged(&'static str),
    /// The claim `?tag` has this value.
    ClaimIs(&'static str),
    /// A comparison, which only the query engine evaluates.
    Below(i64),
    Forward(&'static str, Box<Condition>),
    Backward(&'static str, Box<Condition>),
    Not(Box<Condition>),
    Or(Box<[Condition; 2]>),
    And(Box<[Condition; 2]>),
    /// `Or` as a rule.
    Rule(Box<[Condition; 2]>),
}

/// The present facts and the caller's claims.
struct World<'a> {
    db: &'a Db,
    facts: Vec<Datom>,
    sub: String,
    tag: &'static str,
}

fn id(db: &Db, name: &str) -> AttrId {
    db.schema().attribute_of(&Keyword::new(name)).expect("it is installed").id
}

impl World<'_> {
    fn of(&self, a: &str) -> impl Iterator<Item = &Datom> {
        let a = id(self.db, a);
        self.facts.iter().filter(move |fact| fact.a == a)
    }

    fn has(&self, e: EntityId, a: &str, text: &str) -> bool {
        self.of(a).any(|fact| fact.e == e && fact.v == Value::String(text.into()))
    }

    fn holds(&self, condition: &Condition, e: EntityId, group: &str) -> bool {
        let own = |a| self.of(a).filter(move |fact| fact.e == e);
        let refers = |fact: &Datom, inner| matches!(fact.v, Value::Ref(to) if self.holds(inner, to, group));
        match condition {
            Condition::Tagged(a, "?tag") => self.has(e, a, self.tag),
            Condition::Tagged(a, "?group") => self.has(e, a, group),
            Condition::Tagged(a, tag) => self.has(e, a, tag),
            Condition::Caller => self.has(e, "x/id", &self.sub),
            Condition::RefersToCaller(a) => own(a).any(|fact| refers(fact, &Condition::Caller)),
            Condition::CallerTagged(tag) => self.of("x/id").any(|fact| {
                fact.v == Value::String(self.sub.as_str().into()) && self.has(fact.e, "x/tag", tag)
            }),
            Condition::ClaimIs(tag) => self.tag == *tag,
            Condition::Below(most) => own("x/n").any(|fact| matches!(fact.v, Value::Long(n) if n < *most)),
            Condition::Forward(a, inner) => own(a).any(|fact| refers(fact, inner)),
            Condition::Backward(a, inner) => {
                self.of(a).any(|fact| fact.v == Value::Ref(e) && self.holds(inner, fact.e, group))
            }
            Condition::Not(inner) => !self.holds(inner, e, group),
            Condition::Or(both) | Condition::Rule(both) => both.iter().any(|x| self.holds(x, e, group)),
            Condition::And(both) => both.iter().all(|x| self.holds(x, e, group)),
        }
    }
}

fn condition(random: &mut Random, depth: usize) -> Condition {
    let inner = |random: &mut Random| condition(random, depth - 1);
    match random.below(if depth == 0 { 9 } else { 22 }) {
        0..=3 => Condition::Tagged(
            random.pick(&["x/tag", "x/tags"]),
            random.pick(&["a", "?tag", "?tag", "?group"]),
        ),
        4 => Condition::Caller,
        5 => Condition::RefersToCaller(random.pick(&REFS)),
        6 => Condition::CallerTagged(random.pick(&TAGS)),
        7 => Condition::ClaimIs(random.pick(&TAGS)),
        8 => Condition::Below(random.below(6) as i64),
        9..=12 => Condition::Forward(random.pick(&REFS), Box::new(inner(random))),
        13 | 14 => Condition::Backward(random.pick(&REFS), Box::new(inner(random))),
        15 | 16 => Condition::Not(Box::new(inner(random))),
        17 | 18 => Condition::Or(Box::new([inner(random), inner(random)])),
        19 => Condition::And(Box::new([inner(random), inner(random)])),
        _ => Condition::Rule(Box::new([inner(random), inner(random)])),
    }
}

/// Writes conditions as clauses.
#[derive(Default)]
struct Writer {
    names: usize,
    rules: String,
}

impl Writer {
    /// The variables that `clauses` on `x` share with their context.
    fn shared(x: &str, clauses: &str) -> String {
        let all = [x, "?sub", "?me", "?tag", "?group"];
        let is_used = |name: &&str| *name == x || clauses.contains(name);
        all.into_iter().filter(is_used).collect::<Vec<_>>().join(" ")
    }

    fn clauses(&mut self, condition: &Condition, x: &str) -> String {
        self.names += 1;
        let (y, rule) = (format!("?y{}", self.names), format!("rule{}", self.names));
        match condition {
            Condition::Tagged(a, tag) if tag.starts_with('?') => format!("[{x} :{a} {tag}]"),
            Condition::Tagged(a, tag) => format!("[{x} :{a} {tag:?}]"),
            Condition::Caller => format!("[{x} :x/id ?sub]"),
            Condition::RefersToCaller(a) => format!("[{x} :{a} ?me]"),
            Condition::CallerTagged(tag) => format!("[{y} :x/id ?sub] [{y} :x/tag {tag:?}]"),
            Condition::ClaimIs(tag) => format!("[(= ?tag {tag:?})]"),
            Condition::Below(most) => format!("[{x} :x/n {y}] [(< {y} {most})]"),
            Condition::Forward(a, inner) => format!("[{x} :{a} {y}] {}", self.clauses(inner, &y)),
            Condition::Backward(a, inner) => format!("{} [{y} :{a} {x}]", self.clauses(inner, &y)),
            Condition::Not(inner) => {
                let body = self.clauses(inner, x);
                format!("(not-join [{}] {body})", Writer::shared(x, &body))
            }
            Condition::And(both) => format!("{} {}", self.clauses(&both[0], x), self.clauses(&both[1], x)),
            Condition::Or(both) | Condition::Rule(both) => {
                let (first, second) = (self.clauses(&both[0], x), self.clauses(&both[1], x));
                let shared = Writer::shared(x, &format!("{first} {second}"));
                if let Condition::Or(_) = condition {
                    return format!("(or-join [{shared}] (and {first}) (and {second}))");
                }
                write!(self.rules, "[({rule} {shared}) {first}] [({rule} {shared}) {second}]")
                    .expect("it fits");
                format!("({rule} {shared})")
            }
        }
    }
}

/// A further condition on the other parts of a datom, as a clause and as a function.
type Extra = (&'static str, fn(&World<'_>, &Datom) -> bool);

const EXTRAS: [Extra; 8] = [
    ("", |_, _| true),
    ("", |_, _| true),
    ("", |_, _| true),
    ("", |_, _| true),
    ("(not [?a :db/ident :x/n])", |world, datom| datom.a != id(world.db, "x/n")),
    ("(not [?tx :x/tag \"b\"])", |world, datom| !world.has(EntityId::of_tx(datom.t), "x/tag", "b")),
    ("[(not= ?v 3)]", |_, datom| datom.v != Value::Long(3)),
    ("[(true? ?added)]", |_, datom| datom.added),
];

fn change(random: &mut Random, db: &Db, forms: usize) -> Db {
    let mut text = format!("[:db/add \"datomic.tx\" :x/tag {:?}]", random.pick(&TAGS));
    let mut used = Vec::new();
    for _ in 0..forms {
        let (e, a) =
            (random.below(ENTITIES), random.pick(&["tag", "tags", "n", "price", "one", "many", "many"]));
        let value = match a {
            "tag" | "tags" => format!("{:?}", random.pick(&TAGS)),
            "n" => random.below(6).to_string(),
            "price" => format!("{}.5M", random.below(6)),
            _ => format!("[:x/id \"{}\"]", random.below(ENTITIES) / (1 + random.below(8))),
        };
        if !used.contains(&(e, a)) {
            used.push((e, a));
            let op = if random.chance(85) { "add" } else { "retract" };
            write!(text, "[:db/{op} [:x/id \"{e}\"] :x/{a} {value}]").expect("it fits");
        }
    }
    commit(db, &format!("[{text}]"))
}

fn database(random: &mut Random) -> Db {
    let mut db = commit(&Db::empty(Incarnation(3), Options::default()), SCHEMA);
    db =
        commit(&db, &format!("[{}]", String::from_iter((0..ENTITIES).map(|i| format!("{{:x/id \"{i}\"}}")))));
    let indexed_at = random.below(8);
    for round in 0..5 {
        db = change(random, &db, 130);
        if round == indexed_at {
            db = if round % 2 == 0 { index(&db) } else { index_remotely(&db) };
        }
    }
    db
}

/// Hides all datoms but those that were found visible.
struct Listed(std::collections::HashSet<Datom>);

impl Filter for Listed {
    fn keep(&self, _: &Db, rows: &Batch) -> Result<Vec<bool>, Error> {
        let datom = |i: usize| Datom {
            e: EntityId(rows.e[i]),
            a: AttrId(rows.a[i]),
            v: rows.v.get(i).to_value(),
            t: T(rows.t[i]),
            added: rows.added[i],
        };
        Ok((0..rows.rows).map(|i| self.0.contains(&datom(i))).collect())
    }

    fn name(&self) -> &str {
        "listed"
    }
}

/// Compares every kind of read of `restricted` with the `visible` part of `whole`.
fn compare(restricted: &Db, whole: &Db, visible: &Arc<Listed>, case: &str) {
    let naive = whole.filtered(visible.clone());
    let entities: Vec<u64> =
        datoms(&whole.present(), &Range::attr(id(whole, "x/id"))).iter().map(|d| d.e.0).collect();
    // Point reads come first, so that their verdicts are not yet remembered.
    for (e, a) in entities.iter().step_by(4).zip(["x/n", "x/many", "x/tag"].into_iter().cycle()) {
        let read = |db: &Db| db.values(EntityId(*e), id(whole, a)).expect("it reads");
        assert_eq!(read(restricted), read(&naive), "{case}: {a} of {e}");
        let referrers = |db: &Db| db.referrers(EntityId(*e)).expect("it reads");
        assert_eq!(referrers(restricted), referrers(&naive), "{case}: referrers of {e}");
    }
    for query in QUERIES {
        assert_eq!(outcome(restricted, query), outcome(&naive, query), "{case}: {query}");
    }
    let n = id(whole, "x/n");
    for range in Index::ALL.map(Range::all).into_iter().chain([Range::attr(n), Range::attr_by_value(n)]) {
        let mut expected = datoms(whole, &range);
        expected.retain(|datom| visible.0.contains(datom));
        assert_eq!(datoms(restricted, &range), expected, "{case}: {range:?}");
        let (mut scan, mut batch, mut rows) = (restricted.scan(&range, Columns::NONE), Batch::new(None), 0);
        while scan.next(&mut batch).expect("it reads") {
            assert!(batch.e.is_empty() && batch.a.is_empty() && batch.v.is_empty());
            rows += batch.rows;
        }
        assert_eq!(rows, expected.len(), "{case}: {range:?}");
    }
    let probes = |db: &Db| {
        let forward = db.probe_entities(id(db, "x/many"), &entities, true).expect("it reads");
        let backward =
            db.probe_values(id(db, "x/one"), &Column::Ref(entities.clone()), false).expect("it reads");
        format!("{forward:?} {backward:?}")
    };
    assert_eq!(probes(restricted), probes(&naive), "{case}");
    let log =
        |db: &Db| db.log(T(1), T(99), 99).expect("it reads").into_iter().flat_map(|body| body.datoms.clone());
    let expected: Vec<Datom> = log(whole).filter(|datom| visible.0.contains(datom)).collect();
    assert_eq!(log(restricted).collect::<Vec<_>>(), expected, "{case}: log");
}

/// Checks one random policy. Returns whether it shows some entities and hides others.
fn check(seed: u64, policies: &Policies) -> bool {
    let random = &mut Random(seed);
    let (db, tree, (extra, also)) = (database(random), condition(random, 3), EXTRAS[random.below(8)]);
    let mut writer = Writer::default();
    let clauses = format!("{} {extra}", writer.clauses(&tree, "?e"));
    // No shape has a function call on the entity, so the second predicate is always evaluated as a query.
    let define = |name: &str, more: &str| {
        let body = format!(":rules [{}] :where [{clauses} {more}]", writer.rules);
        format!(
            "{{:db/ident :p/{name} :db/fn {{:params [?e ?a ?v ?tx ?added ?sub ?me ?tag [?group ...]] {body}}}}}"
        )
    };
    let functions = format!("[{} {}]", define("fast", ""), define("slow", "[(some? ?e)]"));
    let present =
        try_commit(&db, &functions).unwrap_or_else(|error| panic!("seed {seed}: {error} {functions}"));
    let (sub, tag) = (random.below(ENTITIES / 4).to_string(), random.pick(&TAGS));
    let groups = &TAGS[random.below(3)..];
    let claims = format!("{{:sub {sub:?} :me [:x/id {sub:?}] :tag {tag:?} :groups {groups:?}}}");
    let world = World { db: &present, facts: datoms(&present, &Range::all(Index::Aevt)), sub, tag };
    let speculative = change(random, &present.fork(), 20);
    let mut verdicts = std::collections::HashMap::new();
    let mut all = datoms(&speculative.history(), &Range::all(Index::Eavt));
    all.retain(|datom| {
        let holds = || groups.iter().any(|group| world.holds(&tree, datom.e, group));
        is_public(datom.e, datom.a) || (*verdicts.entry(datom.e).or_insert_with(holds) && also(&world, datom))
    });
    let visible = Arc::new(Listed(all.into_iter().collect()));
    let views: [fn(&Db) -> Db; 5] = [
        |db| db.as_of(T(5)),
        |db| db.since(T(4)),
        Db::history,
        |db| db.at(T(7)).expect("it is kept"),
        Db::clone,
    ];
    let (view, source) = (views[random.below(5)], if random.chance(30) { &speculative } else { &present });
    for name in ["fast", "slow"] {
        let call = format!("(p/{name} ?e ?a ?v ?tx ?added ?claim/sub ?claim/me ?claim/tag ?claim/groups)");
        let (call, case) = ([read_one(&call).expect("it reads")], format!("seed {seed}, {name}, {clauses}"));
        let restrict = |db: &Db| policies.restrict(db, &present, &call, &actor(&claims)).expect(&case);
        compare(&restrict(&present), &present, &visible, &case);
        compare(&view(&restrict(source)), &view(source), &visible, &case);
    }
    verdicts.values().filter(|verdict| **verdict).count() > 2 && verdicts.values().any(|verdict| !verdict)
}

#[test]
fn random_policies_agree_with_a_naive_filter() {
    const SEEDS: u64 = 40;
    // All databases have the same incarnation and basis, so a stale compiled predicate would be noticed.
    let policies = Policies::default();
    let selective = seeds(0..SEEDS).filter(|seed| check(*seed, &policies)).count() as u64;
    assert!(selective * 3 > scaled(SEEDS), "only {selective} policies were selective");
}
