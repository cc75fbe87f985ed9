//! The values of one attribute in a leaf: one typed stream, in row order.
//!
//! ```text
//! 1  encoding: 0 packed integers, 1 raw 4 bytes, 2 raw 8 bytes, 3 raw 16 bytes, 4 texts, 5 encoded values
//! 1  type tag (0 with encoding 5: each value has its own)
//!    the stream: packed column | 4, 8 or 16 bytes per row | texts | one value after the other
//! ```
//! Booleans, longs, refs and instants are packed; floats 4, doubles 8, uuids 16 bytes; keywords, symbols, strings, uris
//! and bytes are texts; the others, and streams of several types, are encoded and decoded once at load.

use std::sync::Arc;

use super::packed::{PackedIntegers, put_packed};
use super::texts::{TextPlaces, put_texts};
use crate::Result;
use crate::datoms::codec::{Reader, damaged, put_value};
use crate::datoms::column::{Column, TextColumn};
use crate::datoms::decimal::DecimalColumn;
use crate::datoms::id::EntityId;
use crate::datoms::packed_column::PackedColumn;
use crate::datoms::value::{Value, ValueRef, ValueType};

const PACKED: u8 = 0;
const RAW_4: u8 = 1;
const RAW_8: u8 = 2;
const RAW_16: u8 = 3;
const TEXTS: u8 = 4;
const VALUES: u8 = 5;

/// A stream; what is not decoded stays in the payload.
#[derive(Debug)]
pub(crate) enum ValueStream {
    Boolean(PackedIntegers),
    Long(PackedIntegers),
    Ref(PackedIntegers),
    Instant(PackedIntegers),
    /// offset in the payload
    Float(usize),
    Double(usize),
    Uuid(usize),
    Text(ValueType, TextPlaces),
    Decimals(DecimalColumn),
    Values(Box<[Value]>),
}

fn fixed<const N: usize>(payload: &[u8], start: usize, i: usize) -> [u8; N] {
    payload[start + i * N..start + (i + 1) * N].try_into().expect("a slice of N bytes")
}

fn text<'a>(payload: &'a [u8], texts: &TextPlaces, i: usize) -> &'a str {
    std::str::from_utf8(&payload[texts.range(payload, i)]).expect("checked when the segment was read")
}

impl ValueStream {
    /// Value `i`. O(1).
    #[inline]
    pub(crate) fn get<'a>(&'a self, payload: &'a [u8], i: usize) -> ValueRef<'a> {
        match self {
            ValueStream::Boolean(x) => ValueRef::Boolean(x.get(payload, i) != 0),
            ValueStream::Long(x) => ValueRef::Long(x.get(payload, i)),
            ValueStream::Ref(x) => ValueRef::Ref(EntityId(x.get(payload, i) as u64)),
            ValueStream::Instant(x) => ValueRef::Instant(x.get(payload, i)),
            ValueStream::Float(at) => ValueRef::Float(f32::from_le_bytes(fixed(payload, *at, i))),
            ValueStream::Double(at) => ValueRef::Double(f64::from_le_bytes(fixed(payload, *at, i))),
            ValueStream::Uuid(at) => ValueRef::Uuid(u128::from_le_bytes(fixed(payload, *at, i)).into()),
            ValueStream::Text(ValueType::Bytes, x) => ValueRef::Bytes(&payload[x.range(payload, i)]),
            ValueStream::Text(ValueType::Keyword, x) => ValueRef::Keyword(text(payload, x, i)),
            ValueStream::Text(ValueType::Symbol, x) => ValueRef::Symbol(text(payload, x, i)),
            ValueStream::Text(ValueType::Uri, x) => ValueRef::Uri(text(payload, x, i)),
            ValueStream::Text(_, x) => ValueRef::String(text(payload, x, i)),
            ValueStream::Decimals(x) => x.get(i),
            ValueStream::Values(x) => x[i].as_ref(),
        }
    }

    /// Appends the values `rows` to `column`: without boxing where the column has the stream's type.
    pub(crate) fn copy_into(
        &self,
        payload: &Arc<[u8]>,
        rows: std::ops::Range<usize>,
        column: &mut PackedColumn,
    ) {
        match (self, column) {
            (ValueStream::Decimals(x), out) => out.extend_decimals(x.rows()[rows].iter().copied()),
            (_, PackedColumn::Plain(out)) => self.copy_plain(payload, rows, out),
            (_, out) => rows.for_each(|i| out.push(self.get(payload, i))),
        }
    }

