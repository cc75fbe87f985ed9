//! Splits long operations into pieces, and checks between pieces whether to continue.

use annals_edn::Error;

use crate::batches::frame::FrameColumn;
use crate::batches::key_table::KeyTable;

/// Rows that are handled between two looks.
pub(crate) const BULK: usize = 1 << 16;

/// Keys that are looked for in a large table between two looks: each may have to come from memory.
const KEYS: usize = BULK / 4;

/// Told after every [`BULK`] rows or less how many they were; an error stops the work. A run gives one.
pub(crate) type Check<'c> = &'c dyn Fn(usize) -> Result<(), Error>;

/// Asks `check` when `at` is a whole number of pieces.
#[inline]
pub(crate) fn every_bulk(at: usize, check: Check<'_>) -> Result<(), Error> {
    if at.is_multiple_of(BULK) { check(BULK) } else { Ok(()) }
}

/// Puts every key of `cols` into `table`, as [`KeyTable::insert`].
pub(crate) fn insert(
    check: Check<'_>,
    table: &mut KeyTable,
    cols: &[&FrameColumn],
    rows: usize,
    mut each: impl FnMut(usize, u32, bool),
) -> Result<(), Error> {
    for from in (0..rows).step_by(KEYS) {
        let to = rows.min(from + KEYS);
        table.insert(cols, from..to, &mut each);
        if to - from == KEYS {
            check(KEYS)?;
        }
    }
    Ok(())
}

/// The same for one column: the id of each row.
pub(crate) fn number(
    check: Check<'_>,
    table: &mut KeyTable,
    col: &FrameColumn,
    rows: usize,
) -> Result<Vec<u32>, Error> {
    let mut ids = vec![0; rows];
    for (from, ids) in (0..).step_by(KEYS).zip(ids.chunks_mut(KEYS)) {
        table.number(col, from, ids);
        if ids.len() == KEYS {
            check(KEYS)?;
        }
    }
    Ok(ids)
}
