//! Tests whether a body has a greater or lesser value than each row, using only the maximum or minimum for each seed.

mod runners_up;

use std::sync::Arc;

use annals_db::{Column, Value, ValueRef};
use annals_edn::Error;

use crate::batches::frame::{DataFrame, FrameColumn, selected};
use crate::batches::key_table::{self, IntegerColumn};
use crate::functions::Comparison;
use crate::plan::steps::ExtremumStep;
use crate::run::context::Execution;
use crate::run::pipeline::{BatchOperator, collect};
use crate::run::union::{CorrelationKeys, seeds_of};
use crate::values::datum::{Datum, DatumColumn};
use crate::values::variable::{VarId, VarSet};
use runners_up::RunnersUp;

/// The kinds of values that are held as words.
const INTEGERS: usize = 0;
const INSTANTS: usize = 1;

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
    /// the extreme solution by seed among those in typed columns, for each kind of word
    words: [Vec<Option<i64>>; 2],
    /// The same for the other solutions: first among exact values, then among doubles and floats. Comparisons round
    /// only between the two kinds, so the extremum of one kind cannot replace that of the other.
    farthest: [Vec<Option<Datum>>; 2],
    /// replaces both for a test with an exception
    runners_up: RunnersUp,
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
            words: Default::default(),
            farthest: Default::default(),
            runners_up: RunnersUp::default(),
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
            run.budget.check_bytes(self.count * 16 * (step.join.len() + 1) + self.runners_up.bytes())?;
        }
        Ok(of_row)
    }

    /// Records the solutions of the newest `count` seeds.
    fn note(&mut self, step: &ExtremumStep, found: &DataFrame, count: usize) -> Result<(), Error> {
        let from = self.count;
        self.count += count;
        let (ids, test) = (seeds_of(found, step.seed)?, step.test);
        let inner = found.bound(test.inner)?;
        if let Some((owner, _)) = test.except {
            let seeds = (0..found.rows).map(|row| from + ids.get(row) as usize);
            self.runners_up.note(test.comparison, seeds, inner, found.bound(owner)?);
            return Ok(());
        }
        if let Some((kind, words)) = words(inner) {
            let held = &mut self.words[kind];
            held.resize(self.count, None);
            for row in 0..found.rows {
                let (held, word) = (&mut held[from + ids.get(row) as usize], words.get(row) as i64);
                *held = Some(
                    held.map_or(word, |held| if test.is_least() { held.min(word) } else { held.max(word) }),
                );
            }
            return Ok(());
        }
        for row in 0..found.rows {
            let value = inner.get_ref(row);
            let is_floating = matches!(value, Some(ValueRef::Double(_) | ValueRef::Float(_)));
            let of_kind = &mut self.farthest[usize::from(is_floating)];
            if of_kind.len() < self.count {
                of_kind.resize(self.count, None);
            }
            let held = &mut of_kind[from + ids.get(row) as usize];
            if held.as_ref().is_none_or(|held| holds(test.comparison.flipped(), held, inner, row)) {
                let value = inner.get(row);
                // A value that does not compare with itself, such as NaN, is never an extremum.
                if Comparison::LessOrEqual.holds_of(&value, &value) {
                    *held = Some(value);
                }
            }
        }
        Ok(())
    }

    /// The rows of `outer` for which the existence of a solution beyond their value is as `step` wants it.
    fn passing(&self, step: &ExtremumStep, seeds: &[u32], outer: &FrameColumn) -> Vec<u32> {
        let comparison = step.test.comparison;
        let word = |kind: usize, seed: u32| self.words[kind].get(seed as usize).copied().flatten();
        let seeds = seeds.iter().copied().enumerate();
        if let Some((kind, words)) = words(outer)
            && self.words[1 - kind].is_empty()
            && self.farthest.iter().all(Vec::is_empty)
        {
            return selected(seeds.map(|(row, seed)| {
                word(kind, seed).is_some_and(|far| comparison.holds(far.cmp(&(words.get(row) as i64))))
                    == step.wanted
            }));
        }
        selected(seeds.map(|(row, seed)| {
            let is_beyond = |far: &Datum| holds(comparison, far, outer, row);
            let mut others = self.farthest.iter().filter_map(|of_kind| of_kind.get(seed as usize)?.as_ref());
            let found = others.any(is_beyond)
                || word(INTEGERS, seed).is_some_and(|far| is_beyond(&Datum::long(far)))
                || word(INSTANTS, seed).is_some_and(|far| is_beyond(&Value::Instant(far).into()));
            found == step.wanted
        }))
    }
}

/// The kind of a column of integers or instants, and its values.
fn words(col: &FrameColumn) -> Option<(usize, IntegerColumn<'_>)> {
    match col {
        FrameColumn::Data(DatumColumn::Stored(Column::Instant(instants))) => {
            Some((INSTANTS, IntegerColumn::Longs(instants)))
        }
        _ => key_table::ints(col).map(|integers| (INTEGERS, integers)),
    }
}

/// Whether `left` and one row of `right` satisfy `comparison`.
fn holds(comparison: Comparison, left: &Datum, right: &FrameColumn, row: usize) -> bool {
    match (left.value(), right.get_ref(row)) {
        (Some(left), Some(right)) => comparison.holds_of_values(&left.as_ref(), &right),
        _ => comparison.holds_of(left, &right.get(row)),
    }
}

impl BatchOperator for ExtremumJoin {
    fn apply(&mut self, run: Execution<'_, '_>, frame: DataFrame, keep: &VarSet) -> Result<DataFrame, Error> {
        let step = &*self.step;
        // Release the borrow of the shared map before running the body, which may contain an extremum step too.
        let known = run.context.farthest.borrow_mut().remove(&self.id);
        let mut solutions = known.unwrap_or_else(|| FarthestSolutions::new(step));
        let seeds = solutions.seeds(run, step, &frame)?;
        let outer = frame.bound(step.test.outer)?;
        let rows = match step.test.except {
            Some((_, owner)) => solutions.runners_up.passing(step, &seeds, outer, frame.bound(owner)?),
            None => solutions.passing(step, &seeds, outer),
        };
        run.context.farthest.borrow_mut().insert(self.id, solutions);
        Ok(frame.select(&rows, keep))
    }

    fn joins(&self) -> (Vec<VarId>, Vec<VarId>) {
        (self.step.join.iter().copied().chain(self.step.test.outers()).collect(), Vec::new())
    }
}
