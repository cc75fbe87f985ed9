//! Executes a pipeline. Batches are pulled from its scan and pushed through the other steps, one at a time.
//!
//! A pipeline has at most one step, its [`scan`], that produces several batches from one. Every other step maps one batch
//! to one batch, or holds rows back until its input ends. Execution is therefore a loop without recursion, regardless of
//! the length of the plan.

mod cold;
mod composite;
mod scan;

use std::sync::Arc;

use annals_db::Range;
use annals_db::{fetches_started, in_series};
use annals_edn::{Code, Error};
use smallvec::SmallVec;

use crate::batches::frame::{DataFrame, FrameColumn};
use crate::functions::Function;
use crate::plan::steps::{Pipeline, Step, StepKind};
use crate::run::budget::{Budget, STEP};
use crate::run::closure::ClosureJoin;
use crate::run::condition_join::ConditionJoin;
use crate::run::context::Execution;
use crate::run::exists::extremum::ExtremumJoin;
use crate::run::exists::{AntiJoin, SemiJoin};
use crate::run::fixpoint::FixpointJoin;
use crate::run::intersection::IntersectJoin;
use crate::run::join::{HashJoin, InputJoin, TableJoin};
use crate::run::left_join::LeftJoin;
use crate::run::lookup::LookupJoin;
use crate::run::paced::GatheredRows;
use crate::run::range_join::RangeJoin;
use crate::run::reorder::{FirstRows, SortByEntity};
use crate::run::row_steps::{BindResults, DistinctRows, FilterRows, UnifyVariables};
use crate::run::union::UnionJoin;
use crate::run::window::WindowRows;
use crate::values::datum::{Datum, DatumColumn};
use crate::values::variable::{VarId, VarSet};
use cold::{ColdRun, Usage};
use scan::PipelineScan;
pub(crate) use scan::{positions, split};

/// An operator that maps one batch to one batch.
pub(crate) trait BatchOperator: Send {
    /// Transforms `frame`, preserving its order and retaining the variables in `keep`.
    fn apply(&mut self, run: Execution<'_, '_>, frame: DataFrame, keep: &VarSet) -> Result<DataFrame, Error>;

    /// The join variables and the variables that it binds. Rows with a failed join value bypass the operator.
    fn joins(&self) -> (Vec<VarId>, Vec<VarId>) {
        (Vec::new(), Vec::new())
    }

    /// Announces that the consumer will not stop before the input ends.
    fn expect_all_rows(&mut self) {}

    /// The batch size that it prefers from now on; zero if it has no preference.
    fn wanted_rows(&self) -> usize {
        0
    }

    /// False if a larger batch would save it no fetches, or could need far more memory than its output.
    fn allows_large_batches(&self) -> bool {
        true
    }

    /// The input rows that the last call of `apply` left unprocessed, because its output was large enough.
    fn take_rest(&mut self) -> Option<DataFrame> {
        None
    }

    /// True if it holds back rows of earlier batches.
    fn holds_rows(&self) -> bool {
        false
    }

    /// Returns some of the rows that it holds back. Called once its input has ended.
    fn release(&mut self, _: Execution<'_, '_>, _keep: &VarSet) -> Result<DataFrame, Error> {
        Ok(DataFrame::empty(0))
    }

    /// True if it has dropped rows that belong to the result, because they come after a page.
    fn has_dropped_rows(&self) -> bool {
        false
    }
}

/// The execution state of a pipeline.
pub(crate) struct RunningPipeline<'a> {
    seeds: Option<DataFrame>,
    before: Vec<(Arc<Step>, Box<dyn BatchOperator>)>,
    scan: Option<PipelineScan<'a>>,
    after: Vec<(Arc<Step>, Box<dyn BatchOperator>)>,
    /// a stack of rows that must still pass through the steps from a given index
    pending: Vec<PendingRows>,
    /// rows buffered before the steps that want large batches, sorted by step index
    waiting: SmallVec<WaitingRows, 1>,
    start: Option<Datum>,
    /// the number of seed rows
    seeded: usize,
    /// the caller consumes all rows before using any
    is_patient: bool,
    /// the caller does not stop before the end
    is_complete: bool,
    /// set once it has fetched a segment
    cold: Option<Box<ColdRun>>,
}

