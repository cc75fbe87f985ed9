//! Every acknowledged transaction is in the final history, at the t that was reported.

use crate::simulation::history::{Answer, Book};

pub(super) fn check(book: &Book) -> Result<(), String> {
    for write in &book.writes {
        let Some(Answer::Committed { t }) = write.answer else { continue };
        match book.logs.get(&write.db).and_then(|log| log.get(&t)) {
            Some(committed) if committed.id == write.id => {}
            Some(other) => {
                return Err(format!(
                    "transaction {} was acknowledged at t {t}, where {} is",
                    write.id, other.id
                ));
            }
            None => return Err(format!("transaction {} was acknowledged at t {t}, which is not", write.id)),
        }
    }
    Ok(())
}
