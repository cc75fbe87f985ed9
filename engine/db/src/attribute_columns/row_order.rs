//! Compares the rows of one attribute in index order, using their columns.

use std::cmp::Ordering;

use crate::datoms::column::Column;
use crate::datoms::gallop::gallop;
use crate::datoms::order::Index;
use crate::datoms::packed_column::PackedColumn::{self, Plain};

/// A reference to one row of an entity column and a value column.
#[derive(Clone, Copy)]
pub(crate) struct RowPlace<'a> {
    pub(crate) e: &'a [u64],
    pub(crate) v: &'a PackedColumn,
    pub(crate) row: usize,
}

/// The sort order of the rows of one attribute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RowOrder {
    /// by entity; all rows have the same value
    Entity,
    /// by entity, then value
    EntityValue,
    /// by value, then entity
    ValueEntity,
}

impl RowOrder {
    /// The order of a single-attribute range; `one_value` means that all its rows have the same value.
    pub(crate) fn of(index: Index, one_value: bool) -> RowOrder {
        match index {
            _ if one_value => RowOrder::Entity,
            Index::Avet => RowOrder::ValueEntity,
            _ => RowOrder::EntityValue,
        }
    }

    #[inline]
    pub(crate) fn cmp(self, x: RowPlace<'_>, y: RowPlace<'_>) -> Ordering {
        let by_entity = || x.e[x.row].cmp(&y.e[y.row]);
        let by_value = || x.v.cmp_rows(x.row, y.v, y.row);
        match self {
            RowOrder::Entity => by_entity(),
            RowOrder::EntityValue => by_entity().then_with(by_value),
            RowOrder::ValueEntity => by_value().then_with(by_entity),
        }
    }

    /// The first of the sorted rows from `first` to `end` that is not less than row `y`. O(log distance).
    pub(crate) fn before(self, first: RowPlace<'_>, end: usize, y: RowPlace<'_>) -> usize {
        let (e, v, rows, key) = (first.e, first.v, first.row..end, y.e[y.row]);
        let all = |row: usize| self.cmp(RowPlace { row, ..first }, y).is_lt();
        match (self, v, y.v) {
            (RowOrder::Entity, ..) => gallop(rows, |row| e[row] < key),
            (RowOrder::EntityValue, ..) => {
                let end = rows.end;
                let start = gallop(rows, |row| e[row] < key);
                (start..end).find(|row| !all(*row)).unwrap_or(end)
            }
            (_, Plain(Column::Long(x)), Plain(Column::Long(values)))
            | (_, Plain(Column::Instant(x)), Plain(Column::Instant(values))) => {
                gallop(rows, |row| (x[row], e[row]) < (values[y.row], key))
            }
            (_, Plain(Column::Ref(x)), Plain(Column::Ref(values))) => {
                gallop(rows, |row| (x[row], e[row]) < (values[y.row], key))
            }
            _ => gallop(rows, all),
        }
    }
}
