//! Starts one member's Raft instance: its configuration, data directory and runtime.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use annals_edn::{Code, Error};
use annals_server::ProgressWatch;
use annals_transport::runtime;
use bytes::Bytes;
use openraft::errors::{Fatal, RaftError};
use openraft::network::{NetSnapshot, RaftNetworkFactory};
use openraft::storage::RaftLogStorage;
use openraft::{ConfigError, SnapshotPolicy};
use tokio::task::JoinError;

use super::attestation::AttestedLog;
use super::grpc::{Channels, GrpcNetwork};
use super::health_board::HealthBoard;
use super::host::{RaftHandle, Threads, stopped};
use super::identity::{DataDir, replace_hint, storage};
use super::log_store::{DEFAULT_RETAINED_BYTES, DiskLog};
use super::memory_log::MemoryLog;
use super::state_machine::{Adapter, Replicated, SnapshotLocation};
use super::storage_retry::StorageRetry;
use super::types::{NodeId, Raft, Types};
use crate::machine::History;

/// The number of worker threads of the Raft runtime. Its tasks take short, alternating steps, for which a thread switch
/// only adds latency. Slow work uses `run_blocking`.
const RAFT_THREADS: usize = 1;
/// The maximum number of entries kept before a snapshot, so that a slightly lagging member does not need the snapshot.
/// [`RaftHandle::trim_log`] limits their size.
const KEEP_BEHIND_SNAPSHOT: u64 = 20_000;
const MAX_PAYLOAD_ENTRIES: u64 = 256;
const BACKOFF: &str = "100ms 200ms 400ms ...2s";

/// The Raft configuration of a member.
#[derive(Clone, Debug)]
pub struct RaftConfig {
    /// The cluster id. Members of other clusters reject this member's messages.
    pub cluster_id: String,
    /// This member's number.
    pub node_id: NodeId,
    /// The directory for the log and the snapshot; with `None`, nothing is persisted.
    pub data_dir: Option<PathBuf>,
    /// The heartbeat interval, in milliseconds.
    pub heartbeat_ms: u64,
    /// The minimum election timeout, in milliseconds.
    pub election_min_ms: u64,
    /// The maximum election timeout, in milliseconds, which is also the leader's lease.
    pub election_max_ms: u64,
    /// Whether the cluster has several members. If so, the Raft id comes from the data directory, and the member
    /// participates only after admission.
    pub of_several: bool,
    /// Whether it bootstraps the cluster if all members are new.
    pub founds: bool,
    /// Whether it would bootstrap a single-member cluster with an empty directory, regardless of its earlier cluster.
    /// No members can be added to such a cluster.
    pub founds_alone: bool,
}

impl RaftConfig {
    /// Returns the defaults for a local network.
    #[must_use]
    pub fn new(cluster_id: impl Into<String>, node_id: NodeId, data_dir: Option<PathBuf>) -> Self {
        let cluster_id = cluster_id.into();
        let (heartbeat_ms, election_min_ms, election_max_ms) = (75, 225, 450);
        let (of_several, founds, founds_alone) = (false, false, false);
        Self {
            cluster_id,
            node_id,
            data_dir,
            heartbeat_ms,
            election_min_ms,
            election_max_ms,
            of_several,
            founds,
            founds_alone,
        }
    }

    pub(crate) fn to_openraft(&self) -> Result<Arc<openraft::Config>, Error> {
        let config = openraft::Config {
            cluster_name: self.cluster_id.clone(),
            heartbeat_interval: self.heartbeat_ms,
            election_timeout_min: self.election_min_ms,
            election_timeout_max: self.election_max_ms,
            install_snapshot_timeout: 30_000,
            max_payload_entries: MAX_PAYLOAD_ENTRIES,
            replication_lag_threshold: KEEP_BEHIND_SNAPSHOT,
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: KEEP_BEHIND_SNAPSHOT,
            api_batch_linger_ms: Some(0),
            backoff: Some(BACKOFF.to_owned()),
            enable_pre_vote: Some(true),
            enable_leader_restore: Some(false),
            ..openraft::Config::default()
        };
        let config = config.validate().map_err(|error| Error::new(Code::Config, format!("raft: {error}")))?;
        Ok(Arc::new(config))
    }
}

