//! Makes the rejection of a resent transaction final.
//!
//! A writer does not remember rejections, so an earlier attempt that is delayed in a proxy could still commit. Before it
//! rejects a resent transaction, the writer therefore commits a *fence*: an empty transaction with the same id, which its
//! request hash identifies.

use annals_db::Db;
use annals_edn::{Code, Error};
use annals_wire::{as_final, is_undecided};
use bytes::Bytes;

use crate::author::Author;
use crate::report::CommittedRequest;
use crate::request::Request;

/// The request hash of every fence. It is stored, so it never changes.
const FENCE_HASH: u64 = u64::from_be_bytes(*b"rejected");
const EMPTY_TRANSACTION: Bytes = Bytes::from_static(b"[]");
/// The time of a fence that is the first transaction: the start of the year 1.
const EARLIEST_INSTANT_MS: i64 = -62_135_596_800_000;

/// Returns `author` for a `request` that is, or is not, a resend after an unanswered attempt.
#[must_use]
pub fn resending(mut author: Author, request: &Request, is_resent: bool) -> Author {
    author.resent_hash = is_resent.then_some(request.request_hash);
    author
}

/// Whether the request of `author` is a resend after an unanswered attempt.
#[must_use]
pub fn is_resending(author: &Author) -> bool {
    author.resent_hash.is_some()
}

/// The fence to commit before `request` is rejected with `error`, if it needs one.
#[must_use]
pub fn fence_for(request: &Request, author: &Author, error: &Error) -> Option<Request> {
    (is_resending(author) && !is_undecided(error))
        .then(|| Request { request_hash: FENCE_HASH, ..Request::new(request.tx_id, EMPTY_TRANSACTION) })
}

/// The time at which `request` is evaluated on `db`. A fence keeps that of the previous transaction, because a rejection
/// must not rule out the dates that a program states with `:db/txInstant`.
pub(crate) fn clock(request: &Request, db: &Db, now_ms: i64) -> i64 {
    match request.request_hash {
        FENCE_HASH if db.basis().0 == 0 => EARLIEST_INSTANT_MS,
        FENCE_HASH => db.last_instant(),
        _ => now_ms,
    }
}

/// Whether the id of `known` belongs to a rejected transaction.
#[must_use]
pub fn is_fence(known: &CommittedRequest) -> bool {
    known.request_hash == FENCE_HASH
}

/// Rejects a request whose id has a fence. Importers and live streams use up ids with empty transactions, which succeed.
pub(crate) fn check_fenced(request: &Request) -> Result<(), Error> {
    if request.tx_data == EMPTY_TRANSACTION {
        return Ok(());
    }
    if request.is_serializable() {
        // The client then runs the transaction again, which either commits or finds the reason.
        let error = Error::new(Code::TransactionConflict, "an earlier attempt of this commit was rejected");
        return Err(as_final(error.with("cause", "interrupted")));
    }
    let message =
        "an earlier attempt with this transaction id was rejected, and none can be committed any more";
    let error = Error::new(Code::TransactionIdReused, message).with("rejected", true);
    Err(as_final(error.hint("send the transaction with a new id to try again")))
}
