//! Bit-packed integers: a frame of reference per mini-block of 128, with a directory, so that reading number `i` is one
//! directory entry and one unaligned load.
//!
//! ```text
//! 1  form: 0 one value for all rows, 1 mini-blocks
//! form 0: 8  the value
//! form 1: 4  bytes of the bits
//!        12  for each mini-block: base i64, then u32 = offset of its bits << 8 | width
//!            the bits, each mini-block from a byte boundary, number k at bit k * width
//! ```
//! A number is base + its bits, wrapping. Widths are 0–56 and 64, so that eight bytes always hold one number; a payload
//! ends with eight zero bytes, so that loading them never leaves it.

use std::ops::Range;

use super::selection::Selection;
use crate::Result;
use crate::datoms::codec::{Reader, damaged};
use crate::datoms::decimal::Decimal;

/// Numbers per mini-block.
pub(crate) const BLOCK: usize = 128;
/// Zero bytes at the end of every payload that holds packed numbers.
pub(crate) const PADDING: usize = 8;
const MAX_WIDTH: u32 = 56;
/// Numbers are unpacked in groups of this size, each of which starts at a byte boundary.
const GROUP: usize = 8;
/// Zero bytes after the bits in memory, so that an incomplete last group can be unpacked.
const GROUP_PADDING: usize = GROUP * 8 + PADDING;

/// The lowest `width` bits, by width.
static MASKS: [u64; 256] = {
    let (mut masks, mut width) = ([u64::MAX; 256], 0);
    while width < 64 {
        masks[width] = (1 << width) - 1;
        width += 1;
    }
    masks
};

/// A type of 64 bits that numbers are unpacked to directly.
pub(crate) trait Word: Copy + Default {
    fn of(number: i64) -> Self;
}

impl Word for i64 {
    #[inline(always)]
    fn of(number: i64) -> i64 {
        number
    }
}

impl Word for u64 {
    #[inline(always)]
    fn of(number: i64) -> u64 {
        number as u64
    }
}

impl Word for Decimal {
    #[inline(always)]
    fn of(number: i64) -> Decimal {
        Decimal::from_word(number)
    }
}

/// A column of integers.
#[derive(Debug)]
pub(crate) struct PackedIntegers {
    /// empty if every number is `constant`
    blocks: Box<[MiniBlock]>,
    bits: Box<[u8]>,
    constant: i64,
}

/// One mini-block: `at` is the offset of its bits, in bytes.
#[derive(Clone, Copy, Debug)]
struct MiniBlock {
    base: i64,
    at: u32,
    width: u8,
}

impl PackedIntegers {
    /// Packs `numbers`.
    pub(crate) fn of(numbers: &[i64]) -> PackedIntegers {
        let mut encoded = Vec::with_capacity(numbers.len() * 4);
        put_packed(&mut encoded, numbers);
        encoded.extend_from_slice(&[0; PADDING]);
        PackedIntegers::read(&mut Reader::new(&encoded), numbers.len()).expect("it was just encoded")
    }

    /// Number `i`, which must exist. O(1).
    #[inline(always)]
    pub(crate) fn get(&self, i: usize) -> i64 {
        let Some(block) = self.blocks.get(i / BLOCK) else { return self.constant };
        let bit = i % BLOCK * usize::from(block.width);
        let bits = load(&self.bits, block.at as usize + bit / 8) >> (bit % 8);
        block.base.wrapping_add((bits & MASKS[usize::from(block.width)]) as i64)
    }

    /// Calls `sink` with the numbers of `rows`, in order, one mini-block at a time. Under 0.5 ns per number.
    #[inline]
    pub(crate) fn chunks(&self, rows: Range<usize>, mut sink: impl FnMut(&[i64])) {
        let (mut numbers, mut row) = ([0_i64; BLOCK], rows.start);
        while row < rows.end {
            let start = row % BLOCK;
            let end = BLOCK.min(start + rows.end - row);
            self.unpack(
                row - row % GROUP,
                &mut numbers.as_chunks_mut().0[start / GROUP..end.div_ceil(GROUP)],
            );
            sink(&numbers[start..end]);
            row += end - start;
        }
    }

