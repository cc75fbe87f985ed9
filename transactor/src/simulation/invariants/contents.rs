//! Every published index, every value of a subscriber and the final value of every member has the contents that the model
//! has at its t. None of them has data that was excised by then.

use crate::simulation::history::Book;

pub(super) fn check(book: &Book) -> Result<(), String> {
    book.observations.iter().try_for_each(|observed| {
        let compared = book.compare(observed.db, observed.t, &observed.contents);
        compared.map_err(|difference| format!("{} has {difference}", observed.holder))
    })
}
