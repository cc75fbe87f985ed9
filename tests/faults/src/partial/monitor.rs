//! Watches a cluster as an orchestrator does: its readiness probes, and its Raft terms.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::etcd;
use crate::cluster::{Cluster, HTTP_PORT, wait_for};
use crate::network::{self, Machine};

/// As in deploy/haproxy.cfg, a server is unready after two failed probes, and ready after one that succeeds.
const FAILURES_UNTIL_UNREADY: u32 = 2;
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// What a transactor reports about elections.
pub(super) struct RaftStatus {
    pub(super) machine: Machine,
    pub(super) term: u64,
    pub(super) is_leader: bool,
}

#[derive(Default)]
struct Readiness {
    unready: BTreeSet<Machine>,
    /// Every value of `unready` since the last mark.
    history: BTreeSet<BTreeSet<Machine>>,
}

/// A handle on the probing tasks, which end with the runtime.
#[derive(Clone)]
pub(super) struct Monitor {
    transactors: Vec<Machine>,
    is_etcd: bool,
    readiness: Arc<Mutex<Readiness>>,
}

impl Monitor {
    pub(super) fn start(cluster: &Cluster, is_etcd: bool) -> Monitor {
        let monitor = Monitor { transactors: cluster.transactors(), is_etcd, readiness: Arc::default() };
        for machine in cluster.machines() {
            monitor.readiness().unready.insert(machine);
            tokio::spawn(monitor.clone().probe(machine));
        }
        monitor
    }

    async fn probe(self, machine: Machine) {
        let (path, mut failures) = (if self.is_etcd { "/health" } else { "/readyz" }, FAILURES_UNTIL_UNREADY);
        loop {
            failures = if http(machine, path, None, PROBE_TIMEOUT).await.is_ok() { 0 } else { failures + 1 };
            self.record(machine, failures < FAILURES_UNTIL_UNREADY);
            tokio::time::sleep(PROBE_INTERVAL).await;
        }
    }

    fn record(&self, machine: Machine, is_ready: bool) {
        let Readiness { unready, history } = &mut *self.readiness();
        if is_ready {
            unready.remove(&machine);
        } else {
            unready.insert(machine);
        }
        history.insert(unready.clone());
    }

    fn readiness(&self) -> MutexGuard<'_, Readiness> {
        self.readiness.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Forgets which servers have been unready.
    pub(super) fn mark(&self) {
        self.readiness().history.clear();
    }

    pub(super) fn unready(&self) -> BTreeSet<Machine> {
        self.readiness().unready.clone()
    }

    /// The servers that were unready at some time since the last mark.
    pub(super) fn were_unready(&self) -> BTreeSet<Machine> {
        self.readiness().history.iter().flatten().copied().collect()
    }

    /// Whether all of `machines` were unready at the same time since the last mark.
    pub(super) fn were_all_unready(&self, machines: &[Machine]) -> bool {
        self.readiness()
            .history
            .iter()
            .any(|unready| machines.iter().all(|machine| unready.contains(machine)))
    }

    /// Waits for a leader of the highest term.
    pub(super) async fn leader(&self) -> Result<RaftStatus> {
        wait_for("a leader", async || self.latest_status().await.filter(|status| status.is_leader)).await
    }

    /// The highest term.
    pub(super) async fn term(&self) -> Result<u64> {
        Ok(wait_for("a transactor's term", async || self.latest_status().await).await?.term)
    }

    async fn latest_status(&self) -> Option<RaftStatus> {
        let mut requests = JoinSet::new();
        for machine in self.transactors.iter().copied() {
            match self.is_etcd {
                true => requests.spawn(etcd::raft_status(machine, PROBE_TIMEOUT)),
                false => requests.spawn(raft_status(machine)),
            };
        }
        requests.join_all().await.into_iter().flatten().max_by_key(|status| (status.term, status.is_leader))
    }
}

async fn raft_status(machine: Machine) -> Option<RaftStatus> {
    let metrics = http(machine, "/metrics", None, PROBE_TIMEOUT).await.ok()?;
    let gauge =
        |name| metrics.lines().find(|line| line.starts_with(name))?.rsplit(' ').next()?.parse::<f64>().ok();
    let (term, is_leader) = (gauge("annals_raft_term")? as u64, gauge("annals_raft_is_leader")? > 0.0);
    Some(RaftStatus { machine, term, is_leader })
}

/// Sends a GET request, or a POST request with `body`. Returns the body of a response with status 200.
pub(super) async fn http(
    machine: Machine,
    path: &str,
    body: Option<&str>,
    timeout: Duration,
) -> Result<String> {
    let (address, method) = (network::address(machine), if body.is_some() { "POST" } else { "GET" });
    let body = body.unwrap_or_default();
    let request = format!(
        "{method} {path} HTTP/1.0\r\nHost: {address}\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut response = String::new();
    let exchange = async {
        let mut stream = TcpStream::connect((address, HTTP_PORT)).await?;
        stream.write_all(request.as_bytes()).await?;
        stream.read_to_string(&mut response).await
    };
    tokio::time::timeout(timeout, exchange).await??;
    let (head, body) = response.split_once("\r\n\r\n").context("the response is incomplete")?;
    ensure!(head.split(' ').nth(1) == Some("200"), "{body}");
    Ok(body.to_owned())
}
