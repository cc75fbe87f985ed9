//! Queries, pulls, indexes and the log.

use std::sync::Arc;

use annals_edn::{Code, Error};
use annals_peer::db::components::NamedIndex;
use annals_peer::db::{Db, T};
use annals_transport::{Scope, timed};
use annals_wire::sizes::{settled, taken};
use annals_wire::v1::next_request::Request as Asked;
use annals_wire::v1::query_service_server::QueryService;
use annals_wire::{Message, to_status, v1};
use tokio_stream::{Stream, StreamExt};
use tonic::{Request, Response, Status};

use crate::Result;
use crate::api::Shared;
use crate::api::read::cursor::token::{Lead, Token, hash};
use crate::api::read::cursor::{Page, components, datoms, index_pull, log};
use crate::api::read::request::{Options, Resolver, point_of};
use crate::api::read::stream::{Cancel, Delivery, Event, Events};

/// The service.
pub(super) struct Queries(pub(super) Arc<Shared>);

type Answers<T> = std::pin::Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// A request for a result that can be taken in parts.
trait InParts: Message + Clone {
    const KIND: &str;

    fn options(&self) -> Option<&v1::StreamOptions>;

    /// The same request with other options.
    fn with(&self, options: Option<v1::StreamOptions>) -> Self;

    fn database_mut(&mut self) -> &mut v1::DatabaseValue;

    /// What makes it the same request: everything but token, time, sizes, format of rows, the wish for statistics, and how
    /// new its data must at least be, for the token names the basis. An absent message and an empty one say the same.
    fn identity(&self) -> u64 {
        let mut plain = self.plain();
        let database = plain.database_mut();
        database.view.get_or_insert_default();
        database.read_level.take_if(|level| !matches!(level.level, Some(v1::read_level::Level::ExactlyT(_))));
        database.seen_incarnation.clear();
        hash(&[Self::KIND.as_bytes(), &plain.encode_to_vec()])
    }

    /// Whether a token is of this request. Earlier versions told an absent view from an empty one.
    fn has(&self, token: &Token, identity: u64) -> bool {
        token.request == identity
            || token.request == hash(&[Self::KIND.as_bytes(), &self.plain().encode_to_vec()])
    }

    fn plain(&self) -> Self {
        self.with(Some(v1::StreamOptions {
            timeout_ms: 0,
            chunk_bytes: 0,
            want_stats: false,
            row_format: 0,
            answer_bytes: 0,
            resume_token: Vec::new().into(),
            ..self.options().cloned().unwrap_or_default()
        }))
    }
}

macro_rules! in_parts {
    ($($request:ident $kind:literal),*) => {
        $(impl InParts for v1::$request {
            const KIND: &str = $kind;

            fn options(&self) -> Option<&v1::StreamOptions> {
                self.options.as_ref()
            }

            fn with(&self, options: Option<v1::StreamOptions>) -> Self {
                Self { options, ..self.clone() }
            }

            fn database_mut(&mut self) -> &mut v1::DatabaseValue {
                self.database.get_or_insert_default()
            }
        })*
    };
}

in_parts!(QueryRequest "query", DatomsRequest "datoms", LogRequest "log", IndexPullRequest "index-pull");

/// A request on its way: who may read what, its options, its token if it continues something, and its identity.
struct Course {
    scope: Scope,
    options: Options,
    token: Option<Token>,
    identity: u64,
}

impl Course {
    fn new(request: &impl InParts, scope: &Scope) -> Result<Course> {
        let identity = request.identity();
        let options = Options::of(request.options())?;
        let token = match options.token.as_slice() {
            [] => None,
            bytes => Some(Token::decode(bytes)?),
        };
        if token.as_ref().is_some_and(|token| !request.has(token, identity)) {
            return Err(Error::new(Code::CursorMismatch, "the resume token belongs to another request")
                .hint("send the original request with its token, or this one without"));
        }
        Ok(Course { scope: scope.clone(), options, token, identity })
    }

