//! Sends transactions to one endpoint.
//!
//! Concurrent transactions share one `TransactMany` call, because the per-call overhead of headers, tasks and system
//! calls is most of the cost of a small transaction. If the server does not support that call, or the call is full,
//! each transaction uses its own.
//!
//! `Multiplex`, which the other libraries use, cannot replace this call between servers. It runs fewer calls at once,
//! discards a large report, and cancels its calls when the stream ends.

use std::collections::HashMap;
use std::mem;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_wire::error::decode_status;
use annals_wire::unless_final;
use annals_wire::v1::numbered_outcome::Outcome;
use annals_wire::v1::transact_service_client::TransactServiceClient;
use annals_wire::{Message, from_status, is_broken, to_status, v1};
use tokio::sync::oneshot;
use tokio_stream::Stream;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

use crate::client::bearer::AUTHORIZATION;
use crate::context::{RequestContext, TraceParent};

/// The maximum size of one response, which contains the transaction's datoms.
pub const ANSWER_BYTES: usize = 64 << 20;
/// The allowance for the framing around the responses in a message.
const ENVELOPE_BYTES: usize = 1 << 20;
/// A larger transaction uses its own call, so that it does not delay small ones.
const MAX_SHARED_BYTES: usize = 64 << 10;
/// The maximum number of transactions in flight on one call.
pub const MAX_PENDING: usize = 1024;
/// The maximum number of transactions per message.
const MAX_PER_MESSAGE: usize = 128;
/// A message of several transactions is at most this large, so that the server can admit it at once.
const MAX_MESSAGE_BYTES: usize = 64 << 10;
/// A call accepts no new transactions after this time, so that load is rebalanced and the server can close the
/// connection.
const CALL_LIFETIME: Duration = Duration::from_secs(30);

/// Multiplexes transactions to one endpoint. Clones share the same call.
#[derive(Clone)]
pub struct Transactions(Arc<Endpoint>);

struct Endpoint {
    channel: Channel,
    shared: Mutex<Arc<Shared>>,
    /// Set if the server does not support `TransactMany`.
    alone: AtomicBool,
}

/// A call that transactions share.
#[derive(Default)]
struct Shared(Mutex<State>);

#[derive(Default)]
struct State {
    /// Whether the call accepts new transactions.
    is_open: bool,
    /// The `authorization` header of the call, and so of all its transactions.
    authorization: Option<AsciiMetadataValue>,
    sent: u64,
    /// not yet in a message
    queue: Vec<v1::NumberedTransaction>,
    waiting: HashMap<u64, oneshot::Sender<Answer>>,
    /// Wakes the task that sends the queue.
    sender: Option<Waker>,
}

/// The outcome of one transaction.
pub type Answer = Result<v1::TransactResponse, Status>;

impl Transactions {
    /// Creates a multiplexer on `channel`.
    #[must_use]
    pub fn over(channel: Channel) -> Self {
        Self(Arc::new(Endpoint { channel, shared: Mutex::default(), alone: AtomicBool::new(false) }))
    }

    /// Sends a transaction and waits for its response. Must be called inside a tokio runtime. The transaction
    /// continues the trace in the `traceparent` header of `request`, or else that of the current request.
    ///
    /// # Errors
    /// The server's rejection. As with any call, the outcome of the transaction is unknown after a connection failure.
    pub async fn transact(
        &self,
        mut request: Request<v1::TransactRequest>,
    ) -> Result<Response<v1::TransactResponse>, Status> {
        let parent = TraceParent::of(request.metadata()).or_else(|| RequestContext::current().trace_parent());
        if self.0.alone.load(Ordering::Relaxed) || request.get_ref().encoded_len() > MAX_SHARED_BYTES {
            return Box::pin(self.alone(request, parent)).await;
        }
        let shared = self.shared(request.metadata().get(AUTHORIZATION));
        let Some(mut waiting) = shared.push(request.get_ref(), parent) else {
            return Box::pin(self.alone(request, parent)).await;
        };
        let is_unsupported = || self.0.alone.load(Ordering::Relaxed);
        match (&mut waiting.answer).await {
            // The status may have come from a proxy that has passed the transaction on.
            Ok(Err(_)) if is_unsupported() => {
                request.get_mut().resent = true;
                let response = Box::pin(self.alone(request, parent)).await;
                response.map_err(|status| to_status(&unless_final(from_status(&status))))
            }
            Ok(answer) => answer.map(Response::new),
            Err(_) if is_unsupported() => Box::pin(self.alone(request, parent)).await,
            Err(_) => Err(ended(Code::Unreachable)),
        }
    }

