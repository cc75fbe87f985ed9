//! `annals.v1.AccessService`.

use annals_edn::{Code, Error};
use annals_server::audit::{note_changes, note_effects};
use annals_server::auth::unguard_policy;
use annals_server::timed;
use annals_wire::v1::access_service_client::AccessServiceClient;
use annals_wire::v1::access_service_server::AccessService;
use annals_wire::{to_status, v1};
use tonic::{Request, Response, Status};

use super::caller;
use super::leader_forward::Origin;
use crate::engine::Engine;
use crate::group::GroupMember;

/// The service of one member.
pub(super) struct Service<E: Engine> {
    group: GroupMember<E>,
}

impl<E: Engine> Service<E> {
    pub(super) fn new(group: GroupMember<E>) -> Self {
        Self { group }
    }

    async fn list(&self) -> Result<v1::ListAccessResponse, Error> {
        let mut rules = self.group.current_rules().await?.to_listing();
        rules.grants.iter_mut().for_each(unguard_policy);
        Ok(v1::ListAccessResponse { rules: Some(rules) })
    }
}

#[tonic::async_trait]
impl<E: Engine> AccessService for Service<E> {
    async fn who_am_i(
        &self,
        request: Request<v1::WhoAmIRequest>,
    ) -> Result<Response<v1::WhoAmIResponse>, Status> {
        Ok(Response::new(caller(&request)?.principal().describe()))
    }

    async fn update_access(
        &self,
        request: Request<v1::UpdateAccessRequest>,
    ) -> Result<Response<v1::UpdateAccessResponse>, Status> {
        note_changes(&request.get_ref().changes);
        let origin = Origin::of(&request)?;
        let call = timed(request, |call| &mut call.timeout_ms);
        let local = || self.group.update_access(&call.changes, &call.lift);
        let remote = |channel, call| async { AccessServiceClient::new(channel).update_access(call).await };
        let response = origin.serve(&self.group, &call, call.timeout_ms, local, remote).await?;
        note_effects(response.get_ref());
        Ok(response)
    }

    async fn list_access(
        &self,
        request: Request<v1::ListAccessRequest>,
    ) -> Result<Response<v1::ListAccessResponse>, Status> {
        let origin = Origin::of(&request)?;
        let remote = |channel, call| async { AccessServiceClient::new(channel).list_access(call).await };
        origin.serve(&self.group, &v1::ListAccessRequest {}, 0, || self.list(), remote).await
    }

    async fn check_access(
        &self,
        _: Request<v1::CheckAccessRequest>,
    ) -> Result<Response<v1::CheckAccessResponse>, Status> {
        let error = Error::new(Code::Unsupported, "a transactor does not check the access of a principal");
        Err(to_status(&error.hint("send the request to a peer server")))
    }
}
