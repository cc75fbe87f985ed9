//! Read operations: queries, pulls, index scans and the log.
//!
//! This file has the operations that stream their results, `pages` returns those results in parts, and `unary` has the
//! operations that return one message. A read can be [`Prepared`] first, to check whether a cached response is still
//! valid. [`request`] resolves the database values that a request names, `policy` restricts them, `context` validates
//! the resume token, [`cursor`] produces the chunks, [`stream`] delivers them, and [`workers`] runs each read as a job,
//! on another thread unless `inline` expects it to be short.

pub(super) mod clock;
mod context;
pub mod cursor;
mod inline;
mod pages;
pub mod plans;
pub(super) mod policy;
mod prepared;
pub mod request;
mod result_version;
pub(crate) mod speculate;
pub mod stream;
mod unary;
pub mod workers;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Acquire;

use annals_edn::{Code, Error};
use annals_peer::db::components::NamedIndex;
use annals_peer::db::{Db, T};
use annals_peer::query::policy::FeedReader;
pub use annals_results::QUERY_BYTES;
use annals_server::Caller;
pub use annals_wire::v1::read_chunk_request::Request as AnyRead;
use annals_wire::{Message, v1};
use futures_util::StreamExt;

use self::context::ReadContext;
use self::cursor::{Page, Producer, components, datoms, index_pull, log, query};
use self::prepared::Dependencies;
pub use self::prepared::Prepared;
use self::request::{NextToken, Resolver, point_of};
use self::result_version::ResultVersion;
use self::stream::{Delivery, Event, Events, RowLimit};
pub use self::unary::Description;
use self::workers::Thread;
use super::{Api, recreated};
use crate::Result;
use crate::scheduler::Job;

/// Creates the producer of a result, on its worker thread.
type Start = Box<dyn FnOnce(Job) -> Result<Box<dyn Producer>> + Send>;

/// A streamed read whose inputs are resolved.
struct Read {
    job: Job,
    delivery: Delivery,
    chunk_rows: u32,
    start: Start,
    token: NextToken,
    allows_inline: bool,
    version: ResultVersion,
}

impl Read {
    fn row_limit(&self) -> RowLimit {
        RowLimit { rows: self.chunk_rows.into(), origin: 0 }
    }
}

impl Api {
    /// Runs a query and streams its result.
    ///
    /// # Errors
    /// Any error that occurs before the first chunk. A later error is the last item of the stream.
    pub async fn query(&self, caller: &Caller, request: v1::QueryRequest) -> Result<Events> {
        self.run_query(caller, &request).await
    }

    /// [`Api::query`] with a borrowed request, which makes its future smaller.
    pub(crate) async fn run_query(&self, caller: &Caller, request: &v1::QueryRequest) -> Result<Events> {
        let (read, _) = self.resolve_query(caller, request).await?;
        let is_inline =
            read.allows_inline && self.workers.favors_inline(&request.query, request.encoded_len());
        let (job, limit) = (read.job.clone(), read.row_limit());
        let attempt =
            self.start_on(if is_inline { Thread::Inline } else { Thread::Worker }, read, limit).await;
        if job.is_abandoned() {
            Box::pin(self.on_worker(caller, AnyRead::Query(request.clone()))).await
        } else {
            attempt
        }
    }

    /// Streams the datoms of an index.
    ///
    /// # Errors
    /// As for [`Api::query`].
    pub async fn datoms(&self, caller: &Caller, request: v1::DatomsRequest) -> Result<Events> {
        self.read(caller, AnyRead::Datoms(request)).await
    }

    /// Streams the result of pulling a pattern for each entity of an index range.
    ///
    /// # Errors
    /// As for [`Api::query`].
    pub async fn index_pull(&self, caller: &Caller, request: v1::IndexPullRequest) -> Result<Events> {
        self.read(caller, AnyRead::IndexPull(request)).await
    }

    /// Streams a range of the transaction log.
    ///
    /// # Errors
    /// As for [`Api::query`].
    pub async fn log(&self, caller: &Caller, request: v1::LogRequest) -> Result<Events> {
        self.read(caller, AnyRead::Log(request)).await
    }

    /// Streams a range of the log for a change feed that started at the basis `start`. Under a policy, `synced` is the
    /// position of a [`FeedReader`], which the read advances.
    pub(super) async fn feed(
        &self,
        caller: &Caller,
        request: v1::LogRequest,
        (start, synced): (T, Arc<AtomicU64>),
    ) -> Result<Events> {
        let name = request.database.as_ref().map(|database| database.name.clone()).unwrap_or_default();
        let feed = |db: &Db| {
            let Some(read) = caller.policy(&name).and_then(|policy| policy.read.clone()) else {
                return Ok(None);
            };
            let present = self.peer.database(&name)?.db();
            if present.incarnation() != db.incarnation() {
                return Err(recreated(&name));
            }
            let (actor, position) = (policy::actor_of(caller.principal()), (start, T(synced.load(Acquire))));
            let reader = FeedReader::new(&self.plans.policies, present, read, actor, position)?;
            Ok(Some(log::RestrictedFeed { reader, plans: self.plans.clone(), synced }))
        };
        let (read, _) = self.resolve_log(caller, request, feed).await?;
        self.start(read).await
    }

