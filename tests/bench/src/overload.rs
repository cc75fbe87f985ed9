//! The `overload` suite: a peer server under runaway queries and under ten times its sustainable request rate, and the
//! cost of tracing. `--only runaways,goodput,tracing` selects parts.

mod goodput;
mod runaways;
mod tracing;

use std::path::Path;

use anyhow::Result;

use crate::point_queries::{Connection, Target, runtime};
use crate::report::Report;

const SUITE: &str = "overload";

/// Runs the selected parts. `before` is a release without tracing, to compare with.
pub fn overload(report: &mut Report, before: Option<&Path>) -> Result<()> {
    runtime()?.block_on(async {
        if report.wants("runaways") {
            runaways::measure(report).await?;
        }
        if report.wants("goodput") {
            goodput::measure(report).await?;
        }
        if report.wants("tracing") {
            tracing::measure(report, before).await?;
        }
        Ok(())
    })
}
