//! `annals.v1.DatabaseService`.

use annals_db::{Incarnation, Options};
use annals_edn::{Code, Error};
use annals_server::{Caller, timed};
use annals_store::self_contained;
use annals_transactions::catalog::options_of;
use annals_transport::client::LINEARIZABLE;
use annals_wire::db::incarnation_to_wire;
use annals_wire::v1::database_service_client::DatabaseServiceClient;
use annals_wire::v1::database_service_server::DatabaseService;
use annals_wire::{to_status, v1};
use bytes::Bytes;
use tokio::time::Instant;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

use super::leader_forward::{Origin, outside};
use super::{caller, check_scope, timeout};
use crate::engine::Engine;
use crate::group::{GroupMember, check_name};
use crate::indexing::deletion::FINAL_INDEX_TIMEOUT;

/// The service of one member.
pub(super) struct Service<E: Engine> {
    group: GroupMember<E>,
}

impl<E: Engine> Service<E> {
    pub(super) fn new(group: GroupMember<E>) -> Self {
        Self { group }
    }

    async fn create(
        &self,
        caller: &Caller,
        call: &v1::CreateDatabaseRequest,
        options: Options,
        incarnation: Incarnation,
    ) -> Result<v1::CreateDatabaseResponse, Error> {
        let provenance = self.group.check_creation(&call.name, caller).await?;
        match self.group.create_with(&call.name, options, incarnation, provenance).await {
            Ok(slot) => Ok(v1::CreateDatabaseResponse { database: Some(slot.info()), created: true }),
            Err(error) if error.code() == Code::DbExists && call.if_not_exists => {
                let slot = self.group.database(&call.name, None)?;
                if slot.options != options {
                    return Err(error.hint("the existing database has different options"));
                }
                Ok(v1::CreateDatabaseResponse { database: Some(slot.info()), created: false })
            }
            Err(error) => Err(error),
        }
    }

    /// Applies everything that is committed, if the request has [`LINEARIZABLE`]. Returns the metadata of the response.
    async fn catch_up(&self, request: &MetadataMap) -> Result<MetadataMap, Error> {
        let mut response = MetadataMap::new();
        if let Some(value) = request.get(LINEARIZABLE) {
            self.group.parts().raft.read_index(timeout(0)).await?;
            response.insert(LINEARIZABLE, value.clone());
        }
        Ok(response)
    }

    async fn reach(&self, caller: &Caller, call: &v1::SyncRequest) -> Result<v1::SyncResponse, Error> {
        let timeout = timeout(call.timeout_ms);
        if call.t.is_none() {
            self.group.parts().raft.read_index(timeout).await?;
        }
        let slot = self.group.database(&call.database, None)?;
        if let Some(t) = call.t {
            self.group.reach(&slot, t, timeout).await?;
        }
        let (t, lineage) = slot.position();
        let lineage = match caller.policy(&call.database) {
            Some(_) => Bytes::new(),
            None => Bytes::copy_from_slice(&lineage.0),
        };
        Ok(v1::SyncResponse { incarnation: incarnation_to_wire(slot.incarnation), t, lineage, mark: 0 })
    }
}

#[tonic::async_trait]
impl<E: Engine> DatabaseService for Service<E> {
    async fn create_database(
        &self,
        request: Request<v1::CreateDatabaseRequest>,
    ) -> Result<Response<v1::CreateDatabaseResponse>, Status> {
        let origin = Origin::for_database(&request, &request.get_ref().name)?;
        let call = timed(request, |call| &mut call.timeout_ms);
        let options = options_of(call.options.as_ref());
        check_name(&call.name).map_err(|error| to_status(&error))?;
        // Generated once per request, so that a retry recognizes the database that it created.
        let incarnation = self_contained(Incarnation(uuid::Uuid::now_v7().as_u128()));
        let local = || self.create(&origin.caller, &call, options, incarnation);
        let remote =
            |channel, call| async { DatabaseServiceClient::new(channel).create_database(call).await };
        origin.serve(&self.group, &call, call.timeout_ms, local, remote).await
    }

    async fn delete_database(
        &self,
        request: Request<v1::DeleteDatabaseRequest>,
    ) -> Result<Response<v1::DeleteDatabaseResponse>, Status> {
        let origin = Origin::for_database(&request, &request.get_ref().name)?;
        let call = timed(request, |call| &mut call.timeout_ms);
        let index_deadline = Instant::now() + FINAL_INDEX_TIMEOUT.min(timeout(call.timeout_ms) / 2);
        let local = || async {
            let (incarnation, deleted) = self.group.index_and_delete(&call.name, index_deadline).await?;
            // The hash depends on facts that a caller with a policy cannot read.
            let deleted = origin.caller.policy(&call.name).is_none().then_some(deleted);
            Ok(v1::DeleteDatabaseResponse { incarnation: incarnation_to_wire(incarnation), deleted })
        };
        let remote =
            |channel, call| async { DatabaseServiceClient::new(channel).delete_database(call).await };
        origin.serve(&self.group, &call, call.timeout_ms, local, remote).await
    }

    async fn list_databases(
        &self,
        request: Request<v1::ListDatabasesRequest>,
    ) -> Result<Response<v1::ListDatabasesResponse>, Status> {
        if self.group.parts().raft.is_outside() {
            return Err(to_status(&outside()));
        }
        let metadata = self.catch_up(request.metadata()).await.map_err(|error| to_status(&error))?;
        let (caller, slots) = (caller(&request)?, self.group.committed().all());
        let visible = slots.iter().filter(|slot| caller.scope().includes(&slot.name));
        let mut databases: Vec<_> = visible.map(|slot| shown_to(&caller, slot.info())).collect();
        databases.sort_by(|a, b| a.name.cmp(&b.name));
        // The index reveals the activity of all databases.
        let log_index =
            if caller.scope().includes("*") { self.group.parts().raft.applied_index() } else { 0 };
        let response = v1::ListDatabasesResponse { databases, log_index };
        Ok(Response::from_parts(metadata, response, Default::default()))
    }

    async fn basis(&self, request: Request<v1::BasisRequest>) -> Result<Response<v1::BasisResponse>, Status> {
        check_scope(&request, &request.get_ref().database)?;
        let metadata = self.catch_up(request.metadata()).await.map_err(|error| to_status(&error))?;
        let slot =
            self.group.database(&request.get_ref().database, None).map_err(|error| to_status(&error))?;
        let database = Some(shown_to(&caller(&request)?, slot.info()));
        Ok(Response::from_parts(metadata, v1::BasisResponse { database }, Default::default()))
    }

    async fn sync(&self, request: Request<v1::SyncRequest>) -> Result<Response<v1::SyncResponse>, Status> {
        check_scope(&request, &request.get_ref().database)?;
        let (caller, call) = (caller(&request)?, timed(request, |call| &mut call.timeout_ms));
        self.reach(&caller, &call).await.map(Response::new).map_err(|error| to_status(&error))
    }
}

/// Omits the hashes for a caller with a policy, because they depend on facts that it cannot read.
fn shown_to(caller: &Caller, info: v1::DatabaseInfo) -> v1::DatabaseInfo {
    match caller.policy(&info.name) {
        Some(_) => v1::DatabaseInfo { lineage: Bytes::new(), root_hash: Bytes::new(), ..info },
        None => info,
    }
}
