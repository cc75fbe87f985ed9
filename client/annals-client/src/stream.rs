//! Pipelined transactions: many are in flight at once, and each is committed once, in the order sent.
//!
//! A [`TransactStream`] keeps every transaction until its outcome arrives. If the call breaks, the stream opens a new
//! one, on another peer server if necessary, and resends these transactions under the same ids. Those that were already
//! committed are reported as replayed. After a rejection, the transactions already sent behind it are not applied, and
//! each is reported as such.

use std::collections::VecDeque;
use std::time::Duration;

use annals_edn::{Code, Error, Kind};
use annals_transport::auth::is_denial;
use annals_transport::{Backoff, TraceParent};
use annals_wire::error::CANCELLED_BY;
use annals_wire::v1::transact_service_client::TransactServiceClient;
use annals_wire::v1::transact_stream_request::Request as Message;
use annals_wire::{from_status, v1};
use annals_wire::{is_final, unless_final};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status, Streaming};

use crate::Result;
use crate::client::{Client, DEFAULT_TIMEOUT, MESSAGE_BYTES};
use crate::connections::{Lease, Link, may_have_acted};
use crate::pool::is_transient;
use crate::routes::{Purpose, RouteId};
use crate::trace_context;
use crate::transact::{Report, TxId};

/// The maximum number of transactions in flight on one stream.
pub const MAX_IN_FLIGHT: usize = 1024;
/// The total size of the transactions in flight at which a stream is full.
pub const MAX_BYTES_IN_FLIGHT: usize = 8 << 20;
/// How long [`TransactStream::close`] waits for the server to end the call.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The backoff between calls that break without any response.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1)).with_jitter();
const RETRY_HINT: &str = "retry the same transactions with the same ids to learn their outcomes";

/// The options of a [`TransactStream`].
#[derive(Clone, Copy, Debug)]
pub struct StreamOptions {
    /// Whether reports include datoms.
    pub datoms: bool,
    /// The maximum time to wait for the next outcome while transactions are in flight.
    pub timeout: Duration,
}

impl Default for StreamOptions {
    fn default() -> Self {
        StreamOptions { datoms: true, timeout: DEFAULT_TIMEOUT }
    }
}

/// The outcome of a transaction.
#[derive(Clone, Debug)]
pub enum Outcome {
    /// The transaction was committed.
    Committed(Report),
    /// The transaction was rejected with this error. Those already sent after it are not applied either.
    Refused(Error),
    /// The transaction was not applied, because an earlier one was rejected.
    NotApplied,
}

/// A stream of transactions to one database. Send transactions while it is not full, and read outcomes until there are
/// none. If it is dropped, the transactions in flight may or may not be committed.
pub struct TransactStream {
    client: Client,
    database: String,
    options: StreamOptions,
    /// The transactions in flight, oldest first.
    unanswered: VecDeque<Sent>,
    bytes: usize,
    call: Option<Call>,
    /// The index of the peer server that handled the last call.
    route: RouteId,
    lease: Lease,
    /// Set if a call has broken since the last response.
    broken: Option<Backoff>,
    /// Whether the transactions in flight follow a rejected one.
    cut: bool,
    /// How many of the oldest transactions in flight may have reached a server.
    delivered: usize,
    deadline: Instant,
    /// Whether a wait for an outcome has begun and not ended. If it is cancelled, the next one keeps its deadline.
    is_waiting: bool,
}

struct Sent {
    id: TxId,
    tx_data: String,
    parent: Option<TraceParent>,
    /// Whether an earlier call may have committed it, or still may.
    is_resent: bool,
    /// Whether that call belongs to another stream, in which it may have had other predecessors.
    was_sent_elsewhere: bool,
}

struct Call {
    link: Link,
    requests: mpsc::Sender<v1::TransactStreamRequest>,
    responses: Streaming<v1::TransactStreamResponse>,
}

impl Client {
    /// Creates a stream of transactions to `database`. The call is opened when the first transaction is sent.
    #[must_use]
    pub fn transact_stream(&self, database: &str, options: StreamOptions) -> TransactStream {
        TransactStream {
            client: self.clone(),
            database: database.to_string(),
            options,
            unanswered: VecDeque::new(),
            bytes: 0,
            call: None,
            route: RouteId::default(),
            lease: Lease::for_pipeline(),
            broken: None,
            cut: false,
            delivered: 0,
            deadline: Instant::now(),
            is_waiting: false,
        }
    }
}

