//! Records which operators the generated queries have run, so that no operator silently goes untested.

use std::collections::BTreeMap;

use annals_query::{Operator, Rows};

/// Variants of an operator, by a phrase in its description.
const VARIANTS: [&str; 4] = ["test edge", "intersect [", "backward", "compared with"];

/// The number of times that each kind of operator, and each variant, has run.
#[derive(Debug, Default)]
pub struct Coverage(BTreeMap<&'static str, usize>);

impl Coverage {
    /// Adds the operators of a finished run.
    pub fn add(&mut self, rows: &Rows<'_>) {
        self.add_operators(&rows.explanation().operators);
    }

    fn add_operators(&mut self, operators: &[Operator]) {
        let has_run = |operator: &&Operator| operator.actual.is_none_or(|rows| rows.rows_out > 0);
        for operator in operators.iter().filter(has_run) {
            let variants = VARIANTS.into_iter().filter(|phrase| operator.text.contains(phrase));
            variants.chain([operator.kind]).for_each(|name| *self.0.entry(name).or_default() += 1);
            operator.inner.iter().for_each(|inner| self.add_operators(&inner.operators));
        }
    }

    /// The `names` that have not produced a row.
    pub fn missing(&self, names: &[&'static str]) -> Vec<&'static str> {
        names.iter().copied().filter(|name| !self.0.contains_key(name)).collect()
    }
}
