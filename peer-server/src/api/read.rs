//! Read operations: queries, pulls, index scans and the log.
//!
//! This file has the operations that stream their results, and `unary` has those that return one message. [`request`]
//! resolves the database values that a request names, `policy` restricts them, `context` validates the resume token,
//! [`cursor`] produces the chunks, [`stream`] delivers them, and [`workers`] runs each read as a job.

mod clock;
mod context;
pub mod cursor;
pub mod plans;
pub(super) mod policy;
pub mod request;
pub(super) mod speculate;
pub mod stream;
mod unary;
pub mod workers;

use annals_edn::{Code, Error};
use annals_peer::db::components::NamedIndex;
use annals_peer::db::{Db, T};
use annals_transport::Caller;
use annals_wire::v1;
pub use annals_wire::v1::next_request::Request as AnyRead;
use tokio_stream::StreamExt;

use self::context::ReadContext;
use self::cursor::{Page, Producer, components, datoms, index_pull, log, query};
use self::request::point_of;
use self::stream::{Event, Events};
use super::Api;
use crate::Result;
use crate::scheduler::{CANCELLED_BY, RESULT_BYTES_SETTING};

/// The maximum size of a read request.
pub const QUERY_BYTES: usize = 1 << 20;

impl Api {
    /// Runs a query and streams its result.
    ///
    /// # Errors
    /// Any error that occurs before the first chunk. A later error is the last item of the stream.
    pub async fn query(&self, caller: &Caller, request: v1::QueryRequest) -> Result<Events> {
        let context = ReadContext::new(self, &request, caller)?;
        let mut resolver = context.resolver();
        let planning = (&self.plans, self.workers.scheduler().limits(caller, self.limits));
        let query = query::ask(&request, &context.options, context.window(), &mut resolver, planning).await?;
        let job = resolver.job("query", request.query);
        let delivery = context.delivery(resolver);
        self.workers.stream(job.clone(), delivery, move || query.start(job)).await
    }

    /// Streams the datoms of an index.
    ///
    /// # Errors
    /// As for [`Api::query`].
    pub async fn datoms(&self, caller: &Caller, request: v1::DatomsRequest) -> Result<Events> {
        let context = ReadContext::new(self, &request, caller)?;
        let mut resolver = context.resolver();
        let db = resolver.database(request.database.as_ref()).await?;
        let index = index_of(request.index())?;
        let (components, texts) = components::of_index(&db, &request, index)?;
        let scan = datoms::Ask { index, mode: request.mode(), components, texts, window: context.window() };
        let job = resolver.job("datoms", String::new());
        let delivery = context.delivery(resolver);
        self.workers
            .stream(job.clone(), delivery, move || datoms::Datoms::new(db, &scan, job).map(boxed))
            .await
    }

    /// Streams the result of pulling a pattern for each entity of an index range.
    ///
    /// # Errors
    /// As for [`Api::query`].
    pub async fn index_pull(&self, caller: &Caller, request: v1::IndexPullRequest) -> Result<Events> {
        let context = ReadContext::new(self, &request, caller)?;
        let mut resolver = context.resolver();
        let db = resolver.database(request.database.as_ref()).await?;
        let Page { skip, limit, .. } = context.window();
        let job = resolver.job("index-pull", request.selector.clone());
        let delivery = context.delivery(resolver);
        let walk = move |job| index_pull::Walked::new(db, &request, (skip, limit), job).map(boxed);
        self.workers.stream(job.clone(), delivery, move || walk(job)).await
    }

    /// Streams a range of the transaction log.
    ///
    /// # Errors
    /// As for [`Api::query`].
    pub async fn log(&self, caller: &Caller, request: v1::LogRequest) -> Result<Events> {
        let context = ReadContext::new(self, &request, caller)?;
        let mut resolver = context.resolver();
        let db = resolver.database(request.database.as_ref()).await?;
        let start = request.start.as_ref().or(request.from.as_ref());
        let end = request.end.as_ref().or(request.to.as_ref());
        let start = start.map(|point| log_point(&db, point)).transpose()?;
        let end = end.map(|point| log_point(&db, point)).transpose()?;
        let (start, end) = (start.unwrap_or_default(), end.unwrap_or(T(u64::MAX)));
        let log = log::Log::new(db, start, end, &context.window())?;
        let job = resolver.job("log", String::new());
        let delivery = context.delivery(resolver);
        self.workers.stream(job, delivery, move || Ok(boxed(log))).await
    }

    /// Streams the result of any of the four resumable reads.
    ///
    /// # Errors
    /// As for [`Api::query`].
    pub async fn read(&self, caller: &Caller, request: AnyRead) -> Result<Events> {
        match request {
            AnyRead::Query(request) => self.query(caller, request).await,
            AnyRead::Datoms(request) => self.datoms(caller, request).await,
            AnyRead::Log(request) => self.log(caller, request).await,
            AnyRead::IndexPull(request) => self.index_pull(caller, request).await,
        }
    }

