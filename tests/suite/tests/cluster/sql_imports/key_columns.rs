//! Foreign keys that keep their columns next to their reference.

use annals_client::{DEFAULT_TIMEOUT, TxId};

use super::*;

const BILLING: &str = "
    CREATE TABLE customer (branch INT, number INT, name TEXT UNIQUE, PRIMARY KEY (branch, number));
    CREATE TABLE invoice (id INT PRIMARY KEY, branch INT, payer INT,
                          FOREIGN KEY (branch, payer) REFERENCES customer ON DELETE CASCADE);";
const ROWS: &str = "
    INSERT INTO customer VALUES (1, 1, 'first'), (1, 2, 'second');
    INSERT INTO invoice VALUES (1, 1, 1), (2, 1, 2);";
const OTHERS: &str = "
    CREATE TABLE login (id INT PRIMARY KEY, name TEXT UNIQUE);
    CREATE TABLE profile (login_id INT PRIMARY KEY REFERENCES login ON DELETE CASCADE);
    CREATE TABLE admin (id INT PRIMARY KEY REFERENCES login);
    CREATE TABLE visit (id INT PRIMARY KEY, login_id INT REFERENCES login);
    CREATE TABLE memo (id INT PRIMARY KEY, b INT, n INT, FOREIGN KEY (b, n) REFERENCES customer ON DELETE SET NULL);
    INSERT INTO login VALUES (1, 'ann'), (2, 'bob'), (3, 'cid');
    INSERT INTO profile VALUES (1);
    INSERT INTO admin VALUES (2);
    INSERT INTO visit VALUES (1, 2);
    INSERT INTO memo VALUES (1, 1, 2);";

/// The transaction in which release 0.2.0 added the rule of [`BILLING`], and its id.
const RULE: &str = "[{:db/id :invoice/customer :db.ref/target :customer/branch :db.ref/onDelete :cascade}]";
const RULE_ID: TxId = TxId(0xb34efd36_a5a7_8922_bd83_e5439867d9bc_u128.to_be_bytes());

/// Commits each transaction whose expected error is empty.
#[track_caller]
fn assert_outcomes(folder: &Folder, database: &str, cases: &[(&str, &str)]) {
    for (data, expected) in cases {
        let output = folder.run(&["transact", database], data);
        let is_expected =
            output.status.success() == expected.is_empty() && errors(&output).contains(expected);
        assert!(is_expected, "{data}: {output:?}");
    }
}

fn assert_dump_matches(folder: &Folder, database: &str) {
    folder.write("dump.edn", folder.ok(&["schema", "dump", database]));
    assert_eq!(folder.ok(&["schema", "diff", database, "dump.edn"]), "");
}

