//! One stream of transactions. They are read while there is capacity, submitted to a writer in order, and acknowledged
//! in order.
//!
//! The session runs as the response stream of its call, so it makes progress only while the client reads. It ends at
//! the first error, or when the requests have ended and all of them are acknowledged.

use std::collections::VecDeque;
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_server::telemetry::traces::{ServerSpan, SharedCall};
use annals_server::{Backlog, BufferedRequests, Caller};
use annals_wire::v1::transact_stream_request::Request as Message;
use annals_wire::{from_status, to_status, v1};
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt, TryStreamExt};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until, timeout_at};
use tonic::{Status, Streaming};

use crate::errors::unknown_outcome;
use crate::fence::resending;
use crate::{Author, Request, RequestChain, request_of};

/// The maximum number of unacknowledged transactions.
const MAX_IN_FLIGHT: usize = 1024;
/// Their maximum total size. Above it, no more are read.
const MAX_BYTES_IN_FLIGHT: usize = 16 << 20;
/// The delay before resubmitting a transaction when the writer's queue is full.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// Receives the outcome of a transaction. If its sender is dropped, the outcome is unknown.
pub type Outcome<R> = oneshot::Receiver<Result<R, Error>>;

/// The writer of the database of one stream.
pub trait StreamWriter: Send + 'static {
    /// What it delivers for a committed transaction.
    type Receipt: Send;
    /// The time after which the outcome of a transaction is reported as unknown.
    const TIMEOUT: Option<Duration> = None;

    /// Queues a transaction after the earlier ones of `chain`. The flag is true if it instead joined a duplicate that
    /// another call has in flight, in which case nothing more is submitted until its outcome is known.
    ///
    /// # Errors
    /// `OVERLOADED` if it should be submitted again later; any other error ends the stream.
    fn submit(
        &self,
        request: Request,
        author: Author,
        chain: &RequestChain,
    ) -> Result<(Outcome<Self::Receipt>, bool), Error>;

    /// The response for a committed transaction.
    fn respond(&self, receipt: Self::Receipt, author: &Author) -> Result<v1::TransactResponse, Error>;

    /// The backpressure delay before the next transaction is read. Called once for each.
    fn pause(&self) -> Option<Duration> {
        None
    }
}

/// The state of one stream.
pub struct Session<W: StreamWriter> {
    writer: W,
    database: String,
    /// Authorized again for each transaction.
    caller: Caller,
    /// `None` if the front end traces the transactions.
    call: Option<SharedCall>,
    requests: BoxStream<'static, Result<v1::TransactStreamRequest, Error>>,
    /// More may come from the client.
    is_reading: bool,
    /// Nothing is submitted before this time, because of backpressure or a full writer queue.
    paused_until: Option<Instant>,
    chain: RequestChain,
    /// Submitted and not yet acknowledged, oldest first.
    in_flight: VecDeque<InFlight<W::Receipt>>,
    bytes: usize,
    /// A transaction that did not fit in the writer's queue and must be resubmitted, and whether it is resent.
    held: Option<(Request, bool, Option<ServerSpan>)>,
    /// The newest transaction in flight was submitted by another call, so nothing may be submitted after it yet.
    is_joined: bool,
    /// The error of a request that was not submitted, which follows all outcomes.
    rejection: Option<Reply>,
}

struct InFlight<R> {
    outcome: Outcome<R>,
    deadline: Option<Instant>,
    bytes: usize,
    author: Author,
    span: Option<ServerSpan>,
}

/// A response, and the span that it ends.
type Reply = (Result<v1::TransactStreamResponse, Error>, Option<ServerSpan>);

/// Starts buffering the messages of a gRPC call, and waits for the first.
///
/// # Errors
/// `DEADLINE_EXCEEDED` after `timeout`; the error of the call.
pub async fn split_first(
    requests: Streaming<v1::TransactStreamRequest>,
    backlog: &Backlog,
    timeout: Duration,
) -> Result<
    (v1::TransactStreamRequest, impl Stream<Item = Result<v1::TransactStreamRequest, Error>> + use<>),
    Status,
> {
    let mut requests = BufferedRequests::open(requests, backlog);
    let late =
        |_| Error::new(Code::DeadlineExceeded, "timed out waiting for the first message of the stream");
    let first = tokio::time::timeout(timeout, requests.message()).await.map_err(late);
    let first = first.map_err(|error| to_status(&error))?.transpose()?.unwrap_or_default();
    Ok((first, requests.map_err(|status| from_status(&status))))
}

