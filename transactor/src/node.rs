//! A complete transactor, with the startup and shutdown order of its components.
//!
//! [`Node::start`] binds its sockets before doing any work. [`Node::stop`] transfers leadership, drains requests and
//! leaves the durable state consistent. `annals dev`, `annals transactor` and the standalone binary all use [`Node`].

mod metrics;
pub mod process;
mod readiness;
pub(crate) mod recovery;
mod reserve;
mod warming;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use annals_edn::{Code, Error};
use annals_server::server::LocalTransactions;
use annals_server::{Audit, Handle, JwtVerifiers, Limits, Readiness, Server, Tasks};
use annals_server::{Conditions, Startup};
use annals_store::{Probe, cache_of, disk_cache_test};
use annals_transport::{ConnectOptions, SegmentSource, TlsIdentity, connect};
use tokio::sync::watch;

use crate::config::Config;
use crate::engine::Engine;
use crate::feed::contact;
use crate::group::{CollectorState, GroupMember, Parts, ProcessInfo, access};
use crate::health::{HealthMonitor, probe_storage};
use crate::indexing::{collector, indexer, repair};
use crate::intake::Intake;
use crate::membership;
use crate::membership::admission::{self, Admission, member};
use crate::raft::{Channels, Member, RaftConfig, RaftHandle};
use crate::replica::Replica;
use crate::replica::committed::Committed;
use crate::replica::subscribers::Subscribers;
use crate::service::{local_transactions, routes};
use readiness::Watcher;

/// The time for running requests to finish at shutdown.
const DRAIN_LIMIT: Duration = Duration::from_secs(3);
/// The time for a leadership transfer, after which the other members hold an election.
const HAND_OVER_LIMIT: Duration = Duration::from_secs(1);
const TLS_RELOAD_INTERVAL: Duration = Duration::from_secs(30);
/// How long a member whose log has failed reports the cause to callers before it exits.
const FAULT_REPORT_PERIOD: Duration = Duration::from_secs(5);

/// A running transactor.
pub struct Node<E: Engine> {
    group: GroupMember<E>,
    server: Handle,
    tasks: Tasks,
    ready: watch::Receiver<bool>,
    /// The reason why this member can no longer participate in its cluster.
    expelled: watch::Receiver<Option<Error>>,
}

impl<E: Engine> Node<E> {
    /// Starts a transactor. It is ready once it is the leader or follows one.
    ///
    /// # Errors
    /// The address is in use; the certificates are invalid; the data directory is locked, belongs to another member, is
    /// a copy, or is corrupt.
    pub async fn start(config: &Config, engine: Arc<E>) -> Result<Self, Error> {
        Self::start_with(config, async |_| Ok(engine)).await
    }

    /// Like [`Node::start`], but opens the engine once health checks are served.
    async fn start_with(
        config: &Config,
        open_engine: impl AsyncFnOnce(&Startup) -> Result<Arc<E>, Error>,
    ) -> Result<Self, Error> {
        config.check()?;
        let tls = TlsIdentity::load(config.tls_files())?;
        let verifiers = JwtVerifiers::new(&config.jwt)?;
        let server = bind(config, &tls)?;
        let startup = Startup::begin(&server)?;
        let engine = open_engine(&startup).await?;
        let endpoint = endpoint(config, server.local_addr());
        let configured = admission::others(config).into_values().map(|member| member.addr).collect();
        let (others, nodes) = watch::channel(configured);
        let source = SegmentSource::new(tls.clone(), nodes);
        let source = source
            .map_err(|error| Error::new(Code::Storage, format!("could not start a thread: {error}")))?;
        engine.set_remote_source(source);
        let begun = Instant::now();
        let group = build(config, engine, &tls, &endpoint).await?;
        let replay = begun.elapsed();
        let raft = &group.parts().raft;
        if raft.has_begun() {
            // A copy or a former member must not disturb the others with an election.
            raft.set_campaigning(false);
            recovery::check_standing(raft, &config.members()).await?;
            raft.set_campaigning(true);
        }
        let (readiness, leaders) =
            (server.readiness(), metrics::add(&server.metrics(), &group, config, replay));
        group.conditions().get_or_init(|| Conditions::of(readiness.clone()));
        let monitor = HealthMonitor::new(group.clone());
        group.install_rules();
        verifiers.install(group.access());
        drop(startup);
        let server =
            server.with_access(group.access().clone()).serve(routes(&group, readiness.draining()))?;
        if !config.of_several() {
            let alone = member(config.node_id, &endpoint);
            raft.initialize([(raft.node_id(), alone)].into()).await?;
        }
        let (tasks, ready, expelled) = begin(config, &group, &endpoint, readiness);
        tasks.spawn("health monitor", monitor.run());
        tasks.spawn("member address updater", name_others(group.parts().raft.clone(), others));
        tasks.spawn("leader change counter", metrics::count_leaders(group.parts().raft.clone(), leaders));
        tasks.spawn("certificate watcher", async move { tls.watch(TLS_RELOAD_INTERVAL).await });
        verifiers.maintain(&tasks);
        tracing::info!(node = config.node_id, %endpoint, "transactor started");
        Ok(Self { group, server, tasks, ready, expelled })
    }

