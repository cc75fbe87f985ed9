//! Existence tests: steps that keep or drop each row depending on whether a body has a match for it.

pub(crate) mod extremum;

use std::sync::Arc;

use annals_edn::Error;

use crate::batches::frame::{DataFrame, SOUND};
use crate::plan::steps::{ExistsStep, NotStep, Pipeline};
use crate::run::context::Execution;
use crate::run::pipeline::{BatchOperator, RunningPipeline};
use crate::run::union::{CorrelationKeys, seeds_of};
use crate::values::variable::{VarId, VarSet};

/// Seeds are cached across batches while there are fewer than this, or while most rows repeat a seed.
const KEPT: usize = 1 << 16;

/// The outcome of the test for one row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SolutionFound {
    Nothing,
    /// a solution in which the call with this number failed
    Failed(u32),
    Something,
}

impl SolutionFound {
    /// Adds a solution with this `mark`. With `enough`, a solution without a failure wins; otherwise a failed one does.
    fn and(self, mark: u32, enough: bool) -> SolutionFound {
        match (self, mark) {
            (SolutionFound::Something, _) if enough => self,
            (SolutionFound::Failed(call), SOUND) if !enough => SolutionFound::Failed(call),
            (_, SOUND) => SolutionFound::Something,
            (SolutionFound::Failed(call), mark) => SolutionFound::Failed(call.min(mark)),
            (_, mark) => SolutionFound::Failed(mark),
        }
    }
}

/// The test to run for each seed.
#[derive(Clone, Copy)]
struct ExistsRequest<'q> {
    bodies: &'q [Pipeline],
    /// one solution without a failure decides, even if others fail
    enough: bool,
}

/// Memoizes the outcome for each seed. A seed is evaluated once per run, as long as seeds keep repeating.
struct RememberedSolutions {
    seeds: CorrelationKeys,
    /// by seed
    found: Vec<SolutionFound>,
    /// rows seen since the cache was last cleared
    met: usize,
}

impl RememberedSolutions {
    fn new(join: &[VarId], seed: VarId) -> RememberedSolutions {
        RememberedSolutions { seeds: CorrelationKeys::new(join, seed), found: Vec::new(), met: 0 }
    }

    /// The outcome for each row of `frame`.
    fn of(
        &mut self,
        run: Execution<'_, '_>,
        asked: ExistsRequest<'_>,
        frame: &DataFrame,
    ) -> Result<Vec<SolutionFound>, Error> {
        let seldom_repeat = self.found.len() > KEPT && self.found.len() > self.met / 2;
        if seldom_repeat || !run.budget.may_keep(self.seeds.bytes()) {
            (self.met, self.found) = (0, Vec::new());
            self.seeds.forget();
        }
        self.met += frame.rows;
        let (of_row, new) = self.seeds.number(run, frame)?;
        if let Some(new) = new {
            self.ask(run, asked, &new)?;
            run.budget.check_bytes(self.seeds.bytes() + self.found.len() * size_of::<SolutionFound>())?;
        }
        Ok(of_row.into_iter().map(|seed| self.found[seed as usize]).collect())
    }

    /// Evaluates the `new` seeds. If one solution is enough, each body runs only on the seeds that have none yet.
    fn ask(
        &mut self,
        run: Execution<'_, '_>,
        asked: ExistsRequest<'_>,
        new: &DataFrame,
    ) -> Result<(), Error> {
        let (from, seed) = (self.found.len(), self.seeds.seed());
        self.found.resize(from + new.rows, SolutionFound::Nothing);
        let (found, mut open) = (&mut self.found[from..], new.rows);
        for body in asked.bodies {
            let seeds = if open < new.rows { without_solution(new, found) } else { new.clone() };
            let mut solutions = RunningPipeline::new(body, seeds, None);
            while open > 0
                && let Some(solved) = solutions.next(run)?
            {
                let ids = seeds_of(&solved, seed)?;
                for row in 0..solved.rows {
                    let known = &mut found[ids.get(row) as usize];
                    let now = known.and(solved.marks.get(row).copied().unwrap_or(SOUND), asked.enough);
                    open -= usize::from(asked.enough && now == SolutionFound::Something && *known != now);
                    *known = now;
                }
            }
        }
        Ok(())
    }
}

fn without_solution(seeds: &DataFrame, found: &[SolutionFound]) -> DataFrame {
    let open = (0..seeds.rows as u32).filter(|seed| found[*seed as usize] != SolutionFound::Something);
    seeds.gather(&open.collect::<Vec<u32>>(), &(0..seeds.cols.len() as u32).map(VarId).collect())
}

/// The rows of `frame` whose outcome is not `stops`.
fn passing(mut frame: DataFrame, found: &[SolutionFound], stops: SolutionFound, keep: &VarSet) -> DataFrame {
    let rows: Vec<u32> = (0..frame.rows as u32).filter(|row| found[*row as usize] != stops).collect();
    for row in &rows {
        if let SolutionFound::Failed(call) = found[*row as usize] {
            frame.mark(*row as usize, call);
        }
    }
    frame.select(&rows, keep)
}

/// Keeps the rows for which the body has no solution.
pub(crate) struct AntiJoin {
    not: Arc<NotStep>,
    verdicts: RememberedSolutions,
}

impl AntiJoin {
    /// Creates the operator for a `not` step.
    pub(crate) fn new(not: Arc<NotStep>) -> AntiJoin {
        let verdicts = RememberedSolutions::new(&not.join, not.seed);
        AntiJoin { not, verdicts }
    }
}

impl BatchOperator for AntiJoin {
    fn apply(&mut self, run: Execution<'_, '_>, frame: DataFrame, keep: &VarSet) -> Result<DataFrame, Error> {
        let asked = ExistsRequest { bodies: std::slice::from_ref(&self.not.body), enough: true };
        let found = self.verdicts.of(run, asked, &frame)?;
        Ok(passing(frame, &found, SolutionFound::Something, keep))
    }

    fn joins(&self) -> (Vec<VarId>, Vec<VarId>) {
        (self.verdicts.seeds.vars().to_vec(), Vec::new())
    }
}

/// Keeps the rows for which at least one body has a solution.
pub(crate) struct SemiJoin {
    exists: Arc<ExistsStep>,
    verdicts: RememberedSolutions,
}

impl SemiJoin {
    /// Creates the operator for an `exists` step.
    pub(crate) fn new(exists: Arc<ExistsStep>) -> SemiJoin {
        let verdicts = RememberedSolutions::new(&exists.join, exists.seed);
        SemiJoin { exists, verdicts }
    }
}

impl BatchOperator for SemiJoin {
    fn apply(&mut self, run: Execution<'_, '_>, frame: DataFrame, keep: &VarSet) -> Result<DataFrame, Error> {
        let asked = ExistsRequest { bodies: &self.exists.bodies, enough: self.exists.sure };
        let found = self.verdicts.of(run, asked, &frame)?;
        Ok(passing(frame, &found, SolutionFound::Nothing, keep))
    }

    fn joins(&self) -> (Vec<VarId>, Vec<VarId>) {
        (self.verdicts.seeds.vars().to_vec(), Vec::new())
    }
}
