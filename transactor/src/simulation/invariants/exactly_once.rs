//! A transaction is committed at most once, however often it was sent, and never if its only attempt was rejected.

use std::collections::BTreeMap;

use crate::simulation::history::{Answer, Book};

pub(super) fn check(book: &Book) -> Result<(), String> {
    let mut seen = BTreeMap::new();
    for (db, log) in &book.logs {
        for (t, committed) in log {
            if let Some(first) = seen.insert((*db, committed.id), *t) {
                return Err(format!("transaction {} is there at t {first} and at t {t}", committed.id));
            }
        }
    }
    for write in &book.writes {
        // An earlier attempt may still have been under way, and come to be committed behind the refusal of a later one.
        let refused = write.attempts == 1 && matches!(write.answer, Some(Answer::Refused { .. }));
        if let Some(t) = seen.get(&(write.db, write.id)).filter(|_| refused) {
            return Err(format!("transaction {} was refused and is there at t {t}", write.id));
        }
    }
    Ok(())
}
