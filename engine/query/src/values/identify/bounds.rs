//! Converts the limit of a comparison to a bound in index order. Predicates compare numbers by value across their
//! types, whereas the index orders them by type first, and distinguishes scales and the sign of zero.

use std::ops::Bound;
use std::sync::Arc;

use annals_db::{Value, ValueType};
use bigdecimal::BigDecimal;

use super::integer_or_same;
use crate::values::number::Number;

/// A bound on stored values of type `ty` that admits at least those that `bound` admits.
pub(super) fn of_scalar(ty: ValueType, bound: Bound<Value>, is_start: bool) -> Bound<Value> {
    let (Bound::Included(limit) | Bound::Excluded(limit)) = &bound else { return bound };
    match exact(ty, limit) {
        Some(limit) => bound.map(|_| limit),
        None => widened(ty, limit, is_start).map_or(Bound::Unbounded, Bound::Included),
    }
}

/// As [`of_scalar`], for tuples with these slot types. The bound ends at the first slot that has no exact form.
pub(super) fn of_tuple(
    type_of_slot: &dyn Fn(usize) -> Option<ValueType>,
    bound: Bound<Value>,
    is_start: bool,
) -> Bound<Value> {
    let (Bound::Included(Value::Tuple(slots)) | Bound::Excluded(Value::Tuple(slots))) = &bound else {
        return Bound::Unbounded;
    };
    let mut prefix: Vec<Option<Value>> = Vec::with_capacity(slots.len());
    for (at, slot) in slots.iter().enumerate() {
        let ty = type_of_slot(at);
        let converted = match slot {
            // Only numbers are ordered differently from values of other types.
            Some(limit)
                if Number::of(&limit.as_ref()).is_some() || limit.value_type() == ValueType::Tuple =>
            {
                match ty.and_then(|ty| exact(ty, limit)) {
                    None => return truncated(prefix, ty, limit, is_start),
                    converted => converted,
                }
            }
            other => other.clone(),
        };
        prefix.push(converted);
    }
    bound.map(|_| Value::Tuple(prefix.into()))
}

/// A bound for the tuples that continue `prefix` with a slot of type `ty` on one side of `limit`.
fn truncated(
    mut prefix: Vec<Option<Value>>,
    ty: Option<ValueType>,
    limit: &Value,
    is_start: bool,
) -> Bound<Value> {
    let beyond = ty.and_then(|ty| widened(ty, limit, is_start)).filter(|beyond| match beyond {
        Value::BigDec(_) => true,
        // Inside a tuple, NaN is above every number, but the index has it at both ends.
        Value::Double(x) => !is_start && x.is_finite(),
        _ => false,
    });
    match beyond {
        Some(beyond) => prefix.push(Some(beyond)),
        // A prefix precedes all tuples that continue it.
        None if is_start && !prefix.is_empty() => {}
        None => return Bound::Unbounded,
    }
    Bound::Included(Value::Tuple(prefix.into()))
}

/// The value of type `ty` that equals `limit`, if predicates and the index order that type alike.
fn exact(ty: ValueType, limit: &Value) -> Option<Value> {
    match ty {
        ValueType::Float | ValueType::Double | ValueType::BigDec | ValueType::Tuple | ValueType::Bytes => {
            None
        }
        _ => integer_or_same(ty, limit),
    }
}

/// A number of type `ty` that no value in the range of `limit` exceeds.
fn widened(ty: ValueType, limit: &Value, is_start: bool) -> Option<Value> {
    // Everything that rounds to a double lies strictly between its neighbours, and so do both zeros.
    let outward = |x: f64| if is_start { x.next_down() } else { x.next_up() };
    // Equal decimals can differ in scale, so widen the bound by one unit in the last place.
    let decimal = |x: BigDecimal| {
        let least = BigDecimal::new(1.into(), x.fractional_digit_count());
        Value::BigDec(Arc::new(if is_start { x - least } else { x + least }))
    };
    Some(match (ty, Number::of(&limit.as_ref())?) {
        (ValueType::Long, Number::Double(x)) if x.is_finite() => {
            let x = if x.abs() < (1_u64 << f64::MANTISSA_DIGITS) as f64 { x } else { outward(x) };
            Value::Long(if is_start { x.floor() } else { x.ceil() } as i64)
        }
        (ValueType::Double, x) => Value::Double(outward(x.to_f64())),
        (ValueType::Float, x) => {
            let x = x.to_f64() as f32;
            Value::Float(if is_start { x.next_down() } else { x.next_up() })
        }
        (ValueType::BigDec, Number::BigDec(x)) => decimal(x),
        (ValueType::BigDec, Number::Long(x)) => decimal(x.into()),
        _ => return None,
    })
}
