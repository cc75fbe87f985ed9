//! Appends the text of scalars to a buffer, without quotes and without temporary allocations.

use std::fmt;

use annals_edn::instant;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::ser::{CompactFormatter, Formatter};

/// The suffix of an instant in EDN, which other formats write as `Z`.
const EDN_OFFSET: &str = "-00:00";

/// Lets the writers of `annals_edn` append to bytes.
pub(crate) struct Utf8<'a>(pub &'a mut Vec<u8>);

impl fmt::Write for Utf8<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.extend_from_slice(text.as_bytes());
        Ok(())
    }
}

/// An instant in the form `2030-01-31T12:00:00.000Z`.
#[must_use]
pub fn instant_text(ms: i64) -> String {
    collect(|out| write_instant(out, ms))
}

/// A UUID in groups of 8-4-4-4-12 hexadecimal digits.
#[must_use]
pub fn uuid_text(bits: u128) -> String {
    collect(|out| write_uuid(out, bits))
}

/// The text that `write` produces.
pub(crate) fn collect(write: impl FnOnce(&mut Vec<u8>)) -> String {
    let mut out = Vec::new();
    write(&mut out);
    String::from_utf8(out).expect("the writers produce UTF-8")
}

/// Unwraps the result of writing to a buffer.
pub(crate) fn in_memory<T, E: fmt::Debug>(result: Result<T, E>) {
    result.expect("writing to memory cannot fail");
}

#[inline]
pub(crate) fn write_long(out: &mut Vec<u8>, value: i64) {
    out.extend_from_slice(itoa::Buffer::new().format(value).as_bytes());
}

#[inline]
pub(crate) fn write_bool(out: &mut Vec<u8>, value: bool) {
    out.extend_from_slice(if value { "true" } else { "false" }.as_bytes());
}

/// Writes the shortest digits that parse to `value`, with a point or an exponent. A value that is not finite is written
/// as its name in JavaScript.
#[inline]
pub(crate) fn write_double(out: &mut Vec<u8>, value: f64) {
    match value {
        _ if value.is_finite() => in_memory(CompactFormatter.write_f64(out, value)),
        _ if value.is_nan() => out.extend_from_slice(b"NaN"),
        _ if value > 0.0 => out.extend_from_slice(b"Infinity"),
        _ => out.extend_from_slice(b"-Infinity"),
    }
}

pub(crate) fn write_instant(out: &mut Vec<u8>, millis: i64) {
    in_memory(instant::write(&mut Utf8(out), millis));
    out.truncate(out.len() - EDN_OFFSET.len());
    out.push(b'Z');
}

pub(crate) fn write_uuid(out: &mut Vec<u8>, bits: u128) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    const OFFSETS: [usize; 16] = [0, 2, 4, 6, 9, 11, 14, 16, 19, 21, 24, 26, 28, 30, 32, 34];
    let mut text = [b'-'; 36];
    for (at, byte) in OFFSETS.into_iter().zip(bits.to_be_bytes()) {
        (text[at], text[at + 1]) = (DIGITS[usize::from(byte >> 4)], DIGITS[usize::from(byte & 15)]);
    }
    out.extend_from_slice(&text);
}

pub(crate) fn write_base64(out: &mut Vec<u8>, bytes: &[u8]) {
    let start = out.len();
    out.resize(start + bytes.len().div_ceil(3) * 4, 0);
    in_memory(STANDARD.encode_slice(bytes, &mut out[start..]));
}

/// Writes what `write` produces in double quotes. It must not need escapes.
#[inline]
pub(crate) fn write_quoted(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
    out.push(b'"');
    write(out);
    out.push(b'"');
}

/// Whether any byte of `text` satisfies `test`. Without an early exit, the scan is vectorized.
#[inline]
pub(crate) fn has_byte(text: &[u8], test: impl Fn(u8) -> bool) -> bool {
    text.iter().fold(false, |found, &byte| found | test(byte))
}
