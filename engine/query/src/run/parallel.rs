//! Runs one pipeline on several threads.
//!
//! The work is divided into *morsels*, which are ranges of the scan. If the pipeline starts with few rows, or with
//! steps that must see all rows, the morsels are slices of their output instead. Each thread passes the next morsel
//! through its own operators into its own sink. The query's thread works until no morsels remain. Between morsels, it
//! starts helper threads if cores are idle and there is memory for them. Helpers stop when other queries arrive, or when
//! the threads have become too large.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

use annals_db::Range;
use annals_db::range::BATCH_ROWS;
use annals_db::{fetches_started, in_series};
use annals_edn::{Code, Error};

use crate::batches::frame::DataFrame;
use crate::optimizations::Switches;
use crate::plan::steps::{Pipeline, Step, StepKind};
use crate::run::budget::{Budget, Counters, QueryCtx};
use crate::run::context::{Execution, RunContext};
use crate::run::crew_memory::{CrewMemory, ThreadMemory};
use crate::run::pipeline::{self, RunningPipeline, is_nested};
use crate::run::resources::Resources;

/// Steps that produce fewer than this many morsels of rows in total finish before a thread could start.
const WORTH_MORSELS: usize = 12;
/// A scan with fewer parts would leave threads idle.
const FEWEST_PARTS: usize = 4;
/// The target number of slices of precomputed rows. There are more if a slice would exceed a batch.
const SLICES: usize = 16;
/// Slightly more than the planner's cost, in nanoseconds, of a row that a scan reads and discards.
const SCANNED_ROW: f64 = 30.0;
/// The share of a pipeline's cost below which its first steps are cheap.
const CHEAP_START: f64 = 0.3;
/// A thread that has fetched segments takes this many morsels as one, so that they share their round trips.
const COLD_MORSELS: usize = 64;
const STACK_BYTES: usize = 8 << 20;

/// The destination of one thread's rows.
pub(crate) trait Sink: Send {
    /// Adds rows, which arrive in no particular order, and checks its new size against `budget`.
    fn add(&mut self, budget: &Budget<'_>, frame: DataFrame) -> Result<(), Error>;

    /// The approximate size in bytes.
    fn bytes(&self) -> usize;
}

/// A unit of work for one thread.
enum Morsel {
    /// a part of the scan
    Range(Range),
    /// a slice of the output of the preceding steps
    Rows(Arc<DataFrame>, std::ops::Range<usize>),
}

/// The state that the threads of a run share.
struct SharedWork<S> {
    morsels: VecDeque<Morsel>,
    /// the sinks that no thread is using
    sinks: Vec<S>,
    /// the totals of all completed morsels
    counters: Counters,
    failure: Option<Error>,
}

/// The threads of a run.
struct Crew<'c, S> {
    steps: Pipeline,
    ctx: QueryCtx<'c>,
    new_sink: &'c (dyn Fn() -> S + Sync),
    memory: CrewMemory<'c>,
    shared: Mutex<SharedWork<S>>,
}

/// Runs `pipeline` to completion in parallel and returns the threads' sinks. `None` if one thread is as fast.
///
/// # Errors
/// Source and budget errors, and `CANCELLED`. `FUNCTION_FAILED`, without naming a row, as soon as a call fails.
/// `MEMORY_BUDGET_EXCEEDED` if the threads together need more memory than is available now.
pub(crate) fn run<S: Sink>(
    run: Execution<'_, '_>,
    pipeline: &Pipeline,
    new_sink: &(dyn Fn() -> S + Sync),
) -> Result<Option<Vec<S>>, Error> {
    // WebAssembly has no threads, so its module can omit this code.
    if cfg!(target_family = "wasm") {
        return Ok(None);
    }
    // The times of overlapping steps would not add up, so measured runs use one thread.
    let may_share = |resources: &&Resources| resources.threads_per_query > 1 && run.budget.meter.is_none();
    let Some(resources) = run.context.resources.as_deref().filter(may_share) else { return Ok(None) };
    let Some((done, morsels)) = morsels(run, pipeline, resources.part_rows)? else { return Ok(None) };
    if !run.budget.ctx.governor().allows_helpers() {
        return Ok(None);
    }
    let counters = run.budget.counters.borrow().clone();
    let bytes = if let Some(Morsel::Rows(made, _)) = morsels.front() { made.bytes() } else { 0 };
    let shared = Mutex::new(SharedWork { morsels, sinks: Vec::new(), counters, failure: None });
    let steps = Pipeline { steps: pipeline.steps[done..].to_vec(), ..*pipeline };
    let ctx = run.budget.ctx;
    let memory = CrewMemory::new(ctx.governor(), ctx.limits.bytes, bytes);
    let crew = Crew { steps, ctx, new_sink, memory, shared };
    crew.lead(run.context, resources);
    if crew.memory.is_exhausted() {
        return Err(Error::new(Code::MemoryBudgetExceeded, "there is no memory for several threads"));
    }
    let SharedWork { sinks, counters, failure, .. } =
        crew.shared.into_inner().unwrap_or_else(PoisonError::into_inner);
    run.budget.counters.replace(counters);
    failure.map_or(Ok(Some(sinks)), Err)
}

