//! `annals.v1.QueryService`.

use annals_edn::{Code, Error};
use annals_server::timed;
use annals_wire::v1::query_service_server::QueryService;
use annals_wire::{to_status, v1};
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use tonic::{Request, Status};

use super::{Reply, Service, caller, reply};
use crate::Result;
use crate::api::read::AnyRead;
use crate::api::read::stream::Event;
use crate::forward::status::status_of;

type Messages<T> = BoxStream<'static, Result<T, Status>>;

/// Converts the events of a result to the messages of one response type.
macro_rules! reply_stream {
    ($events:expr, $response:ident, $module:ident) => {{
        let message = |event| v1::$response {
            message: Some(match event {
                Event::Header(header) => v1::$module::Message::Header(header),
                Event::Chunk(chunk) => v1::$module::Message::Chunk(chunk),
                Event::Trailer(trailer) => v1::$module::Message::Trailer(trailer),
            }),
        };
        reply($events.map(|events| events.map(move |event| event.map(message).map_err(status_of)).boxed()))
    }};
}

#[tonic::async_trait]
impl QueryService for Service {
    async fn query(&self, request: Request<v1::QueryRequest>) -> Reply<Messages<v1::QueryResponse>> {
        let events = self.api.run_query(&caller(&request)?, &timed_stream(request, |m| &mut m.options)).await;
        reply_stream!(events, QueryResponse, query_response)
    }

    async fn datoms(&self, request: Request<v1::DatomsRequest>) -> Reply<Messages<v1::DatomsResponse>> {
        let events = self.api.datoms(&caller(&request)?, timed_stream(request, |m| &mut m.options)).await;
        reply_stream!(events, DatomsResponse, datoms_response)
    }

    async fn log(&self, request: Request<v1::LogRequest>) -> Reply<Messages<v1::LogResponse>> {
        let events = self.api.log(&caller(&request)?, timed_stream(request, |m| &mut m.options)).await;
        reply_stream!(events, LogResponse, log_response)
    }

    async fn index_pull(
        &self,
        request: Request<v1::IndexPullRequest>,
    ) -> Reply<Messages<v1::IndexPullResponse>> {
        let events = self.api.index_pull(&caller(&request)?, timed_stream(request, |m| &mut m.options)).await;
        reply_stream!(events, IndexPullResponse, index_pull_response)
    }

    async fn read(&self, request: Request<v1::ReadRequest>) -> Reply<Messages<v1::ReadResponse>> {
        let caller = caller(&request)?;
        let read = timed_read(request.map(|message| {
            message.request.map(|read| match read {
                v1::read_request::Request::Query(request) => AnyRead::Query(request),
                v1::read_request::Request::Datoms(request) => AnyRead::Datoms(request),
                v1::read_request::Request::Log(request) => AnyRead::Log(request),
                v1::read_request::Request::IndexPull(request) => AnyRead::IndexPull(request),
            })
        }))?;
        let events = match read {
            AnyRead::Query(ref query) => self.api.run_query(&caller, query).await,
            other => Box::pin(self.api.read(&caller, other)).await,
        };
        reply_stream!(events, ReadResponse, read_response)
    }

    async fn read_chunk(&self, request: Request<v1::ReadChunkRequest>) -> Reply<v1::ReadChunkResponse> {
        reply(self.api.read_chunk(&caller(&request)?, timed_read(request.map(|m| m.request))?).await)
    }

    async fn explain(&self, request: Request<v1::ExplainRequest>) -> Reply<v1::ExplainResponse> {
        let caller = caller(&request)?;
        let request = timed_stream(request, |m| &mut m.query.get_or_insert_default().options);
        reply(self.api.explain(&caller, request).await)
    }

    async fn pull(&self, request: Request<v1::PullRequest>) -> Reply<v1::PullResponse> {
        reply(self.api.pull(&caller(&request)?, timed(request, |m| &mut m.timeout_ms)).await)
    }

    async fn entity(&self, request: Request<v1::EntityRequest>) -> Reply<v1::EntityResponse> {
        reply(self.api.entity(&caller(&request)?, timed(request, |m| &mut m.timeout_ms)).await)
    }

    async fn db_stats(&self, request: Request<v1::DbStatsRequest>) -> Reply<v1::DbStatsResponse> {
        reply(self.api.db_stats(&caller(&request)?, timed(request, |m| &mut m.timeout_ms)).await)
    }

    async fn speculate(&self, request: Request<v1::SpeculateRequest>) -> Reply<v1::SpeculateResponse> {
        reply(self.api.speculate(&caller(&request)?, timed(request, |m| &mut m.timeout_ms)).await)
    }
}

/// The message of a request, with the call's deadline as the default timeout in its stream options.
fn timed_stream<M>(request: Request<M>, options: fn(&mut M) -> &mut Option<v1::StreamOptions>) -> M {
    timed(request, |message| &mut options(message).get_or_insert_default().timeout_ms)
}

/// [`timed_stream`] for a oneof, which must be set.
fn timed_read(request: Request<Option<AnyRead>>) -> Result<AnyRead, Status> {
    let (metadata, extensions, read) = request.into_parts();
    let read = read.ok_or_else(|| to_status(&Error::new(Code::InvalidArgument, "the request is empty")))?;
    Ok(timed_stream(Request::from_parts(metadata, extensions, read), |read| match read {
        AnyRead::Query(request) => &mut request.options,
        AnyRead::Datoms(request) => &mut request.options,
        AnyRead::Log(request) => &mut request.options,
        AnyRead::IndexPull(request) => &mut request.options,
    }))
}
