//! The `wire` suite: one durable node, accessed over gRPC and TLS on loopback.
//!
//! The node is an `annals dev` process built with the same profile. The lower bound is a bare tonic server in another
//! process. Measurements alternate, so both run under the same conditions.

pub mod floor;
mod load;
mod points;
mod socket;

use anyhow::{Context, Result};

use crate::measure::{Figure, percentile};
use crate::node::Node;
use crate::report::Report;

const SUITE: &str = "wire";
/// The database of points and rows.
const DATABASE: &str = "bench";

/// Point queries, durable transactions, an import, a large result.
pub fn wire(report: &mut Report) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    runtime.block_on(async {
        let node = Node::start(&[])?;
        let measured = measure(report, &node).await;
        measured.with_context(|| format!("the node says:\n{}", node.last_words()))
    })
}

async fn measure(report: &mut Report, node: &Node) -> Result<()> {
    let client = node.client()?;
    load::prepare(&client).await?;
    points::queries(report, node, &client).await?;
    points::transactions(report, node, &client).await?;
    load::import(report, node, &client).await?;
    load::rows(report, &client).await?;
    points::beside_large(report, &client).await
}

/// The middle one of times in microseconds.
fn p50(times: Vec<f64>) -> f64 {
    percentile(times, 0.5)
}

/// A figure of the middles of several batches.
fn figure(middles: Vec<f64>) -> Figure {
    Figure::of(middles)
}