    fn copy_plain(&self, payload: &Arc<[u8]>, rows: std::ops::Range<usize>, column: &mut Column) {
        column.reserve(rows.len());
        match (self, column) {
            (ValueStream::Boolean(x), Column::Boolean(out)) => x.each(payload, rows, |n| out.push(n != 0)),
            (ValueStream::Long(x), Column::Long(out)) => x.each(payload, rows, |n| out.push(n)),
            (ValueStream::Instant(x), Column::Instant(out)) => x.each(payload, rows, |n| out.push(n)),
            (ValueStream::Ref(x), Column::Ref(out)) => x.each(payload, rows, |n| out.push(n as u64)),
            (ValueStream::Double(at), Column::Double(out)) => {
                out.extend(rows.map(|i| f64::from_le_bytes(fixed(payload, *at, i))));
            }
            (ValueStream::Uuid(at), Column::Uuid(out)) => {
                out.extend(rows.map(|i| u128::from_le_bytes(fixed(payload, *at, i))));
            }
            (ValueStream::Text(ValueType::Keyword, x), Column::Keyword(out))
            | (ValueStream::Text(ValueType::String, x), Column::String(out)) => share(x, payload, rows, out),
            (_, out) => rows.for_each(|i| out.push(self.get(payload, i))),
        }
    }

    /// All its values as a column. Strings are copied to a separate buffer that is known to be valid UTF-8.
    pub(crate) fn dense(&self, payload: &Arc<[u8]>, rows: usize) -> PackedColumn {
        let texts = |texts: &TextPlaces| {
            let (text, start) = texts.text(payload);
            let views = (0..rows).map(|i| {
                let range = texts.range(payload, i);
                (range.start - start) as u32..(range.end - start) as u32
            });
            TextColumn::of_views(text.into(), views)
        };
        match self {
            ValueStream::Text(ValueType::Keyword, x) => Column::Keyword(texts(x)).into(),
            ValueStream::Text(ValueType::String, x) => Column::String(texts(x)).into(),
            _ => {
                let mixed = matches!(self, ValueStream::Values(_));
                let mut column = PackedColumn::of(self.value_type().filter(|_| !mixed));
                self.copy_into(payload, 0..rows, &mut column);
                column
            }
        }
    }

    pub(crate) fn value_type(&self) -> Option<ValueType> {
        match self {
            ValueStream::Boolean(_) => Some(ValueType::Boolean),
            ValueStream::Long(_) => Some(ValueType::Long),
            ValueStream::Ref(_) => Some(ValueType::Ref),
            ValueStream::Instant(_) => Some(ValueType::Instant),
            ValueStream::Float(_) => Some(ValueType::Float),
            ValueStream::Double(_) => Some(ValueType::Double),
            ValueStream::Uuid(_) => Some(ValueType::Uuid),
            ValueStream::Text(ty, _) => Some(*ty),
            ValueStream::Decimals(_) => Some(ValueType::BigDec),
            ValueStream::Values(values) => values.first().map(Value::value_type),
        }
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        match self {
            ValueStream::Boolean(x)
            | ValueStream::Long(x)
            | ValueStream::Ref(x)
            | ValueStream::Instant(x) => x.heap_bytes(),
            ValueStream::Float(_) | ValueStream::Double(_) | ValueStream::Uuid(_) => 0,
            ValueStream::Text(_, texts) => texts.heap_bytes(),
            // Big numbers and tuples own additional heap memory; an estimate is enough for the cache.
            ValueStream::Values(values) => values.len() * 64,
            // Any reader may box them without notifying the cache.
            ValueStream::Decimals(decimals) => decimals.rows().len() * 64,
        }
    }

    /// Reads a stream of `rows` values.
    pub(crate) fn read(reader: &mut Reader<'_>, payload: &[u8], rows: usize) -> Result<ValueStream> {
        let (encoding, tag) = (reader.u8()?, reader.u8()?);
        let ty = ValueType::from_tag(tag);
        match (encoding, ty) {
            (PACKED, Some(ty)) => read_packed(reader, ty, rows),
            (RAW_4, Some(ValueType::Float)) => Ok(ValueStream::Float(raw(reader, rows, 4)?)),
            (RAW_8, Some(ValueType::Double)) => Ok(ValueStream::Double(raw(reader, rows, 8)?)),
            (RAW_16, Some(ValueType::Uuid)) => Ok(ValueStream::Uuid(raw(reader, rows, 16)?)),
            (TEXTS, Some(ty)) if is_text(ty) => {
                Ok(ValueStream::Text(ty, TextPlaces::read(reader, payload, rows, ty != ValueType::Bytes)?))
            }
            (VALUES, None) if tag == 0 => read_values(reader, rows),
            _ => Err(damaged("unknown value stream encoding")),
        }
    }
}

