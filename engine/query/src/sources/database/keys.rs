//! Converts lookup keys to their representation in the index.

use std::borrow::Cow;

use annals_db::{Column, EntityId, ValueRef, ValueType};

use crate::values::datum::DatumColumn;

/// The keys as entity ids, ascending, with their original indexes if some may have been dropped.
pub(crate) fn entities(keys: &DatumColumn) -> (Cow<'_, [u64]>, Option<Vec<u32>>) {
    match keys {
        DatumColumn::Stored(Column::Ref(ids)) => (ids.into(), None),
        _ => {
            let id = |i: usize| keys.get_ref(i).and_then(|v| v.as_integer()).filter(|id| *id >= 0);
            let found: Vec<(u64, u32)> =
                (0..keys.len()).filter_map(|i| id(i).map(|id| (id as u64, i as u32))).collect();
            let numbers = found.iter().map(|(_, number)| *number).collect();
            (found.into_iter().map(|(id, _)| id).collect(), Some(numbers))
        }
    }
}

/// Converts a key to type `ty`; `None` if that is not possible.
pub(crate) fn value_of(key: ValueRef<'_>, ty: ValueType) -> Option<ValueRef<'_>> {
    match (key, ty) {
        (ValueRef::Long(x), ValueType::Ref) => EntityId::from_long(x).map(ValueRef::Ref),
        (ValueRef::Ref(entity), ValueType::Long) => Some(ValueRef::Long(entity.as_long())),
        (value, ty) => (value.value_type() == ty).then_some(value),
    }
}

/// Converts keys to type `ty`, with their original indexes if some may have been dropped; `None` if none converts.
pub(crate) fn values_of(keys: &DatumColumn, ty: ValueType) -> Option<(Column, Option<Vec<u32>>)> {
    match (keys, ty) {
        (DatumColumn::Stored(Column::Ref(x)), ValueType::Ref) => return Some((Column::Ref(x.clone()), None)),
        (DatumColumn::Stored(column), _) if column.is_empty() => return None,
        (DatumColumn::Stored(column), _)
            if !matches!(column, Column::Mixed(_)) && column.get(0).value_type() == ty =>
        {
            return Some((column.clone(), None));
        }
        _ => {}
    }
    let (mut column, mut numbers) = (Column::of(ty), Vec::new());
    for i in 0..keys.len() {
        let Some(value) = keys.get_ref(i).and_then(|value| value_of(value, ty)) else { continue };
        column.push(value);
        numbers.push(i as u32);
    }
    (!numbers.is_empty()).then_some((column, Some(numbers)))
}
