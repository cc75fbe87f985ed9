//! `annals.v1.FeedService`. `Subscribe` is implemented by hand: its responses were encoded when their transactions were
//! applied, and the generated server would encode them again for every subscriber.

use std::convert::Infallible;
use std::task::{Context, Poll};

use annals_transport::auth::{CLUSTER_VERSION, supported_version};
use annals_transport::{FeedItems, FeedRequests, FeedSource};
use annals_wire::feed::{FeedCodec, FeedItem};
use annals_wire::v1::feed_service_server::{FeedService, FeedServiceServer};
use annals_wire::{to_status, v1};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::server::{Grpc, NamedService, StreamingService};
use tonic::{Request, Response, Status, Streaming};

use crate::engine::Engine;
use crate::feed::subscribe;
use crate::group::GroupMember;

const SUBSCRIBE: &str = "/annals.v1.FeedService/Subscribe";
/// The maximum size of a request. The first one has a position for each database that the subscriber has loaded.
const REQUEST_BYTES: usize = 64 << 20;

/// The service of one member. Clones share it.
pub(super) struct Service<E: Engine> {
    group: GroupMember<E>,
    draining: CancellationToken,
}

impl<E: Engine> Service<E> {
    pub(super) fn new(group: GroupMember<E>, draining: CancellationToken) -> Self {
        Self { group, draining }
    }
}

impl<E: Engine> Clone for Service<E> {
    fn clone(&self) -> Self {
        Self { group: self.group.clone(), draining: self.draining.clone() }
    }
}

impl<E: Engine> NamedService for Service<E> {
    const NAME: &'static str = "annals.v1.FeedService";
}

impl<E: Engine> tower::Service<http::Request<Body>> for Service<E> {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let this = self.clone();
        if request.uri().path() != SUBSCRIBE {
            return FeedServiceServer::new(this).call(request);
        }
        Box::pin(async move {
            Ok(Grpc::new(FeedCodec)
                .max_decoding_message_size(REQUEST_BYTES)
                .streaming(Subscribe(this), request)
                .await)
        })
    }
}

#[tonic::async_trait]
impl<E: Engine> FeedService for Service<E> {
    async fn confirm(
        &self,
        request: Request<Streaming<v1::ConfirmRequest>>,
    ) -> Result<Response<BoxStream<'static, Result<v1::ConfirmResponse, Status>>>, Status> {
        let Service { group, draining } = self.clone();
        let responses = request.into_inner().then(move |request| {
            let group = group.clone();
            async move { group.attest(&request?.databases).await.map_err(|error| to_status(&error)) }
        });
        Ok(Response::new(responses.take_until(draining.cancelled_owned()).boxed()))
    }
}

impl<E: Engine> FeedSource for Service<E> {
    fn subscribe(&self, requests: FeedRequests) -> BoxFuture<'static, Result<FeedItems, Status>> {
        let Service { group, draining } = self.clone();
        match draining.is_cancelled() {
            true => Box::pin(std::future::ready(Err(subscribe::shutting_down()))),
            false => Box::pin(subscribe::start(group, draining, CLUSTER_VERSION, requests)),
        }
    }

    fn latest_position(&self, database: &str) -> Option<v1::FeedPosition> {
        self.group.latest_position(database)
    }
}

struct Subscribe<E: Engine>(Service<E>);

impl<E: Engine> StreamingService<v1::SubscribeRequest> for Subscribe<E> {
    type Response = FeedItem;
    type ResponseStream = BoxStream<'static, Result<FeedItem, Status>>;
    type Future = BoxFuture<'static, Result<Response<Self::ResponseStream>, Status>>;

    fn call(&mut self, request: Request<Streaming<v1::SubscribeRequest>>) -> Self::Future {
        let Service { group, draining } = self.0.clone();
        let version = supported_version(request.metadata().get("user-agent").map(|agent| agent.as_bytes()));
        Box::pin(async move {
            subscribe::start(group, draining, version, Box::pin(request.into_inner()))
                .await
                .map(Response::new)
        })
    }
}
