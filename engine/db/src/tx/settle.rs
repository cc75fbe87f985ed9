//! The third stage: converts facts to non-redundant datoms. It detects conflicts across the whole set, drops facts that
//! are already current, retracts the old value of a cardinality-one attribute, and updates composites from their
//! members.

mod composite;
mod unique;

use std::ops::{Bound, RangeInclusive};

use annals_edn::{Code, Error};
use rustc_hash::FxHashSet;

use crate::Result;
use crate::database::Db;
use crate::datoms::compact_sort::CompactSort;
use crate::datoms::datom::Datom;
use crate::datoms::id::{AttrId, EntityId, Partition, T};
use crate::datoms::order::Index;
use crate::datoms::range::{Batch, Columns, Direction, Key, Range};
use crate::datoms::value::Value;
use crate::schema::{Attribute, Cardinality};
use crate::tx::ahead::{check_each, each};
use crate::tx::calls::explain_conflicting_datoms;
use crate::tx::op::ResolvedFact;
use crate::tx::paths::Paths;
use crate::tx::places::FactPlaces;
use crate::tx::refusal::{Refusals, attribute_name, show_value};
pub(super) use composite::members;
pub(super) use unique::check as check_unique;

/// From this many facts about explicit ids on, a transaction checks whether all of those are new.
const MANY_FACTS: usize = 256;

/// Returns the datoms of a transaction, sorted by entity, attribute, retractions first, then value; and the position of
/// each fact in the tx-data. A stated retraction has an effect only if `readable` shows its fact.
///
/// # Errors
/// `DATOMS_CONFLICT`, and store errors.
pub(super) fn settle(
    db: &Db,
    readable: &Db,
    mut facts: Vec<ResolvedFact>,
    paths: Paths,
) -> Result<(Vec<Datom>, FactPlaces)> {
    facts.compact().sort_by_key(|fact| (fact.e, fact.a));
    let fresh = NewEntities { unused: unused_explicit_ids(db, &facts)?, ..NewEntities::of(db) };
    let mut settler = Settler {
        db,
        readable,
        t: T(db.basis().0 + 1),
        paths: &paths,
        fresh: &fresh,
        datoms: Vec::with_capacity(facts.len()),
        refusals: Refusals::default(),
    };
    let mut composites = composite::TouchedComposites::new(db.schema());
    let read = |fact: &ResolvedFact| match db.schema().attribute(fact.a).filter(|_| !fresh.has(fact.e)) {
        Some(attribute) => {
            stored(if fact.added { db } else { readable }, fact.e, attribute, &fact.v).map(drop)
        }
        None => Ok(()),
    };
    let groups = facts.chunk_by_mut(|x, y| x.e == y.e && x.a == y.a);
    each(
        db,
        groups,
        |group| drop(check_each(db, group.iter(), read)),
        |group| {
            let (e, a) = (group[0].e, group[0].a);
            composites.touch(e, a);
            settler.group(e, a, group)
        },
    )?;
    let Settler { mut datoms, refusals, .. } = settler;
    refusals.finish()?;
    composites.follow(db, &fresh, &mut datoms)?;
    Ok((datoms, FactPlaces::new(facts, paths)))
}

/// The range of the explicit ids that `facts` (sorted) are about, if there are many and no entity in it has a fact. One
/// scan then replaces a lookup for each fact, which is most of the work of an import with explicit ids.
fn unused_explicit_ids(db: &Db, facts: &[ResolvedFact]) -> Result<Option<RangeInclusive<EntityId>>> {
    let explicit = &facts[..facts.partition_point(|fact| fact.e.partition() == Partition::EXPLICIT)];
    if explicit.len() < MANY_FACTS || !db.options().schema_on_write {
        return Ok(None);
    }
    let (first, last) = (explicit[0].e, explicit[explicit.len() - 1].e);
    let bound = |e| Bound::Included(Key { e: Some(e), ..Key::default() });
    let range = Range { index: Index::Eavt, start: bound(first), end: bound(last) };
    let (mut scan, mut batch) = (db.scan_from(&range, Columns::E, Direction::Forward, 1), Batch::new(None));
    while scan.next(&mut batch)? {
        if batch.rows > 0 {
            return Ok(None);
        }
    }
    Ok(Some(first..=last))
}

