//! Access rules and the cluster version. The transactors own both, so changes and listings are forwarded.

mod check;

use std::time::{Duration, Instant};

use annals_server::Caller;
use annals_server::audit::{note_changes, note_effects};
use annals_server::auth::AccessControl;
use annals_wire::v1;

use super::{Api, timeout_or};
use crate::Result;

/// The timeout of a request that does not specify one.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the response to a change waits for the change to reach this server.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(1);
/// How often it checks.
const ARRIVAL_INTERVAL: Duration = Duration::from_millis(2);

impl Api {
    /// Describes the caller and its grants.
    #[must_use]
    pub fn who_am_i(&self, caller: &Caller) -> v1::WhoAmIResponse {
        caller.principal().describe()
    }

    /// Changes the access rules. The caller's next request to this server normally sees the change.
    ///
    /// # Errors
    /// The writer's error, such as `ACCESS_EXISTS` or `CLUSTER_VERSION`.
    pub async fn update_access(
        &self,
        caller: &Caller,
        request: v1::UpdateAccessRequest,
    ) -> Result<v1::UpdateAccessResponse> {
        note_changes(&request.changes);
        let deadline = Instant::now() + timeout_or(request.timeout_ms, DEFAULT_TIMEOUT);
        let response = self.forward.update_access(caller, &request, deadline).await?;
        note_effects(&response);
        self.arrival(deadline, |access| access.revision() >= response.revision).await;
        Ok(response)
    }

    /// Lists the keys, the grants and the revoked certificates.
    ///
    /// # Errors
    /// `UNREACHABLE` if no transactor responds in time.
    pub async fn list_access(&self, caller: &Caller) -> Result<v1::ListAccessResponse> {
        self.forward.list_access(caller, Instant::now() + DEFAULT_TIMEOUT).await
    }

    /// Raises the cluster version.
    ///
    /// # Errors
    /// The writer's error, such as `CLUSTER_VERSION`.
    pub async fn finalize_upgrade(
        &self,
        caller: &Caller,
        request: v1::FinalizeUpgradeRequest,
    ) -> Result<v1::FinalizeUpgradeResponse> {
        let deadline = Instant::now() + timeout_or(request.timeout_ms, DEFAULT_TIMEOUT);
        let response = self.forward.finalize_upgrade(caller, &request, deadline).await?;
        self.arrival(deadline, |access| access.cluster_version() >= response.cluster_version).await;
        Ok(response)
    }

    /// Waits briefly for a committed change to arrive through the feed. The change stands even if it does not.
    async fn arrival(&self, deadline: Instant, has_arrived: impl Fn(&AccessControl) -> bool) {
        let (access, now) = (self.peer.access(), Instant::now());
        let until = now + ARRIVAL_TIMEOUT.min(deadline.saturating_duration_since(now) / 2);
        while !has_arrived(&access) && Instant::now() < until {
            tokio::time::sleep(ARRIVAL_INTERVAL).await;
        }
    }
}
