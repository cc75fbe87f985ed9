//! Result streams that survive the failure of a peer server.
//!
//! A [`Results`] keeps the request and the resume token of the last chunk received. If the stream breaks before the
//! trailer, it sends the request with that token to the next peer server, and no row is lost or repeated.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use annals_edn::{Code, Edn, Error};
use annals_wire::{Rows, from_status, v1};
use tokio_stream::StreamExt;
use tonic::transport::Channel;
use tonic::{Request, Status};

use crate::Result;
use crate::client::{Client, queries, timeout_of};
use crate::connections::{Lease, Link};
use crate::idle_results::{Event, Events, ResultStream};
use crate::pool::GRACE;
use crate::routes::RouteId;
use crate::session_basis::{Floor, position};
use crate::trace_context::traced;
use crate::whole_results::WholeResults;

/// How long an event is awaited after the deadline. It may already be on its way.
const LATE_EVENT_TIMEOUT: Duration = Duration::from_secs(5);

/// One row, with one value per column.
pub type Row = Vec<Edn>;

/// The request that produces a result.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    Query(v1::QueryRequest),
    Datoms(v1::DatomsRequest),
    Log(v1::LogRequest),
    IndexPull(v1::IndexPullRequest),
}

impl Source {
    /// Whether the request reads a speculative database value.
    fn speculates(&self) -> bool {
        let database = match self {
            Source::Query(request) => &request.database,
            Source::Datoms(request) => &request.database,
            Source::Log(request) => &request.database,
            Source::IndexPull(request) => &request.database,
        };
        database.as_ref().is_some_and(|value| !value.with.is_empty())
    }
}

/// The ordered rows of a query, an index scan, the log or an index pull. Dropping it cancels the work on the server.
pub struct Results {
    client: Client,
    database: String,
    source: Source,
    deadline: Instant,
    /// The open call. There is none after the trailer, or after a failure to reopen it.
    call: Option<(Link, ResultStream)>,
    header: v1::ResultHeader,
    rows: VecDeque<Row>,
    trailer: Option<v1::ResultTrailer>,
    resumed: usize,
    /// The index of the peer server that is sending the events.
    route: RouteId,
    lease: Lease,
    /// What the first header must include; see [`Client::floor_of`].
    floor: Option<Floor>,
}

impl Results {
    pub(crate) async fn open(
        client: Client,
        database: &str,
        mut source: Source,
        floor: Option<Floor>,
    ) -> Result<Results> {
        let deadline = Instant::now() + timeout_of(source.options_mut());
        let mut results = Results {
            client,
            database: database.to_string(),
            source,
            deadline,
            call: None,
            header: v1::ResultHeader::default(),
            rows: VecDeque::new(),
            trailer: None,
            resumed: 0,
            route: RouteId::default(),
            lease: Lease::default(),
            floor,
        };
        results.reopen(None).await?;
        results.mark_idle();
        Ok(results)
    }

    /// The columns of the result and the basis at which it was read.
    #[must_use]
    pub fn header(&self) -> &v1::ResultHeader {
        &self.header
    }

    /// The row count, elapsed time and statistics. Available after [`Results::next`] has returned `None`.
    #[must_use]
    pub fn trailer(&self) -> Option<&v1::ResultTrailer> {
        self.trailer.as_ref()
    }

    /// The number of times that the result was resumed on another connection.
    #[must_use]
    pub fn resumed(&self) -> usize {
        self.resumed
    }

    /// Returns the next row, or `None` after the last one.
    ///
    /// # Errors
    /// Any error in the query; `UNREACHABLE` if no peer server could resume the result before the deadline.
    pub async fn next(&mut self) -> Result<Option<Row>> {
        loop {
            if let Some(row) = self.rows.pop_front() {
                return Ok(Some(row));
            }
            if self.trailer.is_some() {
                return Ok(None);
            }
            if let Some(chunk) = self.next_chunk().await? {
                self.rows = rows_of(&chunk)?.into();
            }
        }
    }

    /// Returns the next chunk in wire format, or `None` after the last one. Do not call it while [`Results::next`] is
    /// partway through a chunk.
    ///
    /// # Errors
    /// As [`Results::next`].
    pub async fn next_chunk(&mut self) -> Result<Option<v1::Chunk>> {
        while self.trailer.is_none() {
            match self.next_event().await {
                Ok(Event::Chunk(chunk)) => {
                    self.source.options_mut().resume_token = chunk.resume_token.clone();
                    self.mark_idle();
                    return Ok(Some(chunk));
                }
                Ok(Event::Suspended) => self.reopen(None).await?,
                Ok(event) => self.note(event),
                Err(status) => self.reopen(Some(status)).await?,
            }
        }
        Ok(None)
    }

    async fn next_event(&mut self) -> Result<Event, Status> {
        let ended = || Status::unavailable("the stream ended early");
        let (link, stream) = self.call.as_ref().ok_or_else(ended)?;
        let event = async { self.client.shared.idle_results.next_event(stream).await.ok_or_else(ended)? };
        let limit = self.deadline.max(Instant::now()) + LATE_EVENT_TIMEOUT;
        let event = tokio::time::timeout_at(limit.into(), link.watch(event)).await;
        event.map_err(|_| Status::unavailable("timed out waiting for a response"))?
    }

    /// Allows the call to be suspended until the next event is awaited. The read of a transaction cannot be resumed.
    fn mark_idle(&self) {
        if let (Some((_, stream)), None) = (&self.call, &self.client.transaction) {
            self.client.shared.idle_results.add(stream);
        }
    }