    async fn alone(
        &self,
        mut request: Request<v1::TransactRequest>,
        parent: Option<TraceParent>,
    ) -> Result<Response<v1::TransactResponse>, Status> {
        if let Some(parent) = parent {
            parent.attach(request.metadata_mut());
        }
        TransactServiceClient::new(self.0.channel.clone())
            .max_decoding_message_size(ANSWER_BYTES)
            .transact(request)
            .await
    }

    /// The call that takes transactions now; begins one if there is none, or if the credential has changed.
    fn shared(&self, authorization: Option<&AsciiMetadataValue>) -> Arc<Shared> {
        let mut shared = self.0.shared.lock().expect("no holder panics");
        let is_usable = |state: &State| state.is_open && state.authorization.as_ref() == authorization;
        if !is_usable(&shared.state()) {
            shared.close();
            let state = State { is_open: true, authorization: authorization.cloned(), ..State::default() };
            *shared = Arc::new(Shared(Mutex::new(state)));
            tokio::spawn(run(self.0.channel.clone(), Arc::downgrade(&self.0), shared.clone()));
        }
        shared.clone()
    }
}

/// An idle call would keep the connection open, and with it a server in this process.
impl Drop for Endpoint {
    fn drop(&mut self) {
        if let Ok(shared) = self.shared.get_mut() {
            shared.close();
        }
    }
}

/// A transaction that awaits its response. Dropping it abandons the wait.
///
/// Once sent, it counts until its response arrives, as it does on the server, which stops reading a call that is full.
struct PendingTransaction {
    shared: Arc<Shared>,
    number: u64,
    answer: oneshot::Receiver<Answer>,
}

impl Drop for PendingTransaction {
    fn drop(&mut self) {
        let mut state = self.shared.state();
        if let Ok(at) = state.queue.binary_search_by_key(&self.number, |unsent| unsent.number) {
            state.queue.remove(at);
            state.waiting.remove(&self.number);
        }
    }
}

/// Ends a shared call however its task ends: with its runtime, too.
struct End {
    shared: Arc<Shared>,
    /// why, where it is about every transaction on it
    status: Option<Status>,
}

impl Drop for End {
    fn drop(&mut self) {
        self.shared.end(self.status.as_ref());
    }
}

