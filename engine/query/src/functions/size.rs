//! Size limits for a single function result, and for all results held at one time.

use std::sync::Arc;

use annals_db::Value;
use annals_db::identify::MAX_DECIMAL_DIGITS;
use annals_edn::Error;

use super::Nested;
use super::refusal::{MAX_BITS, MAX_DEPTH, MAX_PARTS, MAX_TEXT, PART_BYTES, too_large};
use crate::values::datum::Datum;

/// Rejects a value so large that a few more calls would exhaust memory, or too deeply nested to traverse.
pub(super) fn bounded(datum: Datum) -> Result<Datum, Error> {
    let small = match &datum {
        Datum::Value(Value::BigInt(n)) => n.bits() <= MAX_BITS,
        // A few digits with a large exponent expand to that many zeros when converted, added or compared.
        Datum::Value(Value::BigDec(n)) => {
            n.digits() <= MAX_BITS / 3 && n.fractional_digit_count().unsigned_abs() <= MAX_DECIMAL_DIGITS
        }
        Datum::Value(Value::Tuple(_)) | Datum::Vector(_) | Datum::Set(_) | Datum::Map(_) => {
            let mut left = MAX_PARTS;
            fits(&datum, &mut left, MAX_DEPTH)
        }
        Datum::Value(value) => bytes_of(value) <= MAX_TEXT,
        _ => true,
    };
    match small {
        true => Ok(datum),
        false => Err(too_large()),
    }
}

/// Charges one part of `bytes` bytes to `left`; false if too few remain. A long part counts as several.
pub(super) fn take_part(left: &mut usize, bytes: usize) -> bool {
    let rest = left.checked_sub(1 + bytes / PART_BYTES);
    *left = rest.unwrap_or(0);
    rest.is_some()
}

/// Whether a value has at most `left` parts, counted recursively, and `depth` levels. Shared parts count each time,
/// because they are copied when the value is printed or returned.
fn fits(datum: &Datum, left: &mut usize, depth: usize) -> bool {
    if let Datum::Value(value) = datum {
        return fits_value(value, left, depth);
    }
    if depth == 0 || !take_part(left, 0) {
        return false;
    }
    let depth = depth - 1;
    match datum {
        Datum::Vector(items) | Datum::Set(items) => items.iter().all(|item| fits(item, left, depth)),
        Datum::Map(entries) => {
            entries.iter().all(|(key, value)| fits(key, left, depth) && fits(value, left, depth))
        }
        _ => true,
    }
}

fn fits_value(value: &Value, left: &mut usize, depth: usize) -> bool {
    if depth == 0 || !take_part(left, bytes_of(value)) {
        return false;
    }
    match value {
        Value::Tuple(slots) => slots.iter().flatten().all(|slot| fits_value(slot, left, depth - 1)),
        _ => true,
    }
}

/// The approximate size in bytes of a variable-length value; 0 for all others.
fn bytes_of(value: &Value) -> usize {
    match value {
        Value::String(text) | Value::Uri(text) => text.len(),
        Value::Keyword(name) => name.as_str().len(),
        Value::Symbol(name) => name.as_str().len(),
        Value::Bytes(bytes) => bytes.len(),
        Value::BigInt(n) => (n.bits() / 8) as usize,
        Value::BigDec(n) => (n.as_bigint_and_scale().0.bits() / 8) as usize,
        _ => 0,
    }
}

/// The number of bytes between two checks of the memory limit.
const STRETCH: usize = 1 << 16;

/// Checks the memory limit before a result of `bytes` is built.
pub(super) fn reserve(nested: &dyn Nested, bytes: usize) -> Result<(), Error> {
    if bytes > STRETCH { nested.called(0, bytes) } else { Ok(()) }
}

/// Tracks the memory of call results while they are held.
pub(super) struct AnswerMemory<'n> {
    nested: &'n dyn Nested,
    bytes: usize,
    counted: usize,
}

impl<'n> AnswerMemory<'n> {
    /// Starts at zero bytes.
    pub(super) fn new(nested: &'n dyn Nested) -> AnswerMemory<'n> {
        AnswerMemory { nested, bytes: 0, counted: 0 }
    }

    /// Accounts for a result and returns it.
    pub(super) fn add(&mut self, answer: Datum) -> Result<Datum, Error> {
        self.bytes += own_bytes(&answer);
        if self.bytes - self.counted > STRETCH {
            self.counted = self.bytes;
            self.nested.called(0, self.bytes)?;
        }
        Ok(answer)
    }
}

/// The approximate heap size of a value, excluding shared allocations.
fn own_bytes(datum: &Datum) -> usize {
    match datum {
        Datum::Value(value) => own_bytes_of_value(value),
        Datum::Vector(items) | Datum::Set(items) if Arc::strong_count(items) == 1 => {
            size_of_val::<[Datum]>(items) + items.iter().map(own_bytes).sum::<usize>()
        }
        Datum::Map(entries) if Arc::strong_count(entries) == 1 => {
            let own = |(key, value): &(Datum, Datum)| own_bytes(key) + own_bytes(value);
            size_of_val::<[(Datum, Datum)]>(entries) + entries.iter().map(own).sum::<usize>()
        }
        _ => 0,
    }
}

fn own_bytes_of_value(value: &Value) -> usize {
    match value {
        Value::String(text) if Arc::strong_count(text) == 1 => text.len(),
        Value::BigInt(n) if Arc::strong_count(n) == 1 => bytes_of(value),
        Value::BigDec(n) if Arc::strong_count(n) == 1 => bytes_of(value),
        Value::Tuple(slots) if Arc::strong_count(slots) == 1 => {
            size_of_val::<[Option<Value>]>(slots)
                + slots.iter().flatten().map(own_bytes_of_value).sum::<usize>()
        }
        _ => 0,
    }
}
