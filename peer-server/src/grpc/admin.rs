//! What this peer is and how far it has come.

use annals_wire::db::incarnation_to_wire;
use std::sync::Arc;

use annals_edn::{Code, Error};
use annals_transport::Scope;
use annals_wire::v1::admin_service_server::AdminService;
use annals_wire::{to_status, v1};
use tonic::{Request, Response, Status};

use crate::api::Shared;

/// The service.
pub(super) struct Admin(pub(super) Arc<Shared>);

#[tonic::async_trait]
impl AdminService for Admin {
    async fn status(
        &self,
        request: Request<v1::StatusRequest>,
    ) -> Result<Response<v1::StatusResponse>, Status> {
        let group = self.0.peer.group().borrow().clone();
        let (scope, databases) = (Scope::of(&request), self.0.peer.databases().all());
        let visible = databases.iter().filter(|database| scope.includes(&database.name));
        let progress = visible.map(|database| v1::DatabaseProgress {
            name: database.name.clone(),
            incarnation: incarnation_to_wire(database.incarnation),
            t: database.basis(),
            lag: database.lag(),
            root_t: database.db().base().map_or(0, |base| base.t().0),
        });
        let peer = v1::ProcessStatus {
            id: self.0.id.clone(),
            role: v1::ProcessRole::Peer.into(),
            endpoint: self.0.endpoint.clone(),
            pid: std::process::id(),
            term: group.term,
            version: env!("CARGO_PKG_VERSION").to_string(),
            reachable: true,
            databases: progress.collect(),
            ..v1::ProcessStatus::default()
        };
        Ok(Response::new(v1::StatusResponse {
            cluster_id: self.0.cluster_id.clone(),
            term: group.term,
            leader_id: group.leader_id,
            peers: vec![peer],
            ..v1::StatusResponse::default()
        }))
    }

    async fn transfer_leader(
        &self,
        _request: Request<v1::TransferLeaderRequest>,
    ) -> Result<Response<v1::TransferLeaderResponse>, Status> {
        Err(not_here("move leadership"))
    }

    async fn add_member(
        &self,
        _request: Request<v1::AddMemberRequest>,
    ) -> Result<Response<v1::AddMemberResponse>, Status> {
        Err(not_here("add members"))
    }

    async fn promote_member(
        &self,
        _request: Request<v1::PromoteMemberRequest>,
    ) -> Result<Response<v1::PromoteMemberResponse>, Status> {
        Err(not_here("promote members"))
    }

    async fn remove_member(
        &self,
        _request: Request<v1::RemoveMemberRequest>,
    ) -> Result<Response<v1::RemoveMemberResponse>, Status> {
        Err(not_here("remove members"))
    }

    async fn replace_member(
        &self,
        _request: Request<v1::ReplaceMemberRequest>,
    ) -> Result<Response<v1::ReplaceMemberResponse>, Status> {
        Err(not_here("replace members"))
    }

    async fn checkpoint(
        &self,
        _request: Request<v1::CheckpointRequest>,
    ) -> Result<Response<v1::CheckpointResponse>, Status> {
        Err(not_here("build indexes"))
    }

    async fn restore_database(
        &self,
        _request: Request<v1::RestoreDatabaseRequest>,
    ) -> Result<Response<v1::RestoreDatabaseResponse>, Status> {
        Err(not_here("restore databases"))
    }

    async fn collect_garbage(
        &self,
        _request: Request<v1::CollectGarbageRequest>,
    ) -> Result<Response<v1::CollectGarbageResponse>, Status> {
        Err(not_here("collect garbage"))
    }
}

fn not_here(what: &str) -> Status {
    let error = Error::new(Code::Unsupported, format!("a peer server cannot {what}"));
    to_status(&error.hint("send the call to a transactor"))
}
