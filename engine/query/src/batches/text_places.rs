//! Identifies strings by their address. Joins copy a string between rows as a view of its original location, so rows
//! with the same address have the same string. A repeated string then needs to be hashed only once.

use annals_db::{Column, TextColumn};

use crate::batches::frame::FrameColumn;
use crate::values::datum::DatumColumn;

/// Fewer rows are hashed one by one.
const MIN_ROWS: usize = 256;
/// Rows that a place must have on the average once a few hundred were seen, or it is given up.
const REPEATS: usize = 2;
/// Places are remembered in a table of 2 to this power, which fits the first cache; a newer one ousts an older.
const SLOT_BITS: u32 = 10;

/// Rows by place.
pub(crate) struct TextPlaces {
    /// of each row, in the order given
    pub numbers: Vec<u32>,
    /// a row of each number
    pub first: Vec<u32>,
}

/// The texts of a column, if it is one of texts.
pub(crate) fn texts(col: &FrameColumn) -> Option<&TextColumn> {
    match col {
        FrameColumn::Data(DatumColumn::Stored(Column::String(texts) | Column::Keyword(texts))) => Some(texts),
        _ => None,
    }
}

impl TextPlaces {
    /// Numbers `rows` by the place of their text; `None` when they are few, repeat seldom, or are held by the column
    /// itself. Two numbers may stand for the same text.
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
