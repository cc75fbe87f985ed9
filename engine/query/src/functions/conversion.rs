//! Converts a value to the type that it is compared with, by the rules for inputs (docs/contract.md#conversion).
//! Validation does that for a literal beside a known type, and a run does it where only a row reveals a type.

use std::sync::Arc;

use annals_db::ValueType;
use annals_db::identify::{MAX_DECIMAL_DIGITS, free_literal};
use annals_edn::reader::parse_uuid;
use annals_edn::{Code, Edn, Error, Keyword, Node, instant, is_name};
use bigdecimal::{BigDecimal, ToPrimitive};

use super::CallResult;
use crate::values::datum::{Datum, show};

/// How two values are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Relation {
    Equality,
    Order,
}

/// `datum` with the type of `other`. For an equality, it stays as it is if it has no such reading.
///
/// # Errors
/// `INCOMPARABLE_TYPES` for an order, which would otherwise be that of the types.
pub(super) fn like(datum: &Datum, other: &Datum, relation: Relation) -> CallResult {
    let Some(wanted) = other.value().map(annals_db::Value::value_type) else { return Ok(datum.clone()) };
    let is_comparable = |own: ValueType| {
        own == wanted || (relation == Relation::Order && is_number(own) && is_number(wanted))
    };
    if datum.value().is_some_and(|value| is_comparable(value.value_type())) {
        return Ok(datum.clone());
    }
    match (converted(&datum.to_edn(), wanted, relation), relation) {
        (Some(form), _) => Datum::from_edn(&form),
        (None, Relation::Equality) => Ok(datum.clone()),
        (None, Relation::Order) => {
            let (shown, name) = (show(datum), wanted.name());
            Err(Error::new(
                Code::IncomparableTypes,
                format!("{shown} cannot be compared with a value of the type {name}"),
            )
            .with("value", shown)
            .with("expected", name)
            .hint("convert one side with a function, or test its type first, as with [(number? ?x)]"))
        }
    }
}

/// `datum`, which a pattern matches with values of the type of `other`.
///
/// # Errors
/// `INCOMPARABLE_TYPES` if it would match one only after a conversion, as 9 would match 9M.
pub(super) fn require_like(datum: &Datum, other: &Datum) -> CallResult {
    use ValueType::{BigInt, Double, Float, Long, Ref};
    let type_of = |datum: &Datum| datum.value().map(annals_db::Value::value_type);
    let (Some(own), Some(wanted)) = (type_of(datum), type_of(other)) else { return Ok(datum.clone()) };
    if own == wanted || matches!((own, wanted), (Ref | BigInt, Long) | (Float, Double)) {
        return Ok(datum.clone());
    }
    let Some(meant) = converted(&datum.to_edn(), wanted, Relation::Equality) else {
        return Ok(datum.clone());
    };
    let (shown, name) = (show(datum), wanted.name());
    Err(Error::new(
        Code::IncomparableTypes,
        format!("{shown} ({}) cannot match a value of the type {name}", own.name()),
    )
    .with("value", shown)
    .with("expected", name)
    .hint(format!(
        "pass {meant} instead, or bind the stored value to another variable and compare the two with ="
    )))
}

/// The instant that a string spells. A space can stand for the `T`.
pub(crate) fn spelled_instant(text: &str) -> Option<i64> {
    let text = text.trim_ascii();
    let has_year = text.starts_with(|first: char| first.is_ascii_digit() || first == '-' || first == '+');
    has_year.then(|| instant::parse(&text.to_ascii_uppercase().replacen(' ', "T", 1)).ok())?
}

/// The keyword that a string spells, with or without its colon.
pub(crate) fn keyword(text: &str) -> Option<Keyword> {
    let name = text.strip_prefix(':').unwrap_or(text);
    (is_name(name) && !name.starts_with(':')).then(|| Keyword::new(name))
}

/// `form` as a value of the type `ty`, if it has such a reading.
pub(crate) fn converted(form: &Edn, ty: ValueType, relation: Relation) -> Option<Edn> {
    if is_number(ty) {
        return number(form, ty, relation);
    }
    let text = match (&form.node, ty) {
        (Node::Str(text), _) => text.trim_ascii(),
        // A number does not sort like its digits.
        _ if ty != ValueType::String || relation == Relation::Order => return None,
        (Node::Long(n), _) => return Some(Edn::string(n.to_string())),
        (Node::Uuid(_), _) => return Some(Edn::string(form.to_string().split('"').nth(1)?)),
        _ => return None,
    };
    match ty {
        ValueType::Boolean => text.to_ascii_lowercase().parse().ok().map(Edn::bool),
        ValueType::Keyword => keyword(text).map(|name| Edn::keyword(name.shared().clone())),
        ValueType::Symbol => keyword(text).map(|name| Edn::symbol(name.shared().clone())),
        ValueType::Instant => spelled_instant(text).map(Edn::instant),
        ValueType::Uuid => uuid(text).map(Edn::uuid),
        ValueType::Uri | ValueType::Bytes => {
            Some(Edn::tagged(ty.name(), form.clone())).filter(|tagged| free_literal(tagged).is_some())
        }
        _ => None,
    }
}

/// As [`converted`], for a numeric type.
pub(crate) fn number(form: &Edn, ty: ValueType, relation: Relation) -> Option<Edn> {
    let digits = match &form.node {
        Node::Str(text) => text.trim_ascii().to_owned(),
        Node::Long(x) => x.to_string(),
        Node::BigInt(x) => x.to_string(),
        Node::BigDec(x) => x.to_string(),
        // The shortest decimal that identifies the double, not its exact value.
        Node::Double(x) => x.to_string(),
        _ => return None,
    };
    if digits.len() as u64 > MAX_DECIMAL_DIGITS || digits.contains('_') {
        return None;
    }
    let decimal: BigDecimal = digits.parse().ok()?;
    if decimal.fractional_digit_count().unsigned_abs() > MAX_DECIMAL_DIGITS {
        return None;
    }
    match ty {
        ValueType::Double => digits.parse().ok().filter(|x: &f64| x.is_finite()).map(Edn::double),
        ValueType::Float => digits.parse().ok().filter(|x: &f32| x.is_finite()).map(float),
        ValueType::BigDec => Some(Edn::bigdec(decimal)),
        _ if decimal.is_integer() => {
            let (integer, _) = decimal.with_scale(0).into_bigint_and_exponent();
            Some(integer.to_i64().map_or_else(|| Edn::new(Node::BigInt(Arc::new(integer))), Edn::long))
        }
        _ => (relation == Relation::Order).then(|| Edn::bigdec(decimal)),
    }
}

pub(crate) fn float(x: f32) -> Edn {
    Edn::tagged("float", Edn::double(f64::from(x)))
}

/// It also accepts braces, and digits without hyphens.
fn uuid(text: &str) -> Option<u128> {
    let text = text.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')).unwrap_or(text);
    let is_bare = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    if is_bare { u128::from_str_radix(text, 16).ok() } else { parse_uuid(text) }
}

fn is_number(ty: ValueType) -> bool {
    use ValueType::{BigDec, BigInt, Double, Float, Long, Ref};
    matches!(ty, Long | Ref | BigInt | BigDec | Float | Double)
}
