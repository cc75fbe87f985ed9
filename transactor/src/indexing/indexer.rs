//! Schedules the index jobs that turn novelty into segments, and truncates the log that they cover.
//!
//! The leader decides when a batch of [index jobs](super::index_job) runs. Every member then *adopts* the published
//! roots independently: it opens them, discards the covered novelty, takes a snapshot and purges its log, completely if
//! data was excised. A job that fails or loses its leader only leaves garbage in the store.
//!
//! Each member runs one indexer task, which stops with the process. It serves the two classes of databases
//! concurrently, and examines only those that have changed. Building and adopting run on blocking threads.

mod deadlines;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use annals_db::Incarnation;
use futures_util::future::join_all;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::adoption::{adopt, truncate_log};
use super::index_job::{MAX_JOBS, Outcome, build};
use super::segment_quorum;
use crate::config::IndexConfig;
use crate::engine::Engine;
use crate::group::GroupMember;
use crate::group::member_calls::GrpcCalls;
use crate::raft::run_blocking;
use crate::replica::changes::Changed;
use crate::replica::committed::DatabaseSlot;
use crate::replica::ledger::Class;
use deadlines::IndexDeadlines;

/// The delay between two rounds, unless the first has published a root.
const TICK: Duration = Duration::from_millis(200);
/// How often an idle member checks for missing segments.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The maximum delay before a failed job is repeated. The delay doubles from one tick.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(5);
/// The time for the other members to adopt the same root and rotate their log files.
const SWEEP_PAUSE: Duration = Duration::from_secs(10);
/// The pause between a follower's requests for indexes, in which it adopts them.
const REQUEST_INTERVAL: Duration = Duration::from_secs(1);
/// The time until the remains of a deleted database are removed from disk, which requires indexing the others.
const DROPPED_AFTER: Duration = Duration::from_secs(3_600);
/// The maximum size of the log with few databases, as a multiple of the indexing threshold.
const LOG_FACTOR: u64 = 4;

/// Runs until dropped.
pub async fn run<E: Engine>(group: GroupMember<E>, config: IndexConfig) {
    if !group.parts().engine.indexes() {
        return std::future::pending().await;
    }
    let sweeps = watch::Sender::new(false);
    let scheduler = |class| Scheduler {
        group: &group,
        config,
        class,
        sweeps: sweeps.subscribe(),
        waiting: BTreeSet::new(),
        deadlines: IndexDeadlines::default(),
        failed: BTreeMap::new(),
    };
    tokio::select! {
        biased;
        () = scheduler(Class::Small).run() => {}
        () = scheduler(Class::Large).run() => {}
        () = request_indexes(&group, sweeps.subscribe()) => {}
        () = maintain(&group, &sweeps) => {}
    }
}

/// Adopts the roots of one class of databases, and on the leader runs their index jobs.
struct Scheduler<'a, E: Engine> {
    group: &'a GroupMember<E>,
    config: IndexConfig,
    class: Class,
    /// Whether the whole log must be purged.
    sweeps: watch::Receiver<bool>,
    /// The databases that need an index regardless of their novelty. Such a job may rewrite a whole database, so it
    /// runs with those of the large ones.
    waiting: BTreeSet<Incarnation>,
    /// When the databases of this class are indexed because of the age of their novelty. Empty on a follower.
    deadlines: IndexDeadlines,
    /// When the last job of a database failed, and how long the next one is delayed.
    failed: BTreeMap<Incarnation, (Instant, Duration)>,
}