/// Identifies the entities that this transaction creates, which have no facts yet.
pub(super) struct NewEntities {
    t: T,
    next_counter: u64,
    next_element: u32,
    /// explicit ids are also allocated from the counter
    counts_explicit: bool,
    /// explicit ids that are known to have no facts
    unused: Option<RangeInclusive<EntityId>>,
}

impl NewEntities {
    pub(super) fn of(db: &Db) -> NewEntities {
        NewEntities {
            t: T(db.basis().0 + 1),
            next_counter: db.next_counter(),
            next_element: db.schema().next_element(),
            counts_explicit: !db.options().schema_on_write,
            unused: None,
        }
    }

    pub(super) fn has(&self, e: EntityId) -> bool {
        match e.partition() {
            Partition::EXPLICIT if !self.counts_explicit => {
                self.unused.as_ref().is_some_and(|ids| ids.contains(&e))
            }
            Partition::TX => e.counter() == self.t.0,
            Partition::DB => e.counter() >= u64::from(self.next_element),
            _ => e.counter() >= self.next_counter,
        }
    }
}

struct Settler<'a> {
    db: &'a Db,
    readable: &'a Db,
    paths: &'a Paths,
    t: T,
    fresh: &'a NewEntities,
    datoms: Vec<Datom>,
    refusals: Refusals,
}

impl Settler<'_> {
    /// Processes all facts of one entity and attribute.
    fn group(&mut self, e: EntityId, a: AttrId, facts: &mut [ResolvedFact]) -> Result<()> {
        let attribute = self.db.schema().attribute(a).expect("expansion found the attribute");
        if let [fact] = facts {
            return self.single(attribute, fact);
        }
        facts.compact().sort_by(|x, y| x.added.cmp(&y.added).then_with(|| x.v.cmp_index(&y.v)));
        let at = facts.partition_point(|fact| !fact.added);
        let (retracted, added) = facts.split_at_mut(at);
        let conflict = contradiction(retracted, added)
            .or_else(|| second_value(attribute, added))
            .or_else(|| second_value(attribute, retracted));
        if let Some((one, two)) = conflict {
            let error = self.conflict(one, two);
            return self.refusals.note(error);
        }
        let gone = self.retractions(e, attribute, retracted)?;
        self.assertions(attribute, added, &gone)
    }

    /// The common case: one fact about an entity and attribute.
    fn single(&mut self, attribute: &Attribute, fact: &mut ResolvedFact) -> Result<()> {
        if fact.added {
            return self.assertions(attribute, std::slice::from_mut(fact), &FxHashSet::default());
        }
        self.retractions(fact.e, attribute, std::slice::from_mut(fact)).map(drop)
    }

    /// Retracts those of `facts` that are current, using their stored values, and returns those values.
    fn retractions(
        &mut self,
        e: EntityId,
        attribute: &Attribute,
        facts: &mut [ResolvedFact],
    ) -> Result<FxHashSet<Value>> {
        let mut gone = FxHashSet::default();
        if facts.is_empty() || self.fresh.has(e) {
            return Ok(gone);
        }
        let db = self.readable;
        each(
            db,
            facts.iter(),
            |fact| drop(stored(db, e, attribute, &fact.v)),
            |fact| {
                if let Some(stored) = stored(db, e, attribute, &fact.v)?
                    && gone.insert(stored.clone())
                {
                    self.emit(e, attribute.id, stored, false);
                }
                Ok(())
            },
        )?;
        Ok(gone)
    }

    fn assertions(
        &mut self,
        attribute: &Attribute,
        facts: &mut [ResolvedFact],
        gone: &FxHashSet<Value>,
    ) -> Result<()> {
        let (db, mut last) = (self.db, None::<&Value>);
        each(
            db,
            facts.iter(),
            |fact| drop(stored(db, fact.e, attribute, &fact.v)),
            |fact| {
                let again = last.replace(&fact.v).is_some_and(|last| last.identical(&fact.v));
                if !again && (self.fresh.has(fact.e) || !self.holds(attribute, fact, gone)?) {
                    self.emit(fact.e, fact.a, fact.v.clone(), true);
                }
                Ok(())
            },
        )
    }

    /// True if the fact is already current; otherwise retracts the value that it replaces.
    fn holds(&mut self, attribute: &Attribute, fact: &ResolvedFact, gone: &FxHashSet<Value>) -> Result<bool> {
        if attribute.cardinality == Cardinality::Many {
            return Ok(stored(self.db, fact.e, attribute, &fact.v)?.is_some());
        }
        for (value, _) in self.db.values(fact.e, fact.a)? {
            if value.cmp_index(&fact.v).is_eq() {
                return Ok(true);
            }
            if !gone.contains(&value) {
                self.emit(fact.e, fact.a, value, false);
            }
        }
        Ok(false)
    }

    fn emit(&mut self, e: EntityId, a: AttrId, v: Value, added: bool) {
        self.datoms.push(Datom { e, a, v, t: self.t, added });
    }

    fn conflict(&self, one: &ResolvedFact, two: &ResolvedFact) -> Error {
        let show = |fact: &ResolvedFact| {
            let attribute = attribute_name(self.db, fact.a);
            format!("[{} {attribute} {} {}]", fact.e, show_value(&fact.v), fact.added)
        };
        let message = format!("the transaction contains conflicting datoms: {} and {}", show(one), show(two));
        let error = match explain_conflicting_datoms(self.db, self.paths, [one.place, two.place], one.a) {
            Some((places, hint)) => Error::new(Code::DatomsConflict, message + &places).hint(hint),
            None => Error::new(Code::DatomsConflict, message),
        };
        let error = error
            .with("d1", show(one))
            .with("d2", show(two))
            .with("entity", one.e)
            .with("attribute", attribute_name(self.db, one.a))
            .with("value", show_value(&two.v));
        let later = if self.paths.form_of(one.place) > self.paths.form_of(two.place) { one } else { two };
        self.paths.placed(self.db, error, later.place, Some(one.a))
    }
}

