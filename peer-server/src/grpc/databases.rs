//! The catalog as this peer knows it. Creating and deleting are passed on to the transactors, for callers who may.

use annals_wire::db::incarnation_to_wire;
use std::sync::Arc;
use std::time::{Duration, Instant};

use annals_edn::Code;
use annals_peer::Database;
use annals_transport::{Scope, timed};
use annals_wire::v1::database_service_client::DatabaseServiceClient;
use annals_wire::v1::database_service_server::DatabaseService;
use annals_wire::{Doubt, from_status, to_status, v1};
use tonic::{Request, Response, Status};

use crate::api::Shared;

/// How long a call waits when the client says nothing.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

/// The service.
pub(super) struct Databases(pub(super) Arc<Shared>);

fn info(database: &Database) -> v1::DatabaseInfo {
    let db = database.db();
    let options = db.options();
    let flexibility = match options.schema_on_write {
        true => v1::SchemaFlexibility::Write,
        false => v1::SchemaFlexibility::Read,
    };
    let position = database.position();
    v1::DatabaseInfo {
        name: database.name.clone(),
        incarnation: position.incarnation,
        options: Some(v1::DatabaseOptions {
            schema_flexibility: flexibility.into(),
            keep_history: Some(options.keep_history),
        }),
        t: position.t,
        lineage: position.lineage,
        ..v1::DatabaseInfo::default()
    }
}

fn patience(timeout_ms: u32) -> Duration {
    if timeout_ms == 0 { DEFAULT_TIMEOUT } else { Duration::from_millis(timeout_ms.into()) }
}

#[tonic::async_trait]
impl DatabaseService for Databases {
    async fn create_database(
        &self,
        request: Request<v1::CreateDatabaseRequest>,
    ) -> Result<Response<v1::CreateDatabaseResponse>, Status> {
        Scope::of(&request).check(&request.get_ref().name).map_err(|error| to_status(&error))?;
        let message = timed(request, |message| &mut message.timeout_ms);
        let deadline = Instant::now() + patience(message.timeout_ms);
        let doubt = Doubt::default();
        let create = |channel, request: Request<v1::CreateDatabaseRequest>| {
            doubt.over(async move { DatabaseServiceClient::new(channel).create_database(request).await })
        };
        let answer = match self.0.forward.call(&message, deadline, create).await {
            // By an earlier attempt, whose answer was lost.
            Err(status) if doubt.remains() && from_status(&status).code() == Code::DbExists => {
                let message = v1::CreateDatabaseRequest { if_not_exists: true, ..message };
                let found = self.0.forward.call(&message, deadline, create).await?;
                v1::CreateDatabaseResponse { created: true, ..found }
            }
            answer => answer?,
        };
        Ok(Response::new(answer))
    }

    async fn delete_database(
        &self,
        request: Request<v1::DeleteDatabaseRequest>,
    ) -> Result<Response<v1::DeleteDatabaseResponse>, Status> {
        Scope::of(&request).check(&request.get_ref().name).map_err(|error| to_status(&error))?;
        let message = timed(request, |message| &mut message.timeout_ms);
        let deadline = Instant::now() + patience(message.timeout_ms);
        // To tell it where an earlier attempt deletes it and its answer is lost.
        let known = self.0.peer.database(&message.name).ok().map(|database| database.incarnation);
        let doubt = Doubt::default();
        let delete = |channel, request: Request<v1::DeleteDatabaseRequest>| {
            doubt.over(async move { DatabaseServiceClient::new(channel).delete_database(request).await })
        };
        match self.0.forward.call(&message, deadline, delete).await {
            Err(status) if doubt.remains() && from_status(&status).code() == Code::DbNotFound => {
                let incarnation = known.map(incarnation_to_wire).unwrap_or_default();
                Ok(Response::new(v1::DeleteDatabaseResponse { incarnation }))
            }
            answer => answer.map(Response::new),
        }
    }

    async fn list_databases(
        &self,
        request: Request<v1::ListDatabasesRequest>,
    ) -> Result<Response<v1::ListDatabasesResponse>, Status> {
        let known = self.0.peer.databases().list().map_err(|error| to_status(&error))?;
        let scope = Scope::of(&request);
        let visible = known.iter().filter(|database| scope.includes(&database.name));
        let databases = visible.map(|database| info(database)).collect();
        Ok(Response::new(v1::ListDatabasesResponse { databases }))
    }

    async fn basis(&self, request: Request<v1::BasisRequest>) -> Result<Response<v1::BasisResponse>, Status> {
        Scope::of(&request).check(&request.get_ref().database).map_err(|error| to_status(&error))?;
        let database =
            self.0.peer.database(&request.get_ref().database).map_err(|error| to_status(&error))?;
        Ok(Response::new(v1::BasisResponse { database: Some(info(&database)) }))
    }

    async fn sync(&self, request: Request<v1::SyncRequest>) -> Result<Response<v1::SyncResponse>, Status> {
        Scope::of(&request).check(&request.get_ref().database).map_err(|error| to_status(&error))?;
        let message = timed(request, |message| &mut message.timeout_ms);
        let timeout = patience(message.timeout_ms);
        let synced = async {
            match message.t {
                Some(t) => self.0.peer.database(&message.database)?.reached(t, timeout).await,
                None => self.0.peer.sync(&message.database, timeout).await,
            }
        };
        let db = synced.await.map_err(|error| to_status(&error))?;
        let incarnation = incarnation_to_wire(db.incarnation());
        Ok(Response::new(v1::SyncResponse { incarnation, t: db.basis().0 }))
    }
}
