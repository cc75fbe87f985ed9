//! The tuples, large numbers or mixed values of one attribute in a leaf. Decoding them allocates for each row, so they
//! are only validated when the leaf is loaded, and decoded in small groups when they are read.

use std::sync::OnceLock;

use crate::Result;
use crate::datoms::codec::Reader;
use crate::datoms::value::{Value, ValueType};
use crate::varint::take_varint;

/// Rows that are decoded together.
const GROUP_ROWS: usize = 8;
/// The overhead of a reference-counted allocation, in bytes.
const ALLOCATION_BYTES: usize = 24;
/// The size of a big number without its digits, in bytes.
const NUMBER_BYTES: usize = 40;

/// Valid encoded values.
#[derive(Debug)]
pub(crate) struct EncodedValues {
    bytes: Box<[u8]>,
    /// the offset of each group in `bytes`
    starts: Box<[u32]>,
    groups: Box<[OnceLock<Box<[Value]>>]>,
    len: u32,
    value_type: Option<ValueType>,
    /// the approximate memory use of all values once they are decoded
    decoded_bytes: usize,
}

impl EncodedValues {
    /// Reads `len` values.
    pub(crate) fn read(reader: &mut Reader<'_>, len: usize) -> Result<EncodedValues> {
        let (rest, start) = (reader.rest(), reader.position());
        let mut starts = Vec::with_capacity(len.div_ceil(GROUP_ROWS));
        let (mut decoded_bytes, mut is_mixed) = (len * size_of::<Value>(), false);
        for row in 0..len {
            if row % GROUP_ROWS == 0 {
                starts.push((reader.position() - start) as u32);
            }
            is_mixed |= reader.rest().first() != rest.first();
            decoded_bytes += skip_value(reader)?;
        }
        Ok(EncodedValues {
            bytes: rest[..reader.position() - start].into(),
            groups: starts.iter().map(|_| OnceLock::new()).collect(),
            starts: starts.into(),
            len: len as u32,
            value_type: rest.first().filter(|_| !is_mixed).and_then(|tag| ValueType::from_tag(*tag)),
            decoded_bytes,
        })
    }

    /// Value `i`. O(1).
    #[inline]
    pub(crate) fn get(&self, i: usize) -> &Value {
        &self.groups[i / GROUP_ROWS].get_or_init(|| self.decode(i / GROUP_ROWS))[i % GROUP_ROWS]
    }

    /// The type of the values; `None` if they have several.
    pub(crate) fn value_type(&self) -> Option<ValueType> {
        self.value_type
    }

    /// Bytes on the heap once every row has been read.
    pub(crate) fn heap_bytes(&self) -> usize {
        self.bytes.len() + size_of_val(&*self.starts) + size_of_val(&*self.groups) + self.decoded_bytes
    }

    fn decode(&self, group: usize) -> Box<[Value]> {
        let mut reader = Reader::new(&self.bytes[self.starts[group] as usize..]);
        let rows = GROUP_ROWS.min(self.len as usize - group * GROUP_ROWS);
        (0..rows).map(|_| reader.value().expect("the values were validated")).collect()
    }
}

/// Consumes what [`Reader::value`] would, and fails if it would. Returns the approximate heap size of the value.
#[inline]
fn skip_value(reader: &mut Reader<'_>) -> Result<usize> {
    let rest = reader.rest();
    let mut scanner = Scanner { rest, heap_bytes: 0 };
    if scanner.value().is_some() {
        return reader.take(rest.len() - scanner.rest.len()).map(|_| scanner.heap_bytes);
    }
    reader.value().map(|_| (rest.len() - reader.left()) * size_of::<Value>())
}

/// Validates a value without allocating. Its methods return `None` for invalid bytes and for nested tuples.
struct Scanner<'a> {
    rest: &'a [u8],
    heap_bytes: usize,
}

impl<'a> Scanner<'a> {
    #[inline(always)]
    fn value(&mut self) -> Option<()> {
        let tag = self.take(1)?[0];
        if tag != ValueType::Tuple as u8 {
            return self.scalar(tag);
        }
        self.heap_bytes += ALLOCATION_BYTES;
        for _ in 0..take_varint(&mut self.rest)? {
            self.heap_bytes += size_of::<Option<Value>>();
            if let tag @ 1.. = self.take(1)?[0] {
                self.scalar(tag)?;
            }
        }
        Some(())
    }

    #[inline(always)]
    fn scalar(&mut self, tag: u8) -> Option<()> {
        match ValueType::from_tag(tag)? {
            ValueType::Long | ValueType::Ref | ValueType::Instant => take_varint(&mut self.rest).map(drop),
            ValueType::Boolean => self.take(1).map(drop),
            ValueType::Float => self.take(4).map(drop),
            ValueType::Double => self.take(8).map(drop),
            ValueType::Uuid => self.take(16).map(drop),
            ValueType::BigInt => self.blob(NUMBER_BYTES).map(drop),
            ValueType::BigDec => take_varint(&mut self.rest).and_then(|_| self.blob(NUMBER_BYTES)).map(drop),
            ValueType::Bytes => self.blob(0).map(drop),
            ValueType::Keyword | ValueType::Symbol | ValueType::String | ValueType::Uri => {
                self.blob(0).filter(|text| text.is_ascii() || str::from_utf8(text).is_ok()).map(drop)
            }
            ValueType::Tuple => None,
        }
    }

    #[inline(always)]
    fn blob(&mut self, overhead: usize) -> Option<&'a [u8]> {
        let len = take_varint(&mut self.rest)?.try_into().ok()?;
        self.take(len).inspect(|_| self.heap_bytes += ALLOCATION_BYTES + overhead + len)
    }

    #[inline(always)]
    fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        self.rest.split_off(..len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::datoms::split_mix;

    #[test]
    fn validation_accepts_exactly_what_decoding_accepts() {
        let (mut random, mut accepted) = (54, 0);
        for round in 0..50_000 {
            // Some rounds have mostly continuation bytes, for long varints and invalid UTF-8.
            let bytes: [u8; 24] = std::array::from_fn(|i| match split_mix::next(&mut random) {
                n if i > 0 && (n >> 8) % 16 < round % 16 => n as u8 | 0x80,
                n => (n % [3, 17][(n >> 63) as usize]) as u8,
            });
            let (mut lazy, mut eager) = (Reader::new(&bytes), Reader::new(&bytes));
            let (values, value) = (EncodedValues::read(&mut lazy, 1), eager.value());
            assert_eq!(values.is_ok(), value.is_ok(), "{bytes:?}");
            if let (Ok(values), Ok(value)) = (values, value) {
                assert_eq!(lazy.position(), eager.position());
                assert_eq!(
                    [values.value_type(), Some(values.get(0).value_type())],
                    [Some(value.value_type()); 2]
                );
                accepted += 1;
            }
        }
        assert!(accepted > 10_000);
    }
}
