//! The `connections` suite: what idle connections and stalled readers cost a peer server, and its other clients.

use std::time::Duration;

use annals_client::{Client, Profile, Read};
use annals_transport::{Channel, ConnectOptions, TlsFiles, TlsIdentity, connect};
use annals_wire::v1;
use annals_wire::v1::database_service_client::DatabaseServiceClient;
use annals_wire::v1::query_service_client::QueryServiceClient;
use anyhow::{Context, Result, ensure};
use futures_util::{StreamExt, TryStreamExt, stream};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tonic::Streaming;

use crate::calls::{self, DATABASE};
use crate::measure::{Figure, percentile};
use crate::node::Node;
use crate::report::Report;

const SUITE: &str = "connections";
/// Together with the connection that measures latency, these are the 10,000 that a server accepts.
const IDLE: usize = 9_999;
const STALLED: usize = 200;
/// Each has a name of 200 bytes, so the large result is 20 MB, far more than flow control lets through.
const ITEMS: usize = 100_000;
/// The number of connections that are opened concurrently.
const OPENING: usize = 16;
/// The time for producers to fill their buffers, or for the allocator to return memory.
const SETTLE: Duration = Duration::from_secs(5);
const BATCHES: usize = 5;
const CALLS: usize = 2_000;

const LARGE: &str = "[:find ?e ?n :where [?e :item/name ?n]]";

/// A peer server and the ways to reach it.
struct Target {
    client: Client,
    endpoint: String,
    identity: TlsIdentity,
    pid: u32,
}

/// Measures resident memory and point queries at rest, with idle connections, and with stalled readers.
pub fn connections(report: &mut Report) -> Result<()> {
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })?;
    ensure!(
        limit.maximum.is_none_or(|files| files >= 16_384),
        "this suite needs `ulimit -Hn` of at least 16384"
    );
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    // A new server for each state, so that one does not reuse the memory that the other has freed.
    runtime.block_on(async {
        measure(report, "idle", IDLE, Target::idle).await?;
        measure(report, "stalled", STALLED, Target::stalled).await
    })
}

/// Reports the state at rest, and then while `count` results of `open` are held.
async fn measure<T>(
    report: &mut Report,
    name: &str,
    count: usize,
    open: impl AsyncFn(&Target) -> Result<T>,
) -> Result<()> {
    // With more than one peer server, each runs in its own process.
    let node = Node::start(&["--peers", "2"])?;
    let target = Target::prepare(&node).await?;
    let before = target.report(report, &format!("before-{name}")).await?;
    let opened = stream::iter(0..count).map(|_| open(&target)).buffer_unordered(OPENING);
    let _held: Vec<T> = opened.try_collect().await.with_context(|| node.last_words())?;
    let after = target.report(report, name).await?;
    report.value(SUITE, &format!("{name}-memory-each"), (after - before) * 1024.0 / count as f64, "KiB");
    Ok(())
}

impl Target {
    /// Loads the items, and reads them once so that caches are warm.
    async fn prepare(node: &Node) -> Result<Self> {
        let client = node.client()?;
        calls::create_items(&client, ITEMS, |key| format!("{key:0200}")).await?;
        client.checkpoint(DATABASE, Duration::from_secs(60)).await?;
        let mut rows = client.query(DATABASE, LARGE, &[], &Read::default()).await?;
        while rows.next_chunk().await?.is_some() {}
        let Profile { mut endpoints, ca, cert, key, .. } = Profile::load(&node.profile())?;
        let identity = TlsIdentity::load(TlsFiles { ca, cert, key })?;
        let (endpoint, peers) = (endpoints.remove(0), client.status().await?.peers);
        let pid = peers.iter().find(|peer| peer.endpoint == endpoint).context("no such peer server")?.pid;
        Ok(Self { client, endpoint, identity, pid })
    }

    /// A new connection that only responds to the server's pings.
    fn channel(&self) -> Result<Channel> {
        let hour = Duration::from_secs(3600);
        let options = ConnectOptions { keepalive_interval: hour, ..ConnectOptions::client() };
        Ok(connect(&self.endpoint, &self.identity, &options)?)
    }

    /// A connection that has made one call.
    async fn idle(&self) -> Result<Channel> {
        let channel = self.channel()?;
        DatabaseServiceClient::new(channel.clone())
            .basis(v1::BasisRequest { database: DATABASE.into() })
            .await?;
        Ok(channel)
    }

    /// A large result on its own connection, of which only the first message is read.
    async fn stalled(&self) -> Result<Streaming<v1::QueryResponse>> {
        let request = v1::QueryRequest {
            database: Some(v1::DatabaseValue { name: DATABASE.into(), ..Default::default() }),
            query: LARGE.into(),
            ..Default::default()
        };
        let mut results = QueryServiceClient::new(self.channel()?).query(request).await?.into_inner();
        results.message().await?;
        Ok(results)
    }

    /// Reports latency and memory. Returns the memory in MiB.
    async fn report(&self, report: &mut Report, state: &str) -> Result<f64> {
        tokio::time::sleep(SETTLE).await;
        let (mut p50, mut p99, mut memory) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..BATCHES {
            let point = async |n| calls::point_query(&self.client, n * 7919 % ITEMS).await;
            let times = calls::latencies(CALLS, point).await?;
            p50.push(percentile(times.clone(), 0.5));
            p99.push(percentile(times, 0.99));
            memory.push(self.resident_mib()?);
        }
        let memory = Figure::of(memory);
        report.figure(SUITE, &format!("{state}-memory"), memory, "MiB");
        report.figure(SUITE, &format!("{state}-point-p50"), Figure::of(p50), "us");
        report.figure(SUITE, &format!("{state}-point-p99"), Figure::of(p99), "us");
        Ok(memory.median)
    }

    fn resident_mib(&self) -> Result<f64> {
        Ok(crate::process::memory_mib(self.pid, "VmRSS")?)
    }
}
