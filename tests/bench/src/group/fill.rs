//! The time that a member with an empty disk takes to catch up.

use std::path::PathBuf;
use std::time::Instant;

use annals_client::Client;
use annals_wire::v1::DatabaseOptions;
use anyhow::{Context, Result};

use super::DATABASE;
use crate::generate;
use crate::node::Node;
use crate::process::Signal;
use crate::report::Report;

const SUITE: &str = "operation";

/// Imports about so many datoms, empties the disk of a follower and waits until it follows again.
pub async fn fill(report: &mut Report, node: &Node, client: &Client, datoms: u64) -> Result<()> {
    client.create_database(DATABASE, DatabaseOptions::default(), false).await?;
    let data = tempfile::tempdir_in(node.folder())?;
    let files: Vec<PathBuf> = generate::write(data.path(), datoms, generate::SEED)?;
    let started = Instant::now();
    node.annals(&["import", DATABASE], &files)?;
    let rate = datoms as f64 / started.elapsed().as_secs_f64();
    report.value(SUITE, "import", rate, "datoms/s");
    let members = node.transactors(client).await?;
    let follower = members.into_iter().find(|member| !member.leads).context("no follower")?;
    node.end(&follower, Signal::KILL).await?;
    std::fs::remove_dir_all(node.data_of(&follower))?;
    let started = Instant::now();
    node.run(&follower).await?;
    let seconds = started.elapsed().as_secs_f64();
    report.value(SUITE, &format!("filling a member, {datoms} datoms"), seconds, "s");
    Ok(())
}
