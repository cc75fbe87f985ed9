//! Tests of members on an in-memory network: election, replication, leader failure and restart.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, RwLock};

use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse};

use super::super::memory_log::MemoryLog;
use super::super::start::RaftResources;
use super::super::state_machine::SnapshotLocation;
use super::super::types::{Snapshot, Types, Vote};
use super::*;
use crate::raft::Replicated;

const DEADLINE: Duration = Duration::from_secs(10);

#[derive(Clone, Default)]
struct Wires {
    /// A member that is not listed is unreachable.
    reachable: Arc<RwLock<HashMap<NodeId, Raft>>>,
    /// While set, votes and heartbeats arrive, but log entries do not.
    drops_entries: Arc<AtomicBool>,
}

impl Wires {
    fn get(&self, id: NodeId) -> Result<Raft, RPCError<Types>> {
        let found = self.reachable.read().unwrap().get(&id).cloned();
        found.ok_or_else(|| RPCError::Unreachable(Unreachable::from_string("no such wire")))
    }
}

struct Wire {
    wires: Wires,
    from: NodeId,
    to: NodeId,
}

#[derive(Clone)]
struct WireFactory {
    wires: Wires,
    from: NodeId,
}

impl RaftNetworkFactory<Types> for WireFactory {
    type Network = Wire;

    async fn new_client(&mut self, to: NodeId, _: &Member) -> Wire {
        Wire { wires: self.wires.clone(), from: self.from, to }
    }
}

impl Wire {
    fn peer(&self) -> Result<Raft, RPCError<Types>> {
        self.wires.get(self.from)?;
        self.wires.get(self.to)
    }
}

fn broken(error: impl std::fmt::Display) -> RPCError<Types> {
    RPCError::Network(NetworkError::from_string(error))
}

impl RaftNetworkV2<Types> for Wire {
    type SnapshotData = Bytes;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        if !rpc.entries.is_empty() && self.wires.drops_entries.load(Ordering::SeqCst) {
            return Err(broken("dropped"));
        }
        self.peer()?.append_entries(rpc).await.map_err(broken)
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.peer()?.vote(rpc).await.map_err(broken)
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.peer()?.pre_vote(rpc).await.map_err(broken)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let peer = self.peer()?;
        peer.install_full_snapshot(vote, snapshot).await.map_err(|error| broken(error).into())
    }
}

/// A machine that counts what it applies, and fails on the commands `panic` and `error`.
struct Counter(Arc<AtomicU64>);

impl Replicated for Counter {
    fn apply(&mut self, _: LogPosition, command: &Bytes) -> Result<CommandResult, Error> {
        assert_ne!(command, "panic");
        if command == "error" {
            return Err(Error::new(Code::Internal, "an unknown command"));
        }
        self.0.fetch_add(1, Ordering::SeqCst);
        Ok(CommandResult::Done)
    }

    fn skip(&mut self, _: LogPosition) {}

    fn checkpoint(&mut self) -> Option<(LogPosition, Bytes)> {
        None
    }

    fn install(&mut self, _: Option<LogPosition>, _: &Bytes) -> Result<(), Error> {
        Ok(())
    }
}

struct Node {
    handle: RaftHandle,
    applied: Arc<AtomicU64>,
}

async fn start(id: NodeId, wires: &Wires, data_dir: Option<PathBuf>) -> Node {
    let applied = Arc::new(AtomicU64::new(0));
    let network = WireFactory { wires: wires.clone(), from: id };
    let machine = Box::new(Counter(Arc::clone(&applied)));
    let config = RaftConfig::new("test", id, data_dir);
    let handle = RaftHandle::start_with(config, machine, network, None).await.unwrap();
    wires.reachable.write().unwrap().insert(id, handle.raft().clone());
    Node { handle, applied }
}

fn members(ids: &[NodeId]) -> BTreeMap<NodeId, Member> {
    ids.iter().map(|id| (*id, Member { addr: format!("n{id}:1"), name: format!("n{id}") })).collect()
}

async fn leading(handle: &RaftHandle) -> u64 {
    let mut leadership = handle.leadership();
    let term = tokio::time::timeout(DEADLINE, leadership.wait_for(Option::is_some)).await.unwrap().unwrap();
    term.unwrap()
}

