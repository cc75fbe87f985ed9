//! `annals.v1.TransactService`.

use std::time::Duration;

use annals_server::server::{Outcomes, outcomes};
use annals_server::telemetry::traces::ForwardedStream;
use annals_server::timed;
use annals_transactions::stream::split_first;
use annals_wire::v1;
use annals_wire::v1::transact_service_server::TransactService;
use futures_util::{StreamExt, TryStreamExt};
use tonic::{Request, Response, Streaming};

use super::{Reply, Service, caller, reply};
use crate::Result;
use crate::forward::Responses;
use crate::forward::status::status_of;

/// How long a client may take to send the first message of a stream.
pub(crate) const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(5);

#[tonic::async_trait]
impl TransactService for Service {
    async fn transact(&self, request: Request<v1::TransactRequest>) -> Reply<v1::TransactResponse> {
        reply(self.api.transact(&caller(&request)?, timed(request, |m| &mut m.timeout_ms)).await)
    }

    async fn transact_many(&self, request: Request<Streaming<v1::TransactManyRequest>>) -> Reply<Outcomes> {
        let (caller, api) = (caller(&request)?, self.api.clone());
        let transact = move |message| {
            let (caller, api) = (caller.clone(), api.clone());
            async move { api.transact(&caller, message).await.map_err(status_of) }
        };
        Ok(Response::new(outcomes(request, &self.backlog, self.api.draining.clone(), transact)))
    }

    async fn tx_status(&self, request: Request<v1::TxStatusRequest>) -> Reply<v1::TxStatusResponse> {
        reply(self.api.tx_status(&caller(&request)?, request.into_inner()).await)
    }

    async fn transact_stream(
        &self,
        request: Request<Streaming<v1::TransactStreamRequest>>,
    ) -> Reply<Responses> {
        let (caller, spans) = (caller(&request)?, ForwardedStream::of(&request));
        let (first, rest) = split_first(request.into_inner(), &self.backlog, FIRST_MESSAGE_TIMEOUT).await?;
        let begun = spans.clone();
        let rest = rest.map_ok(move |message| begun.begin(message));
        let commits = self.api.transact_stream(&caller, first, rest).await;
        let finish = move |commit: Result<_>| spans.finish_commit(commit.map_err(status_of));
        reply(commits.map(|commits| commits.map(finish).boxed()))
    }
}
