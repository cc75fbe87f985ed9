//! Starting one member's Raft: its configuration, its data directory, its threads.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use annals_edn::{Code, Error};
use annals_transport::runtime;
use bytes::Bytes;
use openraft::SnapshotPolicy;
use openraft::errors::Fatal;
use openraft::network::{NetSnapshot, RaftNetworkFactory};
use openraft::storage::RaftLogStorage;
use tokio::task::JoinError;

use super::grpc::{Channels, GrpcNetwork};
use super::host::{RaftHandle, Threads, stopped};
use super::identity::{DataDir, replace_hint, storage};
use super::log_store::DiskLog;
use super::memory_log::MemoryLog;
use super::state_machine::{Adapter, Replicated, SnapshotLocation};
use super::storage_retry::StorageRetry;
use super::types::{NodeId, Raft, Types};

/// Worker threads of the Raft runtime. Its tasks take short steps in turns, and a step on another thread begins later
/// than one on the same; what takes long is done aside.
const RAFT_THREADS: usize = 1;
/// Entries kept behind a snapshot, so that a member that lags a little needs no snapshot.
const KEEP_BEHIND_SNAPSHOT: u64 = 20_000;
const MAX_PAYLOAD_ENTRIES: u64 = 256;
const BACKOFF: &str = "100ms 200ms 400ms ...2s";

/// What a member needs to know to run Raft.
#[derive(Clone, Debug)]
pub struct RaftConfig {
    /// The cluster; members of another refuse it.
    pub cluster_id: String,
    /// This member.
    pub node_id: NodeId,
    /// Where it keeps log and snapshot; `None` keeps nothing.
    pub data_dir: Option<PathBuf>,
    /// How often a leader reassures its followers, milliseconds.
    pub heartbeat_ms: u64,
    /// The least silence after which a follower stands for election, milliseconds.
    pub election_min_ms: u64,
    /// The most, milliseconds; also the leader's lease.
    pub election_max_ms: u64,
    /// The member belongs to a group of several: its id is its folder's own, and it takes part once the group lets it.
    pub of_several: bool,
    /// It founds the group if all members are new.
    pub founds: bool,
    /// With an empty folder it would found a group by itself, whatever group it had belonged to: nobody is added to it.
    pub founds_alone: bool,
}

impl RaftConfig {
    /// The defaults for a local network.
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

    #[allow(deprecated)]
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
            api_batch_linger_ms: 0,
            backoff: BACKOFF.to_owned(),
            enable_pre_vote: Some(true),
            enable_leader_restore: Some(false),
            ..openraft::Config::default()
        };
        let config = config.validate().map_err(|error| Error::new(Code::Config, format!("raft: {error}")))?;
        Ok(Arc::new(config))
    }
}

/// What a member stands on: its ways to the others, what it keeps, and its threads.
pub(crate) struct RaftResources<N, L> {
    /// What Raft knows it by.
    pub(crate) id: NodeId,
    /// How Raft speaks to the other members.
    pub(crate) network: N,
    /// How questions are passed on to them.
    pub(crate) channels: Option<Channels>,
    /// Votes and entries.
    pub(crate) log: L,
    /// Where the newest snapshot lies.
    pub(crate) snapshots: SnapshotLocation,
    /// Held for as long as the member runs.
    pub(crate) data_dir: Option<DataDir>,
    /// What it runs on.
    pub(crate) threads: Threads,
}

