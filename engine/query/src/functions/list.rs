//! Checks docs/query-functions.md: its tables list exactly the built-in functions, aggregates and aliases, and each
//! example returns the result that it shows.
//!
//! The first heading of a table is `Function`, `Aggregate` or `Alias` if the table lists those. A signature marks an
//! optional argument as `[x]`, and any number of further ones as `…`. Every table that ends with the columns `Example`
//! and `Result` is run against the database that the page's here-document creates. A random result starts with
//! `such as`.

use std::path::Path;

use super::names::Arity;

/// A row of a table on the page.
struct Row<'a> {
    headings: Vec<&'a str>,
    cells: Vec<&'a str>,
}

fn read_page() -> String {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/query-functions.md");
    std::fs::read_to_string(file).expect("the page is readable")
}

fn split_cells(line: &str) -> Vec<&str> {
    line.trim_matches('|').split('|').map(str::trim).collect()
}

/// The rows of all tables.
fn parse_rows(page: &str) -> Vec<Row<'_>> {
    let mut rows = Vec::new();
    for table in page.split("\n\n").filter(|paragraph| paragraph.starts_with('|')) {
        let lines: Vec<&str> = table.lines().collect();
        for &line in &lines[2..] {
            let row = Row { headings: split_cells(lines[0]), cells: split_cells(line) };
            assert_eq!(row.cells.len(), row.headings.len(), "the number of cells in {line}");
            rows.push(row);
        }
    }
    rows
}

/// The parts of a cell that are in backticks.
fn code_spans(cell: &str) -> Vec<&str> {
    cell.split('`').skip(1).step_by(2).collect()
}

/// The name and the arity that the signatures in a cell describe together.
fn parse_signatures(cell: &str) -> (&str, Arity) {
    let (mut name, mut least, mut most) = ("", usize::MAX, 0);
    for signature in code_spans(cell) {
        let words: Vec<&str> = signature.trim_matches(['(', ')']).split(' ').collect();
        let args = &words[1..];
        name = words[0];
        least = least.min(args.iter().filter(|arg| **arg != "…" && !arg.starts_with('[')).count());
        most = most.max(if args.contains(&"…") { usize::MAX } else { args.len() });
    }
    (name, (least, most))
}

