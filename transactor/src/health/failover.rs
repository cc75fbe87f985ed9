//! Starts an election as soon as the leader's process has exited.
//!
//! The connections of a process close when it exits, and its host then refuses new ones. Both are evidence that a
//! timeout cannot give. A leader that is only silent is replaced after the election timeout.
//!
//! The follower releases the leader's lease, and the voters start pre-votes in the order of their ids. A pre-vote needs
//! a majority without a lease, so a follower that is mistaken disturbs nothing. Linearizable reads never use the lease.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::engine::Engine;
use crate::group::GroupMember;
use crate::raft::{NodeId, Unanswered, number_of};

/// The number of attempts to contact the leader. The first may use a closed connection, or precede the listener's close.
const ATTEMPTS: usize = 4;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(10);

/// Runs until dropped.
pub(super) async fn run<E: Engine>(group: GroupMember<E>) {
    let (raft, mut replaced_term) = (&group.parts().raft, None);
    loop {
        raft.health().leader_disconnected.notified().await;
        let term = raft.status().borrow().term;
        let Some((leader, _)) = group.leader_elsewhere().filter(|_| replaced_term != Some(term)) else {
            continue;
        };
        if has_exited(&group, leader).await {
            tracing::info!(
                leader = number_of(leader),
                "the leader refuses connections; starting an election"
            );
            replaced_term = Some(term);
            raft.replace_leader(leader).await;
        }
    }
}

async fn has_exited<E: Engine>(group: &GroupMember<E>, leader: NodeId) -> bool {
    for _ in 0..ATTEMPTS {
        match timeout(group.parts().raft.health().response_timeout, group.calls().health(leader)).await {
            Ok(Err(Unanswered::Exited)) => return true,
            Ok(Err(Unanswered::Unknown)) => sleep(ATTEMPT_PAUSE).await,
            Ok(Ok(_)) | Err(_) => return false,
        }
    }
    false
}
