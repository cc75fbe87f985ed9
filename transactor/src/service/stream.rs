//! One stream of transactions. They are read while there is capacity, submitted to the writer in order, and
//! acknowledged in order.
//!
//! The session runs as the response stream of its call, so it makes progress only while the client reads. Messages that
//! the client sends ahead are buffered. The stream ends at the first rejection, when all of the client's transactions
//! are acknowledged, or when the process drains and those in flight are acknowledged.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_transactions::request_of;
use annals_transport::context::note_t;
use annals_transport::telemetry::traces::{ServerSpan, SharedCall};
use annals_transport::{Backlog, BufferedRequests, Caller};
use annals_wire::sizes::{fitted, limit};
use annals_wire::v1::transact_stream_request::Request as Message;
use annals_wire::{from_status, to_status, v1};
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};

use super::transact::reported;
use super::{caller, incarnation_of};
use crate::engine::{Author, Engine, Request};
use crate::group::GroupMember;
use crate::intake::{Answer, Phase, RequestChain, Submitted};
use crate::raft::{not_leader, unknown_outcome};
use crate::replica::committed::DatabaseSlot;

/// The maximum number of unacknowledged transactions.
const MAX_IN_FLIGHT: usize = 1024;
/// Their maximum total size. Above it, no more are read.
const MAX_BYTES_IN_FLIGHT: usize = 16 << 20;
/// The timeout for the first message.
const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay before resubmitting a transaction when the writer's queue is full.
const RETRY: Duration = Duration::from_millis(20);

/// The responses of a stream.
pub(super) type Responses = BoxStream<'static, Result<v1::TransactStreamResponse, Status>>;

/// Accepts a stream if this member is the writer and the caller can access its database.
pub(super) async fn start<E: Engine>(
    group: GroupMember<E>,
    draining: CancellationToken,
    backlog: &Backlog,
    request: tonic::Request<Streaming<v1::TransactStreamRequest>>,
) -> Result<Responses, Status> {
    let (caller, call) = (caller(&request)?, SharedCall::stream(&request));
    let mut requests = BufferedRequests::open(request.into_inner(), backlog);
    let greeting = tokio::time::timeout(FIRST_MESSAGE_TIMEOUT, requests.message()).await;
    let late = |_| {
        to_status(&Error::new(
            Code::DeadlineExceeded,
            "timed out waiting for the first message of the stream",
        ))
    };
    let first = greeting.map_err(late)?.transpose()?;
    let session = match first.and_then(|request| request.request) {
        Some(Message::Start(start)) => Session::open(group, &caller, call, draining, requests, &start).await,
        _ => Err(Error::new(
            Code::InvalidArgument,
            "the first message of a transaction stream must be a start message",
        )),
    };
    let session = session.map_err(|error| to_status(&error))?;
    let next = |mut session: Session<E>| async move { session.next().await.map(|answer| (answer, session)) };
    Ok(futures_util::stream::unfold(session, next).boxed())
}

struct Session<E: Engine> {
    group: GroupMember<E>,
    slot: Arc<DatabaseSlot<E>>,
    /// Authorized again for each transaction.
    caller: Caller,
    call: SharedCall,
    omit_datoms: bool,
    /// The maximum size of a response.
    most: usize,
    draining: CancellationToken,
    requests: BufferedRequests<v1::TransactStreamRequest>,
    /// Nothing is submitted before this time, because of backpressure or a full writer queue.
    rests_until: Option<Instant>,
    chain: RequestChain,
    /// Submitted and not yet acknowledged, oldest first.
    waiting: VecDeque<InFlightTransaction>,
    bytes: usize,
    /// A transaction that did not fit in the writer's queue and must be resubmitted.
    held: Option<(Request, ServerSpan)>,
    /// The newest transaction in flight was submitted by another call, so nothing may be submitted after it yet.
    joined: bool,
    /// More may come from the client.
    reads: bool,
}

struct InFlightTransaction {
    answer: oneshot::Receiver<Answer>,
    size: usize,
    /// `None` if it was rejected before it was submitted.
    author: Option<Author>,
    /// `None` for the error of a message that is not a transaction.
    span: Option<ServerSpan>,
}

enum Event {
    Answered(Answer),
    Read(Option<Result<v1::TransactStreamRequest, Status>>),
    Rested,
    Draining,
}

impl<E: Engine> Session<E> {
    async fn open(
        group: GroupMember<E>,
        caller: &Caller,
        call: SharedCall,
        draining: CancellationToken,
        requests: BufferedRequests<v1::TransactStreamRequest>,
        start: &v1::TransactStreamStart,
    ) -> Result<Self, Error> {
        caller.scope().check(&start.database)?;
        group.sound()?;
        if let Phase::Following { leader } = *group.parts().intake.phase().borrow() {
            return Err(not_leader(leader));
        }
        let slot = group.find(&start.database, incarnation_of(&start.incarnation)?).await?;
        Ok(Self {
            group,
            slot,
            caller: caller.clone(),
            call,
            omit_datoms: start.omit_datoms,
            most: limit(start.answer_bytes),
            draining,
            requests,
            rests_until: None,
            chain: RequestChain::default(),
            waiting: VecDeque::new(),
            bytes: 0,
            held: None,
            joined: false,
            reads: true,
        })
    }