/// Rows buffered before a step that works best on large batches.
struct WaitingRows {
    step: usize,
    held: GatheredRows,
    /// the row count at which the buffer is flushed
    enough: usize,
}

/// A frame that is too large for one step and is processed in pieces.
struct PendingRows {
    step: usize,
    frame: DataFrame,
    from: usize,
}

/// The maximum number of input rows per step invocation.
const PIECE: usize = 1 << 15;
/// The target maximum output of a step per piece, which bounds the work between cancellation checks.
const MADE: u64 = 1 << 17;
/// The piece size for a step with a high estimated fan-out, until its actual fan-out is known.
const FIRST_PIECE: usize = 64;
/// The maximum batch size for a nested query. If the result is streamed, the first rows pass immediately and the batch
/// size then grows geometrically.
const TOGETHER: usize = 1 << 17;
const GROWTH: usize = 4;
/// The estimated fan-out above which a step starts with small pieces.
const MULTIPLIES: f64 = 8.0;

impl<'a> RunningPipeline<'a> {
    /// Starts a pipeline from `seeds`. With `start`, rows whose leading value is before it may be skipped.
    pub(crate) fn new(pipeline: &Pipeline, seeds: DataFrame, start: Option<Datum>) -> RunningPipeline<'a> {
        let scan = pipeline.steps.iter().enumerate().find_map(|(at, step)| match &step.kind {
            StepKind::Scan(scan) => Some((at, step, scan)),
            _ => None,
        });
        // Without a scan, the seeds take its place as the source of rows, and there may be many.
        let (before, after) = scan.map_or((0, 0), |(at, ..)| (at, at + 1));
        let operators =
            |steps: &[Arc<Step>]| steps.iter().map(|step| (step.clone(), operator(step))).collect();
        let is_patient = |(at, step): (usize, &Arc<Step>)| is_nested(step).then_some(at);
        let patient = pipeline.steps[after..].iter().enumerate().filter_map(is_patient);
        let waiting = patient.map(|step| WaitingRows { step, held: GatheredRows::default(), enough: 1 });
        RunningPipeline {
            waiting: waiting.collect(),
            seeded: seeds.rows,
            seeds: Some(seeds),
            before: operators(&pipeline.steps[..before]),
            scan: scan.map(|(_, step, scan)| PipelineScan::new(step, scan)),
            after: operators(&pipeline.steps[after..]),
            pending: Vec::new(),
            start,
            is_patient: false,
            is_complete: false,
            cold: None,
        }
    }

    /// Uses full batches from the start, for a caller that consumes all rows before using any.
    pub(crate) fn patient(mut self) -> RunningPipeline<'a> {
        self.waiting.iter_mut().for_each(|waiting| waiting.enough = TOGETHER);
        self.after.iter_mut().for_each(|(_, operator)| operator.expect_all_rows());
        self.is_patient = true;
        self.expect_to_finish();
        self
    }

    /// Announces that the caller does not stop before the end, so that segments can be fetched far ahead.
    pub(crate) fn expect_to_finish(&mut self) {
        self.is_complete = true;
        self.scan.iter_mut().for_each(|scan| scan.is_complete = true);
    }

    /// Restarts a finished pipeline with other seeds, or on another part of its scan. Steps keep their cached state.
    pub(crate) fn again(&mut self, seeds: DataFrame, part: Option<Range>) {
        self.seeds = Some(seeds);
        if let Some(scan) = &mut self.scan {
            scan.part = part.map(Box::new);
        }
    }

    /// The next non-empty batch; `None` at the end.
    ///
    /// # Errors
    /// Source and budget errors, and `CANCELLED`.
    pub(crate) fn next(&mut self, run: Execution<'_, 'a>) -> Result<Option<DataFrame>, Error> {
        let started = fetches_started();
        loop {
            let (mut at, mut frame, mut last) = match self.piece(run)? {
                Some((at, frame)) => (at, frame, false),
                None => match self.flush(run)? {
                    Some(flushed) => flushed,
                    None => return Ok(None),
                },
            };
            while at < self.after.len() && (frame.rows > 0 || last) {
                if self.cold.is_some() || fetches_started() != started {
                    self.prepare_cold_step(run, at);
                }
                let buffer = self.waiting.iter().position(|waiting| waiting.step == at);
                // An earlier step of a cold run may have produced far more rows than this one wants.
                let enough = buffer.map_or(0, |buffer| self.waiting[buffer].enough);
                let is_resized = self.cold.as_ref().is_some_and(|cold| cold.may_buffer);
                if (buffer.is_none() || is_resized) && frame.rows > self.most(run, at).max(enough) {
                    self.pending.push(PendingRows { step: at, frame, from: 0 });
                    frame = DataFrame::empty(0);
                    break;
                }
                if let Some(buffer) = buffer {
                    frame = self.waiting[buffer].with(run.budget, frame, std::mem::take(&mut last))?;
                    if frame.rows == 0 {
                        break;
                    }
                }
                frame = self.apply(run, at, frame)?;
                at += 1;
            }
            if frame.rows > 0 {
                return Ok(Some(frame));
            }
        }
    }

    /// Applies step `at`, and chooses the size of its next batch.
    fn apply(&mut self, run: Execution<'_, 'a>, at: usize, frame: DataFrame) -> Result<DataFrame, Error> {
        let (before, series) = (Usage::now(run), self.cold.as_ref().map_or(0, |cold| cold.fetches));
        if self.cold.is_some() {
            in_series(series, || self.fetch_lookups(run, at, &frame));
        }
        let (step, operator) = &mut self.after[at];
        let (rescans, wanted, taken) = (run.context.rescans.get(), operator.wanted_rows(), frame.rows);
        let frame = in_series(series, || pass(run, step, operator.as_mut(), frame))?;
        self.pending.extend(operator.take_rest().map(|frame| PendingRows { step: at, frame, from: 0 }));
        let wants = operator.wanted_rows();
        let wants = if self.is_patient { wants } else { wants.min(taken * GROWTH) };
        // A step that rescans does so for every batch, however small, so its input is buffered from now on.
        let has_rescanned = run.context.rescans.get() > rescans;
        if let Some(rows) = self.cold_batch_rows(run, at, before, (taken, &frame)) {
            self.buffer(at, rows.max(wants).max(if has_rescanned { TOGETHER } else { 0 }));
        } else if wanted > 0 || wants > 0 {
            self.buffer(at, wants);
        }
        if has_rescanned && self.waiting.iter().all(|waiting| waiting.step != at) {
            self.buffer(at, TOGETHER);
        }
        Ok(frame)
    }

    /// Collects the next input of step `at`, whose buffer is empty, into a batch of `rows` rows.
    fn buffer(&mut self, at: usize, rows: usize) {
        self.waiting.retain(|waiting| waiting.step != at);
        if rows > 0 {
            let place = self.waiting.partition_point(|waiting| waiting.step < at);
            self.waiting.insert(place, WaitingRows { step: at, held: GatheredRows::default(), enough: rows });
        }
    }

    /// True if the pipeline has ended without producing all rows. Only a page plan does that.
    pub(crate) fn has_dropped_rows(&self) -> bool {
        self.scan.as_ref().is_some_and(PipelineScan::is_abandoned)
            || self.after.iter().any(|(_, operator)| operator.has_dropped_rows())
    }

    /// Once the input has ended: the first rows that are held back, the index of the step at which they resume, and
    /// whether they are in that step's buffer.
    fn flush(&mut self, run: Execution<'_, 'a>) -> Result<Option<(usize, DataFrame, bool)>, Error> {
        let buffered =
            self.waiting.iter().find(|waiting| !waiting.held.is_empty()).map(|waiting| waiting.step);
        let earlier = &self.after[..buffered.unwrap_or(self.after.len())];
        let Some(at) = earlier.iter().position(|(_, operator)| operator.holds_rows()) else {
            return Ok(buffered.map(|at| (at, DataFrame::empty(0), true)));
        };
        let (step, operator) = &mut self.after[at];
        let released = run.budget.measure(step.id, || operator.release(run, &step.keep));
        let frame = released.map_err(|error| blame(error, Some(step.id)))?;
        run.budget.count(step.id, 0, frame.rows)?;
        Ok(Some((at + 1, frame, false)))
    }

    /// The next rows, and the index of the step at which they resume.
    fn piece(&mut self, run: Execution<'_, 'a>) -> Result<Option<(usize, DataFrame)>, Error> {
        let Some(PendingRows { step, frame, from }) = self.pending.pop() else {
            let scan = self.scan.as_ref().map(|scan| scan.step.id);
            let pulled = run.budget.check().and_then(|()| self.pull(run));
            return Ok(pulled.map_err(|error| blame(error, scan))?.map(|frame| (0, frame)));
        };
        let to = frame.rows.min(from + self.most(run, step));
        let piece = frame.slice(from..to);
        if to < frame.rows {
            self.pending.push(PendingRows { step, frame, from: to });
        }
        Ok(Some((step, piece)))
    }

    /// The number of input rows per invocation of step `at`: fewer if it has a high fan-out.
    fn most(&self, run: Execution<'_, '_>, at: usize) -> usize {
        let (step, before) = (&self.after[at].0, self.estimated_input(at));
        match run.budget.counters.borrow().steps.get(step.id) {
            Some(&(taken, made)) if taken > 0 => {
                let fit = MADE.saturating_mul(taken) / made.max(1);
                usize::try_from(fit).unwrap_or(usize::MAX).clamp(1, PIECE)
            }
            _ if step.rows > before.max(1.0) * MULTIPLIES => FIRST_PIECE,
            _ => PIECE,
        }
    }

    /// The estimated number of rows that reach step `at`.
    fn estimated_input(&self, at: usize) -> f64 {
        match at.checked_sub(1) {
            Some(before) => self.after[before].0.rows,
            None => self.scan.as_ref().map_or(self.seeded as f64, |scan| scan.step.rows),
        }
    }

    fn pull(&mut self, run: Execution<'_, 'a>) -> Result<Option<DataFrame>, Error> {
        if let Some(mut frame) = self.seeds.take() {
            for (step, operator) in &mut self.before {
                if frame.rows > 0 {
                    frame = pass(run, step, operator.as_mut(), frame)?;
                }
            }
            let Some(scan) = &mut self.scan else { return Ok(Some(frame)) };
            if frame.rows == 0 {
                return Ok(None);
            }
            let start = self.start.take();
            return run.budget.measure(scan.step.id, || scan.begin(run, frame, start));
        }
        let Some(scan) = &mut self.scan else { return Ok(None) };
        run.budget.measure(scan.step.id, || scan.next(run.budget))
    }
}

