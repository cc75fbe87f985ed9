//! The `overload` suite: a peer server under runaway queries and under ten times its sustainable request rate, and the
//! cost of tracing. `--only runaways,goodput,tracing` selects parts.
//!
//! Requests go straight to the gRPC service, so nothing is retried or resumed.

mod goodput;
mod runaways;
mod tracing;

use std::fmt::Write;
use std::path::Path;
use std::time::{Duration, Instant};

use annals_client::Profile;
use annals_edn::Error;
use annals_transport::{Authority, Channel, ConnectOptions, Identity, Role, TlsIdentity, connect};
use annals_wire::error::from_status;
use annals_wire::v1;
use annals_wire::v1::query_response::Message;
use annals_wire::v1::query_service_client::QueryServiceClient;
use anyhow::{Context, Result, ensure};
use tokio::runtime::{Builder, Runtime};

use crate::measure::Figure;
use crate::node::Node;
use crate::report::Report;

const SUITE: &str = "overload";
const DATABASE: &str = "bench";
const ITEMS: usize = 50_000;
/// The first items form this many layers of four, and each links to all items of the next layer.
const LAYERS: usize = 24;

const SCHEMA: &str = "[
 {:db/ident :item/key :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :item/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :item/link :db/valueType :db.type/ref :db/cardinality :db.cardinality/many}]";
const POINT: &str = "[:find ?n :in $ ?k :where [?e :item/key ?k] [?e :item/name ?n]]";

/// A cluster that holds the items. Only its first peer server is queried.
struct Target {
    node: Node,
    /// The process id of the peer server.
    pid: u32,
}

/// One principal's connection to a peer server.
#[derive(Clone)]
struct Connection(QueryServiceClient<Channel>);

/// Runs the selected parts. `before` is a release without tracing, to compare with.
pub fn overload(report: &mut Report, before: Option<&Path>) -> Result<()> {
    runtime()?.block_on(async {
        if report.wants("runaways") {
            runaways::measure(report).await?;
        }
        if report.wants("goodput") {
            goodput::measure(report).await?;
        }
        if report.wants("tracing") {
            tracing::measure(report, before).await?;
        }
        Ok(())
    })
}

fn runtime() -> Result<Runtime> {
    Ok(Builder::new_current_thread().enable_all().build()?)
}

fn single(report: &mut Report, row: &str, value: f64, unit: &str) {
    report.figure(SUITE, row, Figure::of(vec![value]), unit);
}

impl Target {
    /// Starts `program`, or this version, with the peer server's `settings`, and loads and indexes the items.
    async fn start(program: Option<&Path>, settings: &[&str]) -> Result<Target> {
        let flags: Vec<String> =
            settings.iter().map(|setting| format!("--set=peer-server.{setting}")).collect();
        // With only one peer server, it would share a process with the transactor.
        let options = ["--peers", "2"].into_iter().chain(flags.iter().map(String::as_str));
        let node = Node::start_with(program, &options.collect::<Vec<_>>())?;
        let client = node.client()?;
        client.create_database(DATABASE, v1::DatabaseOptions::default(), false).await?;
        client.transact(DATABASE, SCHEMA).await?;
        for from in (0..ITEMS).step_by(5_000) {
            let mut items = String::new();
            (from..from + 5_000)
                .try_for_each(|key| write!(items, "{{:item/key {key} :item/name \"item {key}\"}}"))?;
            client.transact(DATABASE, &format!("[{items}]")).await?;
        }
        let links = (0..4 * LAYERS).flat_map(|from| (4..8).map(move |to| (from, from / 4 * 4 + to)));
        let links =
            links.map(|(from, to)| format!("[:db/add [:item/key {from}] :item/link [:item/key {to}]]"));
        client.transact(DATABASE, &format!("[{}]", links.collect::<String>())).await?;
        client.checkpoint(DATABASE, Duration::from_secs(60)).await?;
        let pid = node.peers(&client).await?.first().context("there is no peer server")?.process;
        Ok(Target { node, pid })
    }

    /// A new connection of the principal `name`.
    fn connect(&self, name: &str) -> Result<Connection> {
        let Profile { endpoints, ca, .. } = Profile::load(&self.node.profile())?;
        let authority = Authority::open(ca.parent().context("the CA is in a directory")?)?;
        let identity = Identity::client("annals-dev", name, &[Role::Reader])?;
        let directory = crate::data::Scratch::new_in(self.node.folder(), name)?;
        let identity = TlsIdentity::load(authority.issue(&identity, &[], directory.path(), name)?)?;
        let channel = connect(&endpoints[0], &identity, &ConnectOptions::client())?;
        Ok(Connection(QueryServiceClient::new(channel).max_decoding_message_size(usize::MAX)))
    }

    /// A field of the peer server's `/proc/PID/status`, in MiB.
    fn memory_mib(&self, field: &str) -> Result<f64> {
        crate::node::memory_mib(self.pid, field)
            .with_context(|| format!("the peer server has exited:\n{}", self.node.last_words()))
    }
}

impl Connection {
    /// Reads a whole result, and returns its number of rows.
    async fn query(&mut self, query: &str, args: Vec<String>, timeout: Duration) -> Result<u64, Error> {
        let request = v1::QueryRequest {
            database: Some(v1::DatabaseValue { name: DATABASE.into(), ..Default::default() }),
            query: query.into(),
            args,
            options: Some(v1::StreamOptions { timeout_ms: timeout.as_millis() as u32, ..Default::default() }),
            ..Default::default()
        };
        let mut responses = self.0.query(request).await.map_err(|status| from_status(&status))?.into_inner();
        let mut rows = 0;
        while let Some(response) = responses.message().await.map_err(|status| from_status(&status))? {
            if let Some(Message::Chunk(chunk)) = response.message {
                rows += u64::from(chunk.row_count);
            }
        }
        Ok(rows)
    }

    /// The latency of point query number `n`, in microseconds.
    async fn point(&mut self, n: usize) -> Result<f64> {
        let (key, started) = (n * 7919 % ITEMS, Instant::now());
        let rows = self.query(POINT, vec![key.to_string()], Duration::from_secs(10)).await?;
        ensure!(rows == 1, "{rows} rows for item {key}");
        Ok(started.elapsed().as_secs_f64() * 1e6)
    }
}