// Only a module of this name may use the query engine, which is in a higher layer.
#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use annals_db::{Actor, Context, Db, Incarnation, Options, transact};
    use annals_edn::{Edn, Error, Symbol, read_all, read_one};

    use super::{Row, code_spans, parse_rows, parse_signatures, read_page};
    use crate::functions::Aggregate;
    use crate::functions::names::{AGGREGATES, Arity, PERCENTILE, SPECIAL};
    use crate::functions::scalar::{ALIASES, TABLE};
    use crate::prepared::Prepared;
    use crate::prepared::answer::answer;
    use crate::run::budget::QueryCtx;
    use crate::values::argument::Argument;

    /// What follows an aggregate in the query that the page shows.
    const AGGREGATE_CLAUSES: &str = ". :with ?book :where [?book :book/pages ?pages]";

    /// Asserts that each item of `defined` is in `listed` exactly once, and that nothing else is.
    fn assert_listed_once<T: Debug + PartialEq>(listed: &[T], defined: &[T]) {
        let count = |item: &T| listed.iter().filter(|other| *other == item).count();
        let missing: Vec<&T> = defined.iter().filter(|item| count(item) != 1).collect();
        let unknown: Vec<&T> = listed.iter().filter(|item| !defined.contains(item)).collect();
        assert!(
            missing.is_empty() && unknown.is_empty(),
            "in docs/query-functions.md, missing or repeated: {missing:?}; not in the code: {unknown:?}"
        );
    }

    /// The signatures in the tables whose first heading is `heading`.
    fn signatures<'a>(page: &'a str, heading: &str) -> Vec<(&'a str, Arity)> {
        let rows = parse_rows(page).into_iter().filter(|row| row.headings[0] == heading);
        rows.map(|row| parse_signatures(row.cells[0])).collect()
    }

    #[test]
    fn every_function_is_listed_with_its_arity() {
        let page = read_page();
        let special = SPECIAL.iter().map(|(name, _, arity)| (*name, *arity));
        let defined: Vec<_> = special.chain(TABLE.iter().map(|entry| (entry.name, entry.arity))).collect();
        assert_listed_once(&signatures(&page, "Function"), &defined);
    }

    #[test]
    fn every_aggregate_is_listed_with_its_arity() {
        let page = read_page();
        let mut defined: Vec<(&str, Arity)> = Vec::new();
        for name in AGGREGATES.into_iter().chain(["sample"]) {
            let accepts = |count: Option<u64>| Aggregate::resolve(&Symbol::new(name), count).is_ok();
            defined.push((name, (if accepts(None) { 1 } else { 2 }, if accepts(Some(2)) { 2 } else { 1 })));
        }
        defined.push((PERCENTILE, (2, 2)));
        assert_listed_once(&signatures(&page, "Aggregate"), &defined);
    }

    #[test]
    fn every_alias_is_listed_with_its_function() {
        let page = read_page();
        let mut listed: Vec<(&str, &str)> = Vec::new();
        for row in parse_rows(&page).iter().filter(|row| row.headings[0] == "Alias") {
            let function = row.cells[1].trim_matches('`');
            listed.extend(code_spans(row.cells[0]).into_iter().map(|alias| (alias, function)));
        }
        assert_listed_once(&listed, ALIASES);
    }

    /// The database that the page creates, with the caller that it assumes.
    fn example_database(page: &str) -> Db {
        let (_, rest) = page.split_once("<<'END'\n").expect("the page has a here-document");
        let (transactions, _) = rest.split_once("\nEND\n").expect("the here-document ends");
        let mut db = Db::empty(Incarnation(7), Options::default());
        for tx_data in read_all(transactions).expect("the transactions are EDN") {
            let context = Context { now: 1_700_000_000_000 + db.basis().0 as i64, ..Context::default() };
            let body = transact(&db, &tx_data, &context).expect("the transaction is accepted");
            db = db.apply(&body).expect("the transaction follows the database");
        }
        let tenant = ("tenant".to_owned(), Edn::string("acme"));
        db.acting(&Actor::new("key:billing".into(), [tenant].into()))
    }

    fn run_query(db: &Db, query: &str) -> Result<Edn, Error> {
        let args = [Argument::Db(db.clone())];
        let prepared = Prepared::new(&Edn::string(query), &args)?;
        answer(&prepared, &args, QueryCtx::default())
    }

    /// Whether a random result has the shape of `shown`, and both contain only values of the aggregated variable.
    fn is_possible_draw(db: &Db, found: &Edn, shown: &Edn) -> bool {
        let query = format!("[:find (distinct ?pages) {AGGREGATE_CLAUSES}]");
        let values = run_query(db, &query).expect("the query runs");
        let values = values.as_set().expect("distinct returns a set");
        match (found.as_seq(), shown.as_seq()) {
            (Some(found), Some(shown)) => {
                found.len() == shown.len() && found.iter().chain(shown).all(|value| values.contains(value))
            }
            _ => values.contains(found) && values.contains(shown),
        }
    }

    /// Runs the example of a row, and describes what is wrong with it.
    fn check_example(db: &Db, row: &Row<'_>) -> Result<(), String> {
        let [.., example, result] = row.cells[..] else { panic!("a row has too few cells: {:?}", row.cells) };
        let example = example.trim_matches('`');
        if matches!(row.headings[0], "Function" | "Aggregate") {
            let (name, _) = parse_signatures(row.cells[0]);
            if !example.contains(&format!("({name} ")) && !example.contains(&format!("({name})")) {
                return Err(format!("{example} does not call {name}"));
            }
        }
        let query = match row.headings[0] {
            "Aggregate" => format!("[:find {example} {AGGREGATE_CLAUSES}]"),
            _ if example.starts_with('(') => format!("[:find ?x . :where [{example} ?x]]"),
            _ => format!("[:find ?x . :where {example}]"),
        };
        let found = run_query(db, &query).map_err(|error| format!("{example} fails: {error}"))?;
        let shown = read_one(result.trim_start_matches("such as ").trim_matches('`'))
            .map_err(|error| format!("{result} is not EDN: {error}"))?;
        let is_correct = match result.starts_with("such as ") {
            true => is_possible_draw(db, &found, &shown),
            false => found == shown,
        };
        if is_correct { Ok(()) } else { Err(format!("{example} returns {found}, not {shown}")) }
    }

    #[test]
    fn every_example_returns_its_result() {
        let page = read_page();
        assert!(page.contains(AGGREGATE_CLAUSES), "the page shows another query for aggregates");
        let db = example_database(&page);
        let mut wrong = Vec::new();
        for row in parse_rows(&page) {
            if row.headings.ends_with(&["Example", "Result"]) {
                wrong.extend(check_example(&db, &row).err());
            } else if matches!(row.headings[0], "Function" | "Aggregate") {
                wrong.push(format!("{} has no example", row.cells[0]));
            }
        }
        assert!(wrong.is_empty(), "in docs/query-functions.md:\n{}", wrong.join("\n"));
    }
}
