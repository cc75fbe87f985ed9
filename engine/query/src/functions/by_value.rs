//! The comparisons of a native query whose operands can have different types, which only a row reveals. Numbers are
//! compared by value, and a string that meets an instant is read as one. Both also apply to the elements of tuples.
//!
//! These comparisons bound no index. A join on them hashes or sorts a key that is the same for all values that they
//! could find equal.

use annals_db::Value;
use annals_edn::{Code, Error};

use super::conversion::spelled_instant;
use super::{CallResult, Comparison};
use crate::values::compare::{equal, same_number};
use crate::values::datum::{Datum, show};
use crate::values::number::Number;

/// What an equality does with a reference and a keyword.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Idents {
    /// They differ, because an ident has been resolved before.
    Resolved,
    /// The call fails, because the query has no database, or because both operands come from rows.
    Unresolved,
}

/// `=`
pub(super) fn all_equal(args: &[Datum], idents: Idents) -> Result<bool, Error> {
    for pair in args.windows(2) {
        if !are_equal(&pair[0], &pair[1], idents)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// `distinct?`
pub(super) fn all_distinct(args: &[Datum], idents: Idents) -> CallResult {
    for (at, x) in args.iter().enumerate() {
        for y in &args[..at] {
            if are_equal(x, y, idents)? {
                return Ok(Datum::bool(false));
            }
        }
    }
    Ok(Datum::bool(true))
}

/// `<`, `<=`, `>` and `>=`
pub(super) fn compare(comparison: Comparison, args: &[Datum]) -> CallResult {
    let (x, y) = (&args[0], &args[1]);
    Ok(Datum::bool(comparison.holds_of(&read_like(x, y)?, &read_like(y, x)?)))
}

fn are_equal(x: &Datum, y: &Datum, idents: Idents) -> Result<bool, Error> {
    let (Some(left), Some(right)) = (x.value(), y.value()) else { return Ok(equal(x, y)) };
    let is_number = |value: &Value| Number::of(&value.as_ref()).is_some();
    match (left, right) {
        (Value::Ref(_), name @ Value::Keyword(_)) | (name @ Value::Keyword(_), Value::Ref(_))
            if idents == Idents::Unresolved =>
        {
            let name = show(&name.clone().into());
            Err(Error::new(
                Code::IncomparableTypes,
                format!("an entity id cannot be compared with {name} here"),
            )
            .with("value", name)
            .hint("resolve the ident first with (entid $ ?x); in a subquery, it is enough to pass $"))
        }
        (Value::Instant(time), Value::String(text)) | (Value::String(text), Value::Instant(time)) => {
            Ok(spelled_instant(text) == Some(*time))
        }
        (Value::Tuple(left), Value::Tuple(right)) if left.len() == right.len() => {
            for (x, y) in left.iter().zip(right.iter()) {
                if !are_equal(&x.clone().into(), &y.clone().into(), idents)? {
                    return Ok(false);
                }
            }
            Ok(true)
        }
        _ if is_number(left) && is_number(right) => same_number(x, y),
        _ => Ok(equal(x, y)),
    }
}

/// `datum` with an instant in place of each string that is compared with an instant in `other`.
fn read_like(datum: &Datum, other: &Datum) -> CallResult {
    match (datum.value(), other.value()) {
        (Some(Value::String(text)), Some(Value::Instant(_))) => match spelled_instant(text) {
            Some(time) => Ok(Value::Instant(time).into()),
            None => {
                let shown = show(datum);
                Err(Error::new(
                    Code::IncomparableTypes,
                    format!("an instant cannot be compared with {shown}"),
                )
                .with("value", shown)
                .hint("use an instant, such as #inst \"2020-01-01\""))
            }
        },
        (Some(Value::Tuple(slots)), Some(Value::Tuple(others))) => {
            let slot = |(at, slot): (usize, &Option<Value>)| {
                read_like(&slot.clone().into(), &others.get(at).cloned().flatten().into())
            };
            Ok(Datum::vector(slots.iter().enumerate().map(slot).collect::<Result<_, _>>()?))
        }
        (Some(Value::Tuple(slots)), Some(_)) if matches!(slots.first(), Some(Some(Value::Symbol(_)))) => {
            let message = format!("{} is a list, which cannot be compared with {}", show(datum), show(other));
            Err(Error::new(Code::IncomparableTypes, message).with("value", show(datum)).hint(
                "a call without a variable is passed to a function as a list, so bind its result first: [(+ 1 1) ?x]",
            ))
        }
        _ => Ok(datum.clone()),
    }
}

/// A value that is identical for all values that `value` equals here, and for few others.
pub(crate) fn join_key(value: Value) -> Value {
    match value {
        Value::String(text) if let Some(time) = spelled_instant(&text) => Value::Instant(time),
        Value::Tuple(slots) => Value::Tuple(slots.iter().map(|slot| slot.clone().map(join_key)).collect()),
        // The sum turns a negative zero into a positive one.
        _ => Number::of(&value.as_ref()).map(|number| Value::Double(number.to_f64() + 0.0)).unwrap_or(value),
    }
}
