//! Root adoption: each member independently switches to the latest published roots, and discards the novelty and the
//! log that they cover.

use crate::engine::Engine;
use crate::group::{GroupMember, blocking};

/// Adopts every newer root, then truncates the log as far as the roots allow. Returns false if a root could not be
/// adopted yet.
pub(crate) async fn adopt_published<E: Engine>(group: &GroupMember<E>) -> bool {
    let (mut any, mut all, mut excised) = (false, true, false);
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
        match blocking(group, move || replica.adopt(incarnation, root)).await {
            Ok(()) => (any, excised) = (true, excised | excises),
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
    if any {
        group.parts().raft.snapshot().await;
    }
    all
}
