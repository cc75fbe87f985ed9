//! The transactions of a live stream: they are forwarded in order, and their outcomes wait for the right update.
//!
//! An update must include the outcome of every transaction whose effect it contains. The writer responds in order, so
//! an update waits only until the first response with a later t, or until nothing that could be in it is in flight.
//!
//! If the outcome of a transaction is unknown, the stream ends, and the client resends it on the next one.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use annals_edn::{Code, Error, Kind};
use annals_peer::Database;
use annals_peer::db::{EntityId, T};
use annals_transport::Caller;
use annals_wire::db::incarnation_to_wire;
use annals_wire::v1::live_outcome::Outcome;
use annals_wire::v1::transact_stream_request::Request;
use annals_wire::{Message, encode_error, v1};
use bytes::Bytes;
use futures_util::StreamExt;
use tokio::sync::{Notify, mpsc, watch};
use tokio_stream::wrappers::UnboundedReceiverStream;

use super::requests::invalid;
use crate::Result;
use crate::api::Api;

/// The maximum number of transactions whose outcome has not been sent.
const MAX_PENDING: usize = 256;
/// No request is read while the queued transactions are larger than this.
const QUEUE_BYTES: usize = 4 << 20;
/// The maximum size of a report, which leaves room within the 4 MiB that gRPC libraries accept.
const REPORT_BYTES: u32 = 3 << 20;
/// How long the call to the writer stays open without a transaction.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The transactions of one stream whose outcome has not been sent.
pub(super) struct Writes {
    start: v1::TransactStreamStart,
    state: Mutex<State>,
    /// Notifies the forwarder of a new transaction.
    queued: Notify,
    /// Notify the session and the reader of a new outcome.
    resolved: [Notify; 2],
}

#[derive(Default)]
struct State {
    /// The transactions without an outcome.
    queue: VecDeque<v1::LiveTransaction>,
    queue_bytes: usize,
    outcomes: VecDeque<v1::LiveOutcome>,
    /// The number of transactions that have ever had an outcome.
    resolved: u64,
}

impl Writes {
    pub(super) fn new(database: &Database) -> Writes {
        let start = v1::TransactStreamStart {
            database: database.name.clone(),
            incarnation: incarnation_to_wire(database.incarnation),
            omit_datoms: true,
            answer_bytes: REPORT_BYTES,
        };
        Writes { start, state: Mutex::default(), queued: Notify::new(), resolved: Default::default() }
    }

    /// Queues transactions.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if too many are pending.
    pub(super) fn accept(&self, transactions: Vec<v1::LiveTransaction>) -> Result<()> {
        let mut state = self.state();
        if state.queue.len() + state.outcomes.len() + transactions.len() > MAX_PENDING {
            let message =
                format!("more than {MAX_PENDING} transactions of the stream are without an outcome");
            return Err(invalid(message).with("limit", MAX_PENDING));
        }
        state.queue_bytes += transactions.iter().map(Message::encoded_len).sum::<usize>();
        state.queue.extend(transactions);
        self.queued.notify_one();
        Ok(())
    }

    /// Waits until more transactions may be read.
    pub(super) async fn room(&self) {
        while self.state().queue_bytes > QUEUE_BYTES {
            self.resolved[1].notified().await;
        }
    }

    /// Waits for an outcome that has not been sent, and returns the basis that an update needs in order to include it.
    pub(super) async fn next_basis(&self) -> u64 {
        loop {
            if let Some(outcome) = self.state().outcomes.front() {
                return t_of(outcome);
            }
            self.resolved[0].notified().await;
        }
    }

    /// Removes the outcomes that belong in an update at `basis`, once they are all known.
    pub(super) async fn take_through(&self, basis: u64) -> Vec<v1::LiveOutcome> {
        let sent = {
            let state = self.state();
            state.resolved + state.queue.len() as u64
        };
        loop {
            {
                let mut state = self.state();
                let count = state.outcomes.iter().take_while(|outcome| t_of(outcome) <= basis).count();
                if count < state.outcomes.len() || state.resolved >= sent {
                    return state.outcomes.drain(..count).collect();
                }
            }
            self.resolved[0].notified().await;
        }
    }

    /// Forwards the queued transactions.
    ///
    /// # Errors
    /// Any error that leaves the outcome of a transaction open.
    pub(super) async fn forward(&self, api: &Api, mut caller: watch::Receiver<Caller>) -> Result<Infallible> {
        loop {
            while self.state().queue.is_empty() {
                self.queued.notified().await;
            }
            if let Err(error) = Box::pin(self.pipeline(api, &mut caller)).await {
                let caller = caller.borrow().clone();
                Box::pin(self.reject_first(api, &caller, error)).await?;
            }
        }
    }