fn assert_columns_agree(folder: &Folder, source: &Sql) {
    source.execute(&[BILLING, ROWS, OTHERS].concat());
    let plan = import(folder, "keys", source, &["--foreign-keys"]);
    assert_mentions(
        &plan,
        &["memo.b, n: ON DELETE SET NULL rejects a deletion that does not also retract the key"],
    );
    let hint = "hint: write :invoice/customer together with :invoice/branch and :invoice/payer";
    // In SQLite, a column of a primary key is not implicitly NOT NULL.
    let key_check = if source.is_sqlite() { ":invoice/customer-target-check" } else { ":customer/spec" };
    let cases = [
        ("[{:invoice/id 3 :invoice/branch 9 :invoice/payer 9}]", hint),
        ("[{:invoice/id 1 :invoice/payer 2}]", hint),
        ("[[:db/cas [:invoice/id 1] :invoice/payer 1 2]]", hint),
        ("[[:db/retract [:invoice/id 1] :invoice/branch]]", hint),
        ("[[:db/retract [:invoice/id 1] :invoice/customer]]", hint),
        (r#"[[:db/patch [:invoice/id 1] {:invoice/customer [:customer/name "second"]}]]"#, hint),
        ("[{:db/ident :my/move :db/fn {:params [?e] :tx [[:db/add ?e :invoice/payer 2]]}}]", ""),
        ("[[:my/move [:invoice/id 1]]]", hint),
        ("[{:invoice/id 3 :invoice/branch 9}]", ""),
        (r#"[[:db/add [:customer/name "first"] :customer/number 7]]"#, ":invoice/customer-target-check"),
        (r#"[[:db/retract [:customer/name "first"] :customer/number]]"#, key_check),
        (r#"[[:db/add [:customer/name "first"] :customer/number 7] {:invoice/id 1 :invoice/payer 7}]"#, ""),
        (r#"[[:db/retractEntity [:customer/name "second"]]]"#, ":memo/customer-check"),
        (r#"[[:db/retractEntity [:customer/name "second"]] [:db/retract [:memo/id 1] :memo/n]]"#, ""),
        ("[{:profile/login-id 3}]", ":profile/login-check"),
        ("[{:profile/login-id 3 :profile/login [:login/id 2]}]", ":profile/login-check"),
        ("[{:profile/login-id 3 :profile/login [:login/id 3]}]", ""),
        ("[[:db/add [:login/id 2] :login/id 4]]", ":admin/login-target-check"),
    ];
    assert_outcomes(folder, "keys", &cases);
    assert_dump_matches(folder, "keys");
}

#[test]
fn columns_from_sqlite_agree_with_their_reference() {
    let folder = Folder::serving(&["--memory"]);
    assert_columns_agree(&folder, &Sql::sqlite(&folder.file("keys.sqlite")));
}

#[test]
fn columns_from_postgres_agree_with_their_reference() {
    let Some(server) = Postgres::start() else { return };
    assert_columns_agree(&Folder::serving(&["--memory"]), &server.database("keys"));
}

#[test]
fn columns_are_compared_as_in_the_source() {
    let folder = Folder::serving(&["--memory"]);
    let script = r#"
        CREATE TABLE a (id BLOB PRIMARY KEY, n INT UNIQUE, code TEXT COLLATE NOCASE UNIQUE, at DATETIME UNIQUE);
        CREATE TABLE blob (id BLOB PRIMARY KEY REFERENCES a);
        CREATE TABLE text (n TEXT PRIMARY KEY REFERENCES a (n));
        CREATE TABLE "9 real" ("1 n" REAL PRIMARY KEY REFERENCES a (n));
        CREATE TABLE time (at DATETIME PRIMARY KEY REFERENCES a (at));
        CREATE TABLE coded (id INT PRIMARY KEY, code TEXT REFERENCES a (code));
        INSERT INTO a VALUES (x'01', 1, 'ab', '2026-01-01 00:00:00.000001');
        INSERT INTO blob VALUES (x'01');
        INSERT INTO text VALUES ('1');
        INSERT INTO "9 real" VALUES (1.0);
        INSERT INTO time VALUES ('2026-01-01 00:00:00.000001');
        INSERT INTO coded VALUES (1, 'AB'), (2, 'gone');"#;
    let plan = import(&folder, "types", &sqlite(&folder, "types.sqlite", script), &["--foreign-keys"]);
    assert_mentions(
        &plan,
        &["coded.code: a later write of the 1 row with orphan keys must correct or retract the key"],
    );
    let cases = [
        (r#"[{:coded/id 1 :coded/code "Ab"}]"#, ""),
        (r#"[{:coded/id 1 :coded/code "cd"}]"#, "ENTITY_PRED"),
        (r#"[[:db/add [:text/n "1"] :text/n "2"]]"#, "ENTITY_PRED"),
        ("[[:db/add [:9-real/1-n 1.0] :9-real/1-n 2.0]]", "ENTITY_PRED"),
        ("[[:db/retract [:coded/id 2] :coded/code]]", ""),
    ];
    assert_outcomes(&folder, "types", &cases);
    assert_dump_matches(&folder, "types");
}

#[test]
fn rows_stay_writable_if_a_column_has_another_type_than_its_key() {
    let folder = Folder::serving(&["--memory"]);
    let uuid = "F81D4FAE-7DEC-11D0-A765-00A0C91E6BF6";
    let mut script = String::new();
    for (name, key_type, key, column_type, column) in [
        ("day", "DATE", "'2026-01-01'", "TEXT", "'2026-01-01'"),
        ("padded", "INTEGER", "7", "TEXT", "'007'"),
        ("pointed", "INTEGER", "7", "TEXT", "'7.0'"),
        ("uuid", "UUID", &format!("'{uuid}'"), "TEXT", &format!("'{uuid}'")),
        ("flag", "BOOLEAN", "0", "INT", "0"),
        ("trimmed", "TEXT COLLATE RTRIM", "'a'", "TEXT", "'a '"),
        ("folded", "TEXT COLLATE NOCASE", "'aé'", "TEXT", "'Aé'"),
    ] {
        script += &format!(
            "CREATE TABLE {name}_key (n INT, k {key_type}, UNIQUE (n, k));
             CREATE TABLE {name} (id INT PRIMARY KEY, n INT, k {column_type}, FOREIGN KEY (n, k) REFERENCES {name}_key (n, k));
             INSERT INTO {name}_key VALUES (1, {key}); INSERT INTO {name} VALUES (1, 1, {column});"
        );
    }
    let plan = import(&folder, "mixed", &sqlite(&folder, "mixed.sqlite", &script), &["--foreign-keys"]);
    assert_mentions(&plan, &[":day/k is not compared with"]);
    assert_dump_matches(&folder, "mixed");
    let cases = [
        (r#"[{:day/id 1 :db/doc "written"}]"#, ""),
        ("[{:day/id 1 :day/n 2}]", "ENTITY_PRED"),
        (r#"[{:padded/id 1 :padded/k "07"}]"#, ""),
        (r#"[{:padded/id 1 :padded/k "8"}]"#, "ENTITY_PRED"),
        (r#"[{:padded/id 1 :padded/k "x"}]"#, "ENTITY_PRED"),
        (r#"[{:uuid/id 1 :uuid/k "x"}]"#, "ENTITY_PRED"),
        ("[{:flag/id 1 :flag/k 1}]", "ENTITY_PRED"),
        (r#"[{:trimmed/id 1 :trimmed/k "a  "}]"#, ""),
        (r#"[{:trimmed/id 1 :trimmed/k "A"}]"#, "ENTITY_PRED"),
        (r#"[{:folded/id 1 :folded/k "aé"}]"#, ""),
        (r#"[{:folded/id 1 :folded/k "aÉ"}]"#, "ENTITY_PRED"),
        (r#"[{:folded/id 1 :folded/k "aé "}]"#, "ENTITY_PRED"),
    ];
    assert_outcomes(&folder, "mixed", &cases);
}

#[test]
fn strings_from_postgres_are_compared_as_their_type_and_collation_say() {
    let Some(server) = Postgres::start() else { return };
    let (folder, source) = (Folder::serving(&["--memory"]), server.database("strings"));
    source.execute(
        r#"CREATE EXTENSION citext;
           CREATE TABLE a (c text COLLATE "C", i citext, b char(3), PRIMARY KEY (c, i, b));
           CREATE TABLE r (id int PRIMARY KEY, c varchar, i citext, b varchar, FOREIGN KEY (c, i, b) REFERENCES a);
           INSERT INTO a VALUES ('c', 'i', 'b'); INSERT INTO r VALUES (1, 'c', 'I', 'b ');"#,
    );
    import(&folder, "strings", &source, &["--foreign-keys"]);
    assert_dump_matches(&folder, "strings");
    let cases = [r#":r/c "C""#, r#":r/i "i ""#, r#":r/b "B""#].map(|it| format!("[{{:r/id 1 {it}}}]"));
    assert_outcomes(&folder, "strings", &cases.each_ref().map(|it| (it.as_str(), "ENTITY_PRED")));
}

#[test]
fn only_a_change_of_its_key_reads_the_referrers_of_a_target() {
    let folder = Folder::serving(&["--memory", "--set", "limits.fuel=300"]);
    let more = "WITH RECURSIVE n (i) AS (SELECT 3 UNION ALL SELECT i + 1 FROM n WHERE i < 900)
                INSERT INTO invoice SELECT i, 1, 1 FROM n;";
    import(
        &folder,
        "hot",
        &sqlite(&folder, "hot.sqlite", &[BILLING, ROWS, more].concat()),
        &["--foreign-keys"],
    );
    let cases = [
        (r#"[[:db/add [:customer/name "first"] :customer/number 7]]"#, "FUEL_EXHAUSTED"),
        (r#"[{:customer/branch+number [1 1] :customer/name "renamed"}]"#, ""),
    ];
    assert_outcomes(&folder, "hot", &cases);
}

/// Imports [`BILLING`] as release 0.2.0 did, and lets two invoices disagree.
async fn import_unchecked(folder: &Folder) -> Sql {
    let source = sqlite(folder, "old.sqlite", &[BILLING, ROWS].concat());
    import(folder, "old", &source, &["--no-constraints"]);
    folder.client().transact_as("old", RULE, RULE_ID, DEFAULT_TIMEOUT).await.expect("the rule is valid");
    folder.transact(
        "old",
        "[{:invoice/id 3 :invoice/branch 9 :invoice/payer 9} {:invoice/id 1 :invoice/payer 2}]",
    );
    source
}

const REPAIR: &str =
    r#"[{:invoice/id 1 :invoice/customer [:customer/name "second"]} [:db/retractEntity [:invoice/id 3]]]"#;

fn assert_repaired(folder: &Folder) {
    assert_dump_matches(folder, "old");
    assert_outcomes(folder, "old", &[("[{:invoice/id 1 :invoice/payer 1}]", "ENTITY_PRED")]);
}

#[tokio::test]
async fn repeating_an_import_of_an_earlier_release_adds_the_checks() {
    let folder = Folder::serving(&["--memory"]);
    let source = import_unchecked(&folder).await;
    let report = folder.ok(&["import", "old", &source.location, "--foreign-keys"]);
    assert_mentions(&report, &["its constraints are now enforced"]);
    folder.transact("old", REPAIR);
    assert_repaired(&folder);
}

#[tokio::test]
async fn the_checks_can_be_copied_from_an_import_of_empty_tables() {
    let folder = Folder::serving(&["--memory"]);
    import_unchecked(&folder).await;
    import(&folder, "scratch", &sqlite(&folder, "empty.sqlite", BILLING), &["--foreign-keys"]);
    folder.write("checked.edn", folder.ok(&["schema", "dump", "scratch"]));
    folder.fails("schema apply old checked.edn --yes", "INVALID_ALTER_ATTRIBUTE");
    folder.transact("old", REPAIR);
    folder.ok("schema apply old checked.edn --yes");
    assert_repaired(&folder);
}

#[test]
fn a_file_repairs_a_broken_key_check() {
    let folder = Folder::serving(&["--memory"]);
    import(&folder, "d", &sqlite(&folder, "d.sqlite", &[BILLING, ROWS].concat()), &["--foreign-keys"]);
    folder.write("good.edn", folder.ok(&["schema", "dump", "d"]));
    let broken = "{:params [?e] :where [[?e :invoice/payer ?n] [(quot ?n 0) ?x] [(pos? ?x)]]}";
    let t = folder.ok(&["query", "d", "[:find ?t . :where [(basis-t $) ?t]]"]);
    folder.transact(
        "d",
        &format!("[[:db/checked {t}] {{:db/id :invoice/customer-matches-columns? :db/fn {broken}}}]"),
    );
    folder.ok("schema apply d good.edn --yes");
    assert_eq!(folder.ok("schema diff d good.edn"), "");
}

#[test]
fn a_second_import_that_added_the_checks_is_reverted() {
    let folder = Folder::serving(&["--memory"]);
    let table = "CREATE TABLE node (a INT, b INT, next INT, PRIMARY KEY (a, b), FOREIGN KEY (a, next) REFERENCES node);";
    let first = [BILLING, ROWS].concat();
    import(&folder, "d", &sqlite(&folder, "first.sqlite", &first), &["--foreign-keys"]);
    let count = |attribute: &str| {
        let query = format!("[:find ?e :where [?e {attribute}]]");
        folder.ok(&["query", "d", &query]).matches('[').count()
    };
    let from = count(":db/txInstant") + 1;
    let cycle = "WITH RECURSIVE n (i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i < 19)
                 INSERT INTO node SELECT 2, i, (i + 1) % 20 FROM n;";
    let second = sqlite(&folder, "second.sqlite", &[table, cycle].concat());
    folder.ok(&["import", "d", &second.location, "--foreign-keys", "--batch", "5", "--yes"]);
    assert_eq!(count(":node/a"), 20);
    folder.ok(&format!("revert d --from {from} --to 999 --yes"));
    assert_eq!((count(":node/a"), count(":invoice/id")), (0, 2));
    assert_outcomes(&folder, "d", &[("[{:node/a 9 :node/b 9 :node/next 8}]", "ENTITY_PRED")]);
}
