//! `annals.v1.LiveService`.

use annals_server::BufferedRequests;
use annals_server::audit::LiveAudit;
use annals_server::server::unreadable_request;
use annals_wire::v1;
use annals_wire::v1::live_service_server::LiveService;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt};
use tonic::{Request, Response, Status, Streaming};

use super::{Reply, Service, caller, reply};
use crate::api::live::{Fragments, LiveInput};
use crate::forward::status::status_of;

type Responses<T> = BoxStream<'static, Result<T, Status>>;

#[tonic::async_trait]
impl LiveService for Service {
    async fn live(&self, request: Request<Streaming<v1::LiveRequest>>) -> Reply<Responses<v1::LiveResponse>> {
        let (caller, audit) = (caller(&request)?, LiveAudit::of(&request));
        let fragments = Fragments::default();
        let (received, opened) = (audit.clone(), fragments.clone());
        let inputs = BufferedRequests::open(request.into_inner(), &self.backlog)
            .inspect_ok(move |request| received.received(request))
            .inspect_ok(move |request| opened.received(request))
            .map_ok(LiveInput::Request)
            .map_err(|status| unreadable_request(&status));
        let responses = self.api.live(&caller, inputs).inspect_ok(move |response| audit.responded(response));
        Ok(Response::new(fragments.divide(responses).map_err(status_of).boxed()))
    }

    async fn follow(&self, request: Request<v1::FollowRequest>) -> Reply<Responses<v1::FollowResponse>> {
        let responses = self.api.follow(&caller(&request)?, request.into_inner()).await;
        reply(responses.map(|responses| responses.map_err(status_of).boxed()))
    }

    async fn explain_subscription(
        &self,
        request: Request<v1::ExplainSubscriptionRequest>,
    ) -> Reply<v1::ExplainSubscriptionResponse> {
        reply(self.api.explain_subscription(&caller(&request)?, request.into_inner()).await)
    }
}
