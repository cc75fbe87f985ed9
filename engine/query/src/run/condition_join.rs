//! Joins rows with another pipeline by computed keys and by ranges, in O((n + m) log m) plus the size of the output.
//!
//! The other pipeline runs once, and its rows get an [`index`]. That finds *candidates*, which may include rows that a
//! condition rejects, because later steps apply the conditions. Values are compared by their [`codes`], and ranges are
//! searched in [`intervals`].

mod codes;
mod index;
mod intervals;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use annals_db::CompactSort;
use annals_edn::Error;
use rustc_hash::FxHashMap;

use crate::batches::frame::{DataFrame, SOUND};
use crate::batches::key_table::KeyTable;
use crate::plan::steps::ConditionStep;
use crate::run::context::Execution;
use crate::run::join::paired;
use crate::run::paced::{self, GatheredRows, RowPairs};
use crate::run::pipeline::{BatchOperator, RunningPipeline};
use crate::run::shared_tables::BuiltOnce;
use crate::values::variable::{VarId, VarSet};
use index::ConditionIndex;

/// Up to this many rows are paired with all others, which is faster than building the index.
const MAX_UNINDEXED_PROBES: usize = 2;
/// Once a batch has this many candidates, its remaining rows are left for the next call.
const MAX_CANDIDATES: usize = 1 << 17;
/// The memory per row for its group, its codes and its position.
const INDEX_ROW_BYTES: usize = 64;

/// The operator of a [`ConditionStep`].
pub(crate) struct ConditionJoin {
    /// the step number, under which the run caches the build side
    id: usize,
    step: Arc<ConditionStep>,
    /// the rows of the last batch that it did not reach
    rest: Option<DataFrame>,
}

/// What the threads of a run share. Each part has its own lock, because the build side can contain other joins.
#[derive(Default)]
pub(crate) struct SharedBuildSide {
    /// `None` if they do not fit in memory
    rows: BuiltOnce<BuildRows, ()>,
    index: BuiltOnce<ConditionIndex, ()>,
    /// the number of rows that have been joined
    probes: AtomicUsize,
}

/// Rows of the build side. A mark is valid only in the context that made it, so they keep their errors themselves.
struct BuildRows {
    frame: DataFrame,
    marks: Vec<u32>,
    /// by mark: the number of the call, and its error
    failures: FxHashMap<u32, (u32, Error)>,
}

impl ConditionJoin {
    /// Creates the operator for step `id`.
    pub(crate) fn new(id: usize, step: Arc<ConditionStep>) -> ConditionJoin {
        ConditionJoin { id, step, rest: None }
    }

    fn start<'a>(&self, run: Execution<'_, 'a>) -> RunningPipeline<'a> {
        RunningPipeline::new(&self.step.join.build, run.context.constants.clone(), None).patient()
    }