    fn resolver<'a>(&self, shared: &'a Shared) -> Resolver<'a> {
        let fixed = self.token.as_ref().map(|token| token.databases.clone());
        Resolver::new(shared, self.scope.clone(), self.options.deadline, fixed)
    }

    /// Rows that earlier parts have delivered.
    fn delivered(&self) -> u64 {
        self.token.as_ref().map_or(0, |token| token.rows)
    }

    fn lead(&self) -> Option<Lead> {
        self.token.as_ref().and_then(|token| token.lead.clone())
    }

    fn window(&self) -> Page {
        let delivered = self.delivered();
        Page {
            skip: self.options.offset + delivered,
            limit: self.options.limit.map(|limit| limit.saturating_sub(delivered)),
            lead: self.lead(),
        }
    }

    fn delivery(&self, shared: &Shared, read: Vec<(annals_peer::db::Incarnation, T)>) -> Delivery {
        let request = self.identity;
        Delivery {
            served_by: shared.endpoint.clone(),
            cursor_id: request.to_be_bytes(),
            row_format: self.options.row_format,
            chunk_bytes: self.options.chunk_bytes,
            answer_bytes: self.options.answer_bytes,
            deadline: self.options.deadline,
            rows_before: self.delivered(),
            lead: self.lead(),
            token: Box::new(move |rows, lead| {
                Token { request, rows, databases: read.clone(), lead }.encode()
            }),
        }
    }
}

impl Queries {
    async fn query_events(&self, scope: &Scope, request: v1::QueryRequest) -> Result<Events, Status> {
        let prepared = async {
            let course = Course::new(&request, scope)?;
            let mut resolver = course.resolver(&self.0);
            let ask = crate::api::read::cursor::query::ask(
                &request,
                &course.options,
                course.window(),
                &mut resolver,
                (&self.0.plans, self.0.limits),
            )
            .await?;
            let delivery = course.delivery(&self.0, resolver.into_read());
            Ok((ask, delivery))
        };
        let (ask, delivery) = prepared.await.map_err(|error: Error| to_status(&error))?;
        let cancel = Cancel::default();
        let flag = cancel.clone();
        self.0.workers.run(cancel, delivery, move || ask.start(flag)).await
    }

    async fn datoms_events(&self, scope: &Scope, request: v1::DatomsRequest) -> Result<Events, Status> {
        let prepared = async {
            let course = Course::new(&request, scope)?;
            let mut resolver = course.resolver(&self.0);
            let db = resolver.database(request.database.as_ref()).await?;
            let index = index_of(request.index())?;
            let (components, texts) = components::of_index(&db, &request, index)?;
            let ask = datoms::Ask { index, mode: request.mode(), components, texts, window: course.window() };
            Ok((db, ask, course.delivery(&self.0, resolver.into_read())))
        };
        let (db, ask, delivery) = prepared.await.map_err(|error: Error| to_status(&error))?;
        let cancel = Cancel::default();
        let flag = cancel.clone();
        let start = move || {
            Ok(Box::new(datoms::Datoms::new(db, &ask, flag)?) as Box<dyn crate::api::read::cursor::Producer>)
        };
        self.0.workers.run(cancel, delivery, start).await
    }

    async fn index_pull_events(
        &self,
        scope: &Scope,
        request: v1::IndexPullRequest,
    ) -> Result<Events, Status> {
        let prepared = async {
            let course = Course::new(&request, scope)?;
            let mut resolver = course.resolver(&self.0);
            let db = resolver.database(request.database.as_ref()).await?;
            let Page { skip, limit, .. } = course.window();
            Ok((db, (skip, limit), course.delivery(&self.0, resolver.into_read())))
        };
        let (db, window, delivery) = prepared.await.map_err(|error: Error| to_status(&error))?;
        let cancel = Cancel::default();
        let flag = cancel.clone();
        let start = move || {
            let walked = index_pull::Walked::new(db, &request, window, flag)?;
            Ok(Box::new(walked) as Box<dyn crate::api::read::cursor::Producer>)
        };
        self.0.workers.run(cancel, delivery, start).await
    }

    async fn log_events(&self, scope: &Scope, request: v1::LogRequest) -> Result<Events, Status> {
        let prepared = async {
            let course = Course::new(&request, scope)?;
            let mut resolver = course.resolver(&self.0);
            let db = resolver.database(request.database.as_ref()).await?;
            let start = request.start.as_ref().or(request.from.as_ref());
            let end = request.end.as_ref().or(request.to.as_ref());
            let start = start.map(|point| log_point(&db, point)).transpose()?;
            let end = end.map(|point| log_point(&db, point)).transpose()?;
            let (start, end) = (start.unwrap_or_default(), end.unwrap_or(T(u64::MAX)));
            let log = log::Log::new(db, start, end, &course.window())?;
            Ok((log, course.delivery(&self.0, resolver.into_read())))
        };
        let (log, delivery) = prepared.await.map_err(|error: Error| to_status(&error))?;
        let start = move || Ok(Box::new(log) as Box<dyn crate::api::read::cursor::Producer>);
        self.0.workers.run(Cancel::default(), delivery, start).await
    }

