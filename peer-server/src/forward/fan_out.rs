//! Sends a call to the other servers of the cluster.
//!
//! The transactors list the peer servers that subscribe to them, with their advertised addresses. Every IP address of
//! each of these is asked who it is, so that many servers can advertise one name, such as a Kubernetes headless
//! service. Each server then receives the call once. Connections are not kept, because servers come and go.

use std::collections::BTreeSet;
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_transport::client::{ServerCall, is_same_server};
use annals_transport::{Caller, Channel};
use annals_wire::v1::admin_service_client::AdminServiceClient;
use annals_wire::{from_status, v1};
use futures_util::future::join_all;
use tonic::Request;

use super::Forward;
use crate::Result;

/// The timeout for a name to resolve, and for a server to report its status.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout of the call itself.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// A server that identified itself, and the connection to it.
type Reached = (v1::ServerReport, Channel);

impl Forward {
    /// Returns the reports of all servers that `call` concerns, except `own`.
    pub(crate) async fn to_other_servers(
        &self,
        caller: &Caller,
        call: &ServerCall,
        own: &v1::ServerReport,
    ) -> Vec<v1::ServerReport> {
        if !self.peer.is_written() {
            return Vec::new();
        }
        let concerns = |server: &v1::ServerReport| {
            !is_same_server(server, own) && (!server.transactor || call.concerns_transactors())
        };
        let (mut missing, mut reports) = match self.listed_servers().await {
            Ok(listed) => (listed, Vec::new()),
            Err(error) => (Vec::new(), vec![v1::ServerReport { error, ..Default::default() }]),
        };
        missing.retain(concerns);
        let mut endpoints: BTreeSet<String> = missing.iter().map(|server| server.endpoint.clone()).collect();
        endpoints.insert(own.endpoint.clone());
        if call.concerns_transactors() {
            endpoints.extend(self.peer.by_likelihood());
        }
        let mut reached: Vec<Reached> = Vec::new();
        let probed = join_all(endpoints.iter().map(|endpoint| self.servers_at(endpoint))).await;
        for (endpoint, outcomes) in endpoints.iter().zip(probed) {
            for outcome in outcomes {
                match outcome {
                    Ok(found) if reached.iter().any(|(known, _)| is_same_server(known, &found.0)) => {}
                    Ok(found) => reached.push(found),
                    Err(error) => missing
                        .iter_mut()
                        .filter(|server| server.endpoint == *endpoint)
                        .for_each(|server| error.message().clone_into(&mut server.error)),
                }
            }
        }
        missing.retain(|server| !reached.iter().any(|(found, _)| is_same_server(found, server)));
        reached.retain(|(server, _)| concerns(server));
        reports.extend(join_all(reached.into_iter().map(|server| send(caller, call, server))).await);
        reports.extend(missing);
        reports
    }

    /// The servers that any transactor knows, each with the error to report if no other explains its absence.
    async fn listed_servers(&self) -> Result<Vec<v1::ServerReport>, String> {
        let transactors = self.peer.with_leader();
        let asked =
            transactors.iter().map(|endpoint| async { status(self.transactors.to(endpoint)?, true).await });
        let (mut servers, mut failure) = (Vec::<v1::ServerReport>::new(), None);
        for response in join_all(asked).await {
            let response = response.unwrap_or_else(|error| {
                failure = Some(error);
                v1::StatusResponse::default()
            });
            // An embedded peer has no endpoint.
            for server in servers_of(response).filter(|server| !server.endpoint.is_empty()) {
                if !servers.iter().any(|known| is_same_server(known, &server)) {
                    let error = "it is not among the servers at its advertised address".to_owned();
                    servers.push(v1::ServerReport { error, ..server });
                }
            }
        }
        match failure.filter(|_| servers.is_empty()) {
            Some(error) => Err(format!("no transactor listed the peer servers: {}", error.message())),
            None => Ok(servers),
        }
    }

    /// Identifies the server at each IP address of `endpoint`.
    async fn servers_at(&self, endpoint: &str) -> Vec<Result<Reached>> {
        let identify = |channel: Channel| async move {
            let server = servers_of(status(channel.clone(), false).await?).next();
            Ok((server.ok_or_else(|| Error::new(Code::Internal, "its status is empty"))?, channel))
        };
        match within(STATUS_TIMEOUT, self.transactors.to_each_address(endpoint)).await {
            Ok(channels) => join_all(channels.into_iter().map(identify)).await,
            Err(error) => vec![Err(error)],
        }
    }
}

async fn send(caller: &Caller, call: &ServerCall, (server, channel): Reached) -> v1::ServerReport {
    let sent = call.send(channel, caller.attach(Request::new(()), ""), false);
    let reports = within(CALL_TIMEOUT, async { sent.await.map_err(|status| from_status(&status)) }).await;
    match reports {
        Ok(reports) => reports.into_inner().pop().unwrap_or(server),
        Err(error) => v1::ServerReport { error: error.message().to_owned(), ..server },
    }
}

async fn status(channel: Channel, whole_group: bool) -> Result<v1::StatusResponse> {
    let mut client = AdminServiceClient::new(channel).max_decoding_message_size(super::MESSAGE_BYTES);
    let sent = client.status(v1::StatusRequest { whole_group });
    Ok(within(STATUS_TIMEOUT, async { sent.await.map_err(|status| from_status(&status)) })
        .await?
        .into_inner())
}

/// The servers in a status. The first is the server that sent it, unless it covers the whole group.
fn servers_of(status: v1::StatusResponse) -> impl Iterator<Item = v1::ServerReport> {
    status.members.into_iter().chain(status.peers).map(|process| v1::ServerReport {
        transactor: process.role() != v1::ProcessRole::Peer,
        id: process.id,
        endpoint: process.endpoint,
        ..Default::default()
    })
}

async fn within<T>(timeout: Duration, work: impl Future<Output = Result<T>>) -> Result<T> {
    let expired = |_| Err(Error::new(Code::Unreachable, format!("no response within {timeout:?}")));
    tokio::time::timeout(timeout, work).await.unwrap_or_else(expired)
}
