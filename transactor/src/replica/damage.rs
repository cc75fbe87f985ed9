//! The databases whose latest root has a corrupt or missing segment, as far as this member knows.
//!
//! The mark is local, and has no effect on the state machine. It takes the novelty of a database out of the load and
//! the schedule of index jobs, and stops its writes if the segment is lost and the root cannot be replaced.
//! `indexing::repair` removes it, and so does a new root.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use annals_db::Incarnation;
use annals_edn::{Code, Error};
use annals_store::{damage_error, is_damage};
use tokio::sync::watch;
use tokio::time::Instant;

use super::committed::DatabaseSlot;
use super::{Inner, Replica};
use crate::engine::Engine;
use crate::machine::RootRef;

/// How long a member keeps the log from which a damaged root can be replaced. The leader may be unable to do that.
const REPLACEMENT_TIMEOUT: Duration = Duration::from_secs(20);

/// The mark of a damaged database.
#[derive(Clone)]
pub(crate) struct Damage {
    /// `DATA_LOSS`, unless a member that has not responded may have a copy.
    pub(crate) error: Error,
    pub(crate) since: Instant,
    /// This member reads the database from an earlier root and the log, so it can build a root to replace this one.
    pub(crate) is_replaceable: bool,
    /// When this member last copied the database's novelty to the end of the log.
    pub(crate) copied: Option<Instant>,
}

impl Damage {
    pub(crate) fn is_loss(&self) -> bool {
        self.error.code() == Code::DataLoss
    }

    /// Whether to build a new root now. A member that may have a copy gets half of the time for which the log is kept.
    pub(crate) fn is_due_for_replacement(&self) -> bool {
        self.is_replaceable && (self.is_loss() || self.since.elapsed() > REPLACEMENT_TIMEOUT / 2)
    }
}

impl<E: Engine> Replica<E> {
    /// The damaged databases.
    pub(crate) fn damaged(&self) -> Vec<Arc<DatabaseSlot<E>>> {
        let ids = self.lock().damaged.borrow().clone();
        ids.into_iter().filter_map(|id| self.committed.get(id)).collect()
    }

    /// Signals that a database was marked, that its mark has changed, or that it was removed.
    pub(crate) fn watch_damage(&self) -> watch::Receiver<BTreeSet<Incarnation>> {
        self.lock().damaged.subscribe()
    }

    /// Marks a database if reading its latest `root` has failed because of damage. Returns whether it has the mark.
    pub(crate) fn note_failure(&self, slot: &Arc<DatabaseSlot<E>>, root: &RootRef, error: &Error) -> bool {
        self.mark_damaged(&mut self.lock(), slot, root, error);
        slot.is_damaged()
    }

    /// Removes the mark of a database whose `root` is complete, if that is adopted and still the latest.
    pub(crate) fn note_complete(&self, slot: &DatabaseSlot<E>, root: &RootRef) {
        let inner = self.lock();
        if slot.root() == Some(*root) && inner.adopted.get(&slot.incarnation) == Some(root) {
            self.unmark(&inner, slot);
        }
    }

    pub(super) fn mark_damaged(
        &self,
        inner: &mut Inner<E>,
        slot: &Arc<DatabaseSlot<E>>,
        root: &RootRef,
        cause: &Error,
    ) {
        let exists = self.committed.get(slot.incarnation).is_some_and(|it| Arc::ptr_eq(&it, slot));
        if !is_damage(cause) || !exists || slot.root() != Some(*root) {
            return;
        }
        let error = damage_error(&slot.name, cause);
        let is_replaceable = !slot.is_stranded() && inner.adopted.get(&slot.incarnation) != Some(root);
        let new = Damage { error, since: Instant::now(), is_replaceable, copied: None };
        let mut damage = slot.lock_damage();
        match &mut *damage {
            // A loss remains one when a member stops responding.
            Some(known) if known.is_loss() && !new.is_loss() => return,
            Some(known) if known.error.message() == new.error.message() => return,
            Some(known) => known.error = new.error,
            None => *damage = Some(new),
        }
        drop(damage);
        self.ledger().set_damaged(slot.incarnation, true);
        if slot.is_stranded() {
            // It will be opened at this root or a later one.
            self.cover(inner, slot, root.covers_t);
        }
        inner.damaged.send_modify(|damaged| _ = damaged.insert(slot.incarnation));
        self.committed.moved([slot.incarnation]);
    }

    pub(super) fn unmark(&self, inner: &Inner<E>, slot: &DatabaseSlot<E>) {
        if slot.lock_damage().take().is_some() {
            self.ledger().set_damaged(slot.incarnation, false);
            inner.damaged.send_modify(|damaged| _ = damaged.remove(&slot.incarnation));
            self.committed.moved([slot.incarnation]);
        }
    }

    /// The root of each database for a snapshot: the adopted one, or the latest if it is damaged and may never be.
    pub(super) fn snapshot_roots<'a>(
        &self,
        adopted: &'a BTreeMap<Incarnation, RootRef>,
        damaged: &BTreeSet<Incarnation>,
    ) -> Cow<'a, BTreeMap<Incarnation, RootRef>> {
        let mut roots = Cow::Borrowed(adopted);
        let is_final =
            |damage: Damage| !damage.is_replaceable || damage.since.elapsed() > REPLACEMENT_TIMEOUT;
        for slot in damaged.iter().filter_map(|id| self.committed.get(*id)) {
            if let Some(root) = slot.root().filter(|_| slot.damage().is_some_and(is_final)) {
                roots.to_mut().insert(slot.incarnation, root);
            }
        }
        roots
    }

    /// The database of each root that is published or adopted. O(databases).
    pub(crate) fn root_owners(&self) -> Vec<(RootRef, Incarnation)> {
        let inner = self.lock();
        let databases = inner.machine.state().databases.iter();
        let published = databases.flat_map(|(id, database)| database.roots.iter().map(|root| (*root, *id)));
        published.chain(inner.adopted.iter().map(|(id, root)| (*root, *id))).collect()
    }
}
