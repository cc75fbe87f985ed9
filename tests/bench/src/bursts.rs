//! The `bursts` suite: the latency of point reads on a server during and after a bulk load and a burst of updates.
//!
//! Each kind of write runs twice. The first time nothing is read until it ends, so any work that was left to the next
//! reader shows in the `after-` rows. The second time reads run throughout, and give the `during-` rows.

use std::cell::OnceCell;
use std::ops::Range;
use std::time::{Duration, Instant};

use annals_client::{Client, Read};
use annals_edn::Edn;
use annals_wire::v1::DatabaseOptions;
use anyhow::{Result, anyhow, ensure};
use tokio::runtime::Runtime;

use crate::calls::DATABASE;
use crate::data::application::{Cell, DataSet, Row};
use crate::data::tracker::Tracker;
use crate::measure::percentile;
use crate::node::Node;
use crate::point_queries::runtime;
use crate::random::Random;
use crate::report::Report;

const SUITE: &str = "bursts";
const PATTERN: &str =
    "[:issue/title :issue/status :issue/priority :issue/created :issue/updated :issue/votes]";
/// The transactions that are committed before the first read: projects, users, labels, and the first issues.
const INITIAL_TRANSACTIONS: usize = 4;
/// The issues that exist by then, and are read.
const READ_ISSUES: u64 = 1000;
/// The time between two reads. It must be well above the latency of an idle server, or reads queue up.
const INTERVAL: Duration = Duration::from_millis(4);
/// The length of a phase without writes.
const QUIET: Duration = Duration::from_secs(5);
const UPDATES: u64 = 200_000;
const UPDATES_PER_TRANSACTION: u64 = 1000;

/// Loads a tracker of about `datoms` datoms into a new server, and then updates it.
pub fn bursts(report: &mut Report, datoms: u64) -> Result<()> {
    // With only one peer server, it would share a process with the transactor.
    let node = Node::start(&["--peers", "2"])?;
    let (writer, reader, data) = (&Session::open(&node)?, Session::open(&node)?, &Tracker::new(datoms));
    writer.runtime.block_on(writer.client.create_database(DATABASE, DatabaseOptions::default(), false))?;
    writer.transact(data.schema())?;
    let order = data.load_order();
    let (initial, rest) = order.split_at(INITIAL_TRANSACTIONS);
    let (first_half, second_half) = rest.split_at(rest.len() / 2);
    writer.load(data, initial)?;
    reader.read_for(QUIET / 5)?;
    record(report, "idle", &reader.read_for(QUIET)?);
    writer.load(data, first_half)?;
    record(report, "after-load", &reader.read_for(QUIET)?);
    record(report, "during-load", &reader.read_during(|| writer.load(data, second_half))?);
    writer.update(data, 0..UPDATES)?;
    record(report, "after-updates", &reader.read_for(QUIET)?);
    record(report, "during-updates", &reader.read_during(|| writer.update(data, UPDATES..2 * UPDATES))?);
    Ok(())
}

/// A client with a runtime of its own, so that reads do not wait for the writer's thread.
struct Session {
    client: Client,
    runtime: Runtime,
}

impl Session {
    fn open(node: &Node) -> Result<Session> {
        let runtime = runtime()?;
        Ok(Session { client: runtime.block_on(async { node.client() })?, runtime })
    }

    fn transact(&self, tx_data: &str) -> Result<()> {
        self.runtime.block_on(self.client.transact(DATABASE, tx_data))?;
        Ok(())
    }

    fn load(&self, data: &Tracker, transactions: &[(&str, Range<u64>)]) -> Result<()> {
        for (table, numbers) in transactions {
            self.transact(&data.transaction(table, numbers.clone())?.to_string())?;
        }
        Ok(())
    }

    /// Sets the votes of scattered issues. The prime stride never repeats an issue within a transaction.
    fn update(&self, data: &Tracker, steps: Range<u64>) -> Result<()> {
        let issues = data.count("issue");
        let update = |step| Row::new("issue", step * 1_000_003 % issues, vec![("votes", Cell::count(step))]);
        for first in steps.step_by(UPDATES_PER_TRANSACTION as usize) {
            let maps = (first..first + UPDATES_PER_TRANSACTION).map(|step| update(step).entity_map());
            self.transact(&Edn::vector(maps.collect::<Result<_>>()?).to_string())?;
        }
        Ok(())
    }

    fn read_for(&self, time: Duration) -> Result<Vec<f64>> {
        let end = Instant::now() + time;
        self.read_until(|due| due >= end)
    }

    fn read_during(&self, write: impl FnOnce() -> Result<()> + Send) -> Result<Vec<f64>> {
        std::thread::scope(|scope| {
            let writing = scope.spawn(write);
            let end = OnceCell::new();
            let latencies =
                self.read_until(|due| writing.is_finished() && due >= *end.get_or_init(Instant::now));
            writing.join().map_err(|_| anyhow!("the writer panicked"))??;
            latencies
        })
    }

    /// Reads on a fixed schedule until `is_over` accepts the time at which a read is due. A late read is timed from
    /// then, so a stall counts for every read that it delays. Returns milliseconds.
    fn read_until(&self, is_over: impl Fn(Instant) -> bool) -> Result<Vec<f64>> {
        let (mut random, mut latencies, mut due) = (Random::keyed(SUITE, 0), Vec::new(), Instant::now());
        while latencies.is_empty() || !is_over(due) {
            let started = match due.checked_duration_since(Instant::now()) {
                Some(wait) => {
                    std::thread::sleep(wait);
                    Instant::now()
                }
                None => due,
            };
            let entity = [format!("[:issue/number {}]", random.below(READ_ISSUES))];
            let pulled =
                self.runtime.block_on(self.client.pull(DATABASE, PATTERN, &entity, &Read::default()))?;
            latencies.push(started.elapsed().as_secs_f64() * 1e3);
            ensure!(pulled.first().is_some_and(|issue| !issue.is_nil()), "{} was not found", entity[0]);
            due += INTERVAL;
        }
        Ok(latencies)
    }
}

fn record(report: &mut Report, phase: &str, latencies: &[f64]) {
    for (name, share) in [("p50", 0.5), ("p99", 0.99), ("p99.9", 0.999), ("max", 1.0)] {
        report.value(SUITE, &format!("{phase}-{name}"), percentile(latencies.to_vec(), share), "ms");
    }
    report.value(SUITE, &format!("{phase}-reads"), latencies.len() as f64, "reads");
}
