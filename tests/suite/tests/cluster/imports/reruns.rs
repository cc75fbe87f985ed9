//! An import that is run again adds what is missing or fails, and never reports missing rows as imported.

use std::process::Output;

use annals_suite::harness::{Cli, Folder, assert_exit, errors, wait_until};

/// Enough for a bulk load.
const LOADED: usize = 5_000;
const SCHEMA: &str = "{:db/ident :part/n :db/valueType :db.type/long :db/cardinality :db.cardinality/one}";
const UNVERIFIED: &str = "skipped, which may have been deleted or excised since";
const TX_BASE: u64 = 2 << 42;

fn count(cli: &Cli) -> usize {
    cli.ok("query stock '[:find (count ?e) . :where [?e :part/n]]'").trim().parse().unwrap_or(0)
}

fn number(cli: &Cli, find: &str, n: usize) -> u64 {
    let query = format!("[:find {find} . :where [?e :part/n {n} ?tx]]");
    cli.ok(&["query", "stock", &query]).trim().parse().expect("a number")
}

/// The t of the transaction that has imported row `n`.
fn t_of(cli: &Cli, n: usize) -> u64 {
    number(cli, "?tx", n) - TX_BASE
}

fn revert(cli: &Cli, n: usize) {
    cli.ok(&format!("revert stock {} --yes", t_of(cli, n)));
}

/// Writes a file of `rows` rows, and returns the command that imports it in five transactions.
fn csv(cli: &Cli, rows: usize, options: &str) -> String {
    cli.write("part.csv", format!("n\n{}", String::from_iter((0..rows).map(|n| format!("{n}\n")))));
    format!("import stock part.csv --yes --batch {} {options}", rows / 5)
}

/// The same for a SQL database, whose rows refer to the last one.
fn sqlite(cli: &Cli, rows: usize) -> String {
    let script = format!(
        "PRAGMA foreign_keys = OFF; CREATE TABLE part (n INTEGER PRIMARY KEY, last INTEGER REFERENCES part);
         WITH RECURSIVE s (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM s WHERE n < {rows} - 1)
         INSERT INTO part SELECT n, {rows} - 1 FROM s"
    );
    let source = rusqlite::Connection::open(cli.file("part.sqlite")).expect("a new file");
    source.execute_batch(&script).expect("valid SQL");
    format!("import stock part.sqlite --yes --batch {}", rows / 5)
}

/// A new store in which `import` has run.
fn imported(folder: &Folder, import: &str) -> Cli {
    let cli = folder.store("store");
    cli.ok("db create stock");
    cli.ok(import);
    cli
}

/// A new store with the database of `folder` as it was at `t`.
fn restored(folder: &Folder, t: u64) -> Cli {
    let cli = folder.store(&format!("restored-{t}"));
    cli.ok(&format!("restore store stock --t {t}"));
    cli
}

#[test]
fn a_restore_within_an_import_is_completed_unless_that_would_duplicate_rows() {
    for (rows, source) in [(10, ""), (LOADED, ""), (LOADED, "--key n"), (10, "sql"), (LOADED, "sql")] {
        let folder = Folder::empty();
        let import = if source == "sql" { sqlite(&folder, rows) } else { csv(&folder, rows, source) };
        let first = t_of(&imported(&folder, &import), 0);
        for t in [first - 1, first] {
            let cli = restored(&folder, t);
            if (rows, source, t) == (LOADED, "", first) {
                let way_out = format!("revert stock --from {} --to {}", first - 1, first + 1);
                assert_exit(&cli.output(&import), 12, &way_out);
                revert(&cli, 0);
            }
            cli.ok(&import);
            assert_eq!(count(&cli), rows, "{import} at t {t}");
        }
    }
}

#[test]
fn a_reverted_import_fails_until_nothing_is_left_and_then_starts_over() {
    for (rows, is_sql) in [(10, false), (LOADED, false), (10, true)] {
        let folder = Folder::empty();
        let import = if is_sql { sqlite(&folder, rows) } else { csv(&folder, rows, "") };
        let cli = imported(&folder, &import);
        revert(&cli, 0);
        assert_exit(&cli.output(&import), 12, "were undone");
        (1..5).for_each(|batch| revert(&cli, batch * rows / 5));
        for _ in 0..2 {
            cli.ok(&import);
            assert_eq!(count(&cli), rows, "{import}");
        }
    }
}

