//! Decodes an LZ4 block, which may be corrupt, in safe Rust.
//!
//! ```text
//! a sequence: 1  token: literal count << 4 | match length - 4; a count of 15 continues in bytes, up to one below 255
//!                the literals
//!             2  the distance back to the match
//! ```
//! The last sequence ends after its literals. Columns of numbers compress to sequences of a few bytes, so these are
//! copied as whole chunks of a fixed size, and the next sequence overwrites the surplus.

/// The number of bytes that are copied at a time.
const CHUNK: usize = 16;
/// The count in a token that continues in the following bytes.
const CONTINUED: usize = 15;
const MIN_MATCH: usize = 4;

/// The `len` bytes that `input` encodes; `None` if it is malformed or encodes another length.
pub(crate) fn decompress(mut input: &[u8], len: usize) -> Option<Vec<u8>> {
    let mut buffer = vec![0; len + CHUNK];
    let (out, mut at) = (&mut buffer[..], 0);
    loop {
        let token = usize::from(*input.split_off_first()?);
        let mut literals = token >> 4;
        if let Some(chunk) = input.first_chunk::<CHUNK>()
            && literals < CONTINUED
        {
            *out.get_mut(at..)?.first_chunk_mut()? = *chunk;
        } else {
            literals = read_count(literals, &mut input)?;
            out.get_mut(at..)?.get_mut(..literals)?.copy_from_slice(input.get(..literals)?);
        }
        at += literals;
        let Some((distance, rest)) = input.get(literals..)?.split_first_chunk() else {
            let is_complete = input.len() == literals && at == len;
            buffer.truncate(len);
            return is_complete.then_some(buffer);
        };
        input = rest;
        let distance = usize::from(u16::from_le_bytes(*distance));
        let length = MIN_MATCH + read_count(token & CONTINUED, &mut input)?;
        let from = at.checked_sub(distance)?;
        if length <= distance.min(CHUNK) {
            copy_chunk(out, from, at)?;
        } else {
            copy_match(out, from, at, length)?;
        }
        at += length;
    }
}

/// Completes a count whose first part, `count`, is from a token.
#[inline(always)]
fn read_count(mut count: usize, input: &mut &[u8]) -> Option<usize> {
    let mut continues = count == CONTINUED;
    while continues {
        let byte = *input.split_off_first()?;
        count = count.checked_add(byte.into()).filter(|count| *count <= i32::MAX as usize)?;
        continues = byte == u8::MAX;
    }
    Some(count)
}

#[inline(always)]
fn copy_chunk(out: &mut [u8], from: usize, to: usize) -> Option<()> {
    let chunk: [u8; CHUNK] = *out.get(from..)?.first_chunk()?;
    *out.get_mut(to..)?.first_chunk_mut()? = chunk;
    Some(())
}

/// Copies a match that is longer than a chunk, or that overlaps its copy and therefore repeats.
fn copy_match(out: &mut [u8], mut from: usize, mut to: usize, length: usize) -> Option<()> {
    let end = to + length;
    if from == to {
        return None;
    }
    while to < end {
        copy_chunk(out, from, to)?;
        match to - from {
            // Only the bytes before `to` were valid. They now occur twice, so the next copy can be twice as long.
            distance @ ..CHUNK => to += distance,
            _ => (from, to) = (from + CHUNK, to + CHUNK),
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use lz4::block::CompressionMode;
    use proptest::prelude::*;

    use super::*;

    /// Pieces of various lengths, each repeated several times.
    fn repetitive() -> impl Strategy<Value = Vec<u8>> {
        let piece =
            prop_oneof![prop::collection::vec(0_u8..3, 1..20), prop::collection::vec(any::<u8>(), 1..300)];
        let pieces = prop::collection::vec((piece, prop_oneof![1_usize..4, 1_usize..80]), 0..12);
        pieces.prop_map(|pieces| pieces.iter().flat_map(|(piece, times)| piece.repeat(*times)).collect())
    }

    fn compress(bytes: &[u8]) -> Vec<u8> {
        lz4::block::compress(bytes, Some(CompressionMode::HIGHCOMPRESSION(2)), false).unwrap()
    }

    proptest! {
        #[test]
        fn decodes_what_the_reference_encoder_writes(bytes in repetitive()) {
            let block = compress(&bytes);
            prop_assert_eq!(decompress(&block, bytes.len() + 1), None);
            prop_assert!(bytes.is_empty() || decompress(&block, bytes.len() - 1).is_none());
            prop_assert_eq!(decompress(&block, bytes.len()), Some(bytes));
        }

        #[test]
        fn a_corrupt_block_is_rejected_or_decoded_as_by_another_decoder(
            bytes in repetitive(),
            noise in prop::collection::vec((any::<usize>(), any::<u8>()), 1..4),
        ) {
            let mut block = compress(&bytes);
            for (at, byte) in noise {
                let at = at % block.len();
                block[at] = byte;
            }
            if let Some(decoded) = decompress(&block, bytes.len()) {
                let mut expected = vec![0; bytes.len()];
                prop_assert_eq!(lz4_flex::block::decompress_into(&block, &mut expected).ok(), Some(bytes.len()));
                prop_assert_eq!(decoded, expected);
            }
        }
    }
}
