//! Splits long operations into pieces, and checks between pieces whether to continue.

use annals_edn::Error;

use crate::batches::frame::FrameColumn;
use crate::batches::key_table::KeyTable;

/// The number of rows processed between two checks.
pub(crate) const BULK: usize = 1 << 16;

/// The number of hash table probes between two checks. It is lower because each may miss the CPU caches.
const KEYS: usize = BULK / 4;

/// Receives a row count at least every [`BULK`] rows. An error stops the work. The run supplies it.
pub(crate) type Check<'c> = &'c dyn Fn(usize) -> Result<(), Error>;

/// Calls `check` if `at` is a multiple of the piece size.
#[inline]
pub(crate) fn every_bulk(at: usize, check: Check<'_>) -> Result<(), Error> {
    if at.is_multiple_of(BULK) { check(BULK) } else { Ok(()) }
}

/// Inserts every key of `cols` into `table`, as [`KeyTable::insert`] does.
pub(crate) fn insert(
    check: Check<'_>,
    table: &mut KeyTable,
    cols: &[&FrameColumn],
    rows: usize,
    mut each: impl FnMut(usize, u32, bool),
) -> Result<(), Error> {
    for from in (0..rows).step_by(KEYS) {
        let to = rows.min(from + KEYS);
        #[allow(clippy::redundant_closure, reason = "a call through `&mut each` is not always inlined")]
        table.insert(cols, from..to, |row, id, is_new| each(row, id, is_new));
        if to - from == KEYS {
            check(KEYS)?;
        }
    }
    Ok(())
}

/// Inserts the keys of one column and returns the id of each row.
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
