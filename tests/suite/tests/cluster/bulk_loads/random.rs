//! Random inputs give the same database and the same rejections by both paths.
//!
//! A server that runs in memory accepts no bulk load, and is the reference.

use std::collections::{BTreeSet, HashMap};

use annals_edn::{Edn, Node, read_one};
use annals_seeds::seeds;
use annals_suite::harness::{Folder, errors, printed};
use fastrand::Rng;

use super::is_loaded;

/// Just enough for a bulk load.
const RECORDS: usize = 5_050;
const WORDS: [&str; 6] = ["red", "fox", "tide", "radio", "é€", "a-long-common-prefix"];
const SCHEMA: &str = r#"
[{:db/ident :g/label :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :g/id :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :g/serial :db/valueType :db.type/bigdec :db/cardinality :db.cardinality/one :db/unique :db.unique/value}
 {:db/ident :g/n :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true :db.attr/preds pos?}
 {:db/ident :g/text :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/fulltext true}
 {:db/ident :g/tags :db/valueType :db.type/string :db/cardinality :db.cardinality/many}
 {:db/ident :g/next :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :g/part :db/valueType :db.type/ref :db/cardinality :db.cardinality/one :db/isComponent true}
 {:db/ident :h/code :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}]
[{:db/ident :g/slot :db/valueType :db.type/tuple :db/tupleAttrs [:g/n :g/next] :db/cardinality :db.cardinality/one}]
[{:db/ident :kind/old :h/code 1 :db/doc "first"}]
[{:db/id :kind/old :db/doc "second"}]"#;

/// What is wrong with a few records.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Defect {
    None,
    Type,
    Predicate,
    Duplicate,
    RepeatedKey,
    Dangling,
}

/// Each format meets each kind of outcome: loaded, loaded with rejections, and sent as transactions.
const CASES: [(&str, Defect); 9] = [
    ("edn", Defect::None),
    ("csv", Defect::Type),
    ("ndjson", Defect::Predicate),
    ("csv", Defect::Duplicate),
    ("edn", Defect::Dangling),
    ("ndjson", Defect::None),
    ("edn", Defect::Predicate),
    ("ndjson", Defect::RepeatedKey),
    ("csv", Defect::None),
];