    fn note(&mut self, event: Event) {
        match event {
            Event::Header(header) => self.header = header,
            Event::Trailer(trailer) => {
                self.client.note_token(&trailer.transaction_token);
                (self.trailer, self.call) = (Some(trailer), None);
                self.lease.release();
            }
            Event::Chunk(_) | Event::Nothing | Event::Suspended => {}
        }
    }

    /// Sends the request with the latest resume token to one peer server after another, until one returns a header.
    async fn reopen(&mut self, broken: Option<Status>) -> Result<()> {
        // Boxed for the same reason as in `retry_over`.
        let sent = Box::pin(self.send(broken)).await;
        sent.map_err(|error| self.client.note_failure(&self.database, error))
    }

    async fn send(&mut self, broken: Option<Status>) -> Result<()> {
        let client = self.client.clone();
        self.call = None;
        let purpose = client.shared.peers.read_of(&self.database);
        let mut attempts = match broken {
            Some(_) => client.shared.peers.attempts_from(self.route, purpose, self.deadline),
            None => client.shared.peers.attempts_for(purpose, self.deadline),
        };
        // A server ends a stream when its token expires. The next request has the current token.
        let is_renewed = |status: &Status| {
            from_status(status).code() == Code::Unauthenticated && client.shared.peers.is_refreshed()
        };
        let is_resumed = broken.is_some();
        // After a failure, `attempts` checks the deadline, because it knows the cause.
        if let Some(status) = broken.filter(|status| !is_renewed(status)) {
            attempts.failed(status).await?;
        } else if attempts.left().is_zero() {
            return Err(Error::new(
                Code::DeadlineExceeded,
                "the timeout expired before the result was complete",
            ));
        }
        self.resumed += usize::from(is_resumed);
        loop {
            let link = attempts.connect(&mut self.lease, Duration::MAX).await?;
            let mut head = client.shared.peers.authorized(traced(()))?;
            head.set_timeout(attempts.left() + GRACE);
            let whole_results = attempts.is_at_balancer().then_some(&client.shared.whole_results);
            let opened = async {
                let mut events = self.source.send(link.channel(), head, whole_results).await?;
                let first = events.next().await;
                Ok((events, first.ok_or_else(|| Status::unavailable("the stream ended before its header"))??))
            };
            match link.watch(opened).await {
                Ok((events, first)) => {
                    attempts.succeeded();
                    (self.call, self.route) = (Some((link, ResultStream::new(events))), attempts.at());
                    self.note(first);
                    if !self.source.speculates() {
                        let v1::ResultHeader { incarnation, basis_t, mark, .. } = &self.header;
                        let basis = position(incarnation, *basis_t, *mark);
                        self.client.note_read(&self.database, basis, self.floor.take());
                    }
                    return Ok(());
                }
                Err(status) => attempts.failed(status).await?,
            }
        }
    }
}

macro_rules! events_of {
    ($stream:expr, $module:ident) => {
        Box::pin($stream.map(|item| {
            item.map(|response| match response.message {
                Some(v1::$module::Message::Header(header)) => Event::Header(header),
                Some(v1::$module::Message::Chunk(chunk)) => Event::Chunk(chunk),
                Some(v1::$module::Message::Trailer(trailer)) => Event::Trailer(trailer),
                None => Event::Nothing,
            })
        }))
    };
}

impl Source {
    fn options_mut(&mut self) -> &mut v1::StreamOptions {
        let options = match self {
            Source::Query(request) => &mut request.options,
            Source::Datoms(request) => &mut request.options,
            Source::Log(request) => &mut request.options,
            Source::IndexPull(request) => &mut request.options,
        };
        options.get_or_insert_default()
    }

    /// Sends the request with the headers of `head`. With `whole_results`, a query from its start may need no stream.
    async fn send(
        &self,
        channel: Channel,
        head: Request<()>,
        whole_results: Option<&WholeResults>,
    ) -> Result<Events, Status> {
        match (self, whole_results) {
            (Source::Query(query), Some(whole_results))
                if query.options.as_ref().is_none_or(|options| options.resume_token.is_empty()) =>
            {
                match Box::pin(whole_results.read(channel.clone(), &head, query)).await? {
                    Some(events) => Ok(events),
                    None => Ok(whole_results.measure(query, self.stream(channel, head).await?)),
                }
            }
            _ => self.stream(channel, head).await,
        }
    }

    async fn stream(&self, channel: Channel, head: Request<()>) -> Result<Events, Status> {
        let mut client = queries(channel);
        Ok(match self {
            Source::Query(request) => {
                events_of!(client.query(head.map(|()| request.clone())).await?.into_inner(), query_response)
            }
            Source::Datoms(request) => {
                events_of!(client.datoms(head.map(|()| request.clone())).await?.into_inner(), datoms_response)
            }
            Source::Log(request) => {
                events_of!(client.log(head.map(|()| request.clone())).await?.into_inner(), log_response)
            }
            Source::IndexPull(request) => {
                let answer = client.index_pull(head.map(|()| request.clone())).await?;
                events_of!(answer.into_inner(), index_pull_response)
            }
        })
    }
}

/// The rows of a chunk.
pub(crate) fn rows_of(chunk: &v1::Chunk) -> Result<Vec<Row>> {
    let rows = Rows::new(chunk)?;
    (0..rows.len()).map(|at| rows.row(at)).collect()
}