impl WaitingRows {
    /// Buffers `frame`. Returns the buffered rows if there are enough or this is the `last` call, and none otherwise.
    fn with(&mut self, budget: &Budget<'_>, frame: DataFrame, last: bool) -> Result<DataFrame, Error> {
        if frame.rows > 0 {
            self.held.add(budget, frame)?;
        }
        if self.held.rows() < self.enough && !last && budget.may_keep(self.held.most_bytes()) {
            return Ok(DataFrame::empty(0));
        }
        self.enough = self.enough.max(self.held.rows()).saturating_mul(GROWTH).min(TOGETHER);
        Ok(std::mem::take(&mut self.held).whole(budget)?.unwrap_or_else(|| DataFrame::empty(0)))
    }
}

/// True for a step that runs a nested query.
pub(crate) fn is_nested(step: &Step) -> bool {
    match &step.kind {
        StepKind::Bind(bind) => bind.call.function == Function::Query,
        StepKind::Filter(call) => call.function == Function::Query,
        _ => false,
    }
}

/// Runs a pipeline to its end.
///
/// # Errors
/// As [`RunningPipeline::next`].
pub(crate) fn collect<'a>(
    run: Execution<'_, 'a>,
    pipeline: &Pipeline,
    seeds: DataFrame,
) -> Result<DataFrame, Error> {
    let width = seeds.cols.len();
    let mut pipe = RunningPipeline::new(pipeline, seeds, None).patient();
    let mut all = GatheredRows::default();
    while let Some(frame) = pipe.next(run)? {
        all.add(run.budget, frame)?;
    }
    Ok(all.whole(run.budget)?.unwrap_or_else(|| DataFrame::empty(width)))
}

