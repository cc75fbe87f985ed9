//! One member's replica: the state machine, and the database values and feed buffers that its actions update.
//!
//! The Raft host calls it in log order, on one thread. Its effects are local and repeatable: after a restart, they are
//! replayed from the latest snapshot. A transaction that cannot be applied indicates corruption and stops the member.

pub(crate) mod changes;
pub mod committed;
pub mod ring;
pub mod subscribers;
mod usage;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use annals_db::{Incarnation, Options};
use annals_edn::{Code, Error};
use annals_transport::TraceParent;
use annals_wire::db::incarnation_to_wire;
use annals_wire::v1;
use bytes::Bytes;

use crate::engine::Engine;
use crate::machine::{
    Action, CommandResult, CommittedTx, Database, LogPosition, Machine, RetireRoots, RootHash, RootRef, State,
};
use crate::raft::{Replicated, trace_contexts};
use committed::{Committed, DatabaseSlot, Tip};
use ring::{Read, RingFrame};

/// How many times a member tries to open the root of a restored database before it stops.
const OPENING_ATTEMPTS: u32 = 60;
const OPENING_PAUSE: Duration = Duration::from_secs(1);

/// The state machine and all state derived from it. Shared between the Raft host and the indexer.
pub struct Replica<E: Engine> {
    engine: Arc<E>,
    committed: Arc<Committed<E>>,
    inner: Arc<Mutex<Inner>>,
}

/// The databases that an entry advances, with their new tips.
type Tips<E> = BTreeMap<Incarnation, (Arc<DatabaseSlot<E>>, Tip<<E as Engine>::Value>)>;

/// A database opened from a snapshot, with its slot and its new tip.
struct OpenedDatabase<E: Engine> {
    slot: Arc<DatabaseSlot<E>>,
    tip: Tip<E::Value>,
    /// The t that its root covers.
    covered_t: u64,
    stranded: bool,
}

#[derive(Default)]
struct Inner {
    machine: Machine,
    /// The root that this member reads each database from, which may not be the latest.
    adopted: BTreeMap<Incarnation, RootRef>,
    /// The roots of the two latest snapshots, because the newer one may not be durable yet.
    snapshots: [Vec<RootHash>; 2],
    /// The roots published since the collector last took them.
    published: Vec<RootHash>,
    actions: Vec<Action>,
}

impl Inner {
    fn remember_snapshot(&mut self, adopted: &BTreeMap<Incarnation, RootRef>) {
        self.snapshots.swap(0, 1);
        self.snapshots[0] = adopted.values().map(|root| root.hash).collect();
    }
}

impl<E: Engine> Clone for Replica<E> {
    fn clone(&self) -> Self {
        let (engine, committed, inner) = (self.engine.clone(), self.committed.clone(), self.inner.clone());
        Self { engine, committed, inner }
    }
}

impl<E: Engine> Replica<E> {
    /// Creates a replica that has applied nothing.
    #[must_use]
    pub fn new(engine: Arc<E>, committed: Arc<Committed<E>>) -> Self {
        Self { engine, committed, inner: Arc::default() }
    }

    /// The committed databases.
    #[must_use]
    pub fn committed(&self) -> &Arc<Committed<E>> {
        &self.committed
    }

    /// A copy of the replicated state. O(databases).
    #[must_use]
    pub fn state(&self) -> State {
        self.lock().machine.state().clone()
    }

    /// The root that this member reads `incarnation` from.
    #[must_use]
    pub fn adopted(&self, incarnation: Incarnation) -> Option<RootRef> {
        self.lock().adopted.get(&incarnation).copied()
    }

    /// Every root that this member needs: published, adopted, or required after a restart. O(databases).
    #[must_use]
    pub fn roots(&self) -> BTreeSet<RootHash> {
        let inner = self.lock();
        let published = inner.machine.state().databases.values().flat_map(|database| &database.roots);
        let read = published.chain(inner.adopted.values()).map(|root| root.hash);
        read.chain(inner.snapshots.iter().flatten().copied()).collect()
    }

    /// Takes the roots published since the last call, including those already retired.
    pub(crate) fn take_published(&self) -> Vec<RootHash> {
        std::mem::take(&mut self.lock().published)
    }

    /// Whether the root of a deleted database is retained because a snapshot may still reference it. O(databases).
    #[must_use]
    pub fn keeps_dropped(&self) -> bool {
        self.lock().adopted.keys().any(|incarnation| self.committed.get(*incarnation).is_none())
    }

    /// Releases the roots that only earlier snapshots reference. The snapshot on disk must cover all adopted roots.
    pub fn forget_snapshots(&self) {
        let mut inner = self.lock();
        let adopted = inner.adopted.clone();
        inner.remember_snapshot(&adopted);
        inner.remember_snapshot(&adopted);
    }

