//! The merged configuration before deserialization: TOML values, overridden by untyped strings.
//!
//! Variables and flags are strings, which are parsed as the type of their key. `7` is a number for a numeric key and a
//! string for a string key. A list is comma-separated or TOML, and a table is TOML.

use std::collections::BTreeMap;
use std::collections::btree_map::IntoIter;
use std::fmt::{self, Display};

use serde::de::value::StrDeserializer;
use serde::de::{self, DeserializeSeed, Deserializer, IntoDeserializer, MapAccess, Visitor};

/// A value that may contain untyped strings.
#[derive(Clone, Debug)]
pub(super) enum Value {
    Toml(toml::Value),
    Text(String),
    Table(BTreeMap<String, Value>),
}

impl From<toml::Value> for Value {
    fn from(value: toml::Value) -> Self {
        match value {
            toml::Value::Table(table) => {
                Value::Table(table.into_iter().map(|(key, value)| (key, value.into())).collect())
            }
            value => Value::Toml(value),
        }
    }
}

impl Value {
    /// Sets a key such as `tls.cert` to `text`.
    pub(super) fn put(&mut self, key: &str, text: &str) {
        if !matches!(self, Value::Table(_)) {
            *self = Value::Table(BTreeMap::new());
        }
        let Value::Table(table) = self else { return };
        match key.split_once('.') {
            None => drop(table.insert(key.to_owned(), Value::Text(text.to_owned()))),
            Some((first, rest)) => {
                table.entry(first.to_owned()).or_insert(Value::Table(BTreeMap::new())).put(rest, text);
            }
        }
    }
}

/// A deserialization error and the key that caused it.
#[derive(Debug)]
pub(super) struct ReadError {
    pub(super) message: String,
    /// From the inside out.
    path: Vec<String>,
}

impl ReadError {
    /// The key at fault, `tls.cert`; that of the table for one that is missing or unknown in it.
    pub(super) fn key(&self) -> String {
        let names: Vec<&str> = self.path.iter().rev().map(String::as_str).collect();
        names.join(".")
    }
}

impl Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for ReadError {}

impl de::Error for ReadError {
    fn custom<T: Display>(message: T) -> Self {
        Self { message: message.to_string(), path: Vec::new() }
    }
}

impl From<toml::de::Error> for ReadError {
    fn from(error: toml::de::Error) -> Self {
        de::Error::custom(error.message())
    }
}

/// Parses a string as a TOML value.
fn written(text: &str) -> Result<toml::Value, ReadError> {
    let mut table: toml::Table = toml::from_str(&format!("value = {text}"))?;
    table.remove("value").ok_or_else(|| de::Error::custom("missing value"))
}

macro_rules! numbers {
    ($($method:ident $visit:ident $type:ty),* $(,)?) => {
        $(fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadError> {
            match self {
                Value::Text(text) => match text.trim().parse::<$type>() {
                    Ok(value) => visitor.$visit(value),
                    Err(_) => Err(de::Error::invalid_value(de::Unexpected::Str(&text), &visitor)),
                },
                value => value.deserialize_any(visitor),
            }
        })*
    };
}

impl<'de> Deserializer<'de> for Value {
    type Error = ReadError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadError> {
        match self {
            Value::Toml(value) => Ok(value.deserialize_any(visitor)?),
            Value::Text(text) => visitor.visit_string(text),
            Value::Table(table) => visitor.visit_map(Entries { rest: table.into_iter(), value: None }),
        }
    }

    numbers! {
        deserialize_bool visit_bool bool,
        deserialize_i8 visit_i8 i8,
        deserialize_i16 visit_i16 i16,
        deserialize_i32 visit_i32 i32,
        deserialize_i64 visit_i64 i64,
        deserialize_u8 visit_u8 u8,
        deserialize_u16 visit_u16 u16,
        deserialize_u32 visit_u32 u32,
        deserialize_u64 visit_u64 u64,
        deserialize_f32 visit_f32 f32,
        deserialize_f64 visit_f64 f64,
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadError> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, ReadError> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadError> {
        match self {
            Value::Text(text) if !text.trim_start().starts_with('[') => {
                let items = text.split(',').map(str::trim).filter(|item| !item.is_empty());
                let items: Vec<Value> = items.map(|item| Value::Text(item.to_owned())).collect();
                visitor.visit_seq(de::value::SeqDeserializer::new(items.into_iter()))
            }
            Value::Text(text) => Ok(written(&text)?.deserialize_any(visitor)?),
            value => value.deserialize_any(visitor),
        }
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReadError> {
        match self {
            Value::Text(text) => Value::from(written(&text)?).deserialize_any(visitor),
            value => value.deserialize_any(visitor),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, ReadError> {
        self.deserialize_map(visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, ReadError> {
        match self {
            Value::Text(text) => {
                let text: StrDeserializer<'_, ReadError> = text.as_str().into_deserializer();
                text.deserialize_enum(name, variants, visitor)
            }
            Value::Toml(value) => Ok(value.deserialize_enum(name, variants, visitor)?),
            Value::Table(_) => Err(de::Error::invalid_type(de::Unexpected::Map, &"a name")),
        }
    }

    serde::forward_to_deserialize_any! {
        char str string bytes byte_buf unit unit_struct tuple tuple_struct identifier ignored_any
    }
}

impl IntoDeserializer<'_, ReadError> for Value {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

/// The entries of a table. Adds the entry's key to any error.
struct Entries {
    rest: IntoIter<String, Value>,
    value: Option<(String, Value)>,
}

impl<'de> MapAccess<'de> for Entries {
    type Error = ReadError;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, ReadError> {
        let Some((key, value)) = self.rest.next() else { return Ok(None) };
        let name: StrDeserializer<'_, ReadError> = key.as_str().into_deserializer();
        let read = seed.deserialize(name)?;
        self.value = Some((key, value));
        Ok(Some(read))
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, ReadError> {
        let (key, value) = self.value.take().expect("a key was asked for first");
        seed.deserialize(value).map_err(|mut cause| {
            cause.path.push(key);
            cause
        })
    }
}
