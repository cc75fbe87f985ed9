//! Generated databases survive `annals export` and `annals import` in every format, and exports name what they omit.

mod schemas;

use std::collections::{BTreeSet, HashMap};

use annals_edn::{Edn, Node, read_one};
use annals_seeds::seeds;
use annals_suite::harness::{Folder, errors, ok};
use fastrand::Rng;

const FORMATS: [&str; 5] = ["edn", "ndjson", "json", "csv", "tsv"];
const ENTITIES: usize = 30;

/// Fragments of strings that formats and spreadsheets treat specially.
const FRAGMENTS: [&str; 24] = [
    "",
    " ",
    "=1+1",
    "+1-555",
    "-",
    "@a",
    "\"",
    "'",
    ",",
    ";",
    "\t",
    "\n",
    "\r\n",
    "\\",
    "[1]",
    "{\"db/id\":\"e1\"}",
    "12,5",
    "1.234",
    "null",
    "é€",
    "\u{feff}",
    "\0",
    "-Infinity",
    "01/02/2026",
];
const TYPES: [&str; 13] = [
    "string", "keyword", "symbol", "boolean", "long", "bigint", "double", "float", "bigdec", "instant",
    "uuid", "uri", "bytes",
];
/// The attributes that do not follow from [`TYPES`]. `:g/label` tells entities apart without being unique.
const SPECIAL: [(&str, &str, &str); 12] = [
    ("g/label", "string", "one"),
    ("g/code", "bigdec", "one :db/unique :db.unique/identity"),
    ("g/serial", "long", "one :db/unique :db.unique/value"),
    ("g/next", "ref", "one"),
    ("g/likes", "ref", "many"),
    ("g/part", "ref", "one :db/isComponent true"),
    ("g/pairs", "tuple", "many :db/tupleTypes [:db.type/ref :db.type/string]"),
    ("g/path", "tuple", "one :db/tupleType :db.type/double"),
    ("g/unused", "instant", "one"),
    ("=g/formula", "string", "one"),
    ("g/a:b", "double", "one"),
    ("plain", "tuple", "one :db/tupleTypes [:db.type/long :db.type/keyword]"),
];

fn pick<'a>(rng: &mut Rng, choices: &[&'a str]) -> &'a str {
    choices[rng.usize(..choices.len())]
}

fn value(rng: &mut Rng, value_type: &str) -> String {
    let thousandths = format!("{}.{:03}", rng.i32(-99..99), rng.u32(..1000));
    match value_type {
        "string" => {
            Edn::string((0..rng.usize(1..4)).map(|_| pick(rng, &FRAGMENTS)).collect::<String>()).to_string()
        }
        "keyword" => pick(rng, &[":a", ":a.b/c", ":=x", ":-a/b", ":+", ":true"]).into(),
        "symbol" => pick(rng, &["a", "a/b", "=", "-x", "+a/b", "NaN"]).into(),
        "boolean" => rng.bool().to_string(),
        "long" => (rng.i64(..) >> rng.u8(..2)).to_string(),
        "bigint" => format!("{}N", rng.i128(..) >> rng.u8(..128)),
        "double" | "float" if rng.u8(..4) == 0 => {
            pick(rng, &["##Inf", "##-Inf", "##NaN", "1e21", "1e-7"]).into()
        }
        "double" if rng.bool() => format!("{:?}", (rng.f64() - 0.5) * 10_f64.powi(rng.i32(-300..300))),
        "double" | "float" => thousandths,
        "bigdec" if rng.bool() => format!("{}.{}M", rng.i64(..), rng.u64(..)),
        "bigdec" => format!("{thousandths}M"),
        "instant" => Edn::instant(rng.i64(..) >> rng.u8(14..30)).to_string(),
        "uuid" => Edn::uuid(rng.u128(..)).to_string(),
        "uri" => format!("#uri \"{}\"", pick(rng, &["http://x.org/?a=1,2", "=a", "-b/c", "mailto:a@b"])),
        _ => format!("#bytes \"{}\"", pick(rng, &["", "AAEC", "+abc", "1234"])),
    }
}

fn schema() -> String {
    let declare = |ident: &str, value_type: &str, rest: &str| {
        format!(
            "{{:db/ident :{ident} :db/valueType :db.type/{value_type} :db/cardinality :db.cardinality/{rest}}}"
        )
    };
    let regular = TYPES
        .iter()
        .flat_map(|name| ["one", "many"].map(|count| declare(&format!("{count}/{name}"), name, count)));
    let special = SPECIAL.iter().map(|(ident, value_type, rest)| declare(ident, value_type, rest));
    format!("[{}]", regular.chain(special).collect::<String>())
}

