//! [`RaftHandle`], which starts, queries and stops one member's Raft instance without exposing openraft's types.
//!
//! Raft has its own runtime, so that evaluation and queries never delay a heartbeat. It owns the data directory, and
//! runs until [`RaftHandle::shutdown`]. A fault in the log or the state machine stops it permanently, and every
//! proposal then returns [`Outcome::Unknown`].

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use annals_edn::{Code, Error};
use bytes::Bytes;
use openraft::ReadPolicy;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, LinearizableReadError, RaftError};
use openraft::impls::ProgressResponder;
use tokio::runtime::{Handle, Runtime};
use tokio::sync::{RwLock, RwLockWriteGuard, watch};

use super::grpc::{Channels, Purpose};
use super::health_board::HealthBoard;
use super::identity::{DataDir, number_of};
use super::log_store::DiskLog;
use super::participation::Participation;
use super::start::RaftConfig;
use super::status::{self, RaftStatus, StatusPublisher};
use super::storage_retry::{StorageRetry, run_blocking};
use super::types::{CommandBytes, LogId, Member, NodeId, Raft};
use crate::machine::{CommandResult, LogPosition};

/// How long a snapshot of a few kilobytes may take.
const SNAPSHOT_WAIT: Duration = Duration::from_secs(2);

/// The time for Raft to finish what it is doing at shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// The time for the tasks on Raft's runtime to end.
const STOP_LIMIT: Duration = Duration::from_secs(1);

/// The outcome of a proposal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Committed and applied here.
    Applied {
        /// Its index.
        index: u64,
        /// The state machine's result.
        result: CommandResult,
    },
    /// Never appended to the log.
    NotAppended {
        /// The current leader, if known; `None` if this member has lost contact with its quorum.
        leader: Option<NodeId>,
    },
    /// The entry reached a log, and may be committed now or later.
    Unknown,
}

/// A running member. Clones share it.
#[derive(Clone)]
pub struct RaftHandle {
    inner: Arc<Inner>,
}

struct Inner {
    /// False after a request to stop. It comes first, because dropping `raft` also stops the member.
    should_run: Arc<AtomicBool>,
    raft: Raft,
    id: NodeId,
    config: RaftConfig,
    channels: Option<Channels>,
    published: Arc<StatusPublisher>,
    health: Arc<HealthBoard>,
    threads: Threads,
    /// Held until the member has stopped.
    data_dir: Mutex<Option<DataDir>>,
    /// Whether it takes part in its group.
    participation: Participation,
    /// Allows one membership change at a time.
    changing: tokio::sync::Mutex<()>,
    /// The state machine waits while this is locked for writing.
    pause: Arc<RwLock<()>>,
}

annals_db::thread_safe! {
    Inner: should_run, raft, id, config, channels, published, health, threads, data_dir, participation, changing, pause
}

/// The runtime of Raft and its related tasks.
pub(crate) struct Threads {
    handle: Handle,
    /// The dedicated runtime, until the member has stopped; `None` if it uses its caller's.
    own: Mutex<Option<Runtime>>,
}

impl Threads {
    pub(super) fn own(runtime: Runtime) -> Self {
        Self { handle: runtime.handle().clone(), own: Mutex::new(Some(runtime)) }
    }

    /// Runs on its caller's threads, which outlive the member.
    #[cfg(test)]
    pub(crate) fn shared(handle: Handle) -> Self {
        Self { handle, own: Mutex::new(None) }
    }

    pub(super) fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Ends the tasks, and returns once they have released the log and its lock.
    pub(super) async fn end(&self) {
        let runtime = self.own.lock().ok().and_then(|mut runtime| runtime.take());
        if let Some(runtime) = runtime {
            let ended = tokio::task::spawn_blocking(move || runtime.shutdown_timeout(STOP_LIMIT));
            // The shutdown does not panic, and a caller that is itself stopping does not wait for it.
            let _ = ended.await;
        }
    }

    fn stop(&self) {
        if let Some(runtime) = self.own.lock().ok().and_then(|mut runtime| runtime.take()) {
            runtime.shutdown_background();
        }
    }
}

impl Drop for Threads {
    /// A runtime must not be dropped normally from within a task, which would happen when a member fails to start.
    fn drop(&mut self) {
        self.stop();
    }
}

