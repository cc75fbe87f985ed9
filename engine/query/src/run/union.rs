//! The `or` step, and the deduplicated seed rows on which nested pipelines run.

use std::sync::Arc;

use annals_db::Column;
use annals_edn::{Code, Error};

use crate::batches::frame::{DataFrame, FrameColumn, selected};
use crate::batches::key_table::{self, IntegerColumn, KeyTable, NONE, RowGroups};
use crate::batches::{identity, radix_sort};
use crate::functions::Function;
use crate::plan::steps::{StepKind, UnionStep};
use crate::run::context::Execution;
use crate::run::join::paired;
use crate::run::paced::{self, RowPairs};
use crate::run::pipeline::{BatchOperator, collect};
use crate::values::variable::{VarId, VarSet};

/// The distinct values of some variables, numbered in order of first occurrence. They seed a step's nested pipelines.
pub(crate) struct CorrelationKeys {
    vars: Vec<VarId>,
    seed: VarId,
    known: KeyTable,
    /// key numbers paired with decimal scales, once a decimal occurs: a body may distinguish `1.0M` from `1.00M`
    scaled: Option<KeyTable>,
    /// whether the single seed has been returned, if there are no variables
    given: bool,
}

impl CorrelationKeys {
    /// Creates an empty set of keys on `vars`. Their numbers are bound to `seed`.
    pub(crate) fn new(vars: &[VarId], seed: VarId) -> CorrelationKeys {
        CorrelationKeys {
            vars: vars.to_vec(),
            seed,
            known: KeyTable::new(vars.len()),
            scaled: None,
            given: false,
        }
    }

    /// The seed number of each row of `frame`, and a frame of the new seeds, which are numbered from 0 within it.
    pub(crate) fn number(
        &mut self,
        run: Execution<'_, '_>,
        frame: &DataFrame,
    ) -> Result<(Vec<u32>, Option<DataFrame>), Error> {
        let (mut of_row, mut new) = (vec![0; frame.rows], Vec::new());
        if self.vars.is_empty() {
            new.extend((!std::mem::replace(&mut self.given, true)).then_some(0));
        } else {
            let (cols, before) = (frame.all_bound(&self.vars)?, self.known.len());
            new = numbered(&mut self.known, &cols, &mut of_row);
            if self.scaled.is_some() || cols.iter().any(|col| col.may_have_decimals()) {
                let scaled = self.scaled.get_or_insert_with(|| without_scales(before));
                let ids = Column::Ref(of_row.iter().copied().map(u64::from).collect());
                let scales = identity::scales(&cols, frame.rows);
                new = numbered(scaled, &[&ids.into(), &scales], &mut of_row);
            }
        }
        let gathered = |var: &VarId| (*var, frame.col(*var).gather(&new));
        let seeds = || seed_rows(run, self.vars.iter().map(gathered), self.seed, new.len());
        Ok((of_row, (!new.is_empty()).then(seeds)))
    }

    /// The first and last value of a key variable that is strictly ascending in `frame`, which proves that the keys
    /// are distinct.
    pub(crate) fn ascending(&self, frame: &DataFrame) -> Option<(u64, u64)> {
        self.vars.iter().find_map(|var| match key_table::ints(frame.col(*var))? {
            IntegerColumn::Refs(ids) if radix_sort::ascend(ids, 1) => Some((*ids.first()?, *ids.last()?)),
            _ => None,
        })
    }

    /// One seed for each row of `frame`, numbered from 0. The keys are not recorded.
    pub(crate) fn each_row(&self, run: Execution<'_, '_>, frame: &DataFrame) -> DataFrame {
        seed_rows(run, self.vars.iter().map(|var| (*var, frame.col(*var).clone())), self.seed, frame.rows)
    }

    /// Forgets all seeds, so that each is returned as new again.
    pub(crate) fn forget(&mut self) {
        *self = CorrelationKeys::new(&self.vars, self.seed);
    }

