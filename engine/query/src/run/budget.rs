//! The resource limits and usage of a query: the cancellation flag, limits, counters and the time of each step.

use std::cell::RefCell;
use std::sync::atomic::{AtomicBool, Ordering};

use annals_db::segment::Reads;
use annals_edn::{Code, Error};

use crate::batches::frame::{DataFrame, FrameColumn};
use crate::governor::{Governor, Ungoverned};
use crate::run::crew_memory::ThreadMemory;
use crate::run::meter::{Meter, Timer};

/// The limits and the cancellation flag of a query.
#[derive(Clone, Copy)]
pub struct QueryCtx<'a> {
    /// If this is set, the query fails with `CANCELLED` at its next batch.
    pub cancel: &'a AtomicBool,
    /// The resource limits.
    pub limits: QueryLimits,
    /// The timer for the time limit and for measurements. Without it, both are disabled.
    pub timer: Option<Timer<'a>>,
    /// The read counters of the databases (see [`annals_db::Db::counting`]). If set, each step is measured.
    pub reads: Option<&'a Reads>,
}

/// The resource limits of one query.
#[derive(Clone, Copy, Debug)]
pub struct QueryLimits {
    /// The maximum number of rows produced by all steps.
    pub rows: u64,
    /// The maximum number of rows read by all scans and lookups.
    pub datoms: u64,
    /// The approximate maximum size in bytes of the rows held at one time.
    pub bytes: usize,
    /// The time limit, in nanoseconds since the timer of the [`QueryCtx`] was started.
    pub time: u64,
}

impl Default for QueryLimits {
    fn default() -> Self {
        QueryLimits { rows: 1_000_000_000, datoms: u64::MAX, bytes: 1 << 30, time: u64::MAX }
    }
}

/// The error detail that names the responsible step.
pub(crate) const STEP: &str = "step";

/// The hint for an exceeded row or memory limit.
const NARROW: &str = "make the reported step more selective, or raise the limit ([limits] on a peer server)";
/// A query that has produced more rows than this yields to other queries.
const SMALL_ROWS: u64 = 1_000;
/// A query that has run for less than this many nanoseconds does not call its governor between batches.
const SHORT_NANOS: u64 = 1_000_000;

static NEVER: AtomicBool = AtomicBool::new(false);

impl Default for QueryCtx<'_> {
    fn default() -> Self {
        QueryCtx { cancel: &NEVER, limits: QueryLimits::default(), timer: None, reads: None }
    }
}

impl<'a> QueryCtx<'a> {
    /// [`Budget::check`] for work that precedes the run.
    pub(crate) fn check(self) -> Result<(), Error> {
        Budget::new(self).check()
    }

    /// The governor of the timer.
    pub(crate) fn governor(&self) -> &'a dyn Governor {
        self.timer.map_or(&Ungoverned, |timer| timer.governor)
    }
}

/// The work that a run has done so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// The number of rows read by scans and lookups.
    pub datoms: u64,
    /// The number of rows produced by all steps.
    pub produced: u64,
    /// The number of rows paired, copied or sorted in bulk.
    pub moved: u64,
    /// The input and output row counts of each step, by step number.
    pub steps: Vec<(u64, u64)>,
}

impl Counters {
    /// Zeroed counters for `steps` steps.
    pub(crate) fn of(steps: usize) -> Counters {
        Counters { steps: vec![(0, 0); steps], ..Counters::default() }
    }

    /// Adds the counters of another run of the same plan.
    pub(crate) fn add(&mut self, other: &Counters) {
        self.datoms += other.datoms;
        self.produced += other.produced;
        self.moved += other.moved;
        self.steps.resize(self.steps.len().max(other.steps.len()), (0, 0));
        for (mine, theirs) in self.steps.iter_mut().zip(&other.steps) {
            *mine = (mine.0 + theirs.0, mine.1 + theirs.1);
        }
    }
}

/// The limits of one run, and its usage so far.
pub(crate) struct Budget<'a> {
    /// the cancellation flag and the limits
    pub ctx: QueryCtx<'a>,
    /// the usage so far
    pub counters: RefCell<Counters>,
    /// set if the run is measured
    pub meter: Option<Meter<'a>>,
    /// set if the run is parallel
    pub thread: Option<&'a ThreadMemory<'a>>,
}

