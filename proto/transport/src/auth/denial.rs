//! A denial proves only that the denied attempt had no effect. If a request was already running, or an earlier attempt
//! may have been applied, reporting the denial would invite the application to write a second time.

use annals_edn::{Code, Error};

/// Whether `error` rejects the caller rather than the request.
#[must_use]
pub fn is_denial(error: &Error) -> bool {
    matches!(error.code(), Code::Unauthenticated | Code::RoleMissing | Code::AccessStale)
}

/// The error for a request that may have taken effect before its caller lost access. It has the message and the details
/// of `cause`.
#[must_use]
pub fn unknown_outcome(cause: &Error) -> Error {
    let error =
        Error::new(Code::UnknownOutcome, format!("the request may have taken effect: {}", cause.message()))
            .hint("retry with a valid credential; a transaction with the same id is committed at most once");
    cause.details().iter().fold(error, |error, (name, value)| error.with(name.clone(), value))
}