    /// Sends transactions on one call, until it is idle or its credential is replaced. An error refers to the first.
    async fn pipeline(&self, api: &Api, caller: &mut watch::Receiver<Caller>) -> Result<()> {
        let writer = caller.borrow_and_update().as_writer()?;
        let message = |request| v1::TransactStreamRequest { request: Some(request) };
        // The queue bounds this channel.
        let (sender, receiver) = mpsc::unbounded_channel();
        let (first, rest) =
            (message(Request::Start(self.start.clone())), UnboundedReceiverStream::new(receiver));
        let mut commits =
            api.transact_stream(&writer, first, rest.map(move |request| Ok(message(request)))).await?;
        let mut in_flight = 0;
        loop {
            if caller.has_changed().unwrap_or(false) {
                if in_flight == 0 {
                    return Ok(());
                }
            } else {
                for v1::LiveTransaction { tx_id, data, .. } in self.state().queue.range(in_flight..).cloned()
                {
                    let _ = sender.send(Request::Transaction(v1::StreamedTransaction {
                        tx_id,
                        data,
                        ..Default::default()
                    }));
                    in_flight += 1;
                }
            }
            let commit = tokio::select! {
                biased;
                commit = commits.next() => commit,
                () = self.queued.notified() => continue,
                () = tokio::time::sleep(IDLE_TIMEOUT), if in_flight == 0 => None,
            };
            if in_flight == 0 {
                return Ok(());
            }
            let report = commit.transpose()?.and_then(|commit| commit.committed?.report);
            self.resolve(Outcome::Committed(report.ok_or_else(|| unknown("the writer closed the call"))?));
            in_flight -= 1;
        }
    }

    /// Makes `error` the final outcome of the first transaction, unless another copy of it has been committed.
    async fn reject_first(&self, api: &Api, caller: &Caller, error: Error) -> Result<()> {
        if !is_rejection(&error) {
            return Err(retryable(error));
        }
        let resent = self.state().queue.front().filter(|first| first.resent).map(|first| first.tx_id.clone());
        let outcome = match resent {
            Some(tx_id) => self.abandon(api, caller, tx_id, error).await.map_err(retryable)?,
            None => Some(rejected(&error)),
        };
        outcome.into_iter().for_each(|outcome| self.resolve(outcome));
        Ok(())
    }

    /// Uses up the id of a transaction that was rejected with `error`, and returns its outcome. `None` if a delayed
    /// copy was committed first, in which case sending it again returns its report.
    async fn abandon(
        &self,
        api: &Api,
        caller: &Caller,
        tx_id: Bytes,
        error: Error,
    ) -> Result<Option<Outcome>> {
        let v1::TransactStreamStart { database, incarnation, .. } = self.start.clone();
        let status = v1::TxStatusRequest {
            database: database.clone(),
            incarnation: incarnation.clone(),
            tx_id: tx_id.clone(),
        };
        let empty =
            v1::TransactRequest { database, incarnation, tx_id, tx_data: "[]".into(), ..Default::default() };
        let is_reused = |error: &Error| error.code() == Code::TransactionIdReused;
        Ok(match async { api.transact(&caller.as_writer()?, empty).await }.await {
            Ok(_) if is_reused(&error) => Some(rejected(&abandoned())),
            Ok(_) => Some(rejected(&error)),
            Err(taken) if is_reused(&taken) => is_reused(&error).then(|| rejected(&error)),
            Err(invalid) if invalid.code() == Code::TransactionIdInvalid => Some(rejected(&invalid)),
            // The caller can no longer write, so a delayed copy cannot be committed either. An earlier one may have been.
            Err(denied) if matches!(denied.code(), Code::RoleMissing | Code::PolicyDenied) => {
                let v1::TxStatusResponse { t, incarnation } = api.tx_status(caller, status).await?;
                let report = |t| v1::TransactionReport {
                    incarnation,
                    t,
                    tx: EntityId::of_tx(T(t)).0,
                    ..Default::default()
                };
                Some(t.map_or_else(|| rejected(&error), |t| Outcome::Committed(report(t))))
            }
            Err(other) => return Err(other),
        })
    }

    fn resolve(&self, outcome: Outcome) {
        let mut state = self.state();
        let Some(transaction) = state.queue.pop_front() else { return };
        state.queue_bytes -= transaction.encoded_len();
        state.resolved += 1;
        state.outcomes.push_back(v1::LiveOutcome { tx_id: transaction.tx_id, outcome: Some(outcome) });
        self.resolved.iter().for_each(Notify::notify_one);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn rejected(error: &Error) -> Outcome {
    Outcome::Rejected(encode_error(error))
}

/// The t of a committed transaction, and 0 for a rejected one.
fn t_of(outcome: &v1::LiveOutcome) -> u64 {
    if let Some(Outcome::Committed(report)) = &outcome.outcome { report.t } else { 0 }
}

/// Whether the transaction was certainly not applied, and would fail again.
fn is_rejection(error: &Error) -> bool {
    !matches!(error.kind(), Kind::Unavailable | Kind::Interrupted | Kind::Fault)
        && !matches!(error.code(), Code::Unauthenticated | Code::Overloaded | Code::DiskFull)
}

/// A call to the writer that was cut short is no reason for the client to give up.
fn retryable(error: Error) -> Error {
    if error.kind() == Kind::Interrupted { unknown(error.message()) } else { error }
}

fn unknown(cause: &str) -> Error {
    Error::new(Code::UnknownOutcome, format!("the outcome of a transaction is unknown: {cause}"))
        .hint("open a new stream, and resend the transactions without an outcome")
}

fn abandoned() -> Error {
    Error::new(
        Code::TransactionIdReused,
        "the transaction was rejected on an earlier stream, and the reason was lost",
    )
    .hint("send it with a new id to try again")
}
