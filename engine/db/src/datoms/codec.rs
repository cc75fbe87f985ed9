//! Reads and writes little-endian fields, varints and values within a segment. Every read is bounds-checked, and every
//! length is compared with the remaining bytes before allocating. Corruption causes `DATA_LOSS`, never a panic.

use std::sync::Arc;

use annals_edn::{Code, Error, Keyword, Symbol};
use bigdecimal::BigDecimal;
use bigdecimal::num_bigint::BigInt;

use crate::Result;
use crate::datoms::decimal::Decimal;
use crate::datoms::id::EntityId;
use crate::datoms::value::{Value, ValueRef, ValueType};
use crate::varint::{put_varint, take_varint};

/// Tuples cannot be nested, so values have at most two levels.
const MAX_VALUE_DEPTH: u32 = 2;

/// The error for a malformed segment.
#[cold]
pub(crate) fn damaged(what: &str) -> Error {
    Error::new(Code::DataLoss, format!("segment is corrupt: {what}"))
}

/// A position in the raw bytes of a segment.
pub(crate) struct Reader<'a> {
    buf: &'a [u8],
    at: usize,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(buf: &'a [u8]) -> Self {
        Reader { buf, at: 0 }
    }

    /// The offset of the next byte from the start of the buffer.
    pub(crate) fn position(&self) -> usize {
        self.at
    }

    pub(crate) fn left(&self) -> usize {
        self.buf.len() - self.at
    }

    /// The bytes that have not been read.
    pub(crate) fn rest(&self) -> &'a [u8] {
        &self.buf[self.at..]
    }

    #[inline]
    pub(crate) fn take(&mut self, len: usize) -> Result<&'a [u8]> {
        if len > self.left() {
            return Err(damaged("unexpected end of data"));
        }
        let taken = &self.buf[self.at..self.at + len];
        self.at += len;
        Ok(taken)
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        Ok(self.take(N)?.try_into().expect("take gives as many bytes as asked for"))
    }

    pub(crate) fn u8(&mut self) -> Result<u8> {
        Ok(self.array::<1>()?[0])
    }

    pub(crate) fn u16(&mut self) -> Result<u16> {
        Ok(u16::from_le_bytes(self.array()?))
    }

    pub(crate) fn u32(&mut self) -> Result<u32> {
        Ok(u32::from_le_bytes(self.array()?))
    }

    pub(crate) fn u64(&mut self) -> Result<u64> {
        Ok(u64::from_le_bytes(self.array()?))
    }

    pub(crate) fn i64(&mut self) -> Result<i64> {
        Ok(i64::from_le_bytes(self.array()?))
    }

    pub(crate) fn u128(&mut self) -> Result<u128> {
        Ok(u128::from_le_bytes(self.array()?))
    }

    #[inline]
    pub(crate) fn varint(&mut self) -> Result<u64> {
        let mut rest = self.buf.get(self.at..).unwrap_or_default();
        let value = take_varint(&mut rest).ok_or_else(|| damaged("a varint is truncated or too long"))?;
        self.at = self.buf.len() - rest.len();
        Ok(value)
    }

    /// A varint of a signed number: 0, -1, 1, -2, …
    pub(crate) fn zigzag(&mut self) -> Result<i64> {
        let value = self.varint()?;
        Ok((value >> 1) as i64 ^ -((value & 1) as i64))
    }

    /// Reads a count of items that take at least `size` bytes each.
    pub(crate) fn count(&mut self, size: usize) -> Result<usize> {
        let count = self.varint()?;
        match usize::try_from(count).ok().and_then(|n| n.checked_mul(size.max(1))) {
            Some(bytes) if bytes <= self.left() => Ok(count as usize),
            _ => Err(damaged("count exceeds the remaining bytes")),
        }
    }

    pub(crate) fn blob(&mut self) -> Result<&'a [u8]> {
        let len = self.count(1)?;
        self.take(len)
    }

    pub(crate) fn text(&mut self) -> Result<&'a str> {
        std::str::from_utf8(self.blob()?).map_err(|_| damaged("string is not valid UTF-8"))
    }

    pub(crate) fn value(&mut self) -> Result<Value> {
        self.nested_value(MAX_VALUE_DEPTH)
    }

    /// Calls `visit` with the next value. A string or a keyword is not copied.
    #[inline]
    pub(crate) fn with_value<R>(&mut self, visit: impl FnOnce(ValueRef<'_>) -> R) -> Result<R> {
        Ok(match self.value_type()? {
            ValueType::Long => visit(ValueRef::Long(self.zigzag()?)),
            ValueType::String => visit(ValueRef::String(self.text()?)),
            ValueType::Keyword => visit(ValueRef::Keyword(self.text()?)),
            ty => visit(self.value_of(ty, MAX_VALUE_DEPTH)?.as_ref()),
        })
    }

    /// Moves past the next value.
    #[inline]
    pub(crate) fn skip_value(&mut self) -> Result<()> {
        use ValueType::{BigDec, BigInt, Bytes, Instant, Keyword, Long, Ref, String, Symbol, Uri};
        match self.value_type()? {
            Long | Ref | Instant => self.varint().map(drop),
            Keyword | Symbol | String | Uri | Bytes | BigInt => self.blob().map(drop),
            BigDec => self.varint().and_then(|_| self.blob()).map(drop),
            ty => self.value_of(ty, MAX_VALUE_DEPTH).map(drop),
        }
    }

    #[inline]
    fn value_type(&mut self) -> Result<ValueType> {
        ValueType::from_tag(self.u8()?).ok_or_else(|| damaged("unknown value type"))
    }

    fn nested_value(&mut self, depth: u32) -> Result<Value> {
        let ty = self.value_type()?;
        self.value_of(ty, depth)
    }

    fn value_of(&mut self, ty: ValueType, depth: u32) -> Result<Value> {
        Ok(match ty {
            ValueType::Boolean => Value::Boolean(self.u8()? != 0),
            ValueType::Long => Value::Long(self.zigzag()?),
            ValueType::Ref => Value::Ref(EntityId(self.varint()?)),
            ValueType::BigInt => Value::BigInt(Arc::new(self.big_int()?)),
            ValueType::Float => Value::Float(f32::from_le_bytes(self.array()?)),
            ValueType::Double => Value::Double(f64::from_le_bytes(self.array()?)),
            ValueType::BigDec => {
                let scale = self.zigzag()?;
                Value::BigDec(Arc::new(BigDecimal::new(self.big_int()?, scale)))
            }
            ValueType::Instant => Value::Instant(self.zigzag()?),
            ValueType::Uuid => Value::Uuid(self.u128()?.into()),
            ValueType::Keyword => Value::Keyword(Keyword::new(self.text()?)),
            ValueType::Symbol => Value::Symbol(Symbol::new(self.text()?)),
            ValueType::String => Value::String(self.text()?.into()),
            ValueType::Uri => Value::Uri(self.text()?.into()),
            ValueType::Bytes => Value::Bytes(self.blob()?.into()),
            ValueType::Tuple => Value::Tuple(self.slots(depth)?),
        })
    }

    /// Reads `count` values if all are decimals that fit in a word; otherwise consumes nothing.
    pub(crate) fn decimals(&mut self, count: usize) -> Option<Vec<Decimal>> {
        let (mut decimals, mut at) = (vec![Decimal::default(); count], self.at);
        for decimal in &mut decimals {
            // The scale, in zigzag form, and the length of the digits take a byte each.
            let [tag, scale, len @ 1..=8, ref rest @ ..] = *self.buf.get(at..)? else { return None };
            let word = rest.first_chunk().copied().unwrap_or_else(|| padded(rest));
            let unused = 64 - 8 * u32::from(len);
            *decimal = Decimal::new(i64::from_le_bytes(word) << unused >> unused, u32::from(scale / 2))?;
            if tag != ValueType::BigDec as u8 || scale % 2 == 1 {
                return None;
            }
            at += 3 + usize::from(len);
        }
        self.take(at - self.at).ok()?;
        Some(decimals)
    }

    fn big_int(&mut self) -> Result<BigInt> {
        let bytes = self.blob()?;
        if !(1..=8).contains(&bytes.len()) {
            return Ok(BigInt::from_signed_bytes_le(bytes));
        }
        let (sign, rest) = (i64::from(bytes[bytes.len() - 1] as i8), &bytes[..bytes.len() - 1]);
        Ok(rest.iter().rfold(sign, |word, byte| word << 8 | i64::from(*byte)).into())
    }

    fn slots(&mut self, depth: u32) -> Result<Arc<[Option<Value>]>> {
        let deeper = depth.checked_sub(1).ok_or_else(|| damaged("tuples are nested too deeply"))?;
        let count = self.count(1)?;
        let mut slots = Vec::with_capacity(count.min(64));
        for _ in 0..count {
            let nil = self.buf.get(self.at) == Some(&0);
            slots.push(if nil { self.u8().map(|_| None)? } else { Some(self.nested_value(deeper)?) });
        }
        Ok(slots.into())
    }
}