impl RaftHandle {
    /// Starts a member over gRPC. It takes part once it is initialised or another member speaks to it.
    ///
    /// # Errors
    /// The data directory is another's, locked or damaged; the configuration is not one.
    pub async fn start(
        config: RaftConfig,
        machine: Box<dyn Replicated>,
        channels: Channels,
    ) -> Result<Self, Error> {
        let opened = open_store(&config).await?;
        let (cluster_id, node_id) = (config.cluster_id.clone(), opened.id);
        let network = GrpcNetwork { cluster_id, node_id, channels: channels.clone() };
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
        Self::start_opened(open_store(&config).await?, config, machine, network, channels).await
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
        let OpenedStore { id, store, data_dir, snapshots } = opened;
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let threads = runtime::start(builder.worker_threads(RAFT_THREADS).thread_name("raft"))
            .map(Threads::own)
            .map_err(|error| Error::new(Code::Internal, format!("raft runtime: {error}")))?;
        match store {
            Store::Disk(log) => {
                let resources = RaftResources { id, network, channels, log, snapshots, data_dir, threads };
                Self::start_on(resources, config, options, machine).await
            }
            Store::Memory(log) => {
                let resources = RaftResources { id, network, channels, log, snapshots, data_dir, threads };
                Self::start_on(resources, config, options, machine).await
            }
        }
    }

    /// Starts a member on what it is given, whatever that is.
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
        let RaftResources { id, network, channels, log, snapshots, data_dir, threads } = resources;
        let retry = StorageRetry::default();
        let adapter = Adapter::new(machine, snapshots, retry.clone());
        let adapter = adapter.map_err(|error| unreadable(&config, "snapshot", &error))?;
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
        let this = Self::of(raft, config, channels, threads, data_dir);
        this.stand_if_alone().await?;
        Ok(this)
    }

    /// A sole voter needs nobody's consent and no timeout to pass.
    async fn stand_if_alone(&self) -> Result<(), Error> {
        if self.raft().voter_ids().eq([self.node_id()]) {
            self.raft().trigger().elect(false).await.map_err(stopped)?;
        }
        Ok(())
    }
}

enum Store {
    Disk(DiskLog),
    Memory(MemoryLog),
}

/// A member's data directory, opened; or what stands for it in memory.
struct OpenedStore {
    id: NodeId,
    store: Store,
    data_dir: Option<DataDir>,
    snapshots: SnapshotLocation,
}

/// Opens the data directory. A process that is about to end may hold it a moment longer.
async fn open_store(config: &RaftConfig) -> Result<OpenedStore, Error> {
    let held = |error: &Error| error.code() == Code::DataDirLocked;
    StorageRetry::default().run("opening the data directory", held, || try_open(config)).await
}

fn try_open(config: &RaftConfig) -> Result<OpenedStore, Error> {
    let Some(dir) = &config.data_dir else {
        let store = Store::Memory(MemoryLog::default());
        return Ok(OpenedStore {
            id: config.node_id,
            store,
            data_dir: None,
            snapshots: SnapshotLocation::Memory,
        });
    };
    let mut data_dir = DataDir::open(dir, &config.cluster_id, config.node_id)?;
    let log_dir = data_dir.log_dir();
    annals_store::make_folder(&log_dir).map_err(|error| storage(&log_dir, &error))?;
    let log = DiskLog::open(&log_dir, data_dir.has_begun());
    let log = log.map_err(|error| unreadable(config, "raft log", &error))?;
    data_dir.log = Some(log.clone());
    let snapshots = SnapshotLocation::File(data_dir.snapshot_path());
    Ok(OpenedStore { id: data_dir.raft_id(), store: Store::Disk(log), data_dir: Some(data_dir), snapshots })
}

/// Why `what` in the data directory cannot be read: only bytes that are not what was written are damage.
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

/// What openraft itself found wrong between log and snapshot, if it is neither a defect nor the disk.
fn cannot_recover(number: u64, failed: Result<Option<Fatal<Types>>, JoinError>) -> Error {
    match failed.map(|fatal| fatal.map(|fatal| (fatal.to_string(), fatal))) {
        Ok(Some((text, Fatal::StorageError(_)))) if text.contains("(os error") => {
            Error::new(Code::Storage, format!("node {number} cannot read its log: {text}"))
        }
        Ok(Some((text, Fatal::StorageError(_)))) => damaged(number, text),
        other => Error::new(Code::Internal, format!("node {number} cannot start raft: {other:?}")),
    }
}

fn damaged(number: u64, what: String) -> Error {
    Error::new(Code::DamagedLog, format!("node {number} has corrupt data: {what}")).hint(replace_hint(number))
}