    /// The next response, or `None` after the last.
    async fn next(&mut self) -> Option<Result<v1::TransactStreamResponse, Status>> {
        while self.reads || self.held.is_some() || !self.waiting.is_empty() {
            match self.event().await {
                Event::Answered(answer) => return Some(self.report(answer)),
                Event::Read(read) => self.take(read),
                Event::Rested => self.go_on(),
                Event::Draining => self.reads = false,
            }
        }
        None
    }

    async fn event(&mut self) -> Event {
        let (has_room, reads) = (self.has_room(), self.reads);
        let Self { waiting, requests, rests_until, draining, .. } = self;
        tokio::select! {
            biased;
            answer = oldest(waiting) => Event::Answered(answer),
            () = rested(*rests_until), if rests_until.is_some() => Event::Rested,
            read = requests.message(), if has_room => Event::Read(read),
            () = draining.cancelled(), if reads => Event::Draining,
        }
    }

    fn has_room(&self) -> bool {
        let room = self.waiting.len() < MAX_IN_FLIGHT && self.bytes < MAX_BYTES_IN_FLIGHT;
        let free = self.rests_until.is_none() && self.held.is_none() && !self.joined;
        room && free && self.reads && !self.chain.is_ended()
    }

    fn take(&mut self, read: Option<Result<v1::TransactStreamRequest, Status>>) {
        let message = match read {
            Some(Ok(message)) => message.request,
            None => return self.reads = false,
            // Too large, too many, or not what it should be; or the client is gone, and nobody hears.
            Some(Err(status)) => return self.refuse(from_status(&status), None),
        };
        self.rests_until = self.group.parts().intake.pause().map(|pause| Instant::now() + pause);
        let Some(Message::Transaction(transaction)) = message else {
            let message = "only transactions may follow the start message of a stream";
            return self.refuse(Error::new(Code::InvalidArgument, message), None);
        };
        let span = self.call.begin(&transaction.traceparent);
        match request_of(&transaction.tx_id, transaction.tx_data, transaction.data.as_ref()) {
            Ok(request) => self.hand_in(request, span),
            Err(error) => self.refuse(error, Some(span)),
        }
    }

    fn hand_in(&mut self, request: Request, span: ServerSpan) {
        let size = request.tx_data.len();
        let intake = &self.group.parts().intake;
        let submit = || -> Result<(Submitted, Author), Error> {
            let author = Author::of(&self.caller.on_behalf_of(b"")?, &self.slot.name)?;
            let (chain, incarnation) = (&self.chain, self.slot.incarnation);
            Ok((intake.submit_in_as(Some(author.clone()), chain, incarnation, request.clone())?, author))
        };
        let (answer, author) = match span.context().in_scope(submit) {
            Ok((Submitted::Queued(answer), author)) => (answer, author),
            Ok((Submitted::Joined(answer), author)) => {
                self.joined = true;
                (answer, author)
            }
            Err(error) if error.code() == Code::Overloaded => {
                self.rests_until = Some(Instant::now() + RETRY);
                return self.held = Some((request, span));
            }
            Err(error) => return self.refuse(error, Some(span)),
        };
        self.bytes += size;
        self.waiting.push_back(InFlightTransaction { answer, size, author: Some(author), span: Some(span) });
    }

    fn go_on(&mut self) {
        self.rests_until = None;
        if let Some((request, span)) = self.held.take() {
            self.hand_in(request, span);
        }
    }

    /// Queues an error as the response to the latest request, and stops reading.
    fn refuse(&mut self, error: Error, span: Option<ServerSpan>) {
        let (sender, answer) = oneshot::channel();
        // The receiver is right here.
        let _ = sender.send(Err(error));
        self.waiting.push_back(InFlightTransaction { answer, size: 0, author: None, span });
        self.reads = false;
    }

    /// Reports the outcome of the oldest transaction in flight. An error ends the stream.
    fn report(&mut self, answer: Answer) -> Result<v1::TransactStreamResponse, Status> {
        let Some(answered) = self.waiting.pop_front() else { return self.response(answer, None) };
        self.bytes -= answered.size;
        self.joined &= !self.waiting.is_empty();
        if let (Ok(receipt), Some(span)) = (&answer, &answered.span) {
            span.context().in_scope(|| note_t(receipt.t));
        }
        let response = self.response(answer, answered.author.as_ref());
        match answered.span {
            Some(span) => span.finish(response),
            None => response,
        }
    }

    fn response(
        &mut self,
        answer: Answer,
        author: Option<&Author>,
    ) -> Result<v1::TransactStreamResponse, Status> {
        let report = answer.and_then(|receipt| {
            let author = author.ok_or_else(unknown_outcome)?;
            let report = reported(&self.group, &self.slot.tip().value, &receipt, author, !self.omit_datoms)?;
            Ok(v1::TransactResponse { report: Some(fitted(report, self.most)), replayed: receipt.replayed })
        });
        match report {
            Ok(committed) => Ok(v1::TransactStreamResponse { committed: Some(committed) }),
            Err(error) => {
                self.waiting.clear();
                self.held = None;
                self.reads = false;
                Err(to_status(&error))
            }
        }
    }
}

/// The outcome of the oldest transaction in flight. Never resolves if there is none.
async fn oldest(waiting: &mut VecDeque<InFlightTransaction>) -> Answer {
    match waiting.front_mut() {
        Some(oldest) => (&mut oldest.answer).await.unwrap_or_else(|_| Err(unknown_outcome())),
        None => std::future::pending().await,
    }
}

async fn rested(until: Option<Instant>) {
    if let Some(until) = until {
        tokio::time::sleep_until(until).await;
    }
}