    /// Appends the converted numbers of `rows` to `out`.
    #[inline]
    pub(crate) fn map_into<T>(
        &self,
        rows: &Selection<'_>,
        out: &mut Vec<T>,
        convert: impl Fn(i64) -> T + Copy,
    ) {
        match rows {
            Selection::Range(rows) if rows.len() > GROUP => {
                out.reserve(rows.len());
                self.chunks(rows.clone(), |chunk| {
                    out.extend(chunk.iter().map(move |number| convert(*number)))
                });
            }
            _ => rows.map_into(out, move |row| convert(self.get(row))),
        }
    }

    /// Appends the numbers of `rows` to `out`. Whole groups are unpacked in place.
    #[inline]
    pub(crate) fn copy_into<T: Word>(&self, rows: &Selection<'_>, out: &mut Vec<T>) {
        match rows {
            Selection::Range(rows) if rows.len() >= 2 * GROUP => self.copy_range(rows.clone(), out),
            _ => rows.map_into(out, move |row| T::of(self.get(row))),
        }
    }

    fn copy_range<T: Word>(&self, rows: Range<usize>, out: &mut Vec<T>) {
        let (mut row, end) = (rows.start.next_multiple_of(GROUP), rows.end - rows.end % GROUP);
        let known = out.len();
        out.resize(known + rows.len(), T::default());
        let new = &mut out[known..];
        for edge in (rows.start..row).chain(end..rows.end) {
            new[edge - rows.start] = T::of(self.get(edge));
        }
        while row < end {
            let next = end.min(row - row % BLOCK + BLOCK);
            self.unpack(row, new[row - rows.start..next - rows.start].as_chunks_mut().0);
            row = next;
        }
    }

    /// Fills `out` with the groups from the one that starts at `row` on. They must be in one mini-block.
    fn unpack<T: Word>(&self, row: usize, out: &mut [[T; GROUP]]) {
        let Some(&MiniBlock { base, at, width }) = self.blocks.get(row / BLOCK) else {
            return out.fill([T::of(self.constant); GROUP]);
        };
        let bits = &self.bits[at as usize + row % BLOCK / GROUP * usize::from(width)..];
        macro_rules! by_width {
            ($($width:literal)*) => {
                match width {
                    0 => out.fill([T::of(base); GROUP]),
                    $($width => unpack::<$width, T>(bits, base, out),)*
                    _ => unpack::<64, T>(bits, base, out),
                }
            };
        }
        by_width!(
            1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25 26 27 28
            29 30 31 32 33 34 35 36 37 38 39 40 41 42 43 44 45 46 47 48 49 50 51 52 53 54 55 56
        );
    }

    /// True if the first `len` numbers ascend within `0..=greatest`, and each satisfies `is_valid`.
    pub(crate) fn are_offsets(&self, len: usize, greatest: usize, is_valid: impl Fn(usize) -> bool) -> bool {
        let (mut valid, mut last) = (true, 0);
        self.chunks(0..len, |offsets| {
            for &offset in offsets {
                valid &= (last..=greatest as i64).contains(&offset) && is_valid(offset as usize);
                last = offset;
            }
        });
        valid
    }

    /// Bytes on the heap.
    pub(crate) fn heap_bytes(&self) -> usize {
        size_of_val(&*self.blocks) + self.bits.len()
    }

    /// Reads a column of `len` numbers. `reader` runs over the whole payload, padding included.
    pub(crate) fn read(reader: &mut Reader<'_>, len: usize) -> Result<PackedIntegers> {
        match reader.u8()? {
            0 => Ok(PackedIntegers { blocks: Box::default(), bits: Box::default(), constant: reader.i64()? }),
            1 => read_blocks(reader, len),
            _ => Err(damaged("unknown column encoding")),
        }
    }
}

#[inline]
fn load(bits: &[u8], byte: usize) -> u64 {
    u64::from_le_bytes(bits[byte..byte + 8].try_into().expect("a slice of eight bytes"))
}

/// With a constant width, every offset, shift and mask within a group is a constant too.
#[inline(never)]
fn unpack<const WIDTH: usize, T: Word>(bits: &[u8], base: i64, out: &mut [[T; GROUP]]) {
    let mask = u64::MAX >> (64 - WIDTH);
    for (group, numbers) in out.iter_mut().enumerate() {
        let bits = &bits[group * WIDTH..][..WIDTH + PADDING];
        for (k, number) in numbers.iter_mut().enumerate() {
            let bit = k * WIDTH;
            // A narrow group fits in one word.
            let word = if WIDTH <= 8 { load(bits, 0) >> bit } else { load(bits, bit / 8) >> (bit % 8) };
            *number = T::of(base.wrapping_add((word & mask) as i64));
        }
    }
}

