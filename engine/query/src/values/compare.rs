//! The two orders of queries and their two equalities (`=`, `==`).
//!
//! The *sort order* ([`compare`]: `:order-by`, `sort`, the aggregates `min` and `max`) is total: numbers by exact value
//! across their types (NaN above all), everything else by type, then in index order.
//!
//! The *predicate order* ([`compare_rounded`]: `<`, `==`, `compare`) differs in one respect: a number that is compared
//! with a double or a float counts as its nearest double, as it does in arithmetic and in Datomic. So `0.05M` is neither
//! less nor greater than `0.05`. Ties are not transitive in this order, so it must not be used for sorting. Between
//! scalars it never reverses the sort order.
//!
//! `=` is by value within a category: 1 and 1N are equal, 1, 1.0 and 1M are not; decimals are equal whatever their
//! scale; NaN is equal to nothing.

use std::cmp::Ordering;

use annals_db::{Value, ValueRef};
use bigdecimal::num_bigint::BigInt;
use bigdecimal::{BigDecimal, FromPrimitive, ToPrimitive};

use super::number::Number;
use crate::values::datum::Datum;

/// An order comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Comparison {
    /// `<`
    Less,
    /// `<=`
    LessOrEqual,
    /// `>`
    Greater,
    /// `>=`
    GreaterOrEqual,
}

impl Comparison {
    /// Whether two values with this ordering satisfy the comparison.
    #[must_use]
    pub fn holds(self, order: Ordering) -> bool {
        match self {
            Comparison::Less => order.is_lt(),
            Comparison::LessOrEqual => order.is_le(),
            Comparison::Greater => order.is_gt(),
            Comparison::GreaterOrEqual => order.is_ge(),
        }
    }

    /// Whether `x` and `y` satisfy the comparison. Any comparison with NaN is false.
    #[must_use]
    pub fn holds_of(self, x: &Datum, y: &Datum) -> bool {
        let nan = |datum: &Datum| datum.value().is_some_and(|value| is_nan(&value.as_ref()));
        !nan(x) && !nan(y) && self.holds(compare_rounded(x, y))
    }

    /// As [`Comparison::holds_of`], for stored values.
    #[must_use]
    pub fn holds_of_values(self, x: &ValueRef<'_>, y: &ValueRef<'_>) -> bool {
        !is_nan(x) && !is_nan(y) && self.holds(order_values(x, y, compare_numbers_rounded))
    }

    /// The comparison with its sides exchanged.
    #[must_use]
    pub fn flipped(self) -> Comparison {
        match self {
            Comparison::Less => Comparison::Greater,
            Comparison::LessOrEqual => Comparison::GreaterOrEqual,
            Comparison::Greater => Comparison::Less,
            Comparison::GreaterOrEqual => Comparison::LessOrEqual,
        }
    }
}

fn is_nan(value: &ValueRef<'_>) -> bool {
    match value {
        ValueRef::Double(x) => x.is_nan(),
        ValueRef::Float(x) => x.is_nan(),
        _ => false,
    }
}

/// The sort order of two data.
#[must_use]
pub fn compare(x: &Datum, y: &Datum) -> Ordering {
    match (x, y) {
        (Datum::Value(x), Datum::Value(y)) => compare_values(&x.as_ref(), &y.as_ref()),
        _ => x.cmp_index(y),
    }
}

/// The predicate order of two data.
#[must_use]
pub fn compare_rounded(x: &Datum, y: &Datum) -> Ordering {
    match (x, y) {
        (Datum::Value(x), Datum::Value(y)) => order_values(&x.as_ref(), &y.as_ref(), compare_numbers_rounded),
        _ => x.cmp_index(y),
    }
}

/// The sort order of two stored values.
#[must_use]
pub fn compare_values(x: &ValueRef<'_>, y: &ValueRef<'_>) -> Ordering {
    order_values(x, y, compare_numbers)
}

/// Orders two stored values; `numbers` decides between numbers of different types.
fn order_values(
    x: &ValueRef<'_>,
    y: &ValueRef<'_>,
    numbers: impl Fn(&Number, &Number) -> Ordering + Copy,
) -> Ordering {
    match (x, y) {
        (ValueRef::Long(x), ValueRef::Long(y)) => x.cmp(y),
        (ValueRef::Double(x), ValueRef::Double(y)) => compare_doubles(*x, *y),
        (ValueRef::String(x), ValueRef::String(y)) => x.cmp(y),
        (ValueRef::Tuple(x), ValueRef::Tuple(y)) => order_slots(x, y, numbers),
        _ => match (Number::of(x), Number::of(y)) {
            (Some(x), Some(y)) => numbers(&x, &y),
            (Some(_), None) => number_rank().cmp(&type_rank(y)),
            (None, Some(_)) => type_rank(x).cmp(&number_rank()),
            (None, None) => x.cmp_index(y),
        },
    }
}

/// The rank of the type tag: booleans sort below numbers, and everything else above.
fn type_rank(value: &ValueRef<'_>) -> u8 {
    value.value_type().rank()
}

fn number_rank() -> u8 {
    annals_db::ValueType::Long.rank()
}

