//! The read token of an error, with which a client never reads an older state than the error has shown it.

use annals_db::{Incarnation, T};
use annals_edn::{Error, Kind};
use annals_wire::error::READ_TOKEN;

/// Adds the token of the state that `error` was found in, unless its cause is not the request or the data.
#[must_use]
pub fn with_read_token(error: Error, (incarnation, t): (Incarnation, T)) -> Error {
    match error.kind() {
        Kind::Unavailable | Kind::Interrupted | Kind::Fault => error,
        _ => error
            .with(READ_TOKEN, format_args!("{:032x}.{}", u128::from_be_bytes(incarnation.to_bytes()), t.0)),
    }
}
