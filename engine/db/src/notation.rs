//! Hints that show how to write a value of another type.

use annals_edn::{Edn, Node, read_one};

use crate::datoms::value::ValueType;
use crate::identify::{literal, show};

/// The literal of type `ty` that `form` was probably meant to be, such as `9.5M` for `9.5`.
#[must_use]
pub fn intended_literal(ty: ValueType, form: &Edn) -> Option<String> {
    const MAX_BYTES: usize = 80;
    let text = match &form.node {
        Node::Str(text) if text.len() <= MAX_BYTES => text.to_string(),
        Node::Long(_) | Node::Double(_) | Node::BigInt(_) | Node::BigDec(_) => {
            form.to_string().trim_end_matches(['M', 'N']).to_owned()
        }
        // SQL's quotes are part of a symbol.
        Node::Symbol(name) if !name.as_str().eq_ignore_ascii_case("null") => {
            name.as_str().trim_matches('\'').to_owned()
        }
        _ => return None,
    };
    let quoted = Edn::string(text.as_str());
    let written = match ty {
        ValueType::String => quoted.to_string(),
        ValueType::Keyword => format!(":{}", text.trim_start_matches(':')),
        ValueType::BigDec => format!("{text}M"),
        ValueType::Double | ValueType::Float if !text.contains(['.', 'e', 'E']) => format!("{text}.0"),
        ValueType::Long | ValueType::BigInt => text.trim_end_matches(".0").to_owned(),
        ValueType::Instant if form.as_long().is_none() => {
            format!("#inst {}", quoted.to_string().replace(' ', "T"))
        }
        ValueType::Uuid => format!("#uuid {quoted}"),
        ValueType::Uri => format!("#uri {quoted}"),
        _ => text,
    };
    let read = read_one(&written).ok()?;
    (literal(ty, &read).is_some() && show(&read) != show(form)).then_some(written)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_suggested_literal_has_the_type_and_the_same_value() {
        for (ty, given, expected) in [
            (ValueType::BigDec, "9.50", Some("9.5M")),
            (ValueType::BigDec, "9", Some("9M")),
            (ValueType::BigDec, "\"9.50\"", Some("9.50M")),
            (ValueType::BigDec, "\"nine\"", None),
            (ValueType::Double, "2", Some("2.0")),
            (ValueType::Double, "2.5M", Some("2.5")),
            (ValueType::Long, "\"3\"", Some("3")),
            (ValueType::Long, "3.0", Some("3")),
            (ValueType::Long, "3.5", None),
            (ValueType::Long, "\"1 2\"", None),
            (ValueType::String, "'Ann'", Some("\"Ann\"")),
            (ValueType::String, "NULL", None),
            (ValueType::Boolean, "\"true\"", Some("true")),
            (ValueType::Instant, "\"2025-03-01\"", Some("#inst \"2025-03-01\"")),
            (ValueType::Instant, "\"2025-03-01 10:00:00\"", Some("#inst \"2025-03-01T10:00:00\"")),
            (ValueType::Instant, "1500", None),
            (ValueType::Uuid, "\"x\"", None),
        ] {
            assert_eq!(intended_literal(ty, &read_one(given).unwrap()).as_deref(), expected, "{given}");
        }
    }
}
