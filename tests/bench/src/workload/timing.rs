//! Runs a prepared query over its parameter sets: to check the results, to time it, or to explain it.

use std::time::{Duration, Instant};

use annals_db::Db;
use annals_edn::Edn;
use annals_query::{Argument, Position, Prepared, QueryCtx, QueryLimits, Timer, answer};
use anyhow::Result;

use super::checksum;
use super::query::Query;
use crate::measure::{BATCHES, Figure, Timing};
use crate::report::Report;
use crate::stored::segments_read;

/// A run that takes this long on cached segments is not repeated just to warm up.
const SLOW: Duration = Duration::from_millis(500);

/// A prepared query and its inputs.
pub struct Statement<'a> {
    query: &'a Query,
    prepared: Prepared,
    inputs: Vec<Vec<Argument>>,
}

/// The outcome of the first pass over the parameter sets.
pub enum FirstPass {
    /// The checksums of the sets that fit into the time budget, and their total time.
    Completed(Vec<String>, Duration),
    /// A run exceeded the timeout.
    TimedOut,
}

impl<'a> Statement<'a> {
    /// Prepares `query`.
    ///
    /// # Errors
    /// If the query is invalid.
    pub fn new(query: &'a Query, db: &Db) -> Result<Statement<'a>> {
        let mut inputs = Vec::new();
        for set in &query.parameter_sets {
            inputs.push(set.iter().map(|cell| Ok(Argument::Form(cell.edn()?))).collect::<Result<Vec<_>>>()?);
        }
        let prepared = Prepared::new(&query.datalog, &arguments(db.clone(), &inputs[0]))?;
        Ok(Statement { query, prepared, inputs })
    }

    /// Computes checksums and fills the cache. A slow query stops early, after the time that `timing` allows it.
    ///
    /// # Errors
    /// If the query fails.
    pub fn first_pass(&self, db: &Db, timing: Timing, timeout: Duration) -> Result<FirstPass> {
        let (mut checksums, mut total) = (Vec::new(), Duration::ZERO);
        for inputs in &self.inputs {
            let (args, reads) = (arguments(db.clone(), inputs), segments_read());
            let Some((result, mut time)) = run_within(&self.prepared, &args, timeout)? else {
                return Ok(FirstPass::TimedOut);
            };
            if time < SLOW || segments_read() > reads {
                time = self.run(&args)?;
            }
            checksums.push(checksum::of_answer(self.query, &result));
            total += time;
            if total > timing.total() {
                break;
            }
        }
        Ok(FirstPass::Completed(checksums, total))
    }

    /// Times whole passes over the first `sets` parameter sets, each run on the database that `db` returns. The result
    /// is the mean time per run of each batch, in milliseconds.
    ///
    /// # Errors
    /// If the query fails.
    pub fn batches(&self, db: &dyn Fn() -> Db, sets: usize, timing: Timing) -> Result<Vec<f64>> {
        let pass = || self.inputs[..sets].iter().map(|inputs| self.run(&arguments(db(), inputs))).sum();
        let batch = |length: Duration| -> Result<f64> {
            let (mut total, mut runs) = (Duration::ZERO, 0);
            while runs == 0 || total < length {
                let time: Result<Duration> = pass();
                (total, runs) = (total + time?, runs + sets);
            }
            Ok(total.as_secs_f64() * 1e3 / runs as f64)
        };
        let (started, mut means) = (Instant::now(), Vec::new());
        while means.is_empty() || (means.len() < BATCHES && started.elapsed() < timing.batch * BATCHES as u32)
        {
            means.push(batch(timing.batch)?);
        }
        Ok(means)
    }

    /// The analyzed plan for the first parameter set, on cached segments.
    ///
    /// # Errors
    /// If the query fails.
    pub fn explain(&self, db: &Db) -> Result<String> {
        let args = arguments(db.clone(), &self.inputs[0]);
        self.run(&args)?;
        let started = Instant::now();
        let clock = || started.elapsed().as_nanos() as u64;
        let all_rows = (&Position::default(), u64::MAX);
        let plan = self.prepared.analyze(&args, QueryCtx::default(), Timer::new(&clock), all_rows)?;
        let inputs: Vec<String> = self.query.parameter_sets[0].iter().map(|cell| cell.csv()).collect();
        Ok(format!("{}\ninputs: {}\n{plan}", self.query.datalog, inputs.join(" ")))
    }

    fn run(&self, args: &[Argument]) -> Result<Duration> {
        let started = Instant::now();
        std::hint::black_box(answer(&self.prepared, args, QueryCtx::default())?);
        Ok(started.elapsed())
    }
}

/// The result of a query and its time, or `None` if it exceeds `timeout`.
///
/// # Errors
/// If the query fails.
pub fn run_within(
    prepared: &Prepared,
    args: &[Argument],
    timeout: Duration,
) -> Result<Option<(Edn, Duration)>> {
    let started = Instant::now();
    let clock = || started.elapsed().as_nanos() as u64;
    let limits = QueryLimits { time: timeout.as_nanos() as u64, ..QueryLimits::default() };
    let ctx = QueryCtx { limits, timer: Some(Timer::new(&clock)), ..QueryCtx::default() };
    match answer(prepared, args, ctx) {
        Ok(result) => Ok(Some((result, started.elapsed()))),
        Err(_) if started.elapsed() >= timeout => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Reports the timeout as the time of `row`.
pub fn report_timeout(report: &mut Report, suite: &str, row: &str, timeout: Duration) {
    report.note(suite, &format!("{row} timed out; its time is a lower bound"));
    report.value(suite, row, timeout.as_secs_f64() * 1e3, "ms");
}

/// The mean of batches instead of their median, which would hide the stalls that writes cause.
pub fn mean(batches: Vec<f64>) -> Figure {
    let median = batches.iter().sum::<f64>() / batches.len() as f64;
    Figure { median, ..Figure::of(batches) }
}

fn arguments(db: Db, inputs: &[Argument]) -> Vec<Argument> {
    std::iter::once(Argument::Db(db)).chain(inputs.iter().cloned()).collect()
}
