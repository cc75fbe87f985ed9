//! `annals log --entity`, `annals diff` and `annals revert`.

use annals_suite::harness::{Cli, Folder, assert_exit, errors};

use super::{PRINCIPAL, ask, attribute, dated};

const ANN: &str = r#"'[:p/name "Ann"]'"#;

/// Ann is created at t 2, changed at t 3 and 5, and deleted at t 6. Each t is on that day of January 2021.
fn people(folder: &Folder, options: &str) -> Cli {
    let cli = folder.store("store");
    let schema = PRINCIPAL.to_owned()
        + &attribute("p/name", "string", ":db/unique :db.unique/identity")
        + &attribute("p/note", "string", "")
        + &attribute("p/boss", "ref", "");
    let transactions = [
        &schema,
        r#"{:db/id 1 :p/name "Ann" :p/note "a"} {:db/id 2 :p/name "Bob" :p/note "b"}"#,
        r#"{:db/id 1 :p/note "=1+1\n\u001b[2J" :p/boss 2} [:db/add "annals.tx" :db/doc "why"]"#,
        r#"{:db/id 2 :p/note "c"}"#,
        r#"{:db/id 1 :p/note "a"}"#,
        "[:db/retractEntity 1]",
    ];
    cli.ok(&format!("db create people {options}"));
    cli.transact(
        "people",
        &transactions.iter().zip(1..).map(|(forms, day)| dated(day, forms)).collect::<String>(),
    );
    cli
}

#[test]
fn the_log_of_an_entity_is_the_part_of_the_log_that_changed_it() {
    for (options, entity) in [("", ANN), ("--keep-history false", "1")] {
        let folder = Folder::empty();
        let cli = people(&folder, options);
        let ts = |options: &str| {
            let log = cli.ok(&format!("log people --entity {entity} {options}"));
            log.lines().map(|line| &line[4..5]).collect::<String>()
        };
        assert_eq!(ts(""), "2356");
        assert_eq!(ts("--from 3 --to 2021-01-06"), "35");
        assert_eq!(ts("--since 2 --offset 1 --limit 1"), "5");
        assert_eq!(ts("--from 2021-02-01"), "");
        let fifth = "log people --from 5 --limit 1";
        assert_eq!(cli.ok(&format!("{fifth} --entity 1")), cli.ok(fifth));
        assert!(!cli.ok("log people --entity 1").contains("Bob"));
        cli.fails(r#"log people --entity '[:p/name "Cid"]'"#, "does not identify an entity");
    }
}

#[test]
fn text_has_names_times_and_authors_and_no_format_passes_on_escapes_or_formulas() {
    let folder = Folder::empty();
    let cli = people(&folder, "");
    let expected = r#"t 3 at 2021-01-03T00:00:00.000Z by anonymous
  :db/doc "why"
  1 [:p/name "Ann"]
    - :p/note "a"
    + :p/note "=1+1\n\u001b[2J"
    + :p/boss 2 [:p/name "Bob"]
"#;
    assert_eq!(cli.ok(&format!("log people --entity {ANN} --from 3 --to 4 --format text")), expected);
    for command in ["log people", "diff people 2 3"] {
        for format in ["text", "edn", "json", "ndjson", "csv"] {
            let printed = cli.ok(&format!("{command} --format {format}"));
            assert!(printed.contains("=1+1") && !printed.contains('\u{1b}'), "{format}: {printed}");
        }
        assert!(cli.ok(&format!("{command} --format csv")).contains(r#","""=1+1"#));
    }
}

#[test]
fn a_diff_has_only_the_net_changes() {
    let folder = Folder::empty();
    let cli = people(&folder, "");
    let changes = |points: &str| -> Vec<String> {
        let rows = cli.json(&format!("diff people {points}"));
        let row = |row: &serde_json::Value| {
            ["t", "added", "entity", "value"].map(|key| row[key].to_string()).join(" ")
        };
        rows.as_array().expect("an array").iter().map(row).collect()
    };
    let expected = ["3 true 1 2", "4 false 2 \"b\"", "4 true 2 \"c\""];
    assert_eq!(changes("2 5"), expected);
    assert_eq!(changes("2021-01-02 2021-01-05T12:00:00Z"), expected);
    assert_eq!(changes("1"), ["2 true 2 \"Bob\"", "4 true 2 \"c\""]);
    assert!(changes("4 4").is_empty() && changes("2022-01-01").is_empty());
    cli.fails("diff people 5 2", "specify the earlier one first");
    cli.fails("diff people 2021", "t 2021 is in the future");
}

#[test]
fn a_revert_shows_its_effect_and_needs_confirmation() {
    let folder = Folder::empty();
    let cli = people(&folder, "");
    let names = || ask(&cli, "people", "[:find [?name ...] :where [_ :p/name ?name]]", "");
    let preview = cli.ok("revert people 6 --dry-run");
    assert!(
        preview.starts_with("revert of t 6 at 2021-01-06") && preview.contains("+ :p/name \"Ann\""),
        "{preview}"
    );
    assert_exit(&cli.output("revert people 6"), 12, "specify --yes");
    cli.fails("revert people 2 --yes", "REVERT_CONFLICT");
    assert_eq!(names(), r#"["Bob"]"#);
    assert_eq!(cli.ok("revert people 8796093022214 --yes"), format!("{preview}committed at t 7\n"));
    assert_eq!(names(), r#"["Ann" "Bob"]"#);
}

#[test]
fn the_log_of_an_entity_notes_attributes_whose_values_have_left_no_trace() {
    let folder = Folder::empty();
    let cli = folder.store("store");
    let schema = attribute("n", "long", ":db/noHistory true");
    let changes = r#"[{:db/id 1 :db/doc "a"}] [{:db/id 1 :n 1}] [[:db/retract 1 :n 1]] [{:db/id :n :db/noHistory false}]"#;
    cli.create("counts", &format!("[{schema}] {changes}"));
    let notes = errors(&cli.output("log counts --entity 1"));
    assert!(notes.contains("changes of :n may be missing"), "{notes}");
}

#[test]
fn the_log_of_an_entity_has_annotations_whose_attribute_has_lost_its_ident() {
    let folder = Folder::empty();
    let cli = folder.store("store");
    let change = r#"[{:db/id 1 :db/doc "a"} [:db/add "annals.tx" :why "because"]]"#;
    cli.create("notes", &format!("[{}] {change}", attribute("why", "string", "")));
    for change in ["[[:db/retract :why :db/ident :why]]", "[{:db/ident :why}]"] {
        cli.transact("notes", change);
        let log = cli.ok("log notes --from 2 --to 3 --format text");
        assert!(log.contains("because"), "{log}");
        assert_eq!(cli.ok("log notes --entity 1 --format text"), log);
    }
}

#[test]
fn a_restore_to_before_an_excision_does_not_make_a_transaction_revertible() {
    let folder = Folder::empty();
    let cli = folder.store("store");
    // The first excision alone would explain the mark of a later transaction.
    let changes = r#"[{:db/excise 9}] [{:db/id 1 :db/doc "a" :e "old"}] [{:db/id 1 :e "new"}] [{:db/id 2 :e "b"}]
                     [{:db/excise 1 :db.excise/attrs [:e] :db.excise/beforeT 4}]"#;
    cli.create("source", &format!("[{}] {changes}", attribute("e", "string", "")));
    cli.ok("backup source saved");
    cli.ok("restore saved source --as earlier --t 5");
    cli.fails("revert earlier 4 --yes", "a part of it has been excised");
    cli.ok("revert earlier 5 --yes");
}
