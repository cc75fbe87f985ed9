//! One member's replica: the state machine, and the database values and feed buffers that its actions update.
//!
//! The Raft host calls it in log order, on one thread. Its effects are local and repeatable: after a restart, they are
//! replayed from the latest snapshot. A transaction that cannot be applied indicates corruption and stops the member.

pub(crate) mod changes;
pub mod committed;
mod copies;
mod damage;
pub(crate) mod ledger;
mod load;
mod open;
pub mod ring;
pub mod subscribers;
mod usage;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

use annals_db::{Incarnation, Lineage};
use annals_edn::{Code, Error};
use annals_transport::TraceParent;
use annals_wire::db::incarnation_to_wire;
use annals_wire::v1;
use bytes::Bytes;
use tokio::sync::watch;

use crate::engine::Engine;
use crate::machine::{
    Action, Command, CommandResult, CommittedTx, Database, History, LogPosition, Machine, NO_ROOT,
    RetireRoots, RootHash, RootRef, Rules, State,
};
use crate::raft::{Replicated, trace_contexts};
use committed::{Committed, DatabaseSlot, Tip};
use ledger::{Class, Ledger};
use open::OpenedDatabase;
use ring::{Read, RingFrame};
use usage::CoveredFrames;

/// The state machine and all state derived from it. Shared between the Raft host and the indexer.
pub struct Replica<E: Engine> {
    engine: Arc<E>,
    committed: Arc<Committed<E>>,
    inner: Arc<Mutex<Inner<E>>>,
}

/// The databases that an entry advances, with their new tips.
type Tips<E> = BTreeMap<Incarnation, (Arc<DatabaseSlot<E>>, Tip<<E as Engine>::Value>)>;

struct Inner<E: Engine> {
    machine: Machine,
    /// The root that this member reads each database from, which may not be the latest.
    adopted: BTreeMap<Incarnation, RootRef>,
    /// The roots of the two latest snapshots, because the newer one may not be durable yet.
    snapshots: [Vec<RootHash>; 2],
    /// The roots published since the collector last took them, including the first roots of restored databases.
    published: Vec<RootHash>,
    /// The databases whose latest root is not adopted.
    unadopted: BTreeSet<Incarnation>,
    /// The databases whose root was opened without a check that this member's store has all of it.
    unchecked: BTreeSet<Incarnation>,
    /// The databases whose slot has a damage mark.
    damaged: watch::Sender<BTreeSet<Incarnation>>,
    /// The transactions so far of each incomplete run of copies that a stranded database needs.
    refills: BTreeMap<Incarnation, Vec<RingFrame>>,
    /// The deleted databases that still have an adopted root.
    dropped: BTreeSet<Incarnation>,
    /// The novelty of the databases that were deleted since the last checkpoint.
    dropped_bytes: u64,
    /// The databases that were deleted before a root without their excised data was adopted, and have no sweep yet.
    unswept_deletions: usize,
    /// Whether no root can be adopted yet, because the member is replaying its log at startup.
    is_starting: bool,
    covered: CoveredFrames<E>,
    actions: Vec<Action>,
}

impl<E: Engine> Inner<E> {
    fn new() -> Self {
        Self {
            machine: Machine::default(),
            adopted: BTreeMap::new(),
            snapshots: Default::default(),
            published: Vec::new(),
            unadopted: BTreeSet::new(),
            unchecked: BTreeSet::new(),
            damaged: watch::Sender::default(),
            refills: BTreeMap::new(),
            dropped: BTreeSet::new(),
            dropped_bytes: 0,
            unswept_deletions: 0,
            is_starting: true,
            covered: CoveredFrames::default(),
            actions: Vec::new(),
        }
    }

    /// Updates whether `slot` has a root to adopt.
    fn note_root(&mut self, slot: &DatabaseSlot<E>) {
        let adopted = self.adopted.get(&slot.incarnation).map(|root| root.number);
        match slot.root().map(|root| root.number) > adopted {
            true => self.unadopted.insert(slot.incarnation),
            false => self.unadopted.remove(&slot.incarnation),
        };
    }

