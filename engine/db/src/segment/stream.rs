//! The values of one attribute in a leaf: one typed stream, in row order.
//!
//! ```text
//! 1  encoding: 0 packed integers, 1 raw 4 bytes, 2 raw 8 bytes, 3 raw 16 bytes, 4 texts, 5 encoded values
//! 1  type tag (0 with encoding 5: each value has its own)
//!    the stream: packed column | 4, 8 or 16 bytes per row | texts | one value after the other
//! ```
//! Booleans, longs, refs and instants are packed; floats 4, doubles 8, uuids 16 bytes; keywords, symbols, strings, uris
//! and bytes are texts; the others, and streams of several types, are encoded, and decoded on first use. Decimals that
//! fit in a word are packed at load instead.

use std::cmp::Ordering;
use std::sync::Arc;

use super::decimals::PackedDecimals;
use super::encoded::EncodedValues;
use super::packed::{PackedIntegers, put_packed};
use super::selection::Selection;
use super::texts::{TextPlaces, put_texts};
use crate::Result;
use crate::datoms::codec::{Reader, damaged, put_value};
use crate::datoms::column::Column;
use crate::datoms::decimal::Decimal;
use crate::datoms::id::EntityId;
use crate::datoms::packed_column::PackedColumn;
use crate::datoms::value::{Value, ValueRef, ValueType};

const PACKED: u8 = 0;
const RAW_4: u8 = 1;
const RAW_8: u8 = 2;
const RAW_16: u8 = 3;
const TEXTS: u8 = 4;
const VALUES: u8 = 5;

/// A stream in memory. Only encoded values other than small decimals are much larger than they are stored.
#[derive(Debug)]
pub(crate) enum ValueStream {
    Boolean(PackedIntegers),
    Long(PackedIntegers),
    Ref(PackedIntegers),
    Instant(PackedIntegers),
    Float(Box<[f32]>),
    Double(Box<[f64]>),
    Uuid(Box<[u128]>),
    Text(ValueType, TextPlaces, Arc<str>),
    Bytes(TextPlaces, Box<[u8]>),
    Decimals(PackedDecimals),
    Values(EncodedValues),
}