    /// The approximate size in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.known.bytes() + self.scaled.as_ref().map_or(0, KeyTable::bytes)
    }
}

/// The constants with the columns `cols`, and the row numbers in `seed`.
fn seed_rows(
    run: Execution<'_, '_>,
    cols: impl Iterator<Item = (VarId, FrameColumn)>,
    seed: VarId,
    rows: usize,
) -> DataFrame {
    let mut seeds = DataFrame { rows, ..run.context.constants.clone() };
    cols.for_each(|(var, col)| seeds.set(var, col));
    seeds.set(seed, Column::Ref((0..rows as u64).collect()).into());
    seeds
}

/// Stores the number of each row's key in `of_row`, and returns the rows whose keys are new.
fn numbered(table: &mut KeyTable, cols: &[&FrameColumn], of_row: &mut [u32]) -> Vec<u32> {
    let mut new = Vec::new();
    table.insert(cols, 0..of_row.len(), |row, id, is_new| {
        of_row[row] = id;
        new.extend(is_new.then_some(row as u32));
    });
    new
}

/// A table of `seeds` existing seeds without decimals, which preserves their numbers.
fn without_scales(seeds: usize) -> KeyTable {
    let (ids, scales) = (Column::Ref((0..seeds as u64).collect()), Column::Ref(vec![0; seeds]));
    let mut table = KeyTable::new(2);
    table.insert(&[&ids.into(), &scales.into()], 0..seeds, |_, _, _| {});
    table
}

/// The number of each row's seed.
///
/// # Errors
/// `INTERNAL` if the seed column is missing.
pub(crate) fn seeds_of(frame: &DataFrame, seed: VarId) -> Result<IntegerColumn<'_>, Error> {
    match key_table::ints(frame.col(seed)) {
        Some(seeds) => Ok(seeds),
        None if frame.rows == 0 => Ok(IntegerColumn::Refs(&[])),
        None => Err(Error::new(Code::Internal, "a pipeline lost the row numbers of its seeds")),
    }
}

/// A join with the union of branches.
pub(crate) struct UnionJoin {
    union: Arc<UnionStep>,
}

impl UnionJoin {
    /// Creates the operator for a union step.
    pub(crate) fn new(union: Arc<UnionStep>) -> UnionJoin {
        UnionJoin { union }
    }
}

impl BatchOperator for UnionJoin {
    fn apply(&mut self, run: Execution<'_, '_>, frame: DataFrame, keep: &VarSet) -> Result<DataFrame, Error> {
        let (all, pairs) = Solutions::of(run, &self.union, &frame)?.pairs(run, &self.union, &[])?;
        paired(run, &frame, &all, &pairs, &self.union.outs, keep)
    }

    fn joins(&self) -> (Vec<VarId>, Vec<VarId>) {
        (self.union.bound.clone(), self.union.outs.clone())
    }
}

/// The solutions of the branches of a step for one batch.
pub(super) struct Solutions {
    pub all: DataFrame,
    /// the seed of each row of the batch; `None` if each row is its own seed
    pub of_row: Option<Vec<u32>>,
    seed_count: usize,
}

impl Solutions {
    /// Runs the branches of `union` for the rows of `frame`.
    pub(super) fn of(
        run: Execution<'_, '_>,
        union: &UnionStep,
        frame: &DataFrame,
    ) -> Result<Solutions, Error> {
        let mut keys = CorrelationKeys::new(&union.bound, union.seed);
        let (of_row, seeds) = if keys.ascending(frame).is_some() || is_cheaper_than_hashing(union) {
            (None, Some(keys.each_row(run, frame)))
        } else {
            keys.number(run, frame).map(|(of_row, seeds)| (Some(of_row), seeds))?
        };
        let mut seeds = seeds.unwrap_or_else(|| DataFrame::empty(frame.cols.len()));
        let seed_count = seeds.rows;
        let outs = union.outs.iter().copied().chain([union.seed]).collect();
        let mut all = DataFrame::empty(frame.cols.len());
        for (at, branch) in union.branches.iter().enumerate() {
            let is_last = at + 1 == union.branches.len();
            let seeds =
                if is_last { std::mem::replace(&mut seeds, DataFrame::empty(0)) } else { seeds.clone() };
            let mut found = collect(run, branch, seeds)?;
            if found.rows > 0 {
                spread_outs(&mut found, &outs);
                all.append(found);
            }
        }
        Ok(Solutions { all, of_row, seed_count })
    }

