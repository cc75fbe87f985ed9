//! Parses JSON records.
//!
//! `null`, and an object without any value, mean "no value". A key that appears twice in one object is an error, since
//! one of its values would be lost.

pub mod literals;

use std::fmt;
use std::sync::Arc;

use annals_edn::{Error, Span};
use serde::de::{self, DeserializeSeed, IgnoredAny, MapAccess, SeqAccess, Visitor};

use crate::messages::{excerpt, malformed};
use crate::record::{Datum, Record};

/// True if the first non-blank line is a complete object.
pub fn is_by_lines(text: &str) -> bool {
    let first = text.lines().find(|line| !line.trim().is_empty()).unwrap_or_default();
    first.trim_start().starts_with('{') && serde_json::from_str::<IgnoredAny>(first).is_ok()
}

/// Parses one record; `None` for a blank line.
///
/// # Errors
/// For invalid JSON, a duplicate key, and a value that is not an object.
pub fn record(piece: &str) -> Result<Option<Record>, Error> {
    if piece.trim().is_empty() {
        return Ok(None);
    }
    match parse(piece) {
        Ok(Some(Datum::Record(record))) => Ok(Some(record)),
        Ok(None) if piece.trim_start().starts_with('{') => Ok(Some(Record::new())),
        Ok(_) => Err(malformed("a record must be an object: {\"name\": value, …}")),
        Err(error) => Err(malformed(message_of(&error)).at(place(piece, &error))),
    }
}

/// Parses the JSON value in a table cell.
pub fn value(text: &str) -> Option<Datum> {
    parse(text).ok().flatten()
}

fn parse(text: &str) -> serde_json::Result<Option<Datum>> {
    let mut parser = serde_json::Deserializer::from_str(text);
    let datum = DatumSeed.deserialize(&mut parser)?;
    parser.end().map(|()| datum.map(|datum| literals::restore(text, datum)))
}

/// Builds a [`Datum`] from any JSON value.
struct DatumSeed;

impl<'de> DeserializeSeed<'de> for DatumSeed {
    type Value = Option<Datum>;

    fn deserialize<D: de::Deserializer<'de>>(self, parser: D) -> Result<Self::Value, D::Error> {
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for DatumSeed {
    type Value = Option<Datum>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Self::Value, E> {
        Ok(Some(Datum::Bool(value)))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Self::Value, E> {
        Ok(Some(Datum::Long(value)))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Self::Value, E> {
        Ok(Some(i64::try_from(value).map_or_else(|_| Datum::Cell(value.to_string()), Datum::Long)))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Self::Value, E> {
        Ok(Some(Datum::Double(value)))
    }

    fn visit_str<E>(self, value: &str) -> Result<Self::Value, E> {
        Ok(Some(Datum::Text(value.to_owned())))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<Self::Value, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = array.next_element_seed(DatumSeed)? {
            items.push(item);
        }
        Ok(Some(Datum::Many(items)))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Self::Value, A::Error> {
        let mut record = Record::new();
        while let Some(key) = object.next_key::<String>()? {
            record.extend(object.next_value_seed(DatumSeed)?.map(|value| (Arc::from(key), value)));
        }
        let mut keys: Vec<&str> = record.iter().map(|(key, _)| &**key).collect();
        keys.sort_unstable();
        if let Some(pair) = keys.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(de::Error::custom(format!(
                "the key {} appears twice in one object",
                excerpt(pair[0])
            )));
        }
        let is_empty =
            |datum: &Datum| matches!(datum, Datum::Many(items) if items.iter().all(Option::is_none));
        Ok((!record.iter().all(|(_, datum)| is_empty(datum))).then_some(Datum::Record(record)))
    }
}

/// The message of a parse error, without its position.
pub fn message_of(error: &serde_json::Error) -> String {
    let message = error.to_string();
    message.rsplit_once(" at line ").map_or(message.as_str(), |(what, _)| what).to_string()
}

fn place(piece: &str, error: &serde_json::Error) -> Span {
    let before: usize = piece.split_inclusive('\n').take(error.line().saturating_sub(1)).map(str::len).sum();
    let mut start = (before + error.column().saturating_sub(1)).min(piece.len().saturating_sub(1));
    while !piece.is_char_boundary(start) {
        start -= 1;
    }
    let end = start + piece[start..].chars().next().map_or(1, char::len_utf8);
    Span { start: u32::try_from(start).unwrap_or_default(), end: u32::try_from(end).unwrap_or_default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_are_records() {
        let found = record("{\"a\": [1, null, \"x\"], \"b\": null, \"c\": {\"d\": 1.5}}").unwrap().unwrap();
        let inner = Datum::Record(vec![("d".into(), Datum::Double(1.5))]);
        let many = Datum::Many(vec![Some(Datum::Long(1)), None, Some(Datum::Text("x".into()))]);
        assert_eq!(found, [("a".into(), many), ("c".into(), inner)]);
        assert_eq!(record("  ").unwrap(), None);
    }

    #[test]
    fn errors_point_at_the_place() {
        let error = record("{\"a\": 1,}").unwrap_err();
        assert_eq!((error.message(), error.span()), ("trailing comma", Some(Span { start: 8, end: 9 })));
        assert!(record("[1]").unwrap_err().message().contains("object"));
    }
}
