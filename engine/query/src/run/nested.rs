//! The interface through which an outer query runs nested queries.

use std::sync::Arc;

use annals_edn::Edn;

use crate::functions::Nested;
use crate::plan::logical::LogicalPlan;
use crate::plan::steps::Plan;
use crate::run::meter::RunMeasurements;
use crate::syntax::check::CheckedQuery;

/// Runs nested queries and tracks their usage.
pub(crate) trait NestedQueries: Nested + Send {
    /// The rows read and produced by nested queries so far.
    fn spent(&self) -> (u64, u64);

    /// The nested runs recorded in a measured run.
    fn runs(&self) -> Vec<NestedRun>;

    /// Creates a runner for another thread of the same run.
    fn fork(&self) -> Box<dyn NestedQueries + '_>;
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
