//! The committed databases of this process: the catalog, and the latest value and feed buffer of each database.
//!
//! Only the replica writes them, after each applied entry. The intake, the feed and the services read them, and never
//! block the replica for longer than a pointer copy. A database keeps the same slot for its whole life, whichever root
//! it is read from, so a reference to a slot stays current.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};

use annals_db::{Incarnation, Options};
use annals_edn::{Code, Error};
use annals_transactions::catalog::options_to_wire;
use annals_wire::db::incarnation_to_wire;
use annals_wire::v1;
use bytes::Bytes;
use tokio::sync::watch;

use super::changes::{ChangeReader, Changes};
use super::damage::Damage;
use super::ring::Ring;
use super::usage::MemoryUsage;
use crate::config::MemoryBudget;
use crate::engine::Engine;
use crate::machine::{Lineage, RootRef, Rules};

/// The latest committed state of a database.
#[derive(Clone)]
pub struct Tip<V> {
    /// The newest committed value.
    pub value: V,
    /// Its basis.
    pub t: u64,
    /// The lineage up to `t`.
    pub lineage: Lineage,
    /// `:db/txInstant` of `t`, milliseconds.
    pub instant: i64,
    /// The newest published root.
    pub root: Option<RootRef>,
}

/// One database of this process.
pub struct DatabaseSlot<E: Engine> {
    /// Its identity.
    pub incarnation: Incarnation,
    /// Its name.
    pub name: String,
    /// Fixed at creation.
    pub options: Options,
    tip: RwLock<Tip<E::Value>>,
    ring: Mutex<Ring>,
    /// Values that the writer expects to become committed, by lineage. The replica takes them instead of applying the
    /// same body a second time.
    expected: Mutex<VecDeque<Expected<E::Value>>>,
    /// Incremented whenever the adopted root changes. Values of an older line retain the memory that adoption released.
    line: AtomicU64,
    /// The root that this member read from is gone or damaged. The value is invalid until a root is adopted.
    stranded: AtomicBool,
    /// The t of the latest bulk load. It is set before the tip has that t.
    jumped_to: AtomicU64,
    damage: Mutex<Option<Damage>>,
    reached: watch::Sender<u64>,
}

struct Expected<V> {
    line: u64,
    lineage: Lineage,
    value: V,
}

impl<E: Engine> DatabaseSlot<E> {
    pub(crate) fn new(incarnation: Incarnation, name: String, options: Options, tip: Tip<E::Value>) -> Self {
        let reached = watch::channel(tip.t).0;
        let (ring, expected, line) = (Mutex::default(), Mutex::default(), AtomicU64::new(0));
        let (tip, stranded, damage) = (RwLock::new(tip), AtomicBool::new(false), Mutex::default());
        let jumped_to = AtomicU64::new(0);
        Self { incarnation, name, options, tip, ring, expected, line, stranded, jumped_to, damage, reached }
    }

