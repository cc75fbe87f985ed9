//! The column that reads produce: a [`Column`], or decimals packed into machine words while all of them fit.
//!
//! Existing applications match on [`Column`] and expect boxed decimals, so the packed form is opt-in.

use std::cmp::Ordering;
use std::ops::Range;

use super::column::{Column, drop_rows};
use super::decimal::{Decimal, DecimalColumn};
use super::gallop::seek;
use super::value::{ValueRef, ValueType};

/// Values of one attribute. Its methods are those of [`Column`].
#[derive(Clone, Debug)]
pub enum PackedColumn {
    /// any values
    Plain(Column),
    /// decimals that fit a word
    Decimals(DecimalColumn),
}

use PackedColumn::{Decimals, Plain};

impl PackedColumn {
    /// An empty column for values of `ty`.
    #[inline]
    #[must_use]
    pub fn of(ty: Option<ValueType>) -> PackedColumn {
        match ty {
            Some(ValueType::BigDec) => Decimals(DecimalColumn::default()),
            _ => Plain(Column::of(ty)),
        }
    }

    /// Converts to a column with boxed decimals.
    #[inline]
    #[must_use]
    pub fn into_column(self) -> Column {
        match self {
            Plain(column) => column,
            Decimals(decimals) => decimals.to_column(),
        }
    }

    /// The number of rows.
    #[inline]
    #[must_use]
    pub fn len(&self) -> usize {
        match self {
            Plain(column) => column.len(),
            Decimals(decimals) => decimals.rows().len(),
        }
    }

    /// True if there are no rows.
    #[inline]
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Row `i`, borrowed.
    #[inline]
    #[must_use]
    pub fn get(&self, i: usize) -> ValueRef<'_> {
        match self {
            Plain(column) => column.get(i),
            Decimals(decimals) => decimals.get(i),
        }
    }

    /// The rows of `rows`, in that order.
    #[must_use]
    pub fn gather(&self, rows: &[u32]) -> PackedColumn {
        match self {
            Plain(column) => Plain(column.gather(rows)),
            Decimals(decimals) => Decimals(decimals.gather(rows)),
        }
    }

    #[inline]
    pub(crate) fn push(&mut self, value: ValueRef<'_>) {
        match self {
            Plain(column) => column.push(value),
            Decimals(decimals) => match Decimal::of(&value) {
                Some(decimal) => decimals.rows_mut().push(decimal),
                None => {
                    let mut column = decimals.to_column();
                    column.push(value);
                    *self = Plain(column);
                }
            },
        }
    }

    pub(crate) fn extend_decimals(&mut self, decimals: impl Iterator<Item = Decimal>) {
        match self {
            Plain(column) => decimals.for_each(|decimal| column.push(decimal.to_value().as_ref())),
            Decimals(column) => column.rows_mut().extend(decimals),
        }
    }

    #[inline]
    pub(crate) fn extend_range(&mut self, from: &PackedColumn, rows: Range<usize>) {
        match (self, from) {
            (Plain(to), Plain(from)) => to.extend_range(from, rows),
            (Decimals(to), Decimals(from)) => to.rows_mut().extend_from_slice(&from.rows()[rows]),
            (to, Decimals(from)) => to.extend_decimals(from.rows()[rows].iter().copied()),
            (to, from) => rows.for_each(|row| to.push(from.get(row))),
        }
    }

    pub(crate) fn extend_rows(&mut self, from: &PackedColumn, rows: &[u32]) {
        match (self, from) {
            (Plain(to), Plain(from)) => to.extend_rows(from, rows),
            (to, Decimals(from)) => to.extend_decimals(rows.iter().map(|&row| from.rows()[row as usize])),
            (to, from) => rows.iter().for_each(|&row| to.push(from.get(row as usize))),
        }
    }

    pub(crate) fn reserve(&mut self, more: usize) {
        match self {
            Plain(column) => column.reserve(more),
            Decimals(decimals) => decimals.rows_mut().reserve(more),
        }
    }

    #[inline]
    pub(crate) fn clear(&mut self) {
        match self {
            Plain(column) => column.clear(),
            Decimals(decimals) => decimals.rows_mut().clear(),
        }
    }

    #[inline]
    pub(crate) fn cmp_rows(&self, i: usize, other: &PackedColumn, j: usize) -> Ordering {
        match (self, other) {
            (Plain(x), Plain(y)) => x.cmp_rows(i, y, j),
            (Decimals(x), Decimals(y)) => x.rows()[i].cmp_index(y.rows()[j]),
            (x, y) => x.get(i).cmp_index(&y.get(j)),
        }
    }

    pub(crate) fn drop_rows(&mut self, dropped: &[u32]) {
        match self {
            Plain(column) => column.drop_rows(dropped),
            Decimals(decimals) => drop_rows(decimals.rows_mut(), dropped),
        }
    }

    pub(crate) fn border(&self, from: usize, v: &ValueRef<'_>, past: bool) -> usize {
        match self {
            Plain(column) => column.border(from, v, past),
            Decimals(decimals) => seek(from..self.len(), |row| {
                let order = decimals.get(row).cmp_class(v);
                order.is_lt() || (past && order.is_eq())
            }),
        }
    }

    pub(crate) fn text_bytes(&self) -> usize {
        if let Plain(column) = self { column.text_bytes() } else { 0 }
    }

    pub(crate) fn weight(&self) -> usize {
        match self {
            Plain(column) => column.weight(),
            Decimals(decimals) => size_of_val(decimals.rows()),
        }
    }
}

impl From<Column> for PackedColumn {
    #[inline]
    fn from(column: Column) -> PackedColumn {
        Plain(column)
    }
}