impl RaftHandle {
    /// The handle of a member that runs on `threads`.
    pub(super) fn of(
        raft: Raft,
        config: RaftConfig,
        (channels, health): (Option<Channels>, Arc<HealthBoard>),
        threads: Threads,
        data_dir: Option<DataDir>,
        pause: Arc<RwLock<()>>,
        retry: StorageRetry,
    ) -> Self {
        let id = *raft.node_id();
        let should_run = Arc::new(AtomicBool::new(true));
        let relocation = data_dir.as_ref().map(|data_dir| data_dir.relocation().clone()).unwrap_or_default();
        let published =
            status::watch(threads.handle(), &raft, relocation, Arc::downgrade(&should_run), retry);
        let participation = Participation::of(&config, data_dir.as_ref());
        let (data_dir, changing) = (Mutex::new(data_dir), tokio::sync::Mutex::default());
        let inner = Inner {
            should_run,
            raft,
            id,
            config,
            channels,
            published,
            health,
            threads,
            data_dir,
            participation,
            changing,
            pause,
        };
        Self { inner: Arc::new(inner) }
    }

    /// The cluster id.
    #[must_use]
    pub fn cluster_id(&self) -> &str {
        &self.inner.config.cluster_id
    }

    /// This member's Raft id.
    #[must_use]
    pub fn node_id(&self) -> NodeId {
        self.inner.id
    }

