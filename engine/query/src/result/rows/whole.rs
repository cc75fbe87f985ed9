//! Materializes a complete result, on the idle cores or on a single one. If memory runs out, the query is run again
//! with spilling to disk.

use annals_edn::{Code, Error};

use super::{ResultState, Rows};
use crate::plan::steps::Pipeline;
use crate::result::builder::SortedRows;
use crate::result::collector::Collector;
use crate::run::budget::Counters;
use crate::run::context::Execution;
use crate::run::parallel::{self, Sink};
use crate::run::pipeline::RunningPipeline;

/// WebAssembly has no disk, so its module can omit the code that spills.
const CAN_SPILL: bool = !cfg!(target_family = "wasm");

impl<'a> Rows<'a> {
    /// Materializes and sorts all requested rows.
    pub(super) fn whole(&mut self) -> Result<ResultState, Error> {
        let refusal = match self.in_memory() {
            Err(error) if CAN_SPILL && error.code() == Code::MemoryBudgetExceeded => error,
            sorted => return Ok(ResultState::Sorted(sorted?, 0)),
        };
        let resources = self.context.resources.clone();
        let Some(space) = resources.as_ref().and_then(|resources| resources.spill.as_deref()) else {
            return Err(refusal);
        };
        self.budget.check()?;
        self.context.tolerates_repeats = true;
        self.count_anew();
        let on_disk = self.builder().on_disk(self.pipeline(&self.running.root), space);
        self.on_disk = Some(Box::new(on_disk.map_err(|error| self.spill_failure(error, &refusal))?));
        Ok(ResultState::Sorted(SortedRows::default(), 0))
    }

    /// A query that spilled only because others held the memory can be retried if the disk fails it too.
    fn spill_failure(&self, error: Error, refusal: &Error) -> Error {
        let bytes = |error: &Error| {
            error
                .details()
                .iter()
                .find(|(name, _)| name == "bytes")
                .and_then(|(_, bytes)| bytes.parse::<usize>().ok())
        };
        let is_of_disk = error.code() == Code::MemoryBudgetExceeded && bytes(&error).is_none();
        match is_of_disk && bytes(refusal).is_some_and(|bytes| bytes < self.budget.ctx.limits.bytes) {
            true => Error::new(Code::Overloaded, error.message())
                .hint("other queries use the memory; retry after a delay, or check queries.spill and queries.spill_dir"),
            false => error,
        }
    }

    /// The state after the current sorted rows are exhausted: the next spilled batch, or the end.
    pub(super) fn after_sorted(&mut self) -> Result<ResultState, Error> {
        let Some(runs) = self.on_disk.as_mut().filter(|_| CAN_SPILL) else { return Ok(ResultState::Done) };
        let next = self.budget.measure(self.plan.steps, || runs.next(&self.budget))?;
        let Some(frame) = next else { return Ok(ResultState::Done) };
        self.builder().refuse_given(&frame.marks, self.skip, self.left)?;
        Ok(ResultState::Sorted(SortedRows { order: (0..frame.rows as u32).collect(), cols: frame.cols }, 0))
    }

    fn in_memory(&self) -> Result<SortedRows, Error> {
        match self.on_free_cores() {
            Ok(Some(sorted)) => return Ok(sorted),
            Ok(None) => {}
            // Retry on one thread: the row in an error must be deterministic, and one thread holds each group only
            // once.
            Err(error) if matches!(error.code(), Code::FunctionFailed | Code::MemoryBudgetExceeded) => {
                self.count_anew()
            }
            Err(error) => return Err(error),
        }
        self.on_one_thread()
    }

    fn on_free_cores(&self) -> Result<Option<SortedRows>, Error> {
        let Some(mut sinks) = parallel::run(self.execution(), self.in_memory_steps(), &self.collectors())?
        else {
            return Ok(None);
        };
        sinks.iter_mut().find_map(|sink| sink.refusal.take()).map_or(Ok(()), Err)?;
        let mut all = sinks.pop().unwrap_or_else(self.collectors());
        sinks.into_iter().try_for_each(|sink| all.merge(&self.budget, sink))?;
        self.builder().whole(all, self.skip, self.left).map(Some)
    }

    fn on_one_thread(&self) -> Result<SortedRows, Error> {
        let (mut pipe, mut all) = (self.pipeline(self.in_memory_steps()), self.collectors()());
        while let Some(frame) = pipe.next(self.execution())? {
            self.budget.measure(self.plan.steps, || all.add(&self.budget, frame))?;
        }
        self.builder().whole(all, self.skip, self.left)
    }

    fn collectors<'s>(&'s self) -> impl Fn() -> Collector<'s> + Sync {
        let wanted = usize::try_from(self.skip.saturating_add(self.left)).unwrap_or(usize::MAX);
        let has_disk = self.context.resources.as_ref().is_some_and(|resources| resources.spill.is_some());
        let shape = &*self.shape;
        move || Collector::new(shape, wanted, has_disk)
    }

    fn in_memory_steps(&self) -> &Pipeline {
        self.shape.lean.as_ref().unwrap_or(&self.running.root)
    }

    fn pipeline(&self, steps: &Pipeline) -> RunningPipeline<'a> {
        RunningPipeline::new(steps, self.context.constants.clone(), None).patient()
    }

    fn execution(&self) -> Execution<'_, 'a> {
        Execution { budget: &self.budget, context: &self.context, tables: None }
    }

    /// Resets the counters, so that an abandoned attempt counts only toward the time limit.
    fn count_anew(&self) {
        self.budget.counters.replace(Counters::of(self.plan.steps + 1));
        self.context.errors.take();
    }
}
