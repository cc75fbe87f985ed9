//! Where one subscriber stands in each database, and what it is told next. No network and no clock.
//!
//! A cursor is always at what the subscriber has once it has read all that was sent: behind the last frame, or behind
//! the root that it was told to read. So nothing has to come back for the feed to go on. A cursor that cannot go on yet
//! rests, and is looked at again when its database changes.
//!
//! What one heartbeat says is committed has been sent before the next: a subscriber that lacks it then lacks it for
//! good.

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

/// Frames sent as one message.
const BATCH_BYTES: usize = 1 << 20;

/// A point of one database's lineage.
type DatabasePosition = (u64, Lineage);

/// The cursors of one subscriber.
pub(super) struct Cursors<E: Engine> {
    committed: Arc<Committed<E>>,
    wanted: SubscribedNames,
    limits: v1::TransactionLimits,
    cursors: BTreeMap<Incarnation, Cursor<E>>,
    /// What the subscriber came with, until it is taken up.
    brought: BTreeMap<Incarnation, DatabasePosition>,
    /// This member has all that was committed when the subscriber came, so that whoever is ahead is of another history.
    confirmed: bool,
    /// To be looked at, and how far each is to come before others get their turn again.
    stirred: BTreeMap<Incarnation, Option<u64>>,
    /// The last one looked at: turns go round.
    turn: Incarnation,
    /// Changed since the last heartbeat.
    untold: BTreeSet<Incarnation>,
}

struct Cursor<E: Engine> {
    slot: Arc<DatabaseSlot<E>>,
    at: DatabasePosition,
}

enum SubscribedNames {
    All,
    Names(BTreeSet<String>),
}

impl<E: Engine> Cursors<E> {
    /// Of a subscriber that starts so; `limits` are told with the catalog.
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
            limits,
            cursors: BTreeMap::new(),
            brought: start.positions.iter().filter_map(position_of).collect(),
            confirmed: false,
            stirred: BTreeMap::new(),
            turn: Incarnation(0),
            untold: BTreeSet::new(),
        }
    }

    /// Whether the subscriber has a database that is not here: deleted, or not created yet as far as this member knows.
    pub(super) fn knows_more(&self) -> bool {
        self.brought.keys().any(|id| self.committed.get(*id).is_none())
    }

    /// From now on this member has all that was committed when the subscriber came.
    pub(super) fn confirm(&mut self) {
        self.confirmed = true;
    }

    /// Notes what has to be looked at.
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

    /// The first message: every database there is.
    pub(super) fn snapshot(&mut self) -> FeedItem {
        let slots: Vec<_> =
            self.committed.all().into_iter().filter(|slot| self.wanted.includes(&slot.name)).collect();
        let databases = slots.into_iter().map(|slot| self.take_up(slot)).collect();
        self.catalog(true, databases, Vec::new())
    }

    /// The next message; `None` when everything that was stirred has been told.
    pub(super) fn next(&mut self) -> Option<FeedItem> {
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

    /// Reads on in one database. Commits that come meanwhile stir it again, so that it stops at its goal.
    fn advance(&mut self, id: Incarnation, goal: Option<u64>) -> Option<FeedItem> {
        let cursor = self.cursors.get_mut(&id)?;
        let tip = cursor.slot.tip();
        let goal = goal.unwrap_or(tip.t);
        if cursor.at.0 >= goal && cursor.at.0 < tip.t {
            return None;
        }
        self.stirred.insert(id, Some(goal));
        let read = cursor.slot.ring().read(cursor.at.0, cursor.at.1, (tip.t, tip.lineage), BATCH_BYTES);
        match read {
            Read::Frames(frames) => {
                let last = frames.last()?;
                cursor.at = (last.t, last.lineage);
                Some(FeedItem::Frames(frames.into_iter().map(|frame| frame.encoded).collect()))
            }
            Read::Behind => {
                // Without a newer root the one that covers what the ring has let go is about to be read from the log.
                let root = tip.root.filter(|root| root.covers_t > cursor.at.0)?;
                cursor.at = (root.covers_t, root.lineage);
                Some(message(Message::Behind(behind(id, &root))))
            }
            Read::Ahead if !self.confirmed => None,
            Read::Ahead | Read::Diverged => {
                tracing::warn!(
                    database = cursor.slot.name,
                    t = cursor.at.0,
                    "subscriber has a divergent history and will reload the database"
                );
                Some(self.forget(id))
            }
        }
    }

    /// A database that the subscriber follows from now on: from where it is, or from the root that it is told of here.
    fn take_up(&mut self, slot: Arc<DatabaseSlot<E>>) -> v1::DatabaseInfo {
        let (id, info) = (slot.incarnation, slot.info());
        let at = self.brought.remove(&id).unwrap_or_else(|| {
            let root = slot.tip().root.filter(|root| root.hash[..] == info.root_hash[..]);
            root.map_or_else(DatabasePosition::default, |root| (root.covers_t, root.lineage))
        });
        self.cursors.insert(id, Cursor { slot, at });
        info
    }

    /// Lets the subscriber forget a database. One that is still there is looked at again, and taken up as a new one.
    fn forget(&mut self, id: Incarnation) -> FeedItem {
        self.cursors.remove(&id);
        self.catalog(false, Vec::new(), vec![incarnation_to_wire(id)])
    }

    fn catalog(&self, snapshot: bool, databases: Vec<v1::DatabaseInfo>, dropped: Vec<Bytes>) -> FeedItem {
        let limits = Some(self.limits);
        message(Message::Catalog(v1::CatalogUpdate { snapshot, databases, dropped, limits }))
    }

    /// Goes on where the subscriber says that it is.
    pub(super) fn resume(&mut self, position: &v1::FeedPosition) {
        if let Some((id, at)) = position_of(position)
            && let Some(cursor) = self.cursors.get_mut(&id)
        {
            cursor.at = at;
            self.stirred.insert(id, None);
        }
    }

    /// Where the databases stand that have changed since the last time, and their newest roots.
    pub(super) fn news(&mut self) -> (Vec<v1::FeedPosition>, Vec<v1::FeedBehind>) {
        let (mut committed, mut roots) = (Vec::new(), Vec::new());
        for id in std::mem::take(&mut self.untold) {
            let Some(cursor) = self.cursors.get(&id) else { continue };
            let tip = cursor.slot.tip();
            let lineage = Bytes::copy_from_slice(&tip.lineage.0);
            committed.push(v1::FeedPosition { incarnation: incarnation_to_wire(id), t: tip.t, lineage });
            match tip.root {
                // Of use once the subscriber has what it covers.
                Some(root) if root.covers_t > cursor.at.0 => drop(self.untold.insert(id)),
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
