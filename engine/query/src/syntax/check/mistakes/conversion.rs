//! Converts a literal to the type that it is compared with, by the rules for inputs (docs/contract.md#conversion).

use std::fmt::Display;
use std::sync::Arc;

use annals_db::identify::{MAX_DECIMAL_DIGITS, free_literal, show};
use annals_db::{ValueType, intended_literal};
use annals_edn::reader::parse_uuid;
use annals_edn::{Code, Edn, Error, Keyword, Node, Symbol, is_name};
use bigdecimal::{BigDecimal, ToPrimitive};

use super::types::{Relation, Types};
use crate::functions::by_value::spelled_instant;

/// What a literal needs in order to be compared with values of some types.
pub(super) enum Conversion {
    Unneeded,
    To(Node),
    Impossible,
}

/// Converts `form` for a comparison with values of `types`.
pub(super) fn convert(form: &Edn, types: Types, relation: Relation) -> Conversion {
    if types.relates_to(Types::of_form(form), relation) {
        return shown_float(form, types).map_or(Conversion::Unneeded, Conversion::To);
    }
    let candidates = Vec::from_iter(types.stored().filter_map(|ty| converted(form, ty, relation)));
    let Some(last) = candidates.last() else { return Conversion::Impossible };
    // With values of several types, the literal must have only one reading.
    let is_alike = |other: &Edn| Types::of_form(last).relates_to(Types::of_form(other), relation);
    match candidates.iter().all(is_alike) {
        true => Conversion::To(last.node.clone()),
        false => Conversion::Impossible,
    }
}

/// The error for comparing `subject`, whose values have `types`, with `form`.
pub(crate) fn incomparable(subject: impl Display, types: Types, form: &Edn) -> Error {
    let (shown, given) = (show(form), Types::of_form(form));
    let other = if form.is_nil() { shown.clone() } else { format!("{shown} ({given})") };
    Error::new(Code::IncomparableTypes, format!("{subject} ({types}) cannot be compared with {other}"))
        .with("value", shown)
        .with("expected", types)
        .hint(hint(types, form))
}

/// Whether `types` are only floats, and `form` is a double that no float equals.
#[inline]
pub(crate) fn equals_no_float(form: &Edn, types: Types) -> bool {
    types == ValueType::Float.into()
        && matches!(form.node, Node::Double(x) if x.is_finite() && f64::from(x as f32) != x)
}

fn hint(types: Types, form: &Edn) -> String {
    let symbol = form.as_symbol().map_or("", Symbol::as_str);
    if form.is_nil() || symbol.eq_ignore_ascii_case("null") {
        return "for an optional value, write [(nil? ?x)]; to find entities without a value, write \
                [(missing? $ ?e :some/attribute)]"
            .to_owned();
    }
    if symbol.starts_with(['<', '>', '=', '!']) {
        return format!("bind the value to a variable, and compare it: [({symbol} ?x …)]");
    }
    if let Some(double) = number(form, ValueType::Double, Relation::Equality)
        && equals_no_float(&double, types)
    {
        return format!("write #float {double}");
    }
    let intended = types.stored().find_map(|ty| intended_literal(ty, form));
    match (&form.node, intended) {
        (Node::Instant(_), _) if types.has(ValueType::Ref) => {
            "a transaction is an entity, so compare its time: [?tx :db/txInstant ?time]".to_owned()
        }
        _ if types == ValueType::Ref.into() => {
            "use an entity id, an ident or a lookup ref, or compare an attribute of the entity".to_owned()
        }
        (_, Some(intended)) => format!("write {intended}"),
        (Node::Keyword(name), _) if types.has(ValueType::String) => format!("write {:?}", name.as_str()),
        (Node::Set(_) | Node::Vector(_) | Node::List(_), _) => {
            "to test for one of several values, write [(contains? #{…} ?x)], or bind an input as [?x ...]"
                .to_owned()
        }
        _ => format!("use a value of the type {types}"),
    }
}

/// The keyword that a string spells, with or without its colon.
pub(super) fn keyword(text: &str) -> Option<Keyword> {
    let name = text.strip_prefix(':').unwrap_or(text);
    (is_name(name) && !name.starts_with(':')).then(|| Keyword::new(name))
}

/// The float that results show with the digits of the double `form`, if that is another number.
fn shown_float(form: &Edn, types: Types) -> Option<Node> {
    let Node::Double(x) = form.node else { return None };
    let narrowed = x as f32;
    let is_shown = types == ValueType::Float.into() && narrowed.to_string() == x.to_string();
    (is_shown && x.is_finite() && f64::from(narrowed) != x).then(|| float(narrowed).node)
}

fn converted(form: &Edn, ty: ValueType, relation: Relation) -> Option<Edn> {
    if Types::NUMBERS.has(ty) {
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

fn number(form: &Edn, ty: ValueType, relation: Relation) -> Option<Edn> {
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

fn float(x: f32) -> Edn {
    Edn::tagged("float", Edn::double(f64::from(x)))
}

/// It also accepts braces, and digits without hyphens.
fn uuid(text: &str) -> Option<u128> {
    let text = text.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')).unwrap_or(text);
    let is_bare = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    if is_bare { u128::from_str_radix(text, 16).ok() } else { parse_uuid(text) }
}
