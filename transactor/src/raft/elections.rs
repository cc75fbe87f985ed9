//! Elections that do not wait for a timeout, and members that stay out of elections.
//!
//! Both affect only who campaigns, and when. Votes follow Raft's rules, and reads never rely on a lease.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::Fatal;
use openraft::raft::{TransferLeaderRequest, TransferLeaderResponse};

use super::host::RaftHandle;
use super::types::{NodeId, Types};

/// The time for the other followers to notice the same failure.
const FIRST_CAMPAIGN_DELAY: Duration = Duration::from_millis(10);

impl RaftHandle {
    /// Handles a leader's request to transfer its leadership. If this member is the successor but lacks the leader's last
    /// entries, it campaigns with the log that it has, because the leader has stopped leading.
    pub(crate) async fn take_over(
        &self,
        request: TransferLeaderRequest<Types>,
    ) -> Result<TransferLeaderResponse<Types>, Fatal<Types>> {
        let leader = request.from_leader().leader_id.voted_for;
        let (followed, response) =
            (*request.from_leader(), self.raft().handle_transfer_leader(request).await?);
        if response.is_err() && self.raft().server_metrics().borrow_watched().vote == followed {
            let this = self.clone();
            self.spawn(async move { this.replace_leader(leader).await });
        }
        Ok(response)
    }

    /// Replaces `leader`, which has exited or given way, without waiting for its lease and the election timeout.
    ///
    /// This member releases the lease. It then campaigns with a pre-vote, which succeeds only if a majority has done the
    /// same, so a mistaken member does not disturb a working leader. The voters take turns, to avoid a split vote.
    pub(crate) async fn replace_leader(&self, leader: NodeId) {
        let vote = || self.raft().server_metrics().borrow_watched().vote;
        let followed = vote();
        if !followed.committed || followed.leader_id.voted_for != leader {
            return;
        }
        // A transfer to another member only ends the lease.
        if self
            .raft()
            .handle_transfer_leader(TransferLeaderRequest::new(followed, leader, None))
            .await
            .is_err()
        {
            return;
        }
        let candidates: Vec<NodeId> = self.voters().into_iter().filter(|id| *id != leader).collect();
        tokio::time::sleep(FIRST_CAMPAIGN_DELAY).await;
        for candidate in candidates.iter().chain(&candidates) {
            if vote() != followed {
                return;
            }
            if *candidate == self.node_id() && self.raft().runtime_config().is_elect_enabled() {
                // This fails only if Raft has stopped.
                let _ = self.raft().trigger().elect(true).await;
            }
            tokio::time::sleep(Duration::from_millis(self.config().heartbeat_ms)).await;
        }
    }

    /// Sets whether this member starts elections. A quarantined member never does.
    pub(crate) fn set_campaigning(&self, campaigns: bool) {
        let switches = self.raft().runtime_config();
        let campaigns = campaigns && !self.participation().is_quarantined();
        if switches.is_elect_enabled() != campaigns {
            switches.elect(campaigns);
        }
    }

    /// The index of the first uncommitted entry, if this member is the leader and has one.
    pub(crate) fn first_uncommitted(&self) -> Option<u64> {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let first = metrics.cluster_committed.map_or(0, |id| id.index() + 1);
        (metrics.state.is_leader() && metrics.last_log_index >= Some(first)).then_some(first)
    }
}
