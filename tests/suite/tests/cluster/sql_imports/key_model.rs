//! Random transactions that write a row, delete one, or do both, compared with SQLite's enforcement of the same keys.
//!
//! Each row has a distinct `tag`, by which the two sides are compared.

use std::collections::{BTreeMap, BTreeSet};

use annals_client::Client;
use annals_seeds::seeds;
use annals_suite::harness::Folder;
use fastrand::Rng;
use rusqlite::Connection;

use super::{import, sqlite};

/// A composite key with a member that is a reference, a primary key that is a foreign key, a column in three foreign keys,
/// and a self reference to a key that is not the primary key.
const SCRIPT: &str = "
    CREATE TABLE branch (tag INT NOT NULL, note INT, id INT NOT NULL PRIMARY KEY);
    CREATE TABLE profile (tag INT NOT NULL, note INT, branch_id INT NOT NULL PRIMARY KEY REFERENCES branch ON DELETE CASCADE);
    CREATE TABLE customer (tag INT NOT NULL, note INT, number INT NOT NULL,
                           branch_id INT NOT NULL REFERENCES branch ON DELETE CASCADE ON UPDATE CASCADE,
                           PRIMARY KEY (branch_id, number));
    CREATE TABLE invoice (tag INT PRIMARY KEY, note INT, branch INT, payer INT, receiver INT, credited INT, UNIQUE (branch, tag),
                          FOREIGN KEY (branch, payer) REFERENCES customer ON DELETE CASCADE,
                          FOREIGN KEY (branch, receiver) REFERENCES customer,
                          FOREIGN KEY (branch, credited) REFERENCES invoice (branch, tag) ON DELETE CASCADE);
    INSERT INTO branch VALUES (1, NULL, 1), (2, NULL, 2);
    INSERT INTO profile VALUES (3, NULL, 1);
    INSERT INTO customer VALUES (4, NULL, 1, 1), (5, NULL, 2, 1), (6, NULL, 1, 2), (7, NULL, 2, 2);
    INSERT INTO invoice VALUES (8, NULL, 1, 1, NULL, NULL), (9, NULL, 1, 2, 1, 8), (10, NULL, 2, 1, 2, NULL),
                               (11, NULL, 2, 1, 2, NULL), (12, NULL, 1, 1, 2, NULL);";
const FIRST_NEW_TAG: i64 = 13;
/// The id of an entity without facts.
const MISSING: i64 = 999_999;

struct Table {
    name: &'static str,
    /// The columns that are written, and whether each is an attribute.
    columns: &'static [(&'static str, bool)],
    /// Each reference, with its target table and the condition that row `t` refers to row `p`.
    references: &'static [(&'static str, &'static str, &'static str)],
}

const TABLES: [Table; 4] = [
    Table { name: "branch", columns: &[("note", true), ("id", true)], references: &[] },
    Table {
        name: "profile",
        columns: &[("note", true), ("branch_id", true)],
        references: &[("branch", "branch", "p.id = t.branch_id")],
    },
    Table {
        name: "customer",
        columns: &[("note", true), ("number", true), ("branch_id", false)],
        references: &[("branch", "branch", "p.id = t.branch_id")],
    },
    Table {
        name: "invoice",
        columns: &[("note", true), ("branch", true), ("payer", true), ("receiver", true), ("credited", true)],
        references: &[
            ("customer", "customer", "p.branch_id = t.branch AND p.number = t.payer"),
            ("customer-ref", "customer", "p.branch_id = t.branch AND p.number = t.receiver"),
            ("invoice", "invoice", "p.branch = t.branch AND p.tag = t.credited"),
        ],
    },
];

/// The value for each tag and attribute. A reference is the tag of its target.
type Rows = BTreeMap<(i64, String), i64>;

impl Table {
    /// Each attribute with its SQL expression, and whether it is a reference.
    fn attributes(&self) -> impl Iterator<Item = (String, String, bool)> {
        let columns = [("tag", true)].iter().chain(self.columns).filter(|(_, is_attribute)| *is_attribute);
        let columns = columns.map(|(name, _)| (name.replace('_', "-"), format!("t.{name}"), false));
        let references = self.references.iter().map(|(name, target, condition)| {
            ((*name).to_owned(), format!("(SELECT p.tag FROM {target} p WHERE {condition})"), true)
        });
        columns
            .chain(references)
            .map(|(name, sql, is_reference)| (format!(":{}/{name}", self.name), sql, is_reference))
    }

    fn tags(&self, rows: &Rows) -> Vec<i64> {
        rows.keys().filter(|(_, name)| *name == format!(":{}/tag", self.name)).map(|(tag, _)| *tag).collect()
    }