    /// The next chunk of a run, and the trailer if it is the last one. What is behind it is kept for the next call.
    async fn one_chunk(&self, scope: &Scope, mut events: Events) -> Result<v1::ReadChunkResponse, Status> {
        let mut answer = v1::ReadChunkResponse::default();
        while let Some(event) = events.next().await {
            match (event, &answer.chunk) {
                (Ok(Event::Header(header)), _) => answer.header = Some(header),
                (Ok(Event::Trailer(trailer)), _) => answer.trailer = Some(trailer),
                (Ok(Event::Chunk(chunk)), None) => answer.chunk = Some(chunk),
                (Ok(second), Some(first)) => {
                    let rest = tokio_stream::once(Ok(second)).chain(events);
                    self.0.parked.put(scope.own(&first.resume_token), Box::pin(rest));
                    break;
                }
                (Err(status), None) => return Err(status),
                // The next call meets it again.
                (Err(_), Some(_)) => break,
            }
        }
        Ok(answer)
    }

    /// The events of any request.
    async fn events(&self, scope: &Scope, asked: Asked) -> Result<Events, Status> {
        match asked {
            Asked::Query(request) => self.query_events(scope, request).await,
            Asked::Datoms(request) => self.datoms_events(scope, request).await,
            Asked::Log(request) => self.log_events(scope, request).await,
            Asked::IndexPull(request) => self.index_pull_events(scope, request).await,
        }
    }

    /// One part of a result: the next of a run that was kept, or the first of a new one.
    async fn part(&self, request: Request<Option<Asked>>) -> Result<v1::ReadChunkResponse, Status> {
        let scope = Scope::of(&request);
        let asked = bounded_asked(request)?;
        let token = asked_token(&asked, &scope).map_err(|error| to_status(&error))?;
        if let Some(events) = self.0.parked.take(&scope.own(&token)) {
            // A run that ended while it was kept says nothing about this request.
            if let Ok(answer) = self.one_chunk(&scope, events).await {
                return Ok(answer);
            }
        }
        let events = self.events(&scope, asked).await?;
        self.one_chunk(&scope, events).await
    }

    async fn explanation(&self, scope: &Scope, request: v1::ExplainRequest) -> Result<v1::ExplainResponse> {
        let (query, analyze) = (request.query.unwrap_or_default(), request.analyze);
        let course = Course::new(&query, scope)?;
        let mut resolver = course.resolver(&self.0);
        let known = (&self.0.plans, self.0.limits);
        let window = course.window();
        let ask = crate::api::read::cursor::query::ask(&query, &course.options, window, &mut resolver, known)
            .await?;
        let (incarnation, basis_t) = ask.basis();
        let cancel = Cancel::default();
        let flag = cancel.clone();
        let explain = move || ask.explain(&flag, analyze);
        let explanation = self.0.workers.call(cancel, course.options.deadline, explain).await?;
        let (text, data) = (explanation.to_string(), explanation.to_edn().to_string());
        Ok(v1::ExplainResponse { incarnation: incarnation.into(), basis_t, text, data })
    }
}

/// The request with the time that the call has.
fn bounded<M>(request: Request<M>, options: fn(&mut M) -> &mut Option<v1::StreamOptions>) -> M {
    timed(request, |request| &mut options(request).get_or_insert_default().timeout_ms)
}

/// What is asked for, within the same bounds.
fn bounded_asked(request: Request<Option<Asked>>) -> Result<Asked, Status> {
    let missing = || to_status(&Error::new(Code::InvalidArgument, "the request is empty"));
    let (metadata, extensions, asked) = request.into_parts();
    Ok(bounded(Request::from_parts(metadata, extensions, asked.ok_or_else(missing)?), options_of))
}

fn options_of(asked: &mut Asked) -> &mut Option<v1::StreamOptions> {
    match asked {
        Asked::Query(request) => &mut request.options,
        Asked::Datoms(request) => &mut request.options,
        Asked::Log(request) => &mut request.options,
        Asked::IndexPull(request) => &mut request.options,
    }
}

