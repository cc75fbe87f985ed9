//! A running cluster of the suite: its processes, their metrics, and the names of its rows.
//!
//! It requests the status only while there are no databases, because the response grows with their number.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use annals_client::{Client, Profile};
use anyhow::{Context, Result, ensure};
use http::Request;

use super::data::Corpus;
use super::traffic::Traffic;
use super::{Layout, Options, SUITE};
use crate::http::HttpConnection;
use crate::live::total;
use crate::node::{Node, Server};
use crate::process::{PATIENCE, Signal, cpu_seconds, memory_mib};
use crate::report::Report;

/// Lines of each server's log that a failure shows.
const LOG_LINES: usize = 5;

/// What to start and how to measure it.
#[derive(Clone, Copy)]
pub struct Plan<'a> {
    pub options: &'a Options,
    pub layout: Layout,
    pub databases: usize,
    /// Whether this cluster provides the figures that those with all databases are compared with.
    pub is_reference: bool,
    /// The duration of one measurement.
    pub duration: Duration,
}

pub struct Cluster<'a> {
    pub plan: Plan<'a>,
    pub node: &'a Node,
    /// It distributes its calls over the peer servers.
    pub client: Client,
    pub profile: Profile,
    pub corpus: Corpus,
    /// The `--set` flags of `annals dev`, which a restarted server needs again.
    settings: Vec<String>,
    /// The transactors and then the peer servers, each in the order of the profile. One entry per process.
    servers: RefCell<Vec<Server>>,
    peaks_mib: RefCell<BTreeMap<String, f64>>,
}

