//! The actors of the databases that have requests in flight, and their shares of the queue.
//!
//! An actor exists from the arrival of a request until it is idle. An idle database therefore retains no speculative
//! value and no queue, and work for all actors does not depend on the number of databases.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use annals_db::Incarnation;
use annals_edn::Error;
use annals_transactions::errors::queue_full;

use super::account::{Account, WriteLoad};
use super::actor::{Actor, Work};
use crate::engine::Engine;
use crate::replica::committed::{Committed, DatabaseSlot};

/// The actors of one writer.
pub(super) struct Actors<E: Engine> {
    registry: Mutex<Registry<E>>,
    /// The size of the requests that await evaluation in all actors.
    queued_bytes: AtomicUsize,
    sections: AtomicU64,
}

struct Registry<E: Engine> {
    /// Ordered, so that a simulation is repeatable.
    active: BTreeMap<Incarnation, Arc<Actor<E>>>,
    accounts: HashMap<Incarnation, Arc<Account>>,
}

impl<E: Engine> Actors<E> {
    pub(super) fn new() -> Self {
        let registry = Registry { active: BTreeMap::new(), accounts: HashMap::new() };
        Self {
            registry: Mutex::new(registry),
            queued_bytes: AtomicUsize::new(0),
            sections: AtomicU64::new(0),
        }
    }

    /// The next of the consecutive numbers that the sections of all actors get.
    pub(super) fn number_section(&self) -> u64 {
        self.sections.fetch_add(1, Ordering::Relaxed)
    }

    /// Calls `enter` with the actor of `slot`, if there is room for `size` bytes in a queue of `max_bytes`. Returns the
    /// actor if `enter` has queued a request.
    ///
    /// # Errors
    /// `OVERLOADED`; the error of `enter`.
    pub(super) fn admit(
        &self,
        committed: &Committed<E>,
        slot: Arc<DatabaseSlot<E>>,
        (size, max_bytes): (usize, usize),
        enter: impl FnOnce(&Actor<E>) -> Result<bool, Error>,
    ) -> Result<Option<Arc<Actor<E>>>, Error> {
        // Held until the request is in the actor, which cannot retire after that.
        let mut registry = self.lock();
        let known = registry.active.get(&slot.incarnation).cloned();
        let own = known.as_ref().map_or(0, |actor| actor.queued_bytes.load(Ordering::Relaxed));
        if !has_room(size, own, self.queued_bytes(), registry.active.len(), max_bytes) {
            return Err(queue_full());
        }
        let actor = known.unwrap_or_else(|| registry.activate(committed, slot));
        // Counted before it can be evaluated, so that the counters never underflow.
        self.add(&actor, size);
        let is_new = enter(&actor);
        if !matches!(is_new, Ok(true)) {
            self.subtract(&actor, size);
        }
        Ok(is_new?.then_some(actor))
    }

    /// Removes an actor whose evaluator state is idle, unless a request has arrived.
    pub(super) fn retire(&self, actor: &Arc<Actor<E>>) {
        let (mut registry, incarnation) = (self.lock(), actor.slot.incarnation);
        // A late notification can schedule an actor that has a successor.
        let is_current = registry.active.get(&incarnation).is_some_and(|known| Arc::ptr_eq(known, actor));
        if is_current && !actor.pending.is_awaited() {
            actor.slot.expect_nothing();
            registry.active.remove(&incarnation);
        }
    }

    pub(super) fn active(&self) -> Vec<Arc<Actor<E>>> {
        self.lock().active.values().cloned().collect()
    }

    pub(super) fn get(&self, incarnation: Incarnation) -> Option<Arc<Actor<E>>> {
        self.lock().active.get(&incarnation).cloned()
    }

    pub(super) fn load(&self, incarnation: Incarnation) -> WriteLoad {
        let account = self.lock().accounts.get(&incarnation).cloned();
        account.map(|account| account.load()).unwrap_or_default()
    }

    pub(super) fn queued_bytes(&self) -> usize {
        self.queued_bytes.load(Ordering::Relaxed)
    }

    /// Counts an admitted request as queued again.
    pub(super) fn count(&self, actor: &Actor<E>, mut work: Work) -> Work {
        self.add(actor, work.request.tx_data.len());
        work.counted = true;
        work
    }

    pub(super) fn uncount(&self, actor: &Actor<E>, work: &mut Work) {
        if std::mem::take(&mut work.counted) {
            self.subtract(actor, work.request.tx_data.len());
        }
    }

    fn add(&self, actor: &Actor<E>, bytes: usize) {
        self.queued_bytes.fetch_add(bytes, Ordering::Relaxed);
        actor.queued_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    fn subtract(&self, actor: &Actor<E>, bytes: usize) {
        self.queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
        actor.queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    fn lock(&self) -> MutexGuard<'_, Registry<E>> {
        self.registry.lock().expect("the actors lock is not poisoned")
    }
}

impl<E: Engine> Registry<E> {
    fn activate(&mut self, committed: &Committed<E>, slot: Arc<DatabaseSlot<E>>) -> Arc<Actor<E>> {
        // Most accounts then belong to deleted databases, so this is amortized O(1).
        if self.accounts.len() > 2 * committed.count() {
            self.accounts.retain(|incarnation, _| committed.get(*incarnation).is_some());
        }
        let incarnation = slot.incarnation;
        let actor = Arc::new(Actor::new(slot, Arc::clone(self.accounts.entry(incarnation).or_default())));
        self.active.insert(incarnation, Arc::clone(&actor));
        actor
    }
}

/// Whether a database with `own` of the `total` queued bytes may queue `size` more. Any database may fill the queue up
/// to `max`. As much again is reserved for those that have nothing queued or stay within an equal share.
fn has_room(size: usize, own: usize, total: usize, databases: usize, max: usize) -> bool {
    let is_within_share = own == 0 || own + size <= max / databases.max(1);
    total + size <= if is_within_share { 2 * max } else { max }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_rejects_only_the_databases_above_their_share() {
        assert!(has_room(10, 90, 90, 1, 100) && !has_room(11, 90, 90, 1, 100));
        assert!(has_room(50, 0, 100, 1000, 100));
        assert!(has_room(10, 40, 140, 2, 100) && !has_room(11, 40, 140, 2, 100));
        assert!(!has_room(1, 0, 200, 1000, 100));
    }
}