    /// The superseded roots of each database. O(databases).
    #[must_use]
    pub fn replaced_roots(&self) -> Vec<RetireRoots> {
        let inner = self.lock();
        let replaced =
            inner.machine.state().databases.iter().filter(|(_, database)| database.roots.len() > 1);
        let retire = |(incarnation, database): (&Incarnation, &Database)| {
            let hashes = database.roots[..database.roots.len() - 1].iter().map(|root| root.hash).collect();
            RetireRoots { incarnation: *incarnation, hashes }
        };
        replaced.map(retire).collect()
    }

    /// Switches `incarnation` to read from `root`. The slow part runs concurrently with the log, and transactions
    /// committed in the meantime are then reapplied under the lock.
    ///
    /// # Errors
    /// The root is unreadable or incomplete. Nothing has changed in that case.
    pub fn adopt(&self, incarnation: Incarnation, root: RootRef) -> Result<(), Error> {
        let Some(slot) = self.committed.get(incarnation) else { return Ok(()) };
        let (before, stranded) = (slot.tip(), slot.is_stranded());
        let (mut value, t, lineage) = if stranded {
            let value = self.engine.begin_at(incarnation, slot.options, &root, &slot.name)?;
            (value, root.covers_t, root.lineage)
        } else {
            (self.engine.rebase(&before.value, &root, &slot.name)?, before.t, before.lineage)
        };
        let mut inner = self.lock();
        if inner.adopted.get(&incarnation).is_some_and(|adopted| adopted.number >= root.number) {
            // A concurrent call already adopted it.
            return Ok(());
        }
        let mut tip = slot.tip();
        let missed = slot.ring().read(t, lineage, (tip.t, tip.lineage), usize::MAX);
        let Read::Frames(missed) = missed else {
            return Err(Error::new(
                Code::Internal,
                "the feed buffer is missing transactions that no root covers",
            ));
        };
        for frame in missed {
            value = self.engine.apply(&value, &frame.body)?;
        }
        tip.value = value;
        slot.begin_line(tip);
        slot.strand(false);
        slot.ring().cover(root.covers_t);
        if self.engine.has_excised(&before.value) {
            slot.ring().forget_covered();
        }
        inner.adopted.insert(incarnation, root);
        self.count_novelty(&inner);
        Ok(())
    }

    /// Each database with the size of its transactions that the adopted root does not cover, largest first. O(frames).
    #[must_use]
    pub fn novelty(&self) -> Vec<(Arc<DatabaseSlot<E>>, u64)> {
        let inner = self.lock();
        let mut all: Vec<_> =
            self.committed.all().into_iter().map(|slot| (self.uncovered(&inner, &slot), slot)).collect();
        all.sort_by_key(|(bytes, _)| std::cmp::Reverse(*bytes));
        all.into_iter().map(|(bytes, slot)| (slot, bytes)).collect()
    }

    /// The database that prevents purging the log, if the pinned part exceeds `bytes`.
    #[must_use]
    pub fn pinning(&self, bytes: u64) -> Option<Arc<DatabaseSlot<E>>> {
        let inner = self.lock();
        let (pinned, by) = inner.machine.pinned(&inner.adopted);
        if pinned as u64 <= bytes { None } else { self.committed.get(by?) }
    }

    fn uncovered(&self, inner: &Inner, slot: &DatabaseSlot<E>) -> u64 {
        slot.ring().uncovered_bytes(inner.adopted.get(&slot.incarnation).map_or(0, |root| root.covers_t))
    }

    fn count_novelty(&self, inner: &Inner) {
        let slots = self.committed.all();
        self.committed.set_novelty_bytes(slots.iter().map(|slot| self.uncovered(inner, slot)).sum());
        self.committed.usage().recount(&*self.engine, &slots);
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().expect("a replica that panicked stops the member")
    }

    fn perform(&self, inner: &mut Inner) -> Result<(), Error> {
        let mut tips: Tips<E> = BTreeMap::new();
        for action in std::mem::take(&mut inner.actions) {
            match action {
                Action::Committed(frame) => self.advance(inner, &mut tips, &frame)?,
                Action::Epoch(epoch) => self.committed.set_epoch(epoch),
                Action::RulesChanged => self.committed.set_rules(inner.machine.state().rules()),
                Action::Created(incarnation) => self.create(inner, incarnation)?,
                Action::Dropped(incarnation) => {
                    // Its root stays adopted, because the next snapshot may be of a state that still has the database.
                    tips.remove(&incarnation);
                    if let Some(slot) = self.committed.remove(incarnation) {
                        self.committed.take_novelty_bytes(self.uncovered(inner, &slot));
                        self.committed.usage().changed(self.engine.novelty_datoms(&slot.tip().value), 0);
                    }
                }
                Action::Published(incarnation, root) => {
                    inner.published.push(root.hash);
                    if let Some(slot) = self.committed.get(incarnation) {
                        slot.set_tip(Tip { root: Some(root), ..slot.tip() });
                        self.committed.moved([incarnation]);
                    }
                }
            }
        }
        let moved: Vec<Incarnation> = tips.keys().copied().collect();
        for (slot, tip) in tips.into_values() {
            slot.set_tip(tip);
        }
        self.committed.moved(moved);
        Ok(())
    }

