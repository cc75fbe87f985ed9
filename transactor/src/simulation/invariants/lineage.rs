//! All members apply the same entries with the same results, and reach the same position once the faults stop.

use crate::simulation::history::Book;

pub(super) fn check(book: &Book) -> Result<(), String> {
    if let Some(first) = book.contradictions.first() {
        return Err(first.clone());
    }
    let members = book.applied.iter().filter(|((member, _), _)| book.members.contains(member));
    for ((member, db), t) in members {
        let newest = book.logs.get(db).and_then(|log| log.keys().next_back()).copied().unwrap_or_default();
        if *t != newest {
            return Err(format!("member {member} ends at t {t} of {newest}"));
        }
    }
    Ok(())
}
