//! The standalone suite: durable commits to a directory through `annalsdb`, and the memory of the command line as a
//! thin client.
//!
//! `opponents/commits.py` and `opponents/commits.clj` commit the same items to SQLite and Datalevin.

use std::io::Read;
use std::path::Path;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use annalsdb::Client;
use anyhow::{Context, Result, ensure};
use tokio::runtime::Runtime;

use crate::measure::Figure;
use crate::node::Node;
use crate::process::memory_mib;
use crate::report::Report;

/// The name of the suite.
pub const SUITE: &str = "standalone";
const DATABASE: &str = "bench";
const SCHEMA: &str = "[{:db/ident :item/id :db/valueType :db.type/long :db/cardinality :db.cardinality/one
                        :db/unique :db.unique/identity}
                       {:db/ident :item/text :db/valueType :db.type/string :db/cardinality :db.cardinality/one}]";
const BATCHES: usize = 5;
/// The length of a batch, and of the warm-up.
const BATCH: Duration = Duration::from_secs(1);
/// The fields of `/proc/PID/status` to report.
const MEMORY: [(&str, &str); 3] = [("VmHWM", "resident"), ("RssAnon", "anonymous"), ("RssFile", "mapped")];
const MB_PER_MIB: f64 = 1.048_576;

/// Runs the parts `commits` and `memory`. The databases are created in `work`, like those of the baselines.
pub fn standalone(report: &mut Report, work: &Path) -> Result<()> {
    if report.wants("memory") {
        thin_client_memory(report)?;
    }
    if report.wants("commits") {
        for (row, threads) in [("one at a time", 1), ("16 threads", 16)] {
            report.figure(SUITE, row, commit_rate(work, threads)?, "commits/s");
        }
    }
    Ok(())
}

/// Measures commits to a new database, and checks that a new client finds all of them.
fn commit_rate(work: &Path, threads: usize) -> Result<Figure> {
    std::fs::create_dir_all(work)?;
    let directory = tempfile::tempdir_in(work)?;
    let target = directory.path().to_str().context("the work directory is not UTF-8")?;
    let runtime = Runtime::new()?;
    let client = runtime.block_on(async {
        let client = annalsdb::connect(target).await?;
        client.create_database(DATABASE, Default::default(), false).await?;
        client.transact(DATABASE, SCHEMA).await.map(|_| client)
    })?;
    let writers = Writers::default();
    let rates = writers.run(&runtime, &client, threads)?;
    let stored = runtime.block_on(async {
        let db = annalsdb::connect(target).await?.db(DATABASE).await?;
        db.query("[:find (count ?e) . :where [?e :item/text]]", &[]).await
    })?;
    let acknowledged = writers.acknowledged.into_inner();
    ensure!(stored.as_long() == Some(acknowledged.try_into()?), "{stored} items instead of {acknowledged}");
    Ok(Figure::of(rates))
}

/// The state shared by threads that each commit one item at a time.
#[derive(Default)]
struct Writers {
    next_id: AtomicU64,
    acknowledged: AtomicU64,
    stop: AtomicBool,
}

impl Writers {
    /// Returns the commits per second of each batch.
    fn run(&self, runtime: &Runtime, client: &Client, threads: usize) -> Result<Vec<f64>> {
        std::thread::scope(|scope| {
            let writers: Vec<_> =
                (0..threads).map(|_| scope.spawn(|| runtime.block_on(self.write(client)))).collect();
            std::thread::sleep(BATCH);
            let rates = (0..BATCHES).map(|_| self.rate()).collect();
            self.stop.store(true, Ordering::Relaxed);
            for writer in writers {
                writer.join().ok().context("a writer panicked")??;
            }
            Ok(rates)
        })
    }

    async fn write(&self, client: &Client) -> Result<()> {
        while !self.stop.load(Ordering::Relaxed) {
            let id = self.next_id.fetch_add(1, Ordering::Relaxed);
            client.transact(DATABASE, &format!(r#"[{{:item/id {id} :item/text "item {id}"}}]"#)).await?;
            self.acknowledged.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }

    fn rate(&self) -> f64 {
        let (started, before) = (Instant::now(), self.acknowledged.load(Ordering::Relaxed));
        std::thread::sleep(BATCH);
        (self.acknowledged.load(Ordering::Relaxed) - before) as f64 / started.elapsed().as_secs_f64()
    }
}

fn thin_client_memory(report: &mut Report) -> Result<()> {
    let node = Node::start(&[])?;
    node.annals(&["db", "create", DATABASE], &[])?;
    for rows in [1_000_000, 10_000_000] {
        for ((_, kind), mib) in MEMORY.iter().zip(peaks_while_streaming(&node, rows)?) {
            report.value(SUITE, &format!("{rows} rows, {kind}"), mib * MB_PER_MIB, "MB");
        }
    }
    Ok(())
}

/// Reads `rows` rows from `annals query`, and returns the highest value of each field of [`MEMORY`], in MiB.
fn peaks_while_streaming(node: &Node, rows: usize) -> Result<[f64; 3]> {
    let query =
        format!("[:find ?a ?b :where [(range 0 {}) [?a ...]] [(range 0 1000) [?b ...]]]", rows / 1000);
    let mut child = node.command().args(["query", DATABASE, &query]).stdout(Stdio::piped()).spawn()?;
    let mut output = child.stdout.take().context("the output is a pipe")?;
    let (mut peaks, mut lines, mut buffer) = ([0.0_f64; 3], 0, vec![0; 1 << 16]);
    while let length @ 1.. = output.read(&mut buffer)? {
        lines += buffer[..length].iter().filter(|byte| **byte == b'\n').count();
        for (peak, (field, _)) in peaks.iter_mut().zip(MEMORY) {
            // The process may exit before its last output is read.
            *peak = peak.max(memory_mib(child.id(), field).unwrap_or_default());
        }
    }
    ensure!(child.wait()?.success(), "annals query failed");
    ensure!(lines == rows, "{lines} rows instead of {rows}");
    Ok(peaks)
}
