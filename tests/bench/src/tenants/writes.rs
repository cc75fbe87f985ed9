//! The sustained rate at which new documents are committed.

use std::time::{Duration, Instant};

use anyhow::Result;
use tokio::time::sleep;

use super::cluster::Cluster;
use super::data;
use super::traffic::Tally;
use crate::measure::percentile;
use crate::report::Report;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);
const SAMPLES_PER_NOTE: usize = 5;

/// The state of indexing in the whole group.
struct Indexing {
    jobs: f64,
    /// Rejections by the writer. Clients retry them, so they are not failures.
    rejected: f64,
    novelty_mb: f64,
}

pub async fn measure(report: &mut Report, cluster: &Cluster<'_>) -> Result<()> {
    for (load, traffic, databases) in cluster.loads(1) {
        let tally = Tally::default();
        let write = async |n| data::insert(cluster, traffic.tenant(n, databases)).await.map(drop);
        let window = async {
            let before = warm_up(report, cluster, &tally).await?;
            let (earlier, started) = (tally.take(), Instant::now());
            sleep(cluster.plan.duration).await;
            let (outcomes, seconds) = (tally.take(), started.elapsed().as_secs_f64());
            let after = Indexing::read(cluster).await?;
            let mut value =
                |row: &str, value, unit| cluster.value(report, &format!("{row}, {load}"), value, unit);
            value("writes", outcomes.succeeded() as f64 / seconds, "commits/s");
            if !outcomes.latencies_ms.is_empty() {
                value("write p99", percentile(outcomes.latencies_ms.clone(), 0.99), "ms");
            }
            value("index jobs", after.jobs - before.jobs, "jobs");
            value("growth of the novelty metric", after.novelty_mb - before.novelty_mb, "MB");
            value("rejected and retried", after.rejected - before.rejected, "commits");
            anyhow::Ok([earlier, outcomes])
        };
        let [earlier, measured] = tally.drive(cluster, write, window).await?;
        let all = [earlier, measured, tally.take()];
        let failed: usize = all.iter().map(|outcomes| outcomes.failed).sum();
        cluster.value(report, &format!("failed, with the warm-up, {load}"), failed as f64, "commits");
        if let Some(error) = all.iter().find_map(|outcomes| outcomes.check().err()) {
            cluster.note(report, &error.to_string());
        }
    }
    Ok(())
}

/// Waits until index jobs complete and novelty has stopped growing. Until then, writes only fill memory.
async fn warm_up(report: &mut Report, cluster: &Cluster<'_>, tally: &Tally) -> Result<Indexing> {
    let (started, mut last) = (Instant::now(), Indexing::read(cluster).await?);
    let (first_jobs, mut samples) = (last.jobs, 0_usize);
    loop {
        sleep(SAMPLE_INTERVAL).await;
        let (now, elapsed) = (Indexing::read(cluster).await?, started.elapsed());
        let jobs = now.jobs - first_jobs;
        let is_steady =
            jobs > 0.0 && now.novelty_mb <= last.novelty_mb && elapsed >= cluster.plan.duration / 5;
        let is_late = elapsed.as_secs() >= cluster.plan.options.wait_seconds;
        samples += 1;
        if is_steady || is_late || samples.is_multiple_of(SAMPLES_PER_NOTE) {
            let state = match (is_steady, is_late) {
                (true, _) => "complete",
                (false, true) => "INCOMPLETE",
                (false, false) => "running",
            };
            let progress = format!(
                "{} commits, {jobs} index jobs, novelty metric {:.0} MB",
                tally.calls(),
                now.novelty_mb
            );
            cluster.note(report, &format!("warm-up {state} after {elapsed:.0?}: {progress}"));
        }
        if is_steady || is_late {
            return Ok(now);
        }
        last = now;
    }
}

impl Indexing {
    async fn read(cluster: &Cluster<'_>) -> Result<Indexing> {
        let names =
            ["annals_index_job_seconds_count", "annals_transactions_refused_total", "annals_novelty_bytes"];
        let members = cluster.metrics(names).await?;
        Ok(Indexing {
            jobs: members.iter().map(|[jobs, ..]| jobs).sum(),
            rejected: members.iter().map(|[_, rejected, _]| rejected).sum(),
            novelty_mb: members.iter().map(|[.., bytes]| bytes / 1e6).fold(0.0, f64::max),
        })
    }
}