fn record(rng: &mut Rng, format: &str, at: usize, defect: Defect, has_links: bool) -> String {
    let defect = if at % 1_700 == 1_000 { defect } else { Defect::None };
    let key = |at: usize| at * 7_919 % 10_007;
    let earlier = rng.usize(..at.max(1));
    let id = key(if defect == Defect::RepeatedKey { earlier } else { at });
    let serial = format!("{}.5", if defect == Defect::Duplicate { earlier } else { at });
    let n = match defect {
        Defect::Type => "\"many\"".to_owned(),
        Defect::Predicate => "-1".to_owned(),
        _ => rng.u8(1..).to_string(),
    };
    let mut word = || WORDS[rng.usize(..WORDS.len())];
    let (text, tag) = (format!("{} {}", word(), word()), word());
    let target = key(if defect == Defect::Dangling { at + 1 } else { earlier });
    let is_linked = defect == Defect::Dangling || (has_links && at > 0 && rng.bool());
    let (required, mut optional) = match format {
        "csv" => return format!("{id},{id},{serial},{n},{}\n", if rng.bool() { &text } else { "" }),
        "edn" => (
            format!(":g/label \"{id}\" :g/id {id} :g/serial {serial}M :g/n {n}")
                + &if is_linked {
                    format!(" :g/next [:g/id {target}]")
                } else {
                    " :g/next [:h/code 1]".into()
                },
            vec![
                format!(" :g/text {text:?}"),
                format!(" :g/tags #{{\"all\" {tag:?}}}"),
                format!(" :g/part {{:g/label \"part {at}\"}}"),
            ],
        ),
        _ => (
            format!(r#""g/label": "{id}", "g/id": {id}, "g/serial": {serial}, "g/n": {n}"#)
                + &if is_linked { format!(r#", "g/next": {{"g/id": {target}}}"#) } else { String::new() },
            vec![format!(r#", "g/text": {text:?}"#), format!(r#", "g/tags": ["all", {tag:?}]"#)],
        ),
    };
    optional.retain(|_| rng.u8(..3) == 0);
    format!("{{{required}{}}}\n", optional.concat())
}

/// The facts about entities other than transactions, with labels and idents in the place of ids.
fn named(datoms: &[[Edn; 3]]) -> BTreeSet<String> {
    let of = |ident: &'static str| datoms.iter().filter(move |[_, a, _]| a.to_string() == ident);
    let names: HashMap<_, _> = of(":db/ident").chain(of(":g/label")).map(|[e, _, v]| (e, v)).collect();
    let transactions: BTreeSet<_> = of(":db/txInstant").map(|[e, ..]| e.as_long()).collect();
    let name = |form: &Edn| names.get(form).map_or_else(|| form.to_string(), |name| format!("<{name}>"));
    // Only references are as large as entity ids.
    let value = |form: &Edn| if form.as_long() > Some(1 << 20) { name(form) } else { form.to_string() };
    let fact = |[e, a, v]: &[Edn; 3]| match &v.node {
        Node::Vector(slots) => format!("{} {a} {:?}", name(e), Vec::from_iter(slots.iter().map(value))),
        _ => format!("{} {a} {}", name(e), value(v)),
    };
    datoms.iter().filter(|[e, ..]| !transactions.contains(&e.as_long())).map(fact).collect()
}

/// What each index has, what the log has, and the results of a search.
fn contents(folder: &Folder, database: &str) -> BTreeSet<String> {
    let rows = |query: &str| {
        let rows = read_one(&folder.ok(&["query", database, query])).expect("the result is EDN");
        let row = |row: &Edn| <[Edn; 3]>::try_from(row.as_seq().expect("a row").to_vec()).expect("a datom");
        Vec::from_iter(rows.as_set().expect("a relation").iter().map(row))
    };
    let facts = rows("[:find ?e ?a ?v :where [?e ?x ?v] [?x :db/ident ?a]]");
    let logged =
        rows("[:find ?e ?a ?v :where [?tx :db/txInstant] [(tx-data $ ?tx) [[?e ?x ?v]]] [?x :db/ident ?a]]");
    let mut contents = named(&facts);
    contents
        .extend(named(&logged).into_iter().filter(|it| it.contains(" :g/")).map(|it| format!("log {it}")));
    for query in [
        "[:find ?l ?v ?s :where [(fulltext $ :g/text \"fox tide\") [[?e ?v _ ?s]]] [?e :g/label ?l]]",
        "[:find ?l ?n ?n2 :where [?e :g/n ?n] [(< 100 ?n)] [(< ?n 104)] [?e :g/label ?l] [(inc ?n) ?n2]]",
        "[:find ?l ?s ?m :where [?e :g/serial ?s] [(> ?s 4000M)] [?e :g/label ?l] [?r :g/next ?e] [?r :g/label ?m]]",
    ] {
        contents.extend(rows(query).iter().map(|[x, y, z]| format!("query {x} {y} {z}")));
    }
    contents
}

/// Imports by both paths, compares the outcomes, and returns whether the first was a bulk load.
fn compare(folders: &[Folder; 2], database: &str, arguments: &[&str]) -> bool {
    let run = |folder: &Folder| {
        let import = folder.output(&[&["import", database, "--yes"], arguments].concat());
        let summary = printed(&import).split_once(';').map(|(_, counts)| counts.to_owned());
        let is_rejection = |line: &&str| line.contains(": error ");
        let code = |line: &str| line.split(": ").take(2).collect::<String>();
        let rejected = BTreeSet::from_iter(errors(&import).lines().filter(is_rejection).map(code));
        ((import.status.code(), summary, rejected), contents(folder, database), import)
    };
    let ((loaded, found, import), (sent, expected, reference)) = std::thread::scope(|scope| {
        let reference = scope.spawn(|| run(&folders[1]));
        (run(&folders[0]), reference.join().expect("it does not panic"))
    });
    assert_eq!(loaded, sent, "{database}: {import:?}\n{reference:?}");
    let different = Vec::from_iter(found.symmetric_difference(&expected).take(20));
    assert!(different.is_empty() && found.len() > 3 * RECORDS, "{database}: {different:#?} {import:?}");
    assert!(!is_loaded(&reference));
    is_loaded(&import)
}

fn folders() -> [Folder; 2] {
    [Folder::serving(&[]), Folder::serving(&["--memory"])]
}

fn write(folder: &Folder, seed: usize, format: &str, defect: Defect) -> String {
    let rng = &mut Rng::with_seed(seed as u64);
    // A rejected record of a file with links takes the other path.
    let has_links = matches!(defect, Defect::None | Defect::Dangling) || (seed >= CASES.len() && rng.bool());
    let header = if format == "csv" { "g/label,g/id,g/serial,g/n,g/text\n" } else { "" };
    let records: String = (0..RECORDS).map(|at| record(rng, format, at, defect, has_links)).collect();
    folder.write(&format!("{seed}.{format}"), header.to_owned() + &records)
}

#[test]
fn random_files_have_the_same_outcome_by_both_paths() {
    let folders = folders();
    for seed in seeds(0..5).map(|seed| seed as usize) {
        let ((format, defect), database) = (CASES[seed % CASES.len()], format!("seed-{seed}"));
        folders.iter().for_each(|folder| folder.create(&database, SCHEMA));
        let file = write(&folders[0], seed, format, defect);
        let batch = (200 + seed * 331 % 2_000).to_string();
        let is_loaded = compare(&folders, &database, &[&file, "--batch", &batch]);
        let can_load = matches!(defect, Defect::None | Defect::Type | Defect::Predicate);
        assert!(is_loaded == can_load || (can_load && seed >= CASES.len()), "{database}: {is_loaded}");
    }
}

#[test]
fn random_exports_have_the_same_outcome_by_both_paths() {
    let (folders, formats) = (folders(), ["edn", "json", "csv"]);
    for seed in seeds(0..2).map(|seed| seed as usize) {
        let (source, copy) = (format!("seed-{seed}"), format!("copy-{seed}"));
        folders[0].create(&source, SCHEMA);
        folders[0].ok(&["import", &source, &write(&folders[0], seed, "edn", Defect::None)]);
        let export = folders[0].file(&format!("export-{seed}.{}", formats[seed % formats.len()]));
        folders[0].ok(&["export", &source, &export]);
        folders.iter().for_each(|folder| drop(folder.ok(&["db", "create", &copy])));
        assert!(compare(&folders, &copy, &[&export]), "{copy} was not loaded");
    }
}

#[test]
fn random_tables_have_the_same_outcome_by_both_paths() {
    let folders = folders();
    for seed in seeds(0..1) {
        let (rng, file) = (&mut Rng::with_seed(seed), folders[0].file(&format!("{seed}.sqlite")));
        let mut script = "BEGIN; CREATE TABLE h (code TEXT PRIMARY KEY, g_id INTEGER REFERENCES g);
            CREATE TABLE g (id INTEGER PRIMARY KEY, label TEXT, serial DECIMAL(9, 1) UNIQUE, n INTEGER, text TEXT,
                            next INTEGER REFERENCES g, UNIQUE (n, label));"
            .to_owned();
        for at in 0..RECORDS {
            let (n, next) = (rng.u8(..), rng.usize(..RECORDS + 10));
            let text =
                rng.choice(WORDS).filter(|_| rng.bool()).map_or("NULL".to_owned(), |it| format!("'{it}'"));
            script += &format!("INSERT INTO g VALUES ({at}, '{at}', {at}.5, {n}, {text}, {next});");
            script.extend((at % 9 == 0).then(|| format!("INSERT INTO h VALUES ('{at}', {next});")));
        }
        let source = rusqlite::Connection::open(&file).expect("a new file");
        source.execute_batch(&format!("PRAGMA foreign_keys = OFF; {script} COMMIT;")).expect("valid SQL");
        assert!(compare(&folders, &format!("seed-{seed}"), &[&file, "--batch", "700", "--foreign-keys"]));
    }
}

#[test]
fn records_that_depend_on_a_spec_are_rejected_by_both_paths() {
    let folders = folders();
    let cases = [
        ("{:db/ident :g/always :db.entity/attrs [:g/text]}", "{:g/label \"x\" :g/id -1 :g/n 1}"),
        (
            "{:db/id #annals/name \"s\" :db/ident :g/spec :db.entity/attrs [:g/text]}",
            "{:g/label \"x\" :db/ensure #annals/name \"s\"}",
        ),
        ("{:g/label \"x\" :g/next {:g/id 4000}}", ""),
    ];
    let records: String =
        (0..RECORDS).map(|n| format!("{{:g/label \"{n}\" :g/id {n} :g/n 1 :g/text \"a\"}}\n")).collect();
    for (number, (first, last)) in cases.into_iter().enumerate() {
        let schema =
            format!("{SCHEMA} [{{:db/ident :g/always :db.entity/always :g/id :db.entity/attrs [:g/n]}}]");
        let database = format!("case-{number}");
        folders.iter().for_each(|folder| folder.create(&database, &schema));
        let file = folders[0].write("specs.edn", format!("{first}\n{records}{last}\n"));
        assert!(!compare(&folders, &database, &[&file]));
    }
}
