//! The result of a query: batches of rows in canonical order, computed on demand.
//!
//! If the plan produces the result order, rows are streamed before it has found them all. Rows with the same lead value
//! are sorted and deduplicated together, unless each lead value has only one row. Otherwise the [`whole`] result is
//! materialized. Offset and limit are applied last. A page plan that finds too few rows gives way to its [`fallback`].

pub(crate) mod complete;
mod fallback;
mod whole;

use std::cell::RefCell;
use std::sync::Arc;

use annals_edn::counted;
use annals_edn::{Code, Edn, Error};

use crate::batches::frame::{DataFrame, FrameColumn};
use crate::batches::pace::BULK;
use crate::batches::sort::{self, SortKey};
use crate::explain::{self, Explain, Explanation, FailedStep, Inner};
use crate::plan::logical::{Call, CallArg, LogicalPlan};
use crate::plan::steps::Plan;
use crate::result::builder::{OrderedRows, ResultBuilder, SortedRows, pick};
use crate::result::early_distinct::EarlyDistinct;
use crate::result::group;
use crate::result::on_disk::external_sort::MergedRuns;
use crate::result::shape::{Mode, ResultShape, ShapedPlan};
use crate::run::budget::{Budget, Counters, QueryCtx, STEP};
use crate::run::context::{BoundArguments, Execution, RunContext};
use crate::run::meter::{Meter, RunMeasurements};
use crate::run::nested::{NestedQueries, NestedRun};
use crate::run::pipeline::RunningPipeline;
use crate::run::resources::Resources;
use crate::syntax::check::CheckedQuery;
use crate::values::argument::Argument;
use crate::values::datum::{Datum, DatumColumn};
use crate::values::variable::VarId;

/// The number of rows per batch returned from a sorted result.
const CHUNK: usize = 4096;

/// A batch of result rows, with one column per `:find` element. The column of a pull expression contains the entity.
#[derive(Clone, Debug, Default)]
pub struct RowBatch {
    /// The number of rows.
    pub rows: usize,
    /// One column per `:find` element.
    pub columns: Vec<DatumColumn>,
}

impl RowBatch {
    /// The first `most` rows.
    pub(crate) fn first(self, most: u64) -> RowBatch {
        if self.rows as u64 <= most {
            return self;
        }
        let picked: Vec<u32> = (0..most as u32).collect();
        let columns = self.columns.iter().map(|column| column.gather(&picked)).collect();
        RowBatch { rows: picked.len(), columns }
    }
}

/// A position in a result. The same query with the same arguments can resume from it on any host.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Position {
    /// The number of rows returned so far.
    pub rows: u64,
    /// The value of the first sort column in the last row returned, if a scan can start from it.
    pub lead: Option<Datum>,
    /// The number of rows so far with this lead value, including those skipped by the offset.
    pub with_lead: u64,
}

/// The result stream of a running query.
pub struct Rows<'a> {
    checked: Arc<CheckedQuery>,
    logic: Arc<LogicalPlan>,
    plan: Arc<Plan>,
    /// `plan`, or the fallback that has taken over
    running: Arc<Plan>,
    budget: Budget<'a>,
    context: RunContext<'a>,
    /// set if the result is streamed
    pipe: Option<RunningPipeline<'a>>,
    /// the spilled rows that follow those sorted in memory
    on_disk: Option<Box<MergedRuns>>,
    shape: Arc<ResultShape>,
    /// the seed for random aggregates
    seed: u64,
    repeats: EarlyDistinct,
    state: ResultState,
    /// rows still to be skipped
    skip: u64,
    /// rows still to be returned
    left: u64,
    /// the lead value at which the scan resumes
    start: Option<Datum>,
    position: Position,
    /// a column of the basis that batches have after those of the result
    extra_column: Option<usize>,
}

/// The inputs for creating a result stream.
pub(crate) struct RowsStart<'s, 'a> {
    pub checked: &'s Arc<CheckedQuery>,
    pub logic: &'s Arc<LogicalPlan>,
    pub plan: ShapedPlan,
    pub bound: BoundArguments<'a>,
    /// the original arguments
    pub args: &'s [Argument],
    pub ctx: QueryCtx<'a>,
    pub nested: Box<dyn NestedQueries + 'a>,
    pub resources: Option<Arc<Resources>>,
    /// the position to resume from
    pub position: Option<&'s Position>,
}

