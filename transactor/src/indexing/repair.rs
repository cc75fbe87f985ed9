//! Looks after the damaged databases of one member: it repairs them when an intact copy appears, keeps them from pinning
//! the log, and reports them. See docs/design/storage.md#damaged-databases.
//!
//! It is a task of its own, so that its waits delay no other database. It is idle while there is no damage, and stops
//! with the process.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_server::Readiness;
use annals_store::parallel::for_each;
use annals_store::{data_loss_note, is_damage};
use bytes::Bytes;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use super::adoption::adopt_roots;
use crate::config::IndexConfig;
use crate::engine::{Engine, Request};
use crate::group::member_calls::GrpcCalls;
use crate::group::{GroupMember, blocking};
use crate::machine::RootRef;
use crate::replica::committed::DatabaseSlot;

/// The minimum and the maximum pause between two checks of the damaged databases.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// The minimum pause between two copies of a database's novelty.
const COPY_INTERVAL: Duration = Duration::from_secs(5);
/// A check takes time in proportion to the databases, so the pause after it is this many times as long.
const PAUSE_FACTOR: u32 = 4;
/// The number of databases that are checked at a time. Each may wait for a member that is down.
const CONCURRENT_CHECKS: usize = 16;
/// How much of the log a damaged database may pin, as a multiple of the indexing threshold.
const MAX_PINNED_THRESHOLDS: u64 = 4;
/// The time for this member to apply what the cluster has committed.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

type Slot<E> = Arc<DatabaseSlot<E>>;

/// Runs until dropped.
pub(crate) async fn run<E: Engine>(group: GroupMember<E>, config: IndexConfig, readiness: Readiness) {
    tokio::join!(recover(&group), release_log(&group, config), report(&group, &readiness));
}

/// Checks the latest roots of `slots`, replaces the segments that another member has, and marks the databases that stay
/// damaged. Returns the roots that are complete.
pub(super) async fn check<E: Engine>(group: &GroupMember<E>, slots: Vec<Slot<E>>) -> Vec<(Slot<E>, RootRef)> {
    let (store, replica) = (group.store().clone(), group.parts().replica.clone());
    let check_one = move |slot: &Slot<E>| {
        let root = slot.root()?;
        let Err(error) = store.repair(&root.hash) else { return Some((slot.clone(), root)) };
        if !replica.note_failure(slot, &root, &error) {
            tracing::warn!(database = slot.name, %error, "could not check the index");
        }
        let earlier = replica.adopted(slot.incarnation).filter(|adopted| *adopted != root);
        if earlier.is_some_and(|earlier| store.repair(&earlier.hash).is_err_and(|error| is_damage(&error))) {
            slot.lock_damage().iter_mut().for_each(|damage| damage.is_replaceable = false);
        }
        None
    };
    let checked = blocking(group, move || Ok(for_each(&slots, CONCURRENT_CHECKS, check_one))).await;
    checked.into_iter().flatten().flatten().collect()
}

/// Finds the databases whose damage has failed a batch of index jobs. The other jobs get an error that is retried.
pub(super) async fn attribute_failures<E: Engine>(
    group: &GroupMember<E>,
    outcomes: &mut [(Slot<E>, Result<RootRef, Error>)],
) {
    let mut failed: Vec<_> =
        outcomes.iter_mut().filter(|(_, outcome)| outcome.as_ref().is_err_and(is_damage)).collect();
    let unmarked =
        Vec::from_iter(failed.iter().map(|(slot, _)| slot.clone()).filter(|slot| !slot.is_damaged()));
    if !unmarked.is_empty() {
        check(group, unmarked).await;
    }
    if failed.iter().any(|(slot, _)| slot.is_damaged()) {
        let of_another =
            || Error::new(Code::NotReady, "the index job was in a batch with a damaged database");
        for (slot, outcome) in &mut failed {
            *outcome = Err(slot.damage().map_or_else(of_another, |damage| damage.error));
        }
    }
}

/// As the leader, appends copies of the novelty of a damaged database to the log, unless it has just done that.
pub(super) async fn copy_novelty<E: Engine>(group: &GroupMember<E>, slot: &DatabaseSlot<E>) {
    let Some(_claim) = group.index_jobs().claim(slot.incarnation) else { return };
    let Some((damage, root)) = slot.damage().zip(slot.root()) else { return };
    if damage.copied.is_some_and(|at| at.elapsed() < COPY_INTERVAL) {
        return;
    }
    let copy = async {
        let (mut position, last_t) = ((root.covers_t, root.lineage), slot.t());
        while position.0 < last_t
            && let Some(command) = slot.copy_after(&mut position)?
        {
            group.command(&command).await?;
        }
        Ok::<(), Error>(())
    };
    if let Err(error) = copy.await {
        tracing::warn!(database = slot.name, %error, "could not copy unindexed transactions; will retry");
    }
    slot.lock_damage().iter_mut().for_each(|damage| damage.copied = Some(Instant::now()));
}

/// Waits until there are damaged databases, and returns them.
async fn damaged<E: Engine>(group: &GroupMember<E>) -> Vec<Slot<E>> {
    let replica = &group.parts().replica;
    // The replica has the sender, and outlives this call.
    let _ = replica.watch_damage().wait_for(|damaged| !damaged.is_empty()).await;
    replica.damaged()
}