impl Cluster<'_> {
    /// Starts a cluster with further `settings`, and stops it after `measure`.
    pub fn run(plan: Plan<'_>, settings: &[String], measure: impl AsyncFnOnce(&Cluster<'_>)) -> Result<()> {
        let (mut flags, prefixes) = match plan.layout {
            Layout::Single => (vec![], &[""][..]),
            Layout::Replicated => (vec!["--nodes=3", "--peers=2"], &["transactor.", "peer-server."][..]),
        };
        let limit = |prefix| format!("{prefix}memory.limit={}", plan.options.memory_limit);
        let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis();
        let store = plan.options.shared_store.as_deref().map(|url| match url.split_once('?') {
            Some((path, query)) => format!("store={}/{now}?{query}", path.trim_end_matches('/')),
            None => format!("store={}/{now}", url.trim_end_matches('/')),
        });
        let settings: Vec<String> =
            prefixes.iter().map(limit).chain(store).chain(settings.to_vec()).collect();
        flags.extend(settings.iter().flat_map(|setting| ["--set", setting]));
        Node::start(&flags)?.measure(async |node, client| {
            let mut servers = node.transactors(client).await?;
            servers.sort_by(|x, y| x.name.cmp(&y.name));
            if plan.layout == Layout::Replicated {
                servers.extend(node.peers(client).await?);
                ensure!(servers.len() == 5, "the status lists {} of 5 servers", servers.len());
            }
            let cluster = Cluster {
                plan,
                node,
                client: node.client()?.balanced(),
                profile: Profile::load(&node.profile())?,
                corpus: Corpus::new(plan.options.write_bytes),
                settings,
                servers: RefCell::new(servers),
                peaks_mib: RefCell::default(),
            };
            measure(&cluster).await;
            Ok(())
        })
    }

    /// The name of a row, with the layout and the number of databases.
    pub fn row(&self, row: &str) -> String {
        let layout = if self.plan.layout == Layout::Single { "1 node" } else { "3+2" };
        format!("{layout}, {} dbs: {row}", self.plan.databases)
    }

    pub fn value(&self, report: &mut Report, row: &str, value: f64, unit: &str) {
        report.value(SUITE, &self.row(row), value, unit);
    }

    pub fn note(&self, report: &mut Report, text: &str) {
        report.note(SUITE, &self.row(text));
    }

    /// The loads to measure, each with its name, distribution and number of databases. The reference cluster has one,
    /// which uses `few` of its databases.
    pub fn loads(&self, few: usize) -> Vec<(String, Traffic, usize)> {
        let of_all =
            |traffic: &Traffic| (format!("{traffic:?}").to_lowercase(), *traffic, self.plan.databases);
        match self.plan.is_reference {
            true => vec![(format!("{few} in use"), Traffic::Uniform, few)],
            false => self.plan.options.traffic.iter().map(of_all).collect(),
        }
    }

    /// The CPU time of all servers.
    pub fn cpu_seconds(&self) -> Result<f64> {
        self.servers.borrow().iter().map(|server| Ok(cpu_seconds(server.process)?)).sum()
    }

    /// The peak resident memory of each server, including that of its earlier processes.
    pub fn peaks_mib(&self) -> BTreeMap<String, f64> {
        let mut peaks = self.peaks_mib.borrow_mut();
        for server in self.servers.borrow().iter() {
            let peak = peaks.entry(server.name.clone()).or_default();
            *peak = peak.max(memory_mib(server.process, "VmHWM").unwrap_or_default());
        }
        peaks.clone()
    }

    /// The values of some metrics on each transactor.
    pub async fn metrics<const N: usize>(&self, names: [&str; N]) -> Result<Vec<[f64; N]>> {
        let mut all = Vec::new();
        for endpoint in &self.profile.transactors {
            let fetch = async {
                let mut connection = HttpConnection::with_certificate(&self.profile, endpoint).await?;
                connection.fetch(Request::get("/metrics").body(Vec::new())?).await
            };
            let body = tokio::time::timeout(PATIENCE, fetch).await.context("/metrics timed out")??;
            let (text, mut values) = (String::from_utf8(body)?, [0.0; N]);
            for (value, name) in values.iter_mut().zip(names) {
                *value = total(&text, name)?;
            }
            all.push(values);
        }
        Ok(all)
    }

    /// The index of the leader among the servers.
    pub async fn leader(&self) -> Result<usize> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let members = self.metrics(["annals_raft_is_leader"]).await?;
            if let Some(leader) = members.iter().position(|[leads]| *leads > 0.0) {
                return Ok(leader);
            }
            ensure!(Instant::now() < deadline, "there is no leader");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Sends SIGKILL to the server with this index, and waits until it has exited.
    pub async fn kill(&self, index: usize) -> Result<()> {
        self.peaks_mib();
        let server = self.servers.borrow()[index].clone();
        self.node.end(&server, Signal::KILL).await
    }

    /// Starts a server that was killed, and waits until it is ready.
    pub async fn restart(&self, index: usize) -> Result<()> {
        let server = self.servers.borrow()[index].clone();
        let process = self.node.run_with(&server, &self.settings).await?;
        self.servers.borrow_mut()[index].process = process;
        Ok(())
    }

    /// Runs the `annals` command, which is killed if the future is dropped.
    pub async fn annals(&self, arguments: &[&str]) -> Result<()> {
        let mut command = tokio::process::Command::from(self.node.command());
        let output = command.args(arguments).kill_on_drop(true).output();
        let timeout = Duration::from_secs(self.plan.options.wait_seconds);
        let output = tokio::time::timeout(timeout, output).await;
        let output = output.with_context(|| format!("annals {} exceeds --wait-seconds", arguments[0]))??;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "annals {} failed: {}", arguments[0], tail(&errors));
        Ok(())
    }

    /// The end of the logs of `annals dev` and its children.
    pub fn last_words(&self) -> String {
        let of = |server: &Server| {
            let log = std::fs::read_to_string(self.node.data_of(server).with_extension("log")).ok()?;
            Some(format!("\n{}:\n{}", server.name, tail(&log)))
        };
        self.node.last_words() + &self.servers.borrow().iter().filter_map(of).collect::<String>()
    }
}

fn tail(text: &str) -> String {
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(LOG_LINES)..].join("\n")
}
