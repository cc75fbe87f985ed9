//! Finds a call whose result would be different after the forms that precede it.
//!
//! Recorded reads depend on the query plan, and may include more than was needed. They therefore only select the calls that
//! run again, and the results of those runs decide.

use annals_edn::Error;
use rustc_hash::FxHashMap;

use super::branch::{Branch, FUEL_FACTOR};
use super::{Calls, Evaluated, LoggedCall, conflict};
use crate::Result;
use crate::database::changes_everything;
use crate::datoms::compact_sort::CompactSort;
use crate::datoms::datom::Datom;
use crate::datoms::id::{AttrId, EntityId};
use crate::reads::{Read, Region, value_hash};
use crate::tx::paths::{Order, Place};

/// A datom of the transaction, and the first form that causes it.
struct Change<'a> {
    datom: &'a Datom,
    place: Place,
    order: Order,
}

/// Finds the changes that reads include.
struct ChangeIndex<'a> {
    /// for each entity that was read with its attribute, the first form that changes it
    entities: FxHashMap<(Option<AttrId>, u64), Order>,
    /// the same for the hashes of values
    values: FxHashMap<(AttrId, u64), Order>,
    /// the changes of the attributes of which regions were read, by attribute and value
    sorted: Vec<Change<'a>>,
}

pub(super) fn check(calls: &Calls, tx: &Evaluated<'_>) -> Result<()> {
    if calls.logged.is_empty() {
        return Ok(());
    }
    let index = ChangeIndex::new(calls, tx);
    let may_be_stale = |call: &&LoggedCall| {
        let order = tx.order(call.place);
        let is_changed = |read: &Read| index.has_change_before(read, order);
        // A query does not read an attribute that does not exist yet.
        tx.creates_attributes
            || call.reads_tempid
            || tx.has_numbered_tempid(call)
            || calls.reads[call.reads.clone()].iter().any(is_changed)
    };
    let suspects = Vec::from_iter(calls.logged.iter().filter(may_be_stale));
    if suspects.is_empty() {
        return Ok(());
    }
    let mut changes = Vec::from_iter(data(tx).filter_map(|datom| Change::of(tx, datom)));
    changes.compact().sort_by_key(|change| change.order);
    let (mut branch, mut applied) = (Branch::new(tx), 0);
    let fuel = tx.caller.fuel.times(FUEL_FACTOR);
    for call in suspects {
        let order = tx.order(call.place);
        let earlier = changes.partition_point(|change| change.order < order);
        branch = branch.after(changes[applied..earlier].iter().map(|change| change.datom))?;
        applied = earlier;
        if branch.changes_result(call, &fuel)? {
            return Err(explain(tx, call, &changes[..earlier])?);
        }
    }
    Ok(())
}

/// The datoms that a later call could have seen. Definitions and excisions take effect with the next transaction.
fn data<'a>(tx: &Evaluated<'a>) -> impl Iterator<Item = &'a Datom> {
    tx.body.datoms.iter().filter(|datom| !changes_everything(datom))
}

