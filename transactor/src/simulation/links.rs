//! Raft calls over the simulated network, modeled on the gRPC transport: votes and snapshots are unary calls, and
//! entries use an ordered bidirectional stream with a timeout.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream, Stream, StreamExt};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::net::{Id, Net};
use super::node::Node;
use super::planted::Planted;
use crate::raft::types::{Raft, Snapshot, Types, Vote};
use crate::raft::{HealthBoard, Member, NodeId, RaftHandle};

/// How long an outstanding append may stay unanswered.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(2);

/// Makes one member's links to the others.
pub(super) struct Links {
    pub(super) net: Net,
    pub(super) from: Id,
    pub(super) health: Arc<HealthBoard>,
    pub(super) planted: Option<Planted>,
}

/// One member's way to another.
pub(super) struct Link {
    net: Net,
    from: Id,
    to: Id,
    health: Arc<HealthBoard>,
    planted: Option<Planted>,
}

impl RaftNetworkFactory<Types> for Links {
    type Network = Link;

    async fn new_client(&mut self, to: NodeId, _: &Member) -> Link {
        Link {
            net: self.net.clone(),
            from: self.from,
            to,
            health: Arc::clone(&self.health),
            planted: self.planted,
        }
    }
}

type RpcResult<T> = Result<T, RPCError<Types>>;

impl Link {
    /// A call that Raft itself answers.
    async fn ask<T, E, F>(
        &self,
        limit: Duration,
        serve: impl FnOnce(RaftHandle) -> F + Clone + Send + Sync + 'static,
    ) -> RpcResult<T>
    where
        T: Send + 'static,
        E: std::fmt::Display + Send + 'static,
        F: Future<Output = Result<T, E>> + Send + 'static,
    {
        let call = self.net.call(self.from, self.to, move |node| serve(node.raft.clone()));
        match tokio::time::timeout(limit, call).await {
            Ok(Some(answer)) => answer.map_err(network_error),
            Ok(None) => Err(RPCError::Unreachable(Unreachable::from_string("refused"))),
            Err(_) => Err(network_error("no answer in time")),
        }
    }
}

fn network_error(what: impl std::fmt::Display) -> RPCError<Types> {
    RPCError::Network(NetworkError::from_string(what))
}

impl RaftNetworkV2<Types> for Link {
    type SnapshotData = Bytes;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> RpcResult<AppendResult<Types>> {
        let mut answers = self.stream_append(stream::iter([rpc]), option).await?;
        answers.next().await.ok_or_else(|| network_error("the peer ended the stream"))?
    }

    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        _: RPCOption,
    ) -> futures_util::future::BoxFuture<'s, RpcResult<BoxStream<'s, RpcResult<AppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        Box::pin(async move {
            let Some(first) = input.next().await else { return Ok(stream::empty().boxed()) };
            let (requests, incoming) = mpsc::unbounded_channel();
            let (answers, answered) = mpsc::unbounded_channel();
            let answers = End::new(&self.net, self.to, self.from, answers);
            let mut requests = End::new(&self.net, self.from, self.to, requests);
            requests.run(move |node| drop(tokio::spawn(serve(node.raft.raft().clone(), incoming, answers))));
            let sent = Arc::new(AtomicU64::new(0));
            let (count, health, planted) = (Arc::clone(&sent), Arc::clone(&self.health), self.planted);
            let task = tokio::spawn(async move {
                let mut input = stream::iter([first]).chain(input);
                let mut is_stuck = false;
                while let Some(request) = input.next().await {
                    if planted != Some(Planted::UnannouncedCommit) {
                        health.attestation.announce(request.leader_commit.as_ref());
                    }
                    count.fetch_add(1, Ordering::Relaxed);
                    is_stuck |= !request.entries.is_empty() && requests.net.is_narrow(requests.from);
                    if !is_stuck {
                        requests.put(request);
                    }
                }
            });
            Ok(watched(answered, Sending { task, sent }).boxed())
        })
    }

    async fn vote(&mut self, rpc: VoteRequest<Types>, option: RPCOption) -> RpcResult<VoteResponse<Types>> {
        self.ask(option.hard_ttl(), move |raft| async move { raft.raft().vote(rpc).await }).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<Types>> {
        self.ask(option.hard_ttl(), move |raft| async move { raft.raft().pre_vote(rpc).await }).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let call = self.ask(SNAPSHOT_TIMEOUT, move |raft| async move {
            raft.raft().install_full_snapshot(vote, snapshot).await
        });
        tokio::select! {
            biased;
            closed = cancel => Err(closed.into()),
            answer = call => answer.map_err(StreamingError::from),
        }
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> RpcResult<TransferLeaderResponse<Types>> {
        self.ask(option.hard_ttl(), move |raft| async move { raft.take_over(rpc).await }).await
    }
}

/// One direction of a stream, held by its sender. Its end travels like any other message.
struct End<T: Send + 'static> {
    net: Net,
    from: Id,
    to: Id,
    number: u64,
    last_ms: u64,
    out: Option<mpsc::UnboundedSender<T>>,
}

impl<T: Send + 'static> End<T> {
    fn new(net: &Net, from: Id, to: Id, out: mpsc::UnboundedSender<T>) -> Self {
        Self { net: net.clone(), from, to, number: net.number(), last_ms: 0, out: Some(out) }
    }

    fn run(&mut self, act: impl FnOnce(&Node) + Send + 'static) {
        let Self { net, from, to, last_ms, .. } = self;
        net.send_behind(
            *from,
            *to,
            last_ms,
            Box::new(move |node| {
                if let Some(node) = node {
                    act(node);
                }
            }),
        );
    }

    fn put(&mut self, item: T) {
        let Some(out) = self.out.clone() else { return };
        let Self { net, from, to, last_ms, .. } = self;
        net.send_behind(*from, *to, last_ms, Box::new(move |_| drop(out.send(item))));
    }
}

impl<T: Send + 'static> Drop for End<T> {
    fn drop(&mut self) {
        let out = self.out.take();
        self.net.end(self.from, self.to, self.last_ms, self.number, Box::new(move |_| drop(out)));
    }
}

/// The task that sends the requests of a stream; it ends when nobody listens for answers any more.
struct Sending {
    task: JoinHandle<()>,
    sent: Arc<AtomicU64>,
}

impl Drop for Sending {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The far end of an append stream.
async fn serve(
    raft: Raft,
    incoming: mpsc::UnboundedReceiver<AppendEntriesRequest<Types>>,
    mut answers: End<AppendResult<Types>>,
) {
    let incoming = stream::unfold(incoming, |mut rx| async move { rx.recv().await.map(|item| (item, rx)) });
    let mut results = Box::pin(raft.stream_append(incoming));
    while let Some(Ok(result)) = results.next().await {
        answers.put(result);
    }
}

/// The answers of a stream. While requests are outstanding, silence ends it with an error.
fn watched(
    answered: mpsc::UnboundedReceiver<AppendResult<Types>>,
    sending: Sending,
) -> impl Stream<Item = RpcResult<AppendResult<Types>>> {
    stream::unfold(Some((answered, sending, 0)), |state| async {
        let (mut answered, sending, received) = state?;
        let item = loop {
            match tokio::time::timeout(ANSWER_TIMEOUT, answered.recv()).await {
                Ok(item) => break Ok(item?),
                Err(_) if sending.sent.load(Ordering::Relaxed) == received => {}
                Err(_) => break Err(network_error("the peer stopped answering")),
            }
        };
        let goes_on = matches!(item, Ok(Ok(_)));
        Some((item, goes_on.then_some((answered, sending, received + 1))))
    })
}