/// Checks the damaged databases periodically, and returns those that are complete to service.
async fn recover<E: Engine>(group: &GroupMember<E>) {
    let replica = &group.parts().replica;
    let is_lost = |slot: &Slot<E>| slot.damage().is_some_and(|damage| damage.is_loss());
    loop {
        let slots = damaged(group).await;
        let (begun, mut changes) = (Instant::now(), replica.watch_damage());
        let complete = check(group, slots).await;
        let pause = (begun.elapsed() * PAUSE_FACTOR).clamp(CHECK_INTERVAL, MAX_CHECK_INTERVAL);
        drop(adopt_roots(group, &Vec::from_iter(complete.iter().map(|(slot, _)| slot.clone()))).await);
        let was_lost = Vec::from_iter(complete.iter().map(|(slot, _)| slot).filter(|slot| is_lost(slot)));
        complete.iter().for_each(|(slot, root)| replica.note_complete(slot, root));
        // A member that has not responded may return at any moment.
        let pause = if replica.damaged().iter().all(is_lost) { pause } else { CHECK_INTERVAL };
        if group.parts().raft.leadership().borrow().is_some() {
            // With a new root, no snapshot depends on copies any more. After a failure, the usual rules index it.
            join_all(was_lost.iter().map(|slot| group.checkpoint(&slot.name))).await;
            join_all(replica.damaged().iter().map(|slot| replace_root(group, slot))).await;
        }
        drop(timeout(pause, changes.changed()).await);
    }
}

/// As the leader, replaces a lost root if this member still reads the database from an earlier one.
async fn replace_root<E: Engine>(group: &GroupMember<E>, slot: &DatabaseSlot<E>) {
    let is_due = || slot.damage().is_some_and(|damage| damage.is_due_for_replacement());
    let replace = async {
        group.parts().raft.read_index(CATCH_UP_TIMEOUT).await?;
        if is_due() && slot.root().is_some_and(|root| root.covers_t == slot.t()) {
            // The state machine accepts a root only if it covers a new transaction.
            let empty = Request::new(uuid::Uuid::now_v7().as_u128(), Bytes::from_static(b"[]"));
            group.transact(None, slot.incarnation, empty, Instant::now() + CATCH_UP_TIMEOUT).await?;
        }
        group.checkpoint(&slot.name).await
    };
    if is_due()
        && let Err(error) = replace.await
    {
        tracing::warn!(database = slot.name, %error, "could not replace the lost root; will retry");
    }
}

/// Has the novelty of damaged databases copied when it pins too much of the log, or any of it during a sweep.
async fn release_log<E: Engine>(group: &GroupMember<E>, config: IndexConfig) {
    let raft = &group.parts().raft;
    let calls = GrpcCalls { raft: raft.clone(), channels: group.parts().channels.clone() };
    let max_pinned = config.threshold_bytes.saturating_mul(MAX_PINNED_THRESHOLDS);
    loop {
        damaged(group).await;
        sleep(CHECK_INTERVAL).await;
        let (is_sweeping, leads) = (raft.is_sweeping(), raft.leadership().borrow().is_some());
        let pinning =
            group.committed().usage().ledger().damaged_pinning((!is_sweeping).then_some(max_pinned));
        for slot in pinning.into_iter().filter_map(|id| group.committed().get(id)) {
            if leads {
                copy_novelty(group, &slot).await;
            } else if let Some((leader, _)) = group.leader_elsewhere().filter(|_| is_sweeping) {
                // The leader indexes the database if it can. Otherwise it copies the novelty, and returns an error.
                drop(calls.checkpoint(leader, &slot.name).await);
            }
        }
    }
}

/// Logs each change of the damage, and keeps the note of the health report current.
async fn report<E: Engine>(group: &GroupMember<E>, readiness: &Readiness) {
    let (replica, raft) = (&group.parts().replica, &group.parts().raft);
    let (mut changes, mut logged) = (replica.watch_damage(), BTreeMap::<_, Error>::new());
    changes.mark_changed();
    while changes.changed().await.is_ok() {
        // The latest root that a lagging member knows may have been collected.
        while !replica.damaged().is_empty() && raft.read_index(CATCH_UP_TIMEOUT).await.is_err() {
            sleep(CHECK_INTERVAL).await;
        }
        let (mut current, mut lost) = (BTreeMap::new(), Vec::new());
        for slot in replica.damaged() {
            let Some(damage) = slot.damage() else { continue };
            let (database, error) = (&slot.name, &damage.error);
            let is_new = logged.remove(&slot.incarnation).is_none_or(|old| old.message() != error.message());
            match (is_new, damage.is_loss()) {
                (true, true) => tracing::error!(database, %error, hint = error.hint_text(), "data loss"),
                (true, false) => tracing::warn!(database, %error, "the index is incomplete; will retry"),
                (false, _) => {}
            }
            lost.extend(damage.is_loss().then(|| database.clone()));
            current.insert(slot.incarnation, damage.error);
        }
        for slot in std::mem::replace(&mut logged, current).keys().filter_map(|id| group.committed().get(*id))
        {
            tracing::info!(database = slot.name, "the index is complete again");
        }
        readiness.report_note("data_loss", data_loss_note(lost)).await;
    }
}