/// Adds the running step to a budget or cancellation error. For nested steps, the innermost one is reported.
fn blame(error: Error, step: Option<usize>) -> Error {
    let stopped =
        [Code::Cancelled, Code::DeadlineExceeded, Code::RowsBudgetExceeded, Code::MemoryBudgetExceeded];
    match step {
        Some(step) if stopped.contains(&error.code()) && error.detail(STEP).is_none() => {
            error.with(STEP, step)
        }
        _ => error,
    }
}

/// Applies one step.
fn pass(
    run: Execution<'_, '_>,
    step: &Step,
    operator: &mut dyn BatchOperator,
    frame: DataFrame,
) -> Result<DataFrame, Error> {
    run.budget.observe(&frame);
    run.budget
        .check()
        .and_then(|()| run.budget.measure(step.id, || pass_around(run, step, operator, frame)))
        .map_err(|error| blame(error, Some(step.id)))
}

/// Applies one step. Rows with a failed join value bypass it.
fn pass_around(
    run: Execution<'_, '_>,
    step: &Step,
    operator: &mut dyn BatchOperator,
    frame: DataFrame,
) -> Result<DataFrame, Error> {
    let taken = frame.rows;
    let (keys, outs) = if frame.marks.is_empty() { Default::default() } else { operator.joins() };
    let unsound = |row: &u32| keys.iter().any(|var| frame.col(*var).failed(*row as usize));
    let bad: Vec<u32> =
        if keys.is_empty() { Vec::new() } else { (0..frame.rows as u32).filter(unsound).collect() };
    let result = if bad.is_empty() {
        operator.apply(run, frame, &step.keep)?
    } else {
        let good: Vec<u32> = (0..frame.rows as u32).filter(|row| bad.binary_search(row).is_err()).collect();
        let mut around = frame.gather(&bad, &step.keep);
        let is_free = |var: &&VarId| matches!(frame.col(**var), FrameColumn::Absent);
        for var in outs.iter().filter(|var| step.keep.has(**var)).filter(is_free) {
            around.set(*var, FrameColumn::Data(DatumColumn::Any(vec![Datum::Failed; bad.len()])));
        }
        let mut result = operator.apply(run, frame.gather_all(&good), &step.keep)?;
        result.append(around);
        result
    };
    run.budget.count(step.id, taken, result.rows)?;
    Ok(result)
}

