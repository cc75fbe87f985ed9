//! The transactions of a live stream: they are forwarded in order, and their outcomes wait for the right update.
//!
//! An update must include the outcome of every transaction whose effect it contains. The writer responds in order, so
//! an update waits only until the first response with a later t, or until nothing that could be in it is in flight.
//!
//! If the outcome of a transaction is unknown, the stream ends, and the client resends it on the next one.
//!
//! A resent or delayed copy of a rejected transaction must not commit. The server therefore commits an empty
//! transaction with its id before it forwards the next. If a copy wins, its report is the outcome.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use annals_edn::{Code, Error, Kind};
use annals_peer::Database;
use annals_peer::db::bootstrap::is_reserved;
use annals_peer::db::{Datom, EntityId, T};
use annals_server::Caller;
use annals_wire::db::incarnation_to_wire;
use annals_wire::v1::live_outcome::Outcome;
use annals_wire::v1::transact_stream_request::Request;
use annals_wire::{Message, encode_error, v1};
use bytes::Bytes;
use futures_util::StreamExt;
use tokio::sync::{Notify, mpsc, watch};
use tokio_stream::wrappers::UnboundedReceiverStream;

use super::history;
use super::requests::invalid;
use crate::Result;
use crate::api::Api;
use crate::api::read::request::BASIS_TIMEOUT;

/// The maximum number of transactions whose outcome has not been sent.
const MAX_PENDING: usize = 256;
/// The maximum length of `LiveTransaction.made_on`.
const MAX_POINTS: usize = 16_384;
/// No request is read while the queued transactions are larger than this.
const QUEUE_BYTES: usize = 4 << 20;
/// The maximum size of a report, which leaves room within the 4 MiB that gRPC libraries accept.
const REPORT_BYTES: u32 = 3 << 20;
/// How long the call to the writer stays open without a transaction.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The transactions of one stream whose outcome has not been sent.
pub(super) struct Writes {
    database: Arc<Database>,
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
    /// Each with the least basis of an update that may include it.
    outcomes: VecDeque<(u64, v1::LiveOutcome)>,
    /// The number of transactions that have ever had an outcome.
    resolved: u64,
    /// The latest point that was found in the history. Most transactions have the same as their predecessor.
    checked: Option<v1::HistoryPoint>,
}

