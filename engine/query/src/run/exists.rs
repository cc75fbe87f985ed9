//! Existence tests: steps that keep or drop each row depending on whether a body has a match for it.

mod conditions;
pub(crate) mod extremum;

use std::sync::Arc;

use annals_edn::Error;

use crate::batches::frame::{DataFrame, SOUND, selected};
use crate::batches::selection::filtered;
use crate::optimizations::Optimization;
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
    /// a solution in which a call failed, with its mark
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

/// The test to run for each row.
#[derive(Clone, Copy)]
struct ExistsRequest<'q> {
    bodies: &'q [Pipeline],
    join: &'q [VarId],
    /// holds the number of each seed row
    seed: VarId,
    /// one solution without a failure decides, even if others fail
    enough: bool,
    /// true to keep the rows that have a solution, false to keep the others
    wanted: bool,
    /// a solution counts although a call failed in it
    ignores_failures: bool,
}

/// The state of an existence test across batches.
struct ExistenceTest {
    /// the bodies are evaluated directly on the batch, until that is impossible for one
    direct: bool,
    /// created on first use
    remembered: Option<RememberedSolutions>,
}

/// Memoizes the outcome for each seed. A seed is evaluated once per run, as long as seeds keep repeating.
struct RememberedSolutions {
    seeds: CorrelationKeys,
    /// by seed
    found: Vec<SolutionFound>,
    /// rows seen since the cache was last cleared
    met: usize,
    /// while seeds arrive in ascending order and so cannot repeat: the least that may come next
    next: Option<u64>,
}

impl ExistenceTest {
    fn new(bodies: &[Pipeline]) -> ExistenceTest {
        ExistenceTest {
            direct: Optimization::DirectConditions.applies(conditions::are_conditions(bodies)),
            remembered: None,
        }
    }

    fn apply(
        &mut self,
        run: Execution<'_, '_>,
        asked: ExistsRequest<'_>,
        mut frame: DataFrame,
        keep: &VarSet,
    ) -> Result<DataFrame, Error> {
        if self.direct
            && let Some(mut truths) = conditions::evaluate(run, asked.bodies, asked.join, &frame)?
        {
            truths.iter_mut().for_each(|holds| *holds = *holds == asked.wanted);
            return Ok(filtered(frame, &truths, keep));
        }
        self.direct = false;
        let remembered = self.remembered.get_or_insert_with(|| RememberedSolutions::new(asked));
        let found = remembered.of(run, asked, &frame)?;
        for (row, found) in found.iter().enumerate() {
            if let SolutionFound::Failed(call) = found {
                frame.mark(row, *call);
            }
        }
        let stops = if asked.wanted { SolutionFound::Nothing } else { SolutionFound::Something };
        Ok(frame.select(&selected(found.iter().map(|found| *found != stops)), keep))
    }
}

impl RememberedSolutions {
    fn new(asked: ExistsRequest<'_>) -> RememberedSolutions {
        let seeds = CorrelationKeys::new(asked.join, asked.seed);
        RememberedSolutions { seeds, found: Vec::new(), met: 0, next: Some(0) }
    }

    /// The outcome for each row of `frame`.
    fn of(
        &mut self,
        run: Execution<'_, '_>,
        asked: ExistsRequest<'_>,
        frame: &DataFrame,
    ) -> Result<Vec<SolutionFound>, Error> {
        self.next = self.next.and_then(|next| {
            let (first, last) = self.seeds.ascending(frame)?;
            last.checked_add(1).filter(|_| first >= next)
        });
        if self.next.is_some() {
            return solve(run, asked, self.seeds.each_row(run, frame));
        }
        let seldom_repeat = self.found.len() > KEPT && self.found.len() > self.met / 2;
        if seldom_repeat || !run.budget.may_keep(self.seeds.bytes()) {
            (self.met, self.found) = (0, Vec::new());
            self.seeds.forget();
        }
        self.met += frame.rows;
        let (of_row, new) = self.seeds.number(run, frame)?;
        if let Some(new) = new {
            self.found.extend(solve(run, asked, new)?);
            run.budget.check_bytes(self.seeds.bytes() + self.found.len() * size_of::<SolutionFound>())?;
        }
        Ok(of_row.into_iter().map(|seed| self.found[seed as usize]).collect())
    }
}