/// Creates the operator for `step`. This is the only place where execution dispatches on the kind of a step.
fn operator(step: &Step) -> Box<dyn BatchOperator> {
    match &step.kind {
        StepKind::Scan(_) => Box::new(MisplacedScan),
        StepKind::Lookup(lookup) => Box::new(LookupJoin::new(step.id, lookup.clone())),
        StepKind::Intersect(edges) => Box::new(IntersectJoin::new(edges.clone())),
        StepKind::Range(range) => Box::new(RangeJoin::new(range.clone())),
        StepKind::Rows(input) => Box::new(InputJoin::new(input.clone())),
        StepKind::Hash(hash) => Box::new(HashJoin::new(step.id, hash.clone())),
        StepKind::Conditions(join) => Box::new(ConditionJoin::new(step.id, join.clone())),
        StepKind::Table(read) => Box::new(TableJoin::new(read.clone())),
        StepKind::Same(x, y) => Box::new(UnifyVariables::new(*x, *y)),
        StepKind::Filter(call) => Box::new(FilterRows::new(call.clone())),
        StepKind::Bind(bind) => Box::new(BindResults::new(step.id, bind.clone())),
        StepKind::Distinct { vars, by_scale } => Box::new(DistinctRows::new(vars.clone(), *by_scale)),
        StepKind::Sort(key) => Box::new(SortByEntity::new(*key)),
        StepKind::Order(page) => Box::new(FirstRows::new(*page)),
        StepKind::Not(not) => Box::new(AntiJoin::new(not.clone())),
        StepKind::Extremum(extremum) => Box::new(ExtremumJoin::new(step.id, extremum.clone())),
        StepKind::Exists(exists) => Box::new(SemiJoin::new(exists.clone())),
        StepKind::Union(union) => Box::new(UnionJoin::new(union.clone())),
        StepKind::Optional(body, nil_keys) => Box::new(LeftJoin::new(body.clone(), nil_keys.clone())),
        StepKind::Window(window) => Box::new(WindowRows::new(window.clone())),
        StepKind::Closure(closure) => Box::new(ClosureJoin::new(step.id, closure.clone())),
        StepKind::Fixpoint(fix) => Box::new(FixpointJoin::new(fix.clone())),
    }
}

/// Reports a second scan in one pipeline, which no valid plan has.
struct MisplacedScan;

impl BatchOperator for MisplacedScan {
    fn apply(&mut self, _: Execution<'_, '_>, _: DataFrame, _: &VarSet) -> Result<DataFrame, Error> {
        Err(Error::new(Code::Internal, "a pipeline has more than one scan"))
    }
}
