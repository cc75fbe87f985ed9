//! Processes the messages that a peer receives from a transactor. It performs no I/O, and has no clock other than
//! heartbeats. `loads` decides which roots its caller must read.
//!
//! Failures are isolated per database: a root that cannot be read is retried later, while other databases advance.
//!
//! A transactor sends all transactions that a heartbeat announces before the next heartbeat. A database that has been
//! behind for several heartbeats without advancing will therefore not catch up unaided. The peer then asks the feed to
//! resume from the database's basis. If that does not help, it ends the subscription and starts the next one from the
//! newest root.

mod loads;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use annals_db::Incarnation;
use annals_edn::{Code, Error};
use annals_server::telemetry::traces;
use annals_transport::{RequestContext, TraceParent};
use annals_wire::v1;
use annals_wire::v1::subscribe_response::Message;

use super::outgoing::Outgoing;
use super::recency::Recency;
use super::root_reads::{Lane, RootReads};
use crate::database::FramesTaken;
use crate::databases::{Databases, incarnation_of};
use crate::{Loading, Result};

/// The number of heartbeats (two per second) for which a lagging database may fail to advance.
const MAX_STALLED_HEARTBEATS: u32 = 6;
/// That limit doubles after each subscription that did not help, at most this many times.
const DOUBLINGS: u32 = 5;
/// Applying and sorting this many bytes of transactions takes milliseconds, so other tasks move to another thread.
const BLOCKING_BYTES: usize = 128 << 10;
/// The approximate memory of a datom in novelty, in addition to its encoded size.
const DATOM_BYTES: u64 = 200;

/// The receiving side of a peer's feed.
pub(super) struct Reception {
    databases: Arc<Databases>,
    pub(super) outgoing: Outgoing,
    /// `None` if all databases are kept in memory.
    loading: Option<Loading>,
    /// The catalog is small enough to be preloaded.
    is_small: bool,
    /// Preloads whose first attempt has not finished.
    preloading: BTreeSet<Incarnation>,
    reads: RootReads,
    recency: Recency,
    /// Whether a majority has confirmed the transactor since the subscription started, as of its catalog. `None` if it
    /// is too old to report that.
    pub(super) is_confirmed: Option<bool>,
    /// Databases that were behind when last seen.
    lagging: BTreeMap<Incarnation, Lag>,
    /// Databases whose missing transactions have been requested but have not arrived.
    asked: BTreeSet<Incarnation>,
    /// Databases subscribed to without a position, which are reloaded from the root in the catalog.
    anew: BTreeSet<Incarnation>,
    /// The number of subscriptions that ended because a database did not advance.
    in_vain: u32,
    /// The t of each database when this peer loaded it. Catching up to there is not part of any trace.
    first_seen: BTreeMap<Incarnation, u64>,
}

#[derive(Default)]
struct Lag {
    basis: u64,
    /// Heartbeats since it last advanced.
    beats: u32,
    stuck: bool,
    /// Why its newest transactions could not be applied.
    why: Option<Error>,
}

impl Reception {
    pub(super) fn new(databases: Arc<Databases>, loading: Option<Loading>) -> Reception {
        Reception {
            databases,
            outgoing: Outgoing::default(),
            loading,
            is_small: false,
            preloading: BTreeSet::new(),
            reads: RootReads::default(),
            recency: Recency::default(),
            is_confirmed: None,
            lagging: BTreeMap::new(),
            asked: BTreeSet::new(),
            anew: BTreeSet::new(),
            in_vain: 0,
            first_seen: BTreeMap::new(),
        }
    }