    /// Returns the next chunk of a result. It continues the cursor that this caller parked under the request's token,
    /// if there is one, and otherwise runs the read with the caller's own permissions.
    ///
    /// # Errors
    /// As for [`Api::query`].
    pub async fn read_chunk(&self, caller: &Caller, request: AnyRead) -> Result<v1::ReadChunkResponse> {
        let token = validated_token(self, &request, caller)?;
        if let Some(events) = self.parked.resume(caller, &token) {
            match self.next_chunk(caller, events).await {
                // For example, its timeout expired while it was parked.
                Err(error) if !is_final(&error) => {}
                outcome => return outcome,
            }
        }
        let events = self.read(caller, request).await?;
        self.next_chunk(caller, events).await
    }

    /// Returns the plan of a query. With `analyze`, also runs the query and measures each step.
    ///
    /// # Errors
    /// Any error of the query; `POLICY_DENIED` if a policy restricts one of its databases.
    pub async fn explain(&self, caller: &Caller, request: v1::ExplainRequest) -> Result<v1::ExplainResponse> {
        let (request, analyze) = (request.query.unwrap_or_default(), request.analyze);
        let context = ReadContext::new(self, &request, caller)?;
        let mut resolver = context.resolver();
        let planning = (&self.plans, self.workers.scheduler().limits(caller, self.limits));
        let query = query::ask(&request, &context.options, context.window(), &mut resolver, planning).await?;
        if resolver.is_restricted() {
            return Err(Error::new(Code::PolicyDenied, "a caller with a policy cannot see query plans")
                .hint("plans depend on hidden facts; ask a reader without a policy to explain the query"));
        }
        let (incarnation, basis_t) = query.basis();
        let deadline = context.options.deadline;
        let job = resolver.job("explain", request.query);
        let explanation =
            self.workers.call(job.clone(), deadline, move || query.explain(&job, analyze)).await?;
        let (text, data) = (explanation.to_string(), explanation.to_edn().to_string());
        Ok(v1::ExplainResponse { incarnation: incarnation.into(), basis_t, text, data })
    }

    /// Takes one chunk from `events`, with the trailer if it is the last one, and parks the rest.
    async fn next_chunk(&self, caller: &Caller, mut events: Events) -> Result<v1::ReadChunkResponse> {
        let mut response = v1::ReadChunkResponse::default();
        while let Some(event) = events.next().await {
            match (event, &response.chunk) {
                (Ok(Event::Header(header)), _) => response.header = Some(header),
                (Ok(Event::Trailer(trailer)), _) => response.trailer = Some(trailer),
                (Ok(Event::Chunk(chunk)), None) => response.chunk = Some(chunk),
                (Err(error), None) => return Err(error),
                // The request for the next chunk runs into the same error.
                (Err(error), Some(_)) if !is_final(&error) => break,
                (second, Some(first)) => {
                    let rest = tokio_stream::once(second).chain(events);
                    self.parked.park(caller, first.resume_token.clone(), Box::pin(rest));
                    // A parked cursor occupies a worker.
                    self.parked
                        .keep_newest(caller, self.workers.scheduler().quota(caller).concurrency.get() / 2);
                    break;
                }
            }
        }
        Ok(response)
    }
}

/// Whether a read was stopped on purpose, so that it must not be run again from its token.
fn is_final(error: &Error) -> bool {
    error.details().iter().any(|(name, value)| name == CANCELLED_BY || value == RESULT_BYTES_SETTING)
}

fn boxed(producer: impl Producer + 'static) -> Box<dyn Producer> {
    Box::new(producer)
}

/// The resume token of a request, after checking that it belongs to that request and its caller.
fn validated_token(api: &Api, request: &AnyRead, caller: &Caller) -> Result<Vec<u8>> {
    let context = match request {
        AnyRead::Query(request) => ReadContext::new(api, request, caller),
        AnyRead::Datoms(request) => ReadContext::new(api, request, caller),
        AnyRead::Log(request) => ReadContext::new(api, request, caller),
        AnyRead::IndexPull(request) => ReadContext::new(api, request, caller),
    };
    Ok(context?.options.token)
}

fn index_of(index: v1::IndexKind) -> Result<NamedIndex> {
    match index {
        v1::IndexKind::Eavt => Ok(NamedIndex::Eavt),
        v1::IndexKind::Aevt => Ok(NamedIndex::Aevt),
        v1::IndexKind::Avet => Ok(NamedIndex::Avet),
        v1::IndexKind::Vaet => Ok(NamedIndex::Vaet),
        v1::IndexKind::Unspecified => {
            Err(Error::new(Code::InvalidArgument, "the request does not specify an index"))
        }
    }
}

/// In a log range, an instant means the first transaction at or after it.
fn log_point(db: &Db, point: &v1::TimePoint) -> Result<T> {
    match point.point {
        Some(v1::time_point::Point::InstantMs(ms)) => {
            let before = v1::time_point::Point::InstantMs(ms.saturating_sub(1));
            let before = point_of(db, &v1::TimePoint { point: Some(before) })?;
            Ok(T(before.0 + 1))
        }
        _ => point_of(db, point),
    }
}
