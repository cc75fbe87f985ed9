//! Finds out whether a database has a transaction that a client has seen, which a restore or a rollback can have lost
//! (docs/design/failures.md#positions).
//!
//! A read never fetches a segment for a mark. If the transaction is only in the index, it compares the instant alone. A server
//! that has loaded a database without novelty therefore issues marks without an id, until a write or a `Sync`.

use std::sync::Arc;
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_peer::Database;
use annals_peer::db::database::Transaction;
use annals_peer::db::{Db, Mark, T};
use annals_server::Caller;
use annals_wire::db::incarnation_to_wire;
use annals_wire::v1;

use super::Api;
use super::read::request::BASIS_TIMEOUT;
use crate::Result;

/// How long [`complete_mark`] waits for the store.
const MARK_TIMEOUT: Duration = Duration::from_secs(2);

/// The outcome of [`find`].
pub(super) struct Found {
    /// The database of that name. It is another one if this server has reloaded it meanwhile.
    pub(super) database: Arc<Database>,
    /// A value of it that has the transaction, or `None` if that is lost.
    pub(super) db: Option<Db>,
}

/// The position of the basis of `db`.
pub(super) fn position_of(db: &Db) -> v1::Position {
    v1::Position { incarnation: incarnation_to_wire(db.incarnation()), t: db.basis().0, mark: db.mark().0 }
}

/// Gives the mark of `db` its transaction id. If the store fails, the mark has only the instant.
pub(super) async fn complete_mark(db: &Db) {
    if db.has_partial_mark() {
        let db = db.clone();
        _ = tokio::time::timeout(MARK_TIMEOUT, tokio::task::spawn_blocking(move || db.complete_mark())).await;
    }
}

/// Looks for a transaction `t` that satisfies `is_same`. This server may lag, so it catches up before it gives up.
///
/// # Errors
/// `DB_NOT_FOUND`; a retryable error if this server cannot tell.
pub(super) async fn find(
    api: &Api,
    database: Arc<Database>,
    t: u64,
    is_same: impl Fn(&Transaction) -> bool + Sync,
) -> Result<Found> {
    let has = |rows: Vec<Option<Transaction>>| t == 0 || rows.iter().flatten().any(&is_same);
    let db = match is_copy(api, &database.name) {
        true => database.reached(t, BASIS_TIMEOUT).await?,
        false => database.db(),
    };
    if has(rows(&db, vec![t]).await?) {
        return Ok(Found { database, db: Some(db) });
    }
    let current = api.peer.synced(&database.name, BASIS_TIMEOUT).await?;
    let db = current.db();
    let is_found = current.incarnation == database.incarnation && has(rows(&db, vec![t]).await?);
    Ok(Found { database: current, db: is_found.then_some(db) })
}

/// Whether `name` is a backup or a standby. A t that it lacks may exist in the original, so it is not known to be lost.
pub(super) fn is_copy(api: &Api, name: &str) -> bool {
    api.peer.stores_of(name).is_some_and(|stores| stores.is_copy(name))
}

/// The transaction of `db` at each of `ts`, if there is one.
///
/// # Errors
/// Store errors.
pub(super) async fn rows(db: &Db, ts: Vec<u64>) -> Result<Vec<Option<Transaction>>> {
    let is_in_memory = db.base().is_none_or(|base| ts.iter().all(|t| *t == 0 || base.t().0 < *t));
    let row = |db: &Db, t: u64| if t == 0 { Ok(None) } else { db.transaction(T(t)) };
    let read = move |db: &Db| ts.iter().map(|t| row(db, *t)).collect::<Result<Vec<_>>>();
    if is_in_memory {
        return read(db);
    }
    let db = db.clone();
    let read = tokio::task::spawn_blocking(move || read(&db)).await;
    read.map_err(|error| Error::new(Code::Internal, format!("cannot read the log: {error}")))?
}

/// The part of a mark that `caller` may know, or test guesses against.
pub(super) fn visible(caller: &Caller, name: &str, mark: Mark) -> Mark {
    if caller.policy(name).is_some() { mark.without_id() } else { mark }
}

/// The error for a client that has seen the transaction `t` of the database `name`, which is lost.
pub(super) fn diverged(name: &str, t: u64) -> Error {
    let message = format!(
        "database '{name}' no longer has the transaction that the client saw at t {t}: it was restored to an earlier state, or replaced"
    );
    Error::new(Code::Diverged, message).with("t", t)
}
