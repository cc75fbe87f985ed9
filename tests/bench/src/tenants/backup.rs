//! The time of `annals backup --all` per database.

use std::path::Path;
use std::time::Instant;

use anyhow::Result;

use super::cluster::Cluster;
use crate::report::Report;

pub async fn measure(report: &mut Report, cluster: &Cluster<'_>) -> Result<()> {
    let directory = tempfile::tempdir_in(cluster.node.folder())?;
    for row in ["backup --all, first", "backup --all, unchanged"] {
        let started = Instant::now();
        all(cluster, directory.path()).await?;
        let ms = started.elapsed().as_secs_f64() * 1e3;
        cluster.value(report, row, ms / cluster.plan.databases as f64, "ms per database");
    }
    Ok(())
}

/// Backs up all databases to `directory`.
pub async fn all(cluster: &Cluster<'_>, directory: &Path) -> Result<()> {
    cluster.annals(&["backup", "--all", &annals_store::url_of(directory)]).await
}
