//! A cluster with 50,000 items, connections that query it, and comparisons of their point-query latency.
//!
//! Requests go straight to the gRPC service, so nothing is retried or resumed.

use std::path::Path;
use std::time::{Duration, Instant};

use annals_client::{Bearer, Profile};
use annals_edn::Error;
use annals_transport::{Authority, Channel, ConnectOptions, Identity, Role, TlsIdentity, connect};
use annals_wire::error::from_status;
use annals_wire::v1;
use annals_wire::v1::query_response::Message;
use annals_wire::v1::query_service_client::QueryServiceClient;
use anyhow::{Context, Result, ensure};
use tokio::runtime::{Builder, Runtime};

use crate::calls::{self, DATABASE, POINT};
use crate::measure::{Figure, percentile};
use crate::node::Node;
use crate::report::Report;

const ITEMS: usize = 50_000;
/// The first items form this many layers of four, and each links to all items of the next layer.
const LAYERS: usize = 24;

const LINK_SCHEMA: &str =
    "[{:db/ident :item/link :db/valueType :db.type/ref :db/cardinality :db.cardinality/many}]";

/// A cluster that holds the items. Only its first peer server is queried.
pub struct Target {
    /// The cluster.
    pub node: Node,
    /// The process id of the peer server.
    pid: u32,
}

/// One principal's connection to a peer server.
#[derive(Clone)]
pub struct Connection(QueryServiceClient<Channel>, Option<Bearer>);

/// The number of rounds in a comparison.
pub const ROUNDS: usize = 7;
const TURNS: usize = 120;
/// The queries of a turn.
const CALLS: usize = 100;
/// The turns that are not measured.
const WARM_UP: usize = 10;

/// The latency of one variant in one round, in microseconds.
#[derive(Clone, Copy)]
pub struct Latency {
    p50: f64,
    /// The median of the means of the turns, which includes the sampled queries but not the machine's rare stalls.
    mean: f64,
}

/// A runtime on the calling thread.
pub fn runtime() -> Result<Runtime> {
    Ok(Builder::new_current_thread().enable_all().build()?)
}

impl Target {
    /// Starts `program`, or this version, with the peer server's `settings`, and loads and indexes the items.
    pub async fn start(program: Option<&Path>, settings: &[&str]) -> Result<Target> {
        let flags: Vec<String> =
            settings.iter().map(|setting| format!("--set=peer-server.{setting}")).collect();
        // With only one peer server, it would share a process with the transactor.
        let options = ["--peers", "2"].into_iter().chain(flags.iter().map(String::as_str));
        let node = Node::start_with(program, &options.collect::<Vec<_>>())?;
        let client = node.client()?;
        calls::create_items(&client, ITEMS, |key| format!("item {key}")).await?;
        client.transact(DATABASE, LINK_SCHEMA).await?;
        let links = (0..4 * LAYERS).flat_map(|from| (4..8).map(move |to| (from, from / 4 * 4 + to)));
        let links =
            links.map(|(from, to)| format!("[:db/add [:item/key {from}] :item/link [:item/key {to}]]"));
        client.transact(DATABASE, &format!("[{}]", links.collect::<String>())).await?;
        client.checkpoint(DATABASE, Duration::from_secs(60)).await?;
        let pid = node.peer_pid(&client).await?;
        Ok(Target { node, pid })
    }

    /// A new connection of the principal `name`.
    pub fn connect(&self, name: &str) -> Result<Connection> {
        let Profile { endpoints, ca, .. } = Profile::load(&self.node.profile())?;
        let authority = Authority::open(ca.parent().context("the CA is in a directory")?)?;
        let identity = Identity::client("annals-dev", name, &[Role::Reader])?;
        let directory = tempfile::tempdir_in(self.node.folder())?;
        let identity = TlsIdentity::load(authority.issue(&identity, &[], directory.path(), name)?)?;
        Connection::open(&endpoints[0], &identity, None)
    }

    /// A new connection that presents `bearer` instead of a certificate.
    pub fn connect_with(&self, bearer: &Bearer) -> Result<Connection> {
        let Profile { endpoints, ca, .. } = Profile::load(&self.node.profile())?;
        Connection::open(&endpoints[0], &TlsIdentity::anonymous(ca)?, Some(bearer.clone()))
    }

    /// A field of the peer server's `/proc/PID/status`, in MiB.
    pub fn memory_mib(&self, field: &str) -> Result<f64> {
        crate::process::memory_mib(self.pid, field)
            .with_context(|| format!("the peer server has exited:\n{}", self.node.last_words()))
    }
}

impl Connection {
    fn open(endpoint: &str, identity: &TlsIdentity, bearer: Option<Bearer>) -> Result<Connection> {
        let channel = connect(endpoint, identity, &ConnectOptions::client())?;
        Ok(Connection(QueryServiceClient::new(channel).max_decoding_message_size(usize::MAX), bearer))
    }

