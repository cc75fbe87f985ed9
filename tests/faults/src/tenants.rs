//! A thin load on many databases. Each has its own sessions and its own history.

use std::ops::Range;

use anyhow::{Context, Result, ensure};
use tokio::task::JoinSet;

use crate::check::check;
use crate::cluster::Cluster;
use crate::load::Load;

/// The pause between two calls of a session.
const PAUSE_MS: Range<u64> = 500..1_500;

/// The name and the load of each database.
pub struct Tenants(Vec<(String, Load)>);

impl Tenants {
    /// Creates `count` databases, each with a session on each of two peer servers.
    ///
    /// # Errors
    /// If a database cannot be created.
    pub async fn start(cluster: &Cluster, count: usize, seed: u64) -> Result<Tenants> {
        let (clients, mut loads) = ([cluster.client(0)?, cluster.client(1)?], Vec::new());
        for number in 0..count {
            let (name, seed) = (format!("tenant-{number}"), seed.wrapping_add(2 * number as u64));
            let load = Load::start(&name, clients.to_vec(), PAUSE_MS, seed).await?;
            loads.push((name, load));
        }
        Ok(Tenants(loads))
    }

    /// Stops the sessions, and checks the history of each database.
    ///
    /// # Errors
    /// If a call has failed, a history violates a rule, or no database has been indexed.
    pub async fn check(self, cluster: &Cluster) -> Result<()> {
        let (client, count, mut checks) = (cluster.client(0)?, self.0.len(), JoinSet::new());
        if count == 0 {
            return Ok(());
        }
        for (name, load) in self.0 {
            ensure!(load.failures() == 0, "calls to {name} failed: {}", load.errors());
            let client = client.clone();
            checks.spawn(async move {
                let history = load.stop(&client).await.with_context(|| name.clone())?;
                let violations = check(&history);
                ensure!(violations.is_empty(), "{name}: {}", violations[0]);
                Ok(history.events.len())
            });
        }
        let calls = checks.join_all().await.into_iter().sum::<Result<usize>>()?;
        let databases = client.list_databases().await?;
        let indexed = databases.iter().filter(|it| it.name.starts_with("tenant-") && it.root_t > 0).count();
        ensure!(indexed > 0, "none of the {count} tenants has an index");
        println!("{calls} calls to {count} tenants, {indexed} of them indexed, violate no rule");
        Ok(())
    }
}
