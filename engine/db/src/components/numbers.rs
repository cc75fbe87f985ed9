//! Converts a number given as an index component to the numeric type of the attribute.

use std::cmp::Ordering;
use std::sync::Arc;

use annals_edn::{Edn, Node};
use bigdecimal::{BigDecimal, RoundingMode, ToPrimitive};

use crate::datoms::decimal::nearest_double;
use crate::datoms::value::{Value, ValueType};

/// A number as it was given.
enum Number {
    Exact(BigDecimal),
    Floating(f64),
}

impl Number {
    fn of(form: &Edn) -> Option<Number> {
        Some(match &form.node {
            Node::Long(long) => Number::Exact(BigDecimal::from(*long)),
            Node::BigInt(big) => Number::Exact(BigDecimal::from(big.as_ref().clone())),
            Node::BigDec(decimal) => Number::Exact(decimal.as_ref().clone()),
            Node::Double(double) if double.is_finite() => Number::Floating(*double),
            Node::Tagged(tag, inner) if tag.as_str() == "float" => {
                Number::Floating(f64::from(Number::of(inner)?.to_double() as f32))
            }
            _ => return None,
        })
    }

    fn to_double(&self) -> f64 {
        match self {
            Number::Exact(decimal) => nearest_double(decimal),
            Number::Floating(double) => *double,
        }
    }

    /// The smallest exact number that is not less than this one.
    fn lower_edge(self) -> Option<BigDecimal> {
        let double = match self {
            Number::Exact(decimal) => return Some(decimal),
            Number::Floating(double) => double,
        };
        let exact = |double: f64| BigDecimal::try_from(double).ok();
        let midpoint = (exact(double.next_down().max(f64::MIN))? + exact(double)?).half();
        let step = BigDecimal::new(1.into(), midpoint.fractional_digit_count().max(0) + 1);
        Some(if nearest_double(&midpoint) == double { midpoint } else { midpoint + step })
    }
}

/// Whether `form` is a number that is less or greater than every long. `None` unless `ty` is long.
pub(super) fn beyond(ty: ValueType, form: &Edn) -> Option<Ordering> {
    let number = match form.node {
        _ if ty != ValueType::Long => return None,
        Node::Double(double) if double.is_infinite() => return double.partial_cmp(&0.0),
        _ => Number::of(form)?.lower_edge()?,
    };
    let (least, greatest) = (BigDecimal::from(i64::MIN), BigDecimal::from(i64::MAX));
    (number < least).then_some(Ordering::Less).or((number > greatest).then_some(Ordering::Greater))
}

/// The smallest value of type `ty` that is not less than the number `form`.
pub(super) fn least_from(ty: ValueType, form: &Edn) -> Option<Value> {
    if beyond(ty, form) == Some(Ordering::Less) {
        return Some(Value::Long(i64::MIN));
    }
    let number = Number::of(form)?;
    match ty {
        ValueType::Double => Some(Value::Double(number.to_double())),
        ValueType::Float => {
            let double = number.to_double();
            let near = double as f32;
            Some(Value::Float(if f64::from(near) < double { near.next_up() } else { near }))
        }
        _ => rounded_up(ty, number.lower_edge()?),
    }
}

/// The value of type `ty` that compares equal to the number `form`. Many decimals round to one double; this is the
/// one that the double prints as.
pub(super) fn equal(ty: ValueType, form: &Edn) -> Option<Value> {
    let number = Number::of(form)?;
    let exact = match (ty, number) {
        (ValueType::Double, number) => return Some(Value::Double(number.to_double())),
        (ValueType::Float, number) => {
            let double = number.to_double();
            return (f64::from(double as f32) == double).then_some(Value::Float(double as f32));
        }
        (_, Number::Exact(decimal)) => decimal,
        (ValueType::BigDec, Number::Floating(double)) => double.to_string().parse().ok()?,
        (_, Number::Floating(double)) => BigDecimal::try_from(double).ok()?,
    };
    (ty == ValueType::BigDec || exact.is_integer()).then(|| rounded_up(ty, exact)).flatten()
}

/// The smallest value of the exact type `ty` that is not less than `number`.
fn rounded_up(ty: ValueType, number: BigDecimal) -> Option<Value> {
    let ceiling = || number.with_scale_round(0, RoundingMode::Ceiling);
    match ty {
        ValueType::Long => ceiling().to_i64().map(Value::Long),
        ValueType::BigInt => Some(Value::BigInt(Arc::new(ceiling().into_bigint_and_scale().0))),
        ValueType::BigDec => Some(Value::BigDec(Arc::new(number))),
        _ => None,
    }
}
