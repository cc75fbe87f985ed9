//! Selects the rows for which a condition holds, eight rows at a time.

use crate::batches::frame::DataFrame;
use crate::values::variable::VarSet;

/// For each byte, the positions of its set bits.
static POSITIONS: [[u32; 8]; 256] = {
    let (mut positions, mut byte) = ([[0; 8]; 256], 0);
    while byte < positions.len() {
        let (mut left, mut count) = (byte, 0);
        while left != 0 {
            positions[byte][count] = left.trailing_zeros();
            (left, count) = (left & (left - 1), count + 1);
        }
        byte += 1;
    }
    positions
};

/// The rows of `frame` for which `truths` holds, with the variables in `keep`.
pub(crate) fn filtered(frame: DataFrame, truths: &[bool], keep: &VarSet) -> DataFrame {
    frame.select(&selection(truths), keep)
}

/// The indexes at which `truths` holds, ascending.
pub(crate) fn selection(truths: &[bool]) -> Vec<u32> {
    let (mut rows, mut count, mut first) = (vec![0; truths.len()], 0, 0);
    let (eights, rest) = truths.as_chunks::<8>();
    for eight in eights {
        let byte = |at: usize| u8::from(eight[at]);
        let word =
            u64::from_le_bytes([byte(0), byte(1), byte(2), byte(3), byte(4), byte(5), byte(6), byte(7)]);
        // The first product gathers one bit of each byte in its highest byte, and the second adds the bytes there.
        let positions = POSITIONS[(word.wrapping_mul(0x0102_0408_1020_4080) >> 56) as usize];
        let next = &mut rows[count..count + 8];
        for at in 0..8 {
            next[at] = first + positions[at];
        }
        count += (word.wrapping_mul(0x0101_0101_0101_0101) >> 56) as usize;
        first += 8;
    }
    for (holds, row) in rest.iter().zip(first..) {
        rows[count] = row;
        count += usize::from(*holds);
    }
    rows.truncate(count);
    rows
}

#[cfg(test)]
mod tests {
    use super::selection;

    #[test]
    fn every_pattern_selects_its_rows() {
        for (bits, len) in (0..2048_u32).flat_map(|bits| [0, 5, 8, 11, 27].map(|len| (bits, len))) {
            let truths: Vec<bool> = (0..len).map(|row| bits >> (row % 11) & 1 == 1).collect();
            assert_eq!(selection(&truths), Vec::from_iter((0..len).filter(|row| truths[*row as usize])));
        }
    }
}