/// Fewer than eight bytes, followed by zeros.
#[cold]
fn padded(bytes: &[u8]) -> [u8; 8] {
    std::array::from_fn(|i| bytes.get(i).copied().unwrap_or(0))
}

#[inline]
pub(crate) fn put_zigzag(out: &mut Vec<u8>, value: i64) {
    put_varint(out, ((value << 1) ^ (value >> 63)) as u64);
}

pub(crate) fn put_blob(out: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// The shortest two's complement, as a blob.
fn put_big_int(out: &mut Vec<u8>, number: &BigInt) {
    let Ok(word) = i64::try_from(number) else { return put_blob(out, &number.to_signed_bytes_le()) };
    let bits = 65 - (word ^ (word >> 63)).leading_zeros();
    put_blob(out, &word.to_le_bytes()[..bits.div_ceil(8) as usize]);
}

/// Type tag, then the value: integers as zigzag varints, refs as varints, fixed width little-endian, text and bytes
/// with their length, decimals as scale and digits, tuples slot by slot with a zero byte for nil.
pub(crate) fn put_value(out: &mut Vec<u8>, value: ValueRef<'_>) {
    out.push(value.value_type() as u8);
    match value {
        ValueRef::Boolean(x) => out.push(u8::from(x)),
        ValueRef::Long(x) | ValueRef::Instant(x) => put_zigzag(out, x),
        ValueRef::Ref(x) => put_varint(out, x.0),
        ValueRef::BigInt(x) => put_big_int(out, x),
        ValueRef::Float(x) => out.extend_from_slice(&x.to_le_bytes()),
        ValueRef::Double(x) => out.extend_from_slice(&x.to_le_bytes()),
        ValueRef::BigDec(x) => {
            let (digits, scale) = x.as_bigint_and_scale();
            put_zigzag(out, scale);
            put_big_int(out, &digits);
        }
        ValueRef::Uuid(x) => out.extend_from_slice(&x.bits().to_le_bytes()),
        ValueRef::Keyword(x) | ValueRef::Symbol(x) | ValueRef::String(x) | ValueRef::Uri(x) => {
            put_blob(out, x.as_bytes());
        }
        ValueRef::Bytes(x) => put_blob(out, x),
        ValueRef::Tuple(slots) => {
            put_varint(out, slots.len() as u64);
            for slot in slots {
                match slot {
                    Some(value) => put_value(out, value.as_ref()),
                    None => out.push(0),
                }
            }
        }
    }
}

impl ValueRef<'_> {
    /// Appends the value in the encoding of segments and the log.
    pub fn encode(self, out: &mut Vec<u8>) {
        put_value(out, self);
    }
}

