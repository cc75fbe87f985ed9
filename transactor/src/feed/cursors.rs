//! Tracks a subscriber's position in each database and chooses its next message, without I/O or a clock.
//!
//! A cursor is the position that the subscriber will have after reading everything sent so far: the last frame, or the
//! root that it was directed to. The feed therefore needs no acknowledgments to continue. A cursor that cannot advance
//! is examined again when its database changes.
//!
//! Everything that one heartbeat reports as committed is sent before the next heartbeat. A subscriber that is still
//! missing it then will not receive it later.
//!
//! An on-demand subscriber has a position only in the databases that it has loaded. The others appear in the catalog
//! and in heartbeats, but get no frames.

use annals_wire::db::{incarnation_from_wire, incarnation_to_wire};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use annals_db::Incarnation;
use annals_wire::feed::FeedItem;
use annals_wire::v1;
use annals_wire::v1::subscribe_response::Message;
use bytes::Bytes;

use crate::engine::Engine;
use crate::machine::{Lineage, RootRef};
use crate::replica::changes::Changed;
use crate::replica::committed::{Committed, DatabaseSlot};
use crate::replica::ring::Read;

/// The maximum size of the frames in one message.
const BATCH_BYTES: usize = 1 << 20;

/// A point of one database's lineage.
type DatabasePosition = (u64, Lineage);

/// The cursors of one subscriber.
pub(super) struct Cursors<E: Engine> {
    committed: Arc<Committed<E>>,
    wanted: SubscribedNames,
    is_on_demand: bool,
    limits: v1::TransactionLimits,
    cursors: BTreeMap<Incarnation, Cursor<E>>,
    /// The subscriber's initial positions that have no cursor yet.
    brought: BTreeMap<Incarnation, DatabasePosition>,
    /// This member has everything that was committed when the subscription started, so a subscriber that is ahead has
    /// diverged.
    confirmed: bool,
    /// The databases to examine, each with the t to reach before it leaves the rotation.
    stirred: BTreeMap<Incarnation, Option<u64>>,
    /// The database examined last, for round-robin order.
    turn: Incarnation,
    /// Changed since the last heartbeat.
    untold: BTreeSet<Incarnation>,
    /// The item that did not fit into the previous message.
    deferred: Option<FeedItem>,
}

struct Cursor<E: Engine> {
    slot: Arc<DatabaseSlot<E>>,
    /// `None` while the subscriber has not loaded the database.
    at: Option<DatabasePosition>,
}

enum SubscribedNames {
    All,
    Names(BTreeSet<String>),
}

impl<E: Engine> Cursors<E> {
    /// Creates the cursors for a subscription. `limits` are sent with the catalog.
    pub(super) fn new(
        committed: Arc<Committed<E>>,
        limits: v1::TransactionLimits,
        start: &v1::SubscribeStart,
    ) -> Self {
        let wanted = if start.all {
            SubscribedNames::All
        } else {
            SubscribedNames::Names(start.names.iter().cloned().collect())
        };
        Self {
            committed,
            wanted,
            is_on_demand: start.on_demand,
            limits,
            cursors: BTreeMap::new(),
            brought: start.positions.iter().filter_map(position_of).collect(),
            confirmed: false,
            stirred: BTreeMap::new(),
            turn: Incarnation(0),
            untold: BTreeSet::new(),
            deferred: None,
        }
    }

    /// Whether the subscriber has a database that is not here: deleted, or not created yet as far as this member knows.
    pub(super) fn knows_more(&self) -> bool {
        self.brought.keys().any(|id| self.committed.get(*id).is_none())
    }

    /// Records that this member has everything that was committed when the subscription started.
    pub(super) fn confirm(&mut self) {
        self.confirmed = true;
    }

    /// Marks databases to be examined.
    pub(super) fn stir(&mut self, changed: Changed) {
        let ids = match changed {
            Changed::These(ids) => ids,
            Changed::Any => {
                let here = self.committed.all().into_iter().map(|slot| slot.incarnation);
                here.chain(self.cursors.keys().copied()).collect()
            }
        };
        self.untold.extend(&ids);
        self.stirred.extend(ids.into_iter().map(|id| (id, None)));
    }

