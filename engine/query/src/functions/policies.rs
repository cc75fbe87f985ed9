//! The functions that row-level policies are rewritten to call (docs/design/access.md#row-level-policies).

use annals_db::{Value, ValueType};
use annals_edn::Error;

use super::CallResult;
use super::refusal::wrong;
use crate::values::datum::{Datum, show};

/// `(comparable? how x y …)`
pub(super) fn is_comparable(args: &[Datum]) -> CallResult {
    Ok(Datum::bool(mismatch(args)?.is_none()))
}

/// `(comparable how x y …)`: `x`, or an error.
pub(super) fn comparable(args: &[Datum]) -> CallResult {
    match mismatch(args)? {
        Some(other) => Err(wrong("comparable", &format!("a value like {}", show(&args[1])), other)),
        None => Ok(args[1].clone()),
    }
}

/// `(replace-keywords map x)`
pub(super) fn replace_keywords(args: &[Datum]) -> CallResult {
    match &args[0] {
        Datum::Map(_) => Ok(with_keywords(&args[0], &args[1])),
        other => Err(wrong("replace-keywords", "a map", other)),
    }
}

/// `datum`, with each keyword in it replaced by the keyword that `map` has for it.
pub(crate) fn with_keywords(map: &Datum, datum: &Datum) -> Datum {
    let items = || datum.items().unwrap_or_default().iter().map(|item| with_keywords(map, item)).collect();
    match (datum, map) {
        (Datum::Value(Value::Keyword(_)), Datum::Map(entries)) => {
            match entries.binary_search_by(|(key, _)| key.cmp_index(datum)).map(|at| &entries[at].1) {
                Ok(keyword @ Datum::Value(Value::Keyword(_))) => keyword.clone(),
                _ => datum.clone(),
            }
        }
        (Datum::Value(Value::Tuple(_)) | Datum::Vector(_), _) => Datum::vector(items()),
        (Datum::Set(_), _) => Datum::set(items()),
        (Datum::Map(entries), _) => Datum::map(
            entries.iter().map(|(key, value)| (with_keywords(map, key), with_keywords(map, value))).collect(),
        ),
        _ => datum.clone(),
    }
}

/// Whether the result of comparing two values depends on more than their types. All numbers can be ordered, but an
/// integer equals no double or decimal.
pub(crate) fn are_comparable(x: &Datum, y: &Datum, is_order: bool) -> bool {
    match (x.value(), y.value()) {
        (Some(Value::Tuple(x)), Some(Value::Tuple(y))) => {
            let mut slots = x.iter().zip(y.iter()).filter_map(|(x, y)| x.as_ref().zip(y.as_ref()));
            slots.all(|(x, y)| are_comparable_types(x.value_type(), y.value_type(), is_order))
        }
        (Some(x), Some(y)) => are_comparable_types(x.value_type(), y.value_type(), is_order),
        _ => std::mem::discriminant(x) == std::mem::discriminant(y),
    }
}

/// As [`are_comparable`], for stored values.
#[must_use]
pub(crate) fn are_comparable_types(x: ValueType, y: ValueType, is_order: bool) -> bool {
    use ValueType::{BigDec, BigInt, Double, Float, Long, Ref};
    let category = |ty| match (ty, is_order) {
        (Long | Ref | BigInt, _) | (Float | Double | BigDec, true) => Long,
        (Float, false) => Double,
        _ => ty,
    };
    category(x) == category(y)
}

/// The elements of a set, or the keys of a map.
pub(crate) fn keys(datum: &Datum) -> Option<Vec<Datum>> {
    match datum {
        Datum::Set(items) => Some(items.to_vec()),
        Datum::Map(entries) => Some(entries.iter().map(|(key, _)| key.clone()).collect()),
        _ => None,
    }
}

fn mismatch(args: &[Datum]) -> Result<Option<&Datum>, Error> {
    let how = match args[0].value() {
        Some(Value::Keyword(how)) if matches!(how.as_str(), "order" | "equality" | "key") => how.as_str(),
        _ => return Err(wrong("comparable", ":order, :equality or :key", &args[0])),
    };
    let firsts = keys(&args[1]).filter(|_| how == "key").unwrap_or_else(|| vec![args[1].clone()]);
    let is_like =
        |other| firsts.is_empty() || firsts.iter().any(|first| are_comparable(first, other, how == "order"));
    Ok(args[2..].iter().find(|other| !is_like(other)))
}
