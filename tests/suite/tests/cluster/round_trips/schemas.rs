//! A copy by export and import has the facts of its original, and accepts the same transactions, whatever the batch size and
//! the attributes that it has declared before.

use std::collections::{BTreeSet, HashSet};

use annals_client::{Client, Read, With};
use annals_edn::{Code, read_one};
use annals_seeds::seeds;
use annals_suite::harness::{Folder, errors, one_line};
use fastrand::Rng;

use super::facts;

const ENTITIES: usize = 24;
/// The attributes that can be members of a composite, with their types. `:g/label` is distinct, but not declared unique.
const MEMBERS: [(&str, &str); 6] =
    [("label", "string"), ("code", "long"), ("n", "long"), ("m", "long"), ("owner", "ref"), ("peer", "ref")];
/// A function that calls a later one, a predicate, specs with and without an ident, a
/// partition, and a fact about an attribute.
const RULES: [&str; 6] = [
    "[{:db/id :g/n :db.attr/preds f/ok?}]",
    "[{:db/ident :s/owned :db.entity/attrs [:g/m] :db.entity/always [:g/owner]}]",
    "[{:db/ident :s/coded :db.entity/attrs [:g/label :g/n] :db.entity/always [:g/code]}]",
    "[{:g/label \"spec\" :db.entity/preds f/peered? :db.entity/always [:g/m]}]",
    "[{:db/ident :part/own :db/doc \"a partition\" :db.install/_partition :db.part/db}]",
    "[{:db/id :g/m :g/tags [:about/attribute]}]",
];
const FUNCTIONS: &str = "[{:db/ident :f/ok?} {:db/ident :f/small? :db/fn {:params [?v] :where [[(< ?v 2)]]}}]
    [{:db/ident :f/ok? :db/fn {:params [?v] :where [[(f/small? ?v)]]}}
     {:db/ident :f/peered? :db/fn {:params [?e] :where [[?e :g/peer ?p] [?p :g/label]]}}]";
const RENAMES: [&str; 4] = [
    "[{:db/id :g/n :db/ident :r/n}] [{:db/id :r/n :db/ident :r/number}]",
    "[{:db/id :g/owner :db/ident :r/owner}]",
    "[{:db/id :f/small? :db/ident :f/tiny?}]",
    "[{:db/id :g/tags :db/ident :r/tags}] [{:db/ident :g/tags :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
      [:db/reuse-name :g/tags]]",
];

/// The value of each member, with `@n` for the entity that is labeled `n`.
type Row = [Option<String>; MEMBERS.len()];

fn attribute(name: &str, value_type: &str, more: &str) -> String {
    let cardinality = if name == "tags" { "many" } else { "one" };
    format!(
        "{{:db/ident :g/{name} :db/valueType :db.type/{value_type} :db/cardinality :db.cardinality/{cardinality} {more}}}"
    )
}

fn row(rng: &mut Rng, label: usize) -> Row {
    MEMBERS.map(|(name, value_type)| match (name, value_type) {
        ("label", _) => Some(format!("\"{label}\"")),
        ("code", _) => (rng.u8(..3) == 0).then(|| label.to_string()),
        (_, "ref") => (rng.u8(..5) > 0).then(|| format!("@{}@", rng.usize(..ENTITIES))),
        _ => (rng.u8(..5) > 0).then(|| rng.u8(..3).to_string()),
    })
}

/// Removes the values that would violate [`RULES`].
fn conform([_, code, n, m, owner, peer]: &mut Row) {
    n.take_if(|n| n == "2");
    code.take_if(|_| n.is_none());
    m.take_if(|_| peer.is_none());
    owner.take_if(|_| m.is_none());
}

fn entries(row: &Row) -> String {
    MEMBERS
        .iter()
        .zip(row)
        .filter_map(|((name, _), value)| Some(format!(" :g/{name} {}", value.as_ref()?)))
        .collect()
}

/// Replaces each `@n@` with `id(n)`.
fn with_ids(text: &str, id: impl Fn(&str) -> String) -> String {
    text.split('@')
        .enumerate()
        .map(|(at, part)| if at % 2 == 1 { id(part) } else { part.to_owned() })
        .collect()
}