    fn advance(&self, inner: &Inner, tips: &mut Tips<E>, frame: &CommittedTx) -> Result<(), Error> {
        let entry = match tips.entry(frame.incarnation) {
            std::collections::btree_map::Entry::Occupied(entry) => entry.into_mut(),
            std::collections::btree_map::Entry::Vacant(entry) => {
                let slot = self.committed.get(frame.incarnation);
                let slot = slot.ok_or_else(|| {
                    Error::new(Code::Internal, "committed transaction refers to an unknown database")
                })?;
                let tip = slot.tip();
                entry.insert((slot, tip))
            }
        };
        let (slot, tip) = (&entry.0, &mut entry.1);
        // After a restart, the log may repeat transactions that the adopted root covers. They only advance the lineage.
        let covered = inner.adopted.get(&frame.incarnation).is_some_and(|root| frame.t <= root.covers_t);
        if !covered {
            let datoms = self.engine.novelty_datoms(&tip.value);
            tip.value = match slot.take_expected(frame.lineage) {
                Some(value) => value,
                None if slot.is_stranded() => tip.value.clone(),
                None => self.engine.apply(&tip.value, &frame.body).map_err(|error| {
                    let message =
                        format!("cannot apply transaction {} of database '{}': ", frame.t, slot.name);
                    Error::new(error.code(), message + error.message())
                })?,
            };
            slot.ring().push(ring_frame(frame));
            self.committed.add_novelty_bytes(frame.body.len() as u64);
            self.committed.usage().changed(datoms, self.engine.novelty_datoms(&tip.value));
        }
        tip.t = frame.t;
        tip.lineage = frame.lineage;
        tip.instant = frame.instant;
        Ok(())
    }

    /// Creates the slot of a new database, either empty or from a root.
    fn create(&self, inner: &mut Inner, incarnation: Incarnation) -> Result<(), Error> {
        let Some(database) = inner.machine.state().databases.get(&incarnation).cloned() else {
            return Ok(());
        };
        let (name, options, root) = (database.name, database.options, database.roots.last().copied());
        let value = match &root {
            Some(root) => self.open_with_retries(incarnation, options, root)?,
            None => Some(self.engine.empty(incarnation, options)),
        };
        let stranded = value.is_none();
        let value = value.unwrap_or_else(|| self.engine.empty(incarnation, options));
        let tip =
            Tip { value, t: database.t, lineage: database.lineage, instant: database.last_instant, root };
        let slot = DatabaseSlot::new(incarnation, name, options, tip.clone());
        slot.strand(stranded);
        if let Some(root) = root.filter(|_| !stranded) {
            slot.reopen(tip, root.covers_t);
            inner.adopted.insert(incarnation, root);
        }
        self.committed.insert(Arc::new(slot));
        Ok(())
    }

    /// Retries, because this member may not be in the majority that stores the root. Returns `None` if the root no
    /// longer exists.
    fn open_with_retries(
        &self,
        incarnation: Incarnation,
        options: Options,
        root: &RootRef,
    ) -> Result<Option<E::Value>, Error> {
        for _ in 1..OPENING_ATTEMPTS {
            match self.open_if_there(incarnation, options, root) {
                Err(error) if matches!(error.code(), Code::SegmentUnavailable | Code::Storage) => {
                    tracing::warn!(%error, "cannot read a restored database yet; retrying");
                    std::thread::sleep(OPENING_PAUSE);
                }
                opened => return opened,
            }
        }
        self.open_if_there(incarnation, options, root)
    }

    /// Opens a database at a root, or returns `None` if no member has that root. A member that replays its log or was
    /// down for long encounters superseded roots, and continues from the latest root in the log.
    fn open_if_there(
        &self,
        incarnation: Incarnation,
        options: Options,
        root: &RootRef,
    ) -> Result<Option<E::Value>, Error> {
        match self.engine.open(incarnation, options, root) {
            Err(error) if is_gone(&error) => {
                tracing::info!(%error, "root no longer exists; the database will be read from a newer root");
                Ok(None)
            }
            opened => opened.map(Some),
        }
    }

