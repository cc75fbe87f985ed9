//! Measures each step of a run. Unmeasured runs have no meter and no overhead.
//!
//! The engine has no clock of its own. The caller provides one as a function that returns nanoseconds.

use std::cell::RefCell;

use annals_db::segment::Reads;

use crate::governor::{Governor, Ungoverned};
use crate::run::budget::Counters;

/// A monotonic clock that returns nanoseconds since an arbitrary origin.
pub type Clock<'a> = &'a (dyn Fn() -> u64 + Sync);

/// A clock, a start time, and the hooks through which a query yields to other work.
#[derive(Clone, Copy)]
pub struct Timer<'a> {
    clock: Clock<'a>,
    started: u64,
    pub(super) give_way: fn(),
    pub(crate) governor: &'a dyn Governor,
}

impl<'a> Timer<'a> {
    /// Creates a timer that starts now.
    #[must_use]
    pub fn new(clock: Clock<'a>) -> Timer<'a> {
        Timer::since(clock, clock())
    }

    /// Creates a timer that started at the clock reading `started`.
    #[must_use]
    pub fn since(clock: Clock<'a>, started: u64) -> Timer<'a> {
        Timer { clock, started, give_way: || {}, governor: &Ungoverned }
    }

    /// Makes a query call `give_way` between batches once it has produced a thousand rows.
    #[must_use]
    pub fn giving_way(self, give_way: fn()) -> Timer<'a> {
        Timer { give_way, ..self }
    }

    /// Makes a query ask `governor` for memory and for its turn.
    #[must_use]
    pub fn governed_by(self, governor: &'a dyn Governor) -> Timer<'a> {
        Timer { governor, ..self }
    }

    /// Nanoseconds since the start.
    #[must_use]
    pub fn elapsed(&self) -> u64 {
        (self.clock)().saturating_sub(self.started)
    }
}

/// The time and reads of a step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Spent {
    /// The number of batches.
    pub calls: u64,
    /// The time in nanoseconds.
    pub nanos: u64,
    /// The number of segments read from the cache or the store.
    pub segments: u64,
    /// The decoded size of those segments in bytes.
    pub bytes: u64,
}

impl Spent {
    /// Adds another measurement.
    pub(crate) fn add(&mut self, other: &Spent) {
        self.calls += other.calls;
        self.nanos += other.nanos;
        self.segments += other.segments;
        self.bytes += other.bytes;
    }
}

/// Measures the steps of one run.
pub(crate) struct Meter<'a> {
    timer: Timer<'a>,
    reads: &'a Reads,
    spent: RefCell<Vec<Spent>>,
}

impl<'a> Meter<'a> {
    pub(crate) fn new(timer: Timer<'a>, reads: &'a Reads) -> Meter<'a> {
        Meter { timer, reads, spent: RefCell::default() }
    }

    /// Creates an empty meter on the same clock.
    pub(crate) fn fresh(&self) -> Meter<'a> {
        Meter::new(self.timer, self.reads)
    }

    /// Adds the measurements of another meter.
    pub(crate) fn absorb(&self, other: Option<Meter<'a>>) {
        let Some(other) = other else { return };
        let (mut mine, theirs) = (self.spent.borrow_mut(), other.spent.into_inner());
        let len = mine.len().max(theirs.len());
        mine.resize(len, Spent::default());
        mine.iter_mut().zip(&theirs).for_each(|(mine, theirs)| mine.add(theirs));
    }

    /// Runs `work` and charges its time and reads to `step`.
    pub(crate) fn measure<R>(&self, step: usize, work: impl FnOnce() -> R) -> R {
        let (nanos, (segments, bytes)) = (self.timer.elapsed(), self.reads.so_far());
        let result = work();
        let (later, (more_segments, more_bytes)) = (self.timer.elapsed(), self.reads.so_far());
        let mut spent = self.spent.borrow_mut();
        if spent.len() <= step {
            spent.resize(step + 1, Spent::default());
        }
        spent[step].add(&Spent {
            calls: 1,
            nanos: later.saturating_sub(nanos),
            segments: more_segments - segments,
            bytes: more_bytes - bytes,
        });
        result
    }

    /// The measurements by step number, padded to at least `steps` entries.
    pub(crate) fn spent(&self, steps: usize) -> Vec<Spent> {
        let mut spent = self.spent.borrow().clone();
        spent.resize(spent.len().max(steps), Spent::default());
        spent
    }
}

/// The measurements of a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct RunMeasurements {
    pub counters: Counters,
    /// by step number, then result building, then the total; empty if the run was not timed
    pub spent: Vec<Spent>,
    /// rows of the result
    pub rows: u64,
}

impl RunMeasurements {
    /// Adds another run of the same plan.
    pub(crate) fn add(&mut self, other: &RunMeasurements) {
        self.rows += other.rows;
        self.counters.add(&other.counters);
        self.spent.resize(self.spent.len().max(other.spent.len()), Spent::default());
        self.spent.iter_mut().zip(&other.spent).for_each(|(mine, theirs)| mine.add(theirs));
    }
}
