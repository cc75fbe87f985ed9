//! Random databases with history: random schemas, and the same facts in several representations.

use std::sync::Arc;

use annals_db::{Code, Context, Db, Error, Incarnation, Limits, Options, T, TxBody, transact};
use annals_edn::read_one;
use annals_query::{Datalog, filter};

use crate::random::Random;
use crate::segments::{open_remote, write_index, write_small_leaves};

/// Names of entities, as tempids and as values of the unique `:u`.
pub const ENTITIES: usize = 9;

/// Attributes: name, type, and whether it may have many values: `l`, `s` and `r` are asked with `get-else`.
const ATTRIBUTES: [(&str, &str, bool); 11] = [
    ("l", "long", false),
    ("i", "long", true),
    ("s", "string", false),
    ("k", "keyword", true),
    ("d", "double", true),
    ("b", "boolean", true),
    ("r", "ref", false),
    ("m", "ref", true),
    ("t", "instant", false),
    ("c", "bigdec", true),
    ("p", "tuple :db/tupleTypes [:db.type/bigdec :db.type/long]", false),
];

/// The further attributes of a large database. `o` always has many values.
const MORE_ATTRIBUTES: [(&str, &str, bool); 5] = [
    ("o", "ref", true),
    ("q", "tuple :db/tupleTypes [:db.type/long :db.type/string]", false),
    ("g", "uuid", false),
    ("n", "bigint", false),
    ("f", "float", false),
];

const PREDICATES: &str = "
 {:db/ident :f/quiet? :db/fn {:params [?e] :where [(not [?e :l 1])]}}
 {:db/ident :f/near? :db/fn {:params [?e ?of]
   :rules [[(close ?x ?y) [?x :m ?y]] [(close ?x ?y) [?x :m ?z] (close ?z ?y)]]
   :where [(or-join [?e ?of] [(= ?e ?of)] (close ?of ?e))]}}
 {:db/ident :f/added? :db/fn {:params [?e ?a ?v ?tx ?added] :where [[(= ?added true)]]}}";

/// Filters, as forms.
const FILTERS: [&str; 5] = ["(not= ?v 2)", "f/quiet?", "(f/near? ?e [:u 3])", "f/added?", "(= ?added true)"];

/// The name of a world whose attributes are declared in another way.
pub const FLIPPED: &str = "with other indexes";

/// The entities and values of a database. One with more than [`ENTITIES`] entities is large: it has more attributes and
/// values, and some entities are hubs.
#[derive(Clone, Copy)]
pub struct Domain {
    /// the number of entities
    pub entities: usize,
    /// the id of the first entity, once it exists
    pub first_id: u64,
}

/// One past, told in several ways that no query can tell apart.
pub struct World {
    /// what its facts are made of
    pub domain: Domain,
    /// the value after each transaction, all in novelty; the place is the t
    pub at: Vec<Db>,
    /// read from an index of a part of it, and novelty
    partly: Db,
    /// read from an index of all of it
    wholly: Db,
    /// the same in a remote store, with a tiny cache
    remote: Db,
    /// with every attribute indexed that is not, and the other way round
    flipped: Db,
}