    /// Opens each database of a snapshot at its root. A database that is already known keeps its slot.
    fn open_all(
        &self,
        state: &State,
        adopted: &BTreeMap<Incarnation, RootRef>,
    ) -> Result<Vec<OpenedDatabase<E>>, Error> {
        let open = |(incarnation, database): (&Incarnation, &Database)| {
            let options: Options = database.options;
            let value = match adopted.get(incarnation) {
                Some(root) => self.open_if_there(*incarnation, options, root)?,
                None => Some(self.engine.empty(*incarnation, options)),
            };
            let stranded = value.is_none();
            let value = value.unwrap_or_else(|| self.engine.empty(*incarnation, options));
            let (t, lineage, instant) = (database.t, database.lineage, database.last_instant);
            let tip = Tip { value, t, lineage, instant, root: database.root().copied() };
            let slot = self.committed.get(*incarnation).unwrap_or_else(|| {
                Arc::new(DatabaseSlot::new(*incarnation, database.name.clone(), options, tip.clone()))
            });
            let covered_t = adopted.get(incarnation).map_or(0, |root| root.covers_t);
            Ok(OpenedDatabase { slot, tip, covered_t, stranded })
        };
        state.databases.iter().map(open).collect()
    }
}

impl<E: Engine> Replicated for Replica<E> {
    fn apply(&mut self, position: LogPosition, command: &Bytes) -> Result<CommandResult, Error> {
        let mut inner = self.lock();
        let inner = &mut *inner;
        let result = inner.machine.apply(position, command.clone(), &mut inner.actions).map_err(|error| {
            unknown(format!("entry {} cannot be applied by this version: {error}", position.index))
        })?;
        if !inner.actions.is_empty() {
            self.perform(inner)?;
        }
        Ok(result)
    }

    fn skip(&mut self, position: LogPosition) {
        self.lock().machine.skip(position);
    }

    fn checkpoint(&mut self) -> Option<(LogPosition, Bytes)> {
        let mut inner = self.lock();
        let inner = &mut *inner;
        let checkpoint = inner.machine.checkpoint(&inner.adopted);
        if checkpoint.is_some() {
            let adopted = inner.adopted.clone();
            inner.remember_snapshot(&adopted);
        }
        inner.adopted.retain(|incarnation, _| inner.machine.remembers(*incarnation));
        checkpoint
    }

    fn install(&mut self, position: Option<LogPosition>, state: &Bytes) -> Result<(), Error> {
        let (state, adopted) = Machine::read_checkpoint(state.clone())
            .map_err(|error| unknown(format!("the snapshot cannot be read by this version: {error}")))?;
        // All fallible steps come first, so that the member keeps serving its old state on failure.
        let opened = self.open_all(&state, &adopted)?;
        let mut inner = self.lock();
        self.committed.set_rules(state.rules());
        // Set before any new t is visible, so that rejections from an older epoch are not released against it.
        self.committed.set_epoch(state.epoch);
        inner.remember_snapshot(&adopted);
        inner.adopted = adopted;
        for OpenedDatabase { slot, tip, covered_t, stranded } in &opened {
            slot.strand(*stranded);
            slot.reopen(tip.clone(), *covered_t);
            if *stranded {
                inner.adopted.remove(&slot.incarnation);
            }
        }
        self.committed.replace(opened.into_iter().map(|opened| opened.slot));
        inner.machine.install(position.unwrap_or_default(), state);
        self.count_novelty(&inner);
        Ok(())
    }
}

/// Whether every node that could have a segment has responded that it does not.
fn is_gone(error: &Error) -> bool {
    error.code() == Code::SegmentUnavailable && error.detail("segment").is_some()
}

/// The error for data with a valid checksum but an unknown format, which a newer version wrote.
fn unknown(message: String) -> Error {
    Error::new(Code::FormatUnsupported, message).hint("run the version that wrote it, or a newer one")
}

fn ring_frame(frame: &CommittedTx) -> RingFrame {
    let message = v1::Frame {
        incarnation: incarnation_to_wire(frame.incarnation),
        epoch: frame.epoch,
        t: frame.t,
        prev_lineage: Bytes::copy_from_slice(&frame.prev_lineage.0),
        lineage: Bytes::copy_from_slice(&frame.lineage.0),
        tx_body: frame.body.clone(),
        traceparent: trace_contexts::find(frame.lineage).map(TraceParent::encode).unwrap_or_default(),
    };
    let encoded = annals_wire::feed::encode_frame(&message);
    // Sharing the encoded frame's memory allows the log entry to be freed.
    let body = annals_wire::feed::body_of(&message, &encoded);
    debug_assert_eq!(body, frame.body);
    RingFrame { t: frame.t, prev_lineage: frame.prev_lineage, lineage: frame.lineage, encoded, body }
}
