//! `annals.v1.DatabaseService`.

use annals_server::timed;
use annals_transport::client::LINEARIZABLE;
use annals_wire::v1;
use annals_wire::v1::database_service_server::DatabaseService;
use tonic::Request;

use super::{Reply, Service, caller, reply};

#[tonic::async_trait]
impl DatabaseService for Service {
    async fn create_database(
        &self,
        request: Request<v1::CreateDatabaseRequest>,
    ) -> Reply<v1::CreateDatabaseResponse> {
        reply(self.api.create_database(&caller(&request)?, timed(request, |m| &mut m.timeout_ms)).await)
    }

    async fn delete_database(
        &self,
        request: Request<v1::DeleteDatabaseRequest>,
    ) -> Reply<v1::DeleteDatabaseResponse> {
        reply(self.api.delete_database(&caller(&request)?, timed(request, |m| &mut m.timeout_ms)).await)
    }

    async fn list_databases(
        &self,
        request: Request<v1::ListDatabasesRequest>,
    ) -> Reply<v1::ListDatabasesResponse> {
        let caller = caller(&request)?;
        match request.metadata().get(LINEARIZABLE).is_some_and(|value| value == "false") {
            true => reply(self.api.list_all_databases(&caller).await),
            false => reply(self.api.list_databases_synced(&caller, 0).await),
        }
    }

    async fn basis(&self, request: Request<v1::BasisRequest>) -> Reply<v1::BasisResponse> {
        reply(self.api.refreshed_basis(&caller(&request)?, request.get_ref()).await)
    }

    async fn sync(&self, request: Request<v1::SyncRequest>) -> Reply<v1::SyncResponse> {
        reply(self.api.sync(&caller(&request)?, timed(request, |m| &mut m.timeout_ms)).await)
    }
}
