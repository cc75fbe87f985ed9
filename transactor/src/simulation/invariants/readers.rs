//! Every subscriber, on any member, ends with exactly the committed history.

use crate::simulation::history::Book;

pub(super) fn check(book: &Book) -> Result<(), String> {
    for reader in &book.readers {
        let newest = book.logs.get(&reader.db).and_then(|log| log.iter().next_back());
        let Some((t, committed)) = newest else { continue };
        if (reader.t, reader.lineage) != (*t, committed.lineage) {
            return Err(format!("a reader ends at t {} of {t}, or in another history", reader.t));
        }
    }
    Ok(())
}