/// The number of steps already run to produce the morsels, and the morsels; `None` if too little work remains.
fn morsels(
    run: Execution<'_, '_>,
    pipeline: &Pipeline,
    part_rows: usize,
) -> Result<Option<(usize, VecDeque<Morsel>)>, Error> {
    let steps = &pipeline.steps;
    let is_worth = |rows: f64| rows >= (WORTH_MORSELS * (part_rows - 1)) as f64;
    let rows_from =
        |from: usize| steps[from..].iter().map(|step| step.rows.max(step.cost / SCANNED_ROW)).sum();
    if steps.is_empty() || !is_worth(rows_from(0)) {
        return Ok(None);
    }
    // A sort step works best on all rows, which is worth giving up the other threads for a cheap start.
    let is_early_sort = |at: usize| {
        let before: f64 = steps[..at].iter().map(|step| step.cost).sum();
        matches!(steps[at].kind, StepKind::Sort(_)) && before < pipeline.cost * CHEAP_START
    };
    let last_alone = (0..steps.len()).rfind(|at| runs_alone(&steps[*at]) || is_early_sort(*at)).unwrap_or(0);
    if let (0, StepKind::Scan(scan)) = (last_alone, &steps[0].kind) {
        let parts = pipeline::split(run.context, scan, part_rows)?;
        if parts.len() >= FEWEST_PARTS {
            return Ok(Some((0, parts.into_iter().map(Morsel::Range).collect())));
        }
    }
    let last = (last_alone..steps.len() - 1).find(|at| steps[*at].rows >= part_rows.min(BATCH_ROWS) as f64);
    let Some(done) = last.map(|last| last + 1).filter(|done| is_worth(rows_from(*done))) else {
        return Ok(None);
    };
    let first = Pipeline { steps: steps[..done].to_vec(), ..*pipeline };
    let made = Arc::new(pipeline::collect(run, &first, run.context.constants.clone())?);
    let each = (made.rows / SLICES).clamp(1, BATCH_ROWS);
    let slice = |from: usize| Morsel::Rows(made.clone(), from..made.rows.min(from + each));
    Ok(Some((done, (0..made.rows).step_by(each).map(slice).collect())))
}

/// Takes up to `count` morsels as one.
fn take_adjacent(morsels: &mut VecDeque<Morsel>, count: usize) -> Option<Morsel> {
    let mut all = morsels.pop_front()?;
    match (&mut all, morsels.drain(..morsels.len().min(count - 1)).next_back()) {
        (Morsel::Range(all), Some(Morsel::Range(last))) => all.end = last.end,
        (Morsel::Rows(_, all), Some(Morsel::Rows(_, last))) => all.end = last.end,
        _ => {}
    }
    Some(all)
}

/// True for a step that must see all its rows, or whose work every thread would repeat.
fn runs_alone(step: &Step) -> bool {
    use StepKind::{Closure, Distinct, Extremum, Fixpoint, Scan, Window};
    matches!(step.kind, Scan(_) | Distinct { .. } | Extremum(_) | Closure(_) | Fixpoint(_) | Window(_))
        || is_nested(step)
}

