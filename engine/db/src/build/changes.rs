//! The net effect of novelty on each fact: whether the fact is now current, and which validity intervals were closed.

use std::cmp::Ordering;

use rustc_hash::FxHashMap;

use super::fetches::EarlyFetches;
use super::lookups::asserted_at;
use super::writer::Writer;
use crate::Result;
use crate::database::Db;
use crate::datoms::datom::DatomRef;
use crate::datoms::id::{AttrId, EntityId, Partition, T};
use crate::datoms::order::Index;
use crate::datoms::value::Value;
use crate::novelty::Event;
use crate::segment::{Base, Leaf};

/// The new state of one fact in a tree.
#[derive(Clone, Debug)]
pub(crate) struct FactChange {
    /// entity
    pub(crate) e: u64,
    /// attribute
    pub(crate) a: AttrId,
    /// value
    pub(crate) v: Value,
    /// the assertion t; `None` if the fact is no longer current
    pub(crate) live: Option<u64>,
    /// the retraction t, in history trees
    pub(crate) ended: u64,
    /// the fact was live in the old trees
    pub(crate) known: bool,
}

impl FactChange {
    /// Row `row` of a leaf.
    pub(crate) fn row(leaf: &Leaf, row: usize) -> FactChange {
        FactChange {
            e: leaf.e(row).0,
            a: leaf.a(row),
            v: leaf.value(row),
            live: Some(leaf.t(row).0),
            ended: leaf.ended(row).map_or(0, |t| t.0),
            known: false,
        }
    }

    /// The fact as a datom, for comparison with rows.
    pub(crate) fn fact(&self) -> DatomRef<'_> {
        let t = T(self.live.unwrap_or(0));
        DatomRef { e: EntityId(self.e), a: self.a, v: self.v.as_ref(), t, added: true }
    }

    /// Tree order: by fact, then newest first.
    pub(crate) fn cmp(&self, other: &FactChange, index: Index) -> Ordering {
        index.cmp(&self.fact(), &other.fact())
    }
}

/// The net effect of novelty.
#[derive(Default)]
pub(crate) struct TreeChanges {
    /// facts that became or ceased to be current, one entry each
    pub(crate) current: Vec<FactChange>,
    /// closed intervals whose history is kept
    pub(crate) ended: Vec<FactChange>,
    /// retracted facts that are live in the trees and whose history is not kept, with their assertion t; a newer level
    /// cannot record their retraction
    pub(crate) forgotten: Vec<FactChange>,
    /// the end of the last interval whose history is not kept
    pub(crate) exact_from: T,
    /// the number of `current` that replace or end an excised row, per attribute
    pub(crate) excised: FxHashMap<AttrId, u64>,
}

/// An event and its t, after a copy of its entity, which decides most comparisons without a cache miss.
type KeyedEvent<'a> = (u64, &'a Event, T);

/// Whether an entity was created after `old`, which then has no facts about it. This cannot be inferred from explicit
/// ids, or from the ids of schema elements and transactions.
fn is_new(e: EntityId, old: &Base) -> bool {
    let is_counted = !matches!(e.partition(), Partition::EXPLICIT | Partition::DB | Partition::TX);
    is_counted && e.counter() >= old.root.next_counter
}

impl TreeChanges {
    /// Computes the net effect of the novelty of `db`.
    ///
    /// A writer asserts only facts that do not hold, so one whose first event is an assertion is not in the trees. The
    /// exceptions are excised facts, and novelty that `is_replayed` from a log, which may have lost retractions.
    pub(super) fn of(
        db: &Db,
        is_replayed: bool,
        writer: &mut Writer<'_>,
        early: &mut EarlyFetches,
    ) -> Result<TreeChanges> {
        let pace = writer.pace.clone();
        let mut events: Vec<KeyedEvent<'_>> = Vec::with_capacity(db.novelty_datoms() as usize);
        events.extend(pace.each(db.novel_events()).map(|(event, t)| (event.e, event, t)));
        // Oldest first within a fact, a retraction before an assertion of the same transaction.
        pace.sort(&mut events, |(x_e, x, x_t), (y_e, y, y_t)| {
            let within = || x.cmp_eav(y, Index::Eavt).then(x_t.cmp(y_t)).then(x.added().cmp(&y.added()));
            x_e.cmp(y_e).then_with(within)
        });
        let facts = || pace.each(events.chunk_by(|(_, x, _), (_, y, _)| x.same_fact(y)));
        let (mut sought, mut found) = (Vec::<&Event>::new(), Vec::new());
        if let Some(base) = db.base() {
            let may_be_indexed = |first: &&Event| {
                let is_named = || db.excisions().iter().any(|excision| excision.names(&first.datom(0)));
                !is_new(EntityId(first.e), base) && (!first.added() || is_replayed || is_named())
            };
            sought.extend(facts().map(|fact| fact[0].1).filter(may_be_indexed));
            found = asserted_at(base, &sought, writer, early)?;
        }
        let mut found = sought.into_iter().zip(found).peekable();
        let mut changes = TreeChanges { current: Vec::with_capacity(events.len()), ..TreeChanges::default() };
        for fact in facts() {
            let before = found.next_if(|(first, _)| std::ptr::eq(*first, fact[0].1));
            changes.settle(db, before.and_then(|(_, t)| t), fact);
        }
        Ok(changes)
    }

    fn settle(&mut self, db: &Db, before: Option<u64>, events: &[KeyedEvent<'_>]) {
        let (_, first, _) = events[0];
        let (e, a, mut live) = (first.e, AttrId(first.a()), before);
        let is_excised = |t| {
            let assertion = DatomRef { e: EntityId(e), a, v: first.v(), t: T(t), added: true };
            db.excisions().iter().any(|excision| excision.takes(&assertion))
        };
        for &(_, event, t) in events {
            if event.added() {
                // A writer whose root no longer has an excised fact asserts it again without retracting it.
                live = live.filter(|&added| !is_excised(added)).or(Some(t.0));
                continue;
            }
            let Some(added) = live.take() else { continue };
            let interval = FactChange { e, a, v: event.value(), live: Some(added), ended: t.0, known: false };
            if db.keeps(a, t) {
                self.ended.push(interval);
                continue;
            }
            self.exact_from = self.exact_from.max(t);
            if before == Some(added) {
                self.forgotten.push(interval);
            }
        }
        if live != before {
            if before.is_some_and(is_excised) {
                *self.excised.entry(a).or_default() += 1;
            }
            self.current.push(FactChange { e, a, v: first.value(), live, ended: 0, known: before.is_some() });
        }
    }
}
