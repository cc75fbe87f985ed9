//! The `wire` suite: one durable node, accessed over gRPC and TLS on loopback.
//!
//! The node is an `annals dev` process built with the same profile. The lower bound is a bare tonic server in another
//! process. Measurements alternate, so both run under the same conditions.

pub mod floor;
mod load;
mod points;

use annals_client::Client;
use anyhow::Result;

use crate::measure::percentile;
use crate::node::Node;
use crate::report::Report;

const SUITE: &str = "wire";

/// Point queries, durable transactions, an import, a large result.
pub fn wire(report: &mut Report) -> Result<()> {
    Node::start(&[])?.measure(async |node, client| measure(report, node, client).await)
}

async fn measure(report: &mut Report, node: &Node, client: &Client) -> Result<()> {
    load::prepare(client).await?;
    points::queries(report, node, client).await?;
    points::transactions(report, node, client).await?;
    load::import(report, node, client).await?;
    load::rows(report, client).await?;
    points::beside_large(report, client).await
}

/// The middle one of times in microseconds.
fn p50(times: Vec<f64>) -> f64 {
    percentile(times, 0.5)
}