enum ResultState {
    /// still reading; holds back the rows whose lead value may continue in the next batch
    Pulling(DataFrame),
    /// sorted, and returned up to this index
    Sorted(SortedRows, usize),
    Done,
}

impl<'a> Rows<'a> {
    pub(crate) fn new(from: RowsStart<'_, 'a>) -> Rows<'a> {
        let RowsStart { checked, logic, plan, mut bound, args, ctx, nested, resources, position } = from;
        let ShapedPlan { plan, shape } = plan;
        let query = &checked.query;
        let random = shape.aggregates && shape.elements.iter().any(group::is_random);
        let seed = if random { group::seed(checked, args) } else { 0 };
        let position = position.cloned().unwrap_or_default();
        let start = position.lead.clone().filter(|_| plan.resumable);
        let skip = match &start {
            Some(_) => position.with_lead,
            None => query.offset + position.rows,
        };
        let left = query.rows_returned().saturating_sub(position.rows);
        let state = if left == 0 {
            ResultState::Done
        } else if bound.nothing {
            SortedRows::of_no_matches(query).map_or(ResultState::Done, |row| ResultState::Sorted(row, 0))
        } else {
            ResultState::Pulling(DataFrame::empty(0))
        };
        bound.fixed.cols.resize(plan.width.max(bound.fixed.cols.len()), FrameColumn::Absent);
        let budget = Budget {
            ctx,
            counters: RefCell::new(Counters::of(plan.steps + 1)),
            meter: ctx.timer.zip(ctx.reads).map(|(timer, reads)| Meter::new(timer, reads)),
            thread: None,
        };
        let context = RunContext::new(bound, nested, resources);
        let pipe = (shape.mode != Mode::Whole)
            .then(|| RunningPipeline::new(&plan.root, context.constants.clone(), start.clone()));
        let repeats = EarlyDistinct::new(shape.distinct);
        let position = Position { rows: position.rows, ..Position::default() };
        let (checked, logic) = (checked.clone(), logic.clone());
        Rows {
            checked,
            logic,
            running: plan.clone(),
            plan,
            budget,
            context,
            pipe,
            on_disk: None,
            shape,
            seed,
            repeats,
            state,
            skip,
            left,
            start,
            position,
            extra_column: None,
        }
    }

    /// Returns the next rows in canonical order, or `None` at the end.
    ///
    /// # Errors
    /// If a function failed on a returned row, a limit was exceeded, the query was cancelled (`CANCELLED`), or the
    /// store failed. `TOO_MANY_ROWS` if a query for one row has found a second.
    #[allow(clippy::should_implement_trait)]
    pub fn next(&mut self) -> Result<Option<RowBatch>, Error> {
        match self.context.resources.clone() {
            Some(resources) => resources.at_work(|| self.next_measured()),
            None => self.next_measured(),
        }
    }

    fn next_measured(&mut self) -> Result<Option<RowBatch>, Error> {
        // Result building is measured as step `steps`, and the whole run as step `steps + 1`.
        let (whole, meter) = (self.plan.steps + 1, self.budget.meter.take());
        let Some(meter) = meter else { return self.next_rows().map_err(|error| self.blamed(error)) };
        self.budget.meter = Some(meter.fresh());
        let result = meter.measure(whole, || self.next_rows());
        meter.absorb(self.budget.meter.take());
        self.budget.meter = Some(meter);
        result.map_err(|error| self.blamed(error))
    }

    /// Adds the running operator and its clause to a budget or cancellation error.
    fn blamed(&self, error: Error) -> Error {
        let step = error.detail(STEP).and_then(|id| id.parse().ok());
        let blamed = step.and_then(|id| explain::blamed(&self.checked, &self.logic, &self.plan, id));
        let Some(FailedStep { operator, clause, at }) = blamed else { return error };
        let error = clause
            .into_iter()
            .fold(error.with("operator", operator), |error, clause| error.with("clause", clause));
        at.into_iter().fold(error, Error::at)
    }

    fn next_rows(&mut self) -> Result<Option<RowBatch>, Error> {
        if self.checked.query.multiplicity.rejects_second_row && self.left > 0 {
            return self.only_row();
        }
        self.advance()
    }

    /// Returns the first row once it is known to be the only one.
    #[inline(never)]
    fn only_row(&mut self) -> Result<Option<RowBatch>, Error> {
        self.left = 2;
        let first = self.advance()?;
        let has_second = first.is_some() && (self.left == 0 || self.advance()?.is_some());
        self.left = 0;
        if has_second { Err(self.checked.query.too_many_rows()) } else { Ok(first) }
    }

    fn advance(&mut self) -> Result<Option<RowBatch>, Error> {
        loop {
            if self.left == 0 {
                self.state = ResultState::Done;
            }
            let settled = match &mut self.state {
                ResultState::Done => return Ok(None),
                ResultState::Sorted(SortedRows { cols, order }, at) => {
                    if *at >= order.len() {
                        self.state = self.after_sorted()?;
                        continue;
                    }
                    let wanted = usize::try_from(self.skip.saturating_add(self.left)).unwrap_or(usize::MAX);
                    let take = order.len().min(*at + CHUNK.min(wanted));
                    let picked = &order[*at..take];
                    let cols: Vec<DatumColumn> = cols.iter().map(|col| pick(col, picked)).collect();
                    let rows = picked.len();
                    *at = take;
                    // Failed rows were already reported during the sort.
                    OrderedRows { cols, rows, marks: Vec::new() }
                }
                ResultState::Pulling(_) => match self.pull()? {
                    Some(found) => found,
                    None => continue,
                },
            };
            if let Some(batch) = self.cut(settled)? {
                return Ok(Some(batch));
            }
        }
    }

    /// The next rows by find element, if they are already sorted in memory. Unlike [`Rows::next`], it does not box
    /// decimals.
    pub(crate) fn next_sorted(&mut self) -> Option<DataFrame> {
        let ResultState::Sorted(SortedRows { cols, order }, at) = &mut self.state else { return None };
        let rows = (order.len() - *at).min(BULK).min(usize::try_from(self.left).unwrap_or(usize::MAX));
        if rows == 0 || self.skip > 0 {
            return None;
        }
        let basis = |i: usize| if self.shape.aggregates { i } else { self.shape.find[i] };
        let cols =
            (0..self.shape.find.len()).map(|i| cols[basis(i)].gather(&order[*at..*at + rows])).collect();
        *at += rows;
        self.left -= rows as u64;
        self.position.rows += rows as u64;
        Some(DataFrame { rows, cols, marks: Vec::new() })
    }

    /// The value that `var` has in row number `number`, counted from 1. `None` if there is no such row, or if a later row
    /// would be an error.
    pub(crate) fn value_in_row(mut self, var: VarId, number: u64) -> Result<Option<Datum>, Error> {
        self.extra_column = self.shape.basis.iter().position(|known| *known == var);
        let mut left = if self.checked.query.multiplicity.rejects_second_row { 0 } else { number };
        while self.extra_column.is_some()
            && left > 0
            && let Some(batch) = self.next()?
        {
            if left <= batch.rows as u64 {
                return Ok(batch.columns.last().map(|column| column.get(left as usize - 1)));
            }
            left -= batch.rows as u64;
        }
        Ok(None)
    }

    /// The current position in the result.
    #[must_use]
    pub fn position(&self) -> &Position {
        &self.position
    }

    /// The work done so far.
    #[must_use]
    pub fn counters(&self) -> Counters {
        let mut counters = self.budget.counters.borrow().clone();
        let (datoms, produced) = self.context.nested.spent();
        counters.datoms += datoms;
        counters.produced += produced;
        counters
    }

    /// [`Counters::datoms`] of the work done so far.
    #[must_use]
    pub fn rows_scanned(&self) -> u64 {
        self.budget.counters.borrow().datoms + self.context.nested.spent().0
    }

    /// The plan with the row counts so far, and with time and segments if the run is measured.
    #[must_use]
    pub fn explanation(&self) -> Explanation {
        let (measured, nested) = (self.measured(), self.context.nested.runs());
        explained(&self.checked, &self.logic, &self.plan, &measured, &nested)
    }

    fn measured(&self) -> RunMeasurements {
        let spent =
            self.budget.meter.as_ref().map_or_else(Vec::new, |meter| meter.spent(self.plan.steps + 2));
        RunMeasurements { counters: self.counters(), spent, rows: self.position.rows }
    }

    /// The record of this run as the nested query `query`.
    pub(crate) fn as_nested(&self, query: Edn) -> NestedRun {
        NestedRun {
            query,
            checked: self.checked.clone(),
            logic: self.logic.clone(),
            plan: self.plan.clone(),
            runs: 1,
            measured: self.measured(),
            deeper: self.context.nested.runs(),
        }
    }

    /// Pulls one batch. Returns sorted rows, or `None` if none are ready yet.
    fn pull(&mut self) -> Result<Option<OrderedRows>, Error> {
        if self.shape.mode == Mode::Whole {
            self.state = self.whole()?;
            return Ok(None);
        }
        match self.stream() {
            Err(error)
                if matches!(error.code(), Code::MemoryBudgetExceeded | Code::RowsBudgetExceeded)
                    && self.fall_back() =>
            {
                Ok(None)
            }
            streamed => streamed,
        }
    }

    /// As [`Rows::pull`], for a plan that produces the result order.
    fn stream(&mut self) -> Result<Option<OrderedRows>, Error> {
        let next = self.found()?;
        let is_short = next.is_none()
            && (self.running.is_partial || self.pipe.as_ref().is_some_and(RunningPipeline::has_dropped_rows));
        // Whether a failed row is on the page depends on its exact place, which it loses when it bypasses a step.
        let has_failed = !self.context.errors.borrow().is_empty();
        if (is_short || has_failed) && self.fall_back() {
            return Ok(None);
        }
        let ResultState::Pulling(pending) = &mut self.state else { return Ok(None) };
        let mut frame = std::mem::replace(pending, DataFrame::empty(0));
        // The rows held back all have the same lead value.
        let (ended, held) = (next.is_none(), frame.rows);
        if let Some(next) = next {
            frame.append(next);
        }
        if frame.rows == 0 {
            self.state = ResultState::Done;
            return Ok(None);
        }
        let cut = match self.shape.mode {
            Mode::ByLead(lead) if !ended => last_change(&frame, &self.lead_key(lead), held),
            // The next batch can have duplicates of a failed row.
            Mode::Pass(lead) if !ended && has_failed => last_change(&frame, &self.lead_key(lead), held),
            _ => frame.rows,
        };
        if cut == 0 {
            self.budget.check_bytes(frame.bytes())?;
            self.state = ResultState::Pulling(frame);
            return Ok(None);
        }
        // A lead value never recurs once it has been emitted.
        self.repeats.forget(&self.shape.basis);
        if ended {
            self.state = ResultState::Done;
        } else if cut < frame.rows {
            let keep = self.shape.basis.iter().copied().collect();
            let rest: Vec<u32> = (cut as u32..frame.rows as u32).collect();
            self.budget.check_bytes(frame.bytes())?;
            let pending = frame.gather(&rest, &keep);
            let head: Vec<u32> = (0..cut as u32).collect();
            frame = frame.gather(&head, &keep);
            self.state = ResultState::Pulling(pending);
        } else {
            self.state = ResultState::Pulling(DataFrame::empty(0));
        }
        self.builder().part(frame).map(Some)
    }

    /// The next rows of the pipeline, with most duplicates removed.
    fn found(&mut self) -> Result<Option<DataFrame>, Error> {
        let run = Execution { budget: &self.budget, context: &self.context, tables: None };
        while let Some(pipe) = &mut self.pipe
            && let Some(frame) = pipe.next(run)?
        {
            let mut frame = self.repeats.leave_out(&self.budget, &self.shape.basis, frame)?;
            // Failed rows bypass steps, and arrive at the end of their batch.
            if let (Mode::Pass(lead) | Mode::ByLead(lead), false) = (self.shape.mode, frame.marks.is_empty())
            {
                let order =
                    sort::sorted(&frame.cols, frame.rows, &self.lead_key(lead), false, &self.budget.pace())?;
                frame = frame.gather_all(&order);
            }
            if frame.rows > 0 {
                return Ok(Some(frame));
            }
        }
        Ok(None)
    }

    /// The sort key of basis column `lead`, for the frames of the pipeline.
    fn lead_key(&self, lead: usize) -> [SortKey; 1] {
        let key =
            self.shape.keys.iter().find(|key| key.column == lead).copied().unwrap_or(SortKey::index(lead));
        [SortKey { column: self.shape.basis[lead].0 as usize, ..key }]
    }

    fn builder(&self) -> ResultBuilder<'_, 'a> {
        ResultBuilder {
            query: &self.checked.query,
            shape: &self.shape,
            budget: &self.budget,
            context: &self.context,
            seed: self.seed,
            step: self.plan.steps,
        }
    }

    /// Applies the offset and the limit, and updates the position. Fails if a returned row has failed.
    fn cut(&mut self, settled: OrderedRows) -> Result<Option<RowBatch>, Error> {
        let OrderedRows { mut cols, rows, marks } = settled;
        let lead = match self.shape.mode {
            Mode::Pass(lead) | Mode::ByLead(lead) if self.running.resumable => Some(lead),
            _ => None,
        };
        let begin = match (lead, &self.start) {
            (Some(lead), Some(start)) => first_not_before(&cols[lead], rows, start),
            _ => 0,
        };
        let passed = usize::try_from(self.skip).unwrap_or(usize::MAX).min(rows - begin);
        let from = begin + passed;
        self.skip -= passed as u64;
        let to = rows.min(from.saturating_add(usize::try_from(self.left).unwrap_or(usize::MAX)));
        if let Some(lead) = lead.filter(|_| begin < to) {
            self.note_lead(&cols[lead], begin, to);
        }
        if from >= to {
            return Ok(None);
        }
        self.context.refuse_failed(marks.get(from..to).unwrap_or_default())?;
        self.left -= (to - from) as u64;
        self.position.rows += (to - from) as u64;
        let basis = |i: usize| if self.shape.aggregates { i } else { self.shape.find[i] };
        let whole = from == 0 && to == rows;
        let picked: Vec<u32> = if whole { Vec::new() } else { (from as u32..to as u32).collect() };
        let elements = self.shape.find.len();
        let extra =
            self.extra_column.map(|at| if whole { cols[at].clone() } else { cols[at].gather(&picked) });
        let column = |i: usize| match whole {
            true if (i + 1..elements).all(|later| basis(later) != basis(i)) => {
                std::mem::replace(&mut cols[basis(i)], DatumColumn::empty())
            }
            true => cols[basis(i)].clone(),
            false => cols[basis(i)].gather(&picked),
        };
        let columns = (0..elements).map(column).chain(extra).collect();
        Ok(Some(RowBatch { rows: to - from, columns }))
    }

    /// Records the last lead value of rows `from..to`, and the number of rows so far with that value.
    fn note_lead(&mut self, col: &DatumColumn, from: usize, to: usize) {
        let last = col.get(to - 1);
        let same = (from..to).rev().take_while(|&i| col.get(i) == last).count();
        let goes_on = same == to - from && self.position.lead.as_ref() == Some(&last);
        self.position.with_lead = same as u64 + if goes_on { self.position.with_lead } else { 0 };
        self.position.lead = Some(last);
    }
}

