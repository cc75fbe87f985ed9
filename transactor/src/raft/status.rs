//! What a member knows of its group: term, leader, members, and its own part.

use std::collections::{BTreeMap, BTreeSet};

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::Fatal;
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::types::{Member, NodeId, Raft, Types};

/// A member's part at this moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Leads.
    Leader,
    /// Votes and follows, or stands for election.
    Follower,
    /// Follows without a vote.
    Learner,
    /// Stopped.
    Stopped,
}

/// What a member knows of its group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftStatus {
    /// The newest term it has seen.
    pub term: u64,
    /// The leader it follows or is.
    pub leader: Option<NodeId>,
    /// Its own part.
    pub role: Role,
    /// All members: what they are and whether they vote.
    pub members: BTreeMap<NodeId, (Member, bool)>,
    /// Voters change: a joint membership is in force.
    pub joint: bool,
    /// It votes, by every set of voters that is in force and committed.
    pub votes: bool,
    /// Why it has stopped although nobody asked it to: a disk that is full or failing, damage.
    pub fault: Option<String>,
}

/// Follows openraft's own account of itself. The saved vote alone would not do: after a restart it still names this
/// member as the leader of a term that is over.
pub(super) fn watch(
    threads: &Handle,
    raft: &Raft,
    id: NodeId,
) -> (watch::Receiver<Option<u64>>, watch::Receiver<RaftStatus>) {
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
        let fault = match &whole.borrow_watched().running_state {
            Ok(()) | Err(Fatal::Stopped) => None,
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
        // Kept, so that those who watch see a member that has stopped and not a watch that has ended.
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
