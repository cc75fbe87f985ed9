//! A random history and its copy are equal at every instant, and for odd seeds so is the copy of that.
//!
//! Transactions are generated blindly, and those that the database rejects are dropped. Entities are compared by the first
//! value of `:g/label`, which is not unique.

use std::collections::{BTreeSet, HashMap};

use annals_client::{Client, Db, Edn, Row};
use annals_edn::Node;
use annals_seeds::seeds;
use annals_suite::harness::{Folder, errors};
use annals_wire::v1;
use fastrand::Rng;

use super::{PRINCIPAL, attribute};
use crate::load::rows;

const STEPS: usize = 70;
const DAY_MS: i64 = 86_400_000;
const TX_BASE: i64 = 2 << 42;
/// The name, type and other properties of each attribute.
const ATTRIBUTES: [(&str, &str, &str); 11] = [
    ("g/label", "long", ""),
    ("g/key", "string", ":db/unique :db.unique/identity"),
    ("g/serial", "long", ":db/unique :db.unique/value"),
    ("g/text", "string", ""),
    ("g/_odd", "string", ""),
    ("g/secret", "string", ":db/noHistory true"),
    ("g/price", "bigdec", ""),
    ("g/next", "ref", ""),
    ("g/link", "ref", ""),
    ("g/part", "ref", ":db/isComponent true"),
    ("g/pair", "tuple", ":db/tupleTypes [:db.type/ref :db.type/long]"),
];
/// What a copy with excisions has only at its last instant, apart from composites.
const DEFERRED: [&str; 4] = [":db.attr/preds", ":db.entity/always", ":db.ref/target", ":db.ref/onDelete"];

struct Generator {
    rng: Rng,
    /// The ids of [`ATTRIBUTES`].
    attributes: Vec<u64>,
    entities: Vec<u64>,
    t: u64,
    count: usize,
    excises: bool,
    is_schema_on_read: bool,
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_is_equal_at_every_instant() {
    let folder = Folder::serving(&["--memory"]);
    let client = folder.client();
    for seed in seeds(0..4) {
        let (is_schema_on_read, keeps_history, excises) = (seed % 4 == 2, seed % 5 != 3, seed % 3 == 1);
        let flexibility = if is_schema_on_read { "read" } else { "write" };
        let [original, first, second] = ["original", "first", "second"].map(|name| format!("{name}-{seed}"));
        for name in [&original, &first, &second] {
            folder.ok(&format!(
                "db create {name} --schema-flexibility {flexibility} --keep-history {keeps_history}"
            ));
        }
        let (rng, attributes, entities) = (Rng::with_seed(seed), Vec::new(), vec![7]);
        let mut generator =
            Generator { rng, attributes, entities, t: 0, count: 0, excises, is_schema_on_read };
        let last = generator.fill(&client, &original).await;
        let mut warnings = String::new();
        for (from, to) in [(&original, &first), (&first, &second)].into_iter().take(1 + seed as usize % 2) {
            warnings += &errors(&folder.output(&format!("export {from} {to}.edn --history")));
            folder.ok(&format!("import {to} {to}.edn"));
            let expected = Snapshots::of(&client, &original, false).await;
            let found = Snapshots::of(&client, to, true).await;
            assert!(excises || found.db.basis_t() == expected.db.basis_t(), "seed {seed}: {warnings}");
            for day in (0..=last).filter(|day| keeps_history || *day == last) {
                let is_compared = |fact: &&String| !differs(fact, &warnings, day == last, generator.t);
                let (expected, found) =
                    (expected.at(&client, day, last).await, found.at(&client, day, last).await);
                let missing = Vec::from_iter(expected.difference(&found).filter(is_compared));
                let extra = Vec::from_iter(found.difference(&expected).filter(is_compared));
                assert!(
                    missing.is_empty() && extra.is_empty(),
                    "seed {seed}, {to}, day {day}\nmissing {missing:?}\nextra {extra:?}\n{warnings}"
                );
            }
        }
    }
}

/// Whether the warnings of the export announce that the copy differs in `fact`.
fn differs(fact: &str, warnings: &str, is_last: bool, last_t: u64) -> bool {
    let has = |names: &[&str]| names.iter().any(|name| fact.contains(name));
    let t = fact.strip_prefix("tx").and_then(|rest| rest.split(' ').next()?.parse::<u64>().ok());
    let mut late =
        warnings.lines().filter(|line| line.contains("last instant")).flat_map(|it| it.split([' ', ',']));
    let is_late = late.any(|name| name.starts_with(':') && fact.split(' ').any(|word| word == name));
    (warnings.contains("excisions") && has(&["excise", ":db.alter/attribute"]))
        || (warnings.contains("excisions") && !is_last && has(&DEFERRED))
        || (warnings.contains("the rule of") && has(&DEFERRED[2..]))
        || (is_late && (!is_last || has(&[":db/tupleAttrs"])))
        || (warnings.contains("last instant") && t.is_some_and(|t| t > last_t))
}

impl Generator {
    /// Commits a history, and returns the day of its last transaction.
    async fn fill(&mut self, client: &Client, database: &str) -> i64 {
        let declare = |(at, (name, value_type, rest)): (usize, &(&str, &str, &str))| {
            attribute(name, value_type, &format!(":db/id \"{at:02}\" {rest}"))
        };
        let mut forms = ATTRIBUTES.iter().enumerate().map(declare).collect::<String>()
            + r#"{:db/id "partition" :db/ident :part/p :db.install/_partition :db.part/db}"#;
        let (mut day, mut last) = (0, 0);
        for _ in 0..STEPS {
            let stamp = format!("{{:db/id \"annals.tx\" :db/txInstant {}}}", Edn::instant(day * DAY_MS));
            if let Ok(report) = client.transact(database, &format!("[{stamp} {forms}]")).await {
                let ids = |prefix| report.tempids.iter().filter(move |(name, _)| name.starts_with(prefix));
                self.attributes.extend(ids(&['0', '1'][..]).map(|(_, id)| *id));
                self.entities.extend(ids(&['n'][..]).map(|(_, id)| *id));
                (self.t, last) = (report.t, day);
            }
            day += i64::from(self.rng.u8(..4) == 0);
            forms = (0..self.rng.usize(..4)).map(|_| self.form()).collect();
        }
        assert!(self.t > STEPS as u64 / 3, "only {} transactions were accepted", self.t);
        last
    }

