//! Sends a call to the other servers of the cluster.
//!
//! The transactors list the peer servers that subscribe to them, with their advertised addresses. Every IP address of
//! each of these is asked who it is, so that many servers can advertise one name, such as a Kubernetes headless
//! service. Each server then receives the call once. Connections are not kept, because servers come and go.
//! A call that concerns only the leader goes to any transactor, which forwards it.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use annals_edn::{Code, Error};
use annals_server::Caller;
use annals_transport::Channel;
use annals_transport::client::{ServerCall, is_same_server};
use annals_wire::v1::activity_service_client::ActivityServiceClient;
use annals_wire::v1::admin_service_client::AdminServiceClient;
use annals_wire::{from_status, v1};
use futures_util::future::{join, join_all};
use tonic::{Request, Response, Status};

use super::Forward;
use crate::Result;

/// The timeout for a name to resolve, and for a server to report its status.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout of the call itself.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout for the leader's report on all databases.
const USAGE_TIMEOUT: Duration = Duration::from_secs(8);

/// A server that identified itself, and the connection to it.
type Reached = (v1::ServerReport, Channel);

/// A call whose response is one report per server.
#[derive(Clone, Copy)]
pub(crate) enum Inquiry<'a> {
    Call(&'a ServerCall),
    /// The usage of the named database, or of all if the name is empty.
    Usage(&'a str),
}

impl Inquiry<'_> {
    fn concerns_transactors(self) -> bool {
        matches!(self, Inquiry::Call(call) if call.concerns_transactors())
    }

    /// The timeout for the leader's report, if the call needs one.
    fn leader_timeout(self) -> Option<Duration> {
        match self {
            Inquiry::Call(ServerCall::ListQueries { .. } | ServerCall::CancelQuery { .. }) => {
                Some(CALL_TIMEOUT)
            }
            Inquiry::Call(_) => None,
            Inquiry::Usage(_) => Some(USAGE_TIMEOUT),
        }
    }

    async fn send(
        self,
        channel: Channel,
        head: Request<()>,
    ) -> Result<Response<Vec<v1::ServerReport>>, Status> {
        match self {
            Inquiry::Call(call) => call.send(channel, head, false).await,
            Inquiry::Usage(database) => {
                let request = v1::ListUsageRequest { whole_cluster: false, database: database.to_owned() };
                let mut client =
                    ActivityServiceClient::new(channel).max_decoding_message_size(super::MESSAGE_BYTES);
                Ok(client.list_usage(head.map(|()| request)).await?.map(|response| response.servers))
            }
        }
    }
}

impl Forward {
    /// Returns the reports of all servers that `call` concerns, except `own`.
    pub(crate) async fn to_other_servers(
        &self,
        caller: &Caller,
        call: Inquiry<'_>,
        own: &v1::ServerReport,
    ) -> Vec<v1::ServerReport> {
        if !self.peer.is_written() {
            return Vec::new();
        }
        let (mut reports, leader) =
            join(self.to_each_server(caller, call, own), self.to_leader(caller, call)).await;
        reports.extend(leader);
        reports
    }

    async fn to_leader(&self, caller: &Caller, call: Inquiry<'_>) -> Option<v1::ServerReport> {
        let deadline = Instant::now() + call.leader_timeout()?;
        let send = |channel, head| call.send(channel, caller.attach(head, ""));
        match self.call(&(), deadline, send).await {
            Ok(mut reports) => reports.pop(),
            Err(status) => {
                let error = format!("the leader did not report: {}", from_status(&status).message());
                Some(v1::ServerReport { transactor: true, error, ..Default::default() })
            }
        }
    }

    async fn to_each_server(
        &self,
        caller: &Caller,
        call: Inquiry<'_>,
        own: &v1::ServerReport,
    ) -> Vec<v1::ServerReport> {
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

    /// The peer servers that the likeliest transactor lists, or `None` if it does not respond.
    pub(crate) async fn listed_peer_servers(&self) -> Option<Vec<v1::ProcessStatus>> {
        let endpoint = self.peer.with_leader().into_iter().next()?;
        let mut peers = status(self.transactors.to(&endpoint).ok()?, true).await.ok()?.peers;
        // An embedded peer has no endpoint.
        peers.retain(|peer| !peer.endpoint.is_empty());
        Some(peers)
    }

    /// The status of the peer servers that respond at `endpoint`.
    pub(crate) async fn peer_servers_at(&self, endpoint: &str) -> Vec<v1::ProcessStatus> {
        let channels =
            within(STATUS_TIMEOUT, self.transactors.to_each_address(endpoint)).await.unwrap_or_default();
        let responses = join_all(channels.into_iter().map(|channel| status(channel, false))).await;
        responses.into_iter().flatten().flat_map(|response| response.peers).collect()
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

async fn send(caller: &Caller, call: Inquiry<'_>, (server, channel): Reached) -> v1::ServerReport {
    let sent = call.send(channel, caller.attach(Request::new(()), ""));
    let reports = within(CALL_TIMEOUT, async { sent.await.map_err(|status| from_status(&status)) }).await;
    match reports {
        Ok(reports) => reports.into_inner().pop().unwrap_or(server),
        Err(error) => v1::ServerReport { error: error.message().to_owned(), ..server },
    }
}

async fn status(channel: Channel, whole_group: bool) -> Result<v1::StatusResponse> {
    let request = v1::StatusRequest { whole_group, detail: v1::StatusDetail::NoDatabases.into() };
    request_status(channel, Request::new(request)).await
}

pub(super) async fn request_status(
    channel: Channel,
    request: Request<v1::StatusRequest>,
) -> Result<v1::StatusResponse> {
    let mut client = AdminServiceClient::new(channel).max_decoding_message_size(super::MESSAGE_BYTES);
    let sent = client.status(request);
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
