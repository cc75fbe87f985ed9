//! Root adoption: each member independently switches to the latest published roots, and discards the novelty and the
//! log that they cover.

use std::convert::Infallible;
use std::time::Duration;

use crate::engine::Engine;
use crate::group::{GroupMember, blocking};

/// How often the amount of novelty is checked during an adoption.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Adopts every newer root, then truncates the log as far as the roots allow. Returns false if a root could not be
/// adopted yet.
pub(crate) async fn adopt_published<E: Engine>(group: &GroupMember<E>) -> bool {
    let (mut renewed, mut all, mut excised) = (Vec::new(), true, false);
    for slot in group.committed().all() {
        let Some(root) = slot.tip().root else { continue };
        let adopted = group.parts().replica.adopted(slot.incarnation);
        if adopted.is_some_and(|adopted| adopted.number >= root.number) {
            continue;
        }
        if slot.t() < root.covers_t {
            all = false;
            continue;
        }
        let (replica, incarnation) = (group.parts().replica.clone(), slot.incarnation);
        let excises = group.parts().engine.has_excised(&slot.tip().value);
        let adopted = tokio::select! {
            biased;
            adopted = blocking(group, move || replica.adopt(incarnation, root)) => adopted,
            never = bound_novelty(group) => match never {},
        };
        match adopted {
            Ok(()) => {
                renewed.push(incarnation);
                excised |= excises;
            }
            Err(error) => {
                all = false;
                tracing::warn!(database = slot.name, %error, "could not adopt root; will retry");
            }
        }
    }
    let store = group.store().clone();
    if !all || store.is_absent() {
        let look = move || {
            store.update_presence(!all);
            Ok(())
        };
        drop(blocking(group, look).await);
    }
    if excised {
        group.parts().raft.begin_sweep().await;
    }
    if !renewed.is_empty() {
        // If another database pins the log, there may be no new snapshot to wait for.
        match group.parts().replica.pinning(0).is_none_or(|slot| renewed.contains(&slot.incarnation)) {
            true => group.parts().raft.snapshot().await,
            false => drop(group.parts().raft.request_snapshot().await),
        }
    }
    group.parts().raft.trim_log().await;
    all
}

/// Stops applying the log once novelty is far above its maximum, until dropped. The leader's backpressure does not
/// protect a follower that catches up, or that fetches the segments of a root slowly.
async fn bound_novelty<E: Engine>(group: &GroupMember<E>) -> Infallible {
    let committed = group.committed();
    let most = committed.usage().budget.novelty_bytes.saturating_mul(2);
    while committed.novelty_load() <= most {
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
    let _paused = group.parts().raft.pause_applying().await;
    std::future::pending().await
}
