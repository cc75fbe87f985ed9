//! Maps the values of a condition to keys and to words, which can confuse values but never separate matching ones.

use std::borrow::Cow;

use annals_db::{Column, Value, ValueRef};
use annals_edn::Error;
use bigdecimal::ToPrimitive;

use crate::batches::frame::FrameColumn;
use crate::batches::identity::packed;
use crate::batches::pace::{Check, every_bulk};
use crate::batches::sort::{self, SortKey};
use crate::functions::by_value::join_key;
use crate::values::compare::compare_values;
use crate::values::datum::{Datum, DatumColumn};
use crate::values::number::Number;

/// The code of a value that is not on a scale. It may satisfy any comparison.
pub(super) const UNORDERED: u64 = u64::MAX;
const SIGN: u64 = 1 << 63;

/// An order of the values of one kind. A lesser code implies a lesser value.
pub(super) enum Scale {
    /// by the nearest double
    Numbers,
    Instants,
    /// other scalars, by their place among these distinct sorted values
    Ranks(FrameColumn, usize),
}

impl Scale {
    /// The scale for the kind of the first value in `col`.
    pub(super) fn of(col: &FrameColumn, rows: usize, check: Check<'_>) -> Result<Scale, Error> {
        Ok(match (0..rows).find_map(|row| col.get_ref(row)) {
            Some(ValueRef::Instant(_)) => Scale::Instants,
            Some(value) if is_ranked(&value) => {
                let mut order =
                    sort::sorted(std::slice::from_ref(col), rows, &[SortKey::index(0)], true, check)?;
                order.retain(|row| col.get_ref(*row as usize).is_some_and(|value| is_ranked(&value)));
                Scale::Ranks(col.gather(&order), order.len())
            }
            _ => Scale::Numbers,
        })
    }

    /// The code of each row.
    pub(super) fn codes(&self, col: &FrameColumn, rows: usize, check: Check<'_>) -> Result<Vec<u64>, Error> {
        Ok(match (self, col) {
            (Scale::Numbers, FrameColumn::Data(DatumColumn::Stored(Column::Long(longs)))) => {
                longs.iter().map(|long| of_double(*long as f64)).collect()
            }
            _ => {
                let mut codes = Vec::with_capacity(rows);
                for row in 0..rows {
                    every_bulk(row + 1, check)?;
                    codes.push(self.code(col, row).unwrap_or(UNORDERED));
                }
                codes
            }
        })
    }

    fn code(&self, col: &FrameColumn, row: usize) -> Option<u64> {
        if let (Scale::Numbers, FrameColumn::Decimals(decimals)) = (self, col)
            && let Some(double) = decimals.rows()[row].to_double()
        {
            return Some(of_double(double));
        }
        match (self, col.get_ref(row)?) {
            (Scale::Numbers, value) => Some(of_double(Number::of(&value)?.to_f64())),
            (Scale::Instants, ValueRef::Instant(millis)) => Some(millis as u64 ^ SIGN),
            (Scale::Ranks(sorted, count), value) if is_ranked(&value) => Some(rank(sorted, *count, &value)),
            _ => None,
        }
    }
}

/// Numbers of different types and tuples of them are not in the index order when they are compared, and neither is an instant
/// beside a string.
fn is_ranked(value: &ValueRef<'_>) -> bool {
    !matches!(value, ValueRef::Tuple(_) | ValueRef::Instant(_)) && Number::of(value).is_none()
}

fn of_double(double: f64) -> u64 {
    // The sum turns a negative zero into a positive one.
    let bits = (double + 0.0).to_bits();
    match double {
        _ if double.is_nan() => UNORDERED,
        _ if bits & SIGN == 0 => bits | SIGN,
        _ => !bits,
    }
}

/// An odd code for one of the `count` values of `sorted`, and an even one for a value between two.
fn rank(sorted: &FrameColumn, count: usize, value: &ValueRef<'_>) -> u64 {
    let (mut start, mut end) = (0, count);
    while start < end {
        let middle = start + (end - start) / 2;
        match compare_values(&sorted.get_ref(middle).expect("only stored values are ranked"), value) {
            std::cmp::Ordering::Less => start = middle + 1,
            std::cmp::Ordering::Equal => return 2 * middle as u64 + 1,
            std::cmp::Ordering::Greater => end = middle,
        }
    }
    2 * start as u64
}

/// A column whose values are identical wherever those of `col` are identical or `=`.
pub(super) fn equality_keys(col: &FrameColumn, rows: usize) -> Cow<'_, FrameColumn> {
    match col.without_nils() {
        FrameColumn::Const(_)
        | FrameColumn::Data(
            DatumColumn::Any(_) | DatumColumn::Stored(Column::Double(_) | Column::Mixed(_)),
        ) => Cow::Owned(keys(col, rows, equality_key)),
        _ => Cow::Borrowed(col),
    }
}

/// As [`equality_keys`], for an equality by value.
pub(super) fn value_keys(col: &FrameColumn, rows: usize) -> Cow<'_, FrameColumn> {
    Cow::Owned(keys(col, rows, join_key))
}

fn keys(col: &FrameColumn, rows: usize, of_value: fn(Value) -> Value) -> FrameColumn {
    let key = |row: usize| match col.get(row) {
        Datum::Value(value) => Datum::Value(of_value(value)),
        // Their elements are compared with `=` too.
        Datum::Vector(_) | Datum::Map(_) => Datum::Nil,
        other => other,
    };
    packed(DatumColumn::from_computed((0..rows).map(key).collect()))
}

fn equality_key(value: Value) -> Value {
    match value {
        Value::Float(float) => Value::Double(f64::from(float) + 0.0),
        Value::Double(double) => Value::Double(double + 0.0),
        Value::BigInt(big) if let Some(long) = big.to_i64() => Value::Long(long),
        Value::Tuple(slots) => {
            Value::Tuple(slots.iter().map(|slot| slot.clone().map(equality_key)).collect())
        }
        other => other,
    }
}
