//! Root adoption: each member independently switches to the latest published roots, and discards the novelty and the
//! log that they cover.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_store::is_loss;
use annals_store::parallel::for_each;
use annals_transport::has_reached_majority;

use crate::engine::Engine;
use crate::group::{GroupMember, Parts, blocking};
use crate::machine::RootRef;
use crate::replica::committed::DatabaseSlot;

/// How often the amount of novelty is checked during an adoption.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// The number of roots that are adopted together.
const BATCH: usize = 128;

/// Adopts the latest roots of `slots`, then truncates the log as far as the roots allow. Damaged databases are left to
/// [`super::repair`].
///
/// # Errors
/// Why one of the other roots could not be adopted yet. The indexer retries it.
pub(crate) async fn adopt<E: Engine>(
    group: &GroupMember<E>,
    slots: &[Arc<DatabaseSlot<E>>],
) -> Result<(), Error> {
    adopt_roots(group, &Vec::from_iter(slots.iter().filter(|slot| !slot.is_damaged()).cloned())).await
}

/// Like [`adopt`], also for damaged databases.
pub(super) async fn adopt_roots<E: Engine>(
    group: &GroupMember<E>,
    slots: &[Arc<DatabaseSlot<E>>],
) -> Result<(), Error> {
    let Parts { replica, raft, .. } = group.parts();
    let is_new = |(slot, root): &(Arc<DatabaseSlot<E>>, RootRef)| {
        replica.adopted(slot.incarnation).is_none_or(|adopted| adopted.number < root.number)
    };
    let roots = slots.iter().filter_map(|slot| Some((slot.clone(), slot.root()?))).filter(is_new);
    let (roots, early): (Vec<_>, Vec<_>) = roots.partition(|(slot, root)| slot.t() >= root.covers_t);
    let excising = roots.iter().filter(|(slot, _)| replica.may_have_excised(slot));
    let excising: Vec<_> = excising.map(|(slot, root)| (slot.incarnation, root.number)).collect();
    // This comes first, because nothing records that the log has such data once the root is adopted.
    if excising.iter().any(|(id, number)| group.index_jobs().swept().get(id) != Some(number)) {
        raft.begin_sweep().await;
        group.index_jobs().swept().extend(excising);
    }
    let is_behind = || Error::new(Code::NotReady, "this member has not applied the indexed transactions yet");
    let (mut renewed, mut failure) = (BTreeSet::new(), (!early.is_empty()).then(is_behind));
    for some in roots.chunks(BATCH) {
        for ((slot, root), adopted) in some.iter().zip(adopt_batch(group, some.to_vec()).await) {
            match adopted {
                Ok(()) => {
                    renewed.insert(slot.incarnation);
                    group.index_jobs().swept().remove(&slot.incarnation);
                }
                // A member that merely cannot reach the others keeps trying here, which bounds its novelty.
                Err(error)
                    if (is_loss(&error) || has_reached_majority(&error) || slot.is_stranded())
                        && replica.note_failure(slot, root, &error) => {}
                Err(error) => {
                    tracing::warn!(database = slot.name, %error, "could not adopt root; will retry");
                    failure = Some(error);
                }
            }
        }
    }
    let store = group.store().clone();
    if failure.is_some() || store.is_absent() {
        let is_missing = replica.has_unadopted();
        let look = move || {
            store.update_presence(is_missing);
            Ok(())
        };
        drop(blocking(group, look).await);
    }
    if !renewed.is_empty() {
        group.index_jobs().want_snapshot();
        // If another database pins the log, there may be no new snapshot to wait for.
        truncate_log(group, replica.pinning(0).is_none_or(|slot| renewed.contains(&slot.incarnation))).await;
        group.index_jobs().adopted.notify_one();
    }
    failure.map_or(Ok(()), Err)
}

/// Takes a snapshot if one is due, and purges the log that an earlier one covers, or this one if it `waits` for it.
pub(super) async fn truncate_log<E: Engine>(group: &GroupMember<E>, waits: bool) {
    let raft = &group.parts().raft;
    // A sweep takes the snapshots itself, and would otherwise lose its turns.
    if !raft.is_sweeping() && group.index_jobs().take_snapshot_turn(group.committed().count()) {
        match waits {
            true => raft.snapshot().await,
            false => drop(raft.request_snapshot().await),
        }
    }
    raft.trim_log().await;
}

/// Returns a result for each root.
async fn adopt_batch<E: Engine>(
    group: &GroupMember<E>,
    roots: Vec<(Arc<DatabaseSlot<E>>, RootRef)>,
) -> Vec<Result<(), Error>> {
    let (replica, store, count) = (group.parts().replica.clone(), group.store().clone(), roots.len());
    let work = move || {
        let named = roots.iter().map(|(slot, root)| (slot.incarnation, slot.name.as_str(), *root));
        store.prepare_adoptions(&Vec::from_iter(named));
        Ok(for_each(&roots, store.concurrency(), |(slot, root)| replica.adopt(slot.incarnation, *root)))
    };
    tokio::select! {
        biased;
        adopted = blocking(group, work) => adopted.unwrap_or_else(|error| vec![Err(error); count]),
        never = bound_novelty(group) => match never {},
    }
}

/// Stops applying the log once novelty is far above its maximum, until dropped. The leader's backpressure does not
/// protect a follower that catches up, or that fetches the segments of a root slowly.
async fn bound_novelty<E: Engine>(group: &GroupMember<E>) -> Infallible {
    let committed = group.committed();
    while committed.novelty_load() <= committed.usage().budget.max_load() {
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
    let _paused = group.parts().raft.pause_applying().await;
    std::future::pending().await
}
