//! Determines which data an excision removes from a database, and which is always retained.
//!
//! An excision is an ordinary fact, `[x :db/excise target]`, restricted by the other facts about `x` in the same
//! transaction. A fact is removed entirely, both its assertion and its retraction, if it was asserted before the
//! excision, or before the t that the excision specifies. Selecting the facts requires no lookups, because the writer
//! adds all required information to the transaction.

use std::sync::{Arc, OnceLock};

use rustc_hash::{FxHashMap, FxHashSet};

use crate::Result;
use crate::datoms::codec::Reader;
use crate::datoms::datom::{Datom, DatomRef};
use crate::datoms::id::{AttrId, EntityId, Partition, T};
use crate::datoms::value::{Value, ValueRef, ValueType};
use crate::schema::built_in::{FIRST_ELEMENT, attr};
use crate::schema::{Attribute, Schema, TupleKind};
use crate::transaction::{EncodedDatoms, TxBody};

/// The attributes that describe an excision.
pub(crate) const TERMS: [AttrId; 5] =
    [attr::EXCISE, attr::EXCISE_ATTRS, attr::EXCISE_BEFORE_T, attr::EXCISE_BEFORE, attr::EXCISE_PARTS];

/// A bit set of tuple slots. A value that is not a tuple counts as the first slot.
type TupleSlots = u8;

/// One excision.
#[derive(Debug)]
pub(crate) struct Excision {
    /// the transaction that requests it
    pub(crate) t: T,
    /// the cutoff: only facts asserted before this t are removed
    pub(crate) before: T,
    /// entities that are removed entirely, with every reference to them
    entities: FxHashSet<EntityId>,
    /// attributes whose values are removed
    attributes: FxHashMap<AttrId, TupleSlots>,
    /// restricts `attributes` to this entity, and to references to it in the slots listed there
    of: Option<EntityId>,
    /// the attributes that refer to entities, and in which slots
    references: FxHashMap<AttrId, TupleSlots>,
    /// the removed retractions from the cutoff up to `t`, once they have been read from the log
    pub(crate) retractions: OnceLock<FxHashSet<Datom>>,
}

/// A superset of the facts that some excisions name. Testing a fact does not depend on their number.
#[derive(Default)]
pub(crate) struct Suspects {
    entities: FxHashSet<EntityId>,
    /// the attributes that are excised from all entities
    attributes: FxHashSet<AttrId>,
    references: FxHashSet<AttrId>,
}

impl Suspects {
    pub(crate) fn of(excisions: &[Arc<Excision>]) -> Suspects {
        let mut all = Suspects::default();
        for excision in excisions {
            all.entities.extend(excision.entities.iter().chain(&excision.of));
            all.attributes.extend(excision.attributes.keys().filter(|_| excision.of.is_none()));
            all.references.extend(excision.references.keys());
        }
        all
    }

    /// False if no excision names the fact.
    pub(crate) fn includes(&self, e: EntityId, a: AttrId, v: ValueRef<'_>) -> bool {
        self.includes_all(e, a)
            || (self.references.contains(&a) && refers(v, TupleSlots::MAX, |e| self.entities.contains(&e)))
    }

    fn includes_all(&self, e: EntityId, a: AttrId) -> bool {
        self.entities.contains(&e) || self.attributes.contains(&a)
    }

    /// False if an encoded transaction has no suspect, no tempid of one, and no retraction of a fact that it asserts
    /// again. Decodes only the values that can be references.
    pub(crate) fn may_be_in(&self, body: &[u8]) -> Result<bool> {
        let (mut reader, mut found) = (Reader::new(body), false);
        let mut datoms = EncodedDatoms::after_tempids(&mut reader, |e| found |= self.entities.contains(&e))?;
        // The last entity and attribute with a retraction, and its encoded value unless there were several.
        let mut retracted: Option<(_, Option<&[u8]>)> = None;
        while !found && let Some((e, a, added)) = datoms.next(&mut reader)? {
            let rest = reader.rest();
            found = match self.references.contains(&a) {
                true => reader.with_value(|v| self.includes(e, a, v))?,
                false => reader.skip_value().map(|()| self.includes_all(e, a))?,
            };
            let value = &rest[..rest.len() - reader.left()];
            match retracted.filter(|(place, _)| *place == (e, a)) {
                Some((_, only)) if added => found |= only.is_none_or(|only| only == value),
                earlier if !added => retracted = Some(((e, a), earlier.is_none().then_some(value))),
                _ => {}
            }
        }
        Ok(found)
    }
}

impl Excision {
    /// The excisions that a transaction requests; `schema` is the schema after it.
    pub(crate) fn all_of(body: &TxBody, schema: &Schema) -> Vec<Excision> {
        let asks = body.datoms.iter().filter(|datom| datom.added && datom.a == attr::EXCISE);
        asks.filter_map(|datom| Excision::of(body, datom, schema)).collect()
    }