    /// This member's number, as in its configuration and certificate.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.inner.config.node_id
    }

    /// The Raft configuration.
    #[must_use]
    pub fn config(&self) -> &RaftConfig {
        &self.inner.config
    }

    /// The lock for membership changes.
    pub(crate) fn changing(&self) -> &tokio::sync::Mutex<()> {
        &self.inner.changing
    }

    pub(super) fn participation(&self) -> &Participation {
        &self.inner.participation
    }

    pub(super) fn channels(&self) -> Option<&Channels> {
        self.inner.channels.as_ref()
    }

    /// The id of this member's relocation, which is empty if it has never moved.
    pub(crate) fn relocation_id(&self) -> String {
        self.channels().map(|channels| channels.relocation().id.clone()).unwrap_or_default()
    }

    /// The envelope of a request to another member.
    pub(super) fn envelope_to(&self, to: NodeId) -> annals_wire::v1::RaftEnvelope {
        let qualified = self.channels().map(|channels| channels.relocation().qualify(self.cluster_id()));
        let cluster_id = qualified.unwrap_or_else(|| self.cluster_id().to_owned());
        super::grpc::envelope(cluster_id, self.node_id(), to, self.health())
    }

    /// Updates the identity in the data directory, if there is one.
    pub(super) fn record(&self, change: impl FnOnce(&mut DataDir) -> Result<(), Error>) -> Result<(), Error> {
        let mut data_dir = self.inner.data_dir.lock().expect("the data directory lock is not poisoned");
        data_dir.as_mut().map_or(Ok(()), change)
    }

    /// Spawns a task on Raft's runtime, which it must not block. The task ends when the member stops.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.inner.threads.handle.spawn(task);
    }

    pub(crate) fn raft(&self) -> &Raft {
        &self.inner.raft
    }

    /// Watches the term in which this member is the leader; `None` while it is not.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Option<u64>> {
        self.inner.published.leadership.subscribe()
    }

    /// The current value of [`RaftHandle::leadership`].
    pub(super) fn leading_term(&self) -> Option<u64> {
        *self.inner.published.leadership.borrow()
    }

    /// Watches the term, leader, role and members.
    #[must_use]
    pub fn status(&self) -> watch::Receiver<RaftStatus> {
        self.inner.published.status.subscribe()
    }

    /// Records that another member has seen `leader` elected in `term`.
    pub(crate) fn learn_leader(&self, term: u64, leader: NodeId) {
        self.inner.published.learn_leader(term, leader);
    }

    /// The health of this member and of the others.
    pub(crate) fn health(&self) -> &Arc<HealthBoard> {
        &self.inner.health
    }

    /// Checks the files of the log, and syncs it to test the disk. Blocks.
    pub(crate) fn check_disk(&self) -> Result<(), Error> {
        // A single member has no other to compare its syncs with.
        let sync = |log: DiskLog| if self.voters().len() > 1 { log.sync() } else { Ok(()) };
        let synced = self.disk_log().map_or(Ok(()), |log| log.check_files().and_then(|()| sync(log)));
        synced.map_err(|error| Error::new(Code::Storage, error.to_string()))
    }

    /// The index of the last entry applied here.
    #[must_use]
    pub fn applied_index(&self) -> u64 {
        let metrics = self.inner.raft.data_metrics();
        metrics.borrow_watched().last_applied.map_or(0, |id| id.index())
    }

    /// Returns the number of entries that the cluster has committed, according to the leader, and the number applied
    /// here.
    #[must_use]
    pub fn progress(&self) -> (u64, u64) {
        let metrics = self.inner.raft.data_metrics();
        let metrics = metrics.borrow_watched();
        let end = |id: Option<super::types::LogId>| id.map_or(0, |id| id.index() + 1);
        (end(metrics.cluster_committed), end(metrics.last_applied))
    }

    /// Bootstraps the cluster with these members. Idempotent.
    ///
    /// # Errors
    /// This member is not among them, or has stopped.
    pub async fn initialize(&self, members: BTreeMap<NodeId, Member>) -> Result<(), Error> {
        if self.inner.raft.is_initialized().await.map_err(stopped)? {
            return Ok(());
        }
        self.take_part()?;
        match self.inner.raft.initialize(members).await {
            Ok(()) => Ok(()),
            Err(RaftError::APIError(openraft::errors::InitializeError::NotAllowed(_))) => Ok(()),
            Err(error) => Err(Error::new(Code::Config, format!("cannot bootstrap the cluster: {error}"))),
        }
    }

    /// Appends `command` to the log if this member is still the leader in `term`. Proposals are appended in call order.
    /// The returned future resolves to the outcome.
    pub async fn propose(&self, command: Bytes, term: u64) -> impl Future<Output = Outcome> + Send + 'static {
        let (responder, answer) = ProgressResponder::complete_only();
        let write = self.inner.raft.write(CommandBytes(command)).with_leader(term).responder(responder);
        let entered = write.await.is_ok();
        async move {
            if !entered {
                return Outcome::Unknown;
            }
            match answer.await {
                Ok(Ok(done)) => Outcome::Applied { index: done.log_id.index(), result: done.data },
                Ok(Err(ClientWriteError::ForwardToLeader(forward))) => {
                    Outcome::NotAppended { leader: forward.leader_id }
                }
                _ => Outcome::Unknown,
            }
        }
    }

    /// Returns a log position, confirmed by a quorum, that includes everything acknowledged before this call, and waits
    /// until it is applied here. Concurrent calls share one round.
    ///
    /// # Errors
    /// `NOT_LEADER`, `UNREACHABLE`, or no quorum within the deadline.
    pub async fn read_index(&self, timeout: Duration) -> Result<LogPosition, Error> {
        let position = match self.leading_elsewhere() {
            None => self.read_index_as_leader().await?,
            Some((leader, member)) => self.ask_leader(leader, &member, timeout).await?,
        };
        self.wait_applied(position.index, timeout).await?;
        Ok(position)
    }

    /// Like [`RaftHandle::read_index`], on the leader, and without waiting for the position to be applied.
    ///
    /// # Errors
    /// `NOT_LEADER`, with the leader's id if known; `UNREACHABLE` without a quorum.
    pub async fn read_index_as_leader(&self) -> Result<LogPosition, Error> {
        match self.inner.raft.get_read_linearizer(ReadPolicy::ReadIndex).await {
            Ok(linearizer) => {
                let id = linearizer.read_log_id();
                Ok(LogPosition { term: id.log_id().committed_leader_id().term, index: id.index() })
            }
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
                Err(not_leader(forward.leader_id))
            }
            Err(error) => {
                Err(Error::new(Code::Unreachable, format!("no quorum confirmed leadership: {error}")))
            }
        }
    }

    /// Waits until the entry at `index` is applied here.
    ///
    /// # Errors
    /// `BASIS_NOT_REACHED` on timeout.
    pub async fn wait_applied(&self, index: u64, timeout: Duration) -> Result<(), Error> {
        let wait =
            self.inner.raft.wait(Some(timeout)).applied_index_at_least(Some(index), "read index").await;
        wait.map(drop).map_err(|_| {
            Error::new(
                Code::BasisNotReached,
                format!("timed out waiting for log index {index} to be applied"),
            )
        })
    }

    /// Takes a snapshot at the latest covered index, which allows the log before it to be purged. Returns when it is
    /// taken, or after a timeout if there is nothing new.
    pub async fn snapshot(&self) {
        let mut metrics = self.inner.raft.data_metrics();
        let before = metrics.borrow_watched().snapshot;
        if !self.request_snapshot().await {
            return;
        }
        let taken =
            async { while metrics.borrow_watched().snapshot <= before && metrics.changed().await.is_ok() {} };
        if tokio::time::timeout(SNAPSHOT_WAIT, taken).await.is_err() {
            tracing::debug!("no snapshot taken: no newer log index is covered by published roots");
        }
    }

    /// Like [`RaftHandle::snapshot`], but does not wait. Returns false if Raft has stopped.
    pub(crate) async fn request_snapshot(&self) -> bool {
        let requested = self.inner.raft.trigger().snapshot().await;
        requested.inspect_err(|error| tracing::warn!(%error, "snapshot not taken: raft has stopped")).is_ok()
    }

    /// Purges the log files that the snapshot covers, except for the newest ones, from which a lagging member can catch
    /// up.
    pub(crate) async fn trim_log(&self) {
        let covered = self.inner.raft.data_metrics().borrow_watched().snapshot;
        let surplus = covered.zip(self.disk_log()).and_then(|(covered, log)| log.surplus(covered.index()));
        if let Some(index) = surplus {
            // This fails only if Raft has stopped.
            let _ = self.inner.raft.trigger().purge_log(index).await;
        }
    }

    /// Stops applying committed entries until the guard is dropped. Replication continues.
    pub(crate) async fn pause_applying(&self) -> RwLockWriteGuard<'_, ()> {
        self.inner.pause.write().await
    }

    /// Starts a sweep after an excision: the current log is removed from disk as soon as roots cover it.
    pub async fn begin_sweep(&self) {
        let Some(log) = self.disk_log() else { return };
        match tokio::task::spawn_blocking(move || log.begin_sweep()).await {
            Ok(Ok(())) => {}
            failed => tracing::warn!(?failed, "could not start removing excised data from the raft log"),
        }
    }

    /// Whether a sweep is in progress.
    pub fn is_sweeping(&self) -> bool {
        self.disk_log().is_some_and(|log| log.unswept().is_some())
    }

    /// Advances the sweep. Returns false while it is incomplete.
    pub async fn is_swept(&self) -> bool {
        let Some(log) = self.disk_log() else { return true };
        let Some(due) = log.unswept() else { return true };
        self.snapshot().await;
        let mut metrics = self.inner.raft.data_metrics();
        let covered = metrics.borrow_watched().snapshot.map_or(0, |last| last.index());
        if covered < due || self.inner.raft.trigger().purge_log(covered).await.is_err() {
            return false;
        }
        let is_purged = |purged: Option<LogId>| purged.is_some_and(|last| last.index() >= due);
        let gone =
            async { while !is_purged(metrics.borrow_watched().purged) && metrics.changed().await.is_ok() {} };
        // Entries that are still being replicated are purged later.
        let _ = tokio::time::timeout(SNAPSHOT_WAIT, gone).await;
        run_blocking(|| log.end_sweep()).unwrap_or(false)
    }

    pub(super) fn disk_log(&self) -> Option<DiskLog> {
        self.inner.data_dir.lock().ok()?.as_ref()?.log.clone()
    }

    /// Stops this member, leaving its durable state consistent.
    pub async fn shutdown(&self) {
        self.inner.should_run.store(false, Ordering::Release);
        match tokio::time::timeout(SHUTDOWN_TIMEOUT, self.inner.raft.shutdown()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(?error, "raft did not shut down cleanly"),
            // The directory stays locked until the process exits, because the log may still be written.
            Err(_) => return tracing::warn!("raft did not shut down in time; its disk may be hung"),
        }
        self.inner.threads.end().await;
        drop(self.inner.data_dir.lock().ok().and_then(|mut data_dir| data_dir.take()));
    }

    pub(crate) fn leading_elsewhere(&self) -> Option<(NodeId, Member)> {
        let status = self.inner.published.status.borrow();
        let leader = status.leader.filter(|leader| *leader != self.node_id())?;
        Some((leader, status.members.get(&leader)?.0.clone()))
    }

    async fn ask_leader(
        &self,
        leader: NodeId,
        member: &Member,
        timeout: Duration,
    ) -> Result<LogPosition, Error> {
        let channels = self.inner.channels.as_ref().ok_or_else(|| not_leader(Some(leader)))?;
        let channel = channels.get(leader, member, Purpose::Forward);
        super::grpc::ask_read_index(channel, self.envelope_to(leader), timeout).await
    }
}

pub(crate) fn not_leader(leader: Option<NodeId>) -> Error {
    let error = Error::new(Code::NotLeader, "this member is not the leader");
    match leader {
        Some(leader) => error.with("leader", number_of(leader)),
        None => error,
    }
}

pub(super) fn stopped(error: impl std::fmt::Display) -> Error {
    Error::new(Code::Unreachable, format!("raft: {error}"))
}

#[cfg(test)]
mod tests;
