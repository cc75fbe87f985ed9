//! `annals.v1.TransactService`.

use std::time::Duration;

use annals_edn::{Code, Error};
use annals_transport::server::{Outcomes, outcomes};
use annals_transport::telemetry::traces::ForwardedStream;
use annals_transport::{Backlog, BufferedRequests, timed};
use annals_wire::sizes::settled;
use annals_wire::v1::transact_service_server::TransactService;
use annals_wire::{from_status, to_status, v1};
use futures_util::{Stream, StreamExt, TryStreamExt};
use tonic::{Request, Response, Status, Streaming};

use super::{Reply, Service, caller, reply};
use crate::Result;
use crate::forward::Responses;
use crate::forward::status::status_of;

/// How long a client may take to send the first message of a stream.
const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(5);

#[tonic::async_trait]
impl TransactService for Service {
    type TransactStreamStream = Responses;
    type TransactManyStream = Outcomes;

    async fn transact(&self, request: Request<v1::TransactRequest>) -> Reply<v1::TransactResponse> {
        let request = settled(request, |m| &mut m.answer_bytes);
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
        let (first, rest) = split_first(request.into_inner(), &self.backlog).await?;
        let begun = spans.clone();
        let rest = rest.map_ok(move |message| begun.begin(message));
        let commits = self.api.transact_stream(&caller, first, rest).await;
        let finish = move |commit: Result<_>| spans.finish_commit(commit.map_err(status_of));
        reply(commits.map(|commits| commits.map(finish).boxed()))
    }
}

/// Starts buffering a stream of transactions and waits for its first message.
pub(crate) async fn split_first(
    requests: Streaming<v1::TransactStreamRequest>,
    backlog: &Backlog,
) -> Result<(v1::TransactStreamRequest, impl Stream<Item = Result<v1::TransactStreamRequest>> + use<>), Status>
{
    let mut requests = BufferedRequests::open(requests, backlog);
    let first = tokio::time::timeout(FIRST_MESSAGE_TIMEOUT, requests.message()).await;
    let timed_out = |_| {
        to_status(&Error::new(
            Code::DeadlineExceeded,
            "timed out waiting for the first message of the stream",
        ))
    };
    let first = first.map_err(timed_out)?.transpose()?.unwrap_or_default();
    Ok((first, requests.map_err(|status| from_status(&status))))
}
