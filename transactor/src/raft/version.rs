//! Raft's part of the cluster version: the version of a new cluster, and the format of the data directory.

use std::time::Duration;

use annals_edn::{Code, Error};
use annals_transport::auth::{CLUSTER_VERSION, keys};
use tokio::time::{Instant, sleep};

use super::host::{Outcome, RaftHandle};
use crate::machine::{Command, FIRST_VERSION, Finalize};

/// How long the first leader waits for an unresponsive member before the cluster starts without being finalized.
const SUPPORT_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY: Duration = Duration::from_millis(50);
/// The timeout for applying the entries of earlier terms, in one attempt.
const CATCH_UP: Duration = Duration::from_secs(1);

/// The command that raises the cluster version to the latest that this release supports.
pub(crate) fn finalize_command() -> Command {
    Command::Finalize(Finalize { version: CLUSTER_VERSION, token_secret: keys::random_secret() })
}

impl RaftHandle {
    /// Finalizes a new cluster if all its members support that. Returns when it is decided, or `term` has ended.
    ///
    /// A cluster `is_new` until its first epoch opens, and the leader calls this before it opens one. If the leader
    /// fails in between, the next one therefore does the same.
    pub(crate) async fn finalize_if_new(&self, term: u64, is_new: impl Fn() -> bool) {
        let deadline = Instant::now() + SUPPORT_TIMEOUT;
        while is_new() && *self.leadership().borrow() == Some(term) {
            // The log may have an epoch that is not applied yet.
            if self.read_index(CATCH_UP).await.is_ok() && is_new() {
                match self.all_support_latest().await {
                    Some(true) => {
                        let outcome = self.propose(finalize_command().encode(), term).await.await;
                        if matches!(outcome, Outcome::Applied { .. }) {
                            return;
                        }
                    }
                    None if Instant::now() < deadline => {}
                    Some(false) | None => {
                        tracing::warn!(
                            "the cluster starts at version {FIRST_VERSION}, because a member is unreachable \
                             or runs an earlier release; run 'annals cluster finalize' when that has changed"
                        );
                        return;
                    }
                }
            }
            if is_new() {
                sleep(RETRY).await;
            }
        }
    }

    /// Whether every member supports this release's cluster version; `None` if that depends on one that does not
    /// respond.
    async fn all_support_latest(&self) -> Option<bool> {
        if self.channels().is_none() {
            // The members run in this process.
            return Some(true);
        }
        let others = self.others();
        let (count, answers) = (others.len(), self.greet(others).await);
        if answers.values().any(|answer| answer.supported_version.max(FIRST_VERSION) < CLUSTER_VERSION) {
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