    fn remember_snapshot(&mut self) {
        self.snapshots.swap(0, 1);
        self.snapshots[0] = self.adopted.values().map(|root| root.hash).collect();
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
        Self { engine, committed, inner: Arc::new(Mutex::new(Inner::new())) }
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

    /// What this member has applied, for comparisons with the others.
    pub(crate) fn history(&self) -> Arc<History> {
        Arc::clone(self.lock().machine.history())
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
        let roots: Vec<_> = read.chain(inner.snapshots.iter().flatten().copied()).collect();
        // Commits wait for the lock, so the roots are sorted without it.
        drop(inner);
        roots.into_iter().collect()
    }

    /// Takes the roots published since the last call, including those already retired.
    pub(crate) fn take_published(&self) -> Vec<RootHash> {
        std::mem::take(&mut self.lock().published)
    }

    /// The databases of a class whose latest root is not adopted.
    pub(crate) fn unadopted(&self, class: Class) -> Vec<Arc<DatabaseSlot<E>>> {
        let mut inner = self.lock();
        inner.is_starting = false;
        let mut ids = Vec::from_iter(inner.unadopted.iter().copied());
        drop(inner);
        ids.retain(|id| self.ledger().class(*id) == class);
        ids.into_iter().filter_map(|id| self.committed.get(id)).collect()
    }

    /// Whether the latest root of any database is not adopted.
    pub(crate) fn has_unadopted(&self) -> bool {
        !self.lock().unadopted.is_empty()
    }

    /// Whether any database is unreadable until this member has fetched segments that may still exist.
    pub(crate) fn has_stranded(&self) -> bool {
        let waits = |slot: Arc<DatabaseSlot<E>>| slot.damage().map_or(slot.is_stranded(), |it| !it.is_loss());
        let inner = self.lock();
        let damaged = inner.damaged.borrow();
        inner.unadopted.union(&damaged).any(|id| self.committed.get(*id).is_some_and(waits))
    }

    /// Takes the databases whose adopted root may be incomplete in this member's store.
    pub(crate) fn take_unchecked(&self) -> BTreeSet<Incarnation> {
        std::mem::take(&mut self.lock().unchecked)
    }

    /// Records that the adopted roots of these databases may be incomplete in this member's store.
    pub(crate) fn mark_unchecked(&self, databases: impl IntoIterator<Item = Incarnation>) {
        self.lock().unchecked.extend(databases);
    }

    /// Whether the root of a deleted database is retained because a snapshot may still reference it.
    #[must_use]
    pub fn keeps_dropped(&self) -> bool {
        !self.lock().dropped.is_empty()
    }

    /// Whether deletions have freed enough of the log to justify a snapshot.
    pub(crate) fn has_dropped_log(&self) -> bool {
        self.lock().dropped_bytes > self.committed.usage().budget.log_bytes
    }

    /// Whether the log may have excised data of a database. The value of a stranded one does not show that.
    pub(crate) fn may_have_excised(&self, slot: &DatabaseSlot<E>) -> bool {
        slot.is_stranded() || self.engine.has_excised(&slot.tip().value)
    }

    /// How many such databases were deleted, and need a sweep.
    pub(crate) fn unswept_deletions(&self) -> usize {
        self.lock().unswept_deletions
    }

    /// Records that a sweep has begun for `count` of them.
    pub(crate) fn note_sweep(&self, count: usize) {
        self.lock().unswept_deletions -= count;
    }

    /// Releases the roots that only earlier snapshots reference. The snapshot on disk must cover all adopted roots.
    pub fn forget_snapshots(&self) {
        let mut inner = self.lock();
        inner.remember_snapshot();
        inner.remember_snapshot();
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
        let (opened, t, lineage) = if stranded {
            let opened = self.engine.begin_at(incarnation, slot.options, &root, &slot.name);
            (opened, root.covers_t, root.lineage)
        } else {
            let rebased = self.engine.rebase(&before.value, &root, &slot.name);
            let warm = rebased.inspect(|value| self.engine.carry_over(&before.value, value));
            // That takes a while, so most of what was committed meanwhile is applied without the lock.
            let tip = slot.tip();
            let caught_up =
                warm.and_then(|value| self.catch_up(&slot, value, (before.t, before.lineage), &tip));
            (caught_up, tip.t, tip.lineage)
        };
        let mut inner = self.lock();
        let is_adopted = inner.adopted.get(&incarnation).is_some_and(|adopted| adopted.number >= root.number);
        if is_adopted || self.committed.get(incarnation).is_none_or(|current| !Arc::ptr_eq(&current, &slot)) {
            // A concurrent call already adopted it or a newer root, or the database was deleted. No error matters then.
            return Ok(());
        }
        let mut tip = slot.tip();
        tip.value = self.catch_up(&slot, opened?, (t, lineage), &tip)?;
        slot.begin_line(tip);
        slot.strand(false);
        self.cover(&mut inner, &slot, root.covers_t);
        if stranded || self.engine.has_excised(&before.value) {
            slot.ring().forget_covered();
        }
        inner.adopted.insert(incarnation, root);
        inner.note_root(&slot);
        inner.unchecked.extend(stranded.then_some(incarnation));
        // The database may now be readable, or in the class of another scheduler.
        self.committed.moved([incarnation]);
        Ok(())
    }

    /// Advances `value` from its position to that of `tip`.
    fn catch_up(
        &self,
        slot: &DatabaseSlot<E>,
        value: E::Value,
        (t, lineage): (u64, Lineage),
        tip: &Tip<E::Value>,
    ) -> Result<E::Value, Error> {
        let missed = slot.ring().read(t, lineage, (tip.t, tip.lineage), usize::MAX);
        let Read::Frames(missed) = missed else {
            return Err(Error::new(
                Code::Internal,
                "the feed buffer is missing transactions that no root covers",
            ));
        };
        missed.iter().try_fold(value, |value, frame| self.engine.apply(&value, &frame.body))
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
        let oldest = self.ledger().oldest(bytes)?;
        self.committed.get(oldest)
    }

    fn uncovered(&self, inner: &Inner<E>, slot: &DatabaseSlot<E>) -> u64 {
        slot.ring().uncovered_bytes(inner.adopted.get(&slot.incarnation).map_or(0, |root| root.covers_t))
    }

    /// Releases the transactions up to `t`, which the value of `slot` no longer holds as novelty.
    fn cover(&self, inner: &mut Inner<E>, slot: &Arc<DatabaseSlot<E>>, t: u64) {
        let (tip, mut ring) = (slot.tip(), slot.ring());
        let (covered, left) = (ring.bytes_to_cover(t), ring.uncovered_bytes(t));
        ring.cover(t);
        drop(ring);
        let datoms = self.engine.novelty_datoms(&tip.value);
        self.ledger().reduce(slot.incarnation, tip.t.saturating_sub(t), left, datoms);
        inner.covered.add(slot, t, covered, self.committed.usage().budget.feed_bytes);
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.committed.usage().ledger()
    }

    fn lock(&self) -> MutexGuard<'_, Inner<E>> {
        self.inner.lock().expect("a replica that panicked stops the member")
    }