impl<E: Engine> Scheduler<'_, E> {
    async fn run(mut self) {
        let group = self.group;
        let (mut changes, mut leadership) = (group.committed().follow(), group.parts().raft.leadership());
        let mut led = false;
        loop {
            // All are marked as seen first, so that a concurrent change triggers another round.
            let (changed, leads) = (changes.take(), leadership.borrow_and_update().is_some());
            let sweeps = *self.sweeps.borrow_and_update();
            let settled = adopt(group, &group.parts().replica.unadopted(self.class)).await.is_ok();
            match leads {
                true => self.examine(if led { changed } else { Changed::Any }),
                false => self.deadlines = IndexDeadlines::default(),
            }
            led = leads;
            let (due, is_idle) = if leads { self.due(sweeps) } else { (Vec::new(), true) };
            if self.index(due).await && settled {
                continue;
            }
            sleep(TICK).await;
            if settled && is_idle {
                // Waiting for an event keeps the cost of idle databases at zero.
                let woken = tokio::select! {
                    biased;
                    changed = changes.changed() => changed,
                    changed = leadership.changed() => changed,
                    changed = self.sweeps.changed() => changed,
                    () = self.deadlines.wait() => Ok(()),
                };
                if woken.is_err() {
                    return;
                }
            }
        }
    }

    /// Finds the databases that need an index, now or at a deadline, among those that have changed.
    fn examine(&mut self, changed: Changed) {
        let (committed, is_any) = (self.group.committed(), changed == Changed::Any);
        let mut ids: BTreeSet<_> = match changed {
            Changed::These(ids) => ids.into_iter().collect(),
            Changed::Any => committed.all().iter().map(|slot| slot.incarnation).collect(),
        };
        if is_any {
            // Some may have been deleted.
            ids.extend(self.deadlines.databases());
        }
        for id in &ids {
            let is_of_class = committed.usage().ledger().class(*id) == self.class;
            let can_index = |slot: &Arc<DatabaseSlot<E>>| {
                is_of_class && is_behind(slot) && !slot.is_damaged() && !slot.is_stranded()
            };
            match committed.get(*id).filter(can_index) {
                Some(slot) => self.deadlines.schedule(&slot),
                None => self.deadlines.remove(*id),
            }
        }
        if self.class == Class::Small {
            return;
        }
        ids.append(&mut self.waiting);
        let waits = |slot: Arc<DatabaseSlot<E>>| {
            is_behind(&slot)
                && slot.readable().is_ok()
                && self.group.parts().engine.awaits_index(&slot.tip().value)
        };
        ids.retain(|id| committed.get(*id).is_some_and(waits));
        self.waiting = ids;
    }

    /// Chooses the next databases to index: those that need an index; those with the most novelty, if the load exceeds
    /// the threshold; those that pin too much of the log, or any of it while the log `sweeps`; and those whose novelty
    /// is too old. Each reason has its share of the batch, so that none can starve. Also returns whether there is nothing
    /// to do before the next deadline.
    fn due(&mut self, sweeps: bool) -> (Vec<Arc<DatabaseSlot<E>>>, bool) {
        self.failed.retain(|_, (at, _)| at.elapsed() < 2 * MAX_RETRY_DELAY);
        let ledger = self.group.committed().usage().ledger();
        let threshold = self.config.threshold_bytes;
        let max_log = threshold.saturating_mul(LOG_FACTOR).saturating_add(ledger.log_extension());
        let mut reasons: [Box<dyn Iterator<Item = Incarnation>>; 4] = [
            Box::new(self.waiting.iter().copied()),
            Box::new(ledger.largest(self.class).take_while(|_| ledger.load(self.class) >= threshold)),
            Box::new(ledger.pinning(self.class, if sweeps { 0 } else { max_log }).map(|(_, id)| id)),
            Box::new(self.deadlines.due()),
        ];
        let (mut due, mut is_idle) = (Vec::new(), true);
        while due.len() < MAX_JOBS {
            let next: Vec<_> = reasons.iter_mut().filter_map(Iterator::next).collect();
            if next.is_empty() {
                break;
            }
            is_idle = false;
            let is_ready =
                |id: &Incarnation| self.failed.get(id).is_none_or(|(at, delay)| at.elapsed() >= *delay);
            due.extend(next.into_iter().filter(is_ready));
        }
        drop(reasons);
        drop(ledger);
        (due.into_iter().filter_map(|id| self.group.committed().get(id)).collect(), is_idle)
    }

    /// Runs a batch of jobs. Returns whether any has published a root.
    async fn index(&mut self, due: Vec<Arc<DatabaseSlot<E>>>) -> bool {
        let Some(first) = due.iter().find(|slot| is_behind(slot)) else { return false };
        tracing::info!(database = first.name, "index build started");
        let turn = self.group.index_jobs().turn(self.class).await;
        let outcomes = build(self.group, due).await;
        drop(turn);
        for (slot, outcome) in &outcomes {
            let last = self.failed.remove(&slot.incarnation);
            if outcome.is_err() {
                let delay = last.map_or(TICK, |(_, delay)| (2 * delay).min(MAX_RETRY_DELAY));
                self.failed.insert(slot.incarnation, (Instant::now(), delay));
            }
        }
        report(&outcomes);
        outcomes.iter().any(|(_, outcome)| outcome.is_ok())
    }
}