    /// Reads a whole result, and returns its number of rows.
    pub async fn query(&mut self, query: &str, args: Vec<String>, timeout: Duration) -> Result<u64, Error> {
        let mut rows = 0;
        self.stream(query, args, timeout, |count| rows += count as u64).await?;
        Ok(rows)
    }

    /// Reads a whole result, and passes the number of rows in each chunk to `receive`.
    pub async fn stream(
        &mut self,
        query: &str,
        args: Vec<String>,
        timeout: Duration,
        mut receive: impl FnMut(usize),
    ) -> Result<(), Error> {
        let request = v1::QueryRequest {
            database: Some(v1::DatabaseValue { name: DATABASE.into(), ..Default::default() }),
            query: query.into(),
            args,
            options: Some(v1::StreamOptions { timeout_ms: timeout.as_millis() as u32, ..Default::default() }),
            ..Default::default()
        };
        let request = match &self.1 {
            Some(bearer) => bearer.request(request)?,
            None => tonic::Request::new(request),
        };
        let mut responses = self.0.query(request).await.map_err(|status| from_status(&status))?.into_inner();
        while let Some(response) = responses.message().await.map_err(|status| from_status(&status))? {
            if let Some(Message::Chunk(chunk)) = response.message {
                receive(chunk.row_count as usize);
            }
        }
        Ok(())
    }

    /// The latency of point query number `n`, in microseconds.
    pub async fn point(&mut self, n: usize) -> Result<f64> {
        let (key, started) = (point_key(n), Instant::now());
        let rows = self.query(POINT, vec![key.to_string()], Duration::from_secs(10)).await?;
        ensure!(rows == 1, "{rows} rows for item {key}");
        Ok(started.elapsed().as_secs_f64() * 1e6)
    }
}

/// The key that point query number `n` asks for.
pub fn point_key(n: usize) -> usize {
    n * 7919 % ITEMS
}

/// Alternates between `connections` in short turns, and returns the latency of each.
pub async fn round(mut connections: Vec<Connection>) -> Result<Vec<Latency>> {
    alternate(connections.len(), async |at, n| connections[at].point(n).await).await
}

/// As [`round`], for `count` variants. `point` takes a variant and a query number, and returns the latency.
pub async fn alternate(
    count: usize,
    mut point: impl AsyncFnMut(usize, usize) -> Result<f64>,
) -> Result<Vec<Latency>> {
    let mut times = vec![Vec::new(); count];
    for turn in 0..WARM_UP + TURNS {
        for at in (turn..turn + count).map(|at| at % count) {
            for n in turn * CALLS..(turn + 1) * CALLS {
                times[at].push(point(at, n).await?);
            }
        }
    }
    let latency = |times: &Vec<f64>| {
        let times = &times[WARM_UP * CALLS..];
        let means = times.chunks(CALLS).map(|turn| mean_and_error(turn).0).collect();
        Latency { p50: percentile(times.to_vec(), 0.5), mean: percentile(means, 0.5) }
    };
    Ok(times.iter().map(latency).collect())
}

/// Reports the latency of each variant in `names`, and how much it adds to the variant that `baseline` selects for it.
pub fn compare(
    report: &mut Report,
    suite: &str,
    row: &str,
    names: &[&str],
    rounds: &[Vec<Latency>],
    baseline: fn(usize) -> usize,
) {
    let p50: fn(Latency) -> f64 = |latency| latency.p50;
    for (statistic, of) in [("p50", p50), ("mean", |latency| latency.mean)] {
        for (at, name) in names.iter().enumerate() {
            let figure = Figure::of(rounds.iter().map(|round| of(round[at])).collect());
            report.figure(suite, &format!("{row}-{statistic}-{name}"), figure, "us");
        }
        for (at, name) in names.iter().enumerate().skip(1) {
            let added = |round: &Vec<Latency>| 100.0 * (of(round[at]) / of(round[baseline(at)]) - 1.0);
            let (mean, error) = mean_and_error(&rounds.iter().map(added).collect::<Vec<_>>());
            let base = names[baseline(at)];
            report.note(
                suite,
                &format!("{row} {statistic}, {name} over {base}: {mean:+.1}%, standard error {error:.1}%"),
            );
        }
    }
}

/// The mean and its standard error.
fn mean_and_error(values: &[f64]) -> (f64, f64) {
    let count = values.len() as f64;
    let mean = values.iter().sum::<f64>() / count;
    let variance = values.iter().map(|value| (value - mean).powi(2)).sum::<f64>() / (count - 1.0);
    (mean, (variance / count).sqrt())
}
