//! Continuous read and write load during cluster operations. A failed call, a wrong row or a violation of
//! read-your-writes fails the run.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

use annals_client::{Client, Read};
use anyhow::{Context, Result, ensure};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::{DATABASE, Puts, SCHEMA};
use crate::calls;
use crate::measure::percentile;
use crate::report::Report;

const SUITE: &str = "operation";
/// Each with connections of its own, and one call at a time.
const CLIENTS: usize = 16;
/// A client writes before one of so many reads.
const READS_A_WRITE: usize = 50;
/// Of an answer, beside the row that its client wrote.
const ROWS: usize = 20;
const QUERY: &str =
    "[:find ?key :in $ [?key ...] [?value ...] :where [?e :pair/key ?key] [?e :pair/value ?value]]";

/// Clients at work.
pub struct Load {
    clients: JoinSet<Result<()>>,
    times: Times,
    /// the clients go on until it is dropped
    running: watch::Sender<()>,
    phase_begun: Instant,
}

/// Milliseconds of the calls of a phase.
#[derive(Clone, Default)]
struct Times(Arc<Mutex<Calls>>);

#[derive(Default)]
struct Calls {
    reads: Vec<f64>,
    writes: Vec<f64>,
}

impl Load {
    /// `client` makes the database, which those of `connect` may not be allowed to.
    pub async fn start(client: &Client, connect: impl Fn() -> annals_client::Result<Client>) -> Result<Load> {
        calls::create(client, SCHEMA).await?;
        for row in 0..ROWS {
            client.put(format!("{row:02}"), "fixed".into()).await?;
        }
        let (mut clients, times, running) = (JoinSet::new(), Times::default(), watch::Sender::new(()));
        for number in 0..CLIENTS {
            clients.spawn(call(connect()?.balanced(), number, times.clone(), running.subscribe()));
        }
        Ok(Load { clients, times, running, phase_begun: Instant::now() })
    }

    /// Reports the calls that were answered since the last time.
    pub fn tell(&mut self, report: &mut Report, phase: &str) -> Result<()> {
        if let Some(ended) = self.clients.try_join_next() {
            ended?.with_context(|| format!("{phase}: a client's call failed"))?;
        }
        let Calls { reads, writes } = std::mem::take(&mut *self.times.lock());
        let seconds = std::mem::replace(&mut self.phase_begun, Instant::now()).elapsed().as_secs_f64();
        ensure!(!reads.is_empty(), "{phase}: nothing was read");
        for (kind, times) in
            [("reads", reads), ("writes", writes)].into_iter().filter(|(_, times)| !times.is_empty())
        {
            let rate = times.len() as f64 / seconds;
            let (p99, longest) = (percentile(times.clone(), 0.99), percentile(times, 1.0));
            for (what, figure, unit) in [("rate", rate, "/s"), ("p99", p99, "ms"), ("longest", longest, "ms")]
            {
                report.value(SUITE, &format!("{phase}, {kind}, {what}"), figure, unit);
            }
        }
        Ok(())
    }

    /// Waits for the calls that are under way: one that hangs must not pass for one that did not fail.
    pub async fn finish(self) -> Result<()> {
        drop(self.running);
        self.clients.join_all().await.into_iter().collect::<Result<()>>().context("a client's call failed")
    }
}

impl Times {
    fn lock(&self) -> MutexGuard<'_, Calls> {
        self.0.lock().expect("no holder panics")
    }
}

async fn call(client: Client, number: usize, times: Times, running: watch::Receiver<()>) -> Result<()> {
    let own = format!("client {number}");
    let keys: Vec<String> =
        (0..ROWS).map(|row| format!("\"{row:02}\"")).chain([format!("{own:?}")]).collect();
    let mut written = 0_u64;
    while running.has_changed().is_ok() {
        written += 1;
        let started = Instant::now();
        client.put(own.clone(), written.to_string()).await?;
        times.lock().writes.push(started.elapsed().as_secs_f64() * 1e3);
        let args = [format!("[{}]", keys.join(" ")), format!("[\"fixed\" \"{written}\"]")];
        for _ in 0..READS_A_WRITE {
            let (started, mut found) = (Instant::now(), Vec::new());
            let mut rows = client.query(DATABASE, QUERY, &args, &Read::default()).await?;
            while let Some(row) = rows.next().await? {
                found.push(row[0].to_string());
            }
            times.lock().reads.push(started.elapsed().as_secs_f64() * 1e3);
            ensure!(found == keys, "{own} has written {written}, and reads {found:?}");
        }
    }
    Ok(())
}