    fn of(body: &TxBody, asks: &Datom, schema: &Schema) -> Option<Excision> {
        let own = |a: AttrId| {
            let about = body.datoms.iter().filter(move |datom| datom.e == asks.e && datom.a == a);
            about.filter(|datom| datom.added).map(|datom| &datom.v)
        };
        let entities = |a: AttrId| own(a).filter_map(entity);
        let target = entity(&asks.v)?;
        let limit = own(attr::EXCISE_BEFORE_T).find_map(point);
        let references = schema.attributes().map(|a| (a.id, references_of(a, schema)));
        let references: FxHashMap<AttrId, TupleSlots> = references.filter(|(_, slots)| *slots > 0).collect();
        let with_slots = |a: AttrId| (a, references.get(&a).copied().unwrap_or_default());
        let mut attributes: FxHashMap<AttrId, TupleSlots> =
            entities(attr::EXCISE_ATTRS).filter_map(EntityId::as_attr).map(with_slots).collect();
        let (mut whole, mut of): (FxHashSet<EntityId>, _) = (entities(attr::EXCISE_PARTS).collect(), None);
        match target.as_attr() {
            Some(a) => attributes.extend([with_slots(a)]),
            None if attributes.is_empty() => drop(whole.insert(target)),
            None => of = Some(target),
        }
        let mut excision = Excision {
            t: body.t,
            before: limit.map_or(body.t, |limit| limit.min(body.t)),
            entities: whole,
            attributes,
            of,
            references,
            retractions: OnceLock::new(),
        };
        excision.add_composites(schema);
        Some(excision)
    }

    /// Adds the composites of excised attributes, because they contain their members' values.
    fn add_composites(&mut self, schema: &Schema) {
        for &a in schema.composites() {
            let tuple = schema.attribute(a).and_then(|attribute| attribute.tuple.as_ref());
            let Some(TupleKind::Composite(members)) = tuple else { continue };
            let gone = slots(members.iter().map(|member| self.attributes.contains_key(member)));
            if gone > 0 {
                let references = gone & self.references.get(&a).copied().unwrap_or_default();
                *self.attributes.entry(a).or_default() |= references;
            }
        }
    }

    /// True if the fact is removed, provided that it was asserted before the cutoff.
    pub(crate) fn names(&self, fact: &DatomRef<'_>) -> bool {
        if stays(fact.e, fact.a) {
            return false;
        }
        let references = self.references.get(&fact.a);
        self.entities.contains(&fact.e)
            || references.is_some_and(|slots| refers(fact.v, *slots, |e| self.entities.contains(&e)))
            || self.attributes.get(&fact.a).is_some_and(|slots| {
                self.of.is_none_or(|of| of == fact.e || refers(fact.v, *slots, |e| e == of))
            })
    }

    /// True if this assertion, and the fact that it begins, is removed.
    pub(crate) fn takes(&self, assertion: &DatomRef<'_>) -> bool {
        self.is_early(assertion.t) && self.names(assertion)
    }

    pub(crate) fn is_early(&self, t: T) -> bool {
        t < self.before
    }

    /// True if everything recorded about `e` at `t` is removed, including its tempid.
    pub(crate) fn takes_entity(&self, e: EntityId, t: T) -> bool {
        self.is_early(t) && self.entities.contains(&e)
    }
}

/// Schema, transaction instants and excision records are retained: the rest could not be read or audited without them.
pub(crate) fn stays(e: EntityId, a: AttrId) -> bool {
    e.partition() == Partition::DB || stays_everywhere(a)
}

/// True if the attribute is retained on every entity.
pub(crate) fn stays_everywhere(a: AttrId) -> bool {
    let plain = [attr::DOC, attr::FN, attr::ENTITY_ATTRS, attr::ENTITY_PREDS];
    a.0 < FIRST_ELEMENT && !plain.contains(&a)
}

/// The slots in which the values of an attribute refer to entities.
fn references_of(attribute: &Attribute, schema: &Schema) -> TupleSlots {
    let is_ref = |a: &AttrId| schema.attribute(*a).is_some_and(|attribute| attribute.is_ref());
    match &attribute.tuple {
        None => slots([attribute.is_ref()]),
        Some(TupleKind::Composite(members)) => slots(members.iter().map(is_ref)),
        Some(TupleKind::Heterogeneous(types)) => slots(types.iter().map(|ty| *ty == ValueType::Ref)),
        Some(TupleKind::Homogeneous(ty)) => slots([*ty == ValueType::Ref; TupleSlots::BITS as usize]),
    }
}

fn slots(chosen: impl IntoIterator<Item = bool>) -> TupleSlots {
    chosen
        .into_iter()
        .zip(0..TupleSlots::BITS)
        .fold(0, |slots, (is_chosen, at)| slots | u8::from(is_chosen) << at)
}

/// Whether one of `slots` of a value refers to an entity that satisfies `is_meant`.
fn refers(v: ValueRef<'_>, slots: TupleSlots, is_meant: impl Fn(EntityId) -> bool) -> bool {
    let refers_at = |at: u32, v: ValueRef<'_>| {
        let e = match v {
            ValueRef::Ref(e) => Some(e),
            // A lookup may give a reference as a number.
            ValueRef::Long(e) => EntityId::from_long(e),
            _ => None,
        };
        slots & (1 << at) != 0 && e.is_some_and(&is_meant)
    };
    match v {
        ValueRef::Tuple(values) => {
            let mut values = values.iter().zip(0..TupleSlots::BITS);
            values.any(|(v, at)| v.as_ref().is_some_and(|v| refers_at(at, v.as_ref())))
        }
        v => refers_at(0, v),
    }
}

fn entity(v: &Value) -> Option<EntityId> {
    match v {
        Value::Ref(e) => Some(*e),
        _ => None,
    }
}

/// Converts a cutoff, given as a t or a transaction id, to a t.
pub(crate) fn point(v: &Value) -> Option<T> {
    let Value::Long(long) = v else { return None };
    let e = EntityId::from_long(*long)?;
    Some(e.as_t().unwrap_or(T(e.0)))
}
