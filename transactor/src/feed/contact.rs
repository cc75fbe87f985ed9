//! Confirms that this member is up to date with the cluster.
//!
//! The member periodically requests a read index, which the leader confirms with a majority. Heartbeats are not enough:
//! a leader that has lost its majority still sends them to the members that it can reach.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use crate::engine::Engine;
use crate::group::GroupMember;

const ASK_EVERY: Duration = Duration::from_millis(500);
/// The interval without subscribers and access rules. The member still serves clients only while it is confirmed.
const IDLE_ASK_EVERY: Duration = Duration::from_secs(5);
/// The timeout of a request. A failed leader has a successor by then.
const ANSWER: Duration = Duration::from_millis(800);
const RETRY: Duration = Duration::from_millis(50);

/// Runs until dropped.
pub(crate) async fn keep<E: Engine>(group: GroupMember<E>) {
    let (raft, mut rules) = (&group.parts().raft, group.committed().watch_rules());
    let (mut status, mut confirmed) = (raft.status(), None::<Instant>);
    loop {
        let mut pause = ASK_EVERY;
        let has_rules = !rules.borrow_and_update().is_empty();
        let is_due = confirmed.is_none_or(|at| at.elapsed() >= IDLE_ASK_EVERY);
        if has_rules || is_due || group.parts().subscribers.count() > 0 {
            let asked = Instant::now();
            match timeout(ANSWER, raft.read_index(ANSWER)).await {
                Ok(Ok(_)) => {
                    group.confirm(asked);
                    confirmed = Some(asked);
                }
                _ => pause = RETRY,
            }
        }
        tokio::select! {
            () = sleep(pause) => {}
            Ok(()) = rules.changed() => {}
            // A member that starts is not ready before its first confirmation, so a new leader ends the pause.
            Ok(()) = status.changed(), if confirmed.is_none() => {}
        }
    }
}
