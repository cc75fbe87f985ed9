//! Serves Raft calls from other members, after checking their sender and recipient.

use std::sync::{Arc, Mutex, PoisonError};

use annals_server::Principal;
use annals_transport::Padding;
use annals_transport::auth::CLUSTER_VERSION;
use annals_wire::v1::raft_service_server::RaftService;
use annals_wire::{to_status, v1};
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::AppendError;
use tonic::{Request, Response, Status, Streaming};

use super::health_board::HealthBoard;
use super::host::RaftHandle;
use super::identity::number_of;
use super::relocation::Relocation;
use super::types::NodeId;
use super::{trace_contexts, wire};

/// Serves `annals.v1.RaftService`. Cheap to clone.
#[derive(Clone)]
pub struct RaftServer {
    handle: RaftHandle,
    /// The reason for the last rejected stream. A leader retries ten times per second.
    refusal: Arc<Mutex<String>>,
}

/// Signals the end of a stream that has carried entries, which may mean that the leader has exited. A heartbeat has a
/// short stream of its own.
#[derive(Default)]
struct ReplicationStream(Option<Arc<HealthBoard>>);

impl ReplicationStream {
    fn observe(&mut self, request: &v1::AppendEntriesRequest, handle: &RaftHandle) {
        if self.0.is_none() && !request.entries.is_empty() {
            self.0 = Some(Arc::clone(handle.health()));
        }
    }
}

impl Drop for ReplicationStream {
    fn drop(&mut self) {
        self.0.iter().for_each(|health| health.leader_disconnected.notify_one());
    }
}

impl RaftServer {
    /// Creates the service for a running member.
    #[must_use]
    pub fn new(handle: RaftHandle) -> Self {
        Self { handle, refusal: Arc::default() }
    }

    /// Logs why a stream was rejected, unless the reason is unchanged.
    fn note_refusal(&self, status: &Status) {
        if annals_wire::is_broken(status) {
            tracing::debug!(%status, "the leader's append stream was interrupted");
            return;
        }
        let mut last = self.refusal.lock().unwrap_or_else(PoisonError::into_inner);
        if *last != status.message() {
            status.message().clone_into(&mut last);
            tracing::warn!(%status, "raft append stream rejected");
        }
    }

    /// # Errors
    /// Errors of [`RaftServer::know`]; the message is for another member; this member has not been admitted; the sender
    /// has another relocation or another history.
    fn check(&self, caller: Option<&Principal>, envelope: Option<&v1::RaftEnvelope>) -> Result<(), Status> {
        let envelope = self.know(caller, envelope)?;
        self.check_relocation(envelope)?;
        if envelope.to_node_id != self.handle.node_id() {
            if number_of(envelope.to_node_id) == self.handle.number() {
                self.handle.claim();
            }
            let message = format!("this is node {}, not {}", self.handle.node_id(), envelope.to_node_id);
            return Err(Status::failed_precondition(message));
        }
        self.handle.take_part().map_err(|error| to_status(&error))?;
        self.handle.check_sender(envelope).map_err(unacceptable)
    }

    /// # Errors
    /// The sender is a copy of a member of this cluster, or the original of one.
    fn check_relocation(&self, envelope: &v1::RaftEnvelope) -> Result<(), Status> {
        if Relocation::split(&envelope.cluster_id).1 == self.handle.relocation_id() {
            return Ok(());
        }
        self.handle.note_other_relocation();
        let (own, sender) = (self.handle.number(), number_of(envelope.from_node_id));
        let message = format!("node {own} and node {sender} were not relocated to the same addresses");
        Err(Status::failed_precondition(message))
    }

