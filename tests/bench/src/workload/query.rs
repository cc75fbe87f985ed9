//! Query files: one EDN map per query. tests/bench/README.md describes the keys.

use annals_edn::{Edn, Forms};
use anyhow::{Context, Result, bail};

use super::parameters;
use crate::data::application::{Cell, DataSet};

/// A query in Datalog and in the languages of the baselines.
pub struct Query {
    /// its name in the report
    pub row: String,
    /// the name of its data set
    pub data: Option<String>,
    /// the group in which the summary counts it, such as `page` or `cyclic`
    pub kind: Option<String>,
    /// the Datalog query
    pub datalog: Edn,
    /// the SQL query, with the parameters `$1`, `$2`, …
    pub sql: Option<String>,
    /// the Cypher query, with the parameters `$p1`, `$p2`, …
    pub cypher: Option<String>,
    /// whether only the number of rows is comparable between systems, for example because it returns entity ids
    pub count_only: bool,
    /// one list of inputs per run; a single empty list until [`Query::draw_parameters`] is called
    pub parameter_sets: Vec<Vec<Cell>>,
    generators: Vec<Edn>,
}

/// Parses a query file.
///
/// # Errors
/// If a form is not a valid query.
pub fn read(text: &str) -> Result<Vec<Query>> {
    Forms::new(text).map(|form| Query::parse(&form?)).collect()
}

impl Query {
    fn parse(form: &Edn) -> Result<Query> {
        const KEYS: [&str; 8] = ["row", "data", "kind", "query", "sql", "cypher", "params", "count-only"];
        let string = |key| form.get(key).and_then(Edn::as_str).map(str::to_string);
        let keyword = |key| form.get(key).and_then(Edn::as_keyword).map(|name| name.as_str().to_string());
        let row = string("row").context("a query needs a :row")?;
        for (key, _) in form.as_map().unwrap_or_default() {
            if !key.as_keyword().is_some_and(|key| KEYS.contains(&key.as_str())) {
                bail!("{row}: unknown key {key}");
            }
        }
        Ok(Query {
            data: keyword("data"),
            kind: keyword("kind"),
            datalog: form.get("query").with_context(|| format!("{row} needs a :query"))?.clone(),
            sql: string("sql"),
            cypher: string("cypher"),
            count_only: form.get("count-only").and_then(Edn::as_bool).unwrap_or(false),
            parameter_sets: vec![Vec::new()],
            generators: form.get("params").and_then(Edn::as_seq).unwrap_or_default().to_vec(),
            row,
        })
    }

    /// Generates the parameter sets, which depend only on `:row`, `:params` and the data set.
    ///
    /// # Errors
    /// If `:params` is invalid.
    pub fn draw_parameters(&mut self, data: &dyn DataSet) -> Result<()> {
        if !self.generators.is_empty() {
            let sets = parameters::draw(&self.row, &self.generators, data);
            self.parameter_sets = sets.with_context(|| format!("the :params of {}", self.row))?;
        }
        Ok(())
    }

    /// Whether the order of the rows is part of the result.
    pub fn is_ordered(&self) -> bool {
        let is_order_by = |form: &Edn| form.as_keyword().is_some_and(|key| key.as_str() == "order-by");
        self.datalog.get("order-by").is_some()
            || self.datalog.as_seq().unwrap_or_default().iter().any(is_order_by)
    }

    /// Each parameter set as a list of SQL literals.
    pub fn sql_arguments(&self) -> Vec<Vec<String>> {
        self.parameter_sets.iter().map(|set| set.iter().map(Cell::sql).collect()).collect()
    }
}