fn share(texts: &TextPlaces, payload: &Arc<[u8]>, rows: std::ops::Range<usize>, out: &mut TextColumn) {
    let buffer = out.share(payload);
    for i in rows {
        let range = texts.range(payload, i);
        out.push_shared(buffer, range.start as u32, range.len() as u32);
    }
}

fn is_text(ty: ValueType) -> bool {
    use ValueType::{Bytes, Keyword, String, Symbol, Uri};
    matches!(ty, Bytes | Keyword | String | Symbol | Uri)
}

fn read_packed(reader: &mut Reader<'_>, ty: ValueType, rows: usize) -> Result<ValueStream> {
    let packed = PackedIntegers::read(reader, rows)?;
    match ty {
        ValueType::Boolean => Ok(ValueStream::Boolean(packed)),
        ValueType::Long => Ok(ValueStream::Long(packed)),
        ValueType::Ref => Ok(ValueStream::Ref(packed)),
        ValueType::Instant => Ok(ValueStream::Instant(packed)),
        _ => Err(damaged("invalid type for a packed stream")),
    }
}

fn raw(reader: &mut Reader<'_>, rows: usize, width: usize) -> Result<usize> {
    let start = reader.position();
    reader.take(rows * width)?;
    Ok(start)
}

fn read_values(reader: &mut Reader<'_>, rows: usize) -> Result<ValueStream> {
    if rows > reader.left() {
        return Err(damaged("value stream is truncated"));
    }
    if let Some(decimals) = reader.decimals(rows) {
        return Ok(ValueStream::Decimals(decimals));
    }
    Ok(ValueStream::Values((0..rows).map(|_| reader.value()).collect::<Result<_>>()?))
}

/// Writes what [`ValueStream::read`] reads.
pub(crate) fn put_stream(out: &mut Vec<u8>, values: &[ValueRef<'_>]) {
    let first = values.first().map_or(ValueType::Tuple, ValueRef::value_type);
    let mixed = values.iter().any(|value| value.value_type() != first);
    let encoding = match first {
        _ if mixed => VALUES,
        ValueType::Boolean | ValueType::Long | ValueType::Ref | ValueType::Instant => PACKED,
        ValueType::Float => RAW_4,
        ValueType::Double => RAW_8,
        ValueType::Uuid => RAW_16,
        ty if is_text(ty) => TEXTS,
        _ => VALUES,
    };
    out.push(encoding);
    out.push(if encoding == VALUES { 0 } else { first as u8 });
    match encoding {
        PACKED => put_packed(out, &values.iter().map(integer).collect::<Vec<_>>()),
        TEXTS => put_texts(out, &values.iter().map(text_bytes).collect::<Vec<_>>()),
        VALUES => values.iter().for_each(|value| put_value(out, *value)),
        _ => values.iter().for_each(|value| put_raw(out, value)),
    }
}

fn integer(value: &ValueRef<'_>) -> i64 {
    match value {
        ValueRef::Boolean(x) => i64::from(*x),
        ValueRef::Long(x) | ValueRef::Instant(x) => *x,
        ValueRef::Ref(x) => x.0 as i64,
        _ => unreachable!("only integers are packed"),
    }
}

fn text_bytes<'a>(value: &ValueRef<'a>) -> &'a [u8] {
    match *value {
        ValueRef::Keyword(x) | ValueRef::Symbol(x) | ValueRef::String(x) | ValueRef::Uri(x) => x.as_bytes(),
        ValueRef::Bytes(x) => x,
        _ => unreachable!("only texts and bytes are texts"),
    }
}

fn put_raw(out: &mut Vec<u8>, value: &ValueRef<'_>) {
    match value {
        ValueRef::Float(x) => out.extend_from_slice(&x.to_le_bytes()),
        ValueRef::Double(x) => out.extend_from_slice(&x.to_le_bytes()),
        ValueRef::Uuid(x) => out.extend_from_slice(&x.bits().to_le_bytes()),
        _ => unreachable!("only floats, doubles and uuids are raw"),
    }
}