/// The transactions that make a database, and its rows. A plain one has neither references nor functions, so an import
/// sends each row once, directly after the composites.
fn generate(rng: &mut Rng, is_plain: bool) -> (String, Vec<Row>) {
    let unique = |name: &str| if name == "code" { ":db/unique :db.unique/identity" } else { "" };
    let plain: String =
        MEMBERS.iter().map(|(name, value_type)| attribute(name, value_type, unique(name))).collect();
    let (mut text, mut keys) = (format!("[{plain} {}] [", attribute("tags", "keyword", "")), Vec::new());
    for number in 0..rng.usize(2..4) {
        let members = rng.choose_multiple(0..MEMBERS.len(), 2 + number % 2);
        let names: String = members.iter().map(|at| format!(" :g/{}", MEMBERS[*at].0)).collect();
        let kind = [":db/unique :db.unique/identity", ":db/unique :db.unique/value", ":db/index true"]
            [rng.usize(..3)];
        text += &attribute(&format!("key{number}"), "tuple", &format!(":db/tupleAttrs [{names}] {kind}"));
        keys.push((members, HashSet::new()));
    }
    let mut rows = Vec::new();
    while rows.len() < ENTITIES {
        let mut row = row(rng, rows.len());
        row.iter_mut().for_each(|value| _ = value.take_if(|value| is_plain && value.starts_with('@')));
        if !is_plain {
            conform(&mut row);
        }
        let key = |members: &[usize]| Vec::from_iter(members.iter().map(|at| row[*at].clone()));
        if keys.iter().all(|(members, seen)| !seen.contains(&key(members))) {
            for (members, seen) in &mut keys {
                seen.extend(Some(key(members)).filter(|key| key.iter().any(Option::is_some)));
            }
            rows.push(row);
        }
    }
    let maps: String =
        rows.iter().enumerate().map(|(at, row)| format!("{{:db/id @{at}@{}}}", entries(row))).collect();
    text += &format!("] [{}]", with_ids(&maps, |label| format!("\"t{label}\"")));
    if !is_plain {
        text += FUNCTIONS;
        text.extend(RULES.into_iter().chain(RENAMES).filter(|_| rng.u8(..3) > 0));
    }
    (text, rows)
}

/// New entities, some with parts of the keys of existing ones, and changes of existing entities.
fn probes(rng: &mut Rng, rows: &[Row]) -> Vec<String> {
    let probe = |at: usize| {
        let (mut row, old) = (row(rng, ENTITIES + at), &rows[rng.usize(..rows.len())]);
        row.iter_mut().zip(old).filter(|_| rng.bool()).for_each(|(value, old)| value.clone_from(old));
        match at % 4 {
            0 => format!("[[:db/retractEntity @{}@]]", rng.usize(..ENTITIES)),
            1 => format!("[{{:db/id @{}@ :g/n {}}}]", rng.usize(..ENTITIES), rng.u8(..3)),
            _ => format!("[{{{}}}]", entries(&row)),
        }
    };
    (0..24).map(probe).chain(["[{:db/id #db/id[:part/own] :db/doc \"in a partition\"}]".to_owned()]).collect()
}

async fn outcomes(client: &Client, database: &str, probes: &[String]) -> Vec<Option<Code>> {
    client.sync(database, None, annals_client::DEFAULT_TIMEOUT).await.expect("it exists");
    let db = client.db(database).await.expect("it exists");
    let labels = db.query("[:find ?label ?e :where [?e :g/label ?label]]", &[]).await.expect("it is valid");
    let rows = labels.as_set().or(labels.as_seq()).expect("a relation").iter().filter_map(|row| row.as_seq());
    let id = |label: &str| {
        rows.clone().find(|row| row[0].as_str() == Some(label)).expect("it exists")[1].to_string()
    };
    let mut outcomes = Vec::new();
    for probe in probes {
        let read = Read { with: With::new().and(with_ids(probe, id)), ..Read::default() };
        outcomes.push(client.with(database, &read).await.err().map(|error| error.code()));
    }
    outcomes
}

