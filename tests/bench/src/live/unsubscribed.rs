//! The latency of point queries and commits without subscribers, compared with an earlier release.
//!
//! One client alternates between both servers in short turns, and the servers are restarted for each round.

use std::path::Path;
use std::time::Instant;

use anyhow::Result;

use super::SUITE;
use crate::calls::DATABASE;
use crate::point_queries::{Target, alternate, compare, point_key, round};
use crate::report::Report;

const NAMES: [&str; 2] = ["before", "now"];

/// Reports the latencies of both releases, and their difference.
pub async fn measure(report: &mut Report, before: &Path, rounds: usize) -> Result<()> {
    let (mut queries, mut commits) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        let targets = [Target::start(Some(before), &[]).await?, Target::start(None, &[]).await?];
        queries.push(round(vec![targets[0].connect("shop")?, targets[1].connect("shop")?]).await?);
        let clients = [targets[0].node.client()?, targets[1].node.client()?];
        let commit = async |at: usize, n: usize| {
            let data = format!("[[:db/add [:item/key {}] :item/name \"renamed {n}\"]]", point_key(n));
            let started = Instant::now();
            clients[at].transact(DATABASE, &data).await?;
            Ok(started.elapsed().as_secs_f64() * 1e6)
        };
        commits.push(alternate(NAMES.len(), commit).await?);
    }
    compare(report, SUITE, "point", &NAMES, &queries, |_| 0);
    compare(report, SUITE, "commit", &NAMES, &commits, |_| 0);
    Ok(())
}