    /// The next rows of `build` that take about `max_bytes` with their index, and whether they are the last.
    fn read<'a>(
        &self,
        run: Execution<'_, 'a>,
        build: &mut RunningPipeline<'a>,
        max_bytes: usize,
    ) -> Result<(BuildRows, bool), Error> {
        let mut all = GatheredRows::default();
        let is_last = loop {
            let Some(frame) = build.next(run)? else { break true };
            all.add(run.budget, frame)?;
            let bytes = all.most_bytes() + all.rows() * INDEX_ROW_BYTES;
            if bytes > max_bytes {
                break false;
            }
            run.budget.check_bytes(bytes)?;
        };
        let width = run.context.constants.cols.len();
        let mut frame = all.whole(run.budget)?.unwrap_or_else(|| DataFrame::empty(width));
        if self.step.is_test && frame.rows > 0 {
            let cols = frame.all_bound(self.step.join.keys.iter().chain(&self.step.join.outs))?;
            let distinct = paced::unseen(run.budget, &mut KeyTable::new(cols.len()), &cols, &frame)?;
            frame = frame.gather_all(&distinct);
        }
        Ok((BuildRows::new(run, frame), is_last))
    }

    /// The candidates of the leading rows of `frame`, and the number of those rows.
    fn candidates(
        &self,
        run: Execution<'_, '_>,
        (shared, rows): (&SharedBuildSide, &BuildRows),
        frame: &DataFrame,
    ) -> Result<(RowPairs, usize), Error> {
        let probes = shared.probes.fetch_add(frame.rows, Ordering::Relaxed) + frame.rows;
        if probes <= MAX_UNINDEXED_PROBES && self.step.join.keys.is_empty() {
            let mut pairs = RowPairs::default();
            for row in 0..frame.rows as u32 {
                pairs.add_range(run.budget, row, 0, rows.frame.rows as u32)?;
            }
            return Ok((pairs, frame.rows));
        }
        let index = shared.index.get((), || self.index(run, rows).map(Some))?;
        index.expect("an index is always built").candidates(
            run.budget,
            &self.step,
            &rows.frame,
            frame,
            MAX_CANDIDATES,
        )
    }

    fn index(&self, run: Execution<'_, '_>, rows: &BuildRows) -> Result<ConditionIndex, Error> {
        ConditionIndex::new(run.budget, &self.step, &rows.frame, !rows.failures.is_empty())
    }

    /// Joins `frame` with a build side that does not fit in memory, by reading that in parts.
    fn join_in_parts(
        &self,
        run: Execution<'_, '_>,
        frame: &DataFrame,
        keep: &VarSet,
    ) -> Result<DataFrame, Error> {
        run.context.rescans.update(|rescans| rescans + 1);
        let mut build = self.start(run);
        let mut all = GatheredRows::default();
        let mut sources = Vec::new();
        let mut is_complete = false;
        while !is_complete {
            let (rows, is_last) = self.read(run, &mut build, run.budget.share())?;
            is_complete = is_last;
            if rows.frame.rows > 0 {
                let (pairs, _) = self.index(run, &rows)?.candidates(
                    run.budget,
                    &self.step,
                    &rows.frame,
                    frame,
                    usize::MAX,
                )?;
                all.add(run.budget, rows.paired(run, frame, &pairs, &self.step.join.outs, keep)?)?;
                sources.extend(pairs.left);
            }
        }
        let Some(all) = all.whole(run.budget)? else { return Ok(DataFrame::empty(frame.cols.len())) };
        let mut order = Vec::from_iter(0..all.rows as u32);
        order.compact().sort_by_key(|row| sources[*row as usize]);
        paced::gather(run.budget, &all, &order, keep)
    }
}

impl BatchOperator for ConditionJoin {
    fn apply(&mut self, run: Execution<'_, '_>, frame: DataFrame, keep: &VarSet) -> Result<DataFrame, Error> {
        let shared = run.context.tables().conditions.get(self.id, || Ok(Some(SharedBuildSide::default())))?;
        let shared = shared.expect("it is always created");
        let whole = || {
            let (rows, is_last) = self.read(run, &mut self.start(run), 2 * run.budget.share())?;
            Ok(is_last.then_some(rows))
        };
        let Some(rows) = shared.rows.get((), whole)? else { return self.join_in_parts(run, &frame, keep) };
        if rows.frame.rows == 0 || frame.rows == 0 {
            return Ok(DataFrame::empty(frame.cols.len()));
        }
        let (pairs, probed) = self.candidates(run, (&shared, &rows), &frame)?;
        self.rest = (probed < frame.rows).then(|| frame.slice(probed..frame.rows));
        rows.paired(run, &frame, &pairs, &self.step.join.outs, keep)
    }

    fn joins(&self) -> (Vec<VarId>, Vec<VarId>) {
        // A row whose compared value has failed does not bypass the join, because a later clause may reject all its pairs.
        (self.step.join.keys.clone(), self.step.join.outs.clone())
    }

    fn take_rest(&mut self) -> Option<DataFrame> {
        self.rest.take()
    }
}

impl BuildRows {
    fn new(run: Execution<'_, '_>, mut frame: DataFrame) -> BuildRows {
        let marks = std::mem::take(&mut frame.marks);
        let mut failures = FxHashMap::default();
        for mark in marks.iter().filter(|mark| **mark != SOUND) {
            failures.entry(*mark).or_insert_with(|| run.context.errors.borrow().failure(*mark));
        }
        BuildRows { frame, marks, failures }
    }

    /// Materializes `pairs` of a row of `frame` and one of these.
    fn paired(
        &self,
        run: Execution<'_, '_>,
        frame: &DataFrame,
        pairs: &RowPairs,
        outs: &[VarId],
        keep: &VarSet,
    ) -> Result<DataFrame, Error> {
        let mut joined = paired(run, frame, &self.frame, pairs, outs, keep)?;
        if self.failures.is_empty() {
            return Ok(joined);
        }
        let mut own_marks = FxHashMap::default();
        for (row, other) in pairs.right.iter().enumerate() {
            let mark = self.marks[*other as usize];
            if let Some((call, error)) = self.failures.get(&mark) {
                joined.mark(
                    row,
                    *own_marks.entry(mark).or_insert_with(|| run.context.fail(*call, error.clone())),
                );
            }
        }
        Ok(joined)
    }
}
