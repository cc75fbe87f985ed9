//! Identifies strings by their address. Joins copy a string between rows as a view of its original location, so rows
//! with the same address have the same string. A repeated string then needs to be hashed only once.

use annals_db::{Column, TextColumn};

use crate::batches::frame::FrameColumn;
use crate::values::datum::DatumColumn;

/// Fewer rows than this are hashed individually.
const MIN_ROWS: usize = 256;
/// The minimum average number of rows per address after the first few hundred. Below it, the attempt is abandoned.
const REPEATS: usize = 2;
/// The log2 size of the direct-mapped address cache, which fits in the L1 cache. A new address evicts an older one.
const SLOT_BITS: u32 = 10;

/// Rows numbered by the address of their string.
pub(crate) struct TextPlaces {
    /// the number of each row, in input order
    pub numbers: Vec<u32>,
    /// a representative row for each number
    pub first: Vec<u32>,
}

/// The strings of a string or keyword column.
pub(crate) fn texts(col: &FrameColumn) -> Option<&TextColumn> {
    match col {
        FrameColumn::Data(DatumColumn::Stored(Column::String(texts) | Column::Keyword(texts))) => Some(texts),
        _ => None,
    }
}

/// Applies `test` to each row. If strings repeat, it is called only once per address.
pub(crate) fn test_by_place(texts: &TextColumn, mut test: impl FnMut(usize) -> bool) -> Vec<bool> {
    let Some(TextPlaces { numbers, first }) = TextPlaces::of(texts, 0..texts.len() as u32) else {
        return (0..texts.len()).map(test).collect();
    };
    let truths: Vec<bool> = first.iter().map(|row| test(*row as usize)).collect();
    numbers.iter().map(|number| truths[*number as usize]).collect()
}

impl TextPlaces {
    /// Numbers `rows` by the address of their string. `None` if the rows are few, rarely repeat, or their strings are
    /// owned by the column. Two numbers may denote the same string.
    pub(crate) fn of(texts: &TextColumn, rows: impl ExactSizeIterator<Item = u32>) -> Option<TextPlaces> {
        if rows.len() < MIN_ROWS {
            return None;
        }
        let mut known = [([0; 3], 0); 1 << SLOT_BITS];
        let (mut numbers, mut first) = (vec![0; rows.len()], Vec::new());
        for (i, (row, number)) in rows.zip(&mut numbers).enumerate() {
            let place @ [buffer, start, _] = texts.place(row as usize)?;
            let slot =
                &mut known[((start ^ buffer << 20).wrapping_mul(0x9E37_79B9) >> (32 - SLOT_BITS)) as usize];
            if (slot.0[0], slot.0[1], slot.0[2]) != (buffer, start, place[2]) {
                *slot = (place, first.len() as u32);
                first.push(row);
                if first.len() * REPEATS > i + MIN_ROWS {
                    return None;
                }
            }
            *number = slot.1;
        }
        Some(TextPlaces { numbers, first })
    }
}
