//! Once the faults stop, no member reads from an index that has excised data, or keeps such data in its feed buffer.

use crate::simulation::history::Book;

pub(super) fn check(book: &Book) -> Result<(), String> {
    book.unerased.first().cloned().map_or(Ok(()), Err)
}