/// Bisects `changes`, which together affect `call`, for one that does.
fn explain(tx: &Evaluated<'_>, call: &LoggedCall, changes: &[Change<'_>]) -> Result<Error> {
    let (mut low, mut high) = (0, changes.len());
    while low < high {
        let middle = low.midpoint(high);
        let branch = Branch::new(tx).after(changes[..middle].iter().map(|change| change.datom))?;
        if branch.changes_result(call, &tx.caller.fuel.times(FUEL_FACTOR))? {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    Ok(match changes[..high].last() {
        Some(change) => conflict::stale_read(tx, call.place, change.place, change.datom.a),
        None => conflict::upserted_tempid(tx, call.place),
    })
}

impl<'a> Change<'a> {
    fn of(tx: &Evaluated<'_>, datom: &'a Datom) -> Option<Change<'a>> {
        tx.origin(datom).map(|place| Change { datom, place, order: tx.order(place) })
    }
}

impl<'a> ChangeIndex<'a> {
    fn new(calls: &Calls, tx: &Evaluated<'a>) -> ChangeIndex<'a> {
        let mut index =
            ChangeIndex { entities: FxHashMap::default(), values: FxHashMap::default(), sorted: Vec::new() };
        let last_call = tx.order(calls.logged.last().expect("only logged calls have reads").place);
        let ordered = tx.places.facts().iter().map(|fact| (fact, tx.order(fact.place)));
        let earlier = Vec::from_iter(ordered.filter(|(_, order)| *order < last_call));
        let composites = tx.db.schema().composites();
        let stated = earlier.iter().map(|(fact, _)| fact.a);
        let changed = AttributeSet::of(stated.chain(composites.iter().copied()).map(Some));
        let [mut by_entity, mut by_value, mut by_region] = [AttributeSet::default(); 3];
        for read in &calls.reads {
            match *read {
                Read::Entity(a, e) if changed.may_include(a) => {
                    by_entity.insert(a);
                    index.entities.insert((a, e), Order::LAST);
                }
                Read::Value(a, hash) if changed.may_include(Some(a)) => {
                    by_value.insert(Some(a));
                    index.values.insert((a, hash), Order::LAST);
                }
                Read::Region(ref region) => by_region.insert(region.attribute),
                _ => {}
            }
        }
        // Stated facts know their form, whereas that of a datom takes a search.
        for (fact, order) in earlier {
            if by_entity.may_include(Some(fact.a)) {
                index.note_entity(Some(fact.a), fact.e, order);
            }
            if by_entity.is_all() {
                index.note_entity(None, fact.e, order);
            }
        }
        for datom in data(tx) {
            let a = Some(datom.a);
            if by_entity.may_include(a)
                && composites.contains(&datom.a)
                && let Some(change) = Change::of(tx, datom)
            {
                index.note_entity(a, datom.e, change.order);
            }
            if by_value.may_include(a)
                && let Some(first) = index.values.get_mut(&(datom.a, value_hash(&datom.v.as_ref())))
                && let Some(change) = Change::of(tx, datom)
            {
                *first = change.order.min(*first);
            }
            if by_region.may_include(a) {
                index.sorted.extend(Change::of(tx, datom));
            }
        }
        let by_class =
            |x: &Datom, y: &Datom| x.a.cmp(&y.a).then_with(|| x.v.as_ref().cmp_class(&y.v.as_ref()));
        index.sorted.compact().sort_by(|x, y| by_class(x.datom, y.datom));
        index
    }

    fn note_entity(&mut self, a: Option<AttrId>, e: EntityId, order: Order) {
        if let Some(first) = self.entities.get_mut(&(a, e.0)) {
            *first = order.min(*first);
        }
    }

    fn has_change_before(&self, read: &Read, order: Order) -> bool {
        match read {
            Read::Entity(a, e) => self.entities.get(&(*a, *e)).is_some_and(|first| *first < order),
            Read::Value(a, hash) => self.values.get(&(*a, *hash)).is_some_and(|first| *first < order),
            Read::Region(region) => {
                let is_stale =
                    |change: &Change<'_>| change.order < order && region.contains(&change.datom.as_ref());
                self.around(region).iter().any(is_stale)
            }
        }
    }

    /// The changes that have the attribute and the values of `region`.
    fn around(&self, region: &Region) -> &[Change<'a>] {
        let Some(a) = region.attribute else { return &self.sorted };
        let is_before = |Change { datom, .. }: &Change<'_>| {
            let is_less =
                region.least.as_ref().is_some_and(|v| datom.v.as_ref().cmp_class(&v.as_ref()).is_lt());
            datom.a < a || (datom.a == a && is_less)
        };
        let is_within = |Change { datom, .. }: &Change<'_>| {
            datom.a == a
                && region.greatest.as_ref().is_none_or(|v| datom.v.as_ref().cmp_class(&v.as_ref()).is_le())
        };
        let rest = &self.sorted[self.sorted.partition_point(is_before)..];
        &rest[..rest.partition_point(is_within)]
    }
}

/// A superset of some attributes, which saves most hash lookups. `None` stands for all attributes.
#[derive(Clone, Copy, Default)]
struct AttributeSet(u128);

impl AttributeSet {
    fn of(attributes: impl Iterator<Item = Option<AttrId>>) -> AttributeSet {
        AttributeSet(attributes.map(AttributeSet::bits).fold(0, |all, bits| all | bits))
    }

    fn bits(a: Option<AttrId>) -> u128 {
        a.map_or(u128::MAX, |a| 1 << (a.0 % u128::BITS))
    }

    fn insert(&mut self, a: Option<AttrId>) {
        self.0 |= AttributeSet::bits(a);
    }

    fn is_all(self) -> bool {
        self.0 == u128::MAX
    }

    fn may_include(self, a: Option<AttrId>) -> bool {
        self.0 & AttributeSet::bits(a) != 0
    }
}
