//! The errors that every writer reports in the same words.

use annals_edn::{Code, Error};
use annals_wire::error::RETRY_AFTER_MS;

/// The error for a request that follows a failed one.
#[must_use]
pub fn not_applied() -> Error {
    Error::new(Code::NotApplied, "an earlier transaction in the stream was not committed")
        .hint("resolve the earlier transaction, then resend this one with the same id")
}

/// The error for a request whose id belongs to a transaction with different data.
#[must_use]
pub fn reused() -> Error {
    Error::new(Code::TransactionIdReused, "this transaction id was already used for a different transaction")
        .hint("use a new id for each transaction; reuse an id only to resend identical data")
}

/// The error for a request that may have been committed.
#[must_use]
pub fn unknown_outcome() -> Error {
    Error::new(Code::UnknownOutcome, "the transaction may or may not have been committed")
        .hint("resend it with the same transaction id; it is committed at most once")
}

/// The error for a request that does not fit in the writer's queue.
#[must_use]
pub fn queue_full() -> Error {
    Error::new(Code::Overloaded, "too many transactions are queued").with(RETRY_AFTER_MS, 100)
}

/// The error for the creation of a database whose name is in use.
#[must_use]
pub fn exists(name: &str) -> Error {
    Error::new(Code::DbExists, format!("database '{name}' already exists")).with("database", name)
}
