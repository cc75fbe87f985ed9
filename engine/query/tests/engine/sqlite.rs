//! Compares random left joins, optional filters, windows, aggregates and orders with the same queries in SQLite.

mod newcomer;

use std::sync::Arc;

use annals_db::{Db, Incarnation, Options, Value};
use annals_query::{Datum, Prepared, QueryCtx, Resources};
use rusqlite::Connection;

use crate::disk::Disk;
use crate::random::Random;
use crate::support::{all, apply, arguments, by_every_plan, index, prepared};

const ORDERS: usize = 120;
const CUSTOMERS: usize = 12;

const RULES: &str = "[(above ?x ?n) [(> ?x ?n)]]
                     [(ranked ?c) [?c :c/rank ?rank] [(> ?rank 3)]]
                     [(sale ?o ?amount) [?o :o/amount ?amount]]";

/// A name, and the number of its values.
type Column = (&'static str, usize);
type Rows = Vec<Vec<Option<f64>>>;

/// The same orders, customers and tags in both databases. Every column but an id has missing values.
fn shop(random: &mut Random) -> (Db, Connection) {
    let attribute = |(name, ty, cardinality): (&str, &str, &str)| {
        format!(
            "{{:db/ident :{name} :db/valueType :db.type/{ty} :db/cardinality :db.cardinality/{cardinality} :db/index true}}"
        )
    };
    let longs = ["o/id", "o/amount", "o/day", "o/status", "c/id", "c/rank", "c/region"].map(|name| {
        (name, "long", if name.ends_with("/id") { "one :db/unique :db.unique/value" } else { "one" })
    });
    let schema =
        longs.into_iter().chain([("o/customer", "ref", "one"), ("o/tag", "long", "many")]).map(attribute);
    let mut sql = "CREATE TABLE o (id, amount, day, status, customer); CREATE TABLE c (id, rank, region);
                   CREATE TABLE t (o, tag);"
        .to_owned();
    let mut facts = String::new();
    let tables: [(&str, usize, &[Column]); 2] = [
        ("c", CUSTOMERS, &[("rank", 10), ("region", 3)]),
        ("o", ORDERS, &[("amount", 50), ("day", 10), ("status", 3), ("customer", CUSTOMERS)]),
    ];
    for (table, count, columns) in tables {
        for id in 0..count {
            facts += &format!("[:db/add \"{table}{id}\" :{table}/id {id}]");
            sql += &format!("INSERT INTO {table} (id) VALUES ({id});");
            for (column, values) in columns {
                if !random.chance(70) {
                    continue;
                }
                let value = random.below(*values);
                let form = if *column == "customer" { format!("\"c{value}\"") } else { value.to_string() };
                facts += &format!("[:db/add \"{table}{id}\" :{table}/{column} {form}]");
                sql += &format!("UPDATE {table} SET {column} = {value} WHERE id = {id};");
            }
        }
    }
    for (id, tag) in (0..ORDERS * 4).filter(|_| random.chance(25)).map(|at| (at / 4, at % 4)) {
        facts += &format!("[:db/add \"o{id}\" :o/tag {tag}]");
        sql += &format!("INSERT INTO t VALUES ({id}, {tag});");
    }
    let db =
        apply(&Db::empty(Incarnation(7), Options::default()), &format!("[{}]", String::from_iter(schema)));
    let (db, sqlite) = (apply(&db, &format!("[{facts}]")), Connection::open_in_memory().expect("it opens"));
    sqlite.execute_batch(&sql).expect("it loads");
    (if random.chance(50) { index(&db) } else { db }, sqlite)
}

/// One query in both languages. Each step wraps the SQL in another `SELECT`.
struct Both {
    clauses: String,
    sql: String,
    /// the first is the id of the order
    columns: Vec<String>,
    /// those that identify a row
    keys: Vec<String>,
    inputs: Vec<(String, String)>,
    /// the columns that belong to the order itself
    measures: Vec<String>,
}

impl Both {
    fn new() -> Both {
        let (clauses, sql) = ("[?o :o/id ?id]".to_owned(), "SELECT id FROM o".to_owned());
        let id = vec!["id".to_owned()];
        Both { clauses, sql, columns: id.clone(), keys: id.clone(), inputs: Vec::new(), measures: id }
    }

    fn column(&self, random: &mut Random) -> String {
        self.columns[random.below(self.columns.len())].clone()
    }

    /// Adds a column. `%` in `clause` stands for its variable.
    fn bind(&mut self, clause: &str, value: &str, join: &str) -> String {
        let name = format!("v{}", self.columns.len());
        self.clauses += &format!("\n{}", clause.replace('%', &format!("?{name}")));
        self.sql = format!("SELECT s.*, {value} AS {name} FROM ({}) s {join}", self.sql);
        self.columns.push(name.clone());
        name
    }

    fn join(&mut self, random: &mut Random) {
        let (n, c) = (random.below(10), format!("?c{}", self.columns.len()));
        let (own, other) = (random.pick(&["amount", "day", "status"]), random.pick(&["rank", "region"]));
        let customer = "JOIN o ON o.id = s.id LEFT JOIN c ON c.id = o.customer";
        let kind = random.below(8);
        let column = match kind {
            0 => self.bind(
                &format!("[?o :o/{own} %]"),
                own,
                &format!("JOIN o ON o.id = s.id AND {own} NOTNULL"),
            ),
            1 | 2 => self.bind(&format!("(optional [?o :o/{own} %])"), own, "JOIN o ON o.id = s.id"),
            3 => self.bind(
                &format!("(optional [?o :o/customer {c}] [{c} :c/{other} %] [(< % {n})])"),
                other,
                &format!("{customer} AND {other} < {n}"),
            ),
            4 => self.bind(
                &format!("(optional [?o :o/customer {c}])\n(optional [{c} :c/{other} %])"),
                other,
                customer,
            ),
            5 => self.bind(
                &format!("(optional [?o :o/customer {c}] (optional [{c} :c/{other} %]))"),
                other,
                customer,
            ),
            6 => self.bind(&format!("({own} ?o %)"), own, "JOIN o ON o.id = s.id"),
            _ => {
                let tag = self.bind("(optional [?o :o/tag %])", "tag", "LEFT JOIN t ON t.o = s.id");
                self.keys.push(tag.clone());
                tag
            }
        };
        if matches!(kind, 0..=2 | 6) {
            self.measures.push(column);
        }
    }

    fn function(&mut self, random: &mut Random) {
        let (x, y) = (self.column(random), self.column(random));
        match random.below(3) {
            0 => self.bind(&format!("[(+ ?{x} ?{y}) %]"), &format!("{x} + {y}"), ""),
            1 => self.bind(&format!("[(or ?{x} ?{y}) %]"), &format!("coalesce({x}, {y})"), ""),
            _ => self.bind(&format!("[(or ?{x} 7) %]"), &format!("coalesce({x}, 7)"), ""),
        };
    }

    fn filter(&mut self, random: &mut Random) {
        let (x, y, n, input) =
            (self.column(random), self.column(random), random.below(8), format!("?in{}", self.inputs.len()));
        let (clause, condition) = match random.below(8) {
            0 => (format!("[(< ?{x} {n})]"), format!("{x} < {n}")),
            1 => (format!("[(!= ?{x} ?{y})]"), format!("{x} != {y}")),
            2 => (format!("[(nil? ?{x})]"), format!("{x} ISNULL")),
            3 => (format!("(not [(> ?{x} {n})])"), format!("NOT coalesce({x} > {n}, 0)")),
            4 => (format!("(or [(nil? ?{x})] [(> ?{x} {n})])"), format!("({x} ISNULL OR {x} > {n})")),
            kind => {
                let (clause, condition) = match kind {
                    5 => (format!("[(>= ?{x} {input})]"), format!("{x} >= {n}")),
                    6 => {
                        (format!("[?o :o/day {input}]"), format!("id IN (SELECT id FROM o WHERE day = {n})"))
                    }
                    _ => (
                        format!("[?o :o/tag ?tag] [(< ?tag {input})]"),
                        format!("id IN (SELECT o FROM t WHERE tag < {n})"),
                    ),
                };
                let is_present = random.chance(50);
                self.inputs.push((input.clone(), if is_present { n.to_string() } else { "nil".to_owned() }));
                (format!("(given {input} {clause})"), if is_present { condition } else { "1".to_owned() })
            }
        };
        self.clauses += &format!("\n{clause}");
        self.sql = format!("SELECT * FROM ({}) WHERE {condition}", self.sql);
    }

    /// A rule on a value that may be missing, or a `given` whose input is a collection.
    fn composed_filter(&mut self, random: &mut Random) {
        let (x, n, input) = (self.column(random), random.below(8), format!("?in{}", self.inputs.len()));
        let customer = format!("?customer{}", self.clauses.len());
        let ranked = "id IN (SELECT o.id FROM o JOIN c ON c.id = o.customer WHERE rank > 3)";
        let (clause, condition) = match random.below(6) {
            0 => (format!("(above ?{x} {n})"), format!("{x} > {n}")),
            1 => (format!("(optional [?o :o/customer {customer}])\n(ranked {customer})"), ranked.to_owned()),
            2 => (
                format!("(optional [?o :o/customer {customer}])\n(not (ranked {customer}))"),
                format!("NOT {ranked}"),
            ),
            kind => {
                let list =
                    Vec::from_iter((0..random.below(4)).map(|_| random.below(4).to_string())).join(", ");
                let (attribute, rows) = match kind {
                    3 => ("status", "id FROM o WHERE status"),
                    _ => ("tag", "o FROM t WHERE tag"),
                };
                let (argument, condition) = match random.chance(75) {
                    true => (format!("[{list}]"), format!("id IN (SELECT {rows} IN ({list}))")),
                    false => ("nil".to_owned(), "1".to_owned()),
                };
                self.inputs.push((format!("[{input} ...]"), argument));
                (format!("(given {input} [?o :o/{attribute} {input}])"), condition)
            }
        };
        self.clauses += &format!("\n{clause}");
        self.sql = format!("SELECT * FROM ({}) WHERE {condition}", self.sql);
    }

    fn window(&mut self, random: &mut Random) {
        let (x, by) = (self.column(random), 1 + random.below(3));
        let (aggregate, first) =
            (random.pick(&["count", "sum", "min", "max", "avg"]), random.below(6) as i64 - 4);
        let last = first + random.below(4) as i64;
        let side = |at: i64| format!("{} {}", at.abs(), if at < 0 { "PRECEDING" } else { "FOLLOWING" });
        let (call, sql, is_total, rows) = match random.below(9) {
            0 => ("row-number".to_owned(), "row_number()".to_owned(), true, None),
            1 => ("rank".to_owned(), "rank()".to_owned(), false, None),
            2 => ("dense-rank".to_owned(), "dense_rank()".to_owned(), false, None),
            3 => (format!("lag ?{x} {by}"), format!("lag({x}, {by})"), true, None),
            4 => (format!("lead ?{x} {by} 99"), format!("lead({x}, {by}, 99)"), true, None),
            kind => {
                let rows = match kind {
                    5 => Some((format!("{first} {last}"), format!("{} AND {}", side(first), side(last)))),
                    6 => Some((format!("nil {last}"), format!("UNBOUNDED PRECEDING AND {}", side(last)))),
                    _ => None,
                };
                // A sum of means would depend on the order of its terms.
                let aggregate = if aggregate == "avg" { "sum" } else { aggregate };
                (format!("{aggregate} ?{x}"), format!("{aggregate}({x})"), rows.is_some(), rows)
            }
        };
        let (mut ours, mut theirs) = (String::new(), String::new());
        if random.chance(70) {
            let key = self.column(random);
            (ours, theirs) = (format!(":partition-by ?{key} "), format!("PARTITION BY {key} "));
        }
        if is_total || call.contains("rank") || random.chance(60) {
            let keys =
                [self.column(random)].into_iter().chain(self.keys.iter().filter(|_| is_total).cloned());
            let (order, sql) = order(random, keys);
            (ours, theirs) = (ours + &order, theirs + &sql);
        }
        if let Some((rows, sql)) = rows {
            (ours, theirs) = (format!("{ours} :rows [{rows}]"), format!("{theirs} ROWS BETWEEN {sql}"));
        }
        self.bind(&format!("[(over ({call}) {ours}) %]"), &format!("{sql} OVER ({theirs})"), "");
    }

    /// The query, its arguments, and the SQL.
    fn finish(self, random: &mut Random) -> (String, String, String) {
        let vars = |names: &[String]| String::from_iter(names.iter().map(|name| format!("?{name} ")));
        let (group, x) = (self.column(random), self.column(random));
        let (find, select, by, keys) = match random
            .pick(&["count", "sum", "min", "max", "avg", "", "", "", "", ""])
        {
            "" => (vars(&self.columns), "*".to_owned(), String::new(), [vec![x], self.keys.clone()].concat()),
            aggregate => (
                format!("?{group} ({aggregate} ?{x}) :with {}", vars(&self.keys)),
                format!("{group}, {aggregate}({x})"),
                format!("GROUP BY {group}"),
                vec![group],
            ),
        };
        let ((order, sql), limit) = (order(random, keys.into_iter()), [3, 20, 1000][random.below(3)]);
        let (query, args) = self.query(&find, &format!("{order} :limit {limit}"), random);
        (query, args, format!("SELECT {select} FROM ({}) {by} {sql} LIMIT {limit}", self.sql))
    }

    /// The query and its arguments. The clauses between two windows are shuffled.
    fn query(&self, find: &str, order: &str, random: &mut Random) -> (String, String) {
        let mut clauses = Vec::from_iter(self.clauses.lines());
        for stage in clauses.split_mut(|clause| clause.starts_with("[(over")) {
            (1..stage.len()).for_each(|at| stage.swap(at, random.below(at + 1)));
        }
        let (inputs, args): (Vec<String>, Vec<String>) = self.inputs.iter().cloned().unzip();
        let rules = ["amount", "day", "status"]
            .map(|name| format!("[({name} [?e] ?v) (optional [?e :o/{name} ?v])]"));
        (
            format!("[:find {find} :in $ % {} :where {}\n{order}]", inputs.join(" "), clauses.join("\n")),
            format!("[{} {RULES}] {}", rules.concat(), args.join(" ")),
        )
    }

    /// A join, followed by random ones of `steps`.
    fn random(random: &mut Random, steps: &[fn(&mut Both, &mut Random)]) -> Both {
        let (mut both, mut steps) = (Both::new(), steps.to_vec());
        steps.push(Both::composed_filter);
        both.join(random);
        for _ in 0..random.below(6) {
            steps[random.below(steps.len())](&mut both, random);
        }
        both
    }
}

fn order(random: &mut Random, keys: impl Iterator<Item = String>) -> (String, String) {
    let (mut ours, mut theirs, mut seen) = (":order-by".to_owned(), Vec::new(), Vec::new());
    for key in keys {
        if !seen.contains(&key) {
            let (direction, nil) = (random.pick(&["asc", "desc"]), random.pick(&["first", "last", ""]));
            let [option, sql] = [":nil-", "NULLS "]
                .map(|it| if nil.is_empty() { String::new() } else { format!("{it}{nil}") });
            ours += &format!(" ?{key} :{direction} {option}");
            theirs.push(format!("{key} {direction} {sql}"));
            seen.push(key);
        }
    }
    (ours, format!("ORDER BY {}", theirs.join(", ")))
}

fn numbers(rows: &[Vec<Datum>]) -> Rows {
    let number = |datum: &Datum| match datum {
        Datum::Nil => None,
        Datum::Value(Value::Long(number)) => Some(*number as f64),
        Datum::Value(Value::Double(number)) => Some(*number),
        other => panic!("{other:?} is not a number"),
    };
    rows.iter().map(|row| row.iter().map(number).collect()).collect()
}

fn select(sqlite: &Connection, sql: &str) -> Rows {
    let mut statement = sqlite.prepare(sql).expect("the SQL is valid");
    let columns = statement.column_count();
    let rows = statement.query_map([], |row| (0..columns).map(|at| row.get(at)).collect());
    rows.expect("it starts").collect::<Result<_, _>>().expect("it runs")
}

/// Whether a query was rejected because it cannot have a row.
fn tests_required_value_for_nil(error: &annals_edn::Error) -> bool {
    error.code() == annals_edn::Code::IncomparableTypes && error.message().ends_with("is never nil")
}

#[test]
fn random_reports_have_the_rows_of_sqlite() {
    let mut with_nil = 0;
    for seed in annals_seeds::seeds(0..6) {
        let mut random = Random(seed);
        let (db, sqlite) = shop(&mut random);
        for _ in 0..60 {
            let steps = [Both::join, Both::function, Both::filter, Both::filter, Both::window];
            let both = Both::random(&mut random, &steps);
            let (query, given, sql) = both.finish(&mut random);
            let (args, context) = (arguments(&db, &given), format!("{query}\n{given}\n{sql}"));
            let ours = match Prepared::new(&annals_edn::Edn::string(&*query), &args) {
                Ok(ours) => ours,
                Err(error) => {
                    assert!(tests_required_value_for_nil(&error), "{error}\n{context}");
                    continue;
                }
            };
            let rows = by_every_plan(&context, &ours, &args);
            assert_eq!(numbers(&rows), select(&sqlite, &sql), "{context}");
            with_nil += usize::from(rows.iter().flatten().any(|datum| *datum == Datum::Nil));

            let mut first = ours.run_any_plan(&args, QueryCtx::default(), seed).unwrap();
            let taken = first.next().unwrap().map_or(0, |batch| batch.rows);
            let rest = all(ours.run_from(&args, QueryCtx::default(), first.position()).unwrap()).unwrap();
            assert_eq!(rest, rows[taken..], "resumed: {context}");

            let resources = Resources::new(3).with_part_rows(8).with_spill(Disk::default());
            let parallel = prepared(&query, &args).using(Arc::new(resources));
            assert_eq!(
                all(parallel.run(&args, QueryCtx::default()).unwrap()).unwrap(),
                rows,
                "parallel: {context}"
            );
        }
    }
    assert!(with_nil > 50, "only {with_nil} results had a missing value");
}
