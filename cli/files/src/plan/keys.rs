//! Checks that distinct keys stay distinct: two spellings of one value would silently merge their records.

use std::collections::HashMap;

use annals_edn::{Code, Edn, Error, Node};

use super::fields::Field;
use super::types::type_flag;
use crate::{Datum, Record, Source, Type};

/// Checks the key `field`, whose values are found by following the column names of `path`.
///
/// # Errors
/// `INVALID_ARGUMENT` for the first two values that are spelled differently and read as equal.
pub fn check(source: &Source, path: &[String], field: &Field, is_new: bool) -> Result<(), Error> {
    let mut seen = HashMap::<String, (usize, String)>::new();
    let (mut numbers, column) = (HashMap::new(), path.last().map_or("", String::as_str));
    for (at, record) in source.parsed() {
        let mut values = Vec::new();
        collect(&record, path, &mut values);
        for datum in values {
            let value_type = &field.attribute.value_type;
            if let (Datum::Double(number), None) = (datum, source.sheet())
                && let Some(first_at) = numbers.insert(number.to_bits(), at)
            {
                return Err(equal_numbers(column, value_type, [source.line(first_at), source.line(at)]));
            }
            let (Datum::Cell(text) | Datum::Text(text)) = datum else { continue };
            let text = text.trim();
            let Some(value) = value_type.read(datum, field.spelling) else { continue };
            let (first_at, first) =
                seen.entry(stored(&value, value_type)).or_insert_with(|| (at, text.to_owned()));
            if *first != text {
                let (one, other) = (source.line(*first_at), source.line(at));
                let message = format!(
                    "the keys {first:?} in line {one} and {text:?} in line {other}, column {column:?}, are the same \
                     {value_type}"
                );
                let apart = match is_new {
                    true => type_flag(column, "string"),
                    false => "a new string attribute".to_owned(),
                };
                let merged = type_flag(column, &value_type.to_string());
                let hint = format!("{apart} keeps them distinct, {merged} merges their records");
                return Err(Error::new(Code::InvalidArgument, message).hint(hint));
            }
        }
    }
    Ok(())
}

/// The parser does not keep the spelling of a JSON number, so equal keys may have been `1.1` and `1.10`.
fn equal_numbers(column: &str, value_type: &Type, [one, other]: [usize; 2]) -> Error {
    let message = format!("the keys in line {one} and line {other}, column {column:?}, are the same number");
    let merged = type_flag(column, &value_type.to_string());
    Error::new(Code::InvalidArgument, message).hint(format!(
        "write them as JSON strings to keep 1.1 and 1.10 distinct; {merged} merges their records"
    ))
}

/// A string that is equal for two values exactly if the database considers them equal.
fn stored(value: &Edn, value_type: &Type) -> String {
    match &value.node {
        Node::BigDec(decimal) => decimal.normalized().to_string(),
        // Adding zero turns -0.0 into 0.0.
        Node::Double(double) if *value_type == Type::Float => (*double as f32 + 0.0).to_string(),
        Node::Double(double) => (double + 0.0).to_string(),
        _ => value.to_string(),
    }
}

fn collect<'a>(record: &'a Record, path: &[String], values: &mut Vec<&'a Datum>) {
    let Some((first, rest)) = path.split_first() else { return };
    for (_, datum) in record.iter().filter(|(name, _)| **name == **first) {
        descend(datum, rest, values);
    }
}

fn descend<'a>(datum: &'a Datum, path: &[String], values: &mut Vec<&'a Datum>) {
    match datum {
        Datum::Many(items) => items.iter().flatten().for_each(|item| descend(item, path, values)),
        Datum::Record(record) => collect(record, path, values),
        _ if path.is_empty() => values.push(datum),
        _ => {}
    }
}