    /// Returns the first message, which lists all subscribed databases, and marks those that get frames.
    pub(super) fn snapshot(&mut self) -> FeedItem {
        let slots: Vec<_> =
            self.committed.all().into_iter().filter(|slot| self.wanted.includes(&slot.name)).collect();
        let databases = slots.into_iter().map(|slot| self.take_up(slot)).collect();
        let loaded = self.cursors.iter().filter(|(_, cursor)| cursor.at.is_some()).map(|(id, _)| *id);
        self.stir(Changed::These(loaded.collect()));
        self.catalog(true, databases, Vec::new())
    }

    /// Returns the next message, or `None` when all marked databases are up to date. Databases share a batch of frames.
    pub(super) fn next(&mut self) -> Option<FeedItem> {
        let size = |frames: &[Bytes]| frames.iter().map(Bytes::len).sum::<usize>();
        let first = self.deferred.take().or_else(|| self.next_of_one())?;
        let FeedItem::Frames(mut batch) = first else { return Some(first) };
        let mut bytes = size(&batch);
        loop {
            match self.next_of_one() {
                Some(FeedItem::Frames(frames)) if bytes + size(&frames) <= BATCH_BYTES => {
                    bytes += size(&frames);
                    batch.extend(frames);
                }
                other => {
                    self.deferred = other;
                    return Some(FeedItem::Frames(batch));
                }
            }
        }
    }

    /// The next item of the next marked database that has one.
    fn next_of_one(&mut self) -> Option<FeedItem> {
        loop {
            let after = self.stirred.range((Excluded(self.turn), Unbounded)).next();
            let (id, goal) =
                after.or_else(|| self.stirred.first_key_value()).map(|(id, goal)| (*id, *goal))?;
            self.turn = id;
            match self.look(id, goal) {
                Some(item) => return Some(item),
                None => self.stirred.remove(&id),
            };
        }
    }

    fn look(&mut self, id: Incarnation, goal: Option<u64>) -> Option<FeedItem> {
        match (self.committed.get(id), self.cursors.contains_key(&id)) {
            (Some(_), true) => self.advance(id, goal),
            (Some(slot), false) if self.wanted.includes(&slot.name) => {
                let info = self.take_up(slot);
                Some(self.catalog(false, vec![info], Vec::new()))
            }
            (None, true) => Some(self.forget(id)),
            (_, false) => None,
        }
    }

    /// Advances in one database, up to `goal`. Later commits mark the database again.
    fn advance(&mut self, id: Incarnation, goal: Option<u64>) -> Option<FeedItem> {
        let cursor = self.cursors.get_mut(&id)?;
        let (t, lineage) = cursor.at?;
        let tip = cursor.slot.tip();
        let goal = goal.unwrap_or(tip.t);
        if t >= goal && t < tip.t {
            return None;
        }
        self.stirred.insert(id, Some(goal));
        let read = cursor.slot.ring().read(t, lineage, (tip.t, tip.lineage), BATCH_BYTES);
        match read {
            Read::Frames(frames) => {
                let last = frames.last()?;
                cursor.at = Some((last.t, last.lineage));
                Some(FeedItem::Frames(frames.into_iter().map(|frame| frame.encoded).collect()))
            }
            Read::Behind => {
                // If there is no newer root, the one that covers the evicted frames is about to be read from the log.
                let root = tip.root.filter(|root| root.covers_t > t)?;
                cursor.at = Some((root.covers_t, root.lineage));
                Some(message(Message::Behind(behind(id, &root))))
            }
            Read::Ahead if !self.confirmed => None,
            Read::Ahead | Read::Diverged => {
                tracing::warn!(
                    database = cursor.slot.name,
                    t,
                    "subscriber has a divergent history and will reload the database"
                );
                Some(self.forget(id))
            }
        }
    }

