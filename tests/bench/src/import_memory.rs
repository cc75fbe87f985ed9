//! `annals-bench import-memory`: the peak memory of three transactors and a peer server during an import.
//!
//! Each server gets the limit as `memory.limit`. The kernel does not enforce it, so the run fails if a peak exceeds it.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use annals_client::Client;
use annals_store::MemoryConfig;
use annals_wire::v1::DatabaseOptions;
use anyhow::{Context, Result, ensure};
use clap::Args;

use crate::generate;
use crate::node::Node;
use crate::process::memory_mib;
use crate::report::Report;

const SUITE: &str = "import-memory";
const DATABASE: &str = "bench";
/// The time for the members to adopt the last index and purge their logs.
const SETTLE: Duration = Duration::from_secs(3);
const INDEX_TIMEOUT: Duration = Duration::from_secs(600);
const MIB: f64 = (1 << 20) as f64;

#[derive(Args)]
pub struct Arguments {
    /// Approximate number of datoms
    #[arg(long, value_name = "N", default_value = "10000000")]
    datoms: u64,
    /// The memory limit of each server
    #[arg(long, value_name = "SIZE", default_value = "1GiB")]
    limit: String,
    /// Print tab-separated values
    #[arg(long)]
    tsv: bool,
}

/// Imports the generated catalogue, and reports the time, the peak memory of each server and the size of each log.
pub fn run(arguments: &Arguments) -> Result<()> {
    let limit = arguments.limit.parse().map_err(anyhow::Error::msg).context("--limit is not a size")?;
    let limit_mib = MemoryConfig { limit: Some(limit) }.limit_bytes() as f64 / MIB;
    let [transactors, peers] =
        ["transactor", "peer-server"].map(|kind| format!("{kind}.memory.limit={}", arguments.limit));
    let node = Node::start(&["--nodes", "3", "--set", &transactors, "--set", &peers])?;
    let mut report = Report::new(arguments.tsv, Vec::new());
    node.measure(async |node, client| {
        let peak_mib = measure(&mut report, node, client, arguments.datoms).await?;
        ensure!(peak_mib <= limit_mib, "a server reached {peak_mib:.0} MiB, above its limit");
        Ok(())
    })
}

/// Returns the highest peak, in MiB.
async fn measure(report: &mut Report, node: &Node, client: &Client, datoms: u64) -> Result<f64> {
    let mut figure = |row: &str, value, unit| report.value(SUITE, row, value, unit);
    client.create_database(DATABASE, DatabaseOptions::default(), false).await?;
    let data = tempfile::tempdir_in(node.folder())?;
    let files: Vec<PathBuf> = generate::write(data.path(), datoms, generate::SEED)?;
    let started = Instant::now();
    // Without a temporary directory, there is no bulk load, which would spare the servers.
    let mut import = node.command();
    let ran =
        import.env("TMPDIR", data.path().join("none")).args(["import", DATABASE]).args(&files).output()?;
    ensure!(ran.status.success(), "the import failed: {}", String::from_utf8_lossy(&ran.stderr));
    figure(&format!("import of {datoms} datoms"), started.elapsed().as_secs_f64(), "s");
    client.checkpoint(DATABASE, INDEX_TIMEOUT).await?;
    tokio::time::sleep(SETTLE).await;
    let (members, mut highest) = (node.transactors(client).await?, 0.0_f64);
    for server in members.iter().chain(&node.peers(client).await?) {
        let peak = memory_mib(server.process, "VmHWM").with_context(|| format!("{} exited", server.name))?;
        let role = if server.leads { " (leader)" } else { "" };
        figure(&format!("peak memory, {}{role}", server.name), peak, "MiB");
        highest = highest.max(peak);
    }
    for member in &members {
        figure(&format!("raft log, {}", member.name), size_mib(&node.data_of(member).join("raft"))?, "MiB");
    }
    Ok(highest)
}

fn size_mib(directory: &Path) -> Result<f64> {
    let sizes = fs::read_dir(directory)?.map(|file| Ok(file?.metadata()?.len()));
    Ok(sizes.sum::<Result<u64>>()? as f64 / MIB)
}