async fn applied_here(handle: &RaftHandle, term: u64, command: &'static [u8]) -> u64 {
    let deadline = tokio::time::Instant::now() + DEADLINE;
    loop {
        // A new leader has no lease before its first quorum answers.
        match handle.propose(Bytes::from_static(command), term).await.await {
            Outcome::Applied { index, .. } => return index,
            Outcome::NotAppended { .. } if tokio::time::Instant::now() < deadline => {
                tokio::task::yield_now().await
            }
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sole_voter_leads_at_once_and_again_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let wires = Wires::default();
    let node = start(1, &wires, Some(dir.path().to_owned())).await;
    node.handle.initialize(members(&[node.handle.node_id()])).await.unwrap();
    let term = leading(&node.handle).await;
    for _ in 0..10 {
        applied_here(&node.handle, term, b"x").await;
    }
    node.handle.shutdown().await;
    wires.reachable.write().unwrap().clear();
    drop(node);

    let started = std::time::Instant::now();
    let again = start(1, &wires, Some(dir.path().to_owned())).await;
    assert!(leading(&again.handle).await > term, "a restarted leader needs a new term");
    assert!(
        started.elapsed() < Duration::from_millis(400),
        "no election timeout passes: {:?}",
        started.elapsed()
    );
    applied_here(&again.handle, leading(&again.handle).await, b"y").await;
    assert_eq!(again.applied.load(Ordering::SeqCst), 11);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_members_replicate_and_survive_their_leader() {
    let wires = Wires::default();
    let mut nodes = Vec::new();
    for id in 1..=3 {
        nodes.push(start(id, &wires, None).await);
    }
    nodes[0].handle.initialize(members(&[1, 2, 3])).await.unwrap();
    let term = leading(&nodes[0].handle).await;
    let index = applied_here(&nodes[0].handle, term, b"x").await;
    for node in &nodes {
        node.handle.wait_applied(index, DEADLINE).await.unwrap();
        assert_eq!(node.applied.load(Ordering::SeqCst), 1);
    }
    wires.reachable.write().unwrap().remove(&1);
    let (second, third) = (nodes[1].handle.clone(), nodes[2].handle.clone());
    let (leader, term) = tokio::select! {
        term = leading(&second) => (second, term),
        term = leading(&third) => (third, term),
    };
    applied_here(&leader, term, b"y").await;
    leader.read_index(DEADLINE).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_membership_change_waits_for_the_first_commit_of_a_new_leader() {
    let wires = Wires::default();
    wires.drops_entries.store(true, Ordering::SeqCst);
    let nodes = [start(1, &wires, None).await, start(2, &wires, None).await];
    let leader = &nodes[0].handle;
    leader.initialize(members(&[1, 2])).await.unwrap();
    leading(leader).await;

    let mut change = std::pin::pin!(async {
        loop {
            // A new leader has no lease until a quorum has responded to it.
            match leader.introduce(3, members(&[3])[&3].clone()).await {
                Err(error) if error.code() == Code::NotLeader => tokio::task::yield_now().await,
                result => return result,
            }
        }
    });
    let early = tokio::time::timeout(Duration::from_millis(500), &mut change).await;
    assert!(early.is_err(), "the change must wait, but returned {early:?}");
    wires.drops_entries.store(false, Ordering::SeqCst);
    tokio::time::timeout(DEADLINE, change).await.unwrap().unwrap();
    let mut status = leader.status();
    tokio::time::timeout(DEADLINE, status.wait_for(|now| now.members.contains_key(&3)))
        .await
        .unwrap()
        .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_proposal_of_another_term_is_not_appended() {
    let node = start(1, &Wires::default(), None).await;
    node.handle.initialize(members(&[1])).await.unwrap();
    let term = leading(&node.handle).await;
    let outcome = node.handle.propose(Bytes::from_static(b"x"), term + 1).await.await;
    assert_eq!(outcome, Outcome::NotAppended { leader: Some(1) });
    assert_eq!(node.applied.load(Ordering::SeqCst), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_state_machine_is_a_fault() {
    for (command, cause) in [("panic", "state machine has failed"), ("error", "an unknown command")] {
        let dir = tempfile::tempdir().unwrap();
        let node = start(1, &Wires::default(), Some(dir.path().to_owned())).await;
        node.handle.initialize(members(&[node.handle.node_id()])).await.unwrap();
        let term = leading(&node.handle).await;
        applied_here(&node.handle, term, b"x").await;
        for command in [command, "x"] {
            assert_eq!(node.handle.propose(command.into(), term).await.await, Outcome::Unknown);
        }
        let mut status = node.handle.status();
        let failed = tokio::time::timeout(DEADLINE, status.wait_for(|status| status.fault.is_some()));
        let fault = failed.await.unwrap().unwrap().fault.clone();
        assert!(fault.as_ref().is_some_and(|fault| fault.contains(cause)), "{command}: {fault:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_requested_stop_is_not_a_fault() {
    let (config, network) =
        (RaftConfig::new("test", 1, None), WireFactory { wires: Wires::default(), from: 1 });
    let options = config.to_openraft().unwrap();
    // On the test's threads, so that the status is still updated after the stop.
    let resources = RaftResources {
        id: 1,
        network,
        channels: None,
        health: Arc::new(HealthBoard::for_election_timeout(0, Default::default(), Default::default())),
        log: MemoryLog::default(),
        snapshots: SnapshotLocation::Memory,
        data_dir: None,
        threads: Threads::shared(Handle::current()),
    };
    let machine = Box::new(Counter(Arc::default()));
    let handle = RaftHandle::start_on(resources, config, options, machine).await.unwrap();
    handle.shutdown().await;
    // The paused clock advances only when no task has work left.
    tokio::time::sleep(DEADLINE).await;
    let status = handle.status().borrow().clone();
    assert_eq!((status.role, status.fault), (status::Role::Stopped, None));
}
