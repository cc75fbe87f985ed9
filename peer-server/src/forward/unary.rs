//! The forwarded requests that have a single response.

use std::time::{Duration, Instant};

use annals_edn::Code;
use annals_server::Caller;
use annals_transport::Backoff;
use annals_wire::v1::access_service_client::AccessServiceClient;
use annals_wire::v1::admin_service_client::AdminServiceClient;
use annals_wire::v1::database_service_client::DatabaseServiceClient;
use annals_wire::v1::transact_service_client::TransactServiceClient;
use annals_wire::{MaybeApplied, from_status, v1};

use super::status::error_of;
use super::{Forward, MESSAGE_BYTES, until};
use crate::Result;

/// How long to wait for one transactor to delete a database. It spends up to 12 seconds on its store first.
const DELETION_TIMEOUT: Backoff = Backoff::new(Duration::from_secs(15), Duration::from_secs(3600));

impl Forward {
    /// Forwards a transaction. Its caller travels in the message, because transactions of different callers share one
    /// gRPC call.
    pub(crate) async fn commit(
        &self,
        caller: &Caller,
        request: &mut v1::TransactRequest,
        deadline: Instant,
    ) -> Result<v1::TransactResponse> {
        caller.record_in(request);
        self.transact(request, deadline).await.map_err(error_of)
    }

    pub(crate) async fn tx_status(
        &self,
        caller: &Caller,
        request: &v1::TxStatusRequest,
        deadline: Instant,
    ) -> Result<v1::TxStatusResponse> {
        let send = |channel, attempt| {
            let attempt = caller.attach(attempt, &request.database);
            async move { TransactServiceClient::new(channel).tx_status(attempt).await }
        };
        self.call(request, deadline, send).await.map_err(error_of)
    }

    pub(crate) async fn update_access(
        &self,
        caller: &Caller,
        request: &v1::UpdateAccessRequest,
        deadline: Instant,
    ) -> Result<v1::UpdateAccessResponse> {
        let send = |channel, attempt| {
            let attempt = caller.attach(attempt, "");
            async move { AccessServiceClient::new(channel).update_access(attempt).await }
        };
        self.call(request, deadline, send).await.map_err(error_of)
    }

    pub(crate) async fn list_access(
        &self,
        caller: &Caller,
        deadline: Instant,
    ) -> Result<v1::ListAccessResponse> {
        let send = |channel, attempt| {
            let attempt = caller.attach(attempt, "");
            let mut client = AccessServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES);
            async move { client.list_access(attempt).await }
        };
        self.call(&v1::ListAccessRequest {}, deadline, send).await.map_err(error_of)
    }

    pub(crate) async fn finalize_upgrade(
        &self,
        caller: &Caller,
        request: &v1::FinalizeUpgradeRequest,
        deadline: Instant,
    ) -> Result<v1::FinalizeUpgradeResponse> {
        let send = |channel, attempt| {
            let attempt = caller.attach(attempt, "");
            async move { AdminServiceClient::new(channel).finalize_upgrade(attempt).await }
        };
        self.call(request, deadline, send).await.map_err(error_of)
    }

    /// Lists all databases, including every one whose creation was acknowledged before the call.
    pub(crate) async fn list_databases(&self, deadline: Instant) -> Result<v1::ListDatabasesResponse> {
        // A transactor lists what it has applied. Syncing with an impossible name makes it catch up first.
        let send = |channel, attempt: tonic::Request<v1::SyncRequest>| async move {
            let mut client = DatabaseServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES);
            match client.sync(attempt).await {
                Err(status) if from_status(&status).code() != Code::DbNotFound => Err(status),
                _ => client.list_databases(v1::ListDatabasesRequest {}).await,
            }
        };
        match self.call(&v1::SyncRequest::default(), deadline, send).await.map_err(error_of) {
            // An unknown outcome does not apply to a read.
            Err(error) if error.code() == Code::UnknownOutcome => {
                Err(annals_edn::Error::new(Code::Unreachable, error.message()))
            }
            listed => listed,
        }
    }

    /// Succeeds also if an earlier attempt created the database and its response was lost.
    pub(crate) async fn create_database(
        &self,
        caller: &Caller,
        request: v1::CreateDatabaseRequest,
        deadline: Instant,
    ) -> Result<v1::CreateDatabaseResponse> {
        let applied = MaybeApplied::default();
        let send = |channel, attempt| {
            let attempt = caller.attach(attempt, &request.name);
            applied.over(async move { DatabaseServiceClient::new(channel).create_database(attempt).await })
        };
        match self.call(&request, deadline, send).await {
            Err(status) if applied.remains() && from_status(&status).code() == Code::DbExists => {
                let request = v1::CreateDatabaseRequest { if_not_exists: true, ..request.clone() };
                let existing = self.call(&request, deadline, send).await.map_err(error_of)?;
                Ok(v1::CreateDatabaseResponse { created: true, ..existing })
            }
            response => response.map_err(error_of),
        }
    }

    /// Succeeds also if an earlier attempt deleted the database and its response was lost.
    pub(crate) async fn delete_database(
        &self,
        caller: &Caller,
        request: &v1::DeleteDatabaseRequest,
        deadline: Instant,
    ) -> Result<v1::DeleteDatabaseResponse> {
        let incarnation = self.peer.describe(&request.name).ok().map(|database| database.incarnation);
        let applied = MaybeApplied::default();
        let send = |channel, attempt| {
            let attempt = caller.attach(until(deadline, attempt), &request.name);
            applied.over(async move { DatabaseServiceClient::new(channel).delete_database(attempt).await })
        };
        let connect = |endpoint: &str| self.transactors.to(endpoint);
        match self.call_over(request, (deadline, DELETION_TIMEOUT), connect, send).await {
            Err(status) if applied.remains() && from_status(&status).code() == Code::DbNotFound => {
                Ok(v1::DeleteDatabaseResponse { incarnation: incarnation.unwrap_or_default(), deleted: None })
            }
            response => response.map_err(error_of),
        }
    }
}