/// The facts and the schema. The members of a composite are stored under the names that they had then.
fn contents(folder: &Folder, database: &str) -> BTreeSet<String> {
    let (mut facts, _) = facts(folder, database);
    facts.retain(|fact| !fact.contains(" :db.alter/attribute ") && !fact.contains(" :db/tupleAttrs "));
    facts.extend(folder.ok(&["schema", "dump", database]).split("\n {").map(one_line));
    facts
}

/// Declares nothing in `copy`, the whole schema of `original`, or some of its attributes, with or without their uniqueness.
fn declare_some(rng: &mut Rng, folder: &Folder, original: &str, copy: &str, seed: u64) {
    let dump = folder.ok(&["schema", "dump", original]);
    if seed % 3 == 1 {
        assert!(folder.run(&["schema", "apply", copy, "-", "--yes"], &dump).status.success());
    } else if seed % 3 == 2 {
        let definitions = read_one(&dump).expect("a dump is EDN");
        let attributes = definitions.as_seq().expect("a vector").iter();
        let attributes =
            attributes.filter(|it| it.get("db/valueType").is_some() && it.get("db/tupleAttrs").is_none());
        let mut forms = String::new();
        for attribute in attributes {
            let keys = ["db/ident", "db/valueType", "db/cardinality", "db/unique", "db.attr/preds"];
            let entries = keys[..rng.usize(3..=5)]
                .iter()
                .filter_map(|key| Some(format!(":{key} {} ", attribute.get(key)?)));
            forms.extend((rng.u8(..5) > 0).then(|| format!("{{{}}}", entries.collect::<String>())));
        }
        folder.transact(copy, &format!("[{forms}]"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_is_equivalent_to_its_original() {
    let (folder, mut seen) = (Folder::serving(&["--memory"]), HashSet::new());
    for seed in seeds(0..12) {
        let (rng, original) = (&mut Rng::with_seed(seed), format!("seed-{seed}"));
        let (text, rows) = generate(rng, seed % 12 >= 9);
        folder.create(&original, &text);
        let (expected, probes) = (contents(&folder, &original), probes(rng, &rows));
        let expected_outcomes = outcomes(&folder.client(), &original, &probes).await;
        for format in ["edn", "json"] {
            let (copy, file) = (format!("{original}-{format}"), format!("{original}.{format}"));
            let warnings = errors(&folder.output(&["export", &original, &file]));
            assert!(!warnings.contains("warning"), "{copy}: {warnings}");
            folder.ok(&["db", "create", &copy]);
            declare_some(rng, &folder, &original, &copy, seed);
            let batch = [rng.usize(1..8), rng.usize(8..40), 1000][rng.usize(..3)].to_string();
            folder.ok(&["import", &copy, &file, "--yes", "--batch", &batch]);
            let found = contents(&folder, &copy);
            let different: Vec<_> = expected.symmetric_difference(&found).collect();
            assert!(different.is_empty(), "{copy} in batches of {batch}: {different:#?}");
            assert_eq!(
                outcomes(&folder.client(), &copy, &probes).await,
                expected_outcomes,
                "{copy}: {probes:#?}"
            );
        }
        seen.extend(expected_outcomes);
    }
    for code in [Code::UniqueConflict, Code::AttrPred, Code::EntityAttr, Code::EntityPred] {
        assert!(
            seen.contains(&Some(code)) && seen.contains(&None),
            "no transaction had the outcome {code:?}"
        );
    }
}

#[test]
fn a_schema_change_applies_to_the_records_after_it_in_its_batch() {
    let folder = Folder::serving(&["--memory"]);
    folder.create("app", &format!("[{}{}]", attribute("n", "long", ""), attribute("m", "long", "")));
    let key = attribute("key", "tuple", ":db/tupleAttrs [:g/n :g/m] :db/unique :db.unique/value");
    let records =
        ["{:db/doc \"first\"}", &key, "{:g/n 1 :g/m 1}", "{:db/ident :g/n :db.attr/preds pos?}", "{:g/n -1}"];
    folder.write("records.edn", records.join("\n"));
    folder.fails("import app records.edn", "records.edn:5");
    assert_eq!(folder.ok("query app '[:find [?key ...] :where [_ :g/key ?key]]'"), "[[1 1]]\n");
}

#[test]
fn entities_of_only_references_need_not_fit_one_transaction() {
    const RING: usize = 3_000;
    let folder = Folder::serving(&["--memory"]);
    let name = |n: usize| format!("#annals/name \"{:0>200}\"", n % RING);
    let ring: String =
        (0..RING).map(|n| format!("{{:db/id {} :g/peer {}}}\n", name(n), name(n + 1500))).collect();
    folder.write("ring.edn", attribute("peer", "ref", "") + "\n" + &ring);
    folder.ok("db create ring");
    assert!(folder.ok("import ring ring.edn").contains("3000 entities created"));
    assert!(folder.ok("import ring ring.edn").starts_with("0 lines"));
    let pairs = "[:find [(count ?a) (count-distinct ?tx)] :where [?a :g/peer ?b ?tx] [?b :g/peer ?a]]";
    assert_eq!(folder.ok(&["query", "ring", pairs]), "[3000 3]\n");
}

#[test]
fn a_key_that_is_declared_among_the_records_is_written_whole_and_once() {
    let folder = Folder::serving(&["--memory"]);
    let key = attribute("key", "tuple", ":db/tupleAttrs [:g/owner :g/n] :db/unique :db.unique/value");
    let record = |name: &str, owner: &str| {
        format!("{{:db/id #annals/name {name:?} :g/n 1 :g/owner #annals/name {owner:?}}}")
    };
    let records =
        ["{:db/ident :g/red}".to_owned(), attribute("n", "long", ""), attribute("owner", "ref", ""), key];
    folder.write("records.edn", [&records[..], &[record("a", "b"), record("b", "a")]].concat().join("\n"));
    folder.ok("db create app");
    folder.ok("import app records.edn");
    assert!(folder.ok("import app records.edn").starts_with("0 lines"));
    assert_eq!(folder.ok("query app '[:find (count ?e) . :where [?e :g/key]]'"), "2\n");
}

#[test]
fn a_copy_keeps_the_predicates_of_attributes_without_a_type() {
    let folder = Folder::serving(&["--memory"]);
    for database in ["free", "copy"] {
        folder.ok(&["db", "create", database, "--schema-flexibility", "read"]);
    }
    folder.transact("free", "[{:g/n 1}] [{:db/id :g/n :db.attr/preds pos?}]");
    folder.ok("export free free.edn");
    folder.ok("import copy free.edn");
    assert_eq!(folder.ok("query copy '[:find ?n . :where [_ :g/n ?n]]'"), "1\n");
    assert!(errors(&folder.run("transact copy", "[{:g/n -2}]")).contains("ATTR_PRED"));
}

#[test]
fn an_import_rejects_a_constraint_that_its_data_violates() {
    let folder = Folder::empty();
    let cli = folder.store("store");
    let unchecked = r#"[{:g/n -1}] [{:db/id :g/n :db.attr/preds pos?} [:db/checked "annals.tx"]]"#;
    cli.create("original", &format!("[{}] {unchecked}", attribute("n", "long", "")));
    cli.ok("export original original.edn");
    cli.ok("db create copy");
    cli.fails("import copy original.edn", "does not hold for existing data");
    assert_eq!(cli.ok("query copy '[:find ?n . :where [_ :g/n ?n]]'"), "-1\n");
}

#[test]
fn an_import_warns_of_a_key_that_only_the_database_declares() {
    let folder = Folder::serving(&["--memory"]);
    folder.create("original", &format!("[{}] [{{:g/n 1}} {{:g/n 1}}]", attribute("n", "long", "")));
    for format in ["edn", "json"] {
        folder.create(format, &format!("[{}]", attribute("n", "long", ":db/unique :db.unique/identity")));
        folder.ok(&format!("export original file.{format}"));
        let warnings = errors(&folder.output(&format!("import {format} file.{format} --yes")));
        assert!(warnings.contains(":g/n has :db/unique in the database, but not in the file"), "{warnings}");
    }
}