fn entity(rng: &mut Rng, at: usize) -> String {
    let mut targets = [(); 4].map(|()| format!("\"t{}\"", rng.usize(..ENTITIES))).into_iter();
    let mut target = || targets.next().expect("four are enough");
    let mut entries = vec![
        format!(":db/ident :{}/e{at}", pick(rng, &["enum", "-enum"])),
        format!(":db/doc {}", value(rng, "string")),
        format!(":g/code {at}.125M"),
        format!(":g/serial {at}"),
        format!(":g/next {}", pick(rng, &[&target(), ":g/label"])),
        format!(
            ":g/likes #{{{}}}",
            BTreeSet::from([target(), target()]).into_iter().collect::<Vec<_>>().join(" ")
        ),
        format!(":g/part {{:g/label \"part of {at}\"}}"),
        format!(":g/pairs #{{[{} {}]}}", target(), value(rng, "string")),
        format!(":g/path [{} nil {}]", value(rng, "double"), value(rng, "double")),
        format!(":=g/formula {}", value(rng, "string")),
        format!(":g/a:b {}", value(rng, "double")),
        format!(":plain [{} {}]", value(rng, "long"), value(rng, "keyword")),
    ];
    for name in TYPES {
        entries.push(format!(":one/{name} {}", value(rng, name)));
        let values: BTreeSet<String> = (0..rng.usize(1..4)).map(|_| value(rng, name)).collect();
        entries.push(format!(":many/{name} #{{{}}}", values.into_iter().collect::<Vec<_>>().join(" ")));
    }
    entries.retain(|_| rng.u8(..3) == 0);
    format!("{{:db/id \"t{at}\" :g/label \"{at}\" {}}}", entries.join(" "))
}

/// Runs a command that must succeed; its standard output and standard error.
fn run(folder: &Folder, arguments: &[&str], input: &str) -> (String, String) {
    let ended = folder.run(arguments, input);
    (ok(&ended), errors(&ended))
}

/// Exports `database` and imports the file into a new one; the name of the copy and the export's warnings.
fn copy(folder: &Folder, database: &str, format: &str) -> (String, String) {
    let (copy, file) = (format!("{database}-{format}"), &format!("{database}.{format}"));
    let (_, warnings) = run(folder, &["export", database, file], "");
    folder.ok(&["db", "create", &copy]);
    folder.ok(&["import", &copy, file, "--yes"]);
    (copy, warnings)
}

/// All facts about entities with a label or an ident, which take the place of their ids, and the number of labels.
fn facts(folder: &Folder, database: &str) -> (BTreeSet<String>, usize) {
    let query = "[:find ?e ?a ?v :where [?e ?x ?v] [?x :db/ident ?a] (not [?e :db/txInstant])]";
    let rows = read_one(&folder.ok(&["query", database, query])).expect("the result is EDN");
    let rows: Vec<&[Edn]> = rows.as_set().expect("a relation").iter().filter_map(Edn::as_seq).collect();
    let named = |ident: &'static str| rows.iter().filter(move |row| row[1].to_string() == ident);
    let names: HashMap<Option<i64>, &Edn> =
        named(":db/ident").chain(named(":g/label")).map(|row| (row[0].as_long(), &row[2])).collect();
    let name =
        |form: &Edn| names.get(&form.as_long()).map_or_else(|| form.to_string(), |name| format!("<{name}>"));
    let shown = |form: &Edn| match &form.node {
        Node::Vector(slots) => slots.iter().map(name).collect::<Vec<_>>().join(" "),
        _ => name(form),
    };
    let facts = rows.iter().map(|row| format!("{} {} {}", name(&row[0]), row[1], shown(&row[2])));
    (facts.collect(), named(":g/label").count())
}

#[test]
fn generated_databases_survive_every_format() {
    let folder = Folder::serving(&["--memory"]);
    for seed in seeds(0..3) {
        let (mut rng, database) = (Rng::with_seed(seed), format!("seed{seed}"));
        let entities: String = (0..ENTITIES).map(|at| entity(&mut rng, at)).collect();
        folder.create(&database, &format!("{}\n[{entities}]", schema()));
        let (expected, count) = facts(&folder, &database);
        assert!(count >= ENTITIES);
        for format in FORMATS {
            let (copy, warnings) = copy(&folder, &database, format);
            assert!(!warnings.contains("warning"), "{copy}: {warnings}");
            let (found, copied) = facts(&folder, &copy);
            let different: Vec<_> = expected.symmetric_difference(&found).collect();
            assert!(different.is_empty() && copied == count, "{copy}: {different:#?}");
        }
    }
}