/// The network, storage and runtime that a member runs on.
pub(crate) struct RaftResources<N, L> {
    /// The Raft id.
    pub(crate) id: NodeId,
    /// The transport for Raft messages.
    pub(crate) network: N,
    /// The channels for other calls to members.
    pub(crate) channels: Option<Channels>,
    /// Where the log and the network record their progress.
    pub(crate) health: Arc<HealthBoard>,
    /// Votes and entries.
    pub(crate) log: L,
    /// Where the latest snapshot is stored.
    pub(crate) snapshots: SnapshotLocation,
    /// Held for as long as the member runs.
    pub(crate) data_dir: Option<DataDir>,
    /// The runtime.
    pub(crate) threads: Threads,
}

impl RaftHandle {
    /// Starts a member that communicates over gRPC. It participates once it is initialized or another member contacts
    /// it.
    ///
    /// # Errors
    /// The data directory is locked, corrupt or belongs to another member; the configuration is invalid.
    pub async fn start(
        config: RaftConfig,
        machine: Box<dyn Replicated>,
        channels: Channels,
    ) -> Result<Self, Error> {
        Self::start_within(config, DEFAULT_RETAINED_BYTES, machine, Arc::default(), channels).await
    }

    /// Like [`RaftHandle::start`], for a member that caches and retains the newest `log_bytes` of its log, and
    /// compares the `history` of its state machine with those of the others.
    pub(crate) async fn start_within(
        config: RaftConfig,
        log_bytes: u64,
        machine: Box<dyn Replicated>,
        history: Arc<History>,
        channels: Channels,
    ) -> Result<Self, Error> {
        let opened = open_store(&config, log_bytes, history).await?;
        if let Some(data_dir) = &opened.data_dir {
            channels.set_relocation(data_dir.relocation().clone());
        }
        let (cluster_id, node_id) = (config.cluster_id.clone(), opened.id);
        let health = Arc::clone(&opened.health);
        let network = GrpcNetwork { cluster_id, node_id, channels: channels.clone(), health };
        Self::start_opened(opened, config, machine, network, Some(channels)).await
    }

    #[cfg(test)]
    pub(super) async fn start_with<N>(
        config: RaftConfig,
        machine: Box<dyn Replicated>,
        network: N,
        channels: Option<Channels>,
    ) -> Result<Self, Error>
    where
        N: RaftNetworkFactory<Types, Network: NetSnapshot<Types, SnapshotData = Bytes>>,
    {
        let opened = open_store(&config, DEFAULT_RETAINED_BYTES, Arc::default()).await?;
        Self::start_opened(opened, config, machine, network, channels).await
    }

    async fn start_opened<N>(
        opened: OpenedStore,
        config: RaftConfig,
        machine: Box<dyn Replicated>,
        network: N,
        channels: Option<Channels>,
    ) -> Result<Self, Error>
    where
        N: RaftNetworkFactory<Types, Network: NetSnapshot<Types, SnapshotData = Bytes>>,
    {
        let options = config.to_openraft()?;
        let OpenedStore { id, store, data_dir, snapshots, health } = opened;
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let threads = runtime::start(builder.worker_threads(RAFT_THREADS).thread_name("annals-raft"))
            .map(Threads::own)
            .map_err(|error| Error::new(Code::Internal, format!("raft runtime: {error}")))?;
        match store {
            Store::Disk(log) => {
                let resources =
                    RaftResources { id, network, channels, health, log, snapshots, data_dir, threads };
                Self::start_on(resources, config, options, machine).await
            }
            Store::Memory(log) => {
                let resources =
                    RaftResources { id, network, channels, health, log, snapshots, data_dir, threads };
                Self::start_on(resources, config, options, machine).await
            }
        }
    }

    /// Starts a member on the given resources.
    pub(crate) async fn start_on<N, L>(
        resources: RaftResources<N, L>,
        config: RaftConfig,
        options: Arc<openraft::Config>,
        machine: Box<dyn Replicated>,
    ) -> Result<Self, Error>
    where
        N: RaftNetworkFactory<Types, Network: NetSnapshot<Types, SnapshotData = Bytes>>,
        L: RaftLogStorage<Types>,
    {
        let RaftResources { id, network, channels, health, log, snapshots, data_dir, threads } = resources;
        let retry = StorageRetry::default();
        let adapter = Adapter::new(machine, snapshots, retry.clone());
        let mut adapter = adapter.map_err(|error| unreadable(&config, "snapshot", &error))?;
        adapter.log = data_dir.as_ref().and_then(|data_dir| data_dir.log.clone());
        adapter.attestation = Arc::clone(&health.attestation);
        let log = AttestedLog { log, attestation: Arc::clone(&health.attestation) };
        let pause = Arc::clone(&adapter.pause);
        let started =
            threads.handle().spawn(async move { Raft::new(id, options, network, log, adapter).await });
        let raft = match started.await {
            Ok(Ok(raft)) => raft,
            failed => {
                threads.end().await;
                let reason = failed.map(Result::err);
                return Err(retry.fatal().unwrap_or_else(|| cannot_recover(config.node_id, reason)));
            }
        };
        retry.mark_started();
        let this = Self::of(raft, config, (channels, health), threads, data_dir, pause, retry);
        this.stand_if_alone().await?;
        Ok(this)
    }

