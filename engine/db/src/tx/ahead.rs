//! Overlaps the point reads of a stage, once one of them has missed the cache (docs/design/writing.md#cache-misses).
//!
//! A stage still takes its items in order, so its results and errors do not depend on the cache. Until the first miss,
//! nothing here reads or allocates.

use std::cell::RefCell;

use rustc_hash::FxHashMap;

use crate::Result;
use crate::database::Db;
use crate::datoms::compact_sort::CompactSort;
use crate::datoms::id::{AttrId, EntityId};
use crate::datoms::value::Value;
use crate::segment::attempt::{attempt_has_missed, fetches_started, is_attempting, overlapped};

/// A unique attribute and a value.
pub(super) type UniqueKey = (AttrId, Value);

/// Notices that a read of this thread has missed the cache.
#[derive(Clone, Copy)]
pub(super) struct MissWatch(usize);

/// Finds the entities that have unique values. After a miss, a stage can look up all of its keys at once.
pub(super) struct Holders<'a> {
    db: &'a Db,
    watch: MissWatch,
    /// `None` until the first miss
    known: Option<FxHashMap<UniqueKey, Option<EntityId>>>,
}

impl MissWatch {
    pub(super) fn start() -> MissWatch {
        MissWatch(fetches_started())
    }

    /// Whether to read ahead in `db`. Never in a recorded value, whose read set would then depend on the cache.
    #[inline]
    pub(super) fn has_missed(self, db: &Db) -> bool {
        (fetches_started() != self.0 || attempt_has_missed()) && !db.is_recorded()
    }
}

/// Calls `apply` with each item in order, until it fails. After a miss, `hint` is attempted for the later items, and their
/// segments are held until their turn. It must read what `apply` will, and have no other effect.
#[inline]
pub(super) fn each<X>(
    db: &Db,
    items: impl IntoIterator<Item = X>,
    hint: impl Fn(&X),
    mut apply: impl FnMut(X) -> Result<()>,
) -> Result<()> {
    let (mut items, watch) = (items.into_iter(), MissWatch::start());
    while let Some(item) = items.next() {
        let applied = apply(item);
        // An attempt that has missed will be repeated, but can still start the fetches of the other items.
        if watch.has_missed(db) && (applied.is_ok() || attempt_has_missed()) {
            let rest = RefCell::new(Vec::from_iter(items.map(Some)));
            let count = rest.borrow().len();
            let hint = |at: usize| rest.borrow()[at].iter().for_each(&hint);
            let take = |at: usize| rest.borrow_mut()[at].take();
            return each_hinted(count, &hint, &mut |at| take(at).map_or(Ok(()), &mut apply)).and(applied);
        }
        applied?;
    }
    Ok(())
}

/// [`each`] for a check without effects, which is its own hint.
pub(super) fn check_each<X: Copy>(
    db: &Db,
    items: impl IntoIterator<Item = X>,
    check: impl Fn(X) -> Result<()>,
) -> Result<()> {
    each(db, items, |item| drop(check(*item)), &check)
}

#[cold]
fn each_hinted(count: usize, hint: &dyn Fn(usize), apply: &mut dyn FnMut(usize) -> Result<()>) -> Result<()> {
    let read = |at: &usize| {
        // A hint that has to wait would only read everything twice.
        if is_attempting() {
            hint(*at);
        }
        Ok(*at)
    };
    overlapped(0..count, read).try_for_each(|at| apply(at?))
}

/// Calls `look_up` with the positions of `keys` in index order, so that each leaf is fetched once even if the cache cannot
/// hold them all. Returns the positions with their entities, up to the first error.
pub(super) fn in_index_order(
    keys: &[UniqueKey],
    look_up: &dyn Fn(usize) -> Result<Option<EntityId>>,
) -> Vec<(usize, Option<EntityId>)> {
    let mut order = Vec::from_iter(0..keys.len());
    order.compact().sort_by(|&x, &y| keys[x].0.cmp(&keys[y].0).then_with(|| keys[x].1.cmp_index(&keys[y].1)));
    overlapped(order, |&at| Ok((at, look_up(at)?))).map_while(|found| found.ok()).collect()
}

impl<'a> Holders<'a> {
    pub(super) fn new(db: &'a Db) -> Holders<'a> {
        Holders { db, watch: MissWatch::start(), known: None }
    }

    /// As [`Db::lookup`]. The first miss calls `on_miss`, which should call [`Holders::look_up_all`].
    pub(super) fn get(
        &mut self,
        a: AttrId,
        v: &Value,
        on_miss: impl FnOnce(&mut Self),
    ) -> Result<Option<EntityId>> {
        if let Some(holder) = self.known.as_ref().and_then(|known| known.get(&(a, v.clone()))) {
            return Ok(*holder);
        }
        let holder = self.db.lookup(a, &v.as_ref());
        if self.known.is_none() && self.watch.has_missed(self.db) && (holder.is_ok() || attempt_has_missed())
        {
            on_miss(self);
        }
        holder
    }

    /// Looks up `keys` together, and remembers the results. Returns them as [`in_index_order`] does.
    pub(super) fn look_up_all(&mut self, keys: &[UniqueKey]) -> Vec<(usize, Option<EntityId>)> {
        let found = in_index_order(keys, &|at| self.db.lookup(keys[at].0, &keys[at].1.as_ref()));
        let known = self.known.get_or_insert_default();
        known.extend(found.iter().map(|(at, holder)| (keys[*at].clone(), *holder)));
        found
    }
}
