//! Processes the messages that a peer receives from a transactor. It uses no network, and no clock other than
//! heartbeats.
//!
//! Failures are isolated per database: a root that cannot be read is retried later, while other databases advance.
//!
//! A transactor sends all transactions that a heartbeat announces before the next heartbeat. A database that has been
//! behind for several heartbeats without advancing will therefore not catch up unaided. The peer then asks the feed to
//! resume from the database's basis. If that does not help, it ends the subscription and starts the next one from the
//! newest root.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use annals_db::Incarnation;
use annals_edn::{Code, Error};
use annals_transport::telemetry::traces;
use annals_transport::{RequestContext, TraceParent};
use annals_wire::v1;
use annals_wire::v1::subscribe_response::Message;

use super::outgoing::Outgoing;
use crate::Result;
use crate::database::FramesTaken;
use crate::databases::{Databases, incarnation_of};

/// The number of heartbeats (two per second) for which a lagging database may fail to advance.
const MAX_STALLED_HEARTBEATS: u32 = 6;
/// That limit doubles after each subscription that did not help, at most this many times.
const DOUBLINGS: u32 = 5;
/// The maximum number of heartbeats between two attempts to read a root.
const LONGEST_PAUSE: u32 = 16;
/// Applying and sorting this many bytes of transactions takes milliseconds, so other tasks move to another thread.
const BLOCKING_BYTES: usize = 128 << 10;

/// The receiving side of a peer's feed.
pub(super) struct Reception {
    databases: Arc<Databases>,
    pub(super) outgoing: Outgoing,
    /// Roots that could not be read yet.
    due: BTreeMap<Incarnation, Due>,
    /// Databases that were behind when last seen.
    lagging: BTreeMap<Incarnation, Lag>,
    /// Databases whose missing transactions have been requested but have not arrived.
    asked: BTreeSet<Incarnation>,
    /// Databases subscribed to without a position, which are reloaded from the root in the catalog.
    anew: BTreeSet<Incarnation>,
    /// The number of subscriptions that ended because a database did not advance.
    in_vain: u32,
    /// The t of each database when this peer first saw it. Catching up to there is not part of any trace.
    first_seen: BTreeMap<Incarnation, u64>,
}