    /// The member's operations, for callers in the same process.
    #[must_use]
    pub fn group(&self) -> &GroupMember<E> {
        &self.group
    }

    /// Lets a peer server in this process, whose certificate is in `identity`, commit and follow without a connection.
    ///
    /// # Errors
    /// The certificate does not permit that.
    pub fn local_transactions(&self, identity: &TlsIdentity) -> Result<LocalTransactions, Error> {
        local_transactions(&self.group, &self.server, identity)
    }

    /// The address that it listens on.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.server.local_addr()
    }

    /// Waits until this member accepts writes or follows a leader.
    pub async fn ready(&self) {
        // The channel closes only when the member stops, and then the result does not matter.
        let _ = self.ready.clone().wait_for(|ready| *ready).await;
    }

    /// Waits for a fatal error, and returns it.
    pub async fn failed(&self) -> Error {
        let (mut expelled, mut status) = (self.expelled.clone(), self.group.parts().raft.status());
        tokio::select! {
            error = self.tasks.lost() => error,
            error = self.server.lost() => error,
            error = self.group.parts().intake.lost() => error,
            Ok(error) = expelled.wait_for(Option::is_some) => {
                error.clone().expect("waited for")
            }
            // The result of `wait_for` locks the status, so it must not live during the pause.
            true = async { status.wait_for(|status| status.fault.is_some()).await.is_ok() } => {
                tokio::time::sleep(FAULT_REPORT_PERIOD).await;
                self.group.sound().err().unwrap_or_else(|| Error::new(Code::Storage, "the raft log has failed"))
            }
        }
    }

    /// Transfers leadership if possible, drains running requests, and stops.
    pub async fn stop(self) {
        hand_over(&self.group).await;
        if !self.server.drain(DRAIN_LIMIT).await {
            tracing::warn!("aborted requests that were still running after {DRAIN_LIMIT:?}");
        }
        self.tasks.stop();
        self.group.parts().intake.stop();
        self.group.parts().raft.shutdown().await;
        tracing::info!(node = self.group.parts().raft.number(), "transactor stopped");
    }
}

fn bind(config: &Config, tls: &TlsIdentity) -> Result<Server, Error> {
    let server = Server::bind(&config.listen, tls.clone(), Limits::nodes())?.with_bulk_runtime()?;
    let server = server.with_audit(Audit::new(&config.audit)?);
    match &config.health_listen {
        Some(listen) => Ok(server.with_plain_health(listen)?.0),
        None => Ok(server),
    }
}

/// Keeps `others` up to date with the addresses from which missing segments can be fetched.
async fn name_others(raft: RaftHandle, others: watch::Sender<Vec<String>>) {
    let mut status = raft.status();
    loop {
        let members = status.borrow_and_update().members.clone();
        let addresses =
            members.into_iter().filter(|(id, _)| *id != raft.node_id()).map(|(_, (member, _))| member.addr);
        let addresses: Vec<String> = addresses.collect();
        // Until the first membership is known, the configured addresses are kept.
        others.send_if_modified(|known| {
            let news = !addresses.is_empty() && *known != addresses;
            if news {
                *known = addresses;
            }
            news
        });
        if status.changed().await.is_err() {
            // The member is stopping.
            std::future::pending::<()>().await;
        }
    }
}

/// Returns the address at which others reach this member: from `members` or `advertise`, or else the bound port on
/// localhost.
fn endpoint(config: &Config, bound: SocketAddr) -> String {
    let configured = config.members.iter().find(|member| member.id == config.node_id);
    let configured = configured.map(|member| &member.addr).or(config.advertise.as_ref());
    configured.cloned().unwrap_or_else(|| format!("localhost:{}", bound.port()))
}

