//! Raft's part of the cluster version: the version of a new cluster, and the format of the data directory.

use std::time::Duration;

use annals_edn::{Code, Error};
use annals_transport::auth::{CLUSTER_VERSION, keys};
use tokio::time::{Instant, sleep};

use super::host::{Outcome, RaftHandle};
use crate::machine::{Command, Finalize, OLDEST_SERVED_VERSION};

/// How long the first leader waits for an unresponsive member before the cluster starts at an older version.
const SUPPORT_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY: Duration = Duration::from_millis(50);
/// The timeout for applying the entries of earlier terms, in one attempt.
const CATCH_UP: Duration = Duration::from_secs(1);

/// The command that raises the cluster version to `version`.
pub(crate) fn finalize_command(version: u32) -> Command {
    Command::Finalize(Finalize { version, token_secret: keys::random_secret() })
}

impl RaftHandle {
    /// Raises a cluster version that is too old to be served. Returns when that is done, or `term` has ended.
    ///
    /// A cluster `is_new` until its first epoch opens, and then gets the latest version if all members support it.
    /// Any other gets no later version than it needs, so that it can still be rolled back. The leader calls this before
    /// it opens an epoch. If it fails in between, the next one therefore does the same.
    pub(crate) async fn raise_version(
        &self,
        term: u64,
        current: impl Fn() -> u32,
        is_new: impl Fn() -> bool,
    ) {
        let deadline = Instant::now() + SUPPORT_TIMEOUT;
        while current() < OLDEST_SERVED_VERSION && *self.leadership().borrow() == Some(term) {
            // The log may have a finalization or an epoch that is not applied yet.
            if self.read_index(CATCH_UP).await.is_ok() {
                if current() >= OLDEST_SERVED_VERSION {
                    return;
                }
                let version = match is_new() {
                    // It would halt on the entry, and the entry would rule out a rollback.
                    _ if self.all_support(OLDEST_SERVED_VERSION).await == Some(false) => {
                        tracing::error!(
                            "writes are impossible while a member runs a release before 0.3.0; upgrade or stop it"
                        );
                        sleep(SUPPORT_TIMEOUT).await;
                        None
                    }
                    true => self.version_of_new_cluster(deadline).await,
                    false => Some(OLDEST_SERVED_VERSION),
                };
                if let Some(version) = version {
                    let outcome = self.propose(finalize_command(version).encode(), term).await.await;
                    if matches!(outcome, Outcome::Applied { .. }) {
                        tracing::info!(version, "cluster version set");
                        return;
                    }
                }
            }
            sleep(RETRY).await;
        }
    }

    /// `None` while the choice depends on a member that may still respond before `deadline`.
    async fn version_of_new_cluster(&self, deadline: Instant) -> Option<u32> {
        match self.all_support(CLUSTER_VERSION).await {
            Some(true) => Some(CLUSTER_VERSION),
            None if Instant::now() < deadline => None,
            Some(false) | None => {
                tracing::warn!(
                    "the cluster starts at version {OLDEST_SERVED_VERSION}, because a member is unreachable \
                     or runs an earlier release; run 'annals cluster finalize' when that has changed"
                );
                Some(OLDEST_SERVED_VERSION)
            }
        }
    }

    /// Whether every member supports `version`; `None` if that depends on one that does not
    /// respond.
    async fn all_support(&self, version: u32) -> Option<bool> {
        if self.channels().is_none() {
            // The members run in this process.
            return Some(true);
        }
        let others = self.others();
        let (count, answers) = (others.len(), self.greet(others).await);
        if answers.values().any(|answer| answer.supported_version < version) {
            return Some(false);
        }
        (answers.len() == count).then_some(true)
    }

    /// Makes sure that a restart applies at least the entries that are applied now, even after a power loss, and marks
    /// the data directory as unreadable for releases that do not support `cluster_version`.
    ///
    /// # Errors
    /// `STORAGE`.
    pub(crate) async fn persist_applied(&self, cluster_version: u32) -> Result<(), Error> {
        let (this, log) = (self.clone(), self.disk_log());
        let persist = move || {
            let synced = log.map_or(Ok(()), |log| log.request_sync());
            synced
                .map_err(|error| Error::new(Code::Storage, format!("cannot sync the raft log: {error}")))?;
            this.record(|data_dir| data_dir.require(cluster_version))
        };
        let done = tokio::task::spawn_blocking(persist).await;
        done.unwrap_or_else(|panic| Err(Error::new(Code::Internal, format!("storage task failed: {panic}"))))
    }
}
