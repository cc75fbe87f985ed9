//! One member's Raft: started, asked and stopped through [`RaftHandle`]; no openraft type leaves it.
//!
//! It runs on a runtime of its own, so that no evaluation or query ever delays a heartbeat. It owns the data directory.
//! It stops by [`RaftHandle::shutdown`]; a fault in the log or in the machine stops it for good, and every proposal
//! then answers [`Outcome::Unknown`].

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use annals_edn::{Code, Error};
use bytes::Bytes;
use openraft::ReadPolicy;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, LinearizableReadError, RaftError};
use openraft::impls::ProgressResponder;
use tokio::runtime::{Handle, Runtime};
use tokio::sync::watch;

use super::grpc::{Channels, Purpose};
use super::identity::{DataDir, number_of};
use super::log_store::DiskLog;
use super::participation::Participation;
use super::start::RaftConfig;
use super::status::{self, RaftStatus};
use super::types::{CommandBytes, LogId, Member, NodeId, Raft};
use crate::machine::{CommandResult, LogPosition};

/// How long a snapshot of a few kilobytes may take.
const SNAPSHOT_WAIT: Duration = Duration::from_secs(2);

/// For the tasks beside Raft to end.
const STOP_LIMIT: Duration = Duration::from_secs(1);

/// What became of a proposal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Committed and applied here.
    Applied {
        /// Its index.
        index: u64,
        /// What the machine answered.
        result: CommandResult,
    },
    /// Never entered the log. The leader to ask, if known; none while this one has lost touch with its quorum.
    NotAppended {
        /// Who leads now.
        leader: Option<NodeId>,
    },
    /// In some log, or was: it may be committed, or may still come to be.
    Unknown,
}

/// A running member. Clones share it.
#[derive(Clone)]
pub struct RaftHandle {
    inner: Arc<Inner>,
}

struct Inner {
    raft: Raft,
    id: NodeId,
    config: RaftConfig,
    channels: Option<Channels>,
    leadership: watch::Receiver<Option<u64>>,
    status: watch::Receiver<RaftStatus>,
    threads: Threads,
    /// Until the member has stopped.
    data_dir: Mutex<Option<DataDir>>,
    /// Whether it takes part in its group.
    participation: Participation,
    /// One change of the group's members at a time.
    changing: tokio::sync::Mutex<()>,
}

/// What Raft and the tasks beside it run on.
pub(crate) struct Threads {
    handle: Handle,
    /// Threads of its own, until the member has stopped; none where it shares its caller's.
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

    /// Ends the tasks, and returns when they have let go of what they held: the log and its lock.
    pub(super) async fn end(&self) {
        let runtime = self.own.lock().ok().and_then(|mut runtime| runtime.take());
        if let Some(runtime) = runtime {
            let ended = tokio::task::spawn_blocking(move || runtime.shutdown_timeout(STOP_LIMIT));
            // It does not panic, and a caller that is stopping itself does not wait.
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
    /// A runtime must not be dropped as it is by a task, as happens when a member cannot start.
    fn drop(&mut self) {
        self.stop();
    }
}

impl RaftHandle {
    /// The handle of a member that runs on `threads`.
    pub(super) fn of(
        raft: Raft,
        config: RaftConfig,
        channels: Option<Channels>,
        threads: Threads,
        data_dir: Option<DataDir>,
    ) -> Self {
        let id = *raft.node_id();
        let (leadership, status) = status::watch(threads.handle(), &raft, id);
        let participation = Participation::of(&config, data_dir.as_ref());
        let (data_dir, changing) = (Mutex::new(data_dir), tokio::sync::Mutex::default());
        let inner = Inner {
            raft,
            id,
            config,
            channels,
            leadership,
            status,
            threads,
            data_dir,
            participation,
            changing,
        };
        Self { inner: Arc::new(inner) }
    }

    /// The cluster.
    #[must_use]
    pub fn cluster_id(&self) -> &str {
        &self.inner.config.cluster_id
    }

    /// What Raft knows this member by.
    #[must_use]
    pub fn node_id(&self) -> NodeId {
        self.inner.id
    }

    /// The number that its configuration and its certificate give it.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.inner.config.node_id
    }

    /// How the group keeps time.
    #[must_use]
    pub fn config(&self) -> &RaftConfig {
        &self.inner.config
    }

    /// The turn for a change of the members.
    pub(crate) fn changing(&self) -> &tokio::sync::Mutex<()> {
        &self.inner.changing
    }

    pub(super) fn participation(&self) -> &Participation {
        &self.inner.participation
    }

    pub(super) fn channels(&self) -> Option<&Channels> {
        self.inner.channels.as_ref()
    }

    /// Changes what the data directory says of this member; nothing to change where none is kept.
    pub(super) fn record(&self, change: impl FnOnce(&mut DataDir) -> Result<(), Error>) -> Result<(), Error> {
        let mut data_dir = self.inner.data_dir.lock().expect("the data directory lock is not poisoned");
        data_dir.as_mut().map_or(Ok(()), change)
    }

    /// Runs a task beside Raft, on its threads: short steps only. It ends when the member stops.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.inner.threads.handle.spawn(task);
    }