/// One view of a world.
pub struct Seen {
    /// the view of novelty
    pub db: Db,
    /// the same of every other way
    pub others: Vec<(&'static str, Db)>,
    /// the filter, and the view without it
    pub filtered: Option<(&'static str, Db)>,
}

impl Domain {
    fn is_large(self) -> bool {
        self.entities > ENTITIES
    }

    fn attributes(self) -> impl Iterator<Item = (&'static str, &'static str, bool)> {
        ATTRIBUTES.into_iter().chain(MORE_ATTRIBUTES.into_iter().filter(move |_| self.is_large()))
    }

    /// A value of an attribute. In a large database, a few values are frequent and many are rare.
    pub fn value(self, attribute: &str, random: &mut Random) -> String {
        if !self.is_large() || random.chance(40) {
            return value(attribute, random);
        }
        let (number, any) = (random.below(self.entities) as i64 / 2 - 5, random.below(self.entities));
        match attribute {
            "u" => any.to_string(),
            "r" | "m" | "o" => format!("[:u {any}]"),
            "l" | "i" => number.to_string(),
            "s" => format!("\"{}{number}\"", random.pick(&["a", "b", "a common prefix "])),
            "k" => format!(":{}k{}", random.pick(&["", "a/", "a.b/"]), any % 7),
            "d" if any == 0 => random.pick(&["##Inf", "##-Inf"]).to_owned(),
            "d" | "f" => format!("{number}.{}", random.pick(&["0", "5"])),
            "t" => format!("#inst \"{}\"", 1960 + any % 90),
            "c" => format!("{number}{}M", random.pick(&["", ".0", ".5", ".50"])),
            "p" => format!("[{number}{}M {}]", random.pick(&["", ".0"]), random.pick(&["0", "1", "nil"])),
            "n" => format!("{}N", i128::from(number) << (32 * random.below(3))),
            _ => value(attribute, random),
        }
    }

    /// Assertions about entity `u`.
    fn facts(self, u: usize, random: &mut Random) -> Vec<String> {
        let mut forms = Vec::new();
        for (attribute, ..) in self.attributes() {
            let tries = if attribute == "o" { 2 + self.entities / (4 * u + 4) } else { 1 };
            for _ in 0..tries {
                if random.chance(30) {
                    forms.push(format!("[:db/add [:u {u}] :{attribute} {}]", self.value(attribute, random)));
                }
            }
        }
        forms
    }
}

fn schema(domain: Domain, random: &mut Random, flip: bool) -> String {
    let mut forms = vec![
        "{:db/ident :u :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}"
            .to_owned(),
    ];
    for (name, ty, may_be_many) in domain.attributes() {
        let cardinality = if name == "o" || (may_be_many && random.chance(60)) { "many" } else { "one" };
        let index = random.chance(50) != flip;
        forms.push(format!(
            "{{:db/ident :{name} :db/valueType :db.type/{ty} :db/cardinality :db.cardinality/{cardinality} :db/index {index}}}"
        ));
    }
    format!("[{} {PREDICATES}]", forms.join(" "))
}

fn decided(db: &Db, text: &str, now: i64) -> Result<Arc<TxBody>, Error> {
    let functions = Datalog::default();
    let limits = Limits::default();
    let context = Context { now, limits, functions: &functions, ..Context::default() };
    transact(db, &read_one(text).expect("generated tx-data are EDN"), &context)
}

fn commit(db: &Db, text: &str, now: i64) -> Db {
    let body = decided(db, text, now).unwrap_or_else(|error| panic!("{text}: {error}"));
    db.apply(&body).expect("a decided transaction applies")
}

/// The transactions after the schema, as text.
fn transactions(domain: Domain, random: &mut Random) -> Vec<String> {
    let all: Vec<String> = (0..domain.entities).map(|u| format!("{{:u {u}}}")).collect();
    let mut texts = vec![format!("[{}]", all.join(" "))];
    for _ in 0..2 + random.below(4) {
        let forms: Vec<String> = (0..domain.entities).flat_map(|u| domain.facts(u, random)).collect();
        texts.push(format!("[{}]", forms.join(" ")));
        let gone: Vec<String> = (0..domain.entities / 3)
            .map(|_| {
                format!(
                    "[:db/retract [:u {}] :{}]",
                    random.below(domain.entities),
                    random.pick(&["l", "i", "s", "m"])
                )
            })
            .collect();
        texts.push(format!("[{}]", gone.join(" ")));
    }
    if random.chance(30) {
        let at = 1 + random.below(texts.len() - 1);
        texts.insert(at, format!("[{{:db/ident :{} :db/index true}}]", random.pick(&["l", "s", "d"])));
    }
    texts
}

/// A database of `entities` entities after some transactions that add, replace and retract.
pub fn world(entities: usize, random: &mut Random) -> World {
    let domain = Domain { entities, first_id: 0 };
    let empty = Db::empty(Incarnation(7), Options::default());
    let mut same = Random(random.0);
    let text = schema(domain, random, false);
    let other = schema(domain, &mut same, true);
    let (mut at, mut flipped) = (vec![empty.clone(), commit(&empty, &text, 1)], commit(&empty, &other, 1));
    for (now, text) in (2..).zip(transactions(domain, random)) {
        at.push(commit(&at[at.len() - 1], &text, now));
        flipped = commit(&flipped, &text, now);
    }
    let last = at.len() - 1;
    let middle = 1 + random.below(last);
    let mut partly = indexed(&at[middle]);
    for body in at[last].log(T(middle as u64 + 1), T(u64::MAX), usize::MAX).expect("the log reads") {
        partly = partly.apply(&body).expect("what follows applies");
    }
    let first = annals_db::identify::entid(&at[last], &read_one("[:u 0]").expect("it is EDN"));
    let domain = Domain { first_id: first.ok().flatten().expect("the first entity exists").0, ..domain };
    let remote = Db::open(open_remote(write_small_leaves(&at[last], 1024)).0);
    World { domain, partly, wholly: indexed(&at[last]), remote, flipped, at }
}

/// The value read from an index of all that it holds.
fn indexed(db: &Db) -> Db {
    Db::open(write_index(db, Arc::default()))
}

/// A value of an attribute, from so few that joins find something.
pub fn value(attribute: &str, random: &mut Random) -> String {
    match attribute {
        "u" => random.below(ENTITIES).to_string(),
        "l" | "i" => random.below(5).to_string(),
        "s" => format!("\"{}\"", random.pick(&["a", "b", "c", "ab"])),
        "k" => format!(":{}", random.pick(&["x", "y"])),
        "d" => random.pick(&["0.0", "1.0", "2.5", "-0.0", "##NaN"]).to_owned(),
        "t" => format!("#inst \"202{}\"", random.below(4)),
        "p" => format!("[{} {}]", random.pick(&["1M", "1.0M", "nil"]), random.below(2)),
        "c" => random.pick(&["1M", "1.0M", "2.5M", "3M"]).to_owned(),
        "q" => {
            format!("[{} {}]", random.pick(&["0", "1", "2", "nil"]), random.pick(&["\"a\"", "\"b\"", "nil"]))
        }
        "g" => format!("#uuid \"{:x}0000000-0000-0000-0000-000000000001\"", random.below(16)),
        "n" => format!("{}N", random.below(5)),
        "f" => random.pick(&["0.0", "-0.0", "0.1", "2.5"]).to_owned(),
        "b" => random.pick(&["true", "false"]).to_owned(),
        _ => format!("[:u {}]", random.below(ENTITIES)),
    }
}

/// Views, each with all of its parts or some.
struct View {
    as_of: Option<T>,
    since: Option<T>,
    history: bool,
    filter: Option<&'static str>,
}

impl View {
    fn of(&self, db: &Db) -> Db {
        let db = self.unfiltered(db);
        match self.filter {
            None => db,
            Some(text) => filter(&db, &read_one(text).expect("a filter reads")).expect("the filter is sound"),
        }
    }

    fn unfiltered(&self, db: &Db) -> Db {
        let db = self.as_of.map_or_else(|| db.clone(), |t| db.as_of(t));
        let db = self.since.map_or_else(|| db.clone(), |t| db.since(t));
        if self.history { db.history() } else { db }
    }

    /// The same without `as_of`, of a database that was stopped then.
    fn stopped(&self) -> View {
        View { as_of: None, ..*self }
    }
}

fn view(random: &mut Random, last: usize) -> View {
    let point = |random: &mut Random| T(1 + random.below(last) as u64);
    View {
        as_of: random.chance(50).then(|| point(random)),
        since: random.chance(30).then(|| point(random)),
        history: random.chance(30),
        filter: random.chance(40).then(|| random.pick(&FILTERS)),
    }
}

/// The present, its history, and four views picked at random among all compositions.
pub fn views(world: &World, random: &mut Random) -> Vec<Seen> {
    let last = world.at.len() - 1;
    let plain = |history| View { as_of: None, since: None, history, filter: None };
    let mut views = vec![plain(false), plain(true)];
    views.extend((0..4).map(|_| view(random, last)));
    views.iter().map(|view| seen(world, view)).collect()
}

fn seen(world: &World, view: &View) -> Seen {
    let db = view.of(&world.at[world.at.len() - 1]);
    let mut others = vec![
        ("partly indexed", view.of(&world.partly)),
        ("wholly indexed", view.of(&world.wholly)),
        ("remote", view.of(&world.remote)),
        (FLIPPED, view.of(&world.flipped)),
    ];
    if let Some(t) = view.as_of {
        others.push(("stopped then", view.stopped().of(&world.at[t.0 as usize])));
    }
    Seen {
        filtered: view.filter.map(|text| (text, view.unfiltered(&world.at[world.at.len() - 1]))),
        db,
        others,
    }
}

/// The errors of identifiers that identify nothing, such as text.
pub fn is_no_identifier(code: Code) -> bool {
    matches!(code, Code::NotAKeyword | Code::NotAnEntity | Code::NotAnAttribute | Code::InvalidLookupRef)
}