#[test]
fn a_sql_import_starts_over_although_its_foreign_keys_have_stayed() {
    let folder = Folder::empty();
    let import = sqlite(&folder, 10) + " --foreign-keys";
    let cli = imported(&folder, &import);
    (0..5).for_each(|batch| revert(&cli, batch * 2));
    cli.ok(&import);
    assert_eq!(count(&cli), 10);
    assert_exit(&cli.run("transact stock", "[[:db/retractEntity [:part/n 9]]]"), 16, "ENTITY_REFERENCED");
}

#[test]
fn reverting_a_second_run_does_not_repeat_the_first() {
    let folder = Folder::empty();
    let cli = imported(&folder, &csv(&folder, 5, ""));
    cli.ok(&csv(&folder, 5, "--again"));
    let last = "query stock '[:find (max ?tx) . :where [_ :part/n _ ?tx]]'";
    (0..5).for_each(|_| _ = cli.transact("stock", &format!("[[:db/revert {}]]", cli.ok(last).trim())));
    assert!(cli.ok(&csv(&folder, 5, "")).contains("5 lines already imported"));
    assert_eq!(count(&cli), 5);
}

#[test]
fn deleted_and_excised_rows_are_reported_and_updated_ones_are_not() {
    for rows in [15, LOADED] {
        let folder = Folder::empty();
        let import = csv(&folder, rows, "");
        let cli = imported(&folder, &import);
        let [updated, deleted, excised] = [0, 1, 2].map(|n| number(&cli, "?e", n));
        cli.transact("stock", &format!("[[:db/add {updated} :part/n -1]]"));
        assert!(cli.ok(&import).contains("already imported"));
        for (change, missing) in [
            (format!("[[:db/retractEntity {deleted}]]"), "1 entity now missing"),
            (format!("[{{:db/excise {excised}}}]"), "2 entities now missing"),
        ] {
            cli.transact("stock", &change);
            let summary = cli.ok(&import);
            assert!(summary.contains(missing) && !summary.contains("already"), "{summary}");
        }
        assert_eq!(count(&cli), rows - 2);
    }
    let folder = Folder::empty();
    let import = sqlite(&folder, 10);
    let cli = imported(&folder, &import);
    cli.transact("stock", "[{:db/excise [:part/n 0]}]");
    assert_exit(&cli.output(&import), 12, "9 values where the source has 10");
}

