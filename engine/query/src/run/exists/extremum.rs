//! Tests whether a body has a greater or lesser value than each row, using only the maximum or minimum for each seed.

use std::sync::Arc;

use annals_db::ValueRef;
use annals_edn::Error;

use crate::batches::frame::DataFrame;
use crate::functions::Comparison;
use crate::plan::steps::ExtremumStep;
use crate::run::context::Execution;
use crate::run::pipeline::{BatchOperator, collect};
use crate::run::union::{CorrelationKeys, seeds_of};
use crate::values::datum::Datum;
use crate::values::variable::{VarId, VarSet};

/// Filters rows by the maximum or minimum solution of a body. The body runs once per seed in a run, even if the join is
/// opened several times.
pub(crate) struct ExtremumJoin {
    /// the step number, under which the run caches the extrema
    id: usize,
    step: Arc<ExtremumStep>,
}

/// The extreme solutions of a body.
pub(crate) struct FarthestSolutions {
    seeds: CorrelationKeys,
    /// the number of seeds evaluated
    count: usize,
    /// The extreme solution by seed: first among exact values, then among doubles and floats. Comparisons round only
    /// between the two kinds, so the extremum of one kind cannot replace that of the other.
    farthest: [Vec<Option<Datum>>; 2],
}

impl ExtremumJoin {
    /// Creates the operator for step `id`.
    pub(crate) fn new(id: usize, step: Arc<ExtremumStep>) -> ExtremumJoin {
        ExtremumJoin { id, step }
    }
}

impl FarthestSolutions {
    fn new(step: &ExtremumStep) -> FarthestSolutions {
        FarthestSolutions {
            seeds: CorrelationKeys::new(&step.join, step.seed),
            count: 0,
            farthest: Default::default(),
        }
    }

    /// The seed of each row; the body is run for new ones.
    fn seeds(
        &mut self,
        run: Execution<'_, '_>,
        step: &ExtremumStep,
        frame: &DataFrame,
    ) -> Result<Vec<u32>, Error> {
        let (of_row, new) = self.seeds.number(run, frame)?;
        if let Some(new) = new {
            let count = new.rows;
            let found = collect(run, &step.body, new)?;
            self.note(step, &found, count)?;
            run.budget.check_bytes(self.count * 16 * (step.join.len() + 1))?;
        }
        Ok(of_row)
    }

    /// Records the solutions of the newest `count` seeds.
    fn note(&mut self, step: &ExtremumStep, found: &DataFrame, count: usize) -> Result<(), Error> {
        let from = self.count;
        self.count += count;
        let (ids, test) = (seeds_of(found, step.seed)?, step.test);
        let inner = found.bound(test.inner)?;
        for row in 0..found.rows {
            let value = inner.get_ref(row);
            let is_floating = matches!(value, Some(ValueRef::Double(_) | ValueRef::Float(_)));
            let of_kind = &mut self.farthest[usize::from(is_floating)];
            if of_kind.len() < self.count {
                of_kind.resize(self.count, None);
            }
            let held = &mut of_kind[from + ids.get(row) as usize];
            let is_beyond = |held: &Datum| match (value, held.value()) {
                (Some(value), Some(held)) => test.comparison.holds_of_values(&value, &held.as_ref()),
                _ => test.comparison.holds_of(&inner.get(row), held),
            };
            if held.as_ref().is_none_or(is_beyond) {
                let value = inner.get(row);
                // A value that does not compare with itself, such as NaN, is never an extremum.
                if Comparison::LessOrEqual.holds_of(&value, &value) {
                    *held = Some(value);
                }
            }
        }
        Ok(())
    }
}

impl BatchOperator for ExtremumJoin {
    fn apply(&mut self, run: Execution<'_, '_>, frame: DataFrame, keep: &VarSet) -> Result<DataFrame, Error> {
        let (step, test) = (&*self.step, self.step.test);
        // Release the borrow of the shared map before running the body, which may contain an extremum step too.
        let known = run.context.farthest.borrow_mut().remove(&self.id);
        let mut solutions = known.unwrap_or_else(|| FarthestSolutions::new(step));
        let seeds = solutions.seeds(run, step, &frame)?;
        let outer = frame.bound(test.outer)?;
        let has_solution = |row: usize| {
            let farthest = solutions.farthest.iter();
            farthest.filter_map(|of_kind| of_kind.get(seeds[row] as usize)?.as_ref()).any(|far| {
                match (far.value(), outer.get_ref(row)) {
                    (Some(far), Some(value)) => test.comparison.holds_of_values(&far.as_ref(), &value),
                    _ => test.comparison.holds_of(far, &outer.get(row)),
                }
            })
        };
        let rows: Vec<u32> =
            (0..frame.rows as u32).filter(|row| has_solution(*row as usize) == step.wanted).collect();
        run.context.farthest.borrow_mut().insert(self.id, solutions);
        Ok(frame.select(&rows, keep))
    }

    fn joins(&self) -> (Vec<VarId>, Vec<VarId>) {
        (self.step.join.iter().copied().chain([self.step.test.outer]).collect(), Vec::new())
    }
}