impl ValueStream {
    /// Value `i`. O(1). A decimal is boxed for as long as the stream exists; `grown` is called if the weight increases.
    #[inline]
    pub(crate) fn get(&self, i: usize, grown: impl FnOnce()) -> ValueRef<'_> {
        match self {
            ValueStream::Boolean(x) => ValueRef::Boolean(x.get(i) != 0),
            ValueStream::Long(x) => ValueRef::Long(x.get(i)),
            ValueStream::Ref(x) => ValueRef::Ref(EntityId(x.get(i) as u64)),
            ValueStream::Instant(x) => ValueRef::Instant(x.get(i)),
            ValueStream::Float(x) => ValueRef::Float(x[i]),
            ValueStream::Double(x) => ValueRef::Double(x[i]),
            ValueStream::Uuid(x) => ValueRef::Uuid(x[i].into()),
            ValueStream::Text(ty, places, text) => {
                let text = &text[places.range(i)];
                match ty {
                    ValueType::Keyword => ValueRef::Keyword(text),
                    ValueType::Symbol => ValueRef::Symbol(text),
                    ValueType::Uri => ValueRef::Uri(text),
                    _ => ValueRef::String(text),
                }
            }
            ValueStream::Bytes(places, bytes) => ValueRef::Bytes(&bytes[places.range(i)]),
            ValueStream::Decimals(x) => x.borrow(i, grown),
            ValueStream::Values(x) => x.get(i).as_ref(),
        }
    }

    /// Value `i`, owned.
    pub(crate) fn value(&self, i: usize) -> Value {
        match self {
            ValueStream::Decimals(x) => x.get(i).to_value(),
            ValueStream::Values(x) => x.get(i).clone(),
            _ => self.get(i, || ()).to_value(),
        }
    }

    /// Compares value `i` with `v` in index order.
    #[inline]
    pub(crate) fn cmp_value(&self, i: usize, v: &ValueRef<'_>, ignore_scale: bool) -> Ordering {
        let cmp = |own: ValueRef<'_>| if ignore_scale { own.cmp_class(v) } else { own.cmp_index(v) };
        match (self, v) {
            (ValueStream::Text(ValueType::String, places, text), ValueRef::String(v)) => {
                text.as_bytes()[places.range(i)].cmp(v.as_bytes())
            }
            (ValueStream::Decimals(x), _) => match Decimal::of(v) {
                Some(v) if ignore_scale => x.get(i).cmp_value(v),
                Some(v) => x.get(i).cmp_index(v),
                None => cmp(x.get(i).to_value().as_ref()),
            },
            _ => cmp(self.get(i, || ())),
        }
    }

    /// Appends the values of `rows` to `column`: without boxing where the column has the stream's type.
    pub(crate) fn copy_into(&self, rows: &Selection<'_>, column: &mut PackedColumn) {
        match (self, column) {
            (ValueStream::Decimals(x), PackedColumn::Decimals(out)) => x.copy_into(rows, out.rows_mut()),
            (_, PackedColumn::Plain(out)) => self.copy_plain(rows, out),
            (_, out) => rows.for_each(|i| out.push(self.value(i).as_ref())),
        }
    }

    fn copy_plain(&self, rows: &Selection<'_>, column: &mut Column) {
        match (self, column) {
            (ValueStream::Boolean(x), Column::Boolean(out)) => x.map_into(rows, out, |n| n != 0),
            (ValueStream::Long(x), Column::Long(out)) | (ValueStream::Instant(x), Column::Instant(out)) => {
                x.copy_into(rows, out);
            }
            (ValueStream::Ref(x), Column::Ref(out)) => x.copy_into(rows, out),
            (ValueStream::Double(x), Column::Double(out)) => rows.copy_into(x, out),
            (ValueStream::Uuid(x), Column::Uuid(out)) => rows.copy_into(x, out),
            (ValueStream::Text(ValueType::Keyword, places, text), Column::Keyword(out))
            | (ValueStream::Text(ValueType::String, places, text), Column::String(out)) => {
                places.share(text, rows, out);
            }
            (_, Column::Mixed(out)) => rows.map_into(out, |i| self.value(i)),
            (_, out) => rows.for_each(|i| out.push(self.value(i).as_ref())),
        }
    }

    /// Reads the memory that holds value `i`, and returns arbitrary bits of it.
    #[inline(always)]
    pub(crate) fn touch(&self, i: usize) -> i64 {
        match self {
            ValueStream::Boolean(x)
            | ValueStream::Long(x)
            | ValueStream::Ref(x)
            | ValueStream::Instant(x) => x.get(i),
            ValueStream::Double(x) => x[i].to_bits() as i64,
            ValueStream::Uuid(x) => x[i] as i64,
            ValueStream::Text(_, TextPlaces::Rows(x) | TextPlaces::Dictionary { codes: x, .. }, text) => {
                x.get(i) ^ Arc::strong_count(text) as i64
            }
            ValueStream::Decimals(x) => x.get(i).word(),
            ValueStream::Float(_) | ValueStream::Bytes(..) | ValueStream::Values(_) => 0,
        }
    }

    /// The type and the numbers of a stream of longs, references or instants.
    #[inline]
    pub(crate) fn integers(&self) -> Option<(ValueType, &PackedIntegers)> {
        match self {
            ValueStream::Long(x) => Some((ValueType::Long, x)),
            ValueStream::Ref(x) => Some((ValueType::Ref, x)),
            ValueStream::Instant(x) => Some((ValueType::Instant, x)),
            _ => None,
        }
    }

    /// The type of the values; `None` if they have several.
    pub(crate) fn value_type(&self) -> Option<ValueType> {
        match self {
            ValueStream::Boolean(_) => Some(ValueType::Boolean),
            ValueStream::Long(_) => Some(ValueType::Long),
            ValueStream::Ref(_) => Some(ValueType::Ref),
            ValueStream::Instant(_) => Some(ValueType::Instant),
            ValueStream::Float(_) => Some(ValueType::Float),
            ValueStream::Double(_) => Some(ValueType::Double),
            ValueStream::Uuid(_) => Some(ValueType::Uuid),
            ValueStream::Text(ty, ..) => Some(*ty),
            ValueStream::Bytes(..) => Some(ValueType::Bytes),
            ValueStream::Decimals(_) => Some(ValueType::BigDec),
            ValueStream::Values(values) => values.value_type(),
        }
    }

    /// Bytes on the heap.
    pub(crate) fn heap_bytes(&self) -> usize {
        match self {
            ValueStream::Boolean(x)
            | ValueStream::Long(x)
            | ValueStream::Ref(x)
            | ValueStream::Instant(x) => x.heap_bytes(),
            ValueStream::Float(x) => size_of_val(&**x),
            ValueStream::Double(x) => size_of_val(&**x),
            ValueStream::Uuid(x) => size_of_val(&**x),
            ValueStream::Text(_, places, text) => places.heap_bytes() + text.len(),
            ValueStream::Bytes(places, bytes) => places.heap_bytes() + bytes.len(),
            ValueStream::Decimals(decimals) => decimals.heap_bytes(),
            ValueStream::Values(values) => values.heap_bytes(),
        }
    }

    /// Reads a stream of `rows` values.
    pub(crate) fn read(reader: &mut Reader<'_>, rows: usize) -> Result<ValueStream> {
        let (encoding, tag) = (reader.u8()?, reader.u8()?);
        let ty = ValueType::from_tag(tag);
        match (encoding, ty) {
            (PACKED, Some(ty)) => read_packed(reader, ty, rows),
            (RAW_4, Some(ValueType::Float)) => raw(reader, rows, f32::from_le_bytes).map(ValueStream::Float),
            (RAW_8, Some(ValueType::Double)) => {
                raw(reader, rows, f64::from_le_bytes).map(ValueStream::Double)
            }
            (RAW_16, Some(ValueType::Uuid)) => raw(reader, rows, u128::from_le_bytes).map(ValueStream::Uuid),
            (TEXTS, Some(ty)) if is_text(ty) => read_texts(reader, ty, rows),
            (VALUES, None) if tag == 0 => read_values(reader, rows),
            _ => Err(damaged("unknown value stream encoding")),
        }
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

fn raw<const N: usize, T>(
    reader: &mut Reader<'_>,
    rows: usize,
    convert: impl Fn([u8; N]) -> T,
) -> Result<Box<[T]>> {
    Ok(reader.take(rows * N)?.as_chunks().0.iter().map(|bytes| convert(*bytes)).collect())
}

fn read_texts(reader: &mut Reader<'_>, ty: ValueType, rows: usize) -> Result<ValueStream> {
    let (places, bytes) = TextPlaces::read(reader, rows, ty != ValueType::Bytes)?;
    if ty == ValueType::Bytes {
        return Ok(ValueStream::Bytes(places, bytes.into()));
    }
    let text = std::str::from_utf8(bytes).map_err(|_| damaged("string is not valid UTF-8"))?;
    Ok(ValueStream::Text(ty, places, text.into()))
}

fn read_values(reader: &mut Reader<'_>, rows: usize) -> Result<ValueStream> {
    if rows > reader.left() {
        return Err(damaged("value stream is truncated"));
    }
    if let Some(decimals) = reader.decimals(rows) {
        return Ok(ValueStream::Decimals(PackedDecimals::new(&decimals)));
    }
    EncodedValues::read(reader, rows).map(ValueStream::Values)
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