/// Explains a plan with its measurements and those of its nested queries.
fn explained(
    checked: &CheckedQuery,
    logic: &LogicalPlan,
    plan: &Plan,
    measured: &RunMeasurements,
    seen: &[NestedRun],
) -> Explanation {
    let nested = |call: &Call| {
        let form = call.args.iter().find_map(|arg| match arg {
            CallArg::Form(form) => Some(form),
            _ => None,
        });
        let of_call = seen.iter().filter(|seen| form.is_some_and(|form| **form == seen.query));
        of_call.map(inner).collect()
    };
    Explain::new(checked, logic, plan, Some(measured), &nested).explanation()
}

fn inner(seen: &NestedRun) -> Inner {
    let Explanation { mut operators, result, ran, .. } =
        explained(&seen.checked, &seen.logic, &seen.plan, &seen.measured, &seen.deeper);
    operators.extend(result);
    let rows = ran.map_or(0, |ran| ran.rows);
    Inner {
        label: format!("query, run {} for {}", counted(seen.runs, "time"), counted(rows, "row")),
        operators,
    }
}

/// The start of the last run of rows that tie in `key`. The first `same` rows are known to tie.
fn last_change(frame: &DataFrame, key: &[SortKey], same: usize) -> usize {
    let changes = |row: &usize| sort::compare_rows(&frame.cols, key, *row as u32 - 1, *row as u32).is_ne();
    (same.max(1)..frame.rows).rev().find(changes).unwrap_or(0)
}

/// The first row whose value is not before `start` in index order.
fn first_not_before(col: &DatumColumn, rows: usize, start: &Datum) -> usize {
    (0..rows).find(|&i| !col.get(i).cmp_index(start).is_lt()).unwrap_or(rows)
}
