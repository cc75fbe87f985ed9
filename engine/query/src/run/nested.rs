//! The interface through which an outer query runs nested queries.

use std::sync::Arc;

use annals_edn::{Edn, Error};

use crate::batches::frame::FrameColumn;
use crate::functions::{Nested, Operand};
use crate::plan::logical::LogicalPlan;
use crate::plan::steps::Plan;
use crate::run::budget::Budget;
use crate::run::meter::RunMeasurements;
use crate::syntax::ast::Binding;
use crate::syntax::check::CheckedQuery;

/// Runs nested queries and tracks their usage.
pub(crate) trait NestedQueries: Nested + Send {
    /// Evaluates `query` for each of `rows` rows of arguments, and destructures the results as `binding` does. `None`
    /// if that requires the results as values.
    ///
    /// # Errors
    /// Errors of `budget`. Those of the query are returned with their rows.
    fn join_each(
        &self,
        budget: &Budget<'_>,
        query: &Edn,
        args: &[Operand<'_>],
        rows: usize,
        binding: &Binding,
    ) -> Result<Option<NestedRows>, Error>;

    /// The rows read and produced by nested queries so far.
    fn spent(&self) -> (u64, u64);

    /// The nested runs recorded in a measured run.
    fn runs(&self) -> Vec<NestedRun>;

    /// Creates a runner for another thread of the same run.
    fn fork(&self) -> Box<dyn NestedQueries + '_>;
}

/// The bindings that a nested query produces for a batch of rows.
pub(crate) struct NestedRows {
    /// the input row of each, ascending
    pub rows: Vec<u32>,
    /// by variable of the binding
    pub columns: Vec<FrameColumn>,
    /// the input rows for which the query failed; each has one binding, of failed values
    pub errors: Vec<(u32, Error)>,
}

/// The record of a nested query in a measured run.
#[derive(Clone)]
pub(crate) struct NestedRun {
    /// its form
    pub query: Edn,
    /// the validated query
    pub checked: Arc<CheckedQuery>,
    /// its logical form
    pub logic: Arc<LogicalPlan>,
    /// the chosen plan
    pub plan: Arc<Plan>,
    /// the number of runs with such a plan
    pub runs: u64,
    /// their combined measurements
    pub measured: RunMeasurements,
    /// the queries nested in it
    pub deeper: Vec<NestedRun>,
}

impl NestedRun {
    /// Adds this record to `all`, merging it with one of the same query whose plan has as many steps.
    pub(crate) fn add_to(self, all: &mut Vec<NestedRun>) {
        let same = |known: &&mut NestedRun| known.query == self.query && known.plan.steps == self.plan.steps;
        match all.iter_mut().find(same) {
            Some(known) => {
                known.runs += self.runs;
                known.measured.add(&self.measured);
                self.deeper.into_iter().for_each(|deeper| deeper.add_to(&mut known.deeper));
            }
            None => all.push(self),
        }
    }
}