/// The content of the first message of a stream.
///
/// # Errors
/// `INVALID_ARGUMENT` if it is not a start message; `ROLE_MISSING` if the caller cannot access its database.
pub fn start_of(caller: &Caller, first: v1::TransactStreamRequest) -> Result<v1::TransactStreamStart, Error> {
    let Some(Message::Start(start)) = first.request else {
        let message = "the first message of a transaction stream must be a start message";
        return Err(Error::new(Code::InvalidArgument, message));
    };
    caller.scope().check(&start.database).map(|()| start)
}

impl<W: StreamWriter> Session<W> {
    /// A session that submits `requests`, the messages after the first, to the writer of `database`.
    pub fn new(
        writer: W,
        database: String,
        caller: Caller,
        requests: impl Stream<Item = Result<v1::TransactStreamRequest, Error>> + Send + 'static,
    ) -> Self {
        Session {
            writer,
            database,
            caller,
            call: None,
            requests: requests.boxed(),
            is_reading: true,
            paused_until: None,
            chain: RequestChain::default(),
            in_flight: VecDeque::new(),
            bytes: 0,
            held: None,
            is_joined: false,
            rejection: None,
        }
    }

    /// The responses, in order. An error is the last item.
    pub fn responses(self) -> BoxStream<'static, Result<v1::TransactStreamResponse, Error>> {
        self.replies().map(|(response, _)| response).boxed()
    }

    /// The responses to a gRPC call, in which each transaction has its own span and audit record.
    pub fn traced(self, call: SharedCall) -> BoxStream<'static, Result<v1::TransactStreamResponse, Status>> {
        let finish = |(response, span): Reply| {
            let response = response.map_err(|error| to_status(&error));
            if let Some(span) = span { span.finish(response) } else { response }
        };
        Session { call: Some(call), ..self }.replies().map(finish).boxed()
    }

    fn replies(self) -> impl Stream<Item = Reply> + Send {
        stream::unfold(self, |mut session| async move { Some((session.next().await?, session)) })
    }

    /// The next response, or `None` after the last.
    async fn next(&mut self) -> Option<Reply> {
        loop {
            self.is_reading &= !self.chain.is_ended();
            if !self.is_reading && self.held.is_none() && self.in_flight.is_empty() {
                return self.rejection.take();
            }
            let has_room = self.in_flight.len() < MAX_IN_FLIGHT && self.bytes < MAX_BYTES_IN_FLIGHT;
            let is_free = self.is_reading && self.paused_until.is_none() && !self.is_joined;
            let (oldest, paused_until) = (self.in_flight.front_mut(), self.paused_until);
            tokio::select! {
                biased;
                Some(outcome) = async { Some(oldest?.wait().await) } => return self.acknowledge(outcome),
                Some(()) = async { sleep_until(paused_until?).await; Some(()) } => self.resume(),
                read = self.requests.next(), if has_room && is_free => self.take(read),
            }
        }
    }

    fn take(&mut self, read: Option<Result<v1::TransactStreamRequest, Error>>) {
        let message = match read {
            Some(Ok(message)) => message.request,
            Some(Err(error)) => return self.reject(error, None),
            None => return self.is_reading = false,
        };
        self.paused_until = self.writer.pause().map(|pause| Instant::now() + pause);
        let Some(Message::Transaction(transaction)) = message else {
            let message = "only transactions may follow the start message of a stream";
            return self.reject(Error::new(Code::InvalidArgument, message), None);
        };
        let span = self.call.as_ref().map(|call| call.begin(&transaction.traceparent));
        match request_of(&transaction.tx_id, transaction.tx_data, transaction.data.as_ref()) {
            Ok(request) => self.submit(request, transaction.resent, span),
            Err(error) => self.reject(error, span),
        }
    }

    fn submit(&mut self, request: Request, is_resent: bool, span: Option<ServerSpan>) {
        let submitted = in_scope(span.as_ref(), || {
            let author = Author::of(&self.caller.on_behalf_of(b"")?, &self.database)?;
            let author = resending(author, &request, is_resent);
            Ok((self.writer.submit(request.clone(), author.clone(), &self.chain)?, author))
        });
        match submitted {
            Ok(((outcome, is_joined), author)) => {
                let (bytes, deadline) = (request.tx_data.len(), W::TIMEOUT.map(|it| Instant::now() + it));
                (self.bytes, self.is_joined) = (self.bytes + bytes, is_joined);
                self.in_flight.push_back(InFlight { outcome, deadline, bytes, author, span });
            }
            Err(error) if error.code() == Code::Overloaded => {
                self.paused_until = Some(Instant::now() + RETRY_DELAY);
                self.held = Some((request, is_resent, span));
            }
            Err(error) => self.reject(error, span),
        }
    }

    fn resume(&mut self) {
        self.paused_until = None;
        if let Some((request, is_resent, span)) = self.held.take() {
            self.submit(request, is_resent, span);
        }
    }

    /// Makes an error the response to the latest request, and stops reading.
    fn reject(&mut self, error: Error, span: Option<ServerSpan>) {
        (self.is_reading, self.rejection) = (false, Some((Err(error), span)));
    }

    /// Reports the outcome of the oldest transaction in flight. An error ends the stream.
    fn acknowledge(&mut self, outcome: Result<W::Receipt, Error>) -> Option<Reply> {
        let InFlight { bytes, author, span, .. } = self.in_flight.pop_front()?;
        self.bytes -= bytes;
        self.is_joined &= !self.in_flight.is_empty();
        let response = in_scope(span.as_ref(), || self.writer.respond(outcome?, &author));
        if response.is_err() {
            self.in_flight.clear();
            (self.is_reading, self.held, self.rejection) = (false, None, None);
        }
        Some((response.map(|it| v1::TransactStreamResponse { committed: Some(it) }), span))
    }
}

