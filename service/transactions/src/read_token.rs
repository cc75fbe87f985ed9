//! The read token of an error, with which a client never reads an older state than the error has shown it.

use annals_db::{Incarnation, T};
use annals_edn::{Error, Kind};
use annals_wire::db::incarnation_to_wire;
use annals_wire::error::READ_TOKEN;
use annals_wire::v1;

/// Adds the token of the state that `error` was found in, unless its cause is not the request or the data.
#[must_use]
pub fn with_read_token(error: Error, (incarnation, t): (Incarnation, T)) -> Error {
    match error.kind() {
        Kind::Unavailable | Kind::Interrupted | Kind::Fault => error,
        // It has no mark, because the libraries of 0.3.0 would ignore it.
        _ => error.with(
            READ_TOKEN,
            v1::Position { incarnation: incarnation_to_wire(incarnation), t: t.0, mark: 0 },
        ),
    }
}
