//! Compares the history that a client has seen with that of the database, which differs after a rollback or a restore.
//!
//! A point identifies one transaction by its t, its instant and its id. Unlike the lineage hash, those are known for
//! every past t, and do not depend on datoms that a policy hides.

use std::sync::Arc;

use annals_edn::{Code, Error};
use annals_live::transaction_fingerprint;
use annals_peer::Database;
use annals_peer::db::{Db, T};
use annals_wire::v1;

use super::hub::reloaded;
use crate::Result;
use crate::api::Api;
use crate::api::read::request::BASIS_TIMEOUT;

/// Checks that `database` has `point`.
///
/// # Errors
/// `DIVERGED` if it does not; a retryable error if this server cannot tell.
pub(super) async fn check(api: &Api, database: &Arc<Database>, point: &v1::HistoryPoint) -> Result<()> {
    if has(&database.db(), point).await? {
        return Ok(());
    }
    let name = &database.name;
    // This server may lag.
    if !Arc::ptr_eq(&api.peer.synced(name, BASIS_TIMEOUT).await?, database) {
        return Err(reloaded(name));
    }
    if has(&database.db(), point).await? {
        return Ok(());
    }
    let message = format!(
        "database '{name}' no longer has the transaction that the client saw at t {}: it was restored to an earlier state, or replaced",
        point.t
    );
    Err(Error::new(Code::Diverged, message)
        .with("t", point.t)
        .hint("entity ids from the lost transactions can name other entities now; read the data again before you repeat a change"))
}

/// The point of `db` at `t`, which has no instant and no id if there is no such transaction.
pub(super) async fn point_at(db: &Db, t: u64) -> Result<v1::HistoryPoint> {
    let row = match db.base().is_none_or(|base| base.t().0 < t) {
        true => db.transaction(T(t))?,
        false => {
            let db = db.clone();
            let read = tokio::task::spawn_blocking(move || db.transaction(T(t))).await;
            read.map_err(|error| Error::new(Code::Internal, format!("cannot read the log: {error}")))??
        }
    };
    let fingerprint = transaction_fingerprint(row.and_then(|row| row.client_id)).to_vec().into();
    Ok(v1::HistoryPoint { t, instant_ms: row.map_or(0, |row| row.instant), fingerprint })
}

async fn has(db: &Db, point: &v1::HistoryPoint) -> Result<bool> {
    if point.t == 0 || point.t > db.basis().0 {
        return Ok(point.t == 0);
    }
    let own = point_at(db, point.t).await?;
    Ok(own.instant_ms == point.instant_ms
        && (point.fingerprint.is_empty() || own.fingerprint == point.fingerprint))
}