    /// # Errors
    /// The message is from another cluster, or its sender does not match the connection's certificate.
    fn know<'a>(
        &self,
        caller: Option<&Principal>,
        envelope: Option<&'a v1::RaftEnvelope>,
    ) -> Result<&'a v1::RaftEnvelope, Status> {
        let envelope =
            envelope.ok_or_else(|| Status::invalid_argument("raft message is missing its envelope"))?;
        let certified = || caller.into_iter().flat_map(Principal::node_ids);
        if !certified().any(|id| names(id, envelope.from_node_id)) {
            let ids: Vec<&str> = certified().collect();
            let (ids, id) = (ids.join(", "), envelope.from_node_id);
            let message = format!("a certificate for node {ids} is not valid for node {id}");
            return Err(Status::permission_denied(message));
        }
        if Relocation::split(&envelope.cluster_id).0 != self.handle.cluster_id() {
            let message =
                format!("this is cluster {}, not {}", self.handle.cluster_id(), envelope.cluster_id);
            return Err(Status::failed_precondition(message));
        }
        Ok(envelope)
    }
}

#[tonic::async_trait]
impl RaftService for RaftServer {
    async fn append_entries(
        &self,
        request: Request<Streaming<v1::AppendEntriesRequest>>,
    ) -> Result<Response<BoxStream<'static, Result<v1::AppendEntriesResponse, Status>>>, Status> {
        let (this, caller) = (self.clone(), caller(&request));
        let mut replication = ReplicationStream::default();
        // The first malformed or misaddressed message ends the stream in both directions.
        let requests = request.into_inner().map(move |message| {
            let message = message?;
            this.check(caller.as_deref(), message.envelope.as_ref())?;
            this.handle.check_entries(&message).map_err(unacceptable)?;
            replication.observe(&message, &this.handle);
            trace_contexts::receive(&message.traced);
            wire::get_append(message).map_err(invalid)
        });
        let this = self.clone();
        let requests = requests.take_while(move |request| {
            if let Err(status) = request {
                this.note_refusal(status);
            }
            std::future::ready(request.is_ok())
        });
        let requests = requests.filter_map(|request| std::future::ready(request.ok()));
        let handle = self.handle.clone();
        let answers = self.handle.raft().stream_append(requests).map(move |answer| match answer {
            Ok(result) => {
                if !matches!(result, Err(AppendError::HigherVote(_))) {
                    handle.hear_leader();
                }
                Ok(wire::put_append_result(&result))
            }
            Err(fatal) => Err(Status::unavailable(fatal.to_string())),
        });
        Ok(Response::new(answers.boxed()))
    }

    async fn vote(&self, request: Request<v1::VoteRequest>) -> Result<Response<v1::VoteResponse>, Status> {
        let caller = caller(&request);
        let request = request.into_inner();
        self.check(caller.as_deref(), request.envelope.as_ref())?;
        if self.handle.is_candidate_outdated(request.last_log_id) {
            return Err(Status::aborted(
                "another member has applied entries that the candidate does not have",
            ));
        }
        let pre_vote = request.pre_vote;
        let raft = self.handle.raft();
        let own_vote = raft.server_metrics().borrow_watched().vote;
        let request = wire::get_vote_request(request, own_vote).map_err(invalid)?;
        let answer = if pre_vote { raft.pre_vote(request).await } else { raft.vote(request).await };
        answer.map(|answer| Response::new(wire::put_vote_response(&answer))).map_err(stopped)
    }

    async fn install_snapshot(
        &self,
        request: Request<v1::InstallSnapshotRequest>,
    ) -> Result<Response<v1::InstallSnapshotResponse>, Status> {
        let caller = caller(&request);
        let request = request.into_inner();
        self.check(caller.as_deref(), request.envelope.as_ref())?;
        self.handle.check_snapshot(&request).map_err(unacceptable)?;
        let (vote, snapshot) = wire::get_snapshot(request).map_err(invalid)?;
        let answer = self.handle.raft().install_full_snapshot(vote, snapshot).await.map_err(stopped)?;
        self.handle.hear_leader();
        Ok(Response::new(v1::InstallSnapshotResponse { vote: Some(wire::put_vote(&answer.vote)) }))
    }

    async fn hand_over(
        &self,
        request: Request<v1::HandOverRequest>,
    ) -> Result<Response<v1::HandOverResponse>, Status> {
        let caller = caller(&request);
        let request = request.into_inner();
        self.check(caller.as_deref(), request.envelope.as_ref())?;
        let request = wire::get_hand_over(request).map_err(invalid)?;
        let answer = self.handle.take_over(request).await.map_err(stopped)?;
        answer.map_err(|refused| Status::failed_precondition(refused.to_string()))?;
        Ok(Response::new(v1::HandOverResponse {}))
    }

    async fn read_index(
        &self,
        request: Request<v1::ReadIndexRequest>,
    ) -> Result<Response<v1::ReadIndexResponse>, Status> {
        let caller = caller(&request);
        self.check(caller.as_deref(), request.into_inner().envelope.as_ref())?;
        let position = self.handle.read_index_as_leader().await.map_err(|error| to_status(&error))?;
        let read_log_id = v1::RaftLogId { term: position.term, index: position.index };
        Ok(Response::new(v1::ReadIndexResponse { term: position.term, read_log_id: Some(read_log_id) }))
    }

    async fn greet(&self, request: Request<v1::GreetRequest>) -> Result<Response<v1::GreetResponse>, Status> {
        let (caller, padding) = (caller(&request), Padding::of(&request));
        let request = request.into_inner();
        let envelope = self.know(caller.as_deref(), request.envelope.as_ref())?;
        // A new member has no relocation until it is admitted.
        if !request.outside && self.handle.has_begun() {
            self.check_relocation(envelope)?;
        }
        let is_member = self.handle.status().borrow().members.contains_key(&envelope.from_node_id);
        let comparison = if is_member { self.handle.compare_sender(envelope) } else { Default::default() };
        let (standing, addr) = self.handle.check_member(&request);
        Ok(padding.response(v1::GreetResponse {
            node_id: self.handle.node_id(),
            group: self.handle.group().unwrap_or_default(),
            outside: !self.handle.has_begun(),
            founds: self.handle.config().founds,
            caller: standing.into(),
            addr,
            wall_ms: crate::clock::now_ms(),
            supported_version: CLUSTER_VERSION,
            health: Some(self.handle.health_report()),
            applied: self.handle.health().comparisons.history.last(),
            comparison: comparison.into(),
        }))
    }

    async fn admit(&self, request: Request<v1::AdmitRequest>) -> Result<Response<v1::AdmitResponse>, Status> {
        let caller = caller(&request);
        let request = request.into_inner();
        let envelope = self.know(caller.as_deref(), request.envelope.as_ref())?;
        if envelope.to_node_id != self.handle.node_id() {
            return Err(Status::failed_precondition("the data directory has changed since the handshake"));
        }
        if !self.handle.has_begun() {
            let relocation = Relocation::split(&envelope.cluster_id).1;
            self.handle.adopt_relocation(relocation).map_err(|error| to_status(&error))?;
        }
        self.handle.enter(&request.group).map_err(|error| to_status(&error))?;
        Ok(Response::new(v1::AdmitResponse {}))
    }
}

/// A certificate identifies a transactor by its number, with an optional prefix: `1`, `node-1` or `transactor-1`.
fn names(certified: &str, id: NodeId) -> bool {
    let number = ["node-", "transactor-"].iter().find_map(|prefix| certified.strip_prefix(prefix));
    number.unwrap_or(certified) == number_of(id).to_string()
}

fn caller<T>(request: &Request<T>) -> Option<Arc<Principal>> {
    request.extensions().get::<Arc<Principal>>().cloned()
}

/// This code makes the sender back off.
fn unacceptable(error: annals_edn::Error) -> Status {
    Status::failed_precondition(error.message())
}

fn invalid(missing: wire::Missing) -> Status {
    Status::invalid_argument(missing.to_string())
}

fn stopped(error: impl std::fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}