fn read_blocks(reader: &mut Reader<'_>, len: usize) -> Result<PackedIntegers> {
    let bits_len = reader.u32()? as usize;
    let count = len.div_ceil(BLOCK);
    if count.saturating_mul(12) > reader.left() {
        return Err(damaged("column directory is truncated"));
    }
    let mut blocks = Vec::with_capacity(count);
    for k in 0..count {
        let (base, packed) = (reader.i64()?, reader.u32()?);
        let (at, width) = (packed >> 8, packed & 0xff);
        let rows = BLOCK.min(len - k * BLOCK);
        if (width > MAX_WIDTH && width != 64) || at as usize + (rows * width as usize).div_ceil(8) > bits_len
        {
            return Err(damaged("mini-block is outside its column"));
        }
        blocks.push(MiniBlock { base, at, width: width as u8 });
    }
    let bits = [reader.take(bits_len)?, &[0; GROUP_PADDING]].concat();
    if reader.left() < PADDING {
        return Err(damaged("padding is missing"));
    }
    Ok(PackedIntegers { blocks: blocks.into(), bits: bits.into(), constant: 0 })
}

/// Writes what [`PackedIntegers::read`] reads.
pub(crate) fn put_packed(out: &mut Vec<u8>, numbers: &[i64]) {
    let first = numbers.first().copied().unwrap_or(0);
    if numbers.iter().all(|&number| number == first) {
        out.push(0);
        out.extend_from_slice(&first.to_le_bytes());
        return;
    }
    let (mut directory, mut bits) = (Vec::new(), Vec::with_capacity(numbers.len() * 4));
    for block in numbers.chunks(BLOCK) {
        let base = block.iter().copied().min().expect("a chunk is never empty");
        let spread = block.iter().fold(0, |all, &number| all | number.wrapping_sub(base) as u64);
        let width = match 64 - spread.leading_zeros() {
            width if width > MAX_WIDTH => 64,
            width => width,
        };
        directory.extend_from_slice(&base.to_le_bytes());
        directory.extend_from_slice(&((bits.len() as u32) << 8 | width).to_le_bytes());
        put_bits(&mut bits, block, base, width);
    }
    out.push(1);
    out.extend_from_slice(&(bits.len() as u32).to_le_bytes());
    out.extend_from_slice(&directory);
    out.extend_from_slice(&bits);
}

fn put_bits(out: &mut Vec<u8>, block: &[i64], base: i64, width: u32) {
    let (mut held, mut filled) = (0_u64, 0);
    for &number in block {
        let bits = number.wrapping_sub(base) as u64;
        held |= bits << filled;
        filled += width;
        if filled >= 64 {
            out.extend_from_slice(&held.to_le_bytes());
            filled -= 64;
            held = bits.checked_shr(width - filled).unwrap_or(0);
        }
    }
    out.extend_from_slice(&held.to_le_bytes()[..filled.div_ceil(8) as usize]);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn numbers_of_every_width_come_back() {
        let seed = |i: i64| (i * i + 1).wrapping_mul(0x2545_F491_4F6C_DD1D);
        for (shift, len) in (0..64).flat_map(|shift| [0, 1, 9, 128, 300].map(|len| (shift, len))) {
            // The second mini-block is constant.
            let numbers: Vec<i64> =
                (0..len).map(|i| seed(if i / 128 == 1 { 0 } else { i }) >> shift).collect();
            let column = PackedIntegers::of(&numbers);
            assert_eq!(Vec::from_iter((0..numbers.len()).map(|i| column.get(i))), numbers);
            for rows in [0..numbers.len(), numbers.len() / 3..numbers.len() * 9 / 10] {
                let mut read = Vec::new();
                column.map_into(&Selection::Range(rows.clone()), &mut read, |number| number);
                column.copy_into(&Selection::Range(rows.clone()), &mut read);
                assert_eq!(read, numbers[rows].repeat(2));
            }
        }
    }

    proptest! {
        #[test]
        fn garbage_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..200), len in 0_usize..300) {
            let mut bytes = bytes;
            if let Some(form) = bytes.first_mut() { *form &= 1; }
            if let Ok(column) = PackedIntegers::read(&mut Reader::new(&bytes), len) {
                let mut read = Vec::new();
                column.chunks(0..len, |chunk| read.extend_from_slice(chunk));
                prop_assert_eq!(read, Vec::from_iter((0..len).map(|i| column.get(i))));
            }
        }
    }
}
