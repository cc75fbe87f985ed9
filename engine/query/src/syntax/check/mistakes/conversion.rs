//! Converts a literal to the type that it is compared with, by the rules for inputs (docs/contract.md#conversion).

use std::fmt::Display;

use annals_db::identify::show;
use annals_db::{ValueType, intended_literal};
use annals_edn::{Code, Edn, Error, Keyword, Node, Symbol};

use super::types::{Relation, Types};
use crate::functions::conversion::{converted, float, number};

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

/// `form` as a value that can be compared with those of the attribute `name`, whose type is `ty`.
pub(super) fn converted_or_same(
    name: &Keyword,
    form: &Edn,
    ty: ValueType,
    relation: Relation,
) -> Result<Edn, Error> {
    match convert(form, ty.into(), relation) {
        Conversion::Unneeded => Ok(form.clone()),
        Conversion::To(node) => Ok(Edn::new(node)),
        Conversion::Impossible => Err(incomparable(name, ty.into(), form).at(form.span)),
    }
}

/// The error for an ident or a lookup ref in the place of a reference in the tuple `subject`.
pub(crate) fn identifier_in_tuple(subject: impl Display, form: &Edn) -> Error {
    incomparable(subject, ValueType::Ref.into(), form)
        .hint(format!("a tuple holds ids, so build it: [(entid $ {form}) ?id] [(tuple … ?id …) ?key]"))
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

/// The float that results show with the digits of the double `form`, if that is another number.
fn shown_float(form: &Edn, types: Types) -> Option<Node> {
    let Node::Double(x) = form.node else { return None };
    let narrowed = x as f32;
    let is_shown = types == ValueType::Float.into() && narrowed.to_string() == x.to_string();
    (is_shown && x.is_finite() && f64::from(narrowed) != x).then(|| float(narrowed).node)
}