/// One shared call, from its first transaction to its last answer.
async fn run(channel: Channel, endpoint: Weak<Endpoint>, shared: Arc<Shared>) {
    let mut end = End { shared: shared.clone(), status: None };
    let mut client =
        TransactServiceClient::new(channel).max_decoding_message_size(ANSWER_BYTES + ENVELOPE_BYTES);
    let mut request = Request::new(Outbound(shared.clone()));
    if let Some(authorization) = shared.state().authorization.clone() {
        request.metadata_mut().insert(AUTHORIZATION, authorization);
    }
    let answered = async {
        let answers = client.transact_many(request).await;
        match answers {
            Ok(answers) => shared.receive(answers.into_inner()).await,
            Err(status) if status.code() == tonic::Code::Unimplemented => {
                if let Some(endpoint) = endpoint.upgrade() {
                    endpoint.alone.store(true, Ordering::Relaxed);
                }
                None
            }
            Err(status) => Some(status),
        }
    };
    tokio::pin!(answered);
    end.status = tokio::select! {
        status = &mut answered => status,
        () = tokio::time::sleep(CALL_LIFETIME) => {
            shared.close();
            answered.await
        }
    };
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no holder panics")
    }

    /// Queues a transaction. `None` if there is no room.
    fn push(
        self: &Arc<Self>,
        request: &v1::TransactRequest,
        parent: Option<TraceParent>,
    ) -> Option<PendingTransaction> {
        let traceparent = parent.map(TraceParent::encode).unwrap_or_default();
        let mut state = self.state();
        if !state.is_open || state.waiting.len() >= MAX_PENDING {
            return None;
        }
        let (sender, answer) = oneshot::channel();
        let number = state.sent;
        state.sent += 1;
        state.waiting.insert(number, sender);
        let most = ANSWER_BYTES as u32;
        let request = v1::TransactRequest { answer_bytes: request.answer_bytes.min(most), ..request.clone() };
        state.queue.push(v1::NumberedTransaction { number, request: Some(request), traceparent });
        let waker = state.sender.take();
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
        Some(PendingTransaction { shared: self.clone(), number, answer })
    }

    /// Dispatches responses until the stream ends. A stream error applies to the call, not to any one transaction,
    /// and leaves the outcomes of the pending ones unknown.
    async fn receive(&self, mut answers: Streaming<v1::TransactManyResponse>) -> Option<Status> {
        let mut is_first = true;
        loop {
            match answers.message().await {
                Ok(Some(message)) => self.answer(message.outcomes),
                Ok(None) => return None,
                Err(status) => {
                    tracing::debug!(%status, "a TransactMany call failed");
                    // The error page of a proxy arrives in this way. The caller decides whether a retry can help.
                    let is_page = is_first && status.details().is_empty() && !is_broken(&status);
                    let is_unknown = is_page || from_status(&status).code() == Code::UnknownOutcome;
                    return Some(if is_unknown { status } else { ended(Code::UnknownOutcome) });
                }
            }
            is_first = false;
        }
    }

    fn answer(&self, outcomes: Vec<v1::NumberedOutcome>) {
        let mut state = self.state();
        for v1::NumberedOutcome { number, outcome } in outcomes {
            let answer = match outcome {
                Some(Outcome::Committed(response)) => Ok(response),
                Some(Outcome::Refused(status)) => Err(decode_status(status)),
                None => Err(to_status(&Error::new(
                    Code::UnknownOutcome,
                    "the response contains an unrecognized outcome",
                ))),
            };
            if let Some(waiting) = state.waiting.remove(&number) {
                // The caller may have stopped waiting.
                let _ = waiting.send(answer);
            }
        }
    }

    /// Stops accepting transactions.
    fn close(&self) {
        let waker = {
            let mut state = self.state();
            state.is_open = false;
            state.sender.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Closes the call and notifies the pending transactions. Without a status, those that were never sent get no answer.
    fn end(&self, status: Option<&Status>) {
        self.close();
        let (waiting, unsent) = {
            let mut state = self.state();
            (mem::take(&mut state.waiting), mem::take(&mut state.queue))
        };
        for (number, answer) in waiting {
            let is_sent = unsent.binary_search_by_key(&number, |unsent| unsent.number).is_err();
            if let Some(status) = status.cloned().or_else(|| is_sent.then(|| ended(Code::UnknownOutcome))) {
                let _ = answer.send(Err(status));
            }
        }
    }
}

/// What a shared call sends: all that has gathered since the last message, up to a bound.
struct Outbound(Arc<Shared>);

impl Stream for Outbound {
    type Item = v1::TransactManyRequest;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let mut state = self.0.state();
        if state.queue.is_empty() {
            if !state.is_open {
                return Poll::Ready(None);
            }
            state.sender = Some(context.waker().clone());
            return Poll::Pending;
        }
        let mut bytes = 0;
        let fitting = state.queue.iter().take(MAX_PER_MESSAGE).take_while(|transaction| {
            bytes += transaction.encoded_len();
            bytes <= MAX_MESSAGE_BYTES
        });
        let count = fitting.count().max(1);
        let transactions = state.queue.drain(..count).collect();
        Poll::Ready(Some(v1::TransactManyRequest { transactions }))
    }
}

/// The error for a transaction whose call ended without a response to it.
fn ended(code: Code) -> Status {
    let message = "the call ended before the transaction received a response";
    to_status(&Error::new(code, message).hint("retry the transaction with the same id"))
}

#[cfg(test)]
mod tests {
    use tokio_stream::StreamExt;

    use super::*;

    #[tokio::test]
    async fn a_message_is_bounded_in_bytes() {
        let transaction = |bytes: usize| {
            let request = v1::TransactRequest { database: "d".repeat(bytes), ..Default::default() };
            v1::NumberedTransaction { request: Some(request), ..Default::default() }
        };
        let queue = [MAX_SHARED_BYTES, 30_000, 30_000, 30_000, 10].map(transaction).into();
        let messages = Outbound(Arc::new(Shared(Mutex::new(State { queue, ..State::default() }))));
        let counts: Vec<usize> = messages.map(|message| message.transactions.len()).collect().await;
        assert_eq!(counts, [1, 2, 2]);
    }

    #[tokio::test]
    async fn abandoned_transactions_fill_a_call_until_the_server_responds() {
        let shared = Arc::new(Shared(Mutex::new(State { is_open: true, ..State::default() })));
        let mut messages = Outbound(shared.clone());
        let push = || shared.push(&v1::TransactRequest::default(), None);
        // This one is never sent.
        drop(push());
        for _ in 0..MAX_PENDING {
            let _abandoned = push().unwrap();
            assert_eq!(messages.next().await.unwrap().transactions.len(), 1);
        }
        assert!(push().is_none());
        shared.answer(vec![v1::NumberedOutcome { number: 1, outcome: None }]);
        assert!(push().is_some());
    }
}