/// Whether a database has transactions that its latest root does not cover.
fn is_behind<E: Engine>(slot: &DatabaseSlot<E>) -> bool {
    slot.root().map_or(0, |root| root.covers_t) < slot.t()
}

/// Logs the first success and the first failure of a batch, each with the number of jobs that had this outcome.
fn report<E: Engine>(outcomes: &[Outcome<E>]) {
    let (published, failed): (Vec<_>, Vec<_>) = outcomes.iter().partition(|(_, outcome)| outcome.is_ok());
    if let Some((slot, Ok(root))) = published.first() {
        let jobs = published.len();
        tracing::info!(database = slot.name, t = root.covers_t, number = root.number, jobs, "root published");
    }
    if let Some((slot, Err(error))) = failed.first() {
        tracing::warn!(database = slot.name, %error, jobs = failed.len(), "index build failed");
    }
}

/// Keeps the store complete and the log short, and sets `sweeps` while excised or deleted data must leave the log.
async fn maintain<E: Engine>(group: &GroupMember<E>, sweeps: &watch::Sender<bool>) {
    let (raft, replica, mut changes) =
        (&group.parts().raft, &group.parts().replica, group.committed().follow());
    // Since when the log has contained data that must be removed from disk.
    let mut unswept: Option<Instant> = None;
    // Since when data of a deleted database has been retained.
    let mut dropped: Option<Instant> = None;
    loop {
        changes.take();
        let complete = segment_quorum::complete(group).await;
        let keeps = replica.keeps_dropped();
        dropped = dropped.filter(|_| keeps).or_else(|| keeps.then(Instant::now));
        let deletions = replica.unswept_deletions();
        if deletions > 0 || is_due(dropped) {
            raft.begin_sweep().await;
            replica.note_sweep(deletions);
            dropped = None;
        }
        if replica.has_dropped_log() {
            group.index_jobs().want_snapshot();
        }
        let sweeping = raft.is_sweeping();
        let is_swept = match sweeping {
            // Advancing a sweep takes a snapshot, so it has the same pace.
            true => {
                group.index_jobs().want_snapshot();
                group.index_jobs().take_snapshot_turn(group.committed().count()) && raft.is_swept().await
            }
            false => true,
        };
        truncate_log(group, false).await;
        match is_swept {
            true if sweeping => {
                // The snapshot is newer than the root that omits the excised data.
                replica.forget_snapshots();
                unswept = None;
            }
            true => unswept = None,
            false => drop(unswept.get_or_insert_with(Instant::now)),
        }
        let is_overdue = unswept.is_some_and(|since| since.elapsed() > SWEEP_PAUSE);
        sweeps.send_if_modified(|sweeps| std::mem::replace(sweeps, is_overdue) != is_overdue);
        sleep(TICK).await;
        if unswept.is_none() && !group.index_jobs().wants_snapshot() {
            tokio::select! {
                biased;
                changed = changes.changed() => if changed.is_err() { return },
                () = group.index_jobs().adopted.notified() => {}
                () = wait_for_maintenance(group, complete, dropped) => {}
            }
        }
    }
}

/// While a follower `sweeps`, has the leader index the databases that pin its log. The leader may have finished its own
/// sweep before they were written to.
async fn request_indexes<E: Engine>(group: &GroupMember<E>, mut sweeps: watch::Receiver<bool>) {
    let calls = GrpcCalls { raft: group.parts().raft.clone(), channels: group.parts().channels.clone() };
    let oldest = |class| {
        let ledger = group.committed().usage().ledger();
        Vec::from_iter(ledger.pinning(class, 0).take(MAX_JOBS).map(|(_, id)| id))
    };
    while sweeps.wait_for(|sweeps| *sweeps).await.is_ok() {
        if let Some((leader, _)) = group.leader_elsewhere() {
            let ids = [Class::Small, Class::Large].map(oldest).concat();
            let mut slots = Vec::from_iter(ids.into_iter().filter_map(|id| group.committed().get(id)));
            // Another root is of no use to a member that has not adopted the last one.
            slots.retain(|slot| group.parts().replica.adopted(slot.incarnation) == slot.root());
            // The next round repeats a request that fails.
            join_all(slots.iter().map(|slot| calls.checkpoint(leader, &slot.name))).await;
        }
        sleep(REQUEST_INTERVAL).await;
    }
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
            || run_blocking(|| group.store().has_missing_segments())
            || group.parts().raft.is_sweeping()
            || is_due(dropped)
        {
            return;
        }
    }
}