impl TransactStream {
    /// Whether an outcome must be read before more can be sent. An empty stream accepts a transaction of any size.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.unanswered.len() >= MAX_IN_FLIGHT || self.bytes >= MAX_BYTES_IN_FLIGHT
    }

    /// Sends `tx_data`, an EDN vector of forms, under `id`, after all earlier transactions. [`TransactStream::next`]
    /// returns its outcome.
    ///
    /// # Errors
    /// `OVERLOADED` if the stream is full. If a call has to be opened, the errors of `next`. In those cases the
    /// transaction remains in flight, and `next` retries it.
    pub async fn send(&mut self, id: TxId, tx_data: impl Into<String>) -> Result<()> {
        if self.is_full() {
            return Err(Error::new(Code::Overloaded, "the transaction stream is full")
                .hint("read an outcome before sending more transactions"));
        }
        if !self.is_waiting {
            self.deadline = Instant::now() + self.options.timeout;
        }
        let is_resent = self.client.shared.peers.unknown_outcomes.contains(id.0);
        let sent = Sent {
            id,
            tx_data: tx_data.into(),
            parent: trace_context::current(),
            is_resent,
            was_sent_elsewhere: is_resent,
        };
        self.bytes += sent.tx_data.len();
        if let Some(call) = &self.call {
            // The channel can hold every transaction in flight. A closed call is detected when its responses are read.
            let _ = call.requests.try_send(sent.message());
            self.delivered += 1;
        }
        self.unanswered.push_back(sent);
        if self.call.is_none() && !self.cut {
            self.open().await.inspect_err(|_| self.stop_waiting())?;
        }
        Ok(())
    }

    /// Returns the outcome of the oldest transaction in flight, or `None` if there is none. If it is cancelled, its
    /// timeout keeps running, and applies to the next call.
    ///
    /// # Errors
    /// `UNKNOWN_OUTCOME` if a transaction was sent, and neither a report nor a final rejection arrives within the
    /// timeout; `UNREACHABLE` if none could be sent; or an error that rejects the whole stream, such as a missing
    /// permission or database. The transactions remain in flight, and calling it again retries them. Only a transaction
    /// that follows a rejected one, and whose outcome an earlier call has left unknown, is removed with that error.
    pub async fn next(&mut self) -> Result<Option<(TxId, Outcome)>> {
        if !std::mem::replace(&mut self.is_waiting, true) {
            self.deadline = Instant::now() + self.options.timeout;
        }
        let outcome = self.receive().await;
        self.is_waiting = false;
        outcome.inspect_err(|_| self.stop_waiting())
    }

    /// Remembers the transactions that may have been committed, which the application may now send in another way.
    fn stop_waiting(&mut self) {
        self.is_waiting = false;
        let delivered = self.unanswered.iter().take(if self.cut { 0 } else { self.delivered });
        delivered.for_each(|sent| self.client.shared.peers.unknown_outcomes.insert(sent.id.0));
    }

    async fn receive(&mut self) -> Result<Option<(TxId, Outcome)>> {
        loop {
            if self.unanswered.is_empty() {
                return Ok(None);
            }
            if self.cut {
                return self.not_applied();
            }
            let Some(call) = &mut self.call else {
                self.open().await?;
                continue;
            };
            let answer =
                tokio::time::timeout_at(self.deadline, call.link.watch(call.responses.message())).await;
            match answer.map_err(|_| unheard(self.options.timeout))? {
                Ok(Some(response)) => return self.committed(response),
                Ok(None) => self.give_up_call().await,
                Err(status) if breaks_only_the_call(&status) => {
                    self.give_up_call().await;
                    let retry_at = Instant::now() + self.client.shared.peers.delay_after(&status);
                    tokio::time::sleep_until(retry_at.min(self.deadline)).await;
                }
                // The caller has lost access, which says nothing about the transactions in flight. The next call either
                // has a valid credential or is rejected.
                Err(status) if is_denial(&from_status(&status)) => self.give_up_call().await,
                Err(status) if self.leaves_open(&status) => {
                    self.give_up_call().await;
                    return Err(unless_final(from_status(&status)));
                }
                Err(status) => return Ok(self.refused(from_status(&status))),
            }
        }
    }

    /// Ends the call normally, so that servers do not count it as cancelled. Read all outcomes first: the transactions
    /// still in flight may or may not be committed. A later [`TransactStream::send`] opens a new call.
    pub async fn close(&mut self) {
        self.is_waiting = false;
        if let Some(Call { requests, mut responses, .. }) = self.call.take() {
            drop(requests);
            // Every outcome is known, so a failure here is of no consequence.
            let _ = tokio::time::timeout(CLOSE_TIMEOUT, responses.message()).await;
        }
        self.lease.release();
    }

    /// Whether the oldest transaction may be committed although the call has ended with `status`.
    fn leaves_open(&self, status: &Status) -> bool {
        let is_resent = self.unanswered.front().is_some_and(|sent| sent.is_resent);
        (is_resent || may_have_acted(status)) && !is_final(&from_status(status))
    }

    fn committed(&mut self, response: v1::TransactStreamResponse) -> Result<Option<(TxId, Outcome)>> {
        let report = self.client.committed(&self.database, response.committed.unwrap_or_default(), None)?;
        self.broken = None;
        Ok(self.answered().map(|id| (id, Outcome::Committed(report))))
    }

    fn refused(&mut self, error: Error) -> Option<(TxId, Outcome)> {
        self.call = None;
        self.broken = None;
        let id = self.answered()?;
        self.cut = !self.unanswered.is_empty();
        Some((id, Outcome::Refused(self.client.note_failure(&self.database, error))))
    }

    /// Reports the oldest transaction in flight, which follows a rejected one.
    fn not_applied(&mut self) -> Result<Option<(TxId, Outcome)>> {
        let is_unknown = self.unanswered.front().is_some_and(|sent| sent.was_sent_elsewhere);
        match self.answered() {
            Some(id) if is_unknown => {
                let cause = Error::new(
                    Code::NotApplied,
                    "it follows a rejected transaction, but was also sent earlier",
                );
                Err(crate::transact::outcome(cause, id, true))
            }
            id => Ok(id.map(|id| (id, Outcome::NotApplied))),
        }
    }

    /// Removes the oldest transaction in flight.
    fn answered(&mut self) -> Option<TxId> {
        let sent = self.unanswered.pop_front()?;
        self.bytes -= sent.tx_data.len();
        self.delivered = self.delivered.saturating_sub(1);
        self.cut &= !self.unanswered.is_empty();
        Some(sent.id)
    }

    async fn give_up_call(&mut self) {
        self.call = None;
        // This peer server may be cut off from the leader while the next one is not.
        self.client.shared.peers.move_on(self.route);
        match &mut self.broken {
            Some(backoff) => tokio::time::sleep(backoff.pause()).await,
            None => self.broken = Some(BACKOFF),
        }
    }

    /// Opens a call and resends all transactions in flight.
    async fn open(&mut self) -> Result<()> {
        let opened = self.open_anywhere().await;
        let is_open = self.delivered > 0 || self.unanswered.iter().any(|sent| sent.is_resent);
        opened.map_err(|error| if is_open { unless_final(error) } else { error })
    }

    async fn open_anywhere(&mut self) -> Result<()> {
        // A caller that cancels every wait would never let an attempt reach its own timeout.
        if self.deadline <= Instant::now() {
            let message =
                format!("no peer server accepted the transaction stream in {:?}", self.options.timeout);
            return Err(Error::new(Code::Unreachable, message));
        }
        let client = self.client.clone();
        let mut attempts = client.shared.peers.attempts_for(Purpose::Stream, self.deadline.into_std());
        loop {
            let link = attempts.connect(&mut self.lease, Duration::MAX).await?;
            self.unanswered.iter_mut().take(self.delivered).for_each(|sent| sent.is_resent = true);
            // One extra slot for the start message.
            let (requests, outbound) = mpsc::channel(MAX_IN_FLIGHT + 1);
            let first = std::iter::once(self.start()).chain(self.unanswered.iter().map(Sent::message));
            // Cannot fail: the channel has room for all of them, and the receiver is alive.
            first.for_each(|message| drop(requests.try_send(message)));
            let mut service =
                TransactServiceClient::new(link.channel()).max_decoding_message_size(MESSAGE_BYTES);
            let request = client.shared.peers.authorized(Request::new(ReceiverStream::new(outbound)))?;
            // Recorded before the wait, which the caller may cancel.
            let delivered_before = std::mem::replace(&mut self.delivered, self.unanswered.len());
            let opened = link.watch(service.transact_stream(request));
            let opened = tokio::time::timeout_at(self.deadline, opened).await;
            if matches!(&opened, Ok(Err(status)) if !may_have_acted(status)) {
                self.delivered = delivered_before;
            }
            match opened {
                Ok(Ok(responses)) => {
                    attempts.succeeded();
                    self.route = attempts.at();
                    self.call = Some(Call { link, requests, responses: responses.into_inner() });
                    return Ok(());
                }
                Ok(Err(status)) if breaks_only_the_call(&status) => attempts.elsewhere(&status).await?,
                Ok(Err(status)) => return Err(client.shared.peers.error_of(&status)),
                Err(_) => return Err(unheard(self.options.timeout)),
            }
        }
    }

    fn start(&self) -> v1::TransactStreamRequest {
        let start = v1::TransactStreamStart {
            database: self.database.clone(),
            incarnation: Vec::new().into(),
            omit_datoms: !self.options.datoms,
            answer_bytes: MESSAGE_BYTES as u32,
            ..Default::default()
        };
        v1::TransactStreamRequest { request: Some(Message::Start(start)) }
    }
}

impl Drop for TransactStream {
    fn drop(&mut self) {
        self.stop_waiting();
    }
}

impl Sent {
    fn message(&self) -> v1::TransactStreamRequest {
        let transaction = v1::StreamedTransaction {
            tx_id: self.id.0.to_vec().into(),
            tx_data: self.tx_data.clone(),
            traceparent: self.parent.map(TraceParent::encode).unwrap_or_default(),
            resent: self.is_resent,
            ..v1::StreamedTransaction::default()
        };
        v1::TransactStreamRequest { request: Some(Message::Transaction(transaction)) }
    }
}

/// Whether the call ended without revealing the outcome of the transactions in flight.
fn breaks_only_the_call(status: &Status) -> bool {
    let error = from_status(status);
    // `annals cancel` rejects a transaction, which must not be resent.
    is_transient(status) || (error.kind() == Kind::Interrupted && error.detail(CANCELLED_BY).is_none())
}

fn unheard(timeout: Duration) -> Error {
    Error::new(Code::UnknownOutcome, format!("the transaction stream received no response for {timeout:?}"))
        .hint(RETRY_HINT)
}
