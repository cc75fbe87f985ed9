//! `annals.v1.AdminService`. A peer server implements only `Status`, `LogLevel` and `FinalizeUpgrade`, and
//! for standalone stores `Checkpoint` and `CollectGarbage`.

use annals_server::timed;
use annals_transport::client::ServerCall;
use annals_wire::v1::admin_service_server::AdminService;
use annals_wire::{to_status, v1};
use tonic::{Request, Status};

use super::{Reply, Service, caller, reply};

#[tonic::async_trait]
impl AdminService for Service {
    async fn status(&self, request: Request<v1::StatusRequest>) -> Reply<v1::StatusResponse> {
        if request.get_ref().detail() == v1::StatusDetail::NoDatabases {
            return reply(Ok(v1::StatusResponse {
                databases_omitted: true,
                ..self.api.status_with(&caller(&request)?, Vec::new())
            }));
        }
        reply(self.api.refreshed_status(&caller(&request)?).await)
    }

    async fn log_level(&self, request: Request<v1::LogLevelRequest>) -> Reply<v1::LogLevelResponse> {
        let caller = caller(&request)?;
        let v1::LogLevelRequest { whole_cluster, level, server } = request.into_inner();
        let servers = self.api.inspect(&caller, &ServerCall::LogLevel { level, server }, whole_cluster).await;
        reply(servers.map(|servers| v1::LogLevelResponse { servers }))
    }

    async fn finalize_upgrade(
        &self,
        request: Request<v1::FinalizeUpgradeRequest>,
    ) -> Reply<v1::FinalizeUpgradeResponse> {
        reply(self.api.finalize_upgrade(&caller(&request)?, timed(request, |m| &mut m.timeout_ms)).await)
    }

    async fn transfer_leader(
        &self,
        _: Request<v1::TransferLeaderRequest>,
    ) -> Reply<v1::TransferLeaderResponse> {
        Err(unsupported("transfer leadership"))
    }

    async fn add_member(&self, _: Request<v1::AddMemberRequest>) -> Reply<v1::AddMemberResponse> {
        Err(unsupported("add members"))
    }

    async fn promote_member(&self, _: Request<v1::PromoteMemberRequest>) -> Reply<v1::PromoteMemberResponse> {
        Err(unsupported("promote members"))
    }

    async fn remove_member(&self, _: Request<v1::RemoveMemberRequest>) -> Reply<v1::RemoveMemberResponse> {
        Err(unsupported("remove members"))
    }

    async fn replace_member(&self, _: Request<v1::ReplaceMemberRequest>) -> Reply<v1::ReplaceMemberResponse> {
        Err(unsupported("replace members"))
    }

    async fn checkpoint(&self, request: Request<v1::CheckpointRequest>) -> Reply<v1::CheckpointResponse> {
        reply(self.api.checkpoint(&caller(&request)?, timed(request, |m| &mut m.timeout_ms)).await)
    }

    async fn restore_database(
        &self,
        _: Request<v1::RestoreDatabaseRequest>,
    ) -> Reply<v1::RestoreDatabaseResponse> {
        Err(unsupported("restore databases"))
    }

    async fn collect_garbage(
        &self,
        request: Request<v1::CollectGarbageRequest>,
    ) -> Reply<v1::CollectGarbageResponse> {
        reply(self.api.collect_garbage(&caller(&request)?, request.into_inner()).await)
    }
}

fn unsupported(action: &str) -> Status {
    to_status(&crate::api::admin::unsupported(action))
}