    /// Checks that the value of [`DatabaseSlot::tip`] is usable.
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE` while only the t, lineage and root of the tip are valid; `DATA_LOSS` while its index has
    /// lost a segment.
    pub fn readable(&self) -> Result<(), Error> {
        let is_fatal = |damage: &Damage| self.is_stranded() || (damage.is_loss() && !damage.is_replaceable);
        if let Some(damage) = self.damage().filter(is_fatal) {
            return Err(damage.error);
        }
        if !self.is_stranded() {
            return Ok(());
        }
        let message = format!("the index of database '{}' is not available on this member yet", self.name);
        Err(Error::new(Code::SegmentUnavailable, message).with("database", &self.name))
    }

    pub(crate) fn damage(&self) -> Option<Damage> {
        self.lock_damage().clone()
    }

    pub(crate) fn is_damaged(&self) -> bool {
        self.lock_damage().is_some()
    }

    pub(crate) fn lock_damage(&self) -> MutexGuard<'_, Option<Damage>> {
        self.damage.lock().expect("the damage lock is not poisoned")
    }

    /// Names this database in the error of a read of its value, if that has failed because of damage.
    pub(crate) fn explain(&self, error: Error) -> Error {
        annals_store::damage_error(&self.name, &error)
    }

    pub(crate) fn is_stranded(&self) -> bool {
        self.stranded.load(Ordering::Acquire)
    }

    pub(crate) fn strand(&self, stranded: bool) {
        self.stranded.store(stranded, Ordering::Release);
    }

    /// Announces that a bulk load takes the numbers up to `t`.
    pub(crate) fn begin_jump(&self, t: u64) {
        self.jumped_to.store(t, Ordering::SeqCst);
    }

    /// Whether a bulk load has taken the numbers after the committed `t`, which speculative transactions may also have.
    pub(crate) fn has_jumped_since(&self, t: u64) -> bool {
        self.jumped_to.load(Ordering::SeqCst) > t
    }

    /// The newest committed state. O(1).
    pub fn tip(&self) -> Tip<E::Value> {
        self.read_tip().clone()
    }

    /// The newest committed t.
    pub fn t(&self) -> u64 {
        self.read_tip().t
    }

    /// The newest committed t, and the lineage up to it.
    pub(crate) fn position(&self) -> (u64, Lineage) {
        let tip = self.read_tip();
        (tip.t, tip.lineage)
    }

    /// Watches the latest committed t.
    pub fn reached(&self) -> watch::Receiver<u64> {
        self.reached.subscribe()
    }

    /// The newest published root.
    pub(crate) fn root(&self) -> Option<RootRef> {
        self.read_tip().root
    }

    /// Describes the database at its latest committed state.
    pub(crate) fn info(&self) -> v1::DatabaseInfo {
        let tip = self.tip();
        v1::DatabaseInfo {
            name: self.name.clone(),
            incarnation: incarnation_to_wire(self.incarnation),
            options: Some(options_to_wire(self.options)),
            t: tip.t,
            lineage: Bytes::copy_from_slice(&tip.lineage.0),
            root_hash: tip.root.map_or_else(Bytes::new, |root| Bytes::copy_from_slice(&root.hash)),
            root_t: tip.root.map_or(0, |root| root.covers_t),
        }
    }

    /// Locks the feed buffer. Hold the lock only to copy a few pointers.
    pub(crate) fn ring(&self) -> MutexGuard<'_, Ring> {
        self.ring.lock().expect("the ring lock is not poisoned")
    }

    pub(crate) fn set_tip(&self, tip: Tip<E::Value>) {
        let t = tip.t;
        *self.tip.write().expect("the tip lock is not poisoned") = tip;
        // A waiter checks the value after it has subscribed, so without one there is nobody to notify.
        self.reached
            .send_if_modified(|known| std::mem::replace(known, t) != t && self.reached.receiver_count() > 0);
    }

    /// Resets the slot to the `tip` of a snapshot, whose adopted root covers everything up to `covered_t`.
    pub(crate) fn reopen(&self, tip: Tip<E::Value>, covered_t: u64) {
        let mut ring = Ring::default();
        ring.cover(covered_t);
        *self.ring() = ring;
        self.begin_line(tip);
    }

    /// The current line, to which new values must belong.
    pub(crate) fn line(&self) -> u64 {
        self.line.load(Ordering::Acquire)
    }

    /// Replaces the latest value with an equal one on another root, and starts a new line.
    pub(crate) fn begin_line(&self, tip: Tip<E::Value>) {
        self.set_tip(tip);
        self.line.fetch_add(1, Ordering::AcqRel);
    }

    pub(crate) fn expect(&self, line: u64, lineage: Lineage, value: E::Value) {
        self.lock_expected().push_back(Expected { line, lineage, value });
    }

    pub(crate) fn expect_nothing(&self) {
        self.lock_expected().clear();
    }

    /// Takes the value expected at `lineage` if it belongs to the current line, and drops older expected values.
    pub(crate) fn take_expected(&self, lineage: Lineage) -> Option<E::Value> {
        let mut expected = self.lock_expected();
        let found = expected.iter().position(|expected| expected.lineage == lineage)?;
        let taken = expected.drain(..=found).next_back()?;
        (taken.line == self.line()).then_some(taken.value)
    }

    fn read_tip(&self) -> RwLockReadGuard<'_, Tip<E::Value>> {
        self.tip.read().expect("the tip lock is not poisoned")
    }

    fn lock_expected(&self) -> MutexGuard<'_, VecDeque<Expected<E::Value>>> {
        self.expected.lock().expect("the expected values lock is not poisoned")
    }
}

/// All databases of this process.
pub struct Committed<E: Engine> {
    catalog: RwLock<Catalog<E>>,
    epoch: AtomicU64,
    rules: watch::Sender<Arc<Rules>>,
    /// Notifications of transactions, roots, and created and deleted databases.
    changes: Changes,
    usage: MemoryUsage,
}

struct Catalog<E: Engine> {
    slots: HashMap<Incarnation, Arc<DatabaseSlot<E>>>,
    names: HashMap<String, Arc<DatabaseSlot<E>>>,
}

impl<E: Engine> Default for Catalog<E> {
    fn default() -> Self {
        Self { slots: HashMap::new(), names: HashMap::new() }
    }
}

impl<E: Engine> Catalog<E> {
    fn insert(&mut self, slot: Arc<DatabaseSlot<E>>) {
        self.names.insert(slot.name.clone(), Arc::clone(&slot));
        self.slots.insert(slot.incarnation, slot);
    }
}

impl<E: Engine> Default for Committed<E> {
    fn default() -> Self {
        Self::within(MemoryBudget::default())
    }
}

impl<E: Engine> Committed<E> {
    /// An empty catalog, whose databases will share `budget`.
    pub(crate) fn within(budget: MemoryBudget) -> Self {
        Self {
            catalog: RwLock::default(),
            epoch: AtomicU64::new(0),
            rules: watch::Sender::default(),
            changes: Changes::default(),
            usage: MemoryUsage::new(budget),
        }
    }

    pub(crate) fn usage(&self) -> &MemoryUsage {
        &self.usage
    }

    /// The amount of novelty that the thresholds for indexing and backpressure apply to, in bytes.
    pub(crate) fn novelty_load(&self) -> u64 {
        self.usage.ledger().highest_load()
    }

    /// The database of that incarnation.
    pub fn get(&self, incarnation: Incarnation) -> Option<Arc<DatabaseSlot<E>>> {
        self.read().slots.get(&incarnation).cloned()
    }

    /// The database of that name.
    pub fn named(&self, name: &str) -> Option<Arc<DatabaseSlot<E>>> {
        self.read().names.get(name).cloned()
    }

    /// All databases, by incarnation.
    pub fn all(&self) -> Vec<Arc<DatabaseSlot<E>>> {
        let mut all: Vec<_> = self.read().slots.values().cloned().collect();
        all.sort_by_cached_key(|slot| slot.incarnation);
        all
    }

    /// The newest epoch applied here.
    pub fn epoch(&self) -> u64 {
        self.epoch.load(Ordering::Acquire)
    }

    /// The access rules and the cluster version, as applied here.
    pub fn rules(&self) -> Arc<Rules> {
        Arc::clone(&self.rules.borrow())
    }

    /// Watches [`Committed::rules`].
    pub(crate) fn watch_rules(&self) -> watch::Receiver<Arc<Rules>> {
        self.rules.subscribe()
    }

    pub(crate) fn set_rules(&self, rules: &Arc<Rules>) {
        self.rules.send_if_modified(|known| {
            std::mem::replace(known, Arc::clone(rules)).revision() != rules.revision()
        });
    }

    /// Subscribes to changes of all databases.
    pub(crate) fn follow(&self) -> ChangeReader {
        self.changes.follow()
    }

    /// Bytes of committed bodies that no adopted root covers.
    pub fn novelty_bytes(&self) -> u64 {
        self.usage.ledger().bytes()
    }

    pub(crate) fn set_epoch(&self, epoch: u64) {
        self.epoch.store(epoch, Ordering::Release);
    }

    pub(crate) fn insert(&self, slot: Arc<DatabaseSlot<E>>) {
        let incarnation = slot.incarnation;
        self.write().insert(slot);
        self.changes.note([incarnation]);
    }

    /// How many databases there are.
    pub(crate) fn count(&self) -> usize {
        self.read().slots.len()
    }

    pub(crate) fn remove(&self, incarnation: Incarnation) -> Option<Arc<DatabaseSlot<E>>> {
        let mut catalog = self.write();
        let slot = catalog.slots.remove(&incarnation);
        if let Some(slot) = &slot {
            catalog.names.remove(&slot.name);
        }
        drop(catalog);
        self.changes.note([incarnation]);
        slot
    }

    /// Atomically replaces the catalog with `slots`.
    pub(crate) fn replace(&self, slots: impl IntoIterator<Item = Arc<DatabaseSlot<E>>>) {
        let mut catalog = Catalog::default();
        slots.into_iter().for_each(|slot| catalog.insert(slot));
        *self.write() = catalog;
        self.changes.note_all();
    }

    /// Notifies readers, after the tips of these databases have been set.
    pub(crate) fn moved(&self, databases: impl IntoIterator<Item = Incarnation>) {
        self.changes.note(databases);
    }

    fn read(&self) -> RwLockReadGuard<'_, Catalog<E>> {
        self.catalog.read().expect("the catalog lock is not poisoned")
    }

    fn write(&self) -> RwLockWriteGuard<'_, Catalog<E>> {
        self.catalog.write().expect("the catalog lock is not poisoned")
    }
}
