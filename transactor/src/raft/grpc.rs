//! The Raft transport over gRPC: one lazily opened channel per peer and purpose, and a deadline on every call.
//! An append stream opens its call only when it has a request to send.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_wire::v1;
use annals_wire::v1::raft_service_client::RaftServiceClient;
use futures_util::stream::{self, BoxStream, Stream, StreamExt};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use tonic::transport::Channel;

use super::health_board::HealthBoard;
use super::relocation::Relocation;
use super::types::{Member, NodeId, Snapshot, Types, Vote};
use super::{trace_contexts, wire};
use crate::machine::LogPosition;

/// Creates the channel to a member. It must connect lazily, so that it neither waits nor fails if the peer is down.
pub type Connect = Arc<dyn Fn(NodeId, &Member) -> Channel + Send + Sync>;

/// Both sides accept messages up to this size; an entry is far smaller.
pub(crate) const MAX_MESSAGE_BYTES: usize = 64 << 20;
/// How long a call may take to open, and an outstanding append may stay unanswered.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(30);

/// The purpose of a channel. Each purpose has its own connection, so that a snapshot never delays a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Purpose {
    /// Log entries and votes.
    Append,
    /// Heartbeats.
    Heartbeat,
    /// Snapshots, and reports of health.
    Snapshot,
    /// Requests forwarded to the leader, and other calls to members.
    Forward,
}

/// The open channels of this process to other members. Clones share them.
#[derive(Clone)]
pub struct Channels {
    connect: Connect,
    open: Arc<Mutex<HashMap<Target, Channel>>>,
    relocation: Arc<Mutex<Relocation>>,
}

/// The member, its address, and the purpose.
type Target = (NodeId, String, Purpose);

impl Channels {
    /// Creates an empty set of channels that `connect` opens on demand.
    #[must_use]
    pub fn new(connect: Connect) -> Self {
        Self { connect, open: Arc::default(), relocation: Arc::default() }
    }

    /// The channel to a member for one purpose.
    #[must_use]
    pub fn get(&self, id: NodeId, member: &Member, purpose: Purpose) -> Channel {
        let mut open = self.open.lock().expect("the channels lock is not poisoned");
        let key = (id, member.addr.clone(), purpose);
        open.entry(key).or_insert_with(|| self.open(id, member)).clone()
    }

    /// A new channel to a member, which is not shared.
    pub(crate) fn open(&self, id: NodeId, member: &Member) -> Channel {
        (self.connect)(id, member)
    }

    /// The relocation of this member, which determines where the others are and which of them it accepts.
    pub(super) fn relocation(&self) -> MutexGuard<'_, Relocation> {
        self.relocation.lock().expect("the relocation lock is not poisoned")
    }

    pub(super) fn set_relocation(&self, relocation: Relocation) {
        *self.relocation() = relocation;
    }
}

/// Creates the links from one member to the others.
pub(crate) struct GrpcNetwork {
    pub(crate) cluster_id: String,
    pub(crate) node_id: NodeId,
    pub(crate) channels: Channels,
    pub(crate) health: Arc<HealthBoard>,
}

impl GrpcNetwork {
    fn link(&self, target: NodeId, member: &Member, purpose: Purpose) -> GrpcLink {
        let member = self.channels.relocation().locate(target, member);
        let client = RaftServiceClient::new(self.channels.get(target, &member, purpose))
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES);
        let (cluster_id, traces_sent) =
            (self.channels.relocation().qualify(&self.cluster_id), Arc::default());
        GrpcLink {
            client,
            cluster_id,
            from: self.node_id,
            to: target,
            traces_sent,
            health: Arc::clone(&self.health),
        }
    }
}

impl RaftNetworkFactory<Types> for GrpcNetwork {
    type Network = GrpcLink;

    async fn new_client(&mut self, target: NodeId, member: &Member) -> GrpcLink {
        self.link(target, member, Purpose::Append)
    }

    async fn new_heartbeat_client(&mut self, target: NodeId, member: &Member) -> GrpcLink {
        self.link(target, member, Purpose::Heartbeat)
    }

    async fn new_snapshot_client(&mut self, target: NodeId, member: &Member) -> GrpcLink {
        self.link(target, member, Purpose::Snapshot)
    }
}

