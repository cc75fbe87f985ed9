//! Schedules the index jobs that turn novelty into segments, and truncates the log that they cover.
//!
//! The leader decides when an [index job](super::index_job) runs. Every member then *adopts* the published root
//! independently: it opens the root, discards the covered novelty, takes a snapshot and purges its log, completely if
//! data was excised. A job that fails or loses its leader only leaves garbage in the store.
//!
//! Each member runs one indexer task, which stops with the process. Building and adopting run on blocking threads.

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
/// How often an idle member checks for missing segments.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The delay between attempts to build an index that a database needs.
const RETRY_AFTER: Duration = Duration::from_secs(30);
/// The time for the other members to adopt the same root and rotate their log files.
const SWEEP_PAUSE: Duration = Duration::from_secs(10);
/// The time until the remains of a deleted database are removed from disk, which requires indexing the others.
const DROPPED_AFTER: Duration = Duration::from_secs(3_600);
/// The maximum size of the log, as a multiple of the indexing threshold.
const LOG_FACTOR: u64 = 4;

/// Runs until dropped.
pub async fn run<E: Engine>(group: GroupMember<E>, config: IndexConfig) {
    if !group.parts().engine.indexes() {
        return std::future::pending().await;
    }
    let (mut ticks, mut changes) = (interval(TICK), group.committed().follow());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut leadership = group.parts().raft.leadership();
    // Whether each database needs an index.
    let mut demand = HashMap::new();
    let (mut idle, mut whole, mut complete) = (false, CompleteRoots::new(), true);
    // Under load, every other job serves the log, so that neither novelty nor the log can starve.
    let mut is_logs_turn = false;
    // Since when the log has contained data that must be removed from disk.
    let mut unswept: Option<Instant> = None;
    // Since when data of a deleted database has been retained.
    let mut dropped: Option<Instant> = None;
    loop {
        ticks.tick().await;
        if idle {
            // Waiting for an event keeps the cost of idle databases at zero.
            let woken = tokio::select! {
                changed = changes.changed() => changed,
                changed = leadership.changed() => changed,
                () = wait_for_maintenance(&group, complete, dropped) => Ok(()),
            };
            if woken.is_err() {
                return;
            }
        }
        // Both are marked as seen first, so that a concurrent change triggers another round.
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
                // The snapshot is newer than the root that omits the excised data.
                group.parts().replica.forget_snapshots();
                unswept = None;
            }
            true => unswept = None,
            false => drop(unswept.get_or_insert_with(Instant::now)),
        }
        let sweeps = unswept.is_some_and(|since| since.elapsed() > SWEEP_PAUSE);
        let next = if leads(&group) { next(&group, config, &mut demand, sweeps, is_logs_turn) } else { None };
        let waits = leads(&group) && demand.values().any(|demand| demand.waits);
        idle = settled && unswept.is_none() && next.is_none() && !waits;
        if let Some(slot) = next {
            tracing::info!(database = slot.name, "index build started");
            let turn = group.build_turn().await;
            report(&slot, build(&group, &slot).await);
            drop(turn);
            is_logs_turn = !is_logs_turn;
        }
    }
}

/// Chooses the next database to index: first one that needs an index; then the one with the most novelty, if the total
/// exceeds the threshold; then one that pins too much of the log, or any of it while the log `sweeps`. The last
/// two change places if it `is_logs_turn`.
fn next<E: Engine>(
    group: &GroupMember<E>,
    config: IndexConfig,
    demand: &mut HashMap<Incarnation, IndexDemand>,
    sweeps: bool,
    is_logs_turn: bool,
) -> Option<Arc<DatabaseSlot<E>>> {
    let (replica, slots) = (&group.parts().replica, group.committed().all());
    if demand.len() > slots.len() {
        demand.retain(|id, _| group.committed().get(*id).is_some());
    }
    if let Some(slot) = slots.into_iter().find(|slot| awaits_index(group, slot, demand)) {
        return Some(slot);
    }
    let pinning = replica.pinning(if sweeps { 0 } else { config.threshold_bytes.saturating_mul(LOG_FACTOR) });
    if group.committed().novelty_load() < config.threshold_bytes || (is_logs_turn && pinning.is_some()) {
        return pinning;
    }
    replica.novelty().into_iter().next().map(|(slot, _)| slot)
}

/// Whether a database needed an index when it was last checked.
struct IndexDemand {
    t: u64,
    at: Instant,
    waits: bool,
}

/// Checks once for each t. A database that still needs an index is checked again after a delay, so that a failed build
/// is not retried immediately.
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

/// Waits for work that no change event signals: a read found a segment missing, an earlier fetch failed, a checkpoint
/// completed an excision that the log must follow, or a deleted database is due for removal.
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
