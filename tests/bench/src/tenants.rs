//! The `tenants` suite: one database per customer, on one node and on three transactors with two peer servers, compared
//! with a schema per tenant in PostgreSQL.
//!
//! Each layout runs twice: with ten databases for the reference figures, and with all. `--only` selects among
//! [`PARTS`]. The parts share a cluster, and run in that order, so that the backlog of `writes` does not disturb the
//! others. A part that fails is reported, and fails the run after the remaining parts.

mod backup;
mod cluster;
mod cpu;
mod data;
mod failover;
mod neighbours;
mod schemas;
mod soak;
mod traffic;
mod writes;

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum};

use crate::live::{self, positive};
use crate::report::Report;
use cluster::Cluster;
use traffic::Traffic;

const SUITE: &str = "tenants";
/// `soak` runs only if it is named.
const PARTS: [&str; 6] = ["cpu", "backup", "neighbours", "failover", "writes", "soak"];
/// The parts that also run with [`FEW`] databases.
const REFERENCE_PARTS: [&str; 3] = ["cpu", "failover", "writes"];
const FEW: usize = 10;

/// The command-line options of the suite.
#[derive(Args)]
#[group(id = "tenants")]
#[command(next_help_heading = "Options of the tenants suite, which also takes --seconds and --set")]
pub struct Options {
    /// The number of databases
    #[arg(long, value_name = "N", default_value = "10000", value_parser = positive())]
    databases: usize,
    /// The clusters to measure; comma-separated
    #[arg(long, value_enum, value_delimiter = ',', default_value = "1,3+2")]
    layouts: Vec<Layout>,
    /// How calls are distributed over the databases; comma-separated
    #[arg(long, value_enum, value_delimiter = ',', default_value = "uniform,zipf")]
    traffic: Vec<Traffic>,
    /// Omit the reference figures with ten databases
    #[arg(long)]
    no_reference: bool,
    /// The size of the text in a write of the parts `writes` and `soak`
    #[arg(long, value_name = "BYTES", default_value = "4000", value_parser = positive())]
    write_bytes: usize,
    /// The number of calls in flight
    #[arg(long, value_name = "N", default_value = "64", value_parser = positive())]
    callers: usize,
    /// The memory limit of each process
    #[arg(long, value_name = "SIZE", default_value = "2GiB")]
    memory_limit: String,
    /// The store that the servers share; each cluster leaves its segments under a new prefix [default: a directory]
    #[arg(long, value_name = "URL")]
    shared_store: Option<String>,
    /// The duration of the part `soak`
    #[arg(long, value_name = "N", default_value = "600")]
    soak_seconds: u64,
    /// The maximum duration of the warm-up of `writes`, and of one backup
    #[arg(long, value_name = "N", default_value = "600")]
    wait_seconds: u64,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Layout {
    /// a transactor and a peer server in one process
    #[value(name = "1")]
    Single,
    /// three transactors and two peer servers
    #[value(name = "3+2")]
    Replicated,
}

/// Runs the selected parts. `shared` has the options that this suite shares with the live suite.
pub fn tenants(report: &mut Report, options: &Options, shared: &live::Options, baseline: bool) -> Result<()> {
    let duration = Duration::from_secs(shared.seconds as u64);
    let is_selected = |part: &&str| if *part == "soak" { report.names(part) } else { report.wants(part) };
    let parts: Vec<&str> = PARTS.into_iter().filter(is_selected).collect();
    ensure!(!parts.is_empty(), "--only names none of {}", PARTS.join(", "));
    let reference: Vec<&str> = parts.iter().copied().filter(|part| REFERENCE_PARTS.contains(part)).collect();
    let mut failed = Vec::new();
    for &layout in &options.layouts {
        for (databases, parts, is_reference) in [(FEW, &reference, true), (options.databases, &parts, false)]
        {
            if is_reference && (options.no_reference || parts.is_empty()) {
                continue;
            }
            let plan = cluster::Plan { options, layout, databases, is_reference, duration };
            Cluster::run(plan, &shared.set, async |cluster| {
                failed.extend(run_parts(report, cluster, parts).await);
            })?;
        }
    }
    if baseline {
        schemas::measure(report, options, duration)?;
    }
    ensure!(failed.is_empty(), "these parts failed: {}", failed.join("; "));
    Ok(())
}

/// Creates the databases and runs `parts`. Returns the names of those that failed.
async fn run_parts(report: &mut Report, cluster: &Cluster<'_>, parts: &[&str]) -> Vec<String> {
    let mut failed = Vec::new();
    for &part in ["set-up"].iter().chain(parts) {
        cluster.note(report, &format!("{part} begins"));
        let started = Instant::now();
        let result = match part {
            "set-up" => data::create_all(report, cluster).await,
            "cpu" => cpu::measure(report, cluster).await,
            "backup" => backup::measure(report, cluster).await,
            "neighbours" => neighbours::measure(report, cluster).await,
            "failover" => failover::measure(report, cluster).await,
            "writes" => writes::measure(report, cluster).await,
            _ => soak::run(report, cluster).await,
        };
        let peak = cluster.peaks_mib().into_values().fold(0.0, f64::max);
        cluster.note(report, &format!("{part} took {:.0?}; peak memory {peak:.0} MiB", started.elapsed()));
        if let Err(error) = result {
            cluster.note(report, &format!("FAILED {part}: {error:#}"));
            cluster.last_words().lines().for_each(|line| report.note(SUITE, line));
            failed.push(cluster.row(part));
            if part == "set-up" {
                break;
            }
        }
    }
    for (server, peak) in cluster.peaks_mib() {
        cluster.value(report, &format!("peak memory, {server}"), peak, "MiB");
    }
    failed
}