/// A link from one member to another, for one purpose.
pub(crate) struct GrpcLink {
    client: RaftServiceClient<Channel>,
    cluster_id: String,
    from: NodeId,
    to: NodeId,
    /// The position of this link in [`trace_contexts`].
    traces_sent: Arc<AtomicUsize>,
    health: Arc<HealthBoard>,
}

type RpcResult<T> = Result<T, RPCError<Types>>;

impl GrpcLink {
    fn envelope(&self) -> v1::RaftEnvelope {
        envelope(self.cluster_id.clone(), self.from, self.to, &self.health)
    }
}

pub(super) fn envelope(
    cluster_id: String,
    from: NodeId,
    to: NodeId,
    health: &HealthBoard,
) -> v1::RaftEnvelope {
    let (wall_ms, applied) = (crate::clock::now_ms(), health.comparisons.history.last());
    v1::RaftEnvelope {
        cluster_id,
        from_node_id: from,
        to_node_id: to,
        wall_ms,
        group: String::new(),
        applied,
    }
}

impl RaftNetworkV2<Types> for GrpcLink {
    type SnapshotData = bytes::Bytes;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> RpcResult<AppendResult<Types>> {
        let mut answers = self.stream_append(stream::iter([rpc]), option).await?;
        answers.next().await.ok_or_else(|| network_error("the peer closed the stream"))?
    }

    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        _option: RPCOption,
    ) -> futures_util::future::BoxFuture<'s, RpcResult<BoxStream<'s, RpcResult<AppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        Box::pin(async move {
            let Some(first) = input.next().await else { return Ok(stream::empty().boxed()) };
            let (sent, term) = (Arc::new(AtomicU64::new(0)), first.vote.leader_id.term);
            let outgoing = {
                let (sent, envelope) = (Arc::clone(&sent), self.envelope());
                let traces_sent = Arc::clone(&self.traces_sent);
                let history = Arc::clone(&self.health.comparisons.history);
                let attestation = Arc::clone(&self.health.attestation);
                stream::iter([first]).chain(input).map(move |request| {
                    attestation.announce(request.leader_commit.as_ref());
                    sent.fetch_add(1, Ordering::Relaxed);
                    // The follower can compare only what it has, which is at most the entries before these.
                    let applied =
                        request.prev_log_id.as_ref().and_then(|previous| history.at_most(previous.index()));
                    let mut message =
                        wire::put_append(request, v1::RaftEnvelope { applied, ..envelope.clone() });
                    if !message.entries.is_empty() {
                        message.traced = trace_contexts::unsent(&traces_sent);
                    }
                    message
                })
            };
            let answers = within(ANSWER_TIMEOUT, self.client.append_entries(outgoing)).await?.into_inner();
            let (health, to) = (Arc::clone(&self.health), self.to);
            let answers = watched(answers, sent, move || health.is_receiving(to));
            let health = Arc::clone(&self.health);
            Ok(answers.map(move |answer| check_reversion(&health, (to, term), answer?)).boxed())
        })
    }

    async fn vote(&mut self, rpc: VoteRequest<Types>, option: RPCOption) -> RpcResult<VoteResponse<Types>> {
        let request = wire::put_vote_request(&rpc, false, self.envelope());
        let answer = within(option.hard_ttl(), self.client.vote(request)).await?;
        wire::get_vote_response(answer.into_inner()).map_err(network_error)
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<Types>> {
        let request = wire::put_vote_request(&rpc, true, self.envelope());
        let answer = within(option.hard_ttl(), self.client.vote(request)).await?;
        wire::get_vote_response(answer.into_inner()).map_err(network_error)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let request = wire::put_snapshot(&vote, snapshot, self.envelope());
        let call = within(SNAPSHOT_TIMEOUT, self.client.install_snapshot(request));
        tokio::select! {
            closed = cancel => Err(closed.into()),
            answer = call => {
                let answer = answer?.into_inner();
                wire::get_snapshot_response(answer).map_err(|error| NetworkError::new(&error).into())
            }
        }
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> RpcResult<TransferLeaderResponse<Types>> {
        let request = wire::put_hand_over(&rpc, self.envelope());
        within(option.hard_ttl(), self.client.hand_over(request)).await?;
        Ok(Ok(()))
    }
}

/// Withholds the response of a member that is missing entries which it has acknowledged in this term, because openraft
/// asserts that this cannot happen. The member was started from an older copy, and exits when it has asked the leader.
fn check_reversion(
    health: &HealthBoard,
    (member, term): (NodeId, u64),
    result: AppendResult<Types>,
) -> RpcResult<AppendResult<Types>> {
    let mut acknowledged = health.acknowledged();
    let known = acknowledged.get(&member).copied();
    match &result {
        Ok(Some(matching)) => {
            _ = acknowledged.insert(member, known.unwrap_or_default().max((term, matching.index())))
        }
        Err(AppendError::Conflict { log_id, .. })
            if known.is_some_and(|it| it.0 == term && it.1 >= log_id.index()) =>
        {
            return Err(RPCError::Unreachable(Unreachable::from_string(
                "the member has lost acknowledged entries",
            )));
        }
        _ => {}
    }
    Ok(result)
}

/// The responses of an append stream. It may be idle indefinitely, but fails if outstanding requests get no response
/// and the member `is_receiving` nothing either, as it does while a large request crosses a slow link.
fn watched(
    answers: tonic::Streaming<v1::AppendEntriesResponse>,
    sent: Arc<AtomicU64>,
    is_receiving: impl Fn() -> bool + Clone,
) -> impl Stream<Item = RpcResult<AppendResult<Types>>> {
    stream::unfold(Some((answers, 0_u64)), move |state| {
        let (sent, is_receiving) = (Arc::clone(&sent), is_receiving.clone());
        async move {
            let (mut answers, received) = state?;
            let item = next_answer(&mut answers, received, &sent, is_receiving).await?;
            let goes_on = matches!(item, Ok(Ok(_)));
            Some((item, goes_on.then_some((answers, received + 1))))
        }
    })
}

async fn next_answer(
    answers: &mut tonic::Streaming<v1::AppendEntriesResponse>,
    received: u64,
    sent: &AtomicU64,
    is_receiving: impl Fn() -> bool,
) -> Option<RpcResult<AppendResult<Types>>> {
    // A request may be sent just before a tick, so only one that was outstanding for a whole tick times out.
    let mut outstanding = false;
    loop {
        match tokio::time::timeout(ANSWER_TIMEOUT, answers.message()).await {
            Ok(Ok(Some(message))) => return Some(wire::get_append_result(message).map_err(network_error)),
            Ok(Ok(None)) => return None,
            Ok(Err(status)) => return Some(Err(rpc_error(&status))),
            Err(_) if outstanding && !is_receiving() => {
                return Some(Err(network_error("the peer stopped responding")));
            }
            Err(_) => outstanding = sent.load(Ordering::Relaxed) > received,
        }
    }
}

async fn within<T>(limit: Duration, call: impl Future<Output = Result<T, tonic::Status>>) -> RpcResult<T> {
    match tokio::time::timeout(limit, call).await {
        Ok(answer) => answer.map_err(|status| rpc_error(&status)),
        Err(_) => Err(network_error(format!("no response within {} ms", limit.as_millis()))),
    }
}

/// Only a peer that is down or not participating causes a backoff before the next attempt.
fn rpc_error(status: &tonic::Status) -> RPCError<Types> {
    match status.code() {
        tonic::Code::Unavailable | tonic::Code::FailedPrecondition | tonic::Code::PermissionDenied => {
            RPCError::Unreachable(Unreachable::from_string(status))
        }
        _ => network_error(status),
    }
}

fn network_error(what: impl ToString) -> RPCError<Types> {
    RPCError::Network(NetworkError::from_string(what))
}

/// Asks the leader for its read index.
pub(super) async fn ask_read_index(
    channel: Channel,
    envelope: v1::RaftEnvelope,
    timeout: Duration,
) -> Result<LogPosition, Error> {
    let (mut client, to) = (RaftServiceClient::new(channel), envelope.to_node_id);
    let request = v1::ReadIndexRequest { envelope: Some(envelope) };
    let answer = tokio::time::timeout(timeout, client.read_index(request)).await;
    let answer =
        answer.map_err(|_| Error::new(Code::Unreachable, format!("node {to} did not respond in time")))?;
    let answer = answer.map_err(|status| annals_wire::error::from_status(&status))?.into_inner();
    let id = answer.read_log_id.unwrap_or_default();
    Ok(LogPosition { term: id.term, index: id.index })
}
