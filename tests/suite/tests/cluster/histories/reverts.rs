//! Reverts of large and old transactions, and of ranges.

use annals_suite::harness::{Cli, Folder, assert_exit, errors};

use super::{as_writer, ask, attribute};

const VALUES: &str = "[:find [?n ...] :where [_ :n ?n]]";

/// Runs `check` on a cluster and on a standalone store.
fn on_both(check: impl Fn(&Cli)) {
    check(&Folder::serving(&[]));
    check(&Folder::empty().store("store"));
}

fn latest_t(cli: &Cli, database: &str) -> usize {
    ask(cli, database, "[:find (count ?tx) . :where [?tx :db/txInstant]]", "").parse().expect("a count")
}

#[test]
fn a_revert_that_scans_the_log_keeps_its_place_in_a_stream() {
    on_both(|cli| {
        let schema = attribute("n", "long", "") + &attribute("seen", "long", ":db/noHistory true");
        let deletions = "[[:db/retractEntity 1]] [[:db/retract 2 :n]] [[:db/retractEntity 2]]";
        let updates = String::from_iter((9..21_000).map(|e| format!("[:db/add {e} :seen 1]")));
        cli.create(
            "old",
            &format!("[{schema}] [{{:db/id 1 :n 1}} {{:db/id 2 :n 2 :seen 1}}] {deletions} [{updates}]"),
        );
        assert_exit(
            &cli.run("transact old", "[[:db/revert 4]] [{:n 9}]"),
            16,
            "entity 2 of [2 :n 2] was deleted",
        );
        cli.transact("old", "[[:db/revert 3]] [[:db/cas 1 :n 1 3]]");
        assert_eq!(ask(cli, "old", VALUES, ""), "[3]");
    });
}

