//! The CPU time of all servers per query, small commit and stored function call.

use anyhow::Result;
use tokio::time::sleep;

use super::cluster::Cluster;
use super::data;
use super::traffic::{Tally, for_each};
use crate::report::Report;

pub async fn measure(report: &mut Report, cluster: &Cluster<'_>) -> Result<()> {
    let client = &cluster.client;
    per_call(report, cluster, "query", async |tenant, n| data::query(client, tenant, n).await).await?;
    per_call(report, cluster, "commit", async |tenant, n| data::update(client, tenant, n).await).await?;
    per_call(report, cluster, "function call", async |tenant, n| data::call_function(client, tenant, n).await)
        .await
}

async fn per_call(
    report: &mut Report,
    cluster: &Cluster<'_>,
    kind: &str,
    call: impl AsyncFn(usize, u64) -> Result<()>,
) -> Result<()> {
    // Loading a database and planning its query happen once per peer server, and are not measured.
    let peers = cluster.profile.endpoints.len();
    for_each(cluster, 0..cluster.plan.databases * peers, async |n| call(n / peers, n as u64).await).await?;
    for (load, traffic, databases) in cluster.loads(4) {
        let tally = Tally::default();
        let window = async {
            sleep(cluster.plan.duration / 5).await;
            tally.take().check()?;
            let before = cluster.cpu_seconds()?;
            sleep(cluster.plan.duration).await;
            anyhow::Ok((cluster.cpu_seconds()? - before, tally.take()))
        };
        let (seconds, outcomes) =
            tally.drive(cluster, async |n| call(traffic.tenant(n, databases), n).await, window).await?;
        let calls = outcomes.succeeded() as f64;
        cluster.value(report, &format!("CPU per {kind}, {load}"), seconds * 1e6 / calls, "us");
        let rate = calls / cluster.plan.duration.as_secs_f64();
        cluster.value(report, &format!("{kind} rate, {load}"), rate, "calls/s");
        outcomes.check()?;
    }
    Ok(())
}
