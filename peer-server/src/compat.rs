//! Public paths and signatures of earlier releases, kept so that existing programs compile. This crate does not use
//! them.

use std::time::Instant;

use annals_peer::db::{Incarnation, T};
use annals_transactions::stream::split_first;
use annals_transport::{Backlog, Caller, CancellationToken, Scope};
use annals_wire::v1;
use annals_wire::v1::transact_stream_request::Request as Message;
use futures_util::{StreamExt, TryStreamExt};
use tonic::{Status, Streaming};

use self::cursor::Producer;
use self::cursor::parked::Parked;
use self::request::Resolver;
use self::stream::{Cancel, Delivery, Events, RowLimit, Workers};
use crate::Result;
use crate::api::Api;
pub use crate::api::read::{cursor, plans, request};
use crate::forward::status::{error_of, status_of};
use crate::forward::{Forward, Responses};
use crate::grpc::transact::FIRST_MESSAGE_TIMEOUT;

/// Now [`crate::api`] and [`crate::grpc`].
pub mod services {
    pub use crate::api::Api as Shared;
    pub use crate::api::read::QUERY_BYTES;
    pub use crate::grpc::routes;
}

/// Now [`crate::api::read::stream`].
pub mod stream {
    pub use crate::api::read::stream::*;
    pub use crate::api::read::workers::{Tally, Workers};
    pub use crate::scheduler::Job as Cancel;

    /// The events of a result, with errors as gRPC statuses.
    pub type Events = futures_util::stream::BoxStream<'static, Result<Event, tonic::Status>>;
}

#[doc(hidden)]
impl<'a> Resolver<'a> {
    #[must_use]
    pub fn new(api: &'a Api, scope: Scope, deadline: Instant, fixed: Option<Vec<(Incarnation, T)>>) -> Self {
        Self::for_caller(api, &Caller::in_process(scope), deadline, fixed)
    }
}

#[doc(hidden)]
impl Workers {
    pub async fn run<S>(&self, cancel: Cancel, delivery: Delivery, start: S) -> Result<Events, Status>
    where
        S: FnOnce() -> Result<Box<dyn Producer>> + Send + 'static,
    {
        let events = self.stream(cancel, delivery, RowLimit::default(), start).await.map_err(status_of)?;
        Ok(events.map_err(status_of).boxed())
    }
}

#[doc(hidden)]
impl Parked {
    pub fn put(&self, token: Vec<u8>, events: Events) {
        self.park(&Caller::in_process(Scope::all()), token.into(), events.map_err(error_of).boxed());
    }

    pub fn take(&self, token: &[u8]) -> Option<Events> {
        Some(self.resume(&Caller::in_process(Scope::all()), token)?.map_err(status_of).boxed())
    }
}

#[doc(hidden)]
impl Forward {
    pub async fn stream(
        &self,
        scope: Scope,
        requests: Streaming<v1::TransactStreamRequest>,
        draining: CancellationToken,
    ) -> Result<Responses, Status> {
        let (first, rest) = split_first(requests, &Backlog::default(), FIRST_MESSAGE_TIMEOUT).await?;
        if let Some(Message::Start(start)) = &first.request {
            scope.check(&start.database).map_err(status_of)?;
        }
        let commits = self.commit_stream(&Caller::in_process(scope), first, rest, draining).await;
        Ok(commits.map_err(status_of)?.map_err(status_of).boxed())
    }
}
