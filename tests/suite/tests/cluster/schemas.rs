//! `annals schema`: dumps, differences and migrations.

mod random;
mod versions;

use std::time::Duration;

use annals_client::Edn;
use annals_suite::harness::{Folder, assert_exit, ok, one_line, printed};

fn attribute(ident: &str, value_type: &str, more: &str) -> String {
    let cardinality =
        if more.contains(":db/cardinality") { "" } else { ":db/cardinality :db.cardinality/one" };
    format!("{{:db/ident :{ident} :db/valueType :db.type/{value_type} {cardinality} {more}}}\n")
}

fn seats() -> String {
    attribute("seat/id", "long", ":db/unique :db.unique/identity")
        + &attribute("seat/row", "long", "")
        + &attribute("seat/number", "long", "")
}

fn place() -> String {
    attribute("seat/place", "tuple", ":db/tupleAttrs [:seat/row :seat/number] :db/unique :db.unique/value")
}

/// Creates a database with [`seats`], and with `count` of them in distinct places.
fn hall(folder: &Folder, database: &str, count: usize) {
    let rows: String = (0..count)
        .map(|n| format!("{{:seat/id {n} :seat/row {} :seat/number {}}}", n / 50, n % 50))
        .collect();
    folder.create(database, &format!("[{}] [{rows}]", seats()));
}

#[test]
fn rows_that_block_a_constraint_are_named_before_anything_is_written() {
    let folder = Folder::serving(&["--memory"]);
    let tags = |cardinality| {
        attribute("seat/tags", "string", &format!(":db/cardinality :db.cardinality/{cardinality}"))
    };
    hall(&folder, "hall", 3);
    folder.transact(
        "hall",
        &format!("[{}] [{{:seat/id 7 :seat/row 0 :seat/number 1 :seat/tags [\"a\" \"b\"]}}]", tags("many")),
    );
    let before = folder.ok("schema dump hall");
    let small = "{:db/ident :seat/small? :db/fn {:params [?v] :where [[(< ?v 2)]]}}";
    let cases = [
        (seats() + &place(), "[:seat/id 1] [:seat/id 7]: 0 1"),
        (seats() + &tags("one"), "[:seat/id 7]: [\"a\" \"b\"]"),
        (attribute("seat/number", "long", ":db/unique :db.unique/value"), "[:seat/id 1] [:seat/id 7]: 1"),
        (
            attribute("seat/no", "long", ":annals/renamed-from :seat/number :db.attr/preds seat/small?")
                + small,
            "[:seat/id 2]: 2",
        ),
        (
            "{:db/ident :seat/spec :db.entity/attrs [:seat/tags] :db.entity/always [:seat/id]}".to_owned(),
            "[:seat/id 0]",
        ),
        ("{:db/ident :seat/bad :db/fn {:params [] :wher []}}".to_owned(), "invalid stored function"),
        (attribute("seat/row", "string", ""), "the :db/valueType of :seat/row cannot change"),
        (attribute("seat/row", "long", ":db/noHistory true"), "--drop-history"),
    ];
    for (schema, named) in cases {
        let output = folder.run("schema apply hall - --yes", &schema);
        assert_exit(&output, 12, "nothing was changed");
        assert!(printed(&output).contains(named), "{schema}\n{output:?}");
    }
    assert_eq!(folder.ok("schema dump hall"), before);
}

#[test]
fn a_file_too_large_for_one_speculation_is_checked_before_anything_is_written() {
    let folder = Folder::serving(&["--memory"]);
    hall(&folder, "hall", 3);
    let before = folder.ok("schema dump hall");
    let doc = format!(":db/doc \"{}\"", "x".repeat(4_000));
    let new = seats() + &String::from_iter((0..300).map(|n| attribute(&format!("new/a{n}"), "long", &doc)));
    let cases = [
        (new.replace(":seat/row ", ":seat/row :db/unique :db.unique/value "), "cannot be unique"),
        (new.clone() + &attribute("z/last", "long", ":db/isComponent true"), "can be a component"),
    ];
    for (schema, cause) in cases {
        let output = folder.run("schema apply hall - --yes", &schema);
        assert_exit(&output, 12, "nothing was changed");
        assert!(printed(&output).contains(cause), "{cause}");
    }
    assert_eq!(folder.ok("schema dump hall"), before);
    ok(&folder.run("schema apply hall - --yes", &(new + &place())));
}