/// The same request under the oldest name.
macro_rules! asked {
    ($request:expr, $module:ident) => {
        $request.map(|request| {
            request.request.map(|request| match request {
                v1::$module::Request::Query(request) => Asked::Query(request),
                v1::$module::Request::Datoms(request) => Asked::Datoms(request),
                v1::$module::Request::Log(request) => Asked::Log(request),
                v1::$module::Request::IndexPull(request) => Asked::IndexPull(request),
            })
        })
    };
}

/// The token of a request, once it is known to belong to it.
fn asked_token(asked: &Asked, scope: &Scope) -> Result<Vec<u8>> {
    let course = match asked {
        Asked::Query(request) => Course::new(request, scope),
        Asked::Datoms(request) => Course::new(request, scope),
        Asked::Log(request) => Course::new(request, scope),
        Asked::IndexPull(request) => Course::new(request, scope),
    };
    Ok(course?.options.token)
}

fn index_of(index: v1::IndexKind) -> Result<NamedIndex> {
    match index {
        v1::IndexKind::Eavt => Ok(NamedIndex::Eavt),
        v1::IndexKind::Aevt => Ok(NamedIndex::Aevt),
        v1::IndexKind::Avet => Ok(NamedIndex::Avet),
        v1::IndexKind::Vaet => Ok(NamedIndex::Vaet),
        v1::IndexKind::Unspecified => Err(Error::new(Code::InvalidArgument, "the request names no index")),
    }
}

/// In the log an instant means the first transaction not before it.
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

/// Events as the messages of one of the streams.
macro_rules! answers {
    ($events:expr, $response:ident, $module:ident) => {
        Box::pin($events.map(|event| {
            event.map(|event| {
                let message = match event {
                    Event::Header(header) => v1::$module::Message::Header(header),
                    Event::Chunk(chunk) => v1::$module::Message::Chunk(chunk),
                    Event::Trailer(trailer) => v1::$module::Message::Trailer(trailer),
                };
                v1::$response { message: Some(message) }
            })
        }))
    };
}

#[tonic::async_trait]
impl QueryService for Queries {
    type QueryStream = Answers<v1::QueryResponse>;
    type ReadStream = Answers<v1::ReadResponse>;
    type DatomsStream = Answers<v1::DatomsResponse>;
    type LogStream = Answers<v1::LogResponse>;
    type IndexPullStream = Answers<v1::IndexPullResponse>;

    async fn query(&self, request: Request<v1::QueryRequest>) -> Result<Response<Self::QueryStream>, Status> {
        let scope = Scope::of(&request);
        let request = bounded(request, |request| &mut request.options);
        let events = self.query_events(&scope, request).await?;
        Ok(Response::new(answers!(events, QueryResponse, query_response)))
    }

    async fn next(&self, request: Request<v1::NextRequest>) -> Result<Response<v1::NextResponse>, Status> {
        let answer = self.part(request.map(|request| request.request)).await?;
        let v1::ReadChunkResponse { header, chunk, trailer } = answer;
        Ok(Response::new(v1::NextResponse { header, chunk, trailer }))
    }

    async fn read_chunk(
        &self,
        request: Request<v1::ReadChunkRequest>,
    ) -> Result<Response<v1::ReadChunkResponse>, Status> {
        self.part(asked!(request, read_chunk_request)).await.map(Response::new)
    }

    async fn read(&self, request: Request<v1::ReadRequest>) -> Result<Response<Self::ReadStream>, Status> {
        let scope = Scope::of(&request);
        let asked = bounded_asked(asked!(request, read_request))?;
        let events = self.events(&scope, asked).await?;
        Ok(Response::new(answers!(events, ReadResponse, read_response)))
    }

    async fn explain(
        &self,
        request: Request<v1::ExplainRequest>,
    ) -> Result<Response<v1::ExplainResponse>, Status> {
        let scope = Scope::of(&request);
        let request = bounded(request, |request| &mut request.query.get_or_insert_default().options);
        let answer = self.explanation(&scope, request).await.map_err(|error| to_status(&error))?;
        Ok(Response::new(answer))
    }