/// The outcome for each of `seeds`. If one solution is enough, each body runs only on the seeds that have none yet.
fn solve(
    run: Execution<'_, '_>,
    asked: ExistsRequest<'_>,
    mut seeds: DataFrame,
) -> Result<Vec<SolutionFound>, Error> {
    let (mut found, mut open) = (vec![SolutionFound::Nothing; seeds.rows], seeds.rows);
    for (at, body) in asked.bodies.iter().enumerate() {
        let unsolved = match open {
            0 => break,
            _ if open < seeds.rows => without_solution(&seeds, &found),
            _ if at + 1 == asked.bodies.len() => std::mem::replace(&mut seeds, DataFrame::empty(0)),
            _ => seeds.clone(),
        };
        let mut solutions = RunningPipeline::new(body, unsolved, None);
        while open > 0
            && let Some(solved) = solutions.next(run)?
        {
            let ids = seeds_of(&solved, asked.seed)?;
            for row in 0..solved.rows {
                let known = &mut found[ids.get(row) as usize];
                let mark = solved.marks.get(row).copied().filter(|_| !asked.ignores_failures);
                let now = known.and(mark.unwrap_or(SOUND), asked.enough);
                open -= usize::from(asked.enough && now == SolutionFound::Something && *known != now);
                *known = now;
            }
        }
    }
    Ok(found)
}

fn without_solution(seeds: &DataFrame, found: &[SolutionFound]) -> DataFrame {
    seeds.gather_all(&selected(found.iter().map(|found| *found != SolutionFound::Something)))
}

/// Keeps the rows for which the body has no solution.
pub(crate) struct AntiJoin {
    not: Arc<NotStep>,
    test: ExistenceTest,
}

impl AntiJoin {
    /// Creates the operator for a `not` step.
    pub(crate) fn new(not: Arc<NotStep>) -> AntiJoin {
        AntiJoin { test: ExistenceTest::new(std::slice::from_ref(&not.body)), not }
    }
}

impl BatchOperator for AntiJoin {
    fn apply(&mut self, run: Execution<'_, '_>, frame: DataFrame, keep: &VarSet) -> Result<DataFrame, Error> {
        let NotStep { ref join, seed, ref body, ignores_failures } = *self.not;
        let bodies = std::slice::from_ref(body);
        let asked = ExistsRequest { bodies, join, seed, enough: true, wanted: false, ignores_failures };
        self.test.apply(run, asked, frame, keep)
    }

    fn joins(&self) -> (Vec<VarId>, Vec<VarId>) {
        (self.not.join.clone(), Vec::new())
    }
}

/// Keeps the rows for which at least one body has a solution.
pub(crate) struct SemiJoin {
    exists: Arc<ExistsStep>,
    test: ExistenceTest,
}

impl SemiJoin {
    /// Creates the operator for an `exists` step.
    pub(crate) fn new(exists: Arc<ExistsStep>) -> SemiJoin {
        SemiJoin { test: ExistenceTest::new(&exists.bodies), exists }
    }
}

impl BatchOperator for SemiJoin {
    fn apply(&mut self, run: Execution<'_, '_>, frame: DataFrame, keep: &VarSet) -> Result<DataFrame, Error> {
        let ExistsStep { join, seed, bodies, sure, .. } = &*self.exists;
        self.test.apply(
            run,
            ExistsRequest { bodies, join, seed: *seed, enough: *sure, wanted: true, ignores_failures: false },
            frame,
            keep,
        )
    }

    fn joins(&self) -> (Vec<VarId>, Vec<VarId>) {
        (self.exists.join.clone(), Vec::new())
    }
}
