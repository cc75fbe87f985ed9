//! Dated transactions and exported histories are imported with their past, and resume after an interruption.

mod commands;
mod random;
mod reverts;

use annals_suite::harness::{Cli, Folder, assert_exit, errors, one_line, wait_until};

const ONE: &str = ":db/cardinality :db.cardinality/one";
const PRINCIPAL: &str =
    "{:db/ident :annals/principal :db/valueType :db.type/string :db/cardinality :db.cardinality/one}";
/// Written by the first release with `--history`. Never edit it.
const FROZEN: &str = r#"{:annals/history 1 :schema-flexibility :write}
[{:db/id 8796093022209 :db/txInstant #inst "2021-01-01T00:00:00.000-00:00"} [:db/retract 8796093022209 :db.ref/onDelete :db/id] {:db/id "4398046512105" :db/ident :p/next :db/valueType :db.type/ref :db/cardinality :db.cardinality/one :db.ref/onDelete :reject} {:db/id "4398046512106" :db/ident :part/p} {:db/force-partition {"4398046512106" 4398046511105}} {:db/id :db.part/db :db.install/partition [4398046512106]}]
[{:db/id 8796093022210 :db/txInstant #inst "2021-02-01T00:00:00.000-00:00"} {:db/id "13194139534312" :p/next 4406842604127210} [:db/retract "reserves 13194139534313" :db/doc ""] {:db/id "4406842604127210" :db/doc "b"} {:db/force-partition {"4406842604127210" 4398046512106}}]
{:annals/end true}
"#;

/// A transaction on a day of January 2021.
fn dated(day: usize, forms: &str) -> String {
    format!("[{{:db/id \"annals.tx\" :db/txInstant #inst \"2021-01-{day:02}\"}} {forms}]\n")
}

fn attribute(name: &str, value_type: &str, rest: &str) -> String {
    format!("{{:db/ident :{name} :db/valueType :db.type/{value_type} {ONE} {rest}}}")
}

fn ask(cli: &Cli, database: &str, query: &str, options: &str) -> String {
    one_line(&cli.ok(&format!("query {database} '{query}' {options}")))
}

/// Exports the history of `from`, imports it into the new database `to`, and returns the warnings.
fn copy(exporter: &Cli, importer: &Cli, from: &str, to: &str) -> String {
    let output = exporter.output(&format!("export {from} {to}.edn --history"));
    assert!(output.status.success(), "{}", errors(&output));
    importer.ok(&["db", "create", to]);
    importer.ok(&format!("import {to} {to}.edn"));
    errors(&output)
}

/// The same commands with a new key of a writer.
fn as_writer(folder: &Folder, name: &str, options: &str) -> Cli {
    let databases = if options.contains("--database") { "" } else { "--database *" };
    let printed = folder.ok(&format!("access key create {name} --role writer {databases} {options}"));
    let cli = folder.with_key(printed.trim());
    wait_until("the key is accepted", || cli.output("db list").status.success());
    cli
}

#[test]
fn a_rejected_transaction_stops_the_import_and_a_corrected_file_resumes_it() {
    let folder = Folder::empty();
    let (cli, counts) = (folder.store("store"), "[:find ?n :with ?e :where [?e :bin/count ?n]]");
    let file = |second: &str, third: &str| {
        let forms = [&attribute("bin/count", "long", ""), second, third, "{:bin/count 4}"];
        cli.write(
            "bins.edn",
            [1, 2, 2, 3].iter().zip(forms).map(|(day, it)| dated(*day, it)).collect::<String>(),
        );
    };
    cli.ok("db create bins");
    file("{:bin/count 2}", "{:bin/count \"3\"}");
    assert_exit(&cli.output("import bins bins.edn"), 12, "(line 3, column");
    assert_eq!(ask(&cli, "bins", counts, ""), "[[2]]");

    file("{:bin/count  2}", "{:bin/count 3}");
    cli.fails("import bins bins.edn", "if you have changed a transaction that was already imported");
    file("{:bin/count 2}", "{:bin/count 3}");
    assert!(cli.ok("import bins bins.edn").ends_with("2 already imported\n"));
    assert!(cli.ok("import bins bins.edn").starts_with("0 transactions"));
    assert_eq!(ask(&cli, "bins", counts, "--as-of 2021-01-02"), "[[2] [3]]");
    cli.transact("bins", &dated(4, "{:bin/count 5}"));
    assert_eq!(ask(&cli, "bins", counts, ""), "[[2] [3] [4] [5]]");
}

#[test]
fn an_edit_of_an_imported_transaction_does_not_duplicate_data() {
    let folder = Folder::empty();
    let (cli, schema) = (folder.store("store"), dated(1, &attribute("amount", "long", "")));
    let cases = [
        ("first", schema.clone() + &dated(1, "{:amount 10}"), ":db/ident"),
        ("undated", schema + "[{:amount 10}]", " 10}"),
    ];
    for (database, text, edited) in cases {
        let import = format!("import {database} amounts.edn");
        cli.ok(&["db", "create", database]);
        cli.write("amounts.edn", &text);
        cli.ok(&import);
        cli.write("amounts.edn", text.replace(edited, &format!(" {edited}")));
        cli.fails(&import, "if you have changed a transaction that was already imported");
        cli.write("amounts.edn", text + "[{:amount 20}]");
        cli.ok(&import);
        assert_eq!(ask(&cli, database, "[:find ?n :with ?e :where [?e :amount ?n]]", ""), "[[10] [20]]");
    }
}

#[test]
fn a_table_that_quotes_a_dated_transaction_is_a_table() {
    let folder = Folder::empty();
    let cli = folder.store("store");
    cli.ok("db create notes");
    // The second header could begin an EDN file.
    for (file, header) in [("x.txt", "name"), ("y.tsv", ":y/name")] {
        let row = "Ann\tuse {:db/id \"annals.tx\" :db/txInstant #inst \"2020\"} here";
        cli.write(file, format!("{header}\tnote\n{row}\n"));
        cli.ok(&["import", "notes", file, "--yes"]);
    }
    assert_eq!(ask(&cli, "notes", "[:find (count ?e) . :where [?e _ \"Ann\"]]", ""), "2");
}

#[test]
fn a_file_that_cannot_be_imported_writes_nothing() {
    let folder = Folder::empty();
    let cli = folder.store("store");
    cli.ok("db create empty");
    for (text, expected) in [
        (dated(2, "") + &dated(1, ""), "the previous transaction is later"),
        (format!("[{{:db/doc \"a\"}}]\n{}", dated(1, "")), "this transaction has no time"),
        (dated(1, "") + "[{:db/doc", "EDN_UNEXPECTED_EOF"),
        (dated(1, "").replace(['[', ']'], ""), "a transaction must be a vector"),
        (FROZEN.replace("{:annals/end true}", ""), "is truncated"),
        (FROZEN.replace("history 1", "history 2"), "unknown format"),
        (FROZEN.replace(":write", ":read"), "--schema-flexibility read"),
    ] {
        cli.write("bad.edn", text);
        cli.fails("import empty bad.edn", expected);
    }
    cli.write("frozen.edn", FROZEN);
    cli.ok("import empty frozen.edn --dry-run");
    cli.ok(&["import", "empty", &cli.write("nothing.edn", "")]);
    assert_eq!(cli.ok("log empty"), "");

    cli.create("used", "[]");
    cli.fails("import used frozen.edn", "has transactions that are not from this file");
    cli.fails("export used used.csv --history", "only as EDN");
    let utf16: Vec<u8> = format!("\u{feff}{FROZEN}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    cli.write("frozen.edn", utf16);
    cli.ok("import empty frozen.edn");
    assert_eq!(ask(&cli, "empty", "[:find ?doc . :where [_ :p/next ?e] [?e :db/doc ?doc]]", ""), "\"b\"");
}

#[test]
fn a_killed_import_resumes_without_duplicates() {
    const COUNT: usize = 3000;
    let folder = Folder::serving(&["--memory"]);
    let rows = (0..COUNT).map(|n| dated(2, &format!("{{:bin/count {n}}}")));
    folder.write("bins.edn", dated(1, &attribute("bin/count", "long", "")) + &rows.collect::<String>());
    folder.ok("db create bins");
    let (import, follower) =
        (folder.launch("import bins bins.edn"), folder.launch("log bins --follow --limit 2"));
    follower.output.until(":t 2").expect("the import has begun");
    import.kill();
    assert!(folder.ok("import bins bins.edn").contains("already imported"));
    let counts =
        ask(&folder, "bins", "[:find [(count ?e) (count-distinct ?n)] :where [?e :bin/count ?n]]", "");
    assert_eq!(counts, format!("[{COUNT} {COUNT}]"));
}

#[test]
fn authors_survive_two_imports_and_a_policy_exports_only_what_it_shows() {
    let folder = Folder::serving(&["--memory"]);
    let schema = [
        PRINCIPAL,
        &attribute("doc/owner", "string", ""),
        &attribute("doc/link", "ref", ":db.ref/target :doc/owner"),
        &attribute("doc/text", "string", ":db.attr/preds [doc/by-key?]"),
        "{:db/ident :doc/own? :db/fn {:params [?e ?who] :where [[?e :doc/owner ?who]]}}",
        r#"{:db/ident :doc/by-key? :db/fn {:params [_] :where [[(annals/principal) ?who] [(= ?who "key:ann")]]}}"#,
    ];
    folder.create("docs", &format!("[{}]", schema.concat()));
    let [ann, bob, cid] = ["ann", "bob", "cid"].map(|name| as_writer(&folder, name, ""));
    ann.transact(
        "docs",
        r#"[{:db/id "a" :doc/owner "x" :doc/text "secret"} {:doc/owner "key:eve" :doc/link "a"}]"#,
    );
    for (importer, from, to) in [(&bob, "docs", "second"), (&cid, "second", "third")] {
        folder.ok(&format!("export {from} {to}.edn --history"));
        folder.ok(&["db", "create", to]);
        importer.ok(&format!("import {to} {to}.edn"));
    }
    let authors = "[:find [?author ?earlier ?principal] :where [_ :doc/text _ ?tx] [?tx :annals-import/author ?author] \
                   [?tx :annals-import/earlier-importers ?earlier] [?tx :annals/principal ?principal]]";
    assert_eq!(ask(&folder, "third", authors, ""), r#"["key:ann" "key:bob" "key:cid"]"#);
    assert!(folder.ok("log third --format text").contains("by key:ann (imported by key:cid)"));
    assert_exit(&cid.run("transact third", r#"[{:doc/text "new"}]"#), 12, "ATTR_PRED");

    let eve = as_writer(&folder, "eve", "--read-policy '(doc/own? ?e ?principal)'");
    let warnings = copy(&eve, &folder, "docs", "partial");
    assert!(warnings.contains("your policy"), "{warnings}");
    assert!(!folder.read("partial.edn").contains("secret"));
    assert_eq!(
        ask(&folder, "partial", "[:find [?o ...] :where [?e :doc/link] [?e :doc/owner ?o]]", ""),
        "[\"key:eve\"]"
    );
}

#[test]
fn a_transaction_beyond_the_default_limits_is_split_at_one_instant() {
    let folder = Folder::empty();
    let cli = folder.store("store");
    let schema = attribute("n/text", "string", "")
        + &attribute("n/code", "long", ":db/unique :db.unique/value")
        + &attribute("n/tx", "ref", "");
    // Each control character takes six bytes in the export.
    let text = format!(":n/text \"{}\"", "\u{1}".repeat(500_000));
    let swap = format!(
        "{{:db/id 1 :n/code 2 {text}}} {{:db/id 2 {text}}} {{:db/id 3 :n/code 1 {text} :n/tx \"annals.tx\"}}"
    );
    let later = r#"{:db/id 4 :n/tx "annals.tx"}"#;
    let forms = [&schema, "{:db/id 1 :n/code 1} {:db/id 3 :n/code 2}", &swap, later];
    cli.create("large", &forms.iter().zip(1..).map(|(forms, day)| dated(day, forms)).collect::<String>());
    copy(&cli, &cli, "large", "copy");
    assert!(cli.read("copy.edn").lines().count() > forms.len() + 2);
    let codes = "[:find ?e ?code ?n :where [?e :n/code ?code] [?e :n/text ?text] [(count ?text) ?n]]";
    assert_eq!(ask(&cli, "copy", codes, "--as-of 2021-01-03"), "#{[1 2 500000] [3 1 500000]}");
    let times = "[:find ?e ?at :where [?e :n/tx ?tx] [?tx :db/txInstant ?at]]";
    assert_eq!(ask(&cli, "copy", times, ""), ask(&cli, "large", times, ""));
}

#[test]
fn an_entity_whose_first_fact_is_the_key_of_another_does_not_upsert() {
    let folder = Folder::empty();
    let cli = folder.store("store");
    let key = attribute("p/key", "string", ":db/unique :db.unique/identity");
    let first = r#"{:db/id 1 :p/key "x"} [:db/retract "without facts" :db/doc ""]"#;
    let second = r#"[:db/retract 1 :p/key "x"] [:db/add 13194139534312 :p/key "x"]"#;
    cli.create("keys", &format!("[{key}] [{first}] [{second}]"));
    let warnings = copy(&cli, &cli, "keys", "copy");
    assert!(warnings.contains("split into several with the same time (1, the first at t 3)"), "{warnings}");
    assert_eq!(ask(&cli, "copy", "[:find ?e . :where [?e :p/key]]", ""), "13194139534312");
}

#[test]
fn excised_data_breaks_neither_composites_nor_checked_references() {
    let folder = Folder::empty();
    let cli = folder.store("store");
    let key =
        attribute("line/key", "tuple", ":db/tupleAttrs [:line/order :line/n] :db/unique :db.unique/identity");
    let lines = (1..=3).map(|order| {
        format!("{{:db/id {order} :db/doc \"private {order}\"}} {{:line/order {order} :line/n 1}}")
    });
    let schema = attribute("line/order", "ref", ":db.ref/target :db/doc") + &attribute("line/n", "long", "");
    let transactions = format!(
        "[{schema}] [{key}] [{}] [{{:db/excise 1}} {{:db/excise 2}} {{:db/excise 3 :db.excise/attrs [:db/doc]}}]",
        lines.collect::<String>()
    );
    cli.create("orders", &transactions);
    let warnings = copy(&cli, &cli, "orders", "copy");
    for expected in [":line/key", "excisions (3)", "the rule of :line/order"] {
        assert!(warnings.contains(expected), "{warnings}");
    }
    assert!(!cli.read("copy.edn").contains("private"));
    assert_eq!(ask(&cli, "copy", "[:find ?key :with ?e :where [?e :line/key ?key]]", ""), "[[[3 1]]]");
}

#[test]
fn a_backfill_does_not_compute_the_excised_tuples_of_another_composite() {
    let folder = Folder::empty();
    let cli = folder.store("store");
    let members = ["ten", "email", "team"].map(|name| attribute(name, "string", "")).concat();
    let composites =
        attribute("ten+email", "tuple", ":db/tupleAttrs [:ten :email] :db/unique :db.unique/value")
            + &attribute("ten+team", "tuple", ":db/tupleAttrs [:ten :team] :db/unique :db.unique/value");
    let excise = |e: u8, name: &str| format!("{{:db/excise {e} :db.excise/attrs [:{name}]}}");
    let rows = r#"{:db/id 1 :ten "acme" :email "a"} {:db/id 2 :ten "acme" :email "b" :team "x"}"#;
    let excisions = excise(1, "email") + &excise(2, "email");
    cli.create("people", &format!("[{members}] [{composites}] [{rows}] [{excisions}]"));
    let tuples = "[:find ?e ?name ?v :where [?a :db/tupleAttrs] [?a :db/ident ?name] [?e ?a ?v]]";
    let unique = "[:find (count ?a) . :where [?a :db/tupleAttrs] [?a :db/unique]]";
    copy(&cli, &cli, "people", "exact");
    assert_eq!(ask(&cli, "exact", tuples, ""), ask(&cli, "people", tuples, ""));
    assert_eq!(ask(&cli, "exact", unique, ""), "2");

    // Now each backfill computes the other composite for some entity.
    cli.transact("people", &format!(r#"[{{:db/id 3 :ten "acme" :team "y"}}] [{}]"#, excise(3, "team")));
    let warnings = copy(&cli, &cli, "people", "inexact");
    assert!(warnings.contains("so its :db/unique is not exported"), "{warnings}");
    assert_eq!(ask(&cli, "inexact", unique, ""), "1");
}

/// It has revived entities, replaced components that remain, a reused name, and constraints that older data violates.
#[test]
fn a_history_of_0_3_0_replays_to_identical_datoms() {
    let folder = Folder::empty();
    let cli = folder.store("store");
    let history = include_str!("../../../compatibility/history-1/history.edn");
    let lines = Vec::from_iter(history.lines());
    cli.ok("db create shop");
    // A resumed import depends on the transactions that it skips.
    cli.write("start.edn", format!("{}\n{{:annals/end true}}", lines[..4].join("\n")));
    cli.ok("import shop start.edn");
    cli.write("history.edn", history);
    cli.ok("import shop history.edn");
    assert_eq!(cli.ok("log shop"), include_str!("../../../compatibility/history-1/log.edn"));
}
