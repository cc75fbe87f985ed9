//! A rolling restart under load. It is a rolling upgrade if another version bootstrapped the cluster.

use std::time::Duration;

use annals_client::{Client, Code, Profile};
use anyhow::{Context, Result};

use super::DATABASE;
use super::load::Load;
use crate::node::Node;
use crate::process::Signal;
use crate::report::Report;

/// Of load before the first restart, and behind each.
const PAUSE: Duration = Duration::from_secs(2);
const PATIENCE: Duration = Duration::from_secs(30);

/// Transactors, then peer servers; in each mix of versions an index is written too.
pub async fn rolling(report: &mut Report, node: &Node, client: &Client) -> Result<()> {
    let profile = Profile::load(&node.profile())?;
    let mut load = Load::start(client, || Client::new(&profile)).await?;
    tokio::time::sleep(PAUSE).await;
    load.tell(report, "steady")?;
    for server in node.transactors(client).await?.iter().chain(&node.peers(client).await?) {
        node.end(server, Signal::TERM).await?;
        node.run(server).await?;
        tokio::time::sleep(PAUSE).await;
        match client.checkpoint(DATABASE, PATIENCE).await {
            // The first version cannot be asked for one.
            Err(error) if error.code() == Code::Unsupported => {}
            written => drop(written.context("no index is written")?),
        }
    }
    load.tell(report, "rolling")?;
    load.finish().await
}
