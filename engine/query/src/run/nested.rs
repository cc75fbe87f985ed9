//! The interface through which an outer query runs nested queries.

use std::sync::Arc;

use annals_edn::Edn;

use crate::functions::Nested;
use crate::plan::logical::LogicalPlan;
use crate::plan::steps::Plan;
use crate::run::meter::RunMeasurements;
use crate::syntax::check::CheckedQuery;

/// Runs nested queries, and knows what they took.
pub(crate) trait NestedQueries: Nested + Send {
    /// Rows that they have read and produced so far.
    fn spent(&self) -> (u64, u64);

    /// Those of a measured run.
    fn runs(&self) -> Vec<NestedRun>;

    /// One for another thread of the same run.
    fn fork(&self) -> Box<dyn NestedQueries + '_>;
}

/// What is remembered of a nested query in a measured run.
#[derive(Clone)]
pub(crate) struct NestedRun {
    /// its form
    pub query: Edn,
    /// the query as it was checked
    pub checked: Arc<CheckedQuery>,
    /// its logical form
    pub logic: Arc<LogicalPlan>,
    /// the plan that was taken
    pub plan: Arc<Plan>,
    /// how often it ran by such a plan
    pub runs: u64,
    /// what that took
    pub measured: RunMeasurements,
    /// the queries nested in it
    pub deeper: Vec<NestedRun>,
}

impl NestedRun {
    /// Adds it to `all`, together with runs of the same query by plans of the same length.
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
