//! Marks the bodies of stored functions with the rules that they are installed under, and checks them against those rules
//! (docs/design/writing.md#bodies-of-030).

use std::sync::Arc;

use annals_edn::body_mark;

use crate::Result;
use crate::database::Db;
use crate::datoms::value::Value;
use crate::schema::bootstrap::attr;
use crate::segment::attempt::outside_attempt;
use crate::transaction::TxBody;
use crate::tx::functions::{Function, Functions, RuleChange};
use crate::tx::places::FactPlaces;

/// The value to store for the body `text`.
///
/// A body of 0.3.0 that is asserted again stays as it is if the current rules do not affect it. During an upgrade, it also
/// stays if they reject it, so that an application which transacts its schema can still start.
pub(super) fn asserted_value(db: &Db, functions: &dyn Functions, text: Arc<str>) -> Result<Arc<str>> {
    if body_mark::is_settled(&text) || db.is_replica() {
        return Ok(text);
    }
    let stays = is_stored(db, &text)?
        && match functions.review(db, &text)? {
            None => true,
            Some(RuleChange::Rejected(_)) => db.keeps_former_rules(),
            Some(RuleChange::Differs(_)) => false,
        };
    Ok(if stays { text } else { marked(&text) })
}

/// The stored value that `text` refers to in a retraction or a comparison.
pub(super) fn matched_value(db: &Db, text: Arc<str>) -> Result<Arc<str>> {
    Ok(if body_mark::is_settled(&text) || is_stored(db, &text)? { text } else { marked(&text) })
}

fn marked(text: &str) -> Arc<str> {
    format!("{text}{}", body_mark::CURRENT).into()
}

fn is_stored(db: &Db, text: &str) -> Result<bool> {
    Ok(Function::all(db)?.iter().any(|(_, body)| **body == *text))
}

/// Checks the bodies that a transaction installs against the schema after it.
///
/// # Errors
/// `INVALID_FUNCTION`; store errors.
pub(super) fn check(
    db: &Db,
    body: &Arc<TxBody>,
    places: &FactPlaces,
    functions: &dyn Functions,
) -> Result<()> {
    let mut after = None;
    for datom in body.datoms.iter().filter(|datom| datom.a == attr::FN && datom.added) {
        let Value::String(text) = &datom.v else { continue };
        // A replica has only a part of the schema.
        if !body_mark::is_current(text) || db.is_replica() {
            continue;
        }
        let after = match &after {
            Some(after) => after,
            None => after.insert(outside_attempt(|| db.fork().apply(body))?),
        };
        if let Some(RuleChange::Rejected(error)) = outside_attempt(|| functions.review(after, text))? {
            return Err(places.of_datom(db, error, datom));
        }
    }
    Ok(())
}
