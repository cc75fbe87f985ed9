//! The catalog of databases. Changes go to the transactors or to a standalone store.

use std::time::{Duration, Instant};

use annals_peer::Database;
use annals_server::Caller;
use annals_wire::db::incarnation_to_wire;
use annals_wire::v1;
use bytes::Bytes;

use super::{Api, position, timeout_or};
use crate::Result;

/// The timeout of a request that does not specify one.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

impl Api {
    /// Creates a database.
    ///
    /// # Errors
    /// `ROLE_MISSING`; the writer's error, such as `DB_EXISTS`.
    pub async fn create_database(
        &self,
        caller: &Caller,
        request: v1::CreateDatabaseRequest,
    ) -> Result<v1::CreateDatabaseResponse> {
        caller.scope().check(&request.name)?;
        let timeout = timeout_or(request.timeout_ms, DEFAULT_TIMEOUT);
        self.writer().create_database(caller, request, timeout).await
    }

    /// Deletes a database.
    ///
    /// # Errors
    /// `ROLE_MISSING`; the writer's error, such as `DB_NOT_FOUND`.
    pub async fn delete_database(
        &self,
        caller: &Caller,
        request: v1::DeleteDatabaseRequest,
    ) -> Result<v1::DeleteDatabaseResponse> {
        let timeout = timeout_or(request.timeout_ms, DEFAULT_TIMEOUT);
        self.writer_of(caller, &request.name)?.delete_database(caller, &request, timeout).await
    }

    /// Lists the databases that the caller can access.
    ///
    /// # Errors
    /// `NOT_READY` until the peer has received the catalog.
    pub fn list_databases(&self, caller: &Caller) -> Result<v1::ListDatabasesResponse> {
        Ok(listing(caller, self.peer.databases().describe_all(|name| caller.scope().includes(name))?))
    }

    /// Like [`Api::list_databases`], but includes the databases in the peer's stores, which it opens.
    ///
    /// # Errors
    /// As [`Api::list_databases`]; store errors.
    pub async fn list_all_databases(&self, caller: &Caller) -> Result<v1::ListDatabasesResponse> {
        let mut all = self.stored_databases().await?;
        if self.peer.is_written() {
            all.extend(self.peer.databases().describe_all(|name| caller.scope().includes(name))?);
        }
        Ok(listing(caller, all))
    }

    /// Like [`Api::list_all_databases`], but reflects every change that was acknowledged before the call.
    ///
    /// # Errors
    /// As [`Api::list_all_databases`]; `UNREACHABLE` if no transactor responds in time.
    pub async fn list_databases_synced(
        &self,
        caller: &Caller,
        timeout_ms: u32,
    ) -> Result<v1::ListDatabasesResponse> {
        let deadline = Instant::now() + timeout_or(timeout_ms, DEFAULT_TIMEOUT);
        let mut all = self.stored_databases().await?;
        if self.peer.is_written() {
            // A server that has never had the catalog reports that at once, so that its client tries another.
            self.peer.databases().describe_all(|_| false)?;
            let committed = self.forward.list_databases(deadline).await?.databases;
            all.extend(committed.into_iter().filter(|info| self.peer.selects(&info.name)));
        }
        Ok(listing(caller, all))
    }

    async fn stored_databases(&self) -> Result<Vec<v1::DatabaseInfo>> {
        Ok(self.peer.refresh_stores(DEFAULT_TIMEOUT).await?.iter().map(|it| it.describe()).collect())
    }

    /// Returns this peer's current basis of a database, or the last reported one if it is not loaded.
    ///
    /// # Errors
    /// `ROLE_MISSING`, `DB_NOT_FOUND`.
    pub fn basis(&self, caller: &Caller, request: &v1::BasisRequest) -> Result<v1::BasisResponse> {
        caller.scope().check(&request.database)?;
        Ok(v1::BasisResponse { database: Some(redacted(caller, self.peer.describe(&request.database)?)) })
    }

    /// Like [`Api::basis`], but loads the database, or refreshes it if it is in a store.
    ///
    /// # Errors
    /// As [`Api::basis`]; store errors.
    pub async fn refreshed_basis(
        &self,
        caller: &Caller,
        request: &v1::BasisRequest,
    ) -> Result<v1::BasisResponse> {
        caller.scope().check(&request.database)?;
        let database =
            self.forward.unless_cut_off(self.peer.load(&request.database, DEFAULT_TIMEOUT)).await?;
        Ok(v1::BasisResponse { database: Some(info(caller, &database)) })
    }

    /// Waits until this peer has reached the requested t, or the latest committed t if the request has none.
    ///
    /// # Errors
    /// `ROLE_MISSING`, `DB_NOT_FOUND`, `BASIS_NOT_REACHED`; `UNREACHABLE` if cut off from the transactors.
    pub async fn sync(&self, caller: &Caller, request: v1::SyncRequest) -> Result<v1::SyncResponse> {
        caller.scope().check(&request.database)?;
        let timeout = timeout_or(request.timeout_ms, DEFAULT_TIMEOUT);
        let synced = async {
            match request.t {
                Some(t) => {
                    let database = self.peer.load(&request.database, DEFAULT_TIMEOUT.max(timeout)).await?;
                    database.reached(t, timeout).await
                }
                None => self.peer.sync(&request.database, timeout).await,
            }
        };
        let db = self.forward.unless_cut_off(synced).await?;
        position::complete_mark(&db).await;
        let (incarnation, t) = (incarnation_to_wire(db.incarnation()), db.basis().0);
        let mark = position::visible(caller, &request.database, db.mark()).0;
        Ok(v1::SyncResponse { incarnation, t, mark, ..v1::SyncResponse::default() })
    }
}

fn listing(caller: &Caller, mut all: Vec<v1::DatabaseInfo>) -> v1::ListDatabasesResponse {
    all.retain(|info| caller.scope().includes(&info.name));
    all.sort_by(|a, b| a.name.cmp(&b.name));
    let databases = all.into_iter().map(|info| redacted(caller, info)).collect();
    v1::ListDatabasesResponse { databases, log_index: 0 }
}

pub(super) fn info(caller: &Caller, database: &Database) -> v1::DatabaseInfo {
    redacted(caller, database.describe())
}

fn redacted(caller: &Caller, mut info: v1::DatabaseInfo) -> v1::DatabaseInfo {
    // The lineage is a hash over hidden facts too, against which guesses could be tested.
    if caller.policy(&info.name).is_some() {
        info.lineage = Bytes::new();
    }
    info
}