impl Writes {
    pub(super) fn new(database: Arc<Database>) -> Writes {
        let start = v1::TransactStreamStart {
            database: database.name.clone(),
            incarnation: incarnation_to_wire(database.incarnation),
            omit_datoms: true,
            answer_bytes: REPORT_BYTES,
            ..Default::default()
        };
        Writes {
            database,
            start,
            state: Mutex::default(),
            queued: Notify::new(),
            resolved: Default::default(),
        }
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
        if transactions.iter().any(|transaction| transaction.made_on.len() > MAX_POINTS) {
            return Err(
                invalid(format!("made_on has more than {MAX_POINTS} points")).with("limit", MAX_POINTS)
            );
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
            if let Some((t, _)) = self.state().outcomes.front() {
                return *t;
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
                let count = state.outcomes.iter().take_while(|(t, _)| *t <= basis).count();
                if count < state.outcomes.len() || state.resolved >= sent {
                    return state.outcomes.drain(..count).map(|(_, outcome)| outcome).collect();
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

    /// Sends transactions on one call, until it is idle, its credential is replaced or a transaction is from another
    /// history. An error refers to the first.
    async fn pipeline(&self, api: &Api, caller: &mut watch::Receiver<Caller>) -> Result<()> {
        let writer = caller.borrow_and_update().as_writer()?;
        let message = |request| v1::TransactStreamRequest { request: Some(request) };
        // The queue bounds this channel.
        let (sender, receiver) = mpsc::unbounded_channel();
        // Transactions are checked against the history of this server, so the writer must have the same.
        let v1::FeedPosition { t: seen_t, lineage: seen_lineage, .. } = self.database.position();
        let start = v1::TransactStreamStart { seen_t, seen_lineage, ..self.start.clone() };
        let (first, rest) = (message(Request::Start(start)), UnboundedReceiverStream::new(receiver));
        let mut commits =
            api.transact_stream(&writer, first, rest.map(move |request| Ok(message(request)))).await?;
        let (mut in_flight, mut is_blocked) = (0, false);
        loop {
            is_blocked |= caller.has_changed().unwrap_or(false);
            while let Some(next) = (!is_blocked).then(|| self.state().queue.get(in_flight).cloned()).flatten()
            {
                let v1::LiveTransaction { tx_id, data, made_on, .. } = next;
                match self.check(api, &made_on).await {
                    Err(error) if in_flight == 0 => return Err(error),
                    // The next call reports it.
                    Err(_) => is_blocked = true,
                    Ok(()) => {
                        // The writer then uses up the id of a rejected one in a way that `TxStatus` recognizes.
                        let transaction =
                            v1::StreamedTransaction { tx_id, data, resent: true, ..Default::default() };
                        let _ = sender.send(Request::Transaction(transaction));
                        in_flight += 1;
                    }
                }
            }
            if is_blocked && in_flight == 0 {
                return Ok(());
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
            let report = report.ok_or_else(|| unknown("the writer closed the call"))?;
            self.resolve(report.t, Outcome::Committed(report));
            in_flight -= 1;
        }
    }

    async fn check(&self, api: &Api, made_on: &[v1::HistoryPoint]) -> Result<()> {
        for point in made_on {
            if self.state().checked.as_ref() != Some(point) {
                Box::pin(history::check(api, &self.database, point)).await?;
                self.state().checked = Some(point.clone());
            }
        }
        Ok(())
    }

    /// Makes `error` the final outcome of the first transaction, unless another copy of it has been committed.
    ///
    /// An empty transaction uses up the id before any successor is forwarded, so that no copy can be committed later and
    /// out of order. If the writer has already done that, it returns the t of its own.
    async fn reject_first(&self, api: &Api, caller: &Caller, error: Error) -> Result<()> {
        if !is_rejection(&error) {
            return Err(retryable(error));
        }
        let first = self.state().queue.front().map(|first| (first.tx_id.clone(), first.resent));
        let Some((tx_id, is_resent)) = first else { return Ok(()) };
        let v1::TransactStreamStart { database, incarnation, .. } = self.start.clone();
        let empty = v1::TransactRequest {
            database,
            incarnation,
            tx_id: tx_id.clone(),
            tx_data: "[]".into(),
            ..Default::default()
        };
        let is_reused = |error: &Error| error.code() == Code::TransactionIdReused;
        match async { api.transact(&caller.as_writer()?, empty).await }.await {
            // The update with the outcome also has the data that caused the rejection.
            Ok(response) => {
                let t = response.report.map_or(0, |report| report.t);
                self.resolve(t, rejected(&if is_reused(&error) { abandoned() } else { error }));
            }
            // A delayed copy was committed first, and sending it again returns its report.
            Err(taken) if is_reused(&taken) && !is_reused(&error) => self.skip_history_of_first(),
            Err(other) if !is_rejection(&other) => return Err(retryable(other)),
            // The writer accepts no more copies, for example because the caller has lost the right to write.
            Err(other) if is_resent && !is_reused(&other) && other.code() != Code::TransactionIdInvalid => {
                match self.earlier_commit(api, caller, tx_id).await.map_err(retryable)? {
                    Some(report) => self.resolve(report.t, Outcome::Committed(report)),
                    None => self.resolve(0, rejected(&error)),
                }
            }
            Err(_) => self.resolve(0, rejected(&error)),
        }
        Ok(())
    }

    /// The commit of `tx_id`, unless there is none or it is the empty transaction that followed a rejection.
    async fn earlier_commit(
        &self,
        api: &Api,
        caller: &Caller,
        tx_id: Bytes,
    ) -> Result<Option<v1::TransactionReport>> {
        let v1::TransactStreamStart { database, incarnation, .. } = self.start.clone();
        let status = api.tx_status(caller, v1::TxStatusRequest { database, incarnation, tx_id }).await?;
        if status.in_flight {
            return Err(unknown("the writer has not finished an earlier attempt"));
        }
        let v1::TxStatusResponse { t: Some(t), incarnation, .. } = status else { return Ok(None) };
        let (db, tx) = (self.database.reached(t, BASIS_TIMEOUT).await?, EntityId::of_tx(T(t)));
        let is_metadata = |datom: &Datom| {
            datom.e == tx && db.schema().attribute(datom.a).is_some_and(|it| is_reserved(&it.ident))
        };
        let has_effect = !db.log(T(t), T(t + 1), 1)?.iter().flat_map(|body| &body.datoms).all(is_metadata);
        Ok(has_effect.then(|| v1::TransactionReport { incarnation, t, tx: tx.0, ..Default::default() }))
    }

    fn skip_history_of_first(&self) {
        let state = &mut *self.state();
        if let Some(first) = state.queue.front_mut() {
            state.queue_bytes -= first.encoded_len();
            first.made_on.clear();
            state.queue_bytes += first.encoded_len();
        }
    }

    fn resolve(&self, t: u64, outcome: Outcome) {
        let mut state = self.state();
        let Some(transaction) = state.queue.pop_front() else { return };
        state.queue_bytes -= transaction.encoded_len();
        state.resolved += 1;
        state.outcomes.push_back((
            t,
            v1::LiveOutcome { tx_id: transaction.tx_id, outcome: Some(outcome), ..Default::default() },
        ));
        self.resolved.iter().for_each(Notify::notify_one);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn rejected(error: &Error) -> Outcome {
    Outcome::Rejected(encode_error(error))
}

/// Whether the transaction was certainly not applied, and would fail again.
fn is_rejection(error: &Error) -> bool {
    if error.detail(crate::scheduler::CANCELLED_BY).is_some() {
        return true;
    }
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