    /// Starts a new subscription, and returns the positions from which the feed should resume.
    pub(super) fn begin(&mut self) -> Vec<v1::FeedPosition> {
        self.outgoing = Outgoing::default();
        self.is_confirmed = None;
        self.databases.write().begin_subscription();
        self.reads.pass(u32::MAX);
        self.asked.clear();
        self.anew = self.lagging.iter().filter(|(_, lag)| lag.stuck).map(|(id, _)| *id).collect();
        self.lagging.values_mut().for_each(|lag| lag.beats = 0);
        let all = self.databases.loaded();
        // The transactor's status lists the databases that have been acknowledged to it, also the idle ones.
        all.iter().for_each(|database| self.outgoing.moved(database.incarnation));
        let known = all.iter().filter(|database| !self.anew.contains(&database.incarnation));
        known.map(|database| database.position()).collect()
    }

    /// Checks that the snapshot of a subscription cannot move this peer back in time.
    ///
    /// # Errors
    /// `NOT_READY` if it omits a known database, and its sender may not have applied the creation yet.
    pub(super) fn check_snapshot(&self, snapshot: &v1::CatalogUpdate) -> Result<()> {
        if self.is_confirmed == Some(false) && !self.databases.read().missing(snapshot).is_empty() {
            return Err(Error::new(Code::NotReady, "the transactor has not caught up with the cluster yet"));
        }
        Ok(())
    }

    /// Processes one message.
    ///
    /// # Errors
    /// `BASIS_NOT_REACHED` if a database does not advance with this transactor; another one may do better.
    pub(super) fn take(&mut self, message: &Message) -> Result<()> {
        match message {
            Message::Catalog(update) => self.catalog(update),
            Message::Frames(batch) => self.frames(&batch.frames),
            Message::Behind(root) => self.behind(root),
            Message::Heartbeat(heartbeat) => return self.heartbeat(heartbeat),
            Message::Access(_) => {}
        }
        Ok(())
    }

    /// Why readers may not see what the cluster has committed; `None` while every database is keeping up. A
    /// damaged database does not count, because no other peer could read it either.
    pub(super) fn trouble(&self) -> Option<String> {
        let is_intact = |id: &Incarnation| self.databases.root_damage(*id).is_none();
        let closed = self.reads.failing().filter(is_intact).filter_map(|id| {
            let catalog = self.databases.read();
            let entry = catalog.entries.get(&id).filter(|entry| entry.error.is_some())?;
            Some(format!("the root of database '{}' cannot be read", entry.name))
        });
        let stuck =
            self.lagging.iter().filter(|(id, lag)| lag.stuck && is_intact(id)).filter_map(|(id, lag)| {
                let database = self.databases.of(*id).filter(|database| database.lag() > 0)?;
                let (basis, committed) = (database.basis(), database.basis() + database.lag());
                let why = lag.why.as_ref().map_or_else(String::new, |why| format!(": {why}"));
                Some(format!(
                    "database '{}' is stalled at t {basis}, while the cluster is at t {committed}{why}",
                    database.name
                ))
            });
        let mut all = closed.chain(stuck);
        let first = all.next()?;
        Some(match all.count() {
            0 => first,
            more => format!("{first}; {more} more are behind"),
        })
    }

    fn catalog(&mut self, update: &v1::CatalogUpdate) {
        self.outgoing.may_omit_leases = update.on_demand;
        let missing = self.databases.read().missing(update);
        missing.into_iter().for_each(|id| self.forget(id));
        let is_current = update.snapshot && self.is_confirmed != Some(false);
        let mut announced = Vec::with_capacity(update.databases.len());
        for info in &update.databases {
            match incarnation_of(&info.incarnation) {
                Some(id) => {
                    self.learn(id, info, is_current);
                    announced.push(id);
                }
                None => tracing::warn!(database = info.name, "the catalog contains a malformed incarnation"),
            }
        }
        self.preload(announced, !update.snapshot);
        if self.is_preloaded() {
            self.databases.told();
        }
    }

