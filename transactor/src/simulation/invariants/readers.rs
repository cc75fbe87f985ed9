//! Every subscriber, on any member, ends with exactly the committed history.

use crate::simulation::history::Book;

pub(super) fn check(book: &Book) -> Result<(), String> {
    for reader in &book.readers {
        let newest = book.logs.get(&reader.db).and_then(|log| log.iter().next_back());
        let Some((t, committed)) = newest else { continue };
        if (reader.t, reader.sum, reader.lineage) != (*t, committed.sum, committed.lineage) {
            return Err(format!("a reader ends with {} at t {} of {t}", reader.sum, reader.t));
        }
    }
    Ok(())
}
