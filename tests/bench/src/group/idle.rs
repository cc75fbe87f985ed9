//! The cost of ten thousand idle databases, and their effect on an active one.

use std::time::{Duration, Instant};

use annals_client::Client;
use annals_wire::v1::DatabaseOptions;
use anyhow::Result;

use super::{PUTS, SCHEMA, put};
use crate::calls;
use crate::measure::percentile;
use crate::node::Node;
use crate::process::cpu_seconds;
use crate::report::Report;

const SUITE: &str = "operation";
const DATABASES: usize = 10_000;
/// Databases that are being created at once.
const AT_ONCE: usize = 64;
/// How long the idle processes are watched.
const WATCHED: Duration = Duration::from_secs(20);

/// Commits before and right after ten thousand databases are created, then the processes' time while nothing happens.
pub async fn idle(report: &mut Report, node: &Node, client: &Client) -> Result<()> {
    calls::create(client, SCHEMA).await?;
    let before = puts(client).await?;
    let idle = busiest(node, client).await?;
    report.value(SUITE, "idle, busiest process", idle, "% of a core");
    let started = Instant::now();
    create(client).await?;
    let rate = DATABASES as f64 / started.elapsed().as_secs_f64();
    let after = puts(client).await?;
    report.value(SUITE, "creating databases", rate, "databases/s");
    report.value(SUITE, "put beside none, p50", before, "us");
    report.value(SUITE, "put beside 10,000, p50", after, "us");
    let idle = busiest(node, client).await?;
    report.value(SUITE, "idle beside 10,000, busiest process", idle, "% of a core");
    Ok(())
}

/// Watches the processes while nothing happens: the most that one of them uses, in hundredths of a core.
async fn busiest(node: &Node, client: &Client) -> Result<f64> {
    let processes = node.processes(client).await?;
    let started = Instant::now();
    let used = processes.iter().map(|id| cpu_seconds(*id)).collect::<Result<Vec<f64>, _>>()?;
    tokio::time::sleep(WATCHED).await;
    let mut shares = Vec::new();
    for (id, before) in processes.iter().zip(used) {
        shares.push((cpu_seconds(*id)? - before) / started.elapsed().as_secs_f64() * 100.0);
    }
    Ok(percentile(shares, 1.0))
}

async fn create(client: &Client) -> Result<()> {
    let mut tasks = tokio::task::JoinSet::new();
    for first in 0..AT_ONCE {
        let client = client.clone();
        tasks.spawn(async move {
            for n in (first..DATABASES).step_by(AT_ONCE) {
                client.create_database(&format!("idle-{n}"), DatabaseOptions::default(), false).await?;
            }
            anyhow::Ok(())
        });
    }
    while let Some(created) = tasks.join_next().await {
        created??;
    }
    Ok(())
}

async fn puts(client: &Client) -> Result<f64> {
    Ok(percentile(calls::latencies(PUTS, async |n| put(client, n).await).await?, 0.5))
}
