//! All members end with the same access rules, and no acknowledged change is lost.

use crate::simulation::history::Book;

pub(super) fn check(book: &Book) -> Result<(), String> {
    let Some((_, first)) = book.rules.first_key_value() else {
        return Err("no member is running".to_owned());
    };
    if book.rules.values().any(|rules| rules != first) {
        return Err(format!("the members differ: {:?}", book.rules));
    }
    let kept = first.to_wire().revoked_certificates;
    match book.revoked.iter().find(|serial| kept.iter().all(|revoked| revoked.serial != **serial)) {
        Some(serial) => Err(format!("the revocation of certificate {serial} is lost")),
        None if book.revoked.is_empty() => Err("no change was acknowledged".to_owned()),
        None => Ok(()),
    }
}
