//! Conversion between database values, columns and datoms and their protobuf messages.
//!
//! A column is encoded in the most compact kind that can represent it. Values are boxed per row only if a column has
//! mixed types.

mod column;
pub(crate) mod datoms;
pub(crate) mod encoded_forms;
mod input;
mod limits;
mod untyped;

pub use column::{column_from_wire, column_in_format, column_to_wire};
pub use datoms::{DatomChunk, datoms_of};
pub use input::{components, entity, rows, tx_data};
pub use limits::{limits_from_wire, limits_to_wire};
pub use untyped::Untyped;

use std::sync::Arc;

use annals_db::{EntityId, Incarnation, Keyword, Symbol, Value, ValueRef};
use annals_edn::{Code, Error};
use bytes::Bytes;

use crate::v1;
use crate::v1::value::Kind;
use crate::value::{bigdec, bigdec_text, bigint, invalid, nil, uuid, uuid_bytes};

/// Encodes an incarnation as 16 bytes.
#[must_use]
pub fn incarnation_to_wire(incarnation: Incarnation) -> Bytes {
    Bytes::copy_from_slice(&incarnation.to_bytes())
}

/// Decodes an incarnation. Returns `None` unless there are exactly 16 bytes.
#[must_use]
pub fn incarnation_from_wire(bytes: &[u8]) -> Option<Incarnation> {
    bytes.try_into().ok().map(Incarnation::from_bytes)
}

/// The error for a database that does not exist.
#[must_use]
pub fn not_found(name: &str) -> Error {
    let message = match name {
        "" => "the request does not specify a database".to_owned(),
        _ => format!("database '{name}' does not exist"),
    };
    Error::new(Code::DbNotFound, message)
        .with("database", name)
        .hint("list the databases with 'annals db list', or create one with 'annals db create NAME'")
}

/// Converts a value to a message.
#[must_use]
pub fn value_to_wire(value: ValueRef<'_>) -> v1::Value {
    v1::Value {
        kind: Some(match value {
            ValueRef::Boolean(value) => Kind::BooleanValue(value),
            ValueRef::Long(value) => Kind::LongValue(value),
            ValueRef::Ref(id) => Kind::RefValue(id.0),
            ValueRef::BigInt(value) => Kind::BigintValue(value.to_string()),
            ValueRef::Float(value) => Kind::FloatValue(value),
            ValueRef::Double(value) => Kind::DoubleValue(value),
            ValueRef::BigDec(value) => Kind::BigdecValue(bigdec_text(value)),
            ValueRef::Instant(millis) => Kind::InstantValue(millis),
            ValueRef::Uuid(bits) => Kind::UuidValue(uuid_bytes(bits.bits())),
            ValueRef::Keyword(text) => Kind::KeywordValue(text.to_owned()),
            ValueRef::Symbol(text) => Kind::SymbolValue(text.to_owned()),
            ValueRef::String(text) => Kind::StringValue(text.to_owned()),
            ValueRef::Uri(text) => Kind::UriValue(text.to_owned()),
            ValueRef::Bytes(bytes) => Kind::BytesValue(Bytes::copy_from_slice(bytes)),
            ValueRef::Tuple(slots) => Kind::TupleValue(v1::ValueList {
                values: slots.iter().map(|slot| slot_to_wire(slot.as_ref())).collect(),
            }),
        }),
    }
}

fn slot_to_wire(slot: Option<&Value>) -> v1::Value {
    slot.map_or_else(nil, |value| value_to_wire(value.as_ref()))
}

/// Converts a message written by a server to a value, or to `None` for nil. Tokens from earlier versions encode nil as
/// a value without a kind.
///
/// # Errors
/// [`annals_edn::Code::InvalidArgument`] if the value cannot be stored in an attribute.
pub fn value_from_wire(value: &v1::Value) -> Result<Option<Value>, Error> {
    let Some(kind) = &value.kind else { return Ok(None) };
    Ok(Some(match kind {
        Kind::NilValue(_) => return Ok(None),
        Kind::StringValue(text) => Value::String(text.as_str().into()),
        Kind::KeywordValue(text) => Value::Keyword(Keyword::new(text.as_str())),
        Kind::SymbolValue(text) => Value::Symbol(Symbol::new(text.as_str())),
        Kind::BooleanValue(value) => Value::Boolean(*value),
        Kind::LongValue(value) => Value::Long(*value),
        Kind::BigintValue(text) => Value::BigInt(Arc::new(bigint(text)?)),
        Kind::DoubleValue(value) => Value::Double(*value),
        Kind::FloatValue(value) => Value::Float(*value),
        Kind::BigdecValue(text) => Value::BigDec(Arc::new(bigdec(text)?)),
        Kind::InstantValue(millis) => Value::Instant(*millis),
        Kind::UuidValue(bytes) => Value::Uuid(uuid(bytes)?.into()),
        Kind::UriValue(text) => Value::Uri(text.as_str().into()),
        Kind::BytesValue(bytes) => Value::Bytes(bytes.as_ref().into()),
        Kind::RefValue(id) if *id <= EntityId::MAX.0 => Value::Ref(EntityId(*id)),
        Kind::TupleValue(list) | Kind::VectorValue(list) => {
            Value::Tuple(list.values.iter().map(value_from_wire).collect::<Result<Arc<[_]>, _>>()?)
        }
        other => return Err(invalid("attribute value", format!("{other:?}"))),
    }))
}

#[cfg(test)]
mod tests;
