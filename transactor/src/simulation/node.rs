//! A simulated member: the production Raft host, state machine, replica, writer and indexer, assembled as in
//! [`crate::node`] on the simulated network and disk.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use annals_db::Incarnation;
use annals_edn::{Code, Error};
use annals_server::ProgressWatch;
use annals_wire::v1;
use bytes::Bytes;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};

use super::calls::Calls;
use super::disk::Disk;
use super::engine::{Storage, Tested};
use super::history::History;
use super::links::Links;
use super::model::Contents;
use super::net::{Id, Net};
use super::planted::{Planted, made_to_fit};
use crate::config::{IndexConfig, MemoryBudget};
use crate::engine::Request;
use crate::group::{CollectorState, GroupMember, Parts, ProcessInfo};
use crate::health::HealthMonitor;
use crate::indexing::indexer;
use crate::intake::{Evaluators, Intake};
use crate::machine::{CommandResult, LogPosition};
use crate::membership::maintain;
use crate::raft::types::Snapshot;
use crate::raft::{
    Channels, HealthBoard, Member, RaftConfig, RaftHandle, RaftResources, Replicated, SnapshotLocation,
    Threads, number_of,
};
use crate::replica::Replica;
use crate::replica::committed::Committed;
use crate::replica::subscribers::Subscribers;

/// Raft's times, milliseconds: a fast network's, so that much happens in little simulated time.
const HEARTBEAT_MS: u64 = 25;
pub(super) const ELECTION_MS: (u64, u64) = (75, 150);
/// A stall is tolerated for three times as long.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(50);
/// Few, so that members that were away are sent snapshots.
const KEPT_ENTRIES: u64 = 25;
/// Small, so that roots are published all the time.
const INDEX: IndexConfig = IndexConfig { threshold_bytes: 2_000, max_bytes: 1 << 20, retain_seconds: 900 };

/// Small enough that both classes of databases are indexed, and that a long log does not fit when it is replayed.
fn budget() -> MemoryBudget {
    let threshold_bytes = INDEX.threshold_bytes;
    MemoryBudget {
        threshold_bytes,
        novelty_bytes: 1_000,
        small_bytes: 400,
        reserve_bytes: 2_000,
        ..MemoryBudget::default()
    }
}
/// How long a call is worked on at a member.
const CALL_TIME: Duration = Duration::from_millis(400);

/// What outlives the process of a member.
#[derive(Clone)]
pub(super) struct Seat {
    pub(super) id: Id,
    pub(super) disk: Disk,
    pub(super) snapshot: Arc<Mutex<Option<Snapshot>>>,
    pub(super) storage: Storage,
    pub(super) planted: Option<Planted>,
    pub(super) net: Net,
    pub(super) history: History,
}

/// A running member.
pub(super) struct Node {
    pub(super) id: Id,
    pub(super) raft: RaftHandle,
    pub(super) group: GroupMember<Tested>,
    net: Net,
    planted: Option<Planted>,
    attesting: tokio::sync::Mutex<()>,
}

impl Node {
    /// Starts a member from what it left behind.
    pub(super) async fn start(seat: Seat) -> Result<Self, Error> {
        let Seat { id, disk, snapshot, storage, planted, net, history } = seat;
        let engine = Arc::new(storage.open(planted));
        let committed = Arc::new(Committed::within(budget()));
        let replica = Replica::new(Arc::clone(&engine), Arc::clone(&committed));
        let machine = Observed { id, replica: replica.clone(), history: history.clone(), planted };
        let mut config = RaftConfig::new("simulation", id, None);
        (config.heartbeat_ms, config.election_min_ms, config.election_max_ms) =
            (HEARTBEAT_MS, ELECTION_MS.0, ELECTION_MS.1);
        let mut options = config.to_openraft()?;
        let given = Arc::make_mut(&mut options);
        (given.max_in_snapshot_log_to_keep, given.replication_lag_threshold) =
            (KEPT_ENTRIES, KEPT_ENTRIES * 2);
        let syncs = ProgressWatch::new(RESPONSE_TIMEOUT);
        let health =
            Arc::new(HealthBoard::new(RESPONSE_TIMEOUT, syncs.clone(), ProgressWatch::new(RESPONSE_TIMEOUT)));
        let log = disk.open(syncs);
        tokio::spawn(log.clone().probe(RESPONSE_TIMEOUT));
        let ground = RaftResources {
            id,
            network: Links { net: net.clone(), from: id, health: Arc::clone(&health), planted },
            channels: None,
            health,
            log,
            snapshots: SnapshotLocation::Kept(snapshot),
            data_dir: None,
            threads: Threads::shared(Handle::current()),
        };
        let raft = RaftHandle::start_on(ground, config, options, Box::new(machine)).await?;
        let max = Some(INDEX.max_bytes);
        let intake = Intake::start(Arc::clone(&engine), committed, raft.clone(), Evaluators::Task, max);
        let process = ProcessInfo { endpoint: format!("member-{id}"), version: "simulated" };
        let channels = Channels::new(Arc::new(|_, _| unreachable!("simulated members open no sockets")));
        let subscribers = Subscribers::default();
        let collector = CollectorState::new(INDEX);
        let parts =
            Parts { engine, replica, raft: raft.clone(), intake, channels, subscribers, collector, process };
        let group = GroupMember::with_calls(parts, Arc::new(Calls { net: net.clone(), from: id, history }));
        tokio::spawn(HealthMonitor::new(group.clone()).run());
        tokio::spawn(indexer::run(group.clone(), INDEX));
        tokio::spawn(maintain(group.clone()));
        Ok(Self { id, raft, group, net, planted, attesting: Default::default() })
    }

