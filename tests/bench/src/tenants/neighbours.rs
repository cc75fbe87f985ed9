//! The commit latency of one tenant, alone and next to the expensive work of others.

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::Result;
use futures_util::future::join_all;
use tokio::time::sleep;

use super::cluster::Cluster;
use super::traffic::Tally;
use super::{backup, data};
use crate::generate;
use crate::measure::percentile;
use crate::report::Report;

/// Commits start at this interval even if earlier ones are pending, so that a stall counts for its whole duration.
const INTERVAL: Duration = Duration::from_millis(10);
/// The time for the other work to begin, and for the servers to finish it afterwards.
const SETTLE: Duration = Duration::from_secs(1);
const IMPORT_DATOMS: u64 = 1_000_000;
/// The database of the slow function, which searches all of its documents.
const OFFICE: &str = "office";
const SEARCH: &str = "[{:db/ident :doc/search :db/fn {:params [?word]
  :where [[?e :doc/text ?text] [(clojure.string/lower-case ?text) ?lower] [(clojure.string/includes? ?lower ?word)]]
  :tx [[:db/add ?e :db/doc ?word]]}}]";
const SEARCHES_PER_TRANSACTION: usize = 10;

pub async fn measure(report: &mut Report, cluster: &Cluster<'_>) -> Result<()> {
    let (client, directory) = (&cluster.client, tempfile::tempdir_in(cluster.node.folder())?);
    let files = generate::write(directory.path(), IMPORT_DATOMS, generate::SEED)?;
    let files: Vec<String> = files.iter().map(|file| file.display().to_string()).collect();
    data::create(client, OFFICE).await?;
    client.transact(OFFICE, SEARCH).await?;
    let text = "Die Gebühr für März ist fällig. ".repeat(700);
    for id in 0..200 {
        client.transact(OFFICE, &format!("[{}]", data::document(id, &format!("{text}{id}")))).await?;
    }
    let searches: String =
        (0..SEARCHES_PER_TRANSACTION).map(|n| format!("[:doc/search \"word {n}\"]")).collect();
    let search = async |_| Ok(client.transact(OFFICE, &format!("[{searches}]")).await.map(drop)?);
    let started = Instant::now();
    search(0).await?;
    cluster.value(report, "slow transaction", started.elapsed().as_secs_f64() * 1e3, "ms");

    next_to(report, cluster, "alone", async |_| std::future::pending().await).await?;
    next_to(report, cluster, "next to a slow function", search).await?;
    let back_up = async |round| backup::all(cluster, &directory.path().join(format!("backup-{round}"))).await;
    next_to(report, cluster, "next to backup --all", back_up).await?;
    let import = async |round| {
        let database = format!("import-{round}");
        client.create_database(&database, Default::default(), false).await?;
        let arguments = ["import", &database].into_iter().chain(files.iter().map(String::as_str));
        cluster.annals(&arguments.collect::<Vec<_>>()).await
    };
    next_to(report, cluster, "next to an import", import).await
}

/// Measures small commits to one database while `work` is repeated. It gets the number of the round.
async fn next_to(
    report: &mut Report,
    cluster: &Cluster<'_>,
    row: &str,
    work: impl AsyncFn(u64) -> Result<()>,
) -> Result<()> {
    let (tally, rounds) = (Tally::default(), Cell::new(0));
    let commit = async |n: u32| {
        sleep(SETTLE + INTERVAL * n).await;
        tally.record(data::update(&cluster.client, 0, n.into())).await;
    };
    let commits = (0..cluster.plan.duration.div_duration_f64(INTERVAL) as u32).map(&commit);
    let repeat = async {
        loop {
            if let Err(error) = work(rounds.replace(rounds.get() + 1)).await {
                return error;
            }
        }
    };
    tokio::select! {
        _ = join_all(commits) => {}
        error = repeat => return Err(error.context(row.to_owned())),
    }
    let outcomes = tally.take();
    for (name, share) in [("p50", 0.5), ("p99", 0.99)] {
        let latency = percentile(outcomes.latencies_ms.clone(), share);
        cluster.value(report, &format!("commit {name} {row}"), latency, "ms");
    }
    sleep(SETTLE).await;
    outcomes.check()
}
