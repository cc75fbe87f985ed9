//! Imports of SQLite files and of a PostgreSQL server that the tests start.

mod connections;
mod foreign_keys;
mod key_columns;
mod key_model;
mod postgres;
mod random;
pub(crate) mod source;
mod sqlite;

use std::time::Duration;

use annals_suite::harness::{Folder, errors, ok, one_line};

use source::{Postgres, Sql};

const SHOP: &str = include_str!("../../../../examples/shop/shop.sql");

fn sqlite(folder: &Folder, name: &str, script: &str) -> Sql {
    let source = Sql::sqlite(&folder.file(name));
    source.execute(script);
    source
}

/// Imports `source`, and returns the plan.
fn import(folder: &Folder, database: &str, source: &Sql, options: &[&str]) -> String {
    let output = folder.output(&[&["import", database, &source.location, "--yes"], options].concat());
    assert!(ok(&output).contains("counts and checksums match the source"), "{output:?}");
    one_line(&errors(&output))
}

#[track_caller]
fn assert_mentions(text: &str, parts: &[&str]) {
    parts.iter().for_each(|part| assert!(text.contains(part), "{part:?} is not in: {text}"));
}

#[test]
fn both_sources_give_the_same_shop() {
    let Some(server) = Postgres::start() else { return };
    let (folder, postgres) = (Folder::serving(&["--memory"]), server.database("shop"));
    postgres.execute(SHOP);
    for (database, source) in [("one", sqlite(&folder, "shop.sqlite", SHOP)), ("two", postgres)] {
        assert_mentions(
            &import(&folder, database, &source, &[]),
            &["12 tables", ":product/tag ref to tag, many"],
        );
    }
    let pattern = "[:customer/name {:purchase/_customer [:purchase/placed {:line/_purchase [:line/price {:line/product [:product/name]}]}]}]";
    let pull = |database| folder.ok(&["pull", database, pattern, "[:customer/id 1]"]);
    assert_mentions(&pull("one"), &["\"Ann\"", "\"Kettle\"", "39.95M"]);
    assert_eq!(pull("one"), pull("two"));
}

#[test]
fn what_sqlite_allows_is_kept_apart_and_reported() {
    let folder = Folder::serving(&["--memory"]);
    let source = sqlite(
        &folder,
        "odd.sqlite",
        r#"CREATE TABLE db (code TEXT COLLATE NOCASE PRIMARY KEY, "a""b" INT CHECK ("a""b" > 0), "A B" BLOB UNIQUE) WITHOUT ROWID;
           INSERT INTO db VALUES ('x', 1, x'00'), ('y', 'two', x'01');
           CREATE TABLE mixed (k PRIMARY KEY, at DATETIME UNIQUE, code REFERENCES DB, rowid);
           INSERT INTO mixed VALUES (1, '2026-01-01', 'X', 0), ('1', '2026-01-01 00:00', 'gone', 0), (NULL, NULL, NULL, 0);
           CREATE TABLE log (a, b, UNIQUE (a, b));
           INSERT INTO log VALUES (1, NULL), (1, NULL), (NULL, NULL);
           CREATE VIEW recent AS SELECT * FROM log;"#,
    );
    let warnings = [
        "db.a\"b: declared as INT, but imported as string because of the value 'two'",
        "db: not carried over: its check constraints",
        "mixed.at: its key uses :mixed/at-exact",
        "mixed.code: orphan keys in 1 row",
        "log (a, b): this key is not unique",
        "log: no entity is created for 1 row",
        "not tables: recent",
    ];
    assert_mentions(&import(&folder, "odd", &source, &["--foreign-keys"]), &warnings);
    let query = |query| one_line(&folder.ok(&["query", "odd", query]));
    assert_eq!(query("[:find (count ?e) . :where [?e :mixed/rowid]]"), "3");
    assert_eq!(query("[:find (count ?e) . :where [?e :log/a]]"), "2");
    assert_eq!(
        query("[:find ?k ?c :where [?e :mixed/k-exact ?k] [?e :mixed/code-ref ?r] [?r :sql-db/code ?c]]"),
        "#{[\"1\" \"x\"]}"
    );
    folder.fails("import other odd.sqlite --table dbb", "did you mean db?");
    folder.fails("import other odd.sqlite --type mixed.code=long", "which does not fit the type long");
    folder.fails("import other odd.sqlite --key id", "--key does not apply");
    folder.fails("import other odd.sqlite --yes", "mixed.code refers to no row of db in 1 row (first: gone)");
    folder.fails("import other odd.sqlite --no-constraints", "needs confirmation");
    assert_mentions(
        &folder.ok("import other odd.sqlite --dry-run --exclude db"),
        &["to db, which is not among the tables"],
    );
    assert_eq!(folder.ok("db list"), "odd\n");
}

