//! One principal starts 32 runaway queries on a peer server with little memory, while another runs point queries.
//!
//! The limit is `memory.limit`. The kernel does not enforce it, so the run fails if the peak resident size exceeds it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use annals_edn::{Code, Error};
use anyhow::{Result, anyhow, ensure};
use futures_util::future::join_all;

use super::{Connection, SUITE, Target, runtime};
use crate::measure::percentile;
use crate::report::Report;

const LIMIT_MIB: f64 = 512.0;
const QUERIES: usize = 32;
const TIMEOUT: Duration = Duration::from_secs(20);
/// How long point queries are measured on the idle server, before and after the runaway queries.
const IDLE: Duration = Duration::from_secs(3);

/// The name, query and arguments of each kind of runaway query.
const KINDS: [(&str, &str, &[&str]); 8] = [
    ("sorted product", "[:find ?a ?b :where [_ :item/key ?a] [_ :item/key ?b] :order-by ?b :desc ?a]", &[]),
    ("streamed product", "[:find ?x ?y :where [?x :item/name] [?y :item/name]]", &[]),
    (
        "recursion",
        "[:find (count ?n) :in $ % :where (up 0 ?n)]",
        &["[[(up ?z ?n) [(ground 0) ?z] [_ :item/key ?n]] [(up ?z ?n) (up ?z ?m) [(+ ?m 50000) ?n]]]"],
    ),
    ("grouping", "[:find ?a ?b (count ?x) :where [?x :item/key ?a] [_ :item/name ?b]]", &[]),
    ("pull", "[:find (pull ?e [:item/name {:item/link ...}]) :where [?e :item/key 0]]", &[]),
    (
        "strings",
        "[:find ?s :where [(repeat 10000 \"ten bytes \") ?v] [(clojure.string/join ?v) ?p]
                          [_ :item/key ?k] [(str ?k ?p) ?s]]",
        &[],
    ),
    ("collections", "[:find ?r :where [_ :item/key ?k] [(range ?k) ?r]]", &[]),
    ("median", "[:find (median ?a) :with ?x ?y :where [?x :item/key ?a] [?y :item/name]]", &[]),
];

/// Reports the server's memory, how the queries ended, and the other principal's latency.
pub async fn measure(report: &mut Report) -> Result<()> {
    let target = Arc::new(Target::start(None, &[&format!("memory.limit={LIMIT_MIB}MiB")]).await?);
    let mut shop = target.connect("shop")?;
    let mut idle = points_for(&mut shop, IDLE).await?;
    report.value(SUITE, "memory-before", target.memory_mib("VmRSS")?, "MiB");
    // The runaway client has its own thread, so that decoding its results does not count as point-query latency.
    let client = std::thread::spawn({
        let target = target.clone();
        move || runtime()?.block_on(run_all(&target))
    });
    let busy = points(&mut shop, || client.is_finished()).await?;
    let outcomes = client.join().map_err(|_| anyhow!("the runaway client panicked"))??;
    let peak_mib = target.memory_mib("VmHWM")?;
    idle.extend(points_for(&mut shop, IDLE).await?);
    report.value(SUITE, "memory-peak", peak_mib, "MiB");
    report.value(SUITE, "memory-after", target.memory_mib("VmRSS")?, "MiB");
    for (name, share) in [("p50", 0.5), ("p99", 0.99), ("p99.9", 0.999), ("max", 1.0)] {
        report.value(SUITE, &format!("point-{name}-idle"), percentile(idle.clone(), share), "us");
        report.value(SUITE, &format!("point-{name}-beside-runaways"), percentile(busy.clone(), share), "us");
    }
    let mut counts = BTreeMap::<String, usize>::new();
    for (kind, outcome) in &outcomes {
        *counts.entry(format!("{kind}: {}", describe(outcome))).or_default() += 1;
    }
    counts.iter().for_each(|(outcome, count)| report.note(SUITE, &format!("{count} x {outcome}")));
    ensure!(peak_mib <= LIMIT_MIB, "the peer server reached {peak_mib:.0} MiB, above its limit");
    let unnamed =
        outcomes.iter().find_map(|(_, outcome)| outcome.as_ref().err().filter(|error| !names_limit(error)));
    unnamed.map_or(Ok(()), |error| Err(anyhow!("an error names no limit: {error}")))
}

async fn run_all(target: &Target) -> Result<Vec<(&'static str, Result<u64, Error>)>> {
    let connection = target.connect("reports")?;
    let run = |(kind, query, args): (&'static str, &'static str, &'static [&'static str])| {
        let (mut connection, args) = (connection.clone(), args.iter().map(|arg| (*arg).to_owned()).collect());
        async move { (kind, connection.query(query, args, TIMEOUT).await) }
    };
    Ok(join_all(KINDS.into_iter().cycle().take(QUERIES).map(run)).await)
}

async fn points_for(connection: &mut Connection, time: Duration) -> Result<Vec<f64>> {
    let started = Instant::now();
    points(connection, || started.elapsed() >= time).await
}

/// The latencies of consecutive point queries. The first, which opens the connection, is left out.
async fn points(connection: &mut Connection, is_done: impl Fn() -> bool) -> Result<Vec<f64>> {
    connection.point(0).await?;
    let mut times = vec![connection.point(0).await?];
    while !is_done() {
        times.push(connection.point(times.len()).await?);
    }
    Ok(times)
}

/// Whether the error names a setting of the server, the request's own timeout, or the fixed limit of a pull.
fn names_limit(error: &Error) -> bool {
    error.detail("setting").is_some() || matches!(error.code(), Code::DeadlineExceeded | Code::PullTooDeep)
}

fn describe(outcome: &Result<u64, Error>) -> String {
    match outcome {
        Ok(rows) => format!("{rows} rows"),
        Err(error) => {
            format!("{} ({})", error.code().as_str(), error.detail("setting").unwrap_or(error.message()))
        }
    }
}