    async fn pull(&self, request: Request<v1::PullRequest>) -> Result<Response<v1::PullResponse>, Status> {
        let scope = Scope::of(&request);
        let request = settled(request, |request| &mut request.answer_bytes);
        let request = timed(request, |request| &mut request.timeout_ms);
        let answer = crate::api::read::unary::pull(&self.0, scope, request).await;
        Ok(Response::new(answer.map_err(|error| to_status(&error))?))
    }

    async fn with(&self, request: Request<v1::WithRequest>) -> Result<Response<v1::WithResponse>, Status> {
        let (scope, answer_bytes) = (Scope::of(&request), taken(&request));
        let v1::WithRequest { database, timeout_ms } = timed(request, |request| &mut request.timeout_ms);
        let request = v1::SpeculateRequest { database, timeout_ms, answer_bytes };
        let answer = crate::api::read::unary::speculate(&self.0, scope, request).await;
        let answer = answer.map_err(|error| to_status(&error))?;
        let v1::SpeculateResponse { incarnation, basis_t, reports } = answer;
        Ok(Response::new(v1::WithResponse { incarnation, basis_t, reports }))
    }

    async fn speculate(
        &self,
        request: Request<v1::SpeculateRequest>,
    ) -> Result<Response<v1::SpeculateResponse>, Status> {
        let scope = Scope::of(&request);
        let request = settled(request, |request| &mut request.answer_bytes);
        let request = timed(request, |request| &mut request.timeout_ms);
        let answer = crate::api::read::unary::speculate(&self.0, scope, request).await;
        Ok(Response::new(answer.map_err(|error| to_status(&error))?))
    }

    async fn datoms(
        &self,
        request: Request<v1::DatomsRequest>,
    ) -> Result<Response<Self::DatomsStream>, Status> {
        let scope = Scope::of(&request);
        let request = bounded(request, |request| &mut request.options);
        let events = self.datoms_events(&scope, request).await?;
        Ok(Response::new(answers!(events, DatomsResponse, datoms_response)))
    }

    async fn log(&self, request: Request<v1::LogRequest>) -> Result<Response<Self::LogStream>, Status> {
        let scope = Scope::of(&request);
        let request = bounded(request, |request| &mut request.options);
        let events = self.log_events(&scope, request).await?;
        Ok(Response::new(answers!(events, LogResponse, log_response)))
    }

    async fn index_pull(
        &self,
        request: Request<v1::IndexPullRequest>,
    ) -> Result<Response<Self::IndexPullStream>, Status> {
        let scope = Scope::of(&request);
        let request = bounded(request, |request| &mut request.options);
        let events = self.index_pull_events(&scope, request).await?;
        Ok(Response::new(answers!(events, IndexPullResponse, index_pull_response)))
    }

    async fn entity(
        &self,
        request: Request<v1::EntityRequest>,
    ) -> Result<Response<v1::EntityResponse>, Status> {
        let scope = Scope::of(&request);
        let request = settled(request, |request| &mut request.answer_bytes);
        let request = timed(request, |request| &mut request.timeout_ms);
        let answer = crate::api::read::unary::entities(&self.0, scope, request).await;
        Ok(Response::new(answer.map_err(|error| to_status(&error))?))
    }

    async fn db_stats(
        &self,
        request: Request<v1::DbStatsRequest>,
    ) -> Result<Response<v1::DbStatsResponse>, Status> {
        let scope = Scope::of(&request);
        let request = timed(request, |request| &mut request.timeout_ms);
        let answer = crate::api::read::unary::db_stats(&self.0, scope, request).await;
        Ok(Response::new(answer.map_err(|error| to_status(&error))?))
    }
}

#[cfg(test)]
mod tests {
    use v1::read_level::Level;

    use super::*;

    #[test]
    fn how_new_the_data_must_be_makes_no_other_request() {
        let read = |level| {
            let read_level = Some(v1::ReadLevel { level: Some(level) });
            let seen_incarnation = vec![1; 16].into();
            let database = Some(v1::DatabaseValue { read_level, seen_incarnation, ..Default::default() });
            v1::QueryRequest { database, ..Default::default() }.identity()
        };
        assert_eq!(read(Level::AtLeastT(3)), read(Level::AtLeastT(9)));
        assert_eq!(read(Level::AtLeastT(3)), v1::QueryRequest::default().identity());
        assert_ne!(read(Level::ExactlyT(3)), read(Level::ExactlyT(4)));
    }
}
