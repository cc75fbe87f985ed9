//! A member's view of its group: term, leader, members and its own role.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::Fatal;
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::relocation::Relocation;
use super::storage_retry::StorageRetry;
use super::types::{Member, NodeId, Raft, Types};

/// A member's current role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The leader.
    Leader,
    /// A voter that follows a leader or is a candidate.
    Follower,
    /// A member that replicates without voting.
    Learner,
    /// Stopped.
    Stopped,
}

/// A member's view of its group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftStatus {
    /// The newest term it has seen.
    pub term: u64,
    /// The current leader, which may be this member.
    pub leader: Option<NodeId>,
    /// This member's role.
    pub role: Role,
    /// All members, and whether each is a voter.
    pub members: BTreeMap<NodeId, (Member, bool)>,
    /// Whether a joint membership is in force, during a change of voters.
    pub joint: bool,
    /// Whether this member is a voter in every voter set of the committed membership.
    pub votes: bool,
    /// The reason for an unrequested stop, such as a full or failing disk, or corruption.
    pub fault: Option<String>,
}

/// Publishes the status of a member.
pub(super) struct StatusPublisher {
    id: NodeId,
    pub(super) status: watch::Sender<RaftStatus>,
    /// The term in which this member is the leader.
    pub(super) leadership: watch::Sender<Option<u64>>,
}

impl StatusPublisher {
    /// Records that another member has seen `leader` elected in `term`. Raft does not learn this while its thread is
    /// blocked, but a leader of an earlier term can never commit again.
    pub(super) fn learn_leader(&self, term: u64, leader: NodeId) {
        self.update(|status| {
            if term > status.term && leader != self.id && status.role != Role::Stopped {
                status.follow(term, Some(leader));
            }
        });
    }

    /// Changes both values under the lock of the status, so that they agree.
    fn update(&self, change: impl FnOnce(&mut RaftStatus)) {
        self.status.send_if_modified(|status| {
            let before = status.clone();
            change(status);
            let term = (status.role == Role::Leader && status.leader == Some(self.id)).then_some(status.term);
            self.leadership.send_if_modified(|known| std::mem::replace(known, term) != term);
            *status != before
        });
    }
}

impl RaftStatus {
    fn follow(&mut self, term: u64, leader: Option<NodeId>) {
        (self.term, self.leader) = (term, leader);
        if self.role == Role::Leader {
            self.role = Role::Follower;
        }
    }
}

/// Follows openraft's metrics. The saved vote is not sufficient: after a restart, it still identifies this member as
/// the leader of a term that has ended.
pub(super) fn watch(
    threads: &Handle,
    raft: &Raft,
    relocation: Relocation,
    should_run: Weak<AtomicBool>,
    retry: StorageRetry,
) -> Arc<StatusPublisher> {
    let (mut metrics, whole) = (raft.server_metrics(), raft.metrics());
    let status = watch::Sender::new(status_of(&metrics.borrow_watched(), &relocation));
    let shared =
        Arc::new(StatusPublisher { id: *raft.node_id(), status, leadership: watch::Sender::new(None) });
    let publisher = Arc::clone(&shared);
    threads.spawn(async move {
        loop {
            let mut current = status_of(&metrics.borrow_watched(), &relocation);
            publisher.update(|known| {
                if known.term > current.term {
                    current.follow(known.term, known.leader);
                }
                *known = current;
            });
            if metrics.changed().await.is_err() {
                break;
            }
        }
        let should_run = should_run.upgrade().is_some_and(|flag| flag.load(Ordering::Acquire));
        let fault = match &whole.borrow_watched().running_state {
            // openraft reports no cause if it finds that the task of the state machine has ended.
            Ok(()) | Err(Fatal::Stopped) => should_run.then(|| match retry.fatal() {
                Some(error) => error.to_string(),
                None => {
                    "raft or its state machine has failed; an earlier log message has the cause".to_owned()
                }
            }),
            Err(fatal) => Some(fatal.to_string()),
        };
        if let Some(fault) = &fault {
            tracing::error!(fault, "raft has stopped; this member is out of service until it is restarted");
        }
        publisher.update(|known| (known.role, known.leader, known.fault) = (Role::Stopped, None, fault));
    });
    shared
}

fn status_of(metrics: &openraft::metrics::RaftServerMetrics<Types>, relocation: &Relocation) -> RaftStatus {
    let stored = &metrics.membership_config;
    let committed = metrics.committed_membership_config.membership().get_joint_config();
    let voters: BTreeSet<NodeId> = stored.voter_ids().collect();
    RaftStatus {
        term: metrics.vote.leader_id.term,
        leader: metrics.current_leader,
        role: match metrics.state {
            ServerState::Leader => Role::Leader,
            ServerState::Follower | ServerState::Candidate => Role::Follower,
            ServerState::Learner => Role::Learner,
            ServerState::Shutdown => Role::Stopped,
        },
        joint: stored.membership().get_joint_config().len() > 1,
        votes: !committed.is_empty() && committed.iter().all(|voters| voters.contains(&metrics.id)),
        members: stored
            .nodes()
            .map(|(id, member)| (*id, (relocation.locate(*id, member), voters.contains(id))))
            .collect(),
        fault: None,
    }
}
