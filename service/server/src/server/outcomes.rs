//! The server side of `TransactMany`, the call that multiplexes transactions.

use std::panic::AssertUnwindSafe;

use annals_edn::{Code, Error};
use annals_transport::client::transactions::{ANSWER_BYTES, Answer, MAX_PENDING};
use annals_transport::context::note_t;
use annals_wire::error::encode_status;
use annals_wire::v1::numbered_outcome::Outcome;
use annals_wire::{Message, to_status, v1};
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, FuturesUnordered};
use futures_util::{FutureExt, StreamExt};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Status, Streaming};

use crate::server::buffered_requests::{Backlog, BufferedRequests};
use crate::telemetry::traces::SharedCall;

/// Outcomes are batched up to this size. A larger one is sent alone, so that it fits the client's message limit.
const MESSAGE_BYTES: usize = 256 << 10;

/// The response stream of a `TransactMany` call.
pub type Outcomes = BoxStream<'static, Result<v1::TransactManyResponse, Status>>;

/// Runs `transact` on each transaction of `request`, and streams the outcomes as they complete. Stops reading at the
/// end of the request stream or when `draining` is cancelled, and ends once every transaction read has an outcome.
pub fn outcomes<F>(
    request: Request<Streaming<v1::TransactManyRequest>>,
    backlog: &Backlog,
    draining: CancellationToken,
    transact: impl Fn(v1::TransactRequest) -> F + Send + 'static,
) -> Outcomes
where
    F: Future<Output = Answer> + Send + 'static,
{
    let shared = SharedCall::many(&request);
    let requests = BufferedRequests::open(request.into_inner(), backlog);
    let call = Call {
        requests,
        shared,
        draining,
        transact,
        running: FuturesUnordered::new(),
        decided: None,
        reads: true,
        refusal: None,
    };
    futures_util::stream::unfold(
        call,
        |mut call| async move { call.next().await.map(|answer| (answer, call)) },
    )
    .boxed()
}

struct Call<T> {
    requests: BufferedRequests<v1::TransactManyRequest>,
    shared: SharedCall,
    draining: CancellationToken,
    transact: T,
    running: FuturesUnordered<BoxFuture<'static, v1::NumberedOutcome>>,
    /// Did not fit into the last message.
    decided: Option<v1::NumberedOutcome>,
    /// More may come from the client.
    reads: bool,
    /// The error that ended reading. It is sent after all outcomes.
    refusal: Option<Status>,
}

enum Event {
    Read(Option<Result<v1::TransactManyRequest, Status>>),
    Decided(v1::NumberedOutcome),
    Draining,
}

impl<T, F> Call<T>
where
    T: Fn(v1::TransactRequest) -> F,
    F: Future<Output = Answer> + Send + 'static,
{
    async fn next(&mut self) -> Option<Result<v1::TransactManyResponse, Status>> {
        if let Some(first) = self.decided.take() {
            return Some(Ok(self.gather(first)));
        }
        while self.reads || !self.running.is_empty() {
            match self.event().await {
                Event::Read(Some(Ok(message))) if message.transactions.len() > MAX_PENDING => {
                    self.reads = false;
                    self.refusal = Some(too_many(message.transactions.len()));
                }
                Event::Read(Some(Ok(message))) => self.begin(message),
                Event::Read(end) => {
                    self.reads = false;
                    self.refusal = end.and_then(Result::err);
                }
                Event::Decided(first) => return Some(Ok(self.gather(first))),
                Event::Draining => self.reads = false,
            }
        }
        self.refusal.take().map(Err)
    }

    async fn event(&mut self) -> Event {
        let has_room = self.reads && self.running.len() < MAX_PENDING;
        tokio::select! {
            biased;
            () = self.draining.cancelled(), if self.reads => Event::Draining,
            read = self.requests.message(), if has_room => Event::Read(read),
            Some(decided) = self.running.next() => Event::Decided(decided),
        }
    }

    fn begin(&mut self, message: v1::TransactManyRequest) {
        for v1::NumberedTransaction { number, request, traceparent } in message.transactions {
            let mut request = request.unwrap_or_default();
            request.answer_bytes = request.answer_bytes.min(ANSWER_BYTES as u32);
            let span = self.shared.begin(&traceparent);
            let context = span.context().clone();
            let decided = AssertUnwindSafe(context.in_scope(|| (self.transact)(request))).catch_unwind();
            let outcome = decided.map(move |answer| {
                if let Ok(Ok(v1::TransactResponse { report: Some(report), .. })) = &answer {
                    note_t(report.t);
                }
                let answer = span.finish(answer.unwrap_or_else(|_| Err(internal_error())));
                let outcome = match answer {
                    Ok(response) => Outcome::Committed(response),
                    Err(status) => Outcome::Refused(encode_status(&status)),
                };
                v1::NumberedOutcome { number, outcome: Some(outcome) }
            });
            self.running.push(context.scope(outcome).boxed());
        }
    }

    /// Batches the outcomes that are ready into one message.
    fn gather(&mut self, first: v1::NumberedOutcome) -> v1::TransactManyResponse {
        let mut bytes = first.encoded_len();
        let mut outcomes = vec![first];
        while bytes < MESSAGE_BYTES
            && let Some(Some(decided)) = self.running.next().now_or_never()
        {
            bytes += decided.encoded_len();
            if bytes > MESSAGE_BYTES {
                self.decided = Some(decided);
                break;
            }
            outcomes.push(decided);
        }
        v1::TransactManyResponse { outcomes }
    }
}

fn too_many(seen: usize) -> Status {
    let message = format!("message contains {seen} transactions, which exceeds the maximum of {MAX_PENDING}");
    to_status(&Error::new(Code::InvalidArgument, message).with("limit", MAX_PENDING).with("seen", seen))
}

fn internal_error() -> Status {
    tracing::error!("a transaction panicked");
    to_status(&Error::new(Code::Internal, "the call failed because of an internal error"))
}