    fn perform(&self, inner: &mut Inner<E>) -> Result<(), Error> {
        let mut tips: Tips<E> = BTreeMap::new();
        for action in std::mem::take(&mut inner.actions) {
            match action {
                Action::Committed(frame) => self.advance(inner, &mut tips, &frame)?,
                Action::Epoch(epoch) => self.committed.set_epoch(epoch),
                Action::RulesChanged => self.set_rules(inner.machine.state().rules()),
                Action::Created(incarnation) => self.create(inner, incarnation)?,
                Action::Dropped(incarnation) => {
                    // Its root stays adopted, because the next snapshot may be of a state that still has the database.
                    tips.remove(&incarnation);
                    if let Some(slot) = self.committed.remove(incarnation) {
                        inner.unswept_deletions += usize::from(self.may_have_excised(&slot));
                        self.unmark(inner, &slot);
                    }
                    inner.refills.remove(&incarnation);
                    inner.dropped_bytes += self.ledger().remove(incarnation);
                    inner.unadopted.remove(&incarnation);
                    inner.dropped.extend(inner.adopted.contains_key(&incarnation).then_some(incarnation));
                }
                Action::Published(incarnation, root) => self.publish(inner, incarnation, root)?,
            }
        }
        let moved: Vec<Incarnation> = tips.keys().copied().collect();
        for (slot, tip) in tips.into_values() {
            slot.set_tip(tip);
        }
        self.committed.moved(moved);
        Ok(())
    }

    fn publish(&self, inner: &mut Inner<E>, incarnation: Incarnation, root: RootRef) -> Result<(), Error> {
        inner.published.push(root.hash);
        let Some(slot) = self.committed.get(incarnation) else { return Ok(()) };
        if root.covers_t > slot.t() {
            self.jump(inner, &slot, root)?;
        }
        slot.set_tip(Tip { root: Some(root), ..slot.tip() });
        inner.note_root(&slot);
        self.unmark(inner, &slot);
        let is_overloaded = || self.committed.novelty_load() > self.committed.usage().budget.max_load();
        if inner.is_starting && inner.unadopted.contains(&incarnation) && is_overloaded() {
            // The log may hold more than fits into memory. The database is opened at its latest root afterwards.
            slot.strand(true);
            slot.begin_line(Tip { value: self.engine.empty(incarnation, slot.options), ..slot.tip() });
            self.cover(inner, &slot, root.covers_t);
        }
        self.committed.moved([incarnation]);
        Ok(())
    }

    fn set_rules(&self, rules: &Arc<Rules>) {
        self.committed.set_rules(rules);
    }

