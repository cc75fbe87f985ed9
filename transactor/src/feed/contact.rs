//! Confirms that this member is up to date with the cluster.
//!
//! While it has subscribers or access rules, the member periodically requests a read index, which the leader confirms
//! with a majority. Heartbeats are not enough: a leader that has lost its majority still sends them to the members that
//! it can reach. An otherwise idle member asks only after it has rejected a caller because its rules were stale.

use std::time::Duration;

use tokio::time::{Instant, timeout};

use crate::engine::Engine;
use crate::group::GroupMember;

const ASK_EVERY: Duration = Duration::from_millis(500);
/// The timeout of a request. A failed leader has a successor by then.
const ANSWER: Duration = Duration::from_millis(800);
const RETRY: Duration = Duration::from_millis(50);

/// Runs until dropped.
pub(crate) async fn keep<E: Engine>(group: GroupMember<E>) {
    let (raft, mut rules) = (&group.parts().raft, group.committed().watch_rules());
    loop {
        let mut pause = ASK_EVERY;
        let has_rules = !rules.borrow_and_update().is_empty();
        let is_requested = group.access().take_confirmation_request();
        if has_rules || is_requested || group.parts().subscribers.count() > 0 {
            let asked = Instant::now();
            match timeout(ANSWER, raft.read_index(ANSWER)).await {
                Ok(Ok(_)) => group.confirm(asked),
                _ => pause = RETRY,
            }
        }
        // The first key is usable only after a confirmation, so a change ends the pause.
        let _ = timeout(pause, rules.changed()).await;
    }
}
