//! Writes to all tenants through a leader kill and a backup, and checks that no commit failed and nothing was lost.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use annals_client::Read;
use anyhow::{Context, Result, ensure};
use tokio::time::sleep;

use super::cluster::Cluster;
use super::traffic::{Tally, for_each};
use super::{Layout, backup, data};
use crate::measure::percentile;
use crate::report::Report;

/// The number of databases that are read from the backup.
const SAMPLE: usize = 20;
const NOTE_INTERVAL: Duration = Duration::from_secs(10);
/// How long the killed leader stays down.
const OUTAGE: Duration = Duration::from_secs(5);

pub async fn run(report: &mut Report, cluster: &Cluster<'_>) -> Result<()> {
    let (databases, duration) =
        (cluster.plan.databases, Duration::from_secs(cluster.plan.options.soak_seconds));
    let (tally, acknowledged) = (Tally::default(), RefCell::new(vec![Vec::new(); databases]));
    let (directory, started) = (tempfile::tempdir_in(cluster.node.folder())?, Instant::now());
    let write = async |n: u64| {
        let tenant = n as usize % databases;
        let id = data::insert(cluster, tenant).await?;
        acknowledged.borrow_mut()[tenant].push(id);
        Ok(())
    };
    let events = async {
        let wait = async |report: &mut Report, until: Duration| {
            while started.elapsed() < until {
                sleep(NOTE_INTERVAL.min(until.saturating_sub(started.elapsed()))).await;
                cluster.note(report, &format!("{} commits after {:.0?}", tally.calls(), started.elapsed()));
            }
        };
        wait(report, duration / 4).await;
        if cluster.plan.layout == Layout::Replicated {
            let leader = cluster.leader().await?;
            cluster.note(report, "killing the leader");
            cluster.kill(leader).await?;
            sleep(OUTAGE).await;
            cluster.restart(leader).await?;
        }
        wait(report, duration / 2).await;
        let before_backup = acknowledged.borrow().clone();
        cluster.note(report, "backup begins");
        backup::all(cluster, directory.path()).await?;
        cluster.note(report, "backup is complete");
        wait(report, duration).await;
        anyhow::Ok(before_backup)
    };
    let before_backup = tally.drive(cluster, write, events).await?;
    let (outcomes, acknowledged) = (tally.take(), acknowledged.into_inner());
    let rate = outcomes.succeeded() as f64 / started.elapsed().as_secs_f64();
    cluster.value(report, "soak, writes", rate, "commits/s");
    cluster.value(report, "soak, slowest commit", percentile(outcomes.latencies_ms.clone(), 1.0), "ms");
    cluster.value(report, "soak, failed", outcomes.failed as f64, "commits");
    for_each(cluster, 0..databases, async |tenant| read_back(cluster, tenant, &acknowledged[tenant]).await)
        .await?;
    cluster.value(report, "soak, read back", outcomes.succeeded() as f64, "commits");
    for tenant in (0..databases).step_by(databases.div_ceil(SAMPLE)) {
        check_backup(cluster, directory.path(), tenant, &before_backup[tenant])?;
    }
    outcomes.check()?;
    ensure!(
        acknowledged.iter().all(|ids| !ids.is_empty()),
        "the time did not suffice to write to all tenants"
    );
    Ok(())
}

/// Checks that the cluster has the documents `ids`, with their texts.
async fn read_back(cluster: &Cluster<'_>, tenant: usize, ids: &[u64]) -> Result<()> {
    let (name, mut missing) = (data::name(tenant), BTreeSet::from_iter(ids.iter().copied()));
    let query = "[:find ?id ?text :where [?e :doc/id ?id] [?e :doc/text ?text]]";
    let mut rows = cluster.client.query(&name, query, &[], &Read::default()).await?;
    while let Some(row) = rows.next().await? {
        let id = u64::try_from(row[0].as_long().context("an id is not a number")?)?;
        if row[1].as_str() == Some(cluster.corpus.text(id)) {
            missing.remove(&id);
        }
    }
    ensure!(missing.is_empty(), "{name} has lost {} of {} documents", missing.len(), ids.len());
    Ok(())
}

/// Checks that the backup has the documents `ids`. Without a profile, the command cannot read them from the cluster.
fn check_backup(cluster: &Cluster<'_>, directory: &Path, tenant: usize, ids: &[u64]) -> Result<()> {
    let (name, query) = (data::name(tenant), "[:find ?id :where [?e :doc/id ?id] [?e :doc/text]]");
    let mut command = Command::new(cluster.node.command().get_program());
    let output = command.args(["query", &name, query, "--store"]).arg(directory).output()?;
    ensure!(output.status.success(), "cannot query the backup: {}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout)?;
    let found: BTreeSet<u64> = text.split(['[', ']']).filter_map(|id| id.parse().ok()).collect();
    let missing = ids.iter().filter(|id| !found.contains(id)).count();
    ensure!(missing == 0, "the backup of {name} is missing {missing} of {} documents", ids.len());
    Ok(())
}
