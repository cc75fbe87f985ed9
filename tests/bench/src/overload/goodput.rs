//! Goodput, the rate of queries that succeed within their timeout, at ten times the rate that a peer server sustains.
//!
//! The peak is the best rate of a closed loop. The overload is an open loop: requests are sent on a schedule, and their
//! timeout counts from the scheduled time. The client shares the machine's cores with the server.

use std::collections::BTreeMap;
use std::time::Duration;

use annals_edn::Code;
use anyhow::Result;
use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::{Connection, SUITE, Target};
use crate::measure::percentile;
use crate::report::Report;

/// Takes a few milliseconds on one core.
const QUERY: &str =
    "[:find (count ?e) :where [?e :item/key ?k] [(str ?k) ?s] [(clojure.string/ends-with? ?s \"7\")]]";
const TIMEOUT: Duration = Duration::from_secs(1);
const FACTOR: f64 = 10.0;
/// There are enough connections that HTTP/2's limit on streams does not hold requests back.
const CONNECTIONS: usize = 32;
const CLOSED_LOOP: Duration = Duration::from_secs(2);
const OPEN_LOOP: Duration = Duration::from_secs(15);

/// Reports the peak rate, and the goodput, latency and errors under overload.
pub async fn measure(report: &mut Report) -> Result<()> {
    let target = Target::start(None, &[]).await?;
    let connections: Vec<Connection> =
        (0..CONNECTIONS).map(|_| target.connect("shop")).collect::<Result<_>>()?;
    closed_loop(&connections).await?;
    report.value(SUITE, "query-alone", 1e3 / closed_loop(&connections[..1]).await?, "ms");
    let mut peak = 0.0_f64;
    for clients in [2, 4, 16] {
        peak = peak.max(closed_loop(&connections[..clients]).await?);
    }
    report.value(SUITE, "goodput-peak", peak, "1/s");
    let (mut times, mut errors) = (Vec::new(), BTreeMap::<&str, usize>::new());
    for outcome in open_loop(&connections, peak * FACTOR).await? {
        match outcome {
            Ok(time) => times.push(time.as_secs_f64() * 1e3),
            Err(code) => *errors.entry(code.as_str()).or_default() += 1,
        }
    }
    let goodput = times.len() as f64 / OPEN_LOOP.as_secs_f64();
    report.value(SUITE, "goodput-at-10x", goodput, "1/s");
    report.value(SUITE, "goodput-share-of-peak", 100.0 * goodput / peak, "%");
    if !times.is_empty() {
        report.value(SUITE, "success-p99-at-10x", percentile(times, 0.99), "ms");
    }
    report.value(SUITE, "memory-peak-at-10x", target.memory_mib("VmHWM")?, "MiB");
    errors.iter().for_each(|(code, count)| report.note(SUITE, &format!("{count} x {code}")));
    Ok(())
}

/// The queries per second with one in flight on each connection.
async fn closed_loop(connections: &[Connection]) -> Result<f64> {
    let started = Instant::now();
    let client = async |mut connection: Connection| {
        let mut done = 0_u32;
        while started.elapsed() < CLOSED_LOOP {
            connection.query(QUERY, Vec::new(), 10 * TIMEOUT).await?;
            done += 1;
        }
        anyhow::Ok(done)
    };
    let done: u32 = try_join_all(connections.iter().cloned().map(client)).await?.into_iter().sum();
    Ok(f64::from(done) / started.elapsed().as_secs_f64())
}

/// Sends `rate` queries per second, and returns the latency or the error of each that ended while it was sending.
async fn open_loop(connections: &[Connection], rate: f64) -> Result<Vec<Result<Duration, Code>>> {
    let (started, mut requests) = (Instant::now(), Vec::new());
    for n in 0..(rate * OPEN_LOOP.as_secs_f64()) as usize {
        let (due, mut connection) =
            (started + Duration::from_secs_f64(n as f64 / rate), connections[n % CONNECTIONS].clone());
        sleep_until(due).await;
        requests.push(tokio::spawn(async move {
            let outcome = match timeout_at(due + TIMEOUT, connection.query(QUERY, Vec::new(), TIMEOUT)).await
            {
                Ok(ended) => ended.map(|_| due.elapsed()).map_err(|error| error.code()),
                Err(_) => Err(Code::DeadlineExceeded),
            };
            (started.elapsed() <= OPEN_LOOP).then_some(outcome)
        }));
    }
    Ok(try_join_all(requests).await?.into_iter().flatten().collect())
}