    pub(crate) fn raft(&self) -> &Raft {
        &self.inner.raft
    }

    /// The term in which this member leads; `None` while it does not.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Option<u64>> {
        self.inner.leadership.clone()
    }

    /// Term, leader, role and members, as they change.
    #[must_use]
    pub fn status(&self) -> watch::Receiver<RaftStatus> {
        self.inner.status.clone()
    }

    /// The index of the last entry applied here.
    #[must_use]
    pub fn applied_index(&self) -> u64 {
        let metrics = self.inner.raft.data_metrics();
        metrics.borrow_watched().last_applied.map_or(0, |id| id.index())
    }

    /// The ends of what the group has committed, as a leader said, and of what is applied here.
    #[must_use]
    pub fn progress(&self) -> (u64, u64) {
        let metrics = self.inner.raft.data_metrics();
        let metrics = metrics.borrow_watched();
        let end = |id: Option<super::types::LogId>| id.map_or(0, |id| id.index() + 1);
        (end(metrics.cluster_committed), end(metrics.last_applied))
    }

    /// Founds the group with these members. Idempotent.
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

    /// Enters `command` into the log if this member still leads in `term`. Proposals enter in the order of the calls;
    /// the returned future resolves when the fate is known.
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

    /// The position up to which everything acknowledged before this call lies, confirmed by a quorum; waits until it
    /// is applied here. Calls that come together share one round.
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

    /// The same, asked of this member as the leader.
    ///
    /// # Errors
    /// `NOT_LEADER` with the leader's id where known; `UNREACHABLE` without a quorum.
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
    /// `BASIS_NOT_REACHED` when it is not in time.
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

    /// Takes a snapshot at the newest covered index and lets the log before it go. Returns when it is taken, or after
    /// a while if there is nothing new to take.
    pub async fn snapshot(&self) {
        let mut metrics = self.inner.raft.data_metrics();
        let before = metrics.borrow_watched().snapshot;
        if let Err(error) = self.inner.raft.trigger().snapshot().await {
            tracing::warn!(%error, "snapshot not taken: raft has stopped");
            return;
        }
        let taken =
            async { while metrics.borrow_watched().snapshot <= before && metrics.changed().await.is_ok() {} };
        if tokio::time::timeout(SNAPSHOT_WAIT, taken).await.is_err() {
            tracing::debug!("no snapshot taken: roots cover no newer log index");
        }
    }

    /// Sees to it that what the log has now leaves the disk as soon as roots cover it: something in it was excised.
    pub async fn begin_sweep(&self) {
        let Some(log) = self.disk_log() else { return };
        match tokio::task::spawn_blocking(move || log.begin_sweep()).await {
            Ok(Ok(())) => {}
            failed => tracing::warn!(?failed, "could not start removing excised data from the raft log"),
        }
    }

    /// True while something has to leave the log's files.
    pub fn is_sweeping(&self) -> bool {
        self.disk_log().is_some_and(|log| log.unswept().is_some())
    }

    /// Goes on with it; false while something has to go.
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
        // What other members still get of it goes later.
        let _ = tokio::time::timeout(SNAPSHOT_WAIT, gone).await;
        log.end_sweep().unwrap_or(false)
    }

    fn disk_log(&self) -> Option<DiskLog> {
        self.inner.data_dir.lock().ok()?.as_ref()?.log.clone()
    }

    /// Stops taking part. Durable state stays behind, whole.
    pub async fn shutdown(&self) {
        if let Err(error) = self.inner.raft.shutdown().await {
            tracing::warn!(?error, "raft did not shut down cleanly");
        }
        self.inner.threads.end().await;
        drop(self.inner.data_dir.lock().ok().and_then(|mut data_dir| data_dir.take()));
    }

    fn leading_elsewhere(&self) -> Option<(NodeId, Member)> {
        let status = self.inner.status.borrow();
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
        super::grpc::ask_read_index(channel, self.cluster_id(), self.node_id(), leader, timeout).await
    }
}

pub(crate) fn not_leader(leader: Option<NodeId>) -> Error {
    let error = Error::new(Code::NotLeader, "this member is not the leader");
    match leader {
        Some(leader) => error.with("leader", number_of(leader)),
        None => error,
    }
}

pub(crate) fn unknown_outcome() -> Error {
    Error::new(Code::UnknownOutcome, "the transaction may or may not have been committed")
        .hint("resend it with the same transaction id; it is committed at most once")
}

pub(super) fn stopped(error: impl std::fmt::Display) -> Error {
    Error::new(Code::Unreachable, format!("raft: {error}"))
}

#[cfg(test)]
mod tests;
