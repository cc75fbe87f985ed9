//! Checksums of query results that are comparable between systems.
//!
//! The checksums of the baselines are saved with the data set, so later runs are checked without the baselines.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use annals_edn::{Edn, Node};
use anyhow::{Result, bail};
use serde_json::Value as Json;

use super::Condition;
use super::baselines::SYSTEMS;
use super::query::Query;
use crate::random::hash;

/// The saved checksums of one query: for each baseline, one line per parameter set.
pub struct Expected {
    stem: PathBuf,
}

impl Expected {
    /// The checksums of `query` in the directory of its data set.
    pub fn of(data_dir: &Path, query: &Query, condition: Condition) -> Expected {
        // The history ends at the values of the data at rest.
        let written = condition == Condition::Writes;
        let (sql, cypher, arguments) = (&query.sql, &query.cypher, query.sql_arguments());
        let key =
            format!("{written} {} {} {sql:?} {cypher:?} {arguments:?}", query.count_only, query.is_ordered());
        Expected { stem: data_dir.join("checksums").join(format!("{:016x}", hash(&key))) }
    }

    /// Saves the checksums of a baseline, unless more of them are already saved.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn save(&self, system: &str, checksums: &[String]) -> Result<()> {
        if self.saved(system).len() <= checksums.len() {
            self.stem.parent().map(std::fs::create_dir_all).transpose()?;
            std::fs::write(self.stem.with_extension(system), checksums.join("\n"))?;
        }
        Ok(())
    }

    /// Compares `checksums` with those of every baseline, and returns how many of them could be compared.
    ///
    /// # Errors
    /// If one differs.
    pub fn check(&self, checksums: &[String]) -> Result<usize> {
        let mut compared = 0;
        for system in SYSTEMS {
            let saved = self.saved(system);
            if let Some((set, (ours, theirs))) =
                checksums.iter().zip(&saved).enumerate().find(|(_, (x, y))| x != y)
            {
                bail!("parameter set {set}: Annals returns {ours}, but {system} returns {theirs}");
            }
            compared = compared.max(saved.len().min(checksums.len()));
        }
        Ok(compared)
    }

    fn saved(&self, system: &str) -> Vec<String> {
        let text = std::fs::read_to_string(self.stem.with_extension(system)).unwrap_or_default();
        text.lines().map(str::to_string).collect()
    }
}

/// The checksum of a result of Annals. Pulled maps are flattened into their values.
pub fn of_answer(query: &Query, answer: &Edn) -> String {
    let rows = match &answer.node {
        Node::Nil => &[],
        Node::Set(rows) | Node::Vector(rows) if !returns_one_row(query) => rows.as_slice(),
        _ => std::slice::from_ref(answer),
    };
    if query.count_only {
        return of_count(rows.len() as u64);
    }
    let line = |row| {
        let mut line = String::new();
        write_edn(&mut line, row);
        line
    };
    of_lines(query, rows.iter().map(line).collect())
}

/// The checksum of a result of a baseline: an array of rows, or their number.
pub fn of_json(query: &Query, result: &Json) -> String {
    let Some(rows) = result.as_array() else { return of_count(result.as_u64().unwrap_or(0)) };
    let line = |row: &Json| row.as_array().into_iter().flatten().map(json_field).collect();
    of_lines(query, rows.iter().map(line).collect())
}

/// Whether `:find` has the form `?a .` or `[?a ?b]`.
fn returns_one_row(query: &Query) -> bool {
    let is = |form: &Edn, name: &str| form.as_symbol().is_some_and(|symbol| symbol.as_str() == name);
    let is_find = |form: &Edn| form.as_keyword().is_some_and(|key| key.as_str() == "find");
    let list_form = || query.datalog.as_seq()?.splitn(2, is_find).nth(1);
    match query.datalog.get("find").and_then(Edn::as_seq).or_else(list_form).unwrap_or_default() {
        [_, dot, ..] if is(dot, ".") => true,
        [first, ..] => first.as_vector().and_then(<[Edn]>::last).is_some_and(|last| !is(last, "...")),
        [] => false,
    }
}

fn of_count(rows: u64) -> String {
    format!("{rows} rows")
}

fn of_lines(query: &Query, mut lines: Vec<String>) -> String {
    // An aggregate over no rows is a row of zero or null in SQL, and no row in Datalog.
    if matches!(&lines[..], [only] if only.is_empty() || only == "0|") {
        lines.clear();
    }
    if !query.is_ordered() {
        lines.sort_unstable();
    }
    format!("{} rows with checksum {:016x}", lines.len(), hash(&lines.join("\n")))
}

fn write_edn(line: &mut String, form: &Edn) {
    let _ = match &form.node {
        Node::Nil => Ok(()),
        Node::Vector(items) | Node::List(items) | Node::Set(items) => {
            return items.iter().for_each(|item| write_edn(line, item));
        }
        Node::Map(entries) => return entries.iter().for_each(|(_, value)| write_edn(line, value)),
        Node::Str(text) => write!(line, "{text}|"),
        Node::Keyword(name) => write!(line, "{}|", name.as_str()),
        Node::Instant(ms) => write!(line, "{ms}|"),
        Node::Double(number) => write!(line, "{}|", rounded(*number)),
        Node::BigDec(decimal) => write!(line, "{}|", decimal.normalized().to_plain_string()),
        _ => write!(line, "{form}|"),
    };
}

/// Baselines send decimals as normalized strings, and instants as milliseconds.
fn json_field(value: &Json) -> String {
    match value {
        Json::Null => String::new(),
        Json::String(text) => format!("{text}|"),
        Json::Number(number) if number.is_f64() => {
            format!("{}|", rounded(number.as_f64().unwrap_or(f64::NAN)))
        }
        other => format!("{other}|"),
    }
}

/// Rounds to seven digits, because the last bits of a sum depend on the order of its terms. A sum of prices can lie
/// exactly between two roundings, where those bits would decide, so the number is first moved off that point.
fn rounded(number: f64) -> String {
    format!("{:.6e}", number * (1.0 + 1e-10))
}

#[cfg(test)]
mod tests {
    use annals_edn::read_one;
    use serde_json::json;

    use super::*;

    fn agree(datalog: &str, answer: &str, rows: &Json) -> bool {
        let query = super::super::query::read(&format!("{{:row \"q\" :query {datalog}}}")).unwrap().remove(0);
        of_answer(&query, &read_one(answer).unwrap()) == of_json(&query, rows)
    }

    #[test]
    fn equal_results_have_equal_checksums() {
        assert!(agree("[:find ?a ?b]", "#{[1 :x] [2.50M \"y\"]}", &json!([["2.5", "y"], [1, "x"]])));
        assert!(agree("[:find [?a ?b]]", "[1 2]", &json!([[1, 2]])));
        assert!(agree("[:find (pull ?e [*]) .]", "{:a 1 :b {:c 2}}", &json!([[1, null, 2]])));
        assert!(agree("[:find (count ?e) .]", "nil", &json!([[0]])));
        assert!(agree("[:find (sum ?p) .]", "1234567.4999999", &json!([[1_234_567.500_000_1]])));
    }

    #[test]
    fn values_and_requested_order_matter() {
        assert!(!agree("[:find ?a]", "#{[1]}", &json!([[2]])));
        assert!(!agree("[:find ?a :order-by ?a]", "[[1] [2]]", &json!([[2], [1]])));
    }
}
