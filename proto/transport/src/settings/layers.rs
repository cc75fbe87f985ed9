//! Merges the values of a file with those of variables and flags, and deserializes them.
//!
//! A variable or flag has no type of its own: `7` is a number for a numeric key, and a string for a string key. So it
//! is offered to its key as a string, then as a number or a TOML value, and then as a comma-separated list.

use std::collections::BTreeMap;

use figment::error::Kind;
use figment::providers::Serialized;
use figment::value::Value;
use figment::{Error, Figment};
use serde::de::DeserializeOwned;

/// The remaining interpretations of an override, and the error of its first one.
struct Interpretations {
    remaining: std::vec::IntoIter<Value>,
    first_error: Option<Error>,
}

/// Deserializes `file` with `overrides`, which are pairs of a key and its text.
pub(super) fn extract<'a, T: DeserializeOwned>(
    file: toml::Table,
    overrides: impl Iterator<Item = (&'a str, &'a str)>,
) -> Result<T, Error> {
    let mut layers = Figment::from(Serialized::defaults(file));
    let mut untyped = BTreeMap::new();
    for (key, text) in overrides {
        layers = layers.merge(Serialized::default(key, text));
        untyped.insert(key, Interpretations::of(key, text));
    }
    loop {
        let error = match layers.extract() {
            Err(error) if matches!(error.kind, Kind::InvalidType(..)) => error,
            result => return result,
        };
        let key = error.path.join(".");
        let Some(interpretations) = untyped.get_mut(key.as_str()) else { return Err(error) };
        let first_error = interpretations.first_error.take().unwrap_or(error);
        let Some(value) = interpretations.remaining.next() else { return Err(first_error) };
        interpretations.first_error = Some(first_error);
        layers = layers.merge(Serialized::default(&key, value));
    }
}

impl Interpretations {
    fn of(key: &str, text: &str) -> Self {
        let text = text.trim();
        let mut values = Vec::from_iter(text.parse::<u64>().map(Value::from));
        values.extend(text.parse::<toml::Value>().ok().and_then(|value| Value::serialize(value).ok()));
        values.extend(text.parse::<f64>().map(Value::from));
        if !text.starts_with('[') {
            // A key pair contains a comma, so whitespace separates them.
            let is_separator = |c: char| if key.ends_with("pairs") { c.is_whitespace() } else { c == ',' };
            let items = text.split(is_separator).map(str::trim).filter(|item| !item.is_empty());
            values.push(Vec::from_iter(items).into());
        }
        Self { remaining: values.into_iter(), first_error: None }
    }
}