    fn advance(&self, inner: &Inner<E>, tips: &mut Tips<E>, frame: &CommittedTx) -> Result<(), Error> {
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
            self.ledger().add(
                frame.incarnation,
                frame.body.len() as u64,
                self.engine.novelty_datoms(&tip.value),
            );
        }
        tip.t = frame.t;
        tip.lineage = frame.lineage;
        tip.instant = frame.instant;
        Ok(())
    }

    /// Creates the slot of a new database, either empty or from a root.
    fn create(&self, inner: &mut Inner<E>, incarnation: Incarnation) -> Result<(), Error> {
        let Some(database) = inner.machine.state().databases.get(&incarnation).cloned() else {
            return Ok(());
        };
        let (name, options, root) = (database.name, database.options, database.roots.last().copied());
        let value = match &root {
            Some(root) => self.open_with_retries(incarnation, options, root)?,
            None => Some(self.engine.empty(incarnation, options)),
        };
        inner.published.extend(root.map(|root| root.hash));
        let stranded = value.is_none();
        let value = value.unwrap_or_else(|| self.engine.empty(incarnation, options));
        let tip =
            Tip { value, t: database.t, lineage: database.lineage, instant: database.last_instant, root };
        let slot = DatabaseSlot::new(incarnation, name, options, tip.clone());
        slot.strand(stranded);
        if let Some(root) = root.filter(|_| !stranded) {
            slot.reopen(tip, root.covers_t);
            inner.adopted.insert(incarnation, root);
            inner.unchecked.insert(incarnation);
        }
        inner.dropped.remove(&incarnation);
        inner.note_root(&slot);
        self.committed.insert(Arc::new(slot));
        Ok(())
    }
}

impl<E: Engine> Replicated for Replica<E> {
    fn apply(&mut self, position: LogPosition, command: &Bytes) -> Result<CommandResult, Error> {
        let mut inner = self.lock();
        let inner = &mut *inner;
        self.ledger().begin_entry(command.len() as u64);
        let result = inner.machine.apply(position, command.clone(), &mut inner.actions).map_err(|error| {
            unknown(format!("entry {} cannot be applied by this version: {error}", position.index))
        })?;
        if !inner.actions.is_empty() {
            self.perform(inner)?;
        } else if Command::is_copy(command) {
            self.take_copy(inner, command);
        }
        Ok(result)
    }

    fn skip(&mut self, position: LogPosition) {
        self.lock().machine.skip(position);
    }

    fn checkpoint(&mut self) -> Option<(LogPosition, Bytes)> {
        let mut inner = self.lock();
        let inner = &mut *inner;
        if inner.unswept_deletions > 0 {
            // After a restart, only the replay of a deletion shows that it needs a sweep.
            return None;
        }
        let roots = self.snapshot_roots(&inner.adopted, &inner.damaged.borrow());
        let checkpoint = inner.machine.checkpoint(&roots);
        inner.dropped_bytes = 0;
        if checkpoint.is_some() {
            inner.remember_snapshot();
        }
        for forgotten in inner.dropped.extract_if(.., |incarnation| !inner.machine.remembers(*incarnation)) {
            inner.adopted.remove(&forgotten);
        }
        checkpoint
    }

    fn install(&mut self, position: Option<LogPosition>, state: &Bytes) -> Result<(), Error> {
        let (state, adopted, timeline) = Machine::read_snapshot(state.clone())
            .map_err(|error| unknown(format!("the snapshot cannot be read by this version: {error}")))?;
        // All fallible steps come first, so that the member keeps serving its old state on failure.
        let opened = self.open_all(&state, &adopted)?;
        let mut inner = self.lock();
        self.set_rules(state.rules());
        // Set before any new t is visible, so that rejections from an older epoch are not released against it.
        self.committed.set_epoch(state.epoch);
        inner.adopted = adopted;
        inner.adopted.retain(|_, root| root.hash != NO_ROOT);
        inner.remember_snapshot();
        inner.unadopted.clear();
        inner.dropped.clear();
        inner.refills.clear();
        self.committed.all().iter().for_each(|slot| self.unmark(&inner, slot));
        inner.covered = CoveredFrames::default();
        self.ledger().clear();
        for OpenedDatabase { slot, tip, covered_t, stranded, .. } in &opened {
            slot.strand(*stranded);
            slot.reopen(tip.clone(), *covered_t);
            if *stranded {
                inner.adopted.remove(&slot.incarnation);
            }
            inner.note_root(slot);
            inner.unchecked.insert(slot.incarnation);
        }
        self.committed.replace(opened.iter().map(|opened| opened.slot.clone()));
        for OpenedDatabase { slot, failure, .. } in &opened {
            failure.iter().for_each(|(root, error)| self.mark_damaged(&mut inner, slot, root, error));
        }
        inner.machine.install_with(position.unwrap_or_default(), state, timeline);
        Ok(())
    }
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