    fn learn(&mut self, id: Incarnation, info: &v1::DatabaseInfo, is_current: bool) {
        let replaced = self.databases.read().replaced_by(id, info, is_current);
        if let Some(replaced) = replaced {
            self.forget(replaced);
        }
        let has_new_root = self.databases.write().announce(id, info, is_current);
        match self.databases.of(id) {
            Some(database) => {
                self.committed(id, info.t);
                if self.anew.remove(&id) {
                    if !info.root_hash.is_empty() {
                        self.replace_root(&database.db(), Lane::Urgent);
                    }
                    self.resume(id);
                }
            }
            None if self.databases.demand.is_awaited(&info.name) => self.load(id, Lane::Urgent),
            None if has_new_root => self.follow_root(id),
            None => {}
        }
    }

    fn forget(&mut self, id: Incarnation) {
        // The transactor keeps the progress of a database until it is reported as unloaded.
        if self.databases.of(id).is_some() {
            self.outgoing.unloaded(id);
        }
        self.databases.forget(id);
        self.untrack(id);
    }

    /// Requests the transactions after the basis of a database, once its pending root has been read.
    fn resume(&mut self, id: Incarnation) {
        if !self.reads.resume_after(id) {
            self.outgoing.resume(id);
        }
    }

    fn frames(&mut self, frames: &[v1::Frame]) {
        for run in frames.chunk_by(|x, y| x.incarnation == y.incarnation) {
            let database = incarnation_of(&run[0].incarnation).and_then(|id| self.databases.of(id));
            let Some(database) = database else { continue };
            let (id, before, was_readable) = (database.incarnation, database.basis(), database.is_readable());
            let taken = self.apply(&database, run);
            if database.basis() > before {
                self.asked.remove(&id);
                self.outgoing.moved(id);
            }
            if !was_readable {
                self.databases.demand.wake(&database.name);
            }
            let why = match taken {
                Ok(FramesTaken::All) => continue,
                Ok(FramesTaken::Gap) => None,
                Err(error) => Some(error),
            };
            self.committed(id, run[run.len() - 1].t);
            if let (Some(why), Some(lag)) = (why, self.lagging.get_mut(&id)) {
                if lag.why.is_none() {
                    tracing::warn!(database = database.name, error = %why, "cannot apply a transaction");
                }
                lag.why = Some(why);
            }
            // Frames already in flight have the same gap, so one request is enough.
            if !self.reads.resume_after(id) && self.asked.insert(id) {
                self.outgoing.resume(id);
            }
        }
    }

    /// Applies frames of one database, unless it is waiting for a root and the backlog is full.
    fn apply(&mut self, database: &crate::Database, run: &[v1::Frame]) -> Result<FramesTaken> {
        let is_full =
            self.loading.is_some_and(|loading| self.reads.backlog_bytes() >= loading.max_backlog_bytes);
        if is_full && self.reads.is_due(database.incarnation) {
            let message = "novelty is at its memory limit until the newest root has been read";
            return Err(Error::new(Code::SegmentUnavailable, message));
        }
        let _spans = self.spans(database, run);
        let (before, bytes) = (database.db(), run.iter().map(|frame| frame.tx_body.len()).sum::<usize>());
        let is_long = bytes >= BLOCKING_BYTES || before.is_maintenance_behind();
        let taken =
            if is_long { tokio::task::block_in_place(|| database.take(run)) } else { database.take(run) };
        if database.basis() > before.basis().0 {
            let datoms = database.db().novelty_datoms().saturating_sub(before.novelty_datoms());
            self.reads.add_backlog(database.incarnation, bytes as u64 + datoms * DATOM_BYTES);
        }
        taken
    }

    /// Begins a span for each sampled transaction in `frames`, which become visible together.
    fn spans(&self, database: &crate::Database, frames: &[v1::Frame]) -> Vec<RequestContext> {
        let span = |frame: &v1::Frame| {
            let parent = TraceParent::parse(&frame.traceparent)?;
            let first_seen = self.first_seen.get(&database.incarnation).copied().unwrap_or_default();
            (frame.t > first_seen.max(database.basis()))
                .then(|| traces::applying(parent, &database.name, frame.t))
        };
        frames.iter().filter_map(span).collect()
    }