#[test]
fn a_revert_restores_more_than_a_transaction_may_write() {
    let folder = Folder::serving(&["--set", "limits.transaction_bytes=2000"]);
    let texts = String::from_iter((1..=9).map(|e| format!("[[:db/add {e} :text \"{}\"]]", "x".repeat(999))));
    let blanks = String::from_iter((1..=9).map(|e| format!("[:db/add {e} :text \"\"]")));
    folder.create("shop", &format!("[{}] {texts} [{blanks}]", attribute("text", "string", "")));
    folder.ok("revert shop 11 --yes");
    assert_eq!(ask(&folder, "shop", r#"[:find ?e . :where [?e :text ""]]"#, ""), "nil");
}

#[test]
fn a_range_keeps_the_schema_stops_at_a_conflict_and_never_reverts_twice() {
    on_both(|cli| {
        // The values alternate, so that a second revert of a transaction would be accepted.
        let mixed = format!("[{} {{:db/ident :color/red}} {{:db/id 1 :n 2}}]", attribute("m", "long", ""));
        let range = format!("{mixed} [{{:db/id 2 :n 7}}] [{{:db/id 1 :n 1}}] [] [{{:db/id 1 :n 2}}]");
        cli.create(
            "d",
            &format!("[{}] [{{:db/id 1 :n 1}}] {range} [{{:db/id 2 :n 8}}]", attribute("n", "long", "")),
        );
        assert_exit(&cli.output("revert d --from 3 --to 8"), 12, "specify --yes");
        cli.fails("revert d --from 3 --to 8 --dry-run", "REVERT_CONFLICT");
        assert_eq!(latest_t(cli, "d"), 8);

        let error = cli.fails("revert d --from 3 --to 8 --yes", "Stopped at t 4, after reverting 2 of 4");
        assert!(error.contains("--from 3 --to 8'") && error.contains("--from 3 --to 4'"), "{error}");
        cli.fails("revert d --from 3 --to 8 --yes", "after reverting 0 of 2");
        assert_eq!(ask(cli, "d", VALUES, ""), "[2 8]");

        cli.ok("revert d 8 --yes");
        assert!(
            cli.ok("revert d --from 3 --to 12 --yes")
                .contains("2 transactions with 3 changes to revert, 3 already")
        );
        for range in ["--from 3 --to 14", "--from 3 --to 8"] {
            assert!(cli.ok(&format!("revert d {range} --yes")).starts_with("nothing left to revert"));
        }
        assert_eq!((ask(cli, "d", VALUES, "").as_str(), latest_t(cli, "d")), ("[1]", 13));
        cli.transact("d", "[{:db/id :color/red :m 1}]");

        // Undoing the reverts makes the range revertible again.
        cli.ok("revert d --from 12 --to 14 --yes");
        assert_eq!(ask(cli, "d", VALUES, ""), "[2 7]");
        cli.ok("revert d --from 3 --to 8 --yes");
        assert_eq!(ask(cli, "d", VALUES, ""), "[1]");
    });
}

#[test]
fn the_constraints_that_a_range_added_last_are_off_only_until_it_is_reverted() {
    let folder = Folder::empty();
    let cli = folder.store("store");
    let schema = attribute("n", "long", "") + &attribute("next", "ref", "");
    let rows = "[{:db/id 1 :n 1 :next 3}] [{:db/id 2 :n 2}] [{:db/id 3 :n 3 :next 1}]";
    cli.create("d", &format!("[{schema}] {rows} [{{:db/id :next :db.ref/target :n}}] [{{:db/id 2 :n 9}}]"));
    cli.fails("revert d --from 4 --to 6 --dry-run", "ENTITY_REFERENCED");
    cli.fails("revert d --from 4 --to 5 --yes", "ENTITY_REFERENCED");
    cli.fails("revert d --from 2 --to 6 --yes", "warning: the constraints that the range added are off");
    cli.ok("revert d 6 --yes");
    cli.ok("revert d --from 2 --to 6 --yes");
    assert_eq!(ask(&cli, "d", VALUES, ""), "[]");
    assert!(errors(&cli.run("transact d", "[{:next 7}]")).contains("REFERENCE_NOT_FOUND"));
    assert!(cli.ok("revert d --from 2 --to 99 --yes").starts_with("nothing left to revert"));
}

#[test]
fn a_range_suspends_only_constraints_that_the_earlier_data_satisfies() {
    let folder = Folder::empty();
    let cli = folder.store("store");
    let schema = attribute("n", "long", "") + &attribute("next", "ref", "");
    let rule = "{:db/id :next :db.ref/target :n}";
    let spec = "{:db/ident :row/ok? :db/fn {:params [?e] :where [[?e :next ?to] [?to :n]]}}
                {:db/ident :row/spec :db.entity/attrs :n :db.entity/preds row/ok? :db.entity/always :next}";
    for (database, constraint, error) in [("rule", rule, "ENTITY_REFERENCED"), ("spec", spec, "ENTITY_ATTR")]
    {
        let backfill = "[{:db/id 1 :next 1}] [{:db/id 1 :n 1}]";
        cli.create(database, &format!("[{schema}] {backfill} [{constraint}]"));
        cli.fails(&format!("revert {database} --from 3 --dry-run"), error);
        cli.fails(&format!("revert {database} --from 3 --to 5 --yes"), error);
        assert_eq!(latest_t(&cli, database), 4);
    }
    let rows = "[{:db/id 1 :n 1 :next 1}] [{:db/id 2 :n 2 :next 3}] [{:db/id 3 :n 3 :next 2}]";
    cli.create("valid", &format!("[{schema}] {rows} [{rule} {spec}]"));
    cli.ok("revert valid --from 3 --dry-run");
    cli.ok("revert valid --from 3 --to 6 --yes");
    assert_eq!(ask(&cli, "valid", VALUES, ""), "[1]");
    assert!(errors(&cli.run("transact valid", "[{:n 7 :next 7}]")).contains("REFERENCE_NOT_FOUND"));
}

#[test]
fn a_range_says_how_the_reverts_that_it_skips_may_matter() {
    let folder = Folder::empty();
    let cli = folder.store("store");
    let schema = attribute("n", "long", "");
    cli.create("undone", &format!("[{schema}] [{{:db/id 1 :n 1}}]"));
    let notes = || errors(&cli.output("revert undone --from 2 --to 3 --yes"));
    assert!(!(notes() + &notes()).contains("warning"));
    cli.transact("undone", "[[:db/revert 3]]");
    assert!(notes().contains("from t 4 on has restored it"));

    cli.create("pair", &format!("[{schema}] [{{:db/id 1 :n 1}}] [{{:db/id 1 :n 2}}] [{{:db/id 1 :n 1}}]"));
    cli.ok("revert pair 2 --yes");
    let error = cli.fails("revert pair --from 2 --to 6 --yes", "revert pair 5', and resume with");
    assert!(error.contains("--from 2 --to 5'"), "{error}");
    cli.ok("revert pair 5 --yes");
    cli.ok("revert pair --from 2 --to 5 --yes");
    assert_eq!(ask(&cli, "pair", VALUES, ""), "[]");
}

#[test]
fn keep_schema_restores_no_part_of_a_deleted_definition() {
    let folder = Folder::empty();
    let cli = folder.store("store");
    let schema = attribute("n", "long", "")
        + &attribute("to", "ref", "")
        + &attribute("part", "ref", ":db/isComponent true");
    let function = ":db/ident :my/f :db/fn {:params [?e] :where [[?e :n]]}";
    for (database, own, other) in [("part", ":part {:n 1}", ""), ("referrer", "", "{:n 1 :to :my/f}")] {
        cli.create(
            database,
            &format!("[{schema}] [{{{function} {own}}}] [{other}] [[:db/retractEntity :my/f]]"),
        );
        let output = cli.run(&["transact", database], "[[:db/revert 4 :keep-schema]]");
        assert!(errors(&output).contains("NOT_REVERTIBLE"), "{output:?}");
    }
}

#[tokio::test]
async fn a_revert_in_a_serializable_transaction_gets_its_fuel() {
    let folder = Folder::serving(&["--memory", "--set", "limits.fuel=2000"]);
    let spec = "{:db/ident :row/ok? :db/fn {:params [?e] :where [[?e :n ?n] [(pos? ?n)]]}}
                {:db/ident :row/spec :db.entity/preds row/ok? :db.entity/always :n}";
    let rows = String::from_iter((1..=3000).map(|e| format!("[:db/add {e} :n 1]")));
    let deletions = String::from_iter((1..=3000).map(|e| format!("[:db/retractEntity {e}]")));
    folder.create("d", &format!("[{}] [{rows}] [{deletions}] [{spec}]", attribute("n", "long", "")));
    let client = folder.client();
    let run = client.run_transaction_within("d", std::time::Duration::ZERO, |tx| async move {
        tx.transact("[[:db/revert 3]]")?;
        tx.transact("[{:n 2}]")
    });
    run.await.expect("the revert has enough fuel");
    assert_eq!(ask(&folder, "d", VALUES, ""), "[1 2]");
}

#[test]
fn a_file_is_imported_again_after_its_import_is_reverted() {
    let folder = Folder::serving(&[]);
    // An administrator's import is a bulk load, and a writer's uses transactions.
    let writer = as_writer(&folder, "importer", "");
    folder
        .write("items.csv", format!("n\n{}", String::from_iter((0..12_000).map(|n| format!("{}\n", n / 2)))));
    for (cli, database) in [(&*folder, "bulk"), (&writer, "batches")] {
        folder.ok(&["db", "create", database]);
        let count = || ask(cli, database, "[:find (count ?e) . :where [?e :items/n]]", "");
        for _ in 0..2 {
            cli.ok(&format!("import {database} items.csv --namespace items --yes"));
            assert_eq!(count(), "12000");
            cli.ok(&format!("revert {database} --from 1 --to {} --yes", latest_t(cli, database) + 1));
            assert_eq!(count(), "0");
        }
    }
}

#[test]
fn a_range_without_an_end_is_only_previewed() {
    let folder = Folder::empty();
    let cli = folder.store("store");
    cli.create("d", &format!("[{}] [{{:n 1}}] [{{:n 2}}]", attribute("n", "long", "")));
    cli.fails("revert d --from 2 --yes", "--from needs --to");
    assert!(cli.ok("revert d --from 2 --dry-run").contains("t 2 to 3: 2 transactions"));
    cli.ok("revert d --from 2 --to 3 --yes");
    assert_eq!(ask(&cli, "d", VALUES, ""), "[2]");
}

#[test]
fn commands_fail_if_a_policy_hides_a_deletion_in_their_range() {
    let folder = Folder::serving(&[]);
    let predicate = "{:db/ident :row/has-n? :db/fn {:params [?e] :where [[?e :n 1]]}}";
    let changes =
        "[{:db/id 1 :n 1} {:db/id 2 :n 2}] [] [[:db/retractEntity 1]] [[:db/retractEntity 2]] [{:n 1}]";
    folder.create("d", &format!("[{} {predicate}] {changes}", attribute("n", "long", "")));
    let tenant = as_writer(&folder, "tenant", "--database d --read-policy '(row/has-n? ?e)'");
    for command in ["diff d 3", "diff d 1 2", "log d --from 3", "revert d --from 3 --to 7 --yes"] {
        tenant.fails(command, "t 4 may have deleted");
    }
    // The deletion of a row that it could never read does not affect the caller.
    assert!(tenant.ok("diff d 4 --format text").contains("+ :n 1"));
    assert!(tenant.ok("log d --from 5 --format text").contains("+ :n 1"));
    assert_eq!(latest_t(&folder, "d"), 6);
}
