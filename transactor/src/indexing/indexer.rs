//! Turns novelty into segments, and lets the log before them go.
//!
//! The leader decides when; an [index job](crate::indexing::index_job) then writes the segments of what is committed. Every member
//! *adopts* the published root by itself: reads it, drops the novelty it covers, takes a snapshot and purges its log, to
//! the last byte where something was excised. A job that fails or loses its leader leaves garbage in the store and
//! nothing else.
//!
//! A task a member; it stops with the process. Building and adopting run on threads that may block.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use annals_db::Incarnation;
use annals_edn::Error;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::adoption::adopt_published;
use super::index_job::build;
use super::segment_quorum::{self, CompleteRoots};
use crate::config::IndexConfig;
use crate::engine::Engine;
use crate::group::GroupMember;
use crate::machine::RootRef;
use crate::replica::committed::DatabaseSlot;

const TICK: Duration = Duration::from_millis(200);
/// How often an idle member asks whether a read has missed a segment.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Between two attempts to build an index that a database waits for.
const RETRY_AFTER: Duration = Duration::from_secs(30);
/// The others have adopted what this member has by then, and ended their files of the log.
const SWEEP_PAUSE: Duration = Duration::from_secs(10);
/// After so long what is left of a database that was deleted leaves the disk, for which the others are indexed.
const DROPPED_AFTER: Duration = Duration::from_secs(3_600);
/// The log may grow to so many times the novelty at which an index is built.
const LOG_FACTOR: u64 = 4;

/// Runs until dropped.
pub async fn run<E: Engine>(group: GroupMember<E>, config: IndexConfig) {
    if !group.parts().engine.indexes() {
        return std::future::pending().await;
    }
    let (mut ticks, mut changes) = (interval(TICK), group.committed().follow());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut leadership = group.parts().raft.leadership();
    // Of each database whether it waits for an index.
    let mut demand = HashMap::new();
    let (mut idle, mut whole, mut complete) = (false, CompleteRoots::new(), true);
    // Since when the log has something that must leave the disk.
    let mut unswept: Option<Instant> = None;
    // Since when something is kept of a database that is gone.
    let mut dropped: Option<Instant> = None;
    loop {
        ticks.tick().await;
        if idle {
            // Ten thousand databases in which nothing happens cost nothing.
            let woken = tokio::select! {
                changed = changes.changed() => changed,
                changed = leadership.changed() => changed,
                () = wait_for_maintenance(&group, complete, dropped) => Ok(()),
            };
            if woken.is_err() {
                return;
            }
        }
        // Both are seen before anything is looked at: what comes meanwhile wakes the next round.
        drop((changes.take(), leadership.borrow_and_update()));
        let settled = adopt_published(&group).await;
        complete = segment_quorum::complete(&group, &mut whole).await;
        let keeps = group.parts().replica.keeps_dropped();
        dropped = dropped.filter(|_| keeps).or_else(|| keeps.then(Instant::now));
        if is_due(dropped) {
            group.parts().raft.begin_sweep().await;
            dropped = None;
        }
        let sweeping = group.parts().raft.is_sweeping();
        match group.parts().raft.is_swept().await {
            true if sweeping => {
                // The snapshot is newer than the root without what was excised.
                group.parts().replica.forget_snapshots();
                unswept = None;
            }
            true => unswept = None,
            false => drop(unswept.get_or_insert_with(Instant::now)),
        }
        let sweeps = unswept.is_some_and(|since| since.elapsed() > SWEEP_PAUSE);
        let next = if leads(&group) { next(&group, config, &mut demand, sweeps) } else { None };
        let waits = leads(&group) && demand.values().any(|demand| demand.waits);
        idle = settled && unswept.is_none() && next.is_none() && !waits;
        if let Some(slot) = next {
            tracing::info!(database = slot.name, "index build started");
            let turn = group.build_turn().await;
            report(&slot, build(&group, &slot).await);
            drop(turn);
        }
    }
}

/// The database to build next: one that waits for it, then the one with the most novelty once all have
/// too much of it, then the one that keeps too much of the log, which is any while the log `sweeps`.
fn next<E: Engine>(
    group: &GroupMember<E>,
    config: IndexConfig,
    demand: &mut HashMap<Incarnation, IndexDemand>,
    sweeps: bool,
) -> Option<Arc<DatabaseSlot<E>>> {
    let (replica, slots) = (&group.parts().replica, group.committed().all());
    if demand.len() > slots.len() {
        demand.retain(|id, _| group.committed().get(*id).is_some());
    }
    if let Some(slot) = slots.into_iter().find(|slot| awaits_index(group, slot, demand)) {
        return Some(slot);
    }
    if group.committed().novelty_bytes() >= config.threshold_bytes {
        return replica.novelty().into_iter().next().map(|(slot, _)| slot);
    }
    replica.pinning(if sweeps { 0 } else { config.threshold_bytes.saturating_mul(LOG_FACTOR) })
}

/// Whether a database waits for its index, as was seen last.
struct IndexDemand {
    t: u64,
    at: Instant,
    waits: bool,
}

/// Asked once for each t, and again after a while where it waits: a build that fails is not begun again at once.
fn awaits_index<E: Engine>(
    group: &GroupMember<E>,
    slot: &DatabaseSlot<E>,
    demand: &mut HashMap<Incarnation, IndexDemand>,
) -> bool {
    let t = slot.t();
    let is_known =
        |demand: &IndexDemand| demand.t == t && (!demand.waits || demand.at.elapsed() < RETRY_AFTER);
    if demand.get(&slot.incarnation).is_some_and(is_known) {
        return false;
    }
    let tip = slot.tip();
    let is_behind = tip.root.map_or(0, |root| root.covers_t) < t;
    let waits = is_behind && slot.readable().is_ok() && group.parts().engine.awaits_index(&tip.value);
    demand.insert(slot.incarnation, IndexDemand { t, at: Instant::now(), waits });
    waits
}

fn is_due(dropped: Option<Instant>) -> bool {
    dropped.is_some_and(|since| since.elapsed() > DROPPED_AFTER)
}

/// Waits until there is something to do that no change tells of: a segment that this member should have may be had, at
/// once if a read has missed it, after a while if nobody could give it the last time; or a checkpoint has carried out
/// an excision, and the log has to follow.
async fn wait_for_maintenance<E: Engine>(group: &GroupMember<E>, complete: bool, dropped: Option<Instant>) {
    loop {
        tokio::time::sleep(IDLE_POLL_INTERVAL).await;
        if !complete
            || group.store().has_missing_segments()
            || group.parts().raft.is_sweeping()
            || is_due(dropped)
        {
            return;
        }
    }
}

fn leads<E: Engine>(group: &GroupMember<E>) -> bool {
    group.parts().raft.leadership().borrow().is_some()
}

fn report<E: Engine>(slot: &DatabaseSlot<E>, outcome: Result<RootRef, Error>) {
    match outcome {
        Ok(root) => {
            tracing::info!(database = slot.name, t = root.covers_t, number = root.number, "root published")
        }
        Err(error) => tracing::warn!(database = slot.name, %error, "index build failed"),
    }
}