#[test]
fn an_export_names_what_it_omits_and_imports_the_rest() {
    let folder = Folder::serving(&["--memory"]);
    let data = r#"[{:db/ident :g/slot :db/valueType :db.type/tuple :db/tupleAttrs [:g/next :one/long]
                    :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}]
        [{:db/id :g/next :db/doc "the successor" :one/string "about an attribute"}
         {:db/id "annals.tx" :one/boolean true}
         {:db/ident :g/spec :db.entity/attrs [:g/label :one/long] :db.entity/always [:one/uuid]}
         {:db/id "a" :g/label "a" :g/likes [7 "annals.tx" "b"]} {:db/id "b" :g/label "b"}
         {:g/label "c" :g/next "a" :one/long 1} {:g/label "d" :g/next "b" :one/long 1}]"#;
    folder.create("odd", &format!("{}\n{data}", schema()));
    for format in FORMATS {
        let (copy, warnings) = copy(&folder, "odd", format);
        let is_table = matches!(format, "csv" | "tsv");
        assert!(
            warnings.contains(":one/boolean (1)") && warnings.contains(":g/likes (2)"),
            "{format}: {warnings}"
        );
        for omitted in [":one/string (1)", ":db.entity/always (1)"] {
            assert_eq!(warnings.contains(omitted), is_table, "{format}: {warnings}");
        }
        assert_eq!(warnings.contains(":g/next (:db/doc), :g/slot (:db/tupleAttrs)"), is_table, "{warnings}");
        let (found, _) = facts(&folder, &copy);
        for kept in
            ["<\"a\"> :g/likes <\"b\">", "<\"d\"> :g/next <\"b\">", "<:g/spec> :db.entity/attrs :one/long"]
        {
            assert!(found.contains(kept), "{format}: {kept}");
        }
    }
}