/// Starts the background tasks.
fn begin<E: Engine>(
    config: &Config,
    group: &GroupMember<E>,
    endpoint: &str,
    readiness: Readiness,
) -> (Tasks, watch::Receiver<bool>, watch::Receiver<Option<Error>>) {
    let tasks = Tasks::default();
    let (waits, waits_rx) = watch::channel(None);
    let (ready, ready_rx) = watch::channel(false);
    let (expelled, expelled_rx) = watch::channel(None);
    let admission = Admission {
        group: group.clone(),
        addr: endpoint.to_owned(),
        others: admission::others(config),
        rejoin: config.rejoin,
        enroll: config.enroll,
        waits,
    };
    tasks.spawn("admission", async move {
        expelled.send_replace(Some(admission.run().await));
        std::future::pending().await
    });
    tasks.spawn("membership maintenance", membership::maintain(group.clone()));
    let watcher = Watcher { group: group.clone(), waits: waits_rx, goal: None, served: None };
    tasks.spawn("access rules", access::enforce(group.clone()));
    tasks.spawn("quorum contact check", contact::keep(group.clone()));
    tasks.spawn("repair", repair::run(group.clone(), config.index, readiness.clone()));
    tasks.spawn("link probes", group.parts().raft.clone().probe_links());
    tasks.spawn("storage probes", probe_storage(group.clone(), Probe::INTERVAL));
    if let Some(dir) = &config.data_dir {
        tasks.spawn("disk reserve", reserve::maintain(dir.clone()));
    }
    let (raft, conditions) = (group.parts().raft.clone(), Conditions::of(readiness.clone()));
    if let Some(test) = group.store().backing_store().map(cache_of).and_then(disk_cache_test) {
        tasks.spawn("disk cache check", conditions.clone().check_disk_cache(test));
    }
    tasks.spawn("recovery conditions", recovery::report(raft, config.members(), conditions));
    tasks.spawn("readiness", watcher.run(readiness, ready));
    tasks.spawn("indexer", indexer::run(group.clone(), config.index));
    tasks.spawn("garbage collector", collector::run(group.clone()));
    tasks.spawn("cache warming", warming::run(group.clone(), ready_rx.clone()));
    (tasks, ready_rx, expelled_rx)
}

async fn build<E: Engine>(
    config: &Config,
    engine: Arc<E>,
    tls: &TlsIdentity,
    endpoint: &str,
) -> Result<GroupMember<E>, Error> {
    let committed = Arc::new(Committed::within(config.budget));
    let replica = Replica::new(Arc::clone(&engine), Arc::clone(&committed));
    let channels = channels(tls.clone());
    let (heartbeat_ms, election_min_ms, election_max_ms) = config.raft.resolved();
    let raft_config = RaftConfig {
        heartbeat_ms,
        election_min_ms,
        election_max_ms,
        of_several: config.of_several(),
        founds: config.founds(),
        founds_alone: !config.of_several() && !config.enroll,
        ..RaftConfig::new(&config.cluster_id, config.node_id, config.data_dir.clone())
    };
    let (machine, log_bytes) = (Box::new(replica.clone()), config.budget.log_bytes);
    let raft = RaftHandle::start_within(raft_config, log_bytes, machine, replica.history(), channels.clone())
        .await?;
    let admission = engine.indexes().then_some(config.index.max_bytes);
    let intake = Intake::start(Arc::clone(&engine), committed, raft.clone(), evaluators(), admission);
    let process = ProcessInfo { endpoint: endpoint.to_owned(), version: env!("CARGO_PKG_VERSION") };
    let subscribers = Subscribers::default();
    let collector = CollectorState::new(config.index);
    Ok(GroupMember::new(Parts { engine, replica, raft, intake, channels, subscribers, collector, process }))
}

/// The evaluators for short turns. One core is reserved for Raft and the network.
fn evaluators() -> usize {
    std::thread::available_parallelism().map_or(1, |cores| cores.get() - 1).max(1)
}

fn channels(tls: TlsIdentity) -> Channels {
    let options = ConnectOptions::node();
    Channels::new(Arc::new(move |id, member: &Member| {
        connect(&member.addr, &tls, &options).unwrap_or_else(|error| {
            // Addresses are validated at bootstrap. An invalid one is treated as a member that never responds.
            tracing::error!(%error, id, addr = member.addr, "invalid member address");
            tonic::transport::Endpoint::from_static("https://address.invalid:1").connect_lazy()
        })
    }))
}

/// Transfers leadership to the best successor, and waits until this member has stepped down.
async fn hand_over<E: Engine>(group: &GroupMember<E>) {
    let raft = &group.parts().raft;
    let Ok(Some(next)) = tokio::time::timeout(HAND_OVER_LIMIT, raft.await_successor()).await else { return };
    let mut leadership = raft.leadership();
    let Ok(transferred) = tokio::time::timeout(HAND_OVER_LIMIT, raft.transfer_leader(next)).await else {
        return;
    };
    match transferred {
        Ok(()) => {
            let let_go = leadership.wait_for(Option::is_none);
            if tokio::time::timeout(HAND_OVER_LIMIT, let_go).await.is_err() {
                tracing::warn!("leadership transfer timed out; the other members will hold an election");
            }
        }
        Err(error) => tracing::debug!(%error, "leadership was not transferred"),
    }
}

#[cfg(test)]
mod tests;
