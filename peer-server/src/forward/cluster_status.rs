//! Asks the transactors for the status of the cluster.

use std::cmp::max_by_key;
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_transport::Caller;
use annals_wire::v1::admin_service_client::AdminServiceClient;
use annals_wire::{from_status, v1};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tonic::Request;

use super::fan_out::within;
use super::{Forward, MESSAGE_BYTES};
use crate::Result;

/// Longer than a transactor waits for an unreachable member.
const TIMEOUT: Duration = Duration::from_secs(2);

impl Forward {
    /// The status that `caller` gets from the transactor that knows the most.
    ///
    /// # Errors
    /// That of the last transactor, if none responds.
    pub(crate) async fn cluster_status(&self, caller: &Caller) -> Result<v1::StatusResponse> {
        let endpoints = self.peer.with_leader();
        let mut responses: FuturesUnordered<_> =
            endpoints.iter().map(|endpoint| self.status_at(endpoint, caller)).collect();
        let mut best = Err(Error::new(Code::Unreachable, "no transactor is configured"));
        while let Some(response) = responses.next().await {
            best = match (best, response) {
                (Ok(known), Ok(status)) => Ok(max_by_key(known, status, knowledge)),
                (Ok(known), Err(_)) => Ok(known),
                (Err(_), response) => response,
            };
        }
        best
    }

    async fn status_at(&self, endpoint: &str, caller: &Caller) -> Result<v1::StatusResponse> {
        let channel = self.transactors.to(endpoint)?;
        let mut client = AdminServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES);
        let request = v1::StatusRequest { whole_group: true, detail: v1::StatusDetail::FewDatabases.into() };
        let sent = client.status(caller.attach(Request::new(request), ""));
        Ok(within(TIMEOUT, async { sent.await.map_err(|status| from_status(&status)) }).await?.into_inner())
    }
}

/// A deposed leader has an older term, and only a leader knows the lag of the other members.
fn knowledge(status: &v1::StatusResponse) -> (bool, u64, usize) {
    (
        status.leader_id != 0,
        status.term,
        status.members.iter().filter(|member| member.log_lag.is_some()).count(),
    )
}
