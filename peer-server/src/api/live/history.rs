//! Compares the history that a replica has seen with that of the database, which differs after a rollback or a restore.
//!
//! A point identifies one transaction by its t, its instant and its id. Unlike the lineage hash, those are known for
//! every past t, and do not depend on datoms that a policy hides.

use std::sync::Arc;

use annals_peer::Database;
use annals_peer::db::Db;
use annals_peer::db::database::Transaction;
use annals_wire::v1;
use bytes::Bytes;

use super::hub::reloaded;
use crate::Result;
use crate::api::{Api, position};

/// Checks that `database` has `point`.
///
/// # Errors
/// `DIVERGED` if it does not; a retryable error if this server cannot tell.
pub(super) async fn check(api: &Api, database: &Arc<Database>, point: &v1::HistoryPoint) -> Result<()> {
    let is_same = |row: &Transaction| {
        row.instant == point.instant_ms
            && (point.fingerprint.is_empty() || fingerprint(row.client_id) == point.fingerprint)
    };
    let found = position::find(api, database.clone(), point.t, is_same).await?;
    if !Arc::ptr_eq(&found.database, database) {
        return Err(reloaded(&database.name));
    }
    found.db.map(drop).ok_or_else(|| {
        position::diverged(&database.name, point.t)
            .hint("entity ids from the lost transactions can name other entities now; read the data again before you repeat a change")
    })
}

/// The fingerprint of `db` at `t`.
pub(super) async fn fingerprint_at(db: &Db, t: u64) -> Result<Bytes> {
    let row = position::rows(db, vec![t]).await?.pop().flatten();
    Ok(fingerprint(row.and_then(|row| row.client_id)))
}

/// Replicas store this, so it never changes. It is a hash because a policy can hide the id.
fn fingerprint(client_id: Option<u128>) -> Bytes {
    Bytes::copy_from_slice(&blake3::hash(&client_id.unwrap_or(0).to_be_bytes()).as_bytes()[..16])
}
