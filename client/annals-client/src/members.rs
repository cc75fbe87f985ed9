//! Cluster membership and leadership. Members are identified by their node numbers.

use std::time::Duration;

use annals_wire::v1;
use annals_wire::v1::admin_service_client::AdminServiceClient;

use crate::Result;
use crate::client::{Client, millis, retry};

/// The timeout of changes that do not wait for a member to catch up.
const TIMEOUT: Duration = Duration::from_secs(30);

impl Client {
    /// Adds the new member that listens at `addr`. It is a learner, without a vote, until it is promoted.
    ///
    /// # Errors
    /// `MEMBER_ALIVE` if the number is in use; `UNREACHABLE` if the group or the new member does not respond.
    pub async fn add_member(&self, number: u64, addr: &str) -> Result<()> {
        let request = v1::AddMemberRequest { node_id: number, addr: addr.to_string() };
        let call = retry(&self.shared.transactors, TIMEOUT, &request, |channel, request| async move {
            AdminServiceClient::new(channel).add_member(request).await
        });
        call.await.map(drop)
    }

    /// Promotes a learner to a voter as soon as it has caught up.
    ///
    /// # Errors
    /// `MEMBER_NOT_FOUND`; `DEADLINE_EXCEEDED` if the member is still catching up.
    pub async fn promote_member(&self, number: u64, timeout: Duration) -> Result<()> {
        let request = v1::PromoteMemberRequest { node_id: number, timeout_ms: millis(timeout) };
        let call = retry(&self.shared.transactors, timeout, &request, |channel, request| async move {
            AdminServiceClient::new(channel).promote_member(request).await
        });
        call.await.map(drop)
    }

    /// Removes a member from the group.
    ///
    /// # Errors
    /// `MEMBER_NOT_FOUND`, `QUORUM_AT_RISK`.
    pub async fn remove_member(&self, number: u64) -> Result<()> {
        let timeout_ms = millis(TIMEOUT);
        let request = v1::RemoveMemberRequest { node_id: number, timeout_ms };
        let call = retry(&self.shared.transactors, TIMEOUT, &request, |channel, request| async move {
            AdminServiceClient::new(channel).remove_member(request).await
        });
        call.await.map(drop)
    }

    /// Replaces a lost member with the process at `addr`, which was started with an empty data directory. The default
    /// address is that of the lost member.
    ///
    /// # Errors
    /// `MEMBER_ALIVE`, `MEMBER_NOT_FOUND`; `DEADLINE_EXCEEDED` if the member is still catching up, in which case the
    /// replacement continues in the background.
    pub async fn replace_member(&self, number: u64, addr: Option<&str>, timeout: Duration) -> Result<()> {
        let (addr, timeout_ms) = (addr.unwrap_or_default().to_string(), millis(timeout));
        let request = v1::ReplaceMemberRequest { node_id: number, addr, timeout_ms };
        let call = retry(&self.shared.transactors, timeout, &request, |channel, request| async move {
            AdminServiceClient::new(channel).replace_member(request).await
        });
        call.await.map(drop)
    }

    /// Raises the cluster version to the latest that the leader supports. From then on, older processes are rejected.
    ///
    /// # Errors
    /// `CLUSTER_VERSION` if a member or a connected peer server does not support that version.
    pub async fn finalize_upgrade(&self) -> Result<v1::FinalizeUpgradeResponse> {
        let request = v1::FinalizeUpgradeRequest { timeout_ms: millis(TIMEOUT) };
        let call = retry(&self.shared.transactors, TIMEOUT, &request, |channel, request| async move {
            AdminServiceClient::new(channel).finalize_upgrade(request).await
        });
        call.await
    }

    /// Transfers leadership to another voting member.
    ///
    /// # Errors
    /// `MEMBER_NOT_FOUND`; `INVALID_ARGUMENT` if the member is already the leader or is a learner.
    pub async fn transfer_leader(&self, number: u64) -> Result<()> {
        let request = v1::TransferLeaderRequest { to_node_id: number };
        let call = retry(&self.shared.transactors, TIMEOUT, &request, |channel, request| async move {
            AdminServiceClient::new(channel).transfer_leader(request).await
        });
        call.await.map(drop)
    }
}