struct Due {
    /// The name of the database, if it is to be created from this root.
    name: Option<String>,
    hash: Vec<u8>,
    failures: u32,
    pause: u32,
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
    pub(super) fn new(databases: Arc<Databases>) -> Reception {
        Reception {
            databases,
            outgoing: Outgoing::default(),
            due: BTreeMap::new(),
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
        self.due.clear();
        self.asked.clear();
        self.anew = self.lagging.iter().filter(|(_, lag)| lag.stuck).map(|(id, _)| *id).collect();
        self.lagging.values_mut().for_each(|lag| lag.beats = 0);
        let all = self.databases.all();
        let known = all.iter().filter(|database| !self.anew.contains(&database.incarnation));
        known.map(|database| database.position()).collect()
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

    /// Why readers may not see what the cluster has committed; `None` while every database is keeping up.
    pub(super) fn trouble(&self) -> Option<String> {
        let closed = self.due.values().filter_map(|due| due.name.as_ref());
        let closed = closed.map(|name| format!("the root of database '{name}' cannot be read"));
        let stuck = self.lagging.iter().filter(|(_, lag)| lag.stuck).filter_map(|(id, lag)| {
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
        for info in &update.databases {
            match incarnation_of(&info.incarnation) {
                Some(id) => {
                    self.first_seen.entry(id).or_insert(if update.snapshot { info.t } else { 0 });
                    self.learn(id, info);
                }
                None => tracing::warn!(database = info.name, "the catalog contains a malformed incarnation"),
            }
        }
        self.databases.forget_missing(update);
        update.dropped.iter().filter_map(|bytes| incarnation_of(bytes)).for_each(|id| {
            self.due.remove(&id);
            self.lagging.remove(&id);
            self.first_seen.remove(&id);
        });
        self.databases.told();
    }

    fn learn(&mut self, id: Incarnation, info: &v1::DatabaseInfo) {
        let (known, anew) = (self.databases.of(id).is_some(), self.anew.remove(&id));
        if !info.root_hash.is_empty() && (!known || anew) {
            let name = (!known).then(|| info.name.clone());
            self.read(id, Due { name, hash: info.root_hash.to_vec(), failures: 0, pause: 0 });
        } else if !known {
            self.databases.add_empty(info, id);
        }
        self.committed(id, info.t);
    }

    fn frames(&mut self, frames: &[v1::Frame]) {
        for run in frames.chunk_by(|x, y| x.incarnation == y.incarnation) {
            let Some(database) = self.databases.by_incarnation(&run[0].incarnation) else { continue };
            let (id, before) = (database.incarnation, database.basis());
            let spans = self.spans(&database, run);
            let is_long = run.iter().map(|frame| frame.tx_body.len()).sum::<usize>() >= BLOCKING_BYTES
                || database.db().is_maintenance_behind();
            let taken =
                if is_long { tokio::task::block_in_place(|| database.take(run)) } else { database.take(run) };
            drop(spans);
            if database.basis() > before {
                self.asked.remove(&id);
                self.outgoing.moved(id);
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
            if !self.due.contains_key(&id) && self.asked.insert(id) {
                self.outgoing.resume(id);
            }
        }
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
        let name = self.due.get(&id).and_then(|due| due.name.clone());
        let lacks = self.databases.of(id).map_or(name.is_some(), |database| database.basis() < root.root_t);
        if lacks && !self.read(id, Due { name, hash: root.root_hash.to_vec(), failures: 0, pause: 0 }) {
            return;
        }
        // Not every transactor resumes automatically.
        self.outgoing.resume(id);
    }

    fn heartbeat(&mut self, heartbeat: &v1::FeedHeartbeat) -> Result<()> {
        let judged = self.judge();
        for position in &heartbeat.committed {
            if let Some(id) = incarnation_of(&position.incarnation) {
                self.committed(id, position.t);
            }
        }
        self.outgoing.whole = heartbeat.committed.len() >= self.databases.count();
        self.outgoing.acknowledge = true;
        self.read_due();
        for root in &heartbeat.roots {
            let database = self.databases.by_incarnation(&root.incarnation);
            let older = |database: &Arc<crate::Database>| {
                database.db().base().is_none_or(|base| base.t().0 < root.root_t)
            };
            if let Some(database) = database.filter(older)
                && !self.due.contains_key(&database.incarnation)
            {
                let hash = root.root_hash.to_vec();
                self.read(database.incarnation, Due { name: None, hash, failures: 0, pause: 0 });
            }
        }
        judged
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
        let Reception { databases, outgoing, due, lagging, .. } = self;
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
            if lag.beats >= 2 * max_stalled && !due.contains_key(id) {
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

    fn read_due(&mut self) {
        for (id, mut due) in std::mem::take(&mut self.due) {
            if due.pause > 0 {
                due.pause -= 1;
                self.due.insert(id, due);
            } else if self.read(id, due) {
                // Frames that arrived in the meantime could not be applied.
                self.outgoing.resume(id);
            }
        }
    }

    /// Reads a root, or schedules a retry. It blocks in place, moving other tasks to another thread, which is why a
    /// peer needs a multi-threaded runtime.
    fn read(&mut self, id: Incarnation, due: Due) -> bool {
        let read = || self.databases.read_root(id, &due.hash, due.name.as_deref());
        let Err(error) = tokio::task::block_in_place(read) else {
            self.due.remove(&id);
            self.outgoing.moved(id);
            return true;
        };
        let failures = due.failures + 1;
        if failures.is_power_of_two() {
            let known = self.databases.of(id).map(|database| database.name.clone());
            let database = due.name.clone().or(known).unwrap_or_default();
            tracing::warn!(database, %error, failures, "cannot read a root; retrying");
        }
        if let Some(name) = &due.name {
            self.databases.close(name, id, error);
        }
        self.due.insert(id, Due { failures, pause: failures.min(LONGEST_PAUSE), ..due });
        false
    }
}

#[cfg(test)]
mod tests;
