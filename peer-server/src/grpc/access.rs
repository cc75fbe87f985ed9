//! `annals.v1.AccessService`.

use annals_server::timed;
use annals_wire::v1;
use annals_wire::v1::access_service_server::AccessService;
use tonic::{Request, Response};

use super::{Reply, Service, caller, reply};

#[tonic::async_trait]
impl AccessService for Service {
    async fn who_am_i(&self, request: Request<v1::WhoAmIRequest>) -> Reply<v1::WhoAmIResponse> {
        Ok(Response::new(self.api.who_am_i(&caller(&request)?)))
    }

    async fn update_access(
        &self,
        request: Request<v1::UpdateAccessRequest>,
    ) -> Reply<v1::UpdateAccessResponse> {
        reply(self.api.update_access(&caller(&request)?, timed(request, |m| &mut m.timeout_ms)).await)
    }

    async fn list_access(&self, request: Request<v1::ListAccessRequest>) -> Reply<v1::ListAccessResponse> {
        reply(self.api.list_access(&caller(&request)?).await)
    }

    async fn check_access(&self, request: Request<v1::CheckAccessRequest>) -> Reply<v1::CheckAccessResponse> {
        reply(self.api.check_access(&caller(&request)?, request.into_inner()).await)
    }
}