impl<'a> Budget<'a> {
    /// An unused budget of one thread, without measurements.
    pub(crate) fn new(ctx: QueryCtx<'a>) -> Budget<'a> {
        Budget { ctx, counters: RefCell::default(), meter: None, thread: None }
    }

    /// Runs `work` and, in a measured run, charges it to `step`.
    pub(crate) fn measure<R>(&self, step: usize, work: impl FnOnce() -> R) -> R {
        match &self.meter {
            Some(meter) => meter.measure(step, work),
            None => work(),
        }
    }

    /// Checks the cancellation flag, the time limit and the limit on rows read.
    ///
    /// # Errors
    /// `CANCELLED`, `DEADLINE_EXCEEDED`, `ROWS_BUDGET_EXCEEDED`.
    pub(crate) fn check(&self) -> Result<(), Error> {
        if let Some(thread) = self.thread {
            // Helpers stop before `pace`, in which a governor that is short of memory would end the query.
            thread.check_governor();
            self.check_cancelled()?;
        }
        if let Some(timer) = self.ctx.timer {
            let elapsed = timer.elapsed();
            if elapsed > self.ctx.limits.time && !self.ctx.cancel.load(Ordering::Relaxed) {
                return Err(self.out_of_time());
            }
            if elapsed > SHORT_NANOS {
                timer.governor.pace(self.counters.borrow().datoms);
            }
            if self.counters.borrow().produced > SMALL_ROWS {
                (timer.give_way)();
            }
        }
        self.check_cancelled()?;
        let limit = self.ctx.limits.datoms;
        if self.counters.borrow().datoms > limit {
            let message = format!("the query exceeded the limit of {limit} rows read");
            return Err(Error::new(Code::RowsBudgetExceeded, message).with("limit", limit).hint(NARROW));
        }
        Ok(())
    }

    fn check_cancelled(&self) -> Result<(), Error> {
        match self.ctx.cancel.load(Ordering::Relaxed) || self.thread.is_some_and(ThreadMemory::is_exhausted) {
            true => Err(Error::new(Code::Cancelled, "the query was cancelled")),
            false => Ok(()),
        }
    }

    fn out_of_time(&self) -> Error {
        let limit = self.ctx.limits.time.div_ceil(1_000_000);
        Error::new(Code::DeadlineExceeded, format!("the query exceeded its timeout of {limit} ms"))
            .with("limit", format!("{limit} ms"))
            .hint(
                "increase the timeout (timeout_ms, --timeout), or make the reported step more selective; \
                 explain shows where the time is spent",
            )
    }

    /// Counts a step's input and output rows, and enforces the row limit.
    ///
    /// # Errors
    /// `ROWS_BUDGET_EXCEEDED`.
    pub(crate) fn count(&self, step: usize, taken: usize, produced: usize) -> Result<(), Error> {
        let mut counters = self.counters.borrow_mut();
        if counters.steps.len() <= step {
            counters.steps.resize(step + 1, (0, 0));
        }
        counters.steps[step].0 += taken as u64;
        counters.steps[step].1 += produced as u64;
        counters.produced += produced as u64;
        if counters.produced <= self.ctx.limits.rows {
            return Ok(());
        }
        let limit = self.ctx.limits.rows;
        let message = format!("the query exceeded the limit of {limit} rows produced by all steps");
        Err(Error::new(Code::RowsBudgetExceeded, message).with("limit", limit).with(STEP, step).hint(NARROW))
    }

    /// Counts the intermediate rows of a step, which are not part of its output.
    ///
    /// # Errors
    /// As [`Budget::count`].
    pub(crate) fn count_within(&self, step: usize, produced: usize) -> Result<(), Error> {
        self.count(step, 0, produced)?;
        self.counters.borrow_mut().steps[step].1 -= produced as u64;
        Ok(())
    }

    /// Counts rows that were handled in bulk, and checks as [`Budget::check`] does.
    ///
    /// # Errors
    /// As [`Budget::check`].
    pub(crate) fn moved(&self, rows: usize) -> Result<(), Error> {
        self.counters.borrow_mut().moved += rows as u64;
        self.check()
    }

    /// [`Budget::moved`] as a callback, for code that has no access to the run.
    pub(crate) fn pace(&self) -> impl Fn(usize) -> Result<(), Error> {
        |rows| self.moved(rows)
    }

    /// Counts rows read from a source.
    pub(crate) fn read(&self, rows: usize) {
        self.counters.borrow_mut().datoms += rows as u64;
    }

    /// The most bytes that one step uses for optional state, which leaves room for other steps.
    pub(crate) fn share(&self) -> usize {
        self.ctx.limits.bytes / 4
    }

    /// Whether a step may hold `bytes` of optional state: it is within [`Budget::share`], and available now.
    pub(crate) fn may_keep(&self, bytes: usize) -> bool {
        bytes <= self.share() && self.is_available(bytes)
    }

    /// As [`Budget::may_keep`], for a table that is not built yet, and that all threads of the run would share.
    pub(crate) fn may_build(&self, bytes: usize) -> bool {
        bytes <= self.share() && self.ctx.governor().try_reserve(bytes)
    }

    /// Whether the query can hold `bytes` without exceeding its limit or waiting for memory.
    pub(crate) fn is_available(&self, bytes: usize) -> bool {
        match self.thread {
            Some(thread) => thread.try_hold(bytes),
            None => bytes <= self.ctx.limits.bytes && self.ctx.governor().try_reserve(bytes),
        }
    }

    /// Counts a batch, with the strings that it keeps in segments, toward the size of a thread of a parallel run.
    pub(crate) fn observe(&self, frame: &DataFrame) {
        if let Some(thread) = self.thread {
            thread.observe(frame.bytes() + frame.cols.iter().map(FrameColumn::pinned_bytes).sum::<usize>());
        }
    }

    /// Enforces the memory limit on `bytes` of retained rows, and waits until that much memory is available. A
    /// parallel run is cancelled instead of waiting.
    ///
    /// # Errors
    /// `MEMORY_BUDGET_EXCEEDED`, `CANCELLED`.
    pub(crate) fn check_bytes(&self, bytes: usize) -> Result<(), Error> {
        if bytes > self.ctx.limits.bytes {
            return Err(self.out_of_memory(bytes));
        }
        match self.thread {
            Some(thread) => thread.hold(bytes),
            None => self.ctx.governor().reserve(bytes),
        }
        self.check_cancelled()
    }

    /// Like [`Budget::check_bytes`], but fails instead of waiting. For work that can be redone with less memory.
    ///
    /// # Errors
    /// `MEMORY_BUDGET_EXCEEDED`.
    pub(crate) fn check_bytes_now(&self, bytes: usize) -> Result<(), Error> {
        if self.is_available(bytes) { Ok(()) } else { Err(self.out_of_memory(bytes)) }
    }

    fn out_of_memory(&self, bytes: usize) -> Error {
        let limit = self.ctx.limits.bytes;
        let message = format!("intermediate results exceeded the query's memory limit of {limit} bytes");
        Error::new(Code::MemoryBudgetExceeded, message).with("limit", limit).with("bytes", bytes).hint(NARROW)
    }

    /// Enforces the limits while a step expands rows. It has produced `rows` rows of `width` values so far.
    ///
    /// # Errors
    /// `ROWS_BUDGET_EXCEEDED`, `MEMORY_BUDGET_EXCEEDED`.
    pub(crate) fn check_size(&self, rows: usize, width: usize) -> Result<(), Error> {
        self.check_rows(rows as u64)?;
        self.check_bytes(rows * (4 + 32 * width))
    }

    /// Enforces the row limit on the output of one step.
    ///
    /// # Errors
    /// `ROWS_BUDGET_EXCEEDED`.
    pub(crate) fn check_rows(&self, rows: u64) -> Result<(), Error> {
        let limit = self.ctx.limits.rows;
        if rows <= limit {
            return Ok(());
        }
        let message = format!("the query exceeded the limit of {limit} rows produced by one step");
        Err(Error::new(Code::RowsBudgetExceeded, message).with("limit", limit).hint(NARROW))
    }
}