    fn form(&mut self) -> String {
        self.count += 1;
        let (n, e, at) = (self.count, self.entity(), self.rng.usize(1..ATTRIBUTES.len()));
        let [a, label, serial] = [at, 0, 2].map(|at| self.attributes[at]);
        match self.rng.u8(..24) {
            0..6 => {
                let facts = (0..3).map(|_| self.rng.usize(1..ATTRIBUTES.len())).collect::<BTreeSet<_>>();
                let facts: String =
                    facts.into_iter().map(|at| self.assertion(&format!("\"n{n}\""), at)).collect();
                let partition = self.pick(&[":db.part/user", ":db.part/user", ":part/p", "524290"]);
                let partition = format!("{{:db/force-partition {{\"n{n}\" {partition}}}}}");
                format!("[:db/add \"n{n}\" {label} {n}] {facts} {}", if n % 3 == 0 { &partition } else { "" })
            }
            6..12 => self.assertion(&e.to_string(), at),
            12 => format!("[:db/retract {e} {a}]"),
            13 => format!("[:db/retractEntity {e}]"),
            14 => self.assertion("\"annals.tx\"", at),
            15 => format!("[:db/retract {e} {serial}] [:db/add {} {serial} {}]", self.entity(), n % 4),
            16 => format!("[:db/add {e} :db/ident :enum/e{}]", n % 3),
            17 if self.is_schema_on_read => {
                format!("[:db/add {e} :free/a{} {}]", n % 4, self.pick(&["1", "[1 :a]"]))
            }
            18 if self.excises && n % 2 == 0 => format!("{{:db/excise {e}}}"),
            18 if self.excises => format!("{{:db/excise {e} :db.excise/attrs [{a}]}}"),
            _ => self.schema_change(a),
        }
    }

    fn schema_change(&mut self, a: u64) -> String {
        let (n, [text, next, link]) = (self.count, [3, 7, 8].map(|at| self.attributes[at]));
        let mut name = || ATTRIBUTES[self.rng.usize(1..ATTRIBUTES.len())].0;
        let (one, other) = (name(), name());
        match self.rng.u8(..12) {
            0 => format!("[:db/add {a} :db/ident :g/renamed-{n}]"),
            1 => format!("[:db/add :{one} :db/ident :{other}] [:db/add :{other} :db/ident :{one}]"),
            2 => attribute(one, "string", ""),
            3 => format!("[:db/add {link} :db/cardinality :db.cardinality/{}]", self.pick(&["one", "many"])),
            4 | 5 => attribute(&format!("g/tuple-{n}"), "tuple", ":db/tupleAttrs [:g/label :g/text]")
                .replace(":g/text]", self.pick(&[":g/text]", ":g/next] :db/unique :db.unique/value"])),
            6 => format!("{{:db/id {next} :db.ref/onDelete {}}}", self.pick(&[":reject", ":cascade"])),
            7 => format!(
                "{{:db/ident :g/short? :db/fn {{:params [?v] :where [[(< ?v \"v3\")]]}}}} \
                          [:db/add {text} :db.attr/preds g/short?]"
            ),
            8 => "{:db/ident :g/spec :db.entity/attrs [:g/label] :db.entity/always [:g/price]}".to_owned(),
            9 => format!("[:db/add {a} :db/index true] [:db/add {a} :db/noHistory {}]", self.rng.bool()),
            10 => format!("[:db/add {text} :db/unique :db.unique/value]"),
            _ => PRINCIPAL.to_owned(),
        }
    }