    /// The distinct solutions, and their pairs with the rows of the batch. A row that has none is paired with `unmatched`
    /// instead.
    pub(super) fn pairs(
        self,
        run: Execution<'_, '_>,
        union: &UnionStep,
        unmatched: &[u32],
    ) -> Result<(DataFrame, RowPairs), Error> {
        let Solutions { mut all, of_row, seed_count } = self;
        let of_row = of_row.unwrap_or_else(|| (0..seed_count as u32).collect());
        if let Some(only) = only_rows(seeds_of(&all, union.seed)?, all.rows, seed_count) {
            let left =
                selected(of_row.iter().map(|seed| only[*seed as usize] != NONE || !unmatched.is_empty()));
            let right = left.iter().map(|row| only[of_row[*row as usize] as usize]).collect();
            return Ok((all, RowPairs { left, right, ..RowPairs::default() }));
        }
        if !union.is_distinct {
            let vars = [&[union.seed], &union.outs[..]].concat();
            let rows =
                paced::unseen(run.budget, &mut KeyTable::new(vars.len()), &all.all_bound(&vars)?, &all)?;
            all = paced::gather(run.budget, &all, &rows, &vars.into_iter().collect())?;
        }
        run.budget.check_bytes(all.bytes())?;
        let seeds = seeds_of(&all, union.seed)?;
        let ids: Vec<u32> = (0..all.rows).map(|row| seeds.get(row) as u32).collect();
        let groups = RowGroups::new(&ids, seed_count, &run.budget.pace())?;
        let mut pairs = RowPairs::default();
        for (row, seed) in of_row.iter().enumerate() {
            let matches = groups.of(*seed);
            pairs.add(run.budget, row as u32, if matches.is_empty() { unmatched } else { matches })?;
        }
        Ok((all, pairs))
    }
}

/// True if `union` only does arithmetic on the values of a row, so that repeating it is faster than finding equal rows.
fn is_cheaper_than_hashing(union: &UnionStep) -> bool {
    let [branch] = union.branches.as_slice() else { return false };
    !union.bound.is_empty()
        && branch.steps.iter().all(|step| match &step.kind {
            StepKind::Filter(call) => call.function.is_cheap() && !call.function.reads(),
            StepKind::Bind(bind) => matches!(bind.call.function, Function::Arithmetic(_)),
            _ => false,
        })
}

/// The row of each of `count` seeds or [`NONE`], if no seed has several. There are then no duplicates to remove.
fn only_rows(seeds: IntegerColumn<'_>, rows: usize, count: usize) -> Option<Vec<u32>> {
    let mut only = vec![NONE; count];
    let is_first = |row: usize| std::mem::replace(&mut only[seeds.get(row) as usize], row as u32) == NONE;
    (0..rows).all(is_first).then_some(only)
}

/// Materializes the constant columns in `outs`, since another branch may have other values, and drops all others.
fn spread_outs(frame: &mut DataFrame, outs: &VarSet) {
    let rows = frame.rows;
    for (i, col) in frame.cols.iter_mut().enumerate() {
        if outs.has(VarId(i as u32)) {
            if matches!(col, FrameColumn::Const(_)) {
                *col = FrameColumn::Data(crate::batches::frame::materialize(col, rows));
            }
        } else {
            *col = FrameColumn::Absent;
        }
    }
}
