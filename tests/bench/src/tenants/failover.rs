//! The delay of commits when the leader is killed, and the time from the start of a peer server to its first result.

use std::time::{Duration, Instant};

use annals_client::{Client, Profile};
use anyhow::Result;
use tokio::time::sleep;

use super::cluster::Cluster;
use super::traffic::{Tally, Traffic};
use super::{Layout, SUITE, data};
use crate::measure::{Figure, percentile};
use crate::report::Report;

const ROUNDS: u64 = 3;
/// How long clients write before and after a kill, and the pause after a restart.
const MARGIN: Duration = Duration::from_secs(2);

pub async fn measure(report: &mut Report, cluster: &Cluster<'_>) -> Result<()> {
    if cluster.plan.layout == Layout::Single {
        return Ok(());
    }
    let (mut failovers, mut starts) = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        failovers.push(failover_ms(cluster).await?);
    }
    report.figure(SUITE, &cluster.row("failover, slowest commit"), Figure::of(failovers), "ms");
    for round in 0..ROUNDS {
        starts.push(first_result_ms(cluster, round).await?);
    }
    report.figure(SUITE, &cluster.row("new peer server, first result"), Figure::of(starts), "ms");
    Ok(())
}

/// Kills the leader during small commits to all databases, and returns the latency of the slowest.
async fn failover_ms(cluster: &Cluster<'_>) -> Result<f64> {
    let (tally, client) = (Tally::default(), &cluster.client);
    let write = async |n| data::update(client, Traffic::Uniform.tenant(n, cluster.plan.databases), n).await;
    let kill = async {
        sleep(MARGIN).await;
        let leader = cluster.leader().await?;
        tally.take().check()?;
        cluster.kill(leader).await?;
        tally.record(write(0)).await;
        sleep(MARGIN).await;
        anyhow::Ok(leader)
    };
    cluster.restart(tally.drive(cluster, &write, kill).await?).await?;
    sleep(MARGIN).await;
    let outcomes = tally.take();
    outcomes.check()?;
    Ok(percentile(outcomes.latencies_ms, 1.0))
}

/// Replaces a peer server with a new process, and queries it once it is ready.
async fn first_result_ms(cluster: &Cluster<'_>, round: u64) -> Result<f64> {
    // The first one listens on a port that the system chooses, so only the last keeps its address.
    let profile = &cluster.profile;
    let last = profile.endpoints.len() - 1;
    let client =
        Client::new(&Profile { endpoints: vec![profile.endpoints[last].clone()], ..profile.clone() })?;
    cluster.kill(profile.transactors.len() + last).await?;
    let started = Instant::now();
    cluster.restart(profile.transactors.len() + last).await?;
    data::query(&client, Traffic::Uniform.tenant(round, cluster.plan.databases), round).await?;
    let elapsed = started.elapsed();
    sleep(MARGIN).await;
    Ok(elapsed.as_secs_f64() * 1e3)
}