    /// Handles the case that the transactor no longer has the next transactions, and offers a root instead.
    fn behind(&mut self, root: &v1::FeedBehind) {
        let Some(id) = incarnation_of(&root.incarnation) else { return };
        let has_new_root = self.publish(id, root);
        match self.databases.of(id) {
            Some(database) if database.basis() < root.root_t => {
                self.replace_root(&database.db(), Lane::Urgent);
                self.resume(id);
            }
            // Not every transactor resumes automatically.
            Some(_) => self.outgoing.resume(id),
            None if has_new_root => self.follow_root(id),
            None => {}
        }
    }

    fn heartbeat(&mut self, heartbeat: &v1::FeedHeartbeat) -> Result<()> {
        let judged = self.judge();
        for position in &heartbeat.committed {
            let Some(id) = incarnation_of(&position.incarnation) else { continue };
            if let Some(entry) = self.databases.write().entries.get_mut(&id) {
                entry.advance(position.t, &position.lineage);
            }
            self.committed(id, position.t);
        }
        self.outgoing.whole =
            self.is_confirmed.is_none() && heartbeat.committed.len() >= self.databases.read().entries.len();
        (self.outgoing.acknowledge, self.outgoing.has_sent_leases) = (true, false);
        self.reads.pass(1);
        for root in &heartbeat.roots {
            let Some(id) = incarnation_of(&root.incarnation) else { continue };
            let has_new_root = self.publish(id, root);
            let is_older = |database: Arc<crate::Database>| {
                database.db().base().is_none_or(|base| base.t().0 < root.root_t)
            };
            if self.databases.of(id).map_or(has_new_root, is_older) {
                self.follow_root(id);
            }
        }
        self.databases.tick();
        self.evict();
        judged
    }

    /// Records a published root, and returns whether it is new.
    fn publish(&self, id: Incarnation, root: &v1::FeedBehind) -> bool {
        let mut catalog = self.databases.write();
        catalog.entries.get_mut(&id).is_some_and(|entry| entry.publish(&root.root_hash, root.root_t))
    }

    /// Records that the cluster has committed `t`, and tracks the database until it catches up.
    fn committed(&mut self, id: Incarnation, t: u64) {
        let Some(database) = self.databases.of(id) else { return };
        database.knows_committed(t);
        if database.lag() > 0 {
            self.lagging.entry(id).or_insert_with(|| Lag { basis: database.basis(), ..Lag::default() });
        }
    }

    /// Checks the databases that were already lagging at the previous heartbeat.
    fn judge(&mut self) -> Result<()> {
        let max_stalled = MAX_STALLED_HEARTBEATS << self.in_vain.min(DOUBLINGS);
        let mut hopeless = None;
        let Reception { databases, outgoing, reads, lagging, .. } = self;
        lagging.retain(|id, lag| {
            let Some(database) = databases.of(*id) else { return false };
            if database.lag() == 0 {
                if lag.stuck {
                    tracing::info!(database = database.name, "stalled database is advancing again");
                }
                return false;
            }
            if database.basis() > lag.basis {
                *lag = Lag { basis: database.basis(), ..Lag::default() };
                return true;
            }
            // It may be waiting for its root behind many others.
            if reads.is_in_progress(*id) {
                return true;
            }
            lag.beats += 1;
            if lag.beats == max_stalled {
                let (t, committed) = (lag.basis, lag.basis + database.lag());
                tracing::warn!(
                    database = database.name,
                    t,
                    committed,
                    "database is stalled; requesting its transactions again"
                );
                lag.stuck = true;
                outgoing.resume(*id);
            }
            if lag.beats >= 2 * max_stalled && !reads.is_due(*id) {
                hopeless = Some(database);
            }
            true
        });
        if lagging.values().all(|lag| !lag.stuck) {
            self.in_vain = 0;
        }
        let Some(database) = hopeless else { return Ok(()) };
        self.in_vain += 1;
        let message = format!("database '{}' has not advanced from t {}", database.name, database.basis());
        Err(Error::new(Code::BasisNotReached, message))
    }
}

#[cfg(test)]
mod tests;