#[test]
fn reverted_references_and_dated_transactions_are_noticed() {
    let folder = Folder::empty();
    let cli = folder.store("store");
    cli.ok("db create stock");
    let forms = [SCHEMA, "{:part/n 1}", "{:part/n 2}"];
    cli.write(
        "dated.edn",
        forms
            .map(|form| format!("[{{:db/id \"annals.tx\" :db/txInstant #inst \"2020\"}} {form}]\n"))
            .concat(),
    );
    cli.ok("import stock dated.edn");
    revert(&cli, 2);
    assert_exit(&cli.output("import stock dated.edn"), 12, "its last transactions were undone");

    cli.write("part.json", r#"[{"db/id": "a", "n": 7, "twin": {"db/id": "b"}}, {"db/id": "b", "n": 8}]"#);
    cli.ok("import stock part.json --yes");
    assert!(cli.ok("import stock part.json --yes").contains("2 lines already imported"));
    let linked = cli.ok("query stock '[:find ?tx . :where [_ :part/twin _ ?tx]]'");
    cli.ok(&format!("revert stock {} --yes", linked.trim()));
    assert_exit(&cli.output("import stock part.json --yes"), 12, "were undone");
}

#[test]
fn a_policy_keeps_an_import_from_claiming_that_its_rows_are_present() {
    let folder = Folder::serving(&["--memory"]);
    let rule = "{:db/ident :part/any? :db/fn {:params [?e] :where [[?e :part/n]]}}";
    folder.create("stock", &format!("[{SCHEMA} {rule}]"));
    let key =
        folder.ok("access key create clerk --role writer --database stock --read-policy '(part/any? ?e)'");
    let clerk = folder.with_key(key.trim());
    wait_until("the key is known", || clerk.output("db list").status.success());
    folder.write("part.edn", "{:part/n 1}\n");
    clerk.ok("import stock part.edn");
    folder.transact("stock", &format!("[[:db/retractEntity {}]]", number(&folder, "?e", 1)));
    let summary = clerk.ok("import stock part.edn");
    assert!(summary.contains(UNVERIFIED), "{summary}");
}

#[test]
fn an_excised_record_with_a_name_is_neither_reported_as_present_nor_rejected() {
    // The twin is a component, and is excised with its owner.
    for (excised, remaining) in [(7, 1), (8, 2)] {
        let folder = Folder::empty();
        let records = r#"[{"db/id": "a", "n": 7, "twin": {"db/id": "b"}}, {"db/id": "b", "n": 8}, {"n": 9}]"#;
        folder.write("part.json", records);
        let cli = imported(&folder, "import stock part.json --yes");
        cli.transact("stock", &format!("[{{:db/excise {}}}]", number(&cli, "?e", excised)));
        let summary = cli.ok("import stock part.json --yes");
        assert!(summary.contains("3 lines of an earlier import skipped"), "{summary}");
        assert!(!folder.path().join("part.rejected.json").exists());
        assert_eq!(count(&cli), remaining);
    }
}

#[test]
fn deleting_the_only_entity_of_a_transaction_is_no_revert() {
    for is_sql in [false, true] {
        let folder = Folder::empty();
        let import = if is_sql { sqlite(&folder, 5) } else { csv(&folder, 5, "") };
        let cli = imported(&folder, &format!("{import} {}", if is_sql { "--no-constraints" } else { "" }));
        cli.transact("stock", &format!("[[:db/retractEntity {}]]", number(&cli, "?e", 0)));
        let (option, expected) =
            if is_sql { (" --foreign-keys", "now enforced") } else { ("", "1 entity now missing") };
        let summary = cli.ok(&(import + option));
        assert!(summary.contains(expected), "{summary}");
        assert_eq!(count(&cli), 4);
    }
}

#[test]
fn the_hint_after_a_revert_spares_the_transactions_of_others() {
    let folder = Folder::empty();
    folder.write("part.edn", format!("{SCHEMA}\n{{:part/n 1}}\n{{:part/m 2}}\n"));
    let cli = folder.store("store");
    cli.ok("db create stock");
    assert_exit(&cli.output("import stock part.edn"), 12, "1 rejected record");
    cli.transact("stock", &format!("[{} {{:db/doc \"other\"}}]", SCHEMA.replace("part/n", "part/m")));
    let resumed = cli.output("import stock part.edn");
    revert(&cli, 1);
    assert_exit(&cli.output("import stock part.edn"), 12, "import it again: (for r in ");
    undo(&folder, &resumed);
    assert_eq!(cli.ok("query stock '[:find (count ?e) . :where [?e :db/doc \"other\"]]'").trim(), "1");
    assert_eq!(cli.ok("query stock '[:find [?m ...] :where [_ :part/m ?m]]'").trim(), "[]");
}

/// Runs the command with which the output of an import says to undo it.
fn undo(folder: &Folder, import: &Output) {
    let printed = errors(import);
    let command =
        printed.lines().find_map(|line| line.strip_prefix("to undo this import: ")).expect("a hint");
    let command = if command.ends_with(')') { command.to_owned() } else { format!("{command} --yes") };
    let output = folder.shell().command_of("sh", &["-c", &command]).output().expect("sh starts");
    assert!(output.status.success(), "{}", errors(&output));
}

#[test]
fn a_reverted_import_revives_only_the_entities_that_it_has_created() {
    for rows in [4, LOADED] {
        let folder = Folder::empty();
        let records = String::from_iter((1..=rows).map(|id| format!("{{:db/id {id} :part/n {id}}}\n")));
        folder.write("part.edn", records);
        let cli = folder.store("store");
        cli.create("stock", &format!("[{SCHEMA} {{:db/id 1 :db/doc \"deleted\"}}]"));
        cli.transact("stock", "[[:db/retractEntity 1]]");
        for _ in 0..3 {
            let import = cli.output("import stock part.edn");
            assert_exit(&import, 12, "1 rejected record");
            assert_eq!(count(&cli), rows - 1);
            undo(&folder, &import);
            assert_eq!(count(&cli), 0);
        }
        cli.ok("import stock part.edn --again");
        cli.transact("stock", "[[:db/retractEntity 2]]");
        assert_exit(&cli.output("import stock part.edn"), 12, "ENTITY_NOT_FOUND");
        assert_eq!(count(&cli), rows - 1);
    }
}

#[test]
fn a_key_can_have_a_column_that_the_table_has_already() {
    for (orders, tuples) in [("1\n2\n", "4"), ("1\n1\n", "2")] {
        let folder = Folder::empty();
        folder.write("items.csv", format!("order\n{orders}"));
        let cli = imported(&folder, "import stock items.csv --yes");
        folder.write("items.csv", "order,line\n1,1\n1,2\n");
        for _ in 0..2 {
            cli.ok("import stock items.csv --key order,line --namespace items --yes");
            let count = cli.ok("query stock '[:find (count ?e) . :where [?e :items/order+line]]'");
            assert_eq!(count.trim(), tuples);
        }
    }
}

#[test]
fn a_sql_import_with_other_options_keeps_the_foreign_keys_of_a_reverted_one() {
    let folder = Folder::empty();
    let import = sqlite(&folder, 10);
    let cli = imported(&folder, &format!("{import} --foreign-keys"));
    cli.ok("revert stock --from 1 --to 999 --yes");
    cli.ok(&import.replace("--batch 2", "--batch 3 --no-constraints"));
    assert_eq!(count(&cli), 10);
    assert_exit(&cli.run("transact stock", "[[:db/retractEntity [:part/n 9]]]"), 16, "ENTITY_REFERENCED");
}

#[test]
fn a_sql_import_restores_the_foreign_keys_that_an_abandoned_one_has_suspended() {
    let folder = Folder::empty();
    let import = sqlite(&folder, 10);
    let cli = imported(&folder, &format!("{import} --foreign-keys"));
    cli.ok("revert stock --from 1 --to 999 --yes");
    cli.ok(&import.replace("--batch 2", "--batch 3"));
    let suspension = cli.ok(
        "query stock '[:find (max ?t) . :where [_ :db.ref/target _ ?tx false] [(tx->t ?tx) ?t]]' --history",
    );
    let cli = restored(&folder, suspension.trim().parse().expect("a t"));
    cli.ok(&import.replace("--batch 2", "--batch 4 --no-constraints"));
    assert_exit(&cli.run("transact stock", "[[:db/retractEntity [:part/n 9]]]"), 16, "ENTITY_REFERENCED");
}

#[test]
fn a_reverted_sql_import_is_not_reported_as_present_when_its_table_has_new_rows() {
    let folder = Folder::empty();
    let import = sqlite(&folder, 5);
    let cli = imported(&folder, &import);
    cli.ok("revert stock --from 1 --to 999 --yes");
    cli.transact("stock", "[{:part/n 77}]");
    assert_exit(&cli.output(&import), 12, "INVALID_ARGUMENT");
}

#[test]
fn a_sql_import_whose_rows_are_all_excised_starts_over_unless_others_have_replaced_them() {
    let folder = Folder::empty();
    let import = sqlite(&folder, 5);
    let cli = imported(&folder, &import);
    let excisions = String::from_iter((0..5).map(|n| format!("{{:db/excise [:part/n {n}]}}")));
    cli.transact("stock", &format!("[{excisions}]"));
    cli.ok(&import);
    assert_eq!(count(&cli), 5);
    cli.transact("stock", &format!("[{excisions} {{:part/n 77}}]"));
    assert_exit(&cli.output(&import), 12, "has changed since");
}

#[test]
fn an_interrupted_second_run_is_resumed_after_a_deletion() {
    let folder = Folder::empty();
    let import = csv(&folder, 10, "--again");
    let cli = restored(&folder, t_of(&imported(&folder, &import), 5));
    cli.transact("stock", &format!("[[:db/retractEntity {}]]", number(&cli, "?e", 0)));
    cli.ok(&import);
    assert_eq!(count(&cli), 9);
}

#[test]
fn rows_whose_values_were_migrated_are_not_imported_again() {
    let folder = Folder::empty();
    let import = csv(&folder, 5, "");
    let cli = imported(&folder, &import);
    let moves = (0..5).map(|n| (number(&cli, "?e", n), n));
    let moves = moves.map(|(e, n)| format!("[:db/retract {e} :part/n {n}] [:db/add {e} :db/doc \"{n}\"]"));
    cli.transact("stock", &format!("[{}]", String::from_iter(moves)));
    assert!(cli.ok(&import).contains(UNVERIFIED));
    assert_eq!(count(&cli), 0);
}

/// Release 0.2.0 did not mark the end of a load that had left no record.
#[test]
fn a_load_with_every_batch_is_complete_without_its_last_mark() {
    let folder = Folder::empty();
    let import = csv(&folder, LOADED, "");
    let cli = restored(&folder, t_of(&imported(&folder, &import), LOADED - 1));
    assert!(cli.ok(&import).contains("5000 lines already imported"));
    assert_eq!(count(&cli), LOADED);
}
