//! The errors for calls that depend on other forms. Each names both places.

use annals_edn::{Code, Error};

use super::Evaluated;
use crate::database::Db;
use crate::datoms::id::AttrId;
use crate::tx::paths::{Paths, Place};

const IN_SEQUENCE: &str = "to run them in sequence, send two transactions, as in [[:my/fn 1]] [[:my/fn 2]], or make each \
                           a write of one serializable transaction (docs/functions.md#several-calls)";

/// The form at `reader` has not seen the change of `a` at `writer`.
pub(super) fn stale_read(tx: &Evaluated<'_>, reader: Place, writer: Place, a: AttrId) -> Error {
    let (reading, writing) = (path(tx, reader, None), path(tx, writer, Some(a)));
    let message = format!("form {reading} reads what form {writing} changes, but would not see that change");
    let error = Error::new(Code::CallConflict, message).with("other", writing);
    tx.places.at(tx.db, error.hint(IN_SEQUENCE), reader)
}

/// A tempid among the arguments of `call` resolves to an entity for which it returns something else.
pub(super) fn upserted_tempid(tx: &Evaluated<'_>, call: Place) -> Error {
    let message = format!(
        "form {} reads a tempid as an entity without an id or facts, but its result depends on those",
        path(tx, call, None)
    );
    let error = Error::new(Code::CallConflict, message).hint("pass a lookup ref instead of the tempid");
    tx.places.at(tx.db, error, call)
}

/// A function changes `a` at `outer`, and a call that it contains at `inner`.
pub(super) fn nested_change(tx: &Evaluated<'_>, outer: Place, inner: Place, a: AttrId) -> Error {
    let (outer, nested) = (path(tx, outer, Some(a)), path(tx, inner, Some(a)));
    let message = format!(
        "form {outer} and its nested call at {nested} change the same value, so one change would be lost"
    );
    let error = Error::new(Code::CallConflict, message).with("other", outer);
    let hint =
        format!("change the value in one of the functions only, or call them separately; {IN_SEQUENCE}");
    tx.places.paths().placed(tx.db, error.hint(hint), inner, Some(a))
}

/// Two rows of a template compute `a` from the same old value. Rows with equal forms have one place.
pub(super) fn merged_rows(tx: &Evaluated<'_>, [first, second]: [Place; 2], a: AttrId) -> Error {
    let (other, own) = (path(tx, first, Some(a)), path(tx, second, Some(a)));
    let rows = if first == second {
        format!("several rows of form {own}")
    } else {
        format!("forms {other} and {own}")
    };
    let message =
        format!("{rows} each compute a new value from the same old one, so only one change would count");
    let error = Error::new(Code::CallConflict, message).with("other", other);
    let hint = format!(
        "add up the rows in a subquery, or make one call for each; {IN_SEQUENCE}; only if the change should count once for \
         all rows, move the forms for each row into a nested function"
    );
    tx.places.paths().placed(tx.db, error.hint(hint), second, Some(a))
}

/// The end of the message for conflicting datoms at `places`, and its hint, if a call has returned one of them.
pub(in crate::tx) fn explain_conflicting_datoms(
    db: &Db,
    paths: &Paths,
    places: [Place; 2],
    a: AttrId,
) -> Option<(String, &'static str)> {
    let [first, second] = places.map(|place| paths.show(db, place, Some(a)));
    let has_call = places.iter().any(|place| paths.calls(*place).next().is_some());
    has_call.then(|| (format!(", from forms {first} and {second}"), IN_SEQUENCE))
}

fn path(tx: &Evaluated<'_>, place: Place, a: Option<AttrId>) -> String {
    tx.places.paths().show(tx.db, place, a)
}