fn order_slots(
    x: &[Option<Value>],
    y: &[Option<Value>],
    numbers: impl Fn(&Number, &Number) -> Ordering + Copy,
) -> Ordering {
    for (x, y) in x.iter().zip(y) {
        let order = match (x, y) {
            (Some(x), Some(y)) => order_values(&x.as_ref(), &y.as_ref(), numbers),
            _ => x.is_some().cmp(&y.is_some()),
        };
        if order.is_ne() {
            return order;
        }
    }
    x.len().cmp(&y.len())
}

/// Doubles by value, 0.0 and -0.0 equal, NaN equal to itself and above all.
#[must_use]
pub fn compare_doubles(x: f64, y: f64) -> Ordering {
    x.partial_cmp(&y).unwrap_or_else(|| x.is_nan().cmp(&y.is_nan()))
}

/// Numbers by value across types, exactly.
#[must_use]
pub fn compare_numbers(x: &Number, y: &Number) -> Ordering {
    match (x, y) {
        (Number::Long(x), Number::Long(y)) => x.cmp(y),
        (Number::Double(x), Number::Double(y)) => compare_doubles(*x, *y),
        (Number::BigInt(x), Number::BigInt(y)) => x.cmp(y),
        (Number::Double(x), y) => compare_with_double(y, *x).reverse(),
        (x, Number::Double(y)) => compare_with_double(x, *y),
        (x, y) => to_decimal(x).cmp(&to_decimal(y)),
    }
}

/// Numbers by value across types; as doubles if either is one.
#[must_use]
pub fn compare_numbers_rounded(x: &Number, y: &Number) -> Ordering {
    match (x, y) {
        (Number::Double(_), _) | (_, Number::Double(_)) => compare_doubles(x.to_f64(), y.to_f64()),
        _ => compare_numbers(x, y),
    }
}

fn compare_with_double(x: &Number, y: f64) -> Ordering {
    if !y.is_finite() {
        return if y == f64::NEG_INFINITY { Ordering::Greater } else { Ordering::Less };
    }
    match BigDecimal::from_f64(y) {
        Some(y) => to_decimal(x).cmp(&y),
        None => compare_doubles(x.to_f64(), y),
    }
}

fn to_decimal(number: &Number) -> BigDecimal {
    match number {
        Number::Long(x) => BigDecimal::from(*x),
        Number::BigInt(x) => BigDecimal::from(x.clone()),
        Number::BigDec(x) => x.clone(),
        Number::Double(x) => BigDecimal::from_f64(*x).unwrap_or_default(),
    }
}

/// `=`
#[must_use]
pub fn equal(x: &Datum, y: &Datum) -> bool {
    match (x, y) {
        (Datum::Value(x), Datum::Value(y)) => equal_values(&x.as_ref(), &y.as_ref()),
        (Datum::Set(x), Datum::Set(y)) => x == y,
        (Datum::Map(x), Datum::Map(y)) => {
            x.len() == y.len() && x.iter().zip(y.iter()).all(|(x, y)| equal(&x.0, &y.0) && equal(&x.1, &y.1))
        }
        (Datum::Vector(x), Datum::Vector(y)) => {
            x.len() == y.len() && x.iter().zip(y.iter()).all(|(x, y)| equal(x, y))
        }
        _ => x == y,
    }
}

/// `=` of two stored values.
#[must_use]
pub fn equal_values(x: &ValueRef<'_>, y: &ValueRef<'_>) -> bool {
    match (x, y) {
        (ValueRef::Double(_) | ValueRef::Float(_), ValueRef::Double(_) | ValueRef::Float(_)) => {
            match (Number::of(x), Number::of(y)) {
                (Some(x), Some(y)) => x.to_f64() == y.to_f64(),
                _ => false,
            }
        }
        (ValueRef::Tuple(x), ValueRef::Tuple(y)) => {
            let same = |(x, y): (&Option<Value>, &Option<Value>)| match (x, y) {
                (Some(x), Some(y)) => equal_values(&x.as_ref(), &y.as_ref()),
                _ => x.is_none() && y.is_none(),
            };
            x.len() == y.len() && x.iter().zip(y.iter()).all(same)
        }
        _ => match (integer(x), integer(y)) {
            (Some(x), Some(y)) => x == y,
            _ => x.identical(y),
        },
    }
}

/// An integer of any type as an `i128`, if it fits. Larger ones are compared in their own representation.
fn integer(value: &ValueRef<'_>) -> Option<i128> {
    match value {
        ValueRef::BigInt(x) => BigInt::to_i128(x),
        _ => value.as_integer().map(i128::from),
    }
}

/// `==`: numbers by value.
///
/// # Errors
/// `FUNCTION_FAILED` if either value is not a number.
pub fn same_number(x: &Datum, y: &Datum) -> Result<bool, annals_edn::Error> {
    let (x, y) = (Number::from_datum(x)?, Number::from_datum(y)?);
    let nan = |number: &Number| matches!(number, Number::Double(x) if x.is_nan());
    Ok(!nan(&x) && !nan(&y) && compare_numbers_rounded(&x, &y).is_eq())
}
