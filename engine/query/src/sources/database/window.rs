//! Restricts index ranges to a window of entity ids ([`ScanRequest::window`]), where the order of the index allows it.

use std::ops::{Bound, RangeInclusive};

use annals_db::{Attribute, Cardinality, EntityId, Index, Key, Range, Value, ValueType};

use super::{ScanRange, is_found_by_value};
use crate::sources::{E, ScanRequest, V};

/// True if a lookup by position `by` reads less as one scan per key, each within the window.
pub(super) fn narrows_lookup(request: &ScanRequest, attribute: &Attribute, by: usize) -> bool {
    match (&request.window, by) {
        (Some((E, _)), V) => is_found_by_value(attribute) && attribute.unique.is_none(),
        (Some((V, _)), E) => attribute.is_ref() && attribute.cardinality == Cardinality::Many,
        _ => false,
    }
}

/// Restricts `position` to `ids`, if the range consists of a prefix that ends just before that position.
pub(super) fn narrow(part: &mut ScanRange, position: usize, ids: &RangeInclusive<u64>) {
    let prefix = match (&part.range.start, &part.range.end) {
        (Bound::Unbounded, Bound::Unbounded) => Key::default(),
        (Bound::Included(start), Bound::Included(end)) if start == end => start.clone(),
        _ => return,
    };
    let index = part.range.index;
    let is_next = match (position, index, (prefix.e.is_some(), prefix.a.is_some(), prefix.v.is_some())) {
        (E, Index::Eavt, (false, false, false))
        | (E, Index::Aevt, (false, true, false))
        | (E, Index::Avet, (false, true, true)) => true,
        (V, Index::Eavt, (true, true, false)) | (V, Index::Avet, (false, true, false)) => {
            part.ty == Some(ValueType::Ref)
        }
        _ => false,
    };
    let bound = |id: u64| {
        let id = EntityId(id).min(EntityId::MAX);
        Bound::Included(match position {
            E => Key { e: Some(id), ..prefix.clone() },
            _ => Key { v: Some(Value::Ref(id)), ..prefix.clone() },
        })
    };
    if is_next {
        part.range = Range { index, start: bound(*ids.start()), end: bound(*ids.end()) };
    }
}