    /// Streams the result of any of the four resumable reads.
    ///
    /// # Errors
    /// As for [`Api::query`].
    pub async fn read(&self, caller: &Caller, request: AnyRead) -> Result<Events> {
        match request {
            AnyRead::Query(ref request) => self.run_query(caller, request).await,
            request => Box::pin(self.on_worker(caller, request)).await,
        }
    }

    /// Prepares [`Api::read`].
    ///
    /// # Errors
    /// An error in the database values, the inputs or the resume token.
    pub async fn prepare_read<'a>(
        &'a self,
        caller: &'a Caller,
        request: AnyRead,
    ) -> Result<Prepared<'a, Events>> {
        let (read, dependencies) = self.resolve(caller, request).await?;
        Ok(Prepared::new(caller, dependencies, self.start(read)))
    }

    /// Counts the rows of a query's result, after its offset and limit. It runs no pull and encodes no row. With a
    /// resume token, it counts the whole result that the token belongs to.
    ///
    /// # Errors
    /// Any error of the query.
    pub async fn count(&self, caller: &Caller, request: v1::QueryRequest) -> Result<u64> {
        let context = ReadContext::new(self, &request, caller)?;
        let mut resolver = context.resolver();
        let query = self.ask(caller, &request, &context, &mut resolver).await?;
        let (job, deadline) = (resolver.job("query", request.query), context.options.deadline);
        Ok(context.delivered() + self.workers.call(job.clone(), deadline, move || query.count(&job)).await?)
    }

    /// Returns the plan of a query. With `analyze`, also runs the query and measures each step.
    ///
    /// # Errors
    /// Any error of the query; `POLICY_DENIED` if a policy restricts one of its databases.
    pub async fn explain(&self, caller: &Caller, request: v1::ExplainRequest) -> Result<v1::ExplainResponse> {
        self.prepare_explain(caller, request).await?.run().await
    }

    /// Prepares [`Api::explain`].
    ///
    /// # Errors
    /// As for [`Api::prepare_read`]; `POLICY_DENIED` if a policy restricts one of the databases.
    pub async fn prepare_explain<'a>(
        &'a self,
        caller: &'a Caller,
        request: v1::ExplainRequest,
    ) -> Result<Prepared<'a, v1::ExplainResponse>> {
        let (request, analyze) = (request.query.unwrap_or_default(), request.analyze);
        let context = ReadContext::new(self, &request, caller)?;
        let mut resolver = context.resolver();
        let query = self.ask(caller, &request, &context, &mut resolver).await?;
        if resolver.is_restricted() {
            return Err(plans_denied());
        }
        let v1::Position { incarnation, t: basis_t, mark } = query.position();
        let (job, deadline) = (resolver.job("explain", request.query), context.options.deadline);
        // A plan includes its planning time, and depends on the statistics of this server's index.
        let dependencies = Dependencies { is_volatile: true, ..resolver.take_dependencies() };
        Ok(Prepared::new(caller, dependencies, async move {
            let explanation =
                self.workers.call(job.clone(), deadline, move || query.explain(&job, analyze)).await?;
            let (text, data) = (explanation.to_string(), explanation.to_edn().to_string());
            Ok(v1::ExplainResponse { incarnation, basis_t, text, data, mark })
        }))
    }

    async fn on_worker(&self, caller: &Caller, request: AnyRead) -> Result<Events> {
        let (read, _) = self.resolve(caller, request).await?;
        self.start(read).await
    }

    async fn start(&self, read: Read) -> Result<Events> {
        let limit = read.row_limit();
        self.start_on(Thread::Worker, read, limit).await
    }

    async fn start_on(&self, thread: Thread, read: Read, limit: RowLimit) -> Result<Events> {
        let Read { job, delivery, start, mut token, .. } = read;
        let running = job.clone();
        let events = self.workers.stream_on(thread, job, delivery, limit, move || start(running)).await?;
        if !token.is_needed() {
            return Ok(events);
        }
        Ok(Box::pin(events.map(move |mut event| {
            if let Ok(Event::Trailer(trailer)) = &mut event {
                trailer.transaction_token = std::mem::take(&mut token).issue()?;
            }
            event
        })))
    }

    async fn resolve(&self, caller: &Caller, request: AnyRead) -> Result<(Read, Dependencies)> {
        match request {
            AnyRead::Query(request) => self.resolve_query(caller, &request).await,
            AnyRead::Datoms(request) => Box::pin(self.resolve_datoms(caller, request)).await,
            AnyRead::Log(request) => Box::pin(self.resolve_log(caller, request, |_| Ok(None))).await,
            AnyRead::IndexPull(request) => Box::pin(self.resolve_index_pull(caller, request)).await,
        }
    }

    async fn resolve_query(
        &self,
        caller: &Caller,
        request: &v1::QueryRequest,
    ) -> Result<(Read, Dependencies)> {
        let context = ReadContext::new(self, request, caller)?;
        let mut resolver = context.resolver();
        let token = resolver.join(request.database.as_ref(), false).await?;
        let query = self.ask(caller, request, &context, &mut resolver).await?;
        let version = context.version.clone();
        let start = Box::new(move |job| {
            let run = query.planned(job)?;
            version.start(run.result_version()).map(|()| boxed(run))
        });
        Ok(resolved(&context, resolver, token, ("query", request.query.clone()), start))
    }

    async fn resolve_datoms(
        &self,
        caller: &Caller,
        request: v1::DatomsRequest,
    ) -> Result<(Read, Dependencies)> {
        let context = ReadContext::new(self, &request, caller)?;
        let mut resolver = context.resolver();
        let token = resolver.join(request.database.as_ref(), false).await?;
        let db = resolver.database(request.database.as_ref()).await?;
        let index = index_of(request.index())?;
        let (components, texts) = components::of_index(&db, &request, index)?;
        let scan = datoms::Ask { index, mode: request.mode(), components, texts, window: context.window() };
        let start = move |job| datoms::Datoms::new(db, &scan, job).map(boxed);
        Ok(resolved(&context, resolver, token, ("datoms", String::new()), Box::new(start)))
    }

    async fn resolve_index_pull(
        &self,
        caller: &Caller,
        request: v1::IndexPullRequest,
    ) -> Result<(Read, Dependencies)> {
        let context = ReadContext::new(self, &request, caller)?;
        let mut resolver = context.resolver();
        let token = resolver.join(request.database.as_ref(), false).await?;
        let db = resolver.database(request.database.as_ref()).await?;
        let (Page { skip, limit, .. }, selector) = (context.window(), request.selector.clone());
        let dialect = caller.dialect();
        let start = move |job| index_pull::Walked::new(db, &request, (skip, limit), dialect, job).map(boxed);
        Ok(resolved(&context, resolver, token, ("index-pull", selector), Box::new(start)))
    }

    async fn resolve_log(
        &self,
        caller: &Caller,
        request: v1::LogRequest,
        feed: impl FnOnce(&Db) -> Result<Option<log::RestrictedFeed>>,
    ) -> Result<(Read, Dependencies)> {
        let context = ReadContext::new(self, &request, caller)?;
        let mut resolver = context.resolver();
        let token = resolver.join(request.database.as_ref(), false).await?;
        let db = resolver.database(request.database.as_ref()).await?;
        let start = request.start.as_ref().or(request.from.as_ref());
        let end = request.end.as_ref().or(request.to.as_ref());
        let start = start.map(|point| log_point(&db, point)).transpose()?;
        let end = end.map(|point| log_point(&db, point)).transpose()?;
        let (start, end) = (start.unwrap_or_default(), end.unwrap_or(T(u64::MAX)));
        let feed = feed(&db)?;
        let log = log::Log::new(db, start, end, &context.window())?.following(feed);
        Ok(resolved(&context, resolver, token, ("log", String::new()), Box::new(move |_| Ok(boxed(log)))))
    }

    /// Resolves the inputs of a query.
    fn ask(
        &self,
        caller: &Caller,
        request: &v1::QueryRequest,
        context: &ReadContext<'_>,
        resolver: &mut Resolver<'_>,
    ) -> impl Future<Output = Result<query::Ask>> {
        let planning = (&self.plans, self.workers.scheduler().limits(caller, self.limits));
        query::ask(request, &context.options, context.window(), resolver, planning)
    }
}

fn resolved(
    context: &ReadContext<'_>,
    mut resolver: Resolver<'_>,
    token: NextToken,
    (operation, text): (&'static str, String),
    start: Start,
) -> (Read, Dependencies) {
    let (job, mut dependencies) = (resolver.job(operation, text), resolver.take_dependencies());
    dependencies.is_volatile |= context.options.want_stats;
    let (allows_inline, chunk_rows) = (resolver.allows_inline(), context.chunk_rows);
    let version = context.version.clone();
    (
        Read { job, delivery: context.delivery(resolver), chunk_rows, start, token, allows_inline, version },
        dependencies,
    )
}

pub(super) fn plans_denied() -> Error {
    Error::new(Code::PolicyDenied, "a caller with a policy cannot see query plans")
        .hint("plans depend on hidden facts; ask a reader without a policy to explain the query")
}

fn boxed(producer: impl Producer + 'static) -> Box<dyn Producer> {
    Box::new(producer)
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
