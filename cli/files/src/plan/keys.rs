//! Checks that distinct keys stay distinct: two spellings of one value would silently merge their records.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};

use annals_edn::{Code, Edn, Error, Node};

use super::fields::Field;
use super::types::type_flag;
use crate::{Datum, Record, Source, Type};

/// One value of a key.
#[derive(PartialEq, Eq, Hash)]
enum Key {
    /// The bits of a JSON number.
    Number(u64),
    /// What [`stored`] returns for a string or a cell.
    Spelled(String),
}

/// Checks the key `field`, whose values are found by following the column names of `path`.
///
/// # Errors
/// `INVALID_ARGUMENT` for the first two values that are spelled differently and read as equal.
pub fn check(source: &Source, path: &[String], field: &Field, is_new: bool) -> Result<(), Error> {
    let (hasher, value_type) = (RandomState::new(), &field.attribute.value_type);
    let suspects = suspects(keys(source, path, field), &hasher);
    if suspects.is_empty() {
        return Ok(());
    }
    let (mut seen, column) = (HashMap::<Key, (usize, String)>::new(), path.last().map_or("", String::as_str));
    for (at, key, text) in
        keys(source, path, field).filter(|(_, key, _)| suspects.contains(&hasher.hash_one(key)))
    {
        match (seen.get(&key), &key) {
            (None, _) => _ = seen.insert(key, (at, text)),
            (Some((first_at, _)), Key::Number(_)) => {
                return Err(equal_numbers(column, value_type, [source.line(*first_at), source.line(at)]));
            }
            (Some((_, first)), _) if *first == text => {}
            (Some((first_at, first)), _) => {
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

/// Rejects a key whose times are truncated to milliseconds, because one of them could identify the entity of another file.
///
/// # Errors
/// `INVALID_ARGUMENT`.
pub fn check_precision(column: &str, field: &Field, is_truncated: bool, is_new: bool) -> Result<(), Error> {
    if !is_truncated || field.attribute.value_type != Type::Instant {
        return Ok(());
    }
    let message =
        format!("the key {column:?} has times finer than a millisecond, which an instant cannot tell apart");
    let apart = if is_new { type_flag(column, "string") } else { "a new string attribute".to_owned() };
    let truncate = type_flag(column, "instant");
    Err(Error::new(Code::InvalidArgument, message)
        .hint(format!("{apart} keeps them distinct, {truncate} truncates them")))
}

/// Each key with its record and its spelling. That of a JSON number is unknown.
fn keys(source: &Source, path: &[String], field: &Field) -> impl Iterator<Item = (usize, Key, String)> {
    let value_type = &field.attribute.value_type;
    source.parsed().flat_map(move |(at, record)| {
        let mut values = Vec::new();
        collect(&record, path, &mut values);
        let key = |datum: &Datum| match datum {
            Datum::Double(number, _) if source.sheet().is_none() => {
                Some((at, Key::Number(number.to_bits()), String::new()))
            }
            Datum::Cell(text) | Datum::Text(text) => {
                let value = value_type.read(datum, field.spelling)?;
                Some((at, Key::Spelled(stored(&value, value_type)), text.trim().to_owned()))
            }
            _ => None,
        };
        Vec::from_iter(values.into_iter().filter_map(key))
    })
}

/// The hashes of the keys that may have several spellings. The keys themselves would take far more memory.
fn suspects(keys: impl Iterator<Item = (usize, Key, String)>, hasher: &RandomState) -> HashSet<u64> {
    let hashed = keys.enumerate().map(|(count, (_, key, text))| match key {
        Key::Number(_) => (hasher.hash_one(&key), count as u64),
        Key::Spelled(_) => (hasher.hash_one(&key), hasher.hash_one(text)),
    });
    let mut hashed = Vec::from_iter(hashed);
    hashed.sort_unstable();
    hashed.dedup();
    hashed.windows(2).filter(|pair| pair[0].0 == pair[1].0).map(|pair| pair[0].0).collect()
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
        Datum::Null => {}
        _ if path.is_empty() => values.push(datum),
        _ => {}
    }
}