    fn assertion(&mut self, e: &str, at: usize) -> String {
        let (n, target) = (self.rng.u8(..4), self.target());
        let value = match ATTRIBUTES[at].1 {
            "long" => n.to_string(),
            "string" => format!("\"v{n}\""),
            "bigdec" => self.pick(&["1.5M", "1.50M", "2M"]).to_owned(),
            "ref" if at == 8 => target,
            "ref" => self.entity().to_string(),
            _ => format!("[{target} {n}]"),
        };
        format!("[:db/add {e} {} {value}]", self.attributes[at])
    }

    fn target(&mut self) -> String {
        match self.rng.u8(..8) {
            0 => "\"annals.tx\"".to_owned(),
            1 => (TX_BASE.cast_unsigned() + self.rng.u64(1..=self.t)).to_string(),
            2 => self.pick(&[":g/text", ":db.type/long", ":part/p"]).to_owned(),
            _ => self.entity().to_string(),
        }
    }

    fn entity(&mut self) -> u64 {
        *self.rng.choice(&self.entities).expect("there is an entity")
    }

    fn pick<'a>(&mut self, choices: &[&'a str]) -> &'a str {
        choices[self.rng.usize(..choices.len())]
    }
}

/// A database, and names for its entities that do not depend on their ids.
struct Snapshots {
    db: Db,
    names: HashMap<i64, String>,
    is_copy: bool,
}

impl Snapshots {
    async fn of(client: &Client, database: &str, is_copy: bool) -> Snapshots {
        let db = client.db(database).await.expect("the database exists");
        let mut names = HashMap::new();
        for row in rows(client.log(database, None, None, db.read()).await.expect("a log")).await {
            let (e, attribute) = (row[1].as_long().expect("an id"), row[2].to_string());
            if attribute == ":db/ident" && e >> 42 == 1 && row[5] == Edn::bool(true) {
                names.insert(e, row[3].to_string());
            } else if attribute == ":g/label" && e > TX_BASE {
                let partition = if e >> 42 > 3 && e >> 42 < 1 << 19 { 0 } else { e >> 42 };
                names.entry(e).or_insert_with(|| format!("entity-{}-in-{partition}", row[3]));
            }
        }
        Snapshots { db, names, is_copy }
    }

    /// All facts on `day`, with the author of each transaction in place of its principal.
    async fn at(&self, client: &Client, day: i64, last: i64) -> BTreeSet<String> {
        let db = if day == last { self.db.clone() } else { self.db.as_of_instant(day * DAY_MS) };
        let datoms =
            client.datoms(db.name(), v1::IndexKind::Eavt, v1::DatomsMode::Datoms, &[], db.read()).await;
        let is_importer = |row: &Row| self.is_copy && row[1] == Edn::keyword("annals/principal");
        let fact = |row: &Row| {
            let attribute = row[1].to_string().replace("annals-import/author", "annals/principal");
            format!("{} {attribute} {}", self.describe(&row[0]), self.describe(&row[2]))
        };
        let rows = rows(datoms.expect("an index")).await;
        rows.iter()
            .filter(|row| !is_importer(row))
            .map(fact)
            .filter(|it| !it.contains("annals-import/"))
            .collect()
    }

    fn describe(&self, value: &Edn) -> String {
        match &value.node {
            Node::Long(id) if self.names.contains_key(id) => self.names[id].clone(),
            Node::Long(id) if id >> 42 == 2 => format!("tx{}", id - TX_BASE),
            Node::Long(id) if id >> 42 > 2 => "unlabelled".to_owned(),
            Node::Vector(slots) => {
                format!("{:?}", Vec::from_iter(slots.iter().map(|slot| self.describe(slot))))
            }
            _ => value.to_string(),
        }
    }
}