impl<R> InFlight<R> {
    async fn wait(&mut self) -> Result<R, Error> {
        let outcome = match self.deadline {
            Some(deadline) => timeout_at(deadline, &mut self.outcome).await.ok().and_then(Result::ok),
            None => (&mut self.outcome).await.ok(),
        };
        outcome.unwrap_or_else(|| Err(unknown_outcome()))
    }
}

fn in_scope<T>(span: Option<&ServerSpan>, work: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
    if let Some(span) = span { span.context().in_scope(work) } else { work() }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use annals_server::Scope;

    use super::*;

    /// Has a full queue at every other attempt. The data of a transaction selects its outcome.
    struct Scripted(AtomicUsize);

    impl StreamWriter for Scripted {
        type Receipt = u64;

        fn submit(
            &self,
            request: Request,
            _: Author,
            _: &RequestChain,
        ) -> Result<(Outcome<u64>, bool), Error> {
            if self.0.fetch_add(1, Ordering::Relaxed).is_multiple_of(2) {
                return Err(crate::errors::queue_full());
            }
            let (sender, outcome) = oneshot::channel();
            match &request.tx_data[..] {
                b"dropped" => {}
                b"rejected" => return Err(crate::errors::reused()),
                _ => _ = sender.send(Ok(request.tx_id as u64)),
            }
            Ok((outcome, &request.tx_data[..] == b"joined"))
        }

        fn respond(&self, t: u64, _: &Author) -> Result<v1::TransactResponse, Error> {
            Ok(v1::TransactResponse {
                report: Some(v1::TransactionReport { t, ..Default::default() }),
                replayed: false,
            })
        }
    }

    #[tokio::test]
    async fn transactions_keep_their_order_through_a_full_queue_and_end_at_the_first_error() {
        for (data, code) in [("dropped", Code::UnknownOutcome), ("rejected", Code::TransactionIdReused)] {
            let requests = (1u128..).zip(["[]", "joined", "[]", data, "[]"]).map(|(id, data)| {
                let (tx_id, tx_data) = (id.to_be_bytes().to_vec().into(), data.to_owned());
                let transaction = v1::StreamedTransaction { tx_id, tx_data, ..Default::default() };
                Ok(v1::TransactStreamRequest { request: Some(Message::Transaction(transaction)) })
            });
            let (writer, caller) = (Scripted(AtomicUsize::new(0)), Caller::in_process(Scope::all()));
            let responses =
                Session::new(writer, "shop".to_owned(), caller, stream::iter(requests)).responses();
            let ts = responses.map_ok(|it| it.committed.unwrap().report.unwrap().t).map_err(|it| it.code());
            assert_eq!(ts.collect::<Vec<_>>().await, [Ok(1), Ok(2), Ok(3), Err(code)]);
        }
    }
}