#[test]
fn a_former_name_is_given_away_only_on_request() {
    let folder = Folder::serving(&["--memory"]);
    folder.ok("db create people --keep-history false");
    folder.write("1.edn", attribute("p/age", "string", ""));
    folder.write("2.edn", attribute("p/age-text", "string", ":annals/renamed-from :p/age"));
    folder.write("3.edn", folder.read("2.edn") + &attribute("p/age", "long", ""));
    folder.fails("schema apply people 1.edn", "needs confirmation");
    folder.ok("schema apply people 1.edn --yes");
    folder.transact("people", "[{:p/age \"7\"}]");
    assert_eq!(folder.ok("schema apply people 2.edn --yes"), "~ rename :p/age to :p/age-text\napplied\n");
    for file in ["1.edn", "3.edn"] {
        let output = folder.output(&["schema", "apply", "people", file, "--yes"]);
        assert!(!output.status.success() && printed(&output).contains("--reuse-name :p/age"), "{output:?}");
    }
    assert_eq!(folder.ok("query people '[:find ?v . :where [_ :p/age ?v]]'"), "\"7\"\n");
    folder.ok("schema apply people 3.edn --yes --reuse-name :p/age");
    assert_eq!(folder.ok("schema apply people 3.edn"), "nothing to apply\n");
    assert_eq!(folder.ok("query people '[:find ?v . :where [_ :p/age ?v]]'"), "nil\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backfill_survives_a_kill_and_undoes_no_concurrent_write() {
    const SEATS: usize = 12_000;
    let folder = Folder::serving(&["--memory"]);
    hall(&folder, "hall", SEATS);
    folder.write("schema.edn", seats() + &place());
    let client = folder.client();
    let before = client.sync("hall", None, Duration::from_secs(60)).await.expect("a basis");
    let mut killed = folder.command("schema apply hall schema.edn --yes").spawn().expect("annals starts");
    client.sync("hall", Some(before + 2), Duration::from_secs(60)).await.expect("the backfill starts");
    killed.kill().and_then(|()| killed.wait()).expect("it is a child");

    let (mut again, mut moved) =
        (folder.command("schema apply hall schema.edn --yes").spawn().expect("annals starts"), 0);
    while again.try_wait().expect("it is a child").is_none() && moved < 500 {
        moved += 1;
        let tx_data = format!("[{{:seat/id {} :seat/row -{moved}}}]", SEATS - moved * 7);
        client.transact("hall", &tx_data).await.expect("the place is free");
    }
    ok(&again.wait_with_output().expect("it is a child"));
    let db = client.db("hall").await.expect("it exists");
    let count = async |clauses| {
        db.query(&format!("[:find (count ?e) . :where {clauses}]"), &[]).await.expect(clauses)
    };
    assert_eq!(count("[?e :seat/row ?r] [(< ?r 0)]").await, Edn::long(moved as i64));
    assert_eq!(count("[?e :seat/place ?p] [?e :seat/row ?r] [(first ?p) ?r]").await, Edn::long(SEATS as i64));
    assert_eq!(folder.ok("schema diff hall schema.edn"), "");
    assert_exit(&folder.run("transact hall", "[{:seat/row 0 :seat/number 0}]"), 16, "UNIQUE_CONFLICT");
}

#[test]
fn a_store_gets_uniqueness_on_many_values_and_a_composite_that_was_never_backfilled() {
    let folder = Folder::empty();
    let store = folder.store(&folder.file("store"));
    let rows: String = (0..11_000).map(|n| format!("{{:seat/row {n} :seat/number 1}}")).collect();
    store.create("hall", &format!("[{}] [{rows}] [{} [:db/checked \"annals.tx\"]]", seats(), place()));
    let schema = seats()
        .replace(":seat/row :db/valueType", ":seat/row :db/unique :db.unique/value :db/valueType")
        + &place();
    folder.write("schema.edn", schema);
    let diff = store.output("schema diff hall schema.edn");
    assert!(diff.status.code() == Some(1) && printed(&diff).contains("~ backfill :seat/place"), "{diff:?}");
    store.ok("schema apply hall schema.edn --yes");
    assert_eq!(store.ok("schema diff hall schema.edn"), "");
}

#[test]
fn a_prefix_applies_to_every_database_that_allows_it() {
    let folder = Folder::serving(&["--memory"]);
    ["t-1", "t-2", "t-3", "other"].iter().for_each(|name| hall(&folder, name, 2));
    folder.transact("t-2", "[{:seat/id 9 :seat/row 0 :seat/number 0}]");
    folder.write("schema.edn", seats() + &place());
    let output = folder.output("schema apply t- schema.edn --prefix --yes");
    assert_exit(&output, 12, "t-2: error INVALID_ALTER_ATTRIBUTE");
    for part in ["t-1, t-3: + composite :seat/place", "2 databases changed, 0 needed no change, 1 failed"] {
        assert!(one_line(&printed(&output)).contains(part), "{output:?}");
    }
    assert_exit(&folder.output("schema diff t- schema.edn --prefix"), 1, "differs from 1 of 3 databases");
    assert_eq!(folder.output("schema diff other schema.edn").status.code(), Some(1));
    folder.fails("schema diff x schema.edn --prefix", "no database name starts with");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_instance_starts_after_a_rename() {
    let folder = Folder::serving(&["--memory"]);
    let (client, startup) = (folder.client(), format!("[{}{}]", place(), seats()));
    folder.ok("db create hall");
    client.declare("hall", &startup).await.expect("the names are new");
    folder.transact("hall", "[{:seat/row 3 :seat/number 4}] [{:db/id :seat/row :db/ident :seat/tier}]");
    let renamed = folder.ok("schema dump hall");
    client.declare("hall", &startup).await.expect("the attributes behave as declared");
    assert_eq!(folder.ok("schema dump hall"), renamed);
    assert_eq!(folder.ok("query hall '[:find ?row . :where [_ :seat/row ?row]]'"), "3\n");
}

#[test]
fn a_change_that_would_break_a_constraint_is_rejected() {
    let folder = Folder::serving(&["--memory"]);
    let function = |name: &str, clause: &str| {
        format!("{{:db/ident :u/{name} :db/fn {{:params [?v] :where [[{clause}]]}}}}")
    };
    let (n, ok) = (attribute("u/n", "long", ":db.attr/preds [u/ok?]"), function("ok?", "(u/big? ?v)"));
    folder.create("app", &format!("[{}] [{ok}] [{n}] [{{:u/n 5}}]", function("big?", "(> ?v 0)")));
    let cases = [
        (function("big?", "(> ?v 10)"), "do not satisfy u/ok?"),
        (function("good? :annals/renamed-from :u/ok?", "(> ?v 10)"), "do not satisfy u/ok?"),
        (attribute("u/n", "long", ":db.attr/preds [inc]"), "do not satisfy inc"),
        ("{:db/ident :u/ok?}".to_owned(), "would not be a function"),
        (attribute("u/new", "long", ":db.attr/preds [u/missing?]"), "u/missing?"),
        ("{:db/ident :u/spec :db.entity/attrs [:u/missing]}".to_owned(), "not an attribute"),
    ];
    for (schema, cause) in cases {
        let output = folder.run("schema apply app - --yes", &schema);
        assert_exit(&output, 12, "nothing was changed");
        assert!(printed(&output).contains(cause), "{schema}\n{output:?}");
    }
    let signed = function("signed?", "(annals/principal) ?who")
        + &attribute("u/n", "long", ":db.attr/preds [u/signed?]");
    assert!(folder.run("schema apply app - --yes", &signed).status.success());
}

#[test]
fn uniqueness_moves_in_one_transaction_and_a_rename_happens_once() {
    let folder = Folder::serving(&["--memory"]);
    hall(&folder, "hall", 3);
    let renamed =
        |name: &str, former: &str| attribute(name, "long", &format!(":annals/renamed-from {former}"));
    let schema = renamed("seat/a", ":seat/id")
        + &renamed("seat/b", ":seat/a")
        + &seats().lines().skip(1).collect::<String>();
    ok(&folder.run("schema apply hall - --yes", &(schema + &place())));
    assert_eq!(folder.ok("query hall '[:find (count ?e) . :where [?e :seat/a]]'"), "3\n");
    let moved =
        "[:find (count ?tx) . :where [:seat/a :db/unique _ ?tx false] [:seat/place :db/unique _ ?tx true]]";
    assert_eq!(folder.ok(&["query", "hall", moved, "--history"]), "1\n");
}
