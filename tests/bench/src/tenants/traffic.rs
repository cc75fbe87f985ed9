//! Concurrent calls, their distribution over the databases, and their outcomes.

use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::ValueEnum;
use futures_util::future::{join_all, try_join_all};

use super::cluster::Cluster;
use crate::random::Random;

/// Keeps a caller from spinning on an error that is returned at once.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Traffic {
    /// all databases equally
    Uniform,
    /// in inverse proportion to the rank of the database
    Zipf,
}

/// Collects the outcomes of concurrent calls.
#[derive(Default)]
pub struct Tally(RefCell<Outcomes>);

#[derive(Default)]
pub struct Outcomes {
    /// Of all calls, including those that failed.
    pub latencies_ms: Vec<f64>,
    pub failed: usize,
    pub last_error: String,
}

impl Traffic {
    /// The tenant of call `n`.
    pub fn tenant(self, n: u64, databases: usize) -> usize {
        match self {
            Traffic::Uniform => Random(n).below(databases as u64) as usize,
            Traffic::Zipf => Random(n).zipf(databases as u64) as usize,
        }
    }
}

impl Tally {
    /// Keeps `--callers` calls in flight until `until` completes, then waits for them. Each call gets its number.
    pub async fn drive<T>(
        &self,
        cluster: &Cluster<'_>,
        call: impl AsyncFn(u64) -> Result<()>,
        until: impl Future<Output = T>,
    ) -> T {
        let (next, is_done) = (Cell::new(0), Cell::new(false));
        let caller = async || {
            while !is_done.get() {
                self.record(call(next.replace(next.get() + 1))).await;
            }
        };
        let control = async {
            let result = until.await;
            is_done.set(true);
            result
        };
        tokio::join!(control, join_all((0..cluster.plan.options.callers).map(|_| caller()))).0
    }

    /// Makes one call.
    pub async fn record(&self, call: impl Future<Output = Result<()>>) {
        let started = Instant::now();
        let result = call.await;
        self.0.borrow_mut().latencies_ms.push(started.elapsed().as_secs_f64() * 1e3);
        if let Err(error) = result {
            self.0.borrow_mut().failed += 1;
            self.0.borrow_mut().last_error = format!("{error:#}");
            tokio::time::sleep(PAUSE_AFTER_FAILURE).await;
        }
    }

    /// The number of calls that have completed since the last [`Tally::take`].
    pub fn calls(&self) -> usize {
        self.0.borrow().latencies_ms.len()
    }

    /// Returns the outcomes so far, and starts again.
    pub fn take(&self) -> Outcomes {
        self.0.take()
    }
}

impl Outcomes {
    pub fn succeeded(&self) -> usize {
        self.latencies_ms.len() - self.failed
    }

    /// Fails if a call did.
    pub fn check(&self) -> Result<()> {
        ensure!(self.failed == 0, "{} calls failed, the last with: {}", self.failed, self.last_error);
        Ok(())
    }
}

/// Makes one call for each of `tenants`, with `--callers` in flight. Stops at the first error.
pub async fn for_each(
    cluster: &Cluster<'_>,
    tenants: Range<usize>,
    call: impl AsyncFn(usize) -> Result<()>,
) -> Result<()> {
    let next = Cell::new(tenants.start);
    let caller = async || {
        while next.get() < tenants.end {
            call(next.replace(next.get() + 1)).await?;
        }
        anyhow::Ok(())
    };
    try_join_all((0..cluster.plan.options.callers).map(|_| caller())).await.map(drop)
}
