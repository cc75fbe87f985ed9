//! Write and query latency with and without a running index job.

use std::time::{Duration, Instant};

use annals_client::{Client, Read};
use anyhow::Result;

use super::{DATABASE, KEYS, SCHEMA, put};
use crate::calls;
use crate::measure::{Figure, percentile};
use crate::report::Report;

const SUITE: &str = "operation";
/// Index jobs that are watched.
const JOBS: usize = 5;
/// What each has to merge: transactions, and new pairs in one.
const NEWS: (usize, usize) = (200, 1_000);
/// How long calls are measured without a job.
const QUIET: Duration = Duration::from_secs(2);
const PATIENCE: Duration = Duration::from_secs(60);

/// Microseconds that calls took.
#[derive(Default)]
struct Times {
    puts: Vec<f64>,
    queries: Vec<f64>,
}

pub async fn indexing(report: &mut Report, client: &Client) -> Result<()> {
    calls::create(client, SCHEMA).await?;
    let (mut quiet, mut beside, mut jobs) = (Times::default(), Times::default(), Vec::new());
    for job in 0..JOBS {
        news(client, job).await?;
        let until = Instant::now() + QUIET;
        quiet.call(client, || Instant::now() < until).await?;
        let (started, indexer) = (Instant::now(), client.clone());
        let index = tokio::spawn(async move { indexer.checkpoint(DATABASE, PATIENCE).await });
        beside.call(client, || !index.is_finished()).await?;
        index.await??;
        jobs.push(started.elapsed().as_secs_f64());
    }
    report.figure(SUITE, "index job", Figure::of(jobs), "s");
    for (times, when) in [(quiet, "without an index job"), (beside, "beside an index job")] {
        for (times, what) in [(times.puts, "put"), (times.queries, "query")] {
            for (part, name) in [(0.5, "p50"), (0.99, "p99")] {
                report.value(SUITE, &format!("{what} {when}, {name}"), percentile(times.clone(), part), "us");
            }
        }
    }
    Ok(())
}

impl Times {
    /// One call after another for as long as `goes_on`.
    async fn call(&mut self, client: &Client, goes_on: impl Fn() -> bool) -> Result<()> {
        let query = "[:find ?value . :in $ ?key :where [?e :pair/key ?key] [?e :pair/value ?value]]";
        while goes_on() {
            let n = self.puts.len();
            self.puts.push(calls::timed(put(client, n)).await?);
            let (started, key) = (Instant::now(), format!("{:?}", format!("{:016}", n * 7919 % KEYS)));
            client.query(DATABASE, query, &[key], &Read::default()).await?.answer().await?;
            self.queries.push(started.elapsed().as_secs_f64() * 1e6);
        }
        Ok(())
    }
}

/// Writes many pairs that no index has.
async fn news(client: &Client, job: usize) -> Result<()> {
    let (transactions, pairs) = NEWS;
    for n in 0..transactions {
        let pair = |at: usize| {
            let key = (job * transactions + n) * pairs + at;
            format!("{{:pair/key \"new {key}\" :pair/value \"{}\"}}", key * 7919)
        };
        client.transact(DATABASE, &format!("[{}]", (0..pairs).map(pair).collect::<String>())).await?;
    }
    Ok(())
}
