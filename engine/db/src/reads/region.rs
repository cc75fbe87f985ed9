//! A range of entities and a range of values of one attribute, or of all attributes.

use std::ops::{Bound, RangeInclusive};

use crate::datoms::datom::DatomRef;
use crate::datoms::id::AttrId;
use crate::datoms::order::Index;
use crate::datoms::range::{Key, Range};
use crate::datoms::value::Value;

/// The datoms that satisfy three independent conditions.
#[derive(Clone, Debug, PartialEq)]
pub struct Region {
    /// The attribute, or `None` for all.
    pub attribute: Option<AttrId>,
    /// The ids of the entities.
    pub entities: RangeInclusive<u64>,
    /// The least value in index order, if there is one.
    pub least: Option<Value>,
    /// The greatest value in index order, if there is one.
    pub greatest: Option<Value>,
}

impl Region {
    /// All datoms of `attribute`.
    pub(crate) fn of(attribute: Option<AttrId>) -> Region {
        Region { attribute, entities: 0..=u64::MAX, least: None, greatest: None }
    }

    /// A region that includes all of `range`. A component is bounded only if the earlier ones are fixed.
    pub(crate) fn around(range: &Range) -> Region {
        static OPEN: Key = Key { e: None, a: None, v: None };
        let [start, end] = [&range.start, &range.end].map(|bound| match bound {
            Bound::Included(key) | Bound::Excluded(key) => key,
            Bound::Unbounded => &OPEN,
        });
        let attribute = start.a.filter(|_| start.a == end.a);
        let entities = start.e.map_or(0, |e| e.0)..=end.e.map_or(u64::MAX, |e| e.0);
        let (is_one_entity, is_one_value) =
            (start.e.is_some() && start.e == end.e, start.v.is_some() && start.v == end.v);
        let (has_attribute, has_entities, has_values) = match (range.index, attribute.is_some()) {
            (Index::Eavt, is_one) => (is_one_entity, true, is_one_entity && is_one),
            (Index::Aevt, is_one) => (true, is_one, is_one && is_one_entity),
            // Identical decimals of different scales are separate values in the index.
            (Index::Avet, is_one) => {
                let has_scale = start.v.as_ref().is_some_and(|v| v.as_ref().has_scale());
                (true, is_one && is_one_value && !has_scale, is_one)
            }
        };
        Region {
            attribute: attribute.filter(|_| has_attribute),
            entities: if has_entities { entities } else { 0..=u64::MAX },
            least: start.v.clone().filter(|_| has_values),
            greatest: end.v.clone().filter(|_| has_values),
        }
    }

    /// The entity, if there is only one.
    #[must_use]
    pub fn entity(&self) -> Option<u64> {
        Some(*self.entities.start()).filter(|e| e == self.entities.end())
    }

    /// The value, if there is only one.
    #[must_use]
    pub fn value(&self) -> Option<&Value> {
        self.least.as_ref().filter(|_| self.least == self.greatest)
    }

    /// Whether it includes every entity.
    #[must_use]
    pub fn has_all_entities(&self) -> bool {
        self.entities == (0..=u64::MAX)
    }

    /// Whether it includes every value.
    #[must_use]
    pub fn has_all_values(&self) -> bool {
        self.least.is_none() && self.greatest.is_none()
    }

    pub(crate) fn contains(&self, datom: &DatomRef<'_>) -> bool {
        self.attribute.is_none_or(|a| a == datom.a)
            && self.entities.contains(&datom.e.0)
            && self.least.as_ref().is_none_or(|least| least.as_ref().cmp_class(&datom.v).is_le())
            && self.greatest.as_ref().is_none_or(|greatest| greatest.as_ref().cmp_class(&datom.v).is_ge())
    }
}
