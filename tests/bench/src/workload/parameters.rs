//! Random query parameters, from the generators in a query's `:params`.
//!
//! | generator | inputs |
//! |---|---|
//! | `[:row TABLE COLUMN…]` | these columns of one random row; a reference yields the number of its target |
//! | `[:one-of VALUE…]` | one of the values |
//! | `[:between LOW HIGH]` | an integer, instant or decimal from `LOW` up to, and excluding, `HIGH` |
//! | `[:plus N]` | the previous input plus `N`, which counts seconds for an instant |

use annals_edn::{Edn, Node};
use anyhow::{Context, Result, bail, ensure};

use crate::data::application::{Cell, DataSet, Row, hot_row};
use crate::random::Random;

/// The number of parameter sets of a query.
const SETS: u64 = 64;
/// Every so many sets, `:row` picks a frequently updated row.
const HOT_EVERY: u64 = 4;
/// How many rows are tried to find one that has all the requested columns.
const MAX_ATTEMPTS: usize = 1000;

/// Generates the parameter sets of the query named `row`.
///
/// # Errors
/// If a generator is invalid.
pub fn draw(row: &str, generators: &[Edn], data: &dyn DataSet) -> Result<Vec<Vec<Cell>>> {
    let draw_set = |set| {
        let mut drawing = Drawing { data, set, random: Random::keyed(row, set), inputs: Vec::new() };
        for generator in generators {
            drawing.add(generator).with_context(|| generator.to_string())?;
        }
        Ok(drawing.inputs)
    };
    (0..SETS).map(draw_set).collect()
}

/// A parameter set that is being generated.
struct Drawing<'a> {
    data: &'a dyn DataSet,
    set: u64,
    random: Random,
    inputs: Vec<Cell>,
}

impl Drawing<'_> {
    fn add(&mut self, generator: &Edn) -> Result<()> {
        let (kind, arguments) =
            generator.as_seq().and_then(<[Edn]>::split_first).context("not a generator")?;
        let inputs = match (name(kind)?, arguments) {
            ("row", [table, columns @ ..]) => self.row(name(table)?, columns)?,
            ("one-of", [_, ..]) => {
                vec![literal(&arguments[self.random.below(arguments.len() as u64) as usize])?]
            }
            ("between", [low, high]) => vec![self.between(literal(low)?, literal(high)?)?],
            ("plus", [amount]) => vec![self.plus(amount.as_long().context("not an integer")?)?],
            _ => bail!("expected :row, :one-of, :between or :plus with its arguments"),
        };
        self.inputs.extend(inputs);
        Ok(())
    }

    fn row(&mut self, table: &str, columns: &[Edn]) -> Result<Vec<Cell>> {
        let count = self.data.count(table);
        ensure!(count > 0, "unknown table {table}");
        let columns: Vec<&str> = columns.iter().map(name).collect::<Result<_>>()?;
        for attempt in 0..MAX_ATTEMPTS {
            let is_hot = attempt == 0 && self.set % HOT_EVERY == HOT_EVERY - 1;
            let number = if is_hot { hot_row(self.set / HOT_EVERY, count) } else { self.random.below(count) };
            let row = self.data.row(table, number);
            if let Some(inputs) = columns.iter().map(|column| self.column(&row, column)).collect() {
                return Ok(inputs);
            }
        }
        bail!("no row of {table} has these columns")
    }

    /// The value of a column, or one of its values.
    fn column(&mut self, row: &Row, column: &str) -> Option<Cell> {
        if column == "number" {
            return Some(Cell::count(row.number));
        }
        let cell = match row.links.iter().find(|(name, cells)| *name == column && !cells.is_empty()) {
            Some((_, cells)) => &cells[self.random.below(cells.len() as u64) as usize],
            None => row.cell(column)?,
        };
        match cell {
            Cell::Null => None,
            Cell::Ref(_, number) => Some(Cell::count(*number)),
            other => Some(other.clone()),
        }
    }

    fn between(&mut self, low: Cell, high: Cell) -> Result<Cell> {
        let mut pick = |low: i64, high: i64| low + self.random.below(high.abs_diff(low)) as i64;
        Ok(match (low, high) {
            (Cell::Long(low), Cell::Long(high)) if low < high => Cell::Long(pick(low, high)),
            (Cell::Instant(low), Cell::Instant(high)) if low < high => Cell::Instant(pick(low, high)),
            (Cell::Decimal(low), Cell::Decimal(high)) if low < high => {
                Cell::Decimal(pick(low as i64, high as i64) as u64)
            }
            _ => bail!("expected two ascending integers, instants or decimals"),
        })
    }

    fn plus(&self, amount: i64) -> Result<Cell> {
        match self.inputs.last() {
            Some(Cell::Long(number)) => Ok(Cell::Long(number + amount)),
            Some(Cell::Instant(ms)) => Ok(Cell::Instant(ms + amount * 1000)),
            _ => bail!("the previous input must be an integer or an instant"),
        }
    }
}

fn name(form: &Edn) -> Result<&str> {
    Ok(form.as_keyword().with_context(|| format!("{form} is not a keyword"))?.as_str())
}

fn literal(form: &Edn) -> Result<Cell> {
    Ok(match &form.node {
        Node::Long(number) => Cell::Long(*number),
        Node::Str(text) => Cell::Text(text.to_string()),
        Node::Keyword(name) => Cell::keyword(name.as_str()),
        Node::Instant(ms) => Cell::Instant(*ms),
        Node::BigDec(decimal) => {
            let value: f64 = decimal.to_string().parse()?;
            ensure!(value >= 0.0, "{form} is negative");
            Cell::Decimal((value * 100.0).round() as u64)
        }
        _ => bail!("{form} is not a supported parameter"),
    })
}