/// The stored value, if the fact is current. Decimals match regardless of scale.
fn stored(db: &Db, e: EntityId, attribute: &Attribute, v: &Value) -> Result<Option<Value>> {
    if matches!(v, Value::BigDec(_) | Value::Tuple(_)) || attribute.cardinality == Cardinality::One {
        let values = db.values(e, attribute.id)?;
        return Ok(values.into_iter().map(|(value, _)| value).find(|value| value.identical(v)));
    }
    Ok(db.holds(e, attribute.id, &v.as_ref())?.map(|_| v.clone()))
}

/// Finds a value that is both asserted and retracted. Both sides are sorted by value.
fn contradiction<'f>(
    retracted: &'f [ResolvedFact],
    added: &'f [ResolvedFact],
) -> Option<(&'f ResolvedFact, &'f ResolvedFact)> {
    let mut at = 0;
    for one in retracted {
        while at < added.len() && !one.v.identical(&added[at].v) && added[at].v.cmp_index(&one.v).is_lt() {
            at += 1;
        }
        if at < added.len() && one.v.identical(&added[at].v) {
            return Some((one, &added[at]));
        }
    }
    None
}

/// Finds two different values of a cardinality-one attribute that are both asserted or both retracted.
fn second_value<'f>(
    attribute: &Attribute,
    facts: &'f [ResolvedFact],
) -> Option<(&'f ResolvedFact, &'f ResolvedFact)> {
    if attribute.cardinality == Cardinality::Many {
        return None;
    }
    let first = facts.first()?;
    facts.iter().find(|fact| !fact.v.identical(&first.v)).map(|other| (first, other))
}

/// Sorts datoms the way a transaction body holds them.
pub(super) fn sort(datoms: &mut [Datom]) {
    datoms
        .compact()
        .sort_by(|x, y| (x.e, x.a, x.added).cmp(&(y.e, y.a, y.added)).then_with(|| x.v.cmp_index(&y.v)));
}
