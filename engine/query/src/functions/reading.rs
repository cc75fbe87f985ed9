//! Scalar functions that convert between strings and values: parsing, printing and reading.

use annals_db::Value;
use annals_edn::{Code, Error, Node};

use super::text::text;
use super::text_builder::TextBuilder;
use crate::functions::CallResult;
use crate::values::datum::Datum;

/// The parsed value, or nil if parsing failed.
fn parsed(value: Option<Value>) -> CallResult {
    Ok(value.map_or(Datum::Nil, Datum::Value))
}

pub(super) fn parse_long(args: &[Datum]) -> CallResult {
    parsed(text("parse-long", &args[0])?.parse().ok().map(Value::Long))
}

pub(super) fn parse_double(args: &[Datum]) -> CallResult {
    let trimmed = text("parse-double", &args[0])?.trim();
    // Names of infinity and NaN have one spelling each.
    let named = trimmed.trim_start_matches(['+', '-']).starts_with(|c: char| c.is_ascii_alphabetic());
    let value = match trimmed.trim_start_matches(['+', '-']) {
        "Infinity" | "NaN" => trimmed.parse().ok(),
        _ if named => None,
        _ => trimmed.parse().ok(),
    };
    parsed(value.map(Value::Double))
}

pub(super) fn parse_boolean(args: &[Datum]) -> CallResult {
    parsed(text("parse-boolean", &args[0])?.parse().ok().map(Value::Boolean))
}

pub(super) fn parse_uuid(args: &[Datum]) -> CallResult {
    let whole = text("parse-uuid", &args[0])?;
    let form = annals_edn::read_one(&format!("#uuid \"{}\"", whole.replace(['"', '\\'], "?")));
    match form {
        Ok(form) if matches!(form.node, Node::Uuid(_)) => Datum::from_edn(&form),
        _ => Ok(Datum::Nil),
    }
}

/// Parses a number from a string, and fails if it is not one.
fn required(function: &str, args: &[Datum], parse: fn(&[Datum]) -> CallResult) -> CallResult {
    match parse(args)? {
        Datum::Nil => {
            let message = format!(
                "{function} takes a string that contains a number, not {}",
                crate::values::datum::show(&args[0])
            );
            Err(Error::new(Code::FunctionFailed, message))
        }
        number => Ok(number),
    }
}

pub(super) fn long_of(args: &[Datum]) -> CallResult {
    required("Long/parseLong", args, parse_long)
}

pub(super) fn double_of(args: &[Datum]) -> CallResult {
    required("Double/parseDouble", args, parse_double)
}

/// The first form in a string; nil if there is none.
pub(super) fn read_string(args: &[Datum]) -> CallResult {
    let whole = text("read-string", &args[0])?;
    match annals_edn::read_all(whole).map_err(Error::without_span)?.first() {
        Some(form) => Datum::from_edn(form).map_err(Error::without_span),
        None => Ok(Datum::Nil),
    }
}

pub(super) fn pr_str(args: &[Datum]) -> CallResult {
    let mut made = TextBuilder::default();
    for (at, arg) in args.iter().enumerate() {
        made.push(if at > 0 { " " } else { "" })?;
        made.push(&arg.to_edn().to_string())?;
    }
    Ok(made.into_datum())
}
