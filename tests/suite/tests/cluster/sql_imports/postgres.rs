//! Everything in a PostgreSQL database is carried over or named, also while the database changes.

use std::io::Write;

use annals_suite::harness::{Folder, errors, ok, one_line, wait_until};

use super::source::Postgres;
use super::{assert_mentions, import};

/// The built-in types whose values and comparisons an import keeps.
const EXACT: [&str; 18] = [
    "bool",
    "bytea",
    "char",
    "date",
    "float4",
    "float8",
    "int2",
    "int4",
    "int8",
    "money",
    "name",
    "numeric",
    "oid",
    "text",
    "timestamp",
    "timestamptz",
    "uuid",
    "varchar",
];

#[test]
fn every_type_of_the_server_is_exact_or_reported() {
    let Some(server) = Postgres::start() else { return };
    let (folder, source) = (Folder::serving(&["--memory"]), server.database("types"));
    source.execute(
        "CREATE SCHEMA own; CREATE TYPE own.date AS (day int); CREATE TYPE own.money AS ENUM ('cash')",
    );
    let types = source.strings(
        "SELECT typnamespace::regnamespace || '.' || typname FROM pg_type WHERE typelem = 0 AND typtype IN ('b', 'r', 'm')
           AND typnamespace = 'pg_catalog'::regnamespace AND typname NOT LIKE 'pg\\_%' OR typname = 'name' OR typname = 'point'
         UNION VALUES ('own.date'), ('own.money')",
    );
    let columns =
        types.iter().map(|name| format!("\"{}\" {}\"", name.replace('.', " "), name.replace('.', ".\"")));
    source.execute(&format!("CREATE TABLE t ({})", Vec::from_iter(columns).join(", ")));
    let plan = import(&folder, "types", &source, &[]);
    assert!(types.len() > 60);
    for name in types {
        let is_exact = name.strip_prefix("pg_catalog.").is_some_and(|name| EXACT.contains(&name));
        assert_eq!(
            plan.contains(&format!("warning: t.{}:", name.replace('.', " "))),
            !is_exact,
            "{name}: {plan}"
        );
    }
}

#[test]
fn the_final_message_names_what_is_omitted_or_changed() {
    let Some(server) = Postgres::start() else { return };
    let (folder, source) = (Folder::serving(&["--memory"]), server.database("files"));
    source.execute(
        "CREATE DOMAIN positive AS int CHECK (VALUE > 0); CREATE DOMAIN pages AS positive; CREATE SCHEMA audit;
         CREATE TABLE audit.log (n serial); CREATE TABLE bare (); CREATE TABLE exact (n int);
         CREATE TABLE file (code char(6) UNIQUE, content oid, number oid, pages pages, id serial);
         INSERT INTO file VALUES ('a', lo_from_bytea(0, 'abc'), 7), ('b', 1, NULL); SELECT lo_from_bytea(0, 'unused');
         CREATE VIEW recent AS TABLE file",
    );
    let output = folder.output(&["import", "files", &source.location, "--yes", "--exclude", "audit.*"]);
    let omitted =
        "except for what was omitted (file.content; recent; bare; 1 large object; audit.*; rules of file;";
    assert_mentions(
        &ok(&output),
        &[omitted, "the positions of sequences) or changed (file.code; file.content)"],
    );
    assert_mentions(
        &errors(&output),
        &[
            "1 row whose large object does not exist",
            "CHECK ((VALUE > 0)) of pages",
            "the sequence file_id_seq\n",
        ],
    );
    let file = folder.ok(&["pull", "files", "[:file/content :file/number]", "[:file/code \"a\"]"]);
    assert_eq!(one_line(&file), "{:file/content #bytes \"YWJj\" :file/number 7}");
    let numbers = import(&folder, "numbers", &source, &["--type", "file.content=long"]);
    assert_mentions(&numbers, &["only the numbers of its large objects", "2 large objects"]);

    let exact = server.database("exact");
    exact.execute("CREATE TABLE t (n int); INSERT INTO t VALUES (1)");
    assert!(folder.ok(&["import", "exact", &exact.location, "--yes"]).ends_with("match the source\n"));
}

#[test]
fn a_table_that_is_being_reloaded_arrives_with_its_rows() {
    let Some(server) = Postgres::start() else { return };
    let (folder, source) = (Folder::serving(&["--memory"]), server.database("shop"));
    source.execute(&format!(
        "CREATE TABLE product (id int PRIMARY KEY, price int); INSERT INTO product VALUES (1, 1), (2, 2);
         CREATE USER clerk PASSWORD '{}'; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO clerk;
         GRANT SELECT (id) ON product TO clerk",
        server.password
    ));
    let reload = "TRUNCATE product; INSERT INTO product VALUES (1, 1), (2, 2)";
    let cases = [
        ("bench", "ALTER TABLE product ALTER price TYPE bigint"),
        ("bench", reload),
        ("clerk", reload),
        ("bench", "ALTER TABLE product RENAME TO old; CREATE TABLE product AS TABLE old; DROP TABLE old"),
    ];
    let has_lock = |condition: &str| {
        !source
            .strings(&format!("SELECT 1 FROM pg_locks WHERE relation = 'product'::regclass AND {condition}"))
            .is_empty()
    };
    for (at, (user, statements)) in cases.into_iter().enumerate() {
        let (mut session, database) = (source.session(), format!("copy-{at}"));
        let mut input = session.stdin.take().expect("its input is a pipe");
        writeln!(input, "BEGIN; {statements};").expect("psql reads");
        wait_until("the table is locked", || has_lock("mode = 'AccessExclusiveLock'"));
        let url = source.location.replace("bench:", &format!("{user}:"));
        let import = folder.launch(&["import", &database, &url, "--yes", "--exclude", "product.price"]);
        wait_until("the import waits", || has_lock("NOT granted"));
        writeln!(input, "COMMIT;").expect("psql reads");
        drop(input);
        ok(&session.wait_with_output().expect("it is a child"));
        assert_eq!(import.wait(), Some(0), "{statements}");
        assert_eq!(
            folder.ok(&["query", &database, "[:find (count ?p) . :where [?p :product/id]]"]),
            "2\n",
            "{statements}"
        );
    }
}

#[test]
fn an_import_keeps_no_locks_on_indexes_and_names_a_table_that_it_cannot_read() {
    let Some(server) = Postgres::with(&["max_locks_per_transaction=10", "max_connections=10"]) else {
        return;
    };
    let (folder, source) = (Folder::serving(&["--memory"]), server.database("locks"));
    let table = |n| format!("CREATE TABLE t{n} (a int); {}", format!("CREATE INDEX ON t{n} (a);").repeat(40));
    source.execute(&(0..80).map(table).collect::<String>());
    import(&folder, "locks", &source, &[]);

    source.execute(
        "CREATE DATABASE raw ENCODING SQL_ASCII LOCALE 'C' TEMPLATE template0;
        \\c raw
        CREATE TABLE legacy AS SELECT convert_from('\\xff', 'SQL_ASCII') AS name",
    );
    let url = source.location.replace("/locks", "/raw");
    folder.fails(&["import", "raw", &url, "--yes"], "cannot read the table legacy");
}