impl<S: Sink> Crew<'_, S> {
    /// Works until no morsel is left and every helper has finished.
    fn lead(&self, context: &RunContext<'_>, resources: &Resources) {
        thread::scope(|scope| {
            let (own, mut traffic) = (self.memory.lead(), resources.traffic());
            self.work(&context.fork(), &own, || {
                let threads = resources.threads_per_query.min(self.shared().morsels.len());
                let wanted = threads.saturating_sub(self.memory.helpers() + 1).min(own.room_for_helpers());
                for core in traffic.take_cores(wanted) {
                    let Some(memory) = own.helper() else { break };
                    let (context, mut traffic) = (context.fork(), resources.traffic());
                    let switches = Switches::current();
                    let help = move || {
                        Switches::inherit(switches);
                        let mut goes_on = || !traffic.is_crowded() && memory.keeps_helping();
                        let mut work = || self.work(&context, &memory, &mut goes_on);
                        core.run(|| self.ctx.governor().run_helper(&mut work));
                    };
                    let thread = thread::Builder::new().name("query-helper".into()).stack_size(STACK_BYTES);
                    // If the thread cannot be spawned, the query continues without it.
                    let _ = thread.spawn_scoped(scope, help);
                }
                true
            });
        });
    }

    /// Processes morsels until none is left or `goes_on` returns false.
    fn work(&self, context: &RunContext<'_>, memory: &ThreadMemory<'_>, mut goes_on: impl FnMut() -> bool) {
        let left = self.shared().sinks.pop().inspect(|sink| memory.take_sink(sink.bytes()));
        let mut sink = left.unwrap_or_else(self.new_sink);
        let budget = Budget { thread: Some(memory), ..Budget::new(self.ctx) };
        let run = Execution { budget: &budget, context, tables: None };
        let mut pipe = RunningPipeline::new(&self.steps, context.constants.clone(), None).patient();
        let (started, mut count) = (fetches_started(), 1);
        while goes_on() {
            let Some(morsel) = take_adjacent(&mut self.shared().morsels, count) else { break };
            match morsel {
                Morsel::Range(part) => pipe.again(context.constants.clone(), Some(part)),
                Morsel::Rows(made, rows) => pipe.again(made.slice(rows), None),
            }
            let before = fetches_started();
            let drained = in_series(before.wrapping_sub(started), || self.drain(run, &mut pipe, &mut sink));
            count = if fetches_started() == before { 1 } else { COLD_MORSELS };
            if let Err(error) = drained {
                let mut shared = self.shared();
                shared.morsels.clear();
                shared.failure.get_or_insert(error);
            }
            memory.end_morsel(sink.bytes());
        }
        memory.leave_sink(sink.bytes());
        let ((datoms, produced), mut shared) = (context.nested.spent(), self.shared());
        shared.counters.add(&Counters { datoms, produced, ..budget.counters.take() });
        shared.sinks.push(sink);
    }

    /// Processes one morsel. The row limits apply to the total of all threads.
    fn drain<'a>(
        &self,
        run: Execution<'_, 'a>,
        pipe: &mut RunningPipeline<'a>,
        sink: &mut S,
    ) -> Result<(), Error> {
        let totals = |counters: &Counters| (counters.datoms, counters.produced);
        let before = totals(&self.shared().counters);
        {
            let mut own = run.budget.counters.borrow_mut();
            (own.datoms, own.produced) = before;
        }
        while let Some(frame) = pipe.next(run)? {
            if (0..frame.marks.len()).any(|row| frame.marked(row)) {
                return Err(Error::new(Code::FunctionFailed, "a function failed on a row"));
            }
            run.budget.observe(&frame);
            sink.add(run.budget, frame)?;
        }
        if run.context.rescans.get() > 0 {
            return Err(Error::new(
                Code::MemoryBudgetExceeded,
                "a join would scan its other side for each morsel",
            ));
        }
        let ((datoms, produced), mut shared) = (totals(&run.budget.counters.borrow()), self.shared());
        shared.counters.datoms += datoms - before.0;
        shared.counters.produced += produced - before.1;
        run.budget.check_rows(shared.counters.produced)
    }

    fn shared(&self) -> MutexGuard<'_, SharedWork<S>> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