/// A composite, functions, a predicate and a spec, followed by renames of everything that they name: a chain, a swap,
/// and a former name that a new attribute takes.
const RENAMED: &str = r#"
[{:db/ident :d/tenant :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :d/a :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :d/b :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
 {:db/ident :d/c :db/valueType :db.type/boolean :db/cardinality :db.cardinality/one}
 {:db/ident :d/state :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}]
[{:db/ident :d/key :db/valueType :db.type/tuple :db/tupleAttrs [:d/tenant :d/a :d/c]
  :db/cardinality :db.cardinality/one :db/unique :db.unique/value}]
[{:db/ident :state/open :d/tenant "all"}]
[{:db/ident :f/filled? :db/fn {:params [?v] :where [[(!= ?v "")]]}}
 {:db/ident :f/open? :db/fn {:params [?e] :where [[?e :d/tenant ?t] [(f/filled? ?t)] [?e :d/state :state/open]]}}
 {:db/ident :d/spec :db.entity/attrs [:d/tenant]}
 {:db/id :d/tenant :db.attr/preds f/filled?}]
[{:d/tenant "acme" :d/a "x" :d/b 1 :d/c true :d/state :state/open}]
[{:db/id :d/tenant :db/ident :d/org} {:db/id :d/a :db/ident :d/b} {:db/id :d/b :db/ident :d/a}
 {:db/id :d/c :db/ident :d/flag} {:db/id :state/open :db/ident :state/new} {:db/id :f/filled? :db/ident :f/set?}]
[{:db/id :d/org :db/ident :d/owner} {:db/ident :d/c :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
 [:db/reuse-name :d/c]]"#;

#[test]
fn an_export_after_renames_keeps_composites_functions_and_former_names() {
    let folder = Folder::serving(&["--memory"]);
    let open = "[:find ?b ?t :where [?e :d/b ?b] [?e :d/tenant ?t] [(f/open? ?e)]]";
    for (database, history, formats) in [("kept", "true", &FORMATS[..]), ("dropped", "false", &FORMATS[..1])]
    {
        folder.ok(&["db", "create", database, "--keep-history", history]);
        run(&folder, &["transact", database], RENAMED);
        for format in formats {
            let (copy, _) = copy(&folder, database, format);
            let file = &format!("{database}.{format}");
            assert!(folder.ok(&["import", &copy, file]).starts_with("0 lines"), "{copy}");
            assert_eq!(folder.ok(&["query", &copy, open]), "#{[\"x\" \"acme\"]}\n", "{copy}");
            let rejection = |data: &str| errors(&folder.run(&["transact", &copy], data));
            assert!(rejection("[{:d/b \"y\" :db/ensure :d/spec}]").contains("ENTITY_ATTR"), "{copy}");
            if !matches!(*format, "csv" | "tsv") {
                let duplicate = "[{:d/owner \"acme\" :d/b \"x\" :d/flag true :d/a 2 :d/c 2}]";
                assert!(rejection(duplicate).contains("UNIQUE_CONFLICT"), "{copy}");
                assert!(rejection("[{:d/owner \"\"}]").contains("ATTR_PRED"), "{copy}");
            }
        }
    }
    let names = "[:find ?name . :where [(entid $ :d/org) ?a] [?a :db/ident ?name]]";
    assert_eq!(folder.ok(&["query", "kept-csv", names]), ":d/owner\n");
}

#[test]
fn an_alias_is_not_taken_from_another_entity() {
    let folder = Folder::serving(&["--memory"]);
    let declare = "[{:db/ident :d/tenant :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]";
    folder.create("old", &format!("{declare} [{{:db/id :d/tenant :db/ident :d/org}}] [{{:d/org 1}}]"));
    folder.create("other", &format!("{declare} [{{:d/tenant 2}}]"));
    let export = folder.ok(&["export", "old"]);
    let (_, warnings) = run(&folder, &["import", "other", "-"], &export);
    assert!(warnings.contains(":d/tenant, a former name of :d/org, names another entity"), "{warnings}");
    let values = "[:find ?t ?o :where [_ :d/tenant ?t] [_ :d/org ?o]]";
    assert_eq!(folder.ok(&["query", "other", values]), "#{[2 1]}\n");
}

#[test]
fn an_export_is_what_its_name_says() {
    let folder = Folder::serving(&["--memory"]);
    folder.ok(&["db", "create", "empty"]);
    let rejected =
        [("a.xlsx", "csv"), ("a.csv.gz", "csv"), ("a.ZIP", "edn"), ("a.7z", "edn"), ("a.json", "csv")];
    let accepted = [("a.txt", "csv"), ("a", "json"), ("a.2026-12-18", "edn"), ("a.JSONL", "ndjson")];
    for (cases, code) in [(&rejected[..], 12), (&accepted[..], 0)] {
        for (name, format) in cases {
            let file = folder.path().join(name);
            let ended = folder.output(&["export", "empty", name, "--format", format]);
            assert_eq!((ended.status.code(), file.exists()), (Some(code), code == 0), "{name}");
        }
    }
}

#[test]
fn queries_and_exports_guard_everything_but_numbers() {
    let folder = Folder::serving(&["--memory"]);
    let cases = [
        ("double", "##-Inf", "-Infinity"),
        ("float", "##-Inf", "-Infinity"),
        ("bigdec", "-1.50M", "-1.50"),
        ("string", "\"-Infinity\"", "\"\"\"-Infinity\"\"\""),
        ("keyword", ":=a", "\"\"\"=a\"\"\""),
        ("symbol", "-a", "\"\"\"-a\"\"\""),
        ("uri", "#uri \"+1-2\"", "\"\"\"+1-2\"\"\""),
    ];
    let entity: String = cases.iter().map(|(name, value, _)| format!(":one/{name} {value} ")).collect();
    folder.create("cells", &format!("{}\n[{{{entity}}}]", schema()));
    let export = folder.ok(&["export", "cells", "--format", "csv"]);
    let lines: Vec<Vec<&str>> = export.lines().map(|line| line.split(',').collect()).collect();
    assert!(lines[0][0].ends_with("\"\"\"=g/formula:string\"\"\""), "{export}");
    for (name, _, cell) in cases {
        let query = format!("[:find ?v :keys =v :where [_ :one/{name} ?v]]");
        let result = folder.ok(&["query", "cells", &query, "--format", "csv"]);
        assert_eq!(result, format!("\"\"\"=v\"\"\"\r\n{cell}\r\n"));
        let column = lines[0].iter().position(|header| *header == format!("one/{name}:{name}"));
        assert_eq!(column.map(|at| lines[1][at]), Some(cell));
    }
}
