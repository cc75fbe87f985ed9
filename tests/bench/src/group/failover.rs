//! Write downtime when the leader is killed or stopped gracefully.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use annals_client::Client;
use anyhow::{Context, Result};

use super::{SCHEMA, put};
use crate::calls;
use crate::measure::percentile;
use crate::node::Node;
use crate::process::Signal;
use crate::report::Report;

const SUITE: &str = "operation";
/// Leaders that are lost in each way.
const TIMES: usize = 20;
/// Clients that write without a pause.
const WRITERS: usize = 8;
/// How long they write before and behind each loss.
const AROUND: Duration = Duration::from_millis(500);

/// When transactions were acknowledged.
type Acknowledged = Arc<Mutex<Vec<Instant>>>;

/// Loses the leader again and again while clients write; a call that fails, fails the run.
pub async fn failover(report: &mut Report, node: &Node, client: &Client) -> Result<()> {
    calls::create(client, SCHEMA).await?;
    let acknowledged = Acknowledged::default();
    let mut writers = tokio::task::JoinSet::new();
    for writer in 0..WRITERS {
        let (client, acknowledged) = (client.clone(), acknowledged.clone());
        writers.spawn(async move {
            for n in 0.. {
                put(&client, n * WRITERS + writer).await?;
                acknowledged.lock().expect("no holder panics").push(Instant::now());
            }
            anyhow::Ok(())
        });
    }
    let losses = async {
        for (row, signal) in [("leader killed", Signal::KILL), ("leader stopped", Signal::TERM)] {
            let mut gaps = Vec::new();
            for _ in 0..TIMES {
                gaps.push(lose(node, client, signal, &acknowledged).await?);
            }
            report.value(SUITE, &format!("{row}, p50"), percentile(gaps.clone(), 0.5), "ms");
            report.value(SUITE, &format!("{row}, longest"), percentile(gaps, 1.0), "ms");
        }
        anyhow::Ok(())
    };
    tokio::select! {
        lost = losses => lost,
        Some(ended) = writers.join_next() => ended?.context("a client's call failed"),
    }
}

/// Ends the leader's process and starts it again; the longest time without an acknowledgement, milliseconds.
async fn lose(node: &Node, client: &Client, signal: Signal, acknowledged: &Acknowledged) -> Result<f64> {
    let leader =
        node.transactors(client).await?.into_iter().find(|member| member.leads).context("no leader")?;
    acknowledged.lock().expect("no holder panics").clear();
    tokio::time::sleep(AROUND).await;
    node.end(&leader, signal).await?;
    node.run(&leader).await?;
    tokio::time::sleep(AROUND).await;
    let times = std::mem::take(&mut *acknowledged.lock().expect("no holder panics"));
    let gaps = times.windows(2).map(|pair| (pair[1] - pair[0]).as_secs_f64() * 1e3);
    gaps.max_by(f64::total_cmp).context("nothing was acknowledged")
}
