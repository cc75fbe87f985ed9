//! Running queries and transactions, statistics and log levels of all servers of the cluster.
//!
//! One peer server collects the reports of the others, so a profile that lists only a load balancer is enough. If it
//! cannot reach them all, the client also calls the servers of its profile directly.

use std::time::Duration;

use annals_edn::Kind;
pub use annals_transport::client::ServerCall;
use annals_transport::client::is_same_server;
use annals_wire::v1;
use annals_wire::v1::activity_service_client::ActivityServiceClient;
use tonic::Request;

use crate::Result;
use crate::client::{Client, MAX_REPORT_BYTES, retry_each};
use crate::pool::Pool;

/// The timeout for any peer server to respond.
const TIMEOUT: Duration = Duration::from_secs(12);
/// The timeout for one peer server to collect the reports. It exceeds the time that it waits for the others.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for a server to return its own report.
const DIRECT_TIMEOUT: Duration = Duration::from_secs(3);

impl Client {
    /// Sends `call` to all servers of the cluster, and returns their reports, sorted by server. The report of a server
    /// that failed or did not respond has an `error`. Transactions are in the report of the leader.
    ///
    /// # Errors
    /// `ROLE_MISSING`; `INVALID_ARGUMENT` for a malformed id or log level; `UNREACHABLE` if no server responds.
    pub async fn inspect(&self, call: &ServerCall) -> Result<Vec<v1::ServerReport>> {
        let collect = |channel, head| call.send(channel, head, true);
        let collected = retry_each(&self.shared.peers, TIMEOUT, ATTEMPT_TIMEOUT, &(), collect).await;
        let mut reports = match &collected {
            Ok(reports) => reports.clone(),
            Err(error) if matches!(error.kind(), Kind::Forbidden | Kind::Incorrect) => return collected,
            Err(error) => vec![failure(error.message().to_owned())],
        };
        // The transactors do not list a peer server that has lost contact with them.
        let peers = reports.iter().filter(|report| !report.transactor).count();
        if peers < self.shared.peers.endpoints().len()
            || reports.iter().any(|report| !report.error.is_empty())
        {
            if call.concerns_transactors() {
                complete(&mut reports, &self.shared.transactors, call).await;
            } else if matches!(call, ServerCall::ListQueries { .. } | ServerCall::CancelQuery { .. }) {
                add_leader(&mut reports, &self.shared.transactors, call).await;
            }
            complete(&mut reports, &self.shared.peers, call).await;
        }
        if reports.iter().all(|report| report.id.is_empty()) {
            return collected;
        }
        reports.sort_by(|a, b| (!a.transactor, &a.id).cmp(&(!b.transactor, &b.id)));
        Ok(reports)
    }

    /// Returns the reports on the size and the load of the databases that the caller administers, or of one of them.
    /// The leader reports their sizes and writes, and each peer server their queries. The report of a server that
    /// failed or did not respond has an `error`.
    ///
    /// # Errors
    /// `ROLE_MISSING`; `UNREACHABLE` if no peer server responds.
    pub async fn database_usage(&self, database: Option<&str>) -> Result<Vec<v1::ServerReport>> {
        let request =
            v1::ListUsageRequest { whole_cluster: true, database: database.unwrap_or_default().to_owned() };
        let collect = |channel, request: Request<v1::ListUsageRequest>| async move {
            ActivityServiceClient::new(channel)
                .max_decoding_message_size(MAX_REPORT_BYTES)
                .list_usage(request)
                .await
        };
        Ok(retry_each(&self.shared.peers, 2 * TIMEOUT, 2 * ATTEMPT_TIMEOUT, &request, collect).await?.servers)
    }
}

/// Requests the leader's report from any transactor, unless `reports` has it.
async fn add_leader(reports: &mut Vec<v1::ServerReport>, transactors: &Pool, call: &ServerCall) {
    let has_leader = reports.iter().any(|report| report.transactor && report.error.is_empty());
    if has_leader || transactors.endpoints().is_empty() {
        return;
    }
    let send = |channel, head| call.send(channel, head, false);
    if let Ok(leader) = retry_each(transactors, DIRECT_TIMEOUT, DIRECT_TIMEOUT, &(), send).await {
        reports.retain(|report| !report.transactor);
        reports.extend(leader);
    }
}

/// Calls the endpoints of `pool` directly, and adds what `reports` is missing.
async fn complete(reports: &mut Vec<v1::ServerReport>, pool: &Pool, call: &ServerCall) {
    let send = |channel, head| {
        let call = call.clone();
        async move { call.send(channel, head, false).await }
    };
    for (endpoint, response) in pool.ask_all(DIRECT_TIMEOUT, send).await.unwrap_or_default() {
        match response.and_then(|mut response| response.pop()) {
            Some(direct) => match reports.iter_mut().find(|report| is_same_server(report, &direct)) {
                Some(report) if report.error.is_empty() => {}
                Some(report) => *report = direct,
                None => reports.push(direct),
            },
            None if reports.iter().any(|report| report.endpoint == endpoint) => {}
            None => reports.push(failure(format!("no response from {endpoint}"))),
        }
    }
}

/// A failure that belongs to no known server.
fn failure(error: String) -> v1::ServerReport {
    v1::ServerReport { error, ..v1::ServerReport::default() }
}
