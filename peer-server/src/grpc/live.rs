//! `annals.v1.LiveService`.

use annals_transport::BufferedRequests;
use annals_wire::v1::live_service_server::LiveService;
use annals_wire::{from_status, v1};
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt};
use tonic::{Request, Response, Status, Streaming};

use super::{Reply, Service, caller, reply};
use crate::api::live::LiveInput;
use crate::forward::status::status_of;

type Responses<T> = BoxStream<'static, Result<T, Status>>;

#[tonic::async_trait]
impl LiveService for Service {
    type LiveStream = Responses<v1::LiveResponse>;
    type FollowStream = Responses<v1::FollowResponse>;

    async fn live(&self, request: Request<Streaming<v1::LiveRequest>>) -> Reply<Self::LiveStream> {
        let caller = caller(&request)?;
        let requests = BufferedRequests::open(request.into_inner(), &self.backlog);
        let inputs = requests.map_ok(LiveInput::Request).map_err(|status| from_status(&status));
        Ok(Response::new(self.api.live(&caller, inputs).map_err(status_of).boxed()))
    }

    async fn follow(&self, _request: Request<v1::FollowRequest>) -> Reply<Self::FollowStream> {
        Err(Status::unimplemented("this server cannot follow the log"))
    }

    async fn explain_subscription(
        &self,
        request: Request<v1::ExplainSubscriptionRequest>,
    ) -> Reply<v1::ExplainSubscriptionResponse> {
        reply(self.api.explain_subscription(&caller(&request)?, request.into_inner()).await)
    }
}
