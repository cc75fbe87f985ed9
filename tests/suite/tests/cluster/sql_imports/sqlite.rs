//! The SQLite files of real applications.

use annals_suite::harness::{Folder, one_line};

use super::source::Sql;
use super::{assert_mentions, import, sqlite};

#[test]
fn collations_and_functions_of_the_application_are_not_needed() {
    let folder = Folder::serving(&["--memory"]);
    let source = Sql::sqlite(&folder.file("app.sqlite"));
    let connection = source.open();
    connection
        .create_collation("reversed", |x, y| y.to_lowercase().cmp(&x.to_lowercase()))
        .expect("it is new");
    let script = "CREATE TABLE label (word TEXT COLLATE reversed PRIMARY KEY, uses INT) WITHOUT ROWID;
        CREATE INDEX words ON label (word COLLATE BINARY);
        WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < 900) INSERT INTO label SELECT 'w' || n, n FROM s;
        CREATE TABLE note (id INTEGER PRIMARY KEY, label TEXT REFERENCES label, text TEXT CHECK (upper(text) <> ''),
                           slug AS (upper(text)), kept AS (upper(text)) STORED, size AS (length(text)));
        CREATE INDEX slugs ON note (upper(text)); INSERT INTO note VALUES (1, 'w7', 'a');
        PRAGMA writable_schema = ON; UPDATE sqlite_schema SET sql = replace(sql, 'upper(', 'slugify(')";
    connection.execute_batch(script).expect("it is valid");
    drop(connection);
    let warnings = [
        "label.word: comparisons become exact, without the collation reversed",
        "note.slug: not imported",
        "slugify",
    ];
    assert_mentions(&import(&folder, "app", &source, &[]), &warnings);
    assert_eq!(folder.ok("query app '[:find (count ?e) . :where [?e :label/uses]]'"), "900\n");
    let note = folder.ok("pull app '[:note/kept :note/size {:note/label [:label/uses]}]' '[:note/id 1]'");
    assert_eq!(one_line(&note), "{:note/kept \"A\" :note/size 1 :note/label {:label/uses 7}}");
}

#[test]
fn full_text_tables_many_foreign_keys_and_times_of_orms_are_imported() {
    let folder = Folder::serving(&["--memory"]);
    let keys: String = (0..70).map(|n| format!(", k{n} REFERENCES post")).collect();
    let script = format!(
        "CREATE TABLE post (id INTEGER PRIMARY KEY AUTOINCREMENT, sequelize DATETIME, prisma DATETIME);
         INSERT INTO post VALUES (1, '2026-03-01 11:30:00.000 +02:00', 1772357400000), (2, NULL, '2026-03-01 09:30:00');
         CREATE TABLE wide (id INTEGER PRIMARY KEY{keys}); INSERT INTO wide (id, k0, k69) VALUES (1, 1, 2);
         CREATE VIRTUAL TABLE five USING fts5(title, body); INSERT INTO five (rowid, title, body) VALUES (7, 'a', 'b');
         CREATE VIRTUAL TABLE four USING fts4(title, body); INSERT INTO four (docid, title, body) VALUES (8, 'c', 'd');
         CREATE VIRTUAL TABLE external USING fts5(body, content = external_content);
         CREATE TABLE external_content (id INTEGER PRIMARY KEY, body); INSERT INTO external_content VALUES (9, 'e')"
    );
    let plan =
        import(&folder, "blog", &sqlite(&folder, "blog.sqlite", &script), &["--type", "post.prisma=instant"]);
    assert_mentions(&plan, &["virtual tables: external", "the sequence of post (at 2)"]);
    let cases = [
        ("[:find ?body . :where [[:external-content/id 9] :external-content/body ?body]]", "\"e\""),
        (
            "[:find [?at ...] :where (or [_ :post/sequelize ?at] [_ :post/prisma ?at])]",
            "[#inst \"2026-03-01T09:30:00.000-00:00\"]",
        ),
        (
            "[:find [?a ?b] :where [?w :wide/k0 ?x] [?w :wide/k69 ?y] [?x :post/id ?a] [?y :post/id ?b]]",
            "[1 2]",
        ),
        (
            "[:find [?a ?b] :where [[:five/rowid 7] :five/body ?a] [[:four/rowid 8] :four/title ?b]]",
            "[\"b\" \"c\"]",
        ),
    ];
    for (query, expected) in cases {
        assert_eq!(folder.ok(&["query", "blog", query]).trim(), expected);
    }
}

#[test]
fn a_file_that_sqlite_cannot_open_in_place_is_read_with_its_journals() {
    let folder = Folder::serving(&["--memory"]);
    let uncommitted = "PRAGMA cache_size = 1; BEGIN; DELETE FROM t; INSERT INTO t VALUES (zeroblob(1000000))";
    for (name, mode, last, journal) in
        [("logged", "WAL", "", "-wal"), ("crashed", "DELETE", uncommitted, "-journal")]
    {
        let connection = Sql::sqlite(&folder.file(&format!("live-{name}"))).open();
        let script = format!(
            "PRAGMA journal_mode = {mode}; CREATE TABLE t (n INT); INSERT INTO t VALUES (1), (2), (3); {last}"
        );
        connection.execute_batch(&script).expect("it is valid");
        for ending in ["", journal] {
            let [from, to] =
                [format!("live-{name}{ending}"), format!("{name}{ending}")].map(|it| folder.file(&it));
            std::fs::copy(from, to).expect("the file exists");
        }
        // It cannot be created, as in a read-only directory, which would not stop root.
        std::os::unix::fs::symlink("missing/file", folder.file(&format!("{name}-shm"))).expect("it is new");
        import(&folder, name, &Sql::sqlite(&folder.file(name)), &[]);
        assert_eq!(folder.ok(&["query", name, "[:find (sum ?n) . :where [_ :t/n ?n]]"]), "6\n");
        assert!(std::fs::exists(folder.file(&format!("{name}{journal}"))).is_ok_and(|exists| exists));
    }
}