impl Value {
    /// Reads a value written by [`ValueRef::encode`] from the front of `bytes`.
    ///
    /// # Errors
    /// `DATA_LOSS` for invalid bytes, and for tuples nested more deeply than stored ones can be.
    pub fn decode(bytes: &mut &[u8]) -> Result<Value> {
        let mut reader = Reader::new(bytes);
        let value = reader.value()?;
        *bytes = &bytes[reader.position()..];
        Ok(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_come_back() {
        for value in [0, 1, 127, 128, 1 << 42, u64::MAX] {
            let mut out = Vec::new();
            put_varint(&mut out, value);
            assert_eq!(Reader::new(&out).varint().unwrap(), value);
        }
        for value in [0, -1, 1, i64::MIN, i64::MAX] {
            let mut out = Vec::new();
            put_zigzag(&mut out, value);
            assert_eq!(Reader::new(&out).zigzag().unwrap(), value);
        }
    }

    #[test]
    fn big_integers_that_fit_a_word_have_the_same_bytes_and_digits() {
        let powers = (0..20).map(|power| 10_i128.pow(power)).chain((0..66).map(|shift| 1 << shift));
        for number in powers.flat_map(|it| [it - 1, it, -it, -it - 1]).map(BigInt::from) {
            let (mut out, mut expected) = (Vec::new(), Vec::new());
            put_big_int(&mut out, &number);
            put_blob(&mut expected, &number.to_signed_bytes_le());
            assert_eq!((&out, &Reader::new(&out).big_int().unwrap()), (&expected, &number));
            let decimal = BigDecimal::new(number, 2);
            assert_eq!(crate::datoms::decimal::digit_count(&decimal), decimal.digits());
        }
    }

    #[test]
    fn a_count_beyond_the_bytes_is_refused_before_allocation() {
        let mut out = Vec::new();
        put_varint(&mut out, u64::MAX);
        assert_eq!(Reader::new(&out).blob().unwrap_err().code(), Code::DataLoss);
    }

    #[test]
    fn deep_tuples_are_refused() {
        let bytes = [15, 1].repeat(10_000);
        assert_eq!(Reader::new(&bytes).value().unwrap_err().code(), Code::DataLoss);
    }
}