    /// Creates a cursor at the subscriber's position. Without one, a subscriber that loads everything starts at the
    /// root in the returned description.
    fn take_up(&mut self, slot: Arc<DatabaseSlot<E>>) -> v1::DatabaseInfo {
        let (id, info) = (slot.incarnation, slot.info());
        let at_root = || {
            let root = slot.tip().root.filter(|root| root.hash[..] == info.root_hash[..]);
            root.map_or_else(DatabasePosition::default, |root| (root.covers_t, root.lineage))
        };
        let at = self.brought.remove(&id).or_else(|| (!self.is_on_demand).then(at_root));
        self.cursors.insert(id, Cursor { slot, at });
        info
    }

    /// Directs the subscriber to drop a database. If it still exists, it is then announced as a new one.
    fn forget(&mut self, id: Incarnation) -> FeedItem {
        self.cursors.remove(&id);
        self.catalog(false, Vec::new(), vec![incarnation_to_wire(id)])
    }

    fn catalog(&self, snapshot: bool, databases: Vec<v1::DatabaseInfo>, dropped: Vec<Bytes>) -> FeedItem {
        let (limits, on_demand) = (Some(self.limits), self.is_on_demand);
        message(Message::Catalog(v1::CatalogUpdate { snapshot, databases, dropped, limits, on_demand }))
    }

    /// Moves a cursor to the position that the subscriber reports.
    pub(super) fn resume(&mut self, position: &v1::FeedPosition) {
        if let Some((id, at)) = position_of(position)
            && let Some(cursor) = self.cursors.get_mut(&id)
        {
            cursor.at = Some(at);
            self.stirred.insert(id, None);
        }
    }

    /// Stops the frames of a database that an on-demand subscriber has unloaded.
    pub(super) fn unload(&mut self, id: Incarnation) {
        if let Some(cursor) = self.cursors.get_mut(&id).filter(|_| self.is_on_demand) {
            cursor.at = None;
        }
    }

    /// Whether the subscriber has not been sent the deletion of a marked database yet.
    pub(super) fn has_unsent_deletion(&self) -> bool {
        self.stirred.keys().any(|id| self.cursors.contains_key(id) && self.committed.get(*id).is_none())
    }

    /// Returns the positions and latest roots of the databases that changed since the last call.
    pub(super) fn news(&mut self) -> (Vec<v1::FeedPosition>, Vec<v1::FeedBehind>) {
        let (mut committed, mut roots) = (Vec::new(), Vec::new());
        for id in std::mem::take(&mut self.untold) {
            let Some(cursor) = self.cursors.get(&id) else { continue };
            let tip = cursor.slot.tip();
            let lineage = Bytes::copy_from_slice(&tip.lineage.0);
            committed.push(v1::FeedPosition { incarnation: incarnation_to_wire(id), t: tip.t, lineage });
            match tip.root {
                // Deferred until the subscriber has the transactions that the root covers.
                Some(root) if cursor.at.is_some_and(|(t, _)| root.covers_t > t) => {
                    self.untold.insert(id);
                }
                Some(root) => roots.push(behind(id, &root)),
                None => {}
            }
        }
        (committed, roots)
    }
}

impl SubscribedNames {
    fn includes(&self, name: &str) -> bool {
        match self {
            SubscribedNames::All => true,
            SubscribedNames::Names(names) => names.contains(name),
        }
    }
}

pub(super) fn message(what: Message) -> FeedItem {
    FeedItem::Message(v1::SubscribeResponse { message: Some(what) })
}

fn behind(id: Incarnation, root: &RootRef) -> v1::FeedBehind {
    v1::FeedBehind {
        incarnation: incarnation_to_wire(id),
        root_hash: Bytes::copy_from_slice(&root.hash),
        root_t: root.covers_t,
        lineage: Bytes::copy_from_slice(&root.lineage.0),
        root_number: root.number,
    }
}

pub(super) fn position_of(position: &v1::FeedPosition) -> Option<(Incarnation, DatabasePosition)> {
    let incarnation = incarnation_from_wire(&position.incarnation)?;
    let lineage = Lineage(position.lineage.as_ref().try_into().ok()?);
    Some((incarnation, (position.t, lineage)))
}

#[cfg(test)]
mod tests;
