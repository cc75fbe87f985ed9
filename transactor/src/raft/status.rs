//! A member's view of its group: term, leader, members and its own role.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;
use std::sync::atomic::{AtomicBool, Ordering};

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::Fatal;
use tokio::runtime::Handle;
use tokio::sync::watch;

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

/// Follows openraft's metrics. The saved vote is not sufficient: after a restart, it still identifies this member as
/// the leader of a term that has ended.
pub(super) fn watch(
    threads: &Handle,
    raft: &Raft,
    should_run: Weak<AtomicBool>,
    retry: StorageRetry,
) -> (watch::Receiver<Option<u64>>, watch::Receiver<RaftStatus>) {
    let id = *raft.node_id();
    let (mut metrics, whole) = (raft.server_metrics(), raft.metrics());
    let initial = status_of(&metrics.borrow_watched());
    let (leadership, leadership_rx) = watch::channel(None);
    let (status, status_rx) = watch::channel(initial);
    threads.spawn(async move {
        loop {
            let current = status_of(&metrics.borrow_watched());
            let leads = current.role == Role::Leader && current.leader == Some(id);
            let term = leads.then_some(current.term);
            leadership.send_if_modified(|known| std::mem::replace(known, term) != term);
            status.send_if_modified(|known| {
                *known != current && {
                    *known = current;
                    true
                }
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
        leadership.send_replace(None);
        status.send_modify(|known| {
            known.role = Role::Stopped;
            known.leader = None;
            known.fault = fault;
        });
        // The senders are kept, so that watchers see a stopped member instead of a closed channel.
        std::future::pending::<()>().await;
    });
    (leadership_rx, status_rx)
}

fn status_of(metrics: &openraft::metrics::RaftServerMetrics<Types>) -> RaftStatus {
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
        members: stored.nodes().map(|(id, member)| (*id, (member.clone(), voters.contains(id)))).collect(),
        fault: None,
    }
}
