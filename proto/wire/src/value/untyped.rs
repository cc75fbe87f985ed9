//! Request values whose type the sender does not know: `number_value`, `text_value` and `decimal_value`.
//!
//! As a form, such a value is a tagged literal. It keeps that representation until the schema gives it a type (see
//! `db::Untyped`), or [`without_schema`] gives it its natural one.

use std::sync::Arc;

use annals_edn::{Edn, Node};

use super::decimal::Decimal;

pub(crate) const NUMBER_TAG: &str = "annals/number";
pub(crate) const TEXT_TAG: &str = "annals/text";
pub(crate) const DECIMAL_TAG: &str = "annals/decimal";

/// The contents of an untyped value.
#[derive(Clone, Copy)]
pub(crate) enum Literal<'a> {
    Number(f64),
    Text(&'a Arc<str>),
    Decimal(&'a str),
}

/// A string that takes the type of its attribute. It is sent as `text_value`.
#[must_use]
pub fn untyped_text(text: &str) -> Edn {
    Edn::tagged(TEXT_TAG, Edn::string(text))
}

/// A number in JSON's notation that takes the type of its attribute. It is sent as `decimal_value`.
#[must_use]
pub fn untyped_decimal(literal: &str) -> Edn {
    Edn::tagged(DECIMAL_TAG, Edn::string(literal))
}

/// The literal of an [`untyped_text`] or an [`untyped_decimal`].
#[must_use]
pub fn untyped_literal(form: &Edn) -> Option<&str> {
    match Literal::of(&form.node)? {
        Literal::Text(text) => Some(text),
        Literal::Decimal(literal) => Some(literal),
        Literal::Number(_) => None,
    }
}

/// Gives every untyped value in `form` its natural type, as if it had no attribute. Spans are preserved.
///
/// Untyped text becomes a string. A decimal becomes a long or a bigint, or a double if it has a fraction or an
/// exponent. It becomes a bigdec if a double would lose any of its digits. An invalid or oversized decimal stays
/// untyped, and is rejected by [`requested`](super::requested).
pub fn without_schema(form: &mut Edn) {
    if let Some(literal) = Literal::of(&form.node) {
        if let Some(node) = literal.natural() {
            form.node = node;
        }
        return;
    }
    match &mut form.node {
        Node::Tagged(_, inner) => without_schema(inner),
        Node::Vector(items) | Node::List(items) | Node::Set(items) => {
            items.iter_mut().for_each(without_schema);
        }
        Node::Map(entries) => {
            for (key, value) in entries {
                without_schema(key);
                without_schema(value);
            }
        }
        _ => {}
    }
}

impl<'a> Literal<'a> {
    pub(crate) fn of(node: &'a Node) -> Option<Literal<'a>> {
        let Node::Tagged(tag, inner) = node else { return None };
        match (tag.as_str(), &inner.node) {
            (NUMBER_TAG, Node::Double(x)) => Some(Literal::Number(*x)),
            (TEXT_TAG, Node::Str(text)) => Some(Literal::Text(text)),
            (DECIMAL_TAG, Node::Str(literal)) => Some(Literal::Decimal(literal)),
            _ => None,
        }
    }

    /// The value if it has no attribute. `None` for an invalid decimal.
    pub(crate) fn natural(self) -> Option<Node> {
        match self {
            Literal::Number(x) => Some(natural_number(x)),
            Literal::Text(text) => Some(Node::Str(text.clone())),
            Literal::Decimal(literal) => Decimal::parse(literal).ok().map(|decimal| decimal.natural()),
        }
    }
}

/// A long if `x` is a whole number in range, and a double otherwise.
pub(crate) fn natural_number(x: f64) -> Node {
    // 2^63 is exact as a double, unlike the largest long.
    let is_long = x.fract() == 0.0 && (-(2_f64.powi(63))..2_f64.powi(63)).contains(&x);
    if is_long { Node::Long(x as i64) } else { Node::Double(x) }
}