    /// Stops as a member does that is told to: hands leadership over, finishes, leaves.
    pub(super) async fn stop(self: Arc<Self>) {
        self.hand_over().await;
        self.group.parts().intake.stop();
        self.raft.shutdown().await;
    }

    /// Gives leadership, if it has it, to another voter.
    pub(super) async fn hand_over(&self) {
        let status = self.raft.status().borrow().clone();
        let other = status.members.iter().find(|(id, (_, votes))| **id != self.id && *votes);
        if let (Some(leader), Some((other, _))) = (status.leader, other)
            && leader == self.id
        {
            // Without an answer in time the others elect by themselves.
            drop(self.raft.transfer_leader(*other).await);
            sleep(Duration::from_millis(20)).await;
        }
    }

    /// Commits a transaction, as the transaction service does where this member leads.
    pub(super) async fn transact(&self, db: Incarnation, request: Request) -> Result<u64, Error> {
        let id = request.tx_id;
        let deadline = Instant::now() + CALL_TIME;
        if self.planted != Some(Planted::EarlyAnswer) {
            return self.group.transact(None, db, request, deadline).await.map(|receipt| receipt.t);
        }
        let engine = Arc::clone(&self.group.parts().engine);
        let evaluated = async {
            loop {
                sleep(Duration::from_millis(1)).await;
                if let Some(t) = engine.evaluated.lock().unwrap().get(&id) {
                    return *t;
                }
            }
        };
        tokio::select! {
            biased;
            answer = self.group.transact(None, db, request, deadline) => answer.map(|receipt| receipt.t),
            t = evaluated => Ok(t),
        }
    }

    /// Changes the access rules, as the access service does where this member leads.
    pub(super) async fn update_access(&self, changes: &[v1::AccessChange]) -> Result<(), Error> {
        self.group.update_access(changes, &[]).await.map(drop)
    }

    /// Responds to one request at a time, as on the stream of a peer server. Concurrent ones would wake in random order.
    pub(super) async fn attest(&self, database: String) -> Result<v1::ConfirmResponse, Error> {
        let _turn = self.attesting.lock().await;
        self.group.attest(&[database]).await
    }

    /// Reads a value that includes `confirmed_t`, or else everything acknowledged before the call.
    pub(super) async fn read(&self, db: Incarnation, confirmed_t: Option<u64>) -> Result<Contents, Error> {
        if confirmed_t.is_none() && self.planted != Some(Planted::LocalRead) {
            self.confirm().await?;
        }
        let slot = self.group.committed().get(db).ok_or_else(|| Error::new(Code::DbNotFound, "not here"))?;
        // This polls, because the slot's watch channel would wake several reads in random order.
        let deadline = Instant::now() + CALL_TIME;
        while confirmed_t.is_some_and(|t| slot.t() < t) {
            if Instant::now() >= deadline {
                return Err(Error::new(Code::BasisNotReached, "this member is behind"));
            }
            sleep(Duration::from_millis(1)).await;
        }
        slot.readable()?;
        // After a snapshot the value is that of its root, which may be ahead of what is applied.
        Ok(slot.tip().value.contents())
    }

    /// As the leader, takes `spare` in. That it gets the place of the member with its number is left to whoever leads. True
    /// once that is certain.
    pub(super) async fn replace(&self, spare: Id) -> bool {
        let status = self.raft.status().borrow().clone();
        if status.leader != Some(self.id) {
            return false;
        }
        let Some((_, votes)) = status.members.get(&spare) else {
            let member = Member { addr: format!("member-{spare}"), name: format!("member-{spare}") };
            drop(self.raft.introduce(spare, member).await);
            return false;
        };
        let alone = status.members.keys().all(|id| *id == spare || number_of(*id) != number_of(spare));
        // In force as soon as it is in the log, certain once it is applied.
        let metrics = self.raft.raft().metrics();
        let metrics = metrics.borrow_watched();
        *votes && alone && *metrics.membership_config.log_id() <= metrics.last_applied
    }

    /// A read index, asked of the leader where another member leads.
    async fn confirm(&self) -> Result<(), Error> {
        let Some((leader, _)) = self.group.leader_elsewhere() else {
            return self.raft.read_index(CALL_TIME).await.map(drop);
        };
        let ask =
            self.net.call(self.id, leader, |node| async move { node.raft.read_index_as_leader().await });
        let silent = || Error::new(Code::Unreachable, "the leader does not answer");
        let answer = tokio::time::timeout(CALL_TIME, ask).await.map_err(|_| silent())?;
        let position = answer.ok_or_else(silent)??;
        if self.planted == Some(Planted::UnappliedReadIndex) {
            return Ok(());
        }
        self.raft.wait_applied(position.index, CALL_TIME).await
    }
}

/// The member's machine, watched.
struct Observed {
    id: Id,
    replica: Replica<Tested>,
    history: History,
    planted: Option<Planted>,
}

impl Replicated for Observed {
    fn apply(&mut self, position: LogPosition, command: &Bytes) -> Result<CommandResult, Error> {
        let command = match self.planted {
            Some(Planted::NoChain) => made_to_fit(command, &self.replica.state()),
            _ => command.clone(),
        };
        let result = self.replica.apply(position, &command)?;
        self.history.applied(self.id, position, &command, &result);
        Ok(result)
    }

    fn skip(&mut self, position: LogPosition) {
        self.replica.skip(position);
    }

    fn checkpoint(&mut self) -> Option<(LogPosition, Bytes)> {
        self.replica.checkpoint()
    }

    fn install(&mut self, position: Option<LogPosition>, state: &Bytes) -> Result<(), Error> {
        self.replica.install(position, state)?;
        self.history.installed(self.id, &self.replica.state());
        Ok(())
    }
}