    /// A sole voter can elect itself without waiting for a timeout.
    async fn stand_if_alone(&self) -> Result<(), Error> {
        if self.participation().is_quarantined() {
            self.set_campaigning(false);
        } else if self.raft().voter_ids().eq([self.node_id()]) {
            self.raft().trigger().elect(false).await.map_err(stopped)?;
        }
        Ok(())
    }
}

enum Store {
    Disk(DiskLog),
    Memory(MemoryLog),
}

/// A member's open data directory, or its in-memory substitute.
struct OpenedStore {
    id: NodeId,
    store: Store,
    data_dir: Option<DataDir>,
    snapshots: SnapshotLocation,
    health: Arc<HealthBoard>,
}

/// Opens the data directory, with retries because an exiting process may still hold its lock.
async fn open_store(
    config: &RaftConfig,
    log_bytes: u64,
    history: Arc<History>,
) -> Result<OpenedStore, Error> {
    let held = |error: &Error| error.code() == Code::DataDirLocked;
    StorageRetry::default()
        .run("opening the data directory", held, || try_open(config, log_bytes, &history))
        .await
}

fn try_open(config: &RaftConfig, log_bytes: u64, history: &Arc<History>) -> Result<OpenedStore, Error> {
    let board =
        |disk| Arc::new(HealthBoard::for_election_timeout(config.election_max_ms, disk, Arc::clone(history)));
    let Some(dir) = &config.data_dir else {
        let store = Store::Memory(MemoryLog::default());
        return Ok(OpenedStore {
            id: config.node_id,
            store,
            data_dir: None,
            snapshots: SnapshotLocation::Memory,
            health: board(ProgressWatch::default()),
        });
    };
    let mut data_dir = DataDir::open(dir, &config.cluster_id, config.node_id)?;
    let log_dir = data_dir.log_dir();
    annals_store::make_private_folder(&log_dir).map_err(|error| storage(&log_dir, &error))?;
    let log = DiskLog::open(&log_dir, data_dir.has_begun(), log_bytes);
    let log = log.map_err(|error| unreadable(config, "raft log", &error))?;
    data_dir.log = Some(log.clone());
    let snapshots = SnapshotLocation::File(data_dir.snapshot_path());
    let (id, health) = (data_dir.raft_id(), board(log.syncs.clone()));
    Ok(OpenedStore { id, store: Store::Disk(log), data_dir: Some(data_dir), snapshots, health })
}

/// Classifies an error reading `what` in the data directory. Only invalid data counts as corruption.
fn unreadable(config: &RaftConfig, what: &str, error: &io::Error) -> Error {
    let dir = config.data_dir.as_deref().unwrap_or(Path::new("memory"));
    match error.kind() {
        io::ErrorKind::InvalidData => {
            damaged(config.node_id, format!("{what} in {}: {error}", dir.display()))
        }
        io::ErrorKind::WouldBlock => {
            Error::new(Code::DataDirLocked, format!("the {what} in {} is still in use", dir.display()))
        }
        _ => storage(dir, error),
    }
}

/// Classifies a startup failure of openraft as an I/O error, an inconsistency between log and snapshot, or a bug.
fn cannot_recover(number: u64, failed: Result<Option<RaftError<Types, ConfigError>>, JoinError>) -> Error {
    match failed.map(|error| error.map(|error| (error.to_string(), error))) {
        Ok(Some((text, RaftError::Fatal(Fatal::StorageError(_))))) if text.contains("(os error") => {
            Error::new(Code::Storage, format!("node {number} cannot read its log: {text}"))
        }
        Ok(Some((text, RaftError::Fatal(Fatal::StorageError(_))))) => damaged(number, text),
        other => Error::new(Code::Internal, format!("node {number} cannot start raft: {other:?}")),
    }
}

fn damaged(number: u64, what: String) -> Error {
    Error::new(Code::DamagedLog, format!("node {number} has corrupt data: {what}")).hint(replace_hint(number))
}
