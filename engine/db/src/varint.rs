//! Variable-length integers, as in Protocol Buffers: seven bits per byte, least significant first, at most ten bytes.

use prost::encoding::{decode_varint, encode_varint};

/// Appends `value`.
#[inline]
pub fn put_varint(out: &mut Vec<u8>, value: u64) {
    if value < 0x80 { out.push(value as u8) } else { encode_varint(value, out) }
}

/// Removes a varint from the start of `bytes`. Returns `None` if it is truncated or exceeds 64 bits.
#[inline(always)]
pub fn take_varint(bytes: &mut &[u8]) -> Option<u64> {
    match bytes.first()? {
        ..0x80 => bytes.split_off_first().copied().map(u64::from),
        _ => decode_varint(bytes).ok(),
    }
}