#[test]
fn the_types_of_postgresql_are_converted_or_reported() {
    let Some(server) = Postgres::start() else { return };
    let (folder, source) = (Folder::serving(&["--memory"]), server.database("types"));
    source.execute(
        r#"CREATE TYPE mood AS ENUM ('glad'); CREATE DOMAIN positive AS int CHECK (VALUE > 0); CREATE SCHEMA "Sales";
           CREATE TABLE "Sales".event (at timestamptz PRIMARY KEY, n positive, tags text[], grid int[], doc jsonb, mood mood,
             raw bytea, cost money, big numeric, ratio real, until date, secret text) PARTITION BY RANGE (at);
           CREATE TABLE early PARTITION OF "Sales".event DEFAULT;
           COMMENT ON TABLE "Sales".event IS 'What happened'; COMMENT ON COLUMN "Sales".event.n IS 'How "many"';
           CREATE INDEX ON "Sales".event (n); CREATE UNIQUE INDEX live ON "Sales".event (mood, at) WHERE n > 1;
           INSERT INTO "Sales".event VALUES
             ('2026-01-01 01:00:00.000001+01', 1, ARRAY['b', E'a\t"\\', 'b'], '{{1},{2}}', '{"a": 1}', 'glad', '\x00ff', 1.5,
              123456789012345678901234567890.10, 1.1, 'infinity', 'x'),
             ('2026-01-01 00:00:00.000002+00', 2, '{}', NULL, NULL, 'glad', '', NULL, NULL, '-0', '2026-01-01', 'y');"#,
    );
    let warnings = [
        ":sales.event/at-exact has the text of each value",
        ":sales.event/tags-exact has the text of each value",
        "grid: declared as integer[], but imported as string",
        "doc: JSON is stored as a string",
        "the constraint CHECK ((VALUE > 0)) of n",
        "the uniqueness of the partial index live",
    ];
    let plan = import(
        &folder,
        "types",
        &source,
        &["--exclude", "Sales.event.secret", "--array", "Sales.event.tags"],
    );
    assert_mentions(&plan, &warnings);
    let entity =
        folder.ok(&["pull", "types", "[*]", "[:sales.event/at-exact \"2026-01-01 00:00:00.000001+00\"]"]);
    let values = [
        "at #inst \"2026-01-01T00:00:00.000-00:00\"",
        r#"tags ["a\t\"\\" "b"]"#,
        r#"tags-exact "{b,\"a\t\\\"\\\\\",b}""#,
        "raw #bytes \"AP8=\"",
        "cost 1.50M",
        "big 123456789012345678901234567890.10M",
        "ratio 1.1",
        "until \"infinity\"",
    ];
    assert_mentions(&entity, &values);
    assert!(!entity.contains("secret"), "{entity}");
    assert_mentions(
        &one_line(&folder.ok("schema dump types")),
        &[r#":db/index true :db/doc "How \"many\"""#, "\"What happened\""],
    );

    let (url, password) = (source.location.as_str(), server.password.as_str());
    let wrong = |from: &str, to: &str| ["import".to_owned(), "other".to_owned(), url.replace(from, to)];
    let messages = [
        plan,
        folder.fails(&wrong(password, &format!("{password}x")), "UNAUTHENTICATED"),
        folder.fails(&wrong(password, &format!("x@{password}")), "not escaped"),
        folder.fails(&wrong("/types", "/missing"), "does not exist"),
        folder.fails(&wrong("/types", "/types?sslmode=require"), "TLS"),
        folder.fails(&wrong("/types", &format!("/types&password={password}")), "do not start with '?'"),
        folder.fails(&["import", "other", "x", "--exclude", url], "name of a table"),
        folder.fails(&wrong("postgres:", "mysql:"), "postgres://"),
        folder.fails(&["import", url, "other"], "first argument"),
        folder.fails(&["import", "other", "x", "--batch", url], "not shown"),
        folder.fails(&["export", url], ":***@"),
        folder.fails(&["export", "types", url, "--format", "edn"], ":***@"),
        folder.fails(&["schema", "dump", url], ":***@"),
        folder.fails(&["schema", "diff", "types", url], ":***@"),
    ];
    messages.iter().for_each(|message| assert!(!message.contains(password), "{message}"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_import_resumes_unless_its_source_has_changed() {
    let folder = Folder::serving(&["--memory"]);
    let source = sqlite(
        &folder,
        "log.sqlite",
        "CREATE TABLE log (n INT); CREATE TABLE note (id INTEGER PRIMARY KEY); INSERT INTO note VALUES (1);
         WITH RECURSIVE s (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM s WHERE n < 7999) INSERT INTO log SELECT n / 2 FROM s",
    );
    let command = "import logs log.sqlite --yes --batch 2 --table log";
    folder.ok("db create logs");
    let mut killed = folder.command(command).spawn().expect("annals starts");
    folder.client().sync("logs", Some(20), Duration::from_secs(60)).await.expect("the import proceeds");
    killed.kill().and_then(|()| killed.wait()).expect("it is a child");

    folder.fails(&command.replace("batch 2", "batch 3"), "the source or the options differ");
    source.execute("UPDATE log SET n = -n");
    folder.fails(command, "the source or the options differ from every earlier import");
    source.execute("UPDATE log SET n = -n");
    folder.transact("logs", "[{:db/id :log/n :db/ident :log/number}]");
    assert_mentions(&folder.ok(command), &["8000 rows of 1 table in"]);
    assert_eq!(folder.ok("query logs '[:find (count ?e) . :where [?e :log/number]]'"), "8000\n");
    assert_mentions(&folder.ok(command), &["nothing was written"]);
    import(&folder, "logs", &source, &["--table", "note"]);
    assert_eq!(folder.ok("query logs '[:find ?e :where [?e :log/n] [?e :note/id]]'"), "#{}\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_value_that_differs_from_the_source_fails_the_import() {
    let folder = Folder::serving(&["--memory"]);
    let rows =
        "WITH RECURSIVE s (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM s WHERE n < 3999) SELECT n FROM s";
    sqlite(&folder, "log.sqlite", &format!("CREATE TABLE log (n INT UNIQUE); INSERT INTO log {rows}"));
    let command = "import logs log.sqlite --yes --batch 1";
    folder.ok("db create logs");
    let mut killed = folder.command(command).spawn().expect("annals starts");
    folder.client().sync("logs", Some(10), Duration::from_secs(60)).await.expect("the import proceeds");
    killed.kill().and_then(|()| killed.wait()).expect("it is a child");
    folder.transact("logs", "[[:db/add [:log/n 0] :log/n -1]]");
    folder.fails(command, ":log/n differs from the source");
}

#[test]
fn keys_that_only_compare_equal_stay_distinct() {
    let folder = Folder::empty();
    let store = folder.store(&folder.file("new"));
    let script = "CREATE TABLE u (n TEXT COLLATE NOCASE PRIMARY KEY); INSERT INTO u VALUES ('ann');
        CREATE TABLE m (a TEXT REFERENCES u, b TEXT REFERENCES u, PRIMARY KEY (a, b)); INSERT INTO m VALUES ('ann', 'ann'), ('Ann', 'ann');
        CREATE TABLE t (id TEXT PRIMARY KEY, f BOOLEAN UNIQUE, at DATETIME, raw);
        INSERT INTO t VALUES ('007', 1, 1767225600000, 'x'), ('7', 't', 0, zeroblob(700000));";
    sqlite(&folder, "keys.sqlite", script);
    let command = "import keys keys.sqlite --yes --type t.id=long --type t.at=instant";
    store.fails(command, "specify --exclude t.raw");
    store.ok(&format!("{command} --exclude t.raw"));
    assert_eq!(store.ok("query keys '[:find (count ?m) . :where [?m :m/a-ref ?u] [?m :m/b ?u]]'"), "2\n");
    assert_eq!(
        store.ok(
            "query keys '[:find [(count ?t) (max ?at)] :where [?t :t/id 7] [?t :t/f true] [?t :t/at ?at]]'"
        ),
        "[2 #inst \"2026-01-01T00:00:00.000-00:00\"]\n"
    );
}

#[test]
fn foreign_keys_are_resolved_as_postgresql_does() {
    let Some(server) = Postgres::start() else { return };
    let (folder, source) = (Folder::serving(&["--memory"]), server.database("keys"));
    source.execute(
        r#"CREATE SCHEMA s; CREATE EXTENSION citext SCHEMA s;
           CREATE TABLE s.t (name s.citext PRIMARY KEY, code text COLLATE "C" UNIQUE); INSERT INTO s.t VALUES ('ann', 'a');
           CREATE TABLE "s.t" (id int PRIMARY KEY); INSERT INTO "s.t" VALUES (1);
           CREATE TABLE pay (day int, who_id s.citext REFERENCES s.t, code_id text COLLATE "POSIX" REFERENCES s.t (code), odd_id int)
             PARTITION BY RANGE (day);
           CREATE TABLE pay1 PARTITION OF pay (PRIMARY KEY (day), FOREIGN KEY (odd_id) REFERENCES "s.t") FOR VALUES FROM (1) TO (2);
           CREATE TABLE pay2 PARTITION OF pay DEFAULT;
           CREATE TABLE size (id real PRIMARY KEY); CREATE TABLE shoe (size_id numeric REFERENCES size);
           INSERT INTO size VALUES (0.1); INSERT INTO shoe VALUES (0.1);
           INSERT INTO pay VALUES (1, 'Ann', 'a', 1), (2, NULL, NULL, 1);"#,
    );
    assert_mentions(
        &import(&folder, "keys", &source, &[]),
        &["the uniqueness of the partial index pay1_pkey"],
    );
    let query = "[:find [?who ?id] :where [?p :pay/who ?t] [?p :pay/code ?t] [?p :pay/who-id ?who] [?p :pay/odd ?o] [?o :s-t/id ?id]]";
    assert_eq!(folder.ok(&["query", "keys", query]), "[\"Ann\" 1]\n");
    assert_eq!(folder.ok("query keys '[:find [?day ...] :where [?p :pay/odd] [?p :pay/day ?day]]'"), "[1]\n");
    assert_eq!(folder.ok("query keys '[:find ?id . :where [_ :shoe/size ?s] [?s :size/id ?id]]'"), "0.1\n");
}
