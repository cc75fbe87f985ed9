//! Random schemas and rows. After an import, every value and every join is as in the source.
//!
//! Each row has a distinct `tag`, by which the results of both sides are compared.

use std::collections::BTreeSet;

use annals_client::{Db, Edn};
use annals_seeds::seeds;
use annals_suite::harness::Folder;
use fastrand::Rng;

use super::import;
use super::source::{Postgres, Sql};

/// A SQL type, with literals and the values that they become.
type Type = (&'static str, &'static [(&'static str, &'static str)]);

const TYPES: [Type; 7] = [
    ("bigint", &[("0", "0"), ("-9223372036854775807", "-9223372036854775807"), ("7", "7")]),
    (
        "text",
        &[
            ("''", "\"\""),
            ("'a\t\\N''\n日\"'", r#""a\t\\N'\n日\"""#),
            ("'007'", "\"007\""),
            ("'NULL'", "\"NULL\""),
        ],
    ),
    ("decimal(12,2)", &[("1.25", "1.25M"), ("-0.01", "-0.01M")]),
    ("double precision", &[("0.1", "0.1"), ("1e300", "1e300"), ("2", "2.0")]),
    ("boolean", &[("true", "true"), ("false", "false")]),
    ("date", &[("'1969-12-31'", "#inst \"1969-12-31\""), ("'2026-02-28'", "#inst \"2026-02-28\"")]),
    ("timestamp", &[("'2026-01-02 03:04:05.678901'", "#inst \"2026-01-02T03:04:05.678\"")]),
];

/// The types of key columns, with the literal of the `n`th value. The times are equal in milliseconds.
type KeyType = (&'static str, fn(usize) -> String);

const KEY_TYPES: [KeyType; 3] = [
    ("integer", |n| (100 - 7 * n as i64).to_string()),
    ("text", |n| format!("'{}'", ["k", "K"][n % 2].repeat(n / 2 + 1))),
    ("timestamp", |n| format!("'2026-01-01 00:00:00.000{:03}'", n + 1)),
];

struct Table {
    rows: usize,
    /// One or two columns. With two, only both together are distinct.
    key: Vec<KeyType>,
    is_primary: bool,
    values: Vec<Type>,
    /// Distinct tables, which may come later or be this one.
    targets: Vec<usize>,
}

impl Table {
    fn key_of(&self, row: usize) -> Vec<String> {
        let parts = if self.key.len() == 1 { vec![row] } else { vec![row / 3, row % 3] };
        self.key.iter().zip(parts).map(|((_, literal), n)| literal(n)).collect()
    }

    fn key_columns(&self) -> String {
        ["k0", "k1"][..self.key.len()].join(", ")
    }

    /// The columns of a foreign key to this table, which has the number `at`.
    fn foreign_columns(&self, at: usize) -> Vec<String> {
        if self.key.len() == 1 {
            vec![format!("t{at}_id")]
        } else {
            vec![format!("t{at}_a"), format!("t{at}_b")]
        }
    }
}

fn tables(rng: &mut Rng) -> Vec<Table> {
    let count = rng.usize(2..6);
    let table = |_| Table {
        rows: rng.usize(0..14),
        key: (0..rng.usize(1..3)).map(|_| KEY_TYPES[rng.usize(..KEY_TYPES.len())]).collect(),
        is_primary: rng.u8(..4) > 0,
        values: (0..rng.usize(0..4)).map(|_| TYPES[rng.usize(..TYPES.len())]).collect(),
        targets: (0..count).filter(|_| rng.u8(..3) == 0).collect(),
    };
    (0..count).map(table).collect()
}

/// The statements that create and fill the tables, and the expected `[tag value]` pairs of each attribute.
fn script(rng: &mut Rng, tables: &[Table], is_sqlite: bool) -> (String, Vec<(String, BTreeSet<String>)>) {
    let (mut script, mut constraints, mut expected) = (String::new(), String::new(), Vec::new());
    for (at, table) in tables.iter().enumerate() {
        let mut parts = vec!["tag text NOT NULL, u integer, w integer".to_owned()];
        parts.extend(table.key.iter().enumerate().map(|(n, (name, _))| format!("k{n} {name}")));
        parts.extend(table.values.iter().enumerate().map(|(n, (name, _))| format!("v{n} {name}")));
        let mut keys = Vec::new();
        for target in &table.targets {
            let (columns, other) = (tables[*target].foreign_columns(*target), &tables[*target]);
            parts
                .extend(columns.iter().zip(&other.key).map(|(column, (name, _))| format!("{column} {name}")));
            keys.push(format!(
                "FOREIGN KEY ({}) REFERENCES t{target} ({})",
                columns.join(", "),
                other.key_columns()
            ));
        }
        parts.push(format!(
            "{} ({}), UNIQUE (u, w)",
            if table.is_primary { "PRIMARY KEY" } else { "UNIQUE" },
            table.key_columns()
        ));
        match is_sqlite {
            true => parts.extend(keys),
            false => {
                constraints.extend(keys.iter().map(|key| format!("ALTER TABLE t{at} ADD {key} NOT VALID;\n")))
            }
        }
        script += &format!("CREATE TABLE t{at} ({});\n", parts.join(", "));
        let first = expected.len();
        expected.extend((0..table.values.len()).map(|n| (format!(":t{at}/v{n}"), BTreeSet::new())));
        let (mut order, has_orphans) = (Vec::from_iter(0..table.rows), rng.u8(..3) == 0);
        rng.shuffle(&mut order);
        for row in order {
            let w = if rng.u8(..4) == 0 { "NULL".to_owned() } else { row.to_string() };
            let mut cells = [vec![format!("'{at}-{row}', {}, {w}", rng.u8(..3))], table.key_of(row)].concat();
            for (n, (_, values)) in table.values.iter().enumerate() {
                let value = values.get(rng.usize(..=values.len()));
                cells.push(value.map_or("NULL", |(literal, _)| literal).to_owned());
                let parsed = value.map(|(_, value)| annals_edn::read_one(value).expect(value));
                expected[first + n].1.extend(parsed.map(|value| format!("{at}-{row} {value}")));
            }
            for other in table.targets.iter().map(|target| &tables[*target]) {
                let choice = rng.usize(..=other.rows + usize::from(has_orphans));
                cells.extend(if choice == 0 {
                    vec!["NULL".to_owned(); other.key.len()]
                } else {
                    other.key_of(choice - 1)
                });
            }
            script += &format!("INSERT INTO t{at} VALUES ({});\n", cells.join(", "));
        }
    }
    (script + &join_table(rng, tables).unwrap_or_default() + &constraints, expected)
}

/// Pairs of rows of the first two tables, if their keys have one column.
fn join_table(rng: &mut Rng, tables: &[Table]) -> Option<String> {
    let ([(one, _)], [(other, _)]) = (&tables[0].key[..], &tables[1].key[..]) else { return None };
    let mut script = format!(
        "CREATE TABLE pair (owner_id {one} REFERENCES t0 (k0), member_id {other} REFERENCES t1 (k0), PRIMARY KEY (member_id, owner_id));"
    );
    for (owner, member) in
        (0..tables[0].rows).flat_map(|owner| (0..tables[1].rows).map(move |member| (owner, member)))
    {
        if rng.u8(..4) == 0 {
            script += &format!(
                "INSERT INTO pair VALUES ({}, {});",
                tables[0].key_of(owner)[0],
                tables[1].key_of(member)[0]
            );
        }
    }
    Some(script)
}

/// A random path along foreign keys in either direction, in SQL and in Datalog.
fn join(rng: &mut Rng, tables: &[Table]) -> (String, String) {
    let mut at = rng.usize(..tables.len());
    let (mut tags, mut from) = ("r0.tag".to_owned(), format!("t{at} r0"));
    let (mut find, mut clauses) = ("?t0".to_owned(), format!("[?r0 :t{at}/tag ?t0]"));
    for step in 1..=3 {
        let edges = (0..tables.len())
            .flat_map(|child| tables[child].targets.iter().map(move |parent| (child, *parent)));
        let edges: Vec<_> = edges.filter(|(child, parent)| *child == at || *parent == at).collect();
        let Some((child, parent)) = rng.choice(edges) else { break };
        let is_forward = child == at && (parent != at || rng.bool());
        let (c, p) = if is_forward { (step - 1, step) } else { (step, step - 1) };
        let columns = tables[parent].foreign_columns(parent).into_iter().enumerate();
        let equal: Vec<String> = columns.map(|(n, column)| format!("r{c}.{column} = r{p}.k{n}")).collect();
        at = if is_forward { parent } else { child };
        tags += &format!(" || ' ' || r{step}.tag");
        from += &format!(" JOIN t{at} r{step} ON {}", equal.join(" AND "));
        find += &format!(" ?t{step}");
        clauses += &format!(" [?r{c} :t{child}/t{parent} ?r{p}] [?r{step} :t{at}/tag ?t{step}]");
    }
    (format!("SELECT {tags} FROM {from}"), format!("[:find {find} :where {clauses}]"))
}

/// The rows of a query as text. Tags are not quoted.
async fn rows(db: &Db, query: &str, tags: usize) -> BTreeSet<String> {
    let cell = |(at, cell): (usize, &Edn)| {
        cell.as_str().filter(|_| at < tags).map_or_else(|| cell.to_string(), str::to_owned)
    };
    let found = db.query(query, &[]).await.expect(query);
    let rows = found.as_set().expect("a relation").iter().map(|row| row.as_seq().expect("a row"));
    rows.map(|row| row.iter().enumerate().map(cell).collect::<Vec<_>>().join(" ")).collect()
}

/// Returns the number of joined rows that were compared.
async fn check(folder: &Folder, source: &Sql, seed: u64) -> usize {
    let rng = &mut Rng::with_seed(seed);
    let (tables, database) = (tables(rng), format!("seed-{seed}"));
    let (script, expected) = script(rng, &tables, source.is_sqlite());
    source.execute(&script);
    // Some of its keys have no target.
    import(folder, &database, source, &["--batch", "5", "--no-constraints"]);
    let db = folder.client().db(&database).await.expect("it was created");
    for (attribute, pairs) in expected {
        let tag = format!("{}/tag", attribute.split_once('/').expect("it has a namespace").0);
        let query = format!("[:find ?t ?v :where [?e {attribute} ?v] [?e {tag} ?t]]");
        assert_eq!(rows(&db, &query, 1).await, pairs, "seed {seed}: {attribute}\n{script}");
    }
    let mut joins: Vec<_> = (0..6).map(|_| join(rng, &tables)).collect();
    if script.contains("TABLE pair") {
        joins.push((
            "SELECT a.tag || ' ' || b.tag FROM pair JOIN t0 a ON a.k0 = owner_id JOIN t1 b ON b.k0 = member_id".to_owned(),
            "[:find ?a ?b :where [?x :t0/member ?y] [?x :t0/tag ?a] [?y :t1/tag ?b]]".to_owned(),
        ));
    }
    let mut compared = 0;
    for (sql, datalog) in joins {
        let expected = BTreeSet::from_iter(source.strings(&sql));
        assert_eq!(rows(&db, &datalog, usize::MAX).await, expected, "seed {seed}: {sql}\n{script}");
        compared += expected.len();
    }
    compared
}

async fn check_seeds(default: u64, source: impl Fn(&Folder, u64) -> Sql) {
    let (folder, mut compared) = (Folder::serving(&["--memory"]), 0);
    for seed in seeds(0..default) {
        compared += check(&folder, &source(&folder, seed), seed).await;
    }
    assert!(compared > 50, "only {compared} joined rows were compared");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn joins_give_the_same_rows_as_in_sqlite() {
    check_seeds(12, |folder, seed| Sql::sqlite(&folder.file(&format!("{seed}.sqlite")))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn joins_give_the_same_rows_as_in_postgresql() {
    let Some(server) = Postgres::start() else { return };
    check_seeds(5, |_, seed| server.database(&format!("seed{seed}"))).await;
}