    /// An update of one column of the row `tag`, or an insert.
    fn statement(&self, tag: i64, is_new: bool, rows: &Rows, random: &mut Rng) -> String {
        let at = random.usize(..self.columns.len());
        let mut value = |column: &str| match column {
            "receiver" | "credited" if random.u8(..3) > 0 => "NULL".to_owned(),
            "branch" | "payer" if random.u8(..6) == 0 => "NULL".to_owned(),
            "credited" => random.choice(self.tags(rows)).unwrap_or(tag).to_string(),
            _ => [1, 1, 2, 2, 3][random.usize(..5)].to_string(),
        };
        if !is_new {
            let column = self.columns[at].0;
            return format!("UPDATE {} SET {column} = {} WHERE tag = {tag};", self.name, value(column));
        }
        let (names, values): (Vec<_>, Vec<_>) = self.columns.iter().map(|(it, _)| (*it, value(it))).unzip();
        format!(
            "INSERT INTO {} (tag, {}) VALUES ({tag}, {});",
            self.name,
            names.join(", "),
            values.join(", ")
        )
    }
}

fn rows_of_sqlite(connection: &Connection) -> Rows {
    let mut rows = Rows::new();
    for table in &TABLES {
        for (name, sql, _) in table.attributes() {
            let query = format!("SELECT t.tag, {sql} FROM {} t WHERE {sql} IS NOT NULL", table.name);
            let mut statement = connection.prepare(&query).expect(&query);
            let found = statement.query_map([], |row| Ok(((row.get(0)?, name.clone()), row.get(1)?)));
            rows.extend(found.expect(&query).map(|row| row.expect("two numbers")));
        }
    }
    rows
}

/// The rows after `statements`, which are rolled back, and whether their foreign keys hold.
fn try_in_sqlite(connection: &Connection, statements: &str) -> Option<(Rows, bool)> {
    let outcome = connection.execute_batch(&format!("BEGIN; PRAGMA defer_foreign_keys = ON; {statements}"));
    let mut check = connection.prepare("PRAGMA foreign_key_check").expect("a pragma");
    let outcome = outcome.ok().map(|()| (rows_of_sqlite(connection), !check.exists([]).expect("a check")));
    connection.execute_batch("ROLLBACK").expect("a transaction is open");
    outcome
}

/// The rows, and the entity id of each tag. A part of a row has the tag 0.
async fn rows_of_annals(client: &Client, database: &str) -> (Rows, BTreeMap<i64, i64>) {
    let attributes: BTreeMap<String, bool> = TABLES
        .iter()
        .flat_map(Table::attributes)
        .map(|(name, _, is_reference)| (name, is_reference))
        .collect();
    let names = String::from_iter(attributes.keys().map(|name| format!("{name} ")));
    let query = format!(
        "[:find ?e ?name ?v :where [(ground [{names}]) [?name ...]] [?a :db/ident ?name] [?e ?a ?v]]"
    );
    let mut results = client.query(database, &query, &[], &Default::default()).await.expect("a query");
    let mut facts = Vec::new();
    while let Some(row) = results.next().await.expect("a row") {
        facts.push((
            row[0].as_long().expect("an id"),
            row[1].to_string(),
            row[2].as_long().expect("a number"),
        ));
    }
    let tags: BTreeMap<i64, i64> =
        facts.iter().filter(|(_, name, _)| name.ends_with("/tag")).map(|(e, _, tag)| (*e, *tag)).collect();
    let tag = |e: i64| tags.get(&e).copied().unwrap_or_default();
    let rows = facts
        .iter()
        .map(|(e, name, v)| ((tag(*e), name.clone()), if attributes[name] { tag(*v) } else { *v }));
    (rows.collect(), tags.iter().map(|(e, tag)| (*tag, *e)).collect())
}

/// One transaction, in both languages.
#[derive(Debug, Default)]
struct Transaction {
    write: String,
    delete: String,
    forms: Vec<String>,
    /// The tag of the row that it writes.
    written: Option<i64>,
    /// It writes only the columns, or only the references.
    is_partial: bool,
}

impl Transaction {
    fn random(
        connection: &Connection,
        ids: &BTreeMap<i64, i64>,
        new_tag: i64,
        random: &mut Rng,
    ) -> Transaction {
        let (rows, mut transaction) = (rows_of_sqlite(connection), Transaction::default());
        let table = &TABLES[[0, 1, 2, 2, 3, 3, 3][random.usize(..7)]];
        let tag = random.choice(table.tags(&rows)).filter(|_| random.u8(..5) > 1).unwrap_or(new_tag);
        let statement = table.statement(tag, tag == new_tag, &rows, random);
        if let Some((after, _)) = try_in_sqlite(connection, &statement).filter(|_| random.u8(..10) > 0) {
            transaction.write = statement;
            transaction.add_write((table, tag), (&rows, &after), ids, random);
        }
        // Half of the deletions are of a row that the written one refers to.
        let references = table.attributes().filter(|(.., is_reference)| *is_reference);
        let parents = Vec::from_iter(references.filter_map(|(name, ..)| rows.get(&(tag, name))));
        let deleted = match random.u8(..8) {
            0 | 1 => random.choice(parents),
            2 => random.choice(ids.keys()),
            _ => None,
        };
        if let Some(deleted) = deleted.filter(|it| **it != tag) {
            let statements =
                TABLES.iter().map(|it| format!("DELETE FROM {} WHERE tag = {deleted};", it.name));
            transaction.delete = statements.collect();
            transaction.forms.push(format!("[:db/retractEntity {}]", ids[deleted]));
        }
        random.shuffle(&mut transaction.forms);
        transaction
    }

