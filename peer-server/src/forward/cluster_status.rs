//! Asks the transactors for the status of the cluster.

use std::cmp::max_by_key;

use annals_edn::{Code, Error};
use annals_server::Caller;
use annals_wire::lag::knowledge;
use annals_wire::v1;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tonic::Request;

use super::Forward;
use super::fan_out::request_status;
use crate::Result;

impl Forward {
    /// The status that `caller` gets from the transactor that knows the most.
    ///
    /// # Errors
    /// That of the last transactor, if none responds.
    pub(crate) async fn cluster_status(&self, caller: &Caller) -> Result<v1::StatusResponse> {
        let endpoints = self.peer.with_leader();
        let status_at = |endpoint: String| async move {
            let request =
                v1::StatusRequest { whole_group: true, detail: v1::StatusDetail::FewDatabases.into() };
            request_status(self.transactors.to(&endpoint)?, caller.attach(Request::new(request), "")).await
        };
        let mut responses: FuturesUnordered<_> = endpoints.into_iter().map(status_at).collect();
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
}
