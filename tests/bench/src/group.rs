//! The `group` suite: replicated writes to three local transactors through a peer server, compared with three etcd
//! members.
//!
//! Both receive the same key-value pairs from the same loops over gRPC with mutual TLS, and sync them to the same disk
//! on a majority before responding. Runs alternate, so both are measured under the same conditions.

mod etcd;

use std::path::Path;

use annals_client::Client;
use anyhow::Result;

use crate::calls::{self, DATABASE};
use crate::measure::{Figure, percentile};
use crate::node::Node;
use crate::report::{ANNALS, Report};
use etcd::Etcd;

const SUITE: &str = "group";
/// The same without the peer server: as `etcd` is called.
const AT_LEADER: &str = "annals-leader";
/// Turns that each side gets, after one that warms up.
const TURNS: usize = 7;
/// Puts of a turn, one after another.
const PUTS: usize = 400;
/// Puts under way at once.
const IN_FLIGHT: [usize; 3] = [16, 64, 256];
/// Puts under way on one connection.
const ON_A_CONNECTION: usize = 64;
/// Keys that are written again and again.
const KEYS: usize = 100_000;
const VALUE_BYTES: usize = 256;

const SCHEMA: &str = "[
 {:db/ident :pair/key :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :pair/value :db/valueType :db.type/string :db/cardinality :db.cardinality/one}]";

/// What takes a value for a key, and answers when it is kept.
trait Puts: Clone + Send + Sync + 'static {
    fn put(&self, key: String, value: String) -> impl Future<Output = Result<()>> + Send;
}

impl Puts for Client {
    async fn put(&self, key: String, value: String) -> Result<()> {
        self.transact(DATABASE, &format!("[{{:pair/key {key:?} :pair/value {value:?}}}]")).await?;
        Ok(())
    }
}

/// One side's figures, turn by turn.
#[derive(Default)]
struct Side {
    middles: Vec<f64>,
    slowest: Vec<f64>,
    rates: [Vec<f64>; IN_FLIGHT.len()],
}

/// Puts one after another and many at once, beside `etcd` (the programs' folder) where it is installed.
pub fn group(report: &mut Report, etcd: Option<&Path>) -> Result<()> {
    on_a_group(async |node, client| {
        calls::create(client, SCHEMA).await?;
        let ours = connections(|| node.client())?;
        let etcd = match etcd {
            Some(programs) => Some(Etcd::start(programs, node.folder()).await?),
            None => None,
        };
        let theirs = match &etcd {
            Some(etcd) => connections(|| etcd.connect())?,
            None => Vec::new(),
        };
        let leader = node.profile_of_leader(client).await?;
        let direct = connections(|| Ok(Client::new(&leader)?))?;
        let (mut annals, mut at_leader, mut other) = (Side::default(), Side::default(), Side::default());
        for turn in 0..=TURNS {
            annals.turn(&ours, turn).await?;
            at_leader.turn(&direct, turn).await?;
            if !theirs.is_empty() {
                other.turn(&theirs, turn).await?;
            }
        }
        annals.tell(report, ANNALS);
        at_leader.tell(report, AT_LEADER);
        if !theirs.is_empty() {
            other.tell(report, "etcd");
        }
        Ok(())
    })
}

fn on_a_group(measure: impl AsyncFnOnce(&Node, &Client) -> Result<()>) -> Result<()> {
    Node::start(&["--nodes", "3"])?.measure(measure)
}

fn connections<P>(connect: impl Fn() -> Result<P>) -> Result<Vec<P>> {
    let most = IN_FLIGHT.iter().max().copied().unwrap_or(1);
    (0..most.div_ceil(ON_A_CONNECTION)).map(|_| connect()).collect()
}

impl Side {
    /// The first turn warms up.
    async fn turn<P: Puts>(&mut self, connections: &[P], turn: usize) -> Result<()> {
        let times = calls::latencies(PUTS, async |n| put(&connections[0], turn * PUTS + n).await).await?;
        let mut rates = [0.0; IN_FLIGHT.len()];
        for (rate, in_flight) in rates.iter_mut().zip(IN_FLIGHT) {
            let lanes = (0..in_flight).map(|lane| connections[lane / ON_A_CONNECTION].clone());
            *rate = calls::rate(lanes, |connection, n| async move { put(&connection, n).await }).await?;
        }
        if turn > 0 {
            self.middles.push(percentile(times.clone(), 0.5));
            self.slowest.push(percentile(times, 0.99));
            self.rates.iter_mut().zip(rates).for_each(|(all, rate)| all.push(rate));
        }
        Ok(())
    }

    fn tell(self, report: &mut Report, system: &str) {
        report.system(SUITE, "put, p50", system, Figure::of(self.middles), "us");
        report.system(SUITE, "put, p99", system, Figure::of(self.slowest), "us");
        for (rates, in_flight) in self.rates.into_iter().zip(IN_FLIGHT) {
            report.system(SUITE, &format!("{in_flight} in flight"), system, Figure::of(rates), "puts/s");
        }
    }
}

/// Puts the `n`th pair; keys come again, in no order.
async fn put<P: Puts>(connection: &P, n: usize) -> Result<()> {
    let key = format!("{:016}", n * 7919 % KEYS);
    connection.put(key, format!("{n:0VALUE_BYTES$}")).await
}