    /// Adds the forms that give a row its values in `after`. A new row has its tag as its id.
    fn add_write(
        &mut self,
        (table, tag): (&Table, i64),
        (before, after): (&Rows, &Rows),
        ids: &BTreeMap<i64, i64>,
        random: &mut Rng,
    ) {
        let id = |tag: i64| ids.get(&tag).copied().unwrap_or(tag);
        let only_references = (table.name != "customer" && random.u8(..5) == 0).then(|| random.bool());
        (self.written, self.is_partial) = (Some(tag), only_references.is_some());
        if only_references == Some(true) {
            self.write.clear();
        }
        for (name, _, is_reference) in
            table.attributes().filter(|it| only_references.is_none_or(|only| only == it.2))
        {
            let key = (tag, name.clone());
            let value = after.get(&key).map(|value| if is_reference { id(*value) } else { *value });
            // This reference has no column that could hold a key without a target.
            let value = value.or((name == ":customer/branch").then_some(MISSING));
            if before.get(&key) == after.get(&key) && value != Some(MISSING) {
                continue;
            }
            let (e, is_old) = (id(tag), ids.contains_key(&tag));
            self.forms.push(match (value, random.u8(..3)) {
                (None, 0) => format!("[:db/patch {e} {{{name} nil}}]"),
                (None, _) => format!("[:db/retract {e} {name}]"),
                (Some(v), 0) if is_old => format!("[:db/patch {e} {{{name} {v}}}]"),
                (Some(v), 1) if is_old && table.name == "invoice" => {
                    format!("{{:invoice/tag {tag} {name} {v}}}")
                }
                (Some(v), _) => format!("[:db/add {e} {name} {v}]"),
            });
        }
    }
}

#[tokio::test]
async fn transactions_agree_with_sqlite() {
    let (folder, mut outcomes) = (Folder::serving(&["--memory"]), BTreeSet::new());
    let client = folder.client();
    for seed in seeds(0..8) {
        let (database, mut random) = (format!("keys-{seed}"), Rng::with_seed(seed));
        let source = sqlite(&folder, &format!("{database}.sqlite"), SCRIPT);
        import(&folder, &database, &source, &["--foreign-keys"]);
        let connection = source.open();
        connection.execute_batch("PRAGMA foreign_keys = ON; PRAGMA synchronous = OFF").expect("pragmas");
        client.sync(&database, None, annals_client::DEFAULT_TIMEOUT).await.expect("the import is visible");
        let (mut rows, mut ids) = rows_of_annals(&client, &database).await;
        for new_tag in FIRST_NEW_TAG..FIRST_NEW_TAG + 50 {
            let transaction = Transaction::random(&connection, &ids, new_tag, &mut random);
            let Transaction { write, delete, forms, written, is_partial } = &transaction;
            // The forms of a transaction have no order, so either order of the statements can explain it.
            let orders = [format!("{write}{delete}"), format!("{delete}{write}")];
            let valid =
                orders.each_ref().map(|it| try_in_sqlite(&connection, it).filter(|(_, holds)| *holds));
            let outcome = client.transact(&database, &format!("[{}]", forms.concat())).await;
            let context = format!("seed {seed}: {transaction:?} on {rows:?}: {outcome:?}");
            outcomes.insert(outcome.as_ref().map_or_else(|error| error.code().as_str(), |_| "ok"));
            if outcome.is_err() {
                let keeps_row =
                    |after: &Rows| written.is_none_or(|tag| after.keys().any(|(it, _)| *it == tag));
                assert!(
                    *is_partial || !valid[0].as_ref().is_some_and(|(after, _)| keeps_row(after)),
                    "{context}"
                );
                continue;
            }
            (rows, ids) = rows_of_annals(&client, &database).await;
            let order = valid.iter().position(|it| it.as_ref().is_some_and(|(after, _)| *after == rows));
            let statements = &orders[order.unwrap_or_else(|| panic!("{context} gives {rows:?}"))];
            let commit = format!("BEGIN; PRAGMA defer_foreign_keys = ON; {statements} COMMIT;");
            connection.execute_batch(&commit).expect(&context);
        }
    }
    let expected = ["ok", "DATOMS_CONFLICT", "ENTITY_PRED", "ENTITY_REFERENCED", "REFERENCE_NOT_FOUND"];
    assert!(expected.iter().all(|it| outcomes.contains(it)), "{outcomes:?}");
}
