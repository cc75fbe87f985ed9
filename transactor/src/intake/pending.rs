//! The requests in flight by transaction id: their callers, their stage, and whether they are cancelled.
//!
//! An id is registered from the acceptance of its request until its outcome is delivered, so a resend always finds
//! either the request in flight or the committed transaction.
//!
//! A cancellation only marks a request. The evaluator rejects it like any other, after checking that its id is not
//! committed, so its callers are never told of a cancellation that did not take effect.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use annals_db::Incarnation;
use annals_db::attempt_has_missed;
use annals_edn::{Code, Error};
use annals_transactions::errors::{reused, unknown_outcome};
use annals_transactions::{is_resending, possible_ids};
use annals_transport::RequestId;
use annals_wire::error::CANCELLED_BY;
use annals_wire::{is_final, is_undecided};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Answer;
use super::account::{Account, CANCELLED_FOR};
use crate::engine::{Author, Request};

/// The requests in flight for one database.
pub(super) struct Pending {
    ids: Mutex<HashMap<u128, Waiters>>,
    account: Arc<Account>,
}

/// A transaction that is queued or being evaluated.
pub(crate) struct Cancellable {
    pub(crate) incarnation: Incarnation,
    pub(crate) database: Arc<str>,
    pub(crate) request: Request,
    pub(crate) request_id: Option<RequestId>,
    /// The principal's id, or `None` for the embedding program.
    pub(crate) principal: Option<Arc<str>>,
    pub(crate) elapsed: Duration,
    pub(crate) is_running: bool,
    pub(crate) is_cancelled: bool,
}

struct Waiters {
    request: Request,
    request_id: Option<RequestId>,
    principal: Option<Arc<str>>,
    arrived: Instant,
    stage: Stage,
    cancelled_by: Option<Arc<str>>,
    /// Set when the request is cancelled or answered. Its scan of the log can outlast several evaluations.
    stop_scan: Arc<AtomicBool>,
    callers: Vec<oneshot::Sender<Answer>>,
    /// The callers that have resent the request while it was in flight. It may be rejected without a fence.
    resenders: Vec<oneshot::Sender<Answer>>,
}

enum Stage {
    Queued,
    /// Being evaluated until this flag is set.
    Running(Arc<AtomicBool>),
    /// Accepted or rejected, so it is too late to cancel it.
    Decided,
}

impl Pending {
    pub(super) fn new(account: Arc<Account>) -> Self {
        Self { ids: Mutex::default(), account }
    }

    /// Registers a caller. Returns true for a new request, and false if it joins one in flight.
    ///
    /// # Errors
    /// `TX_ID_REUSED` if the id is in flight with different data.
    pub(super) fn join(
        &self,
        request: &Request,
        author: Option<&Author>,
        arrived: Instant,
        caller: oneshot::Sender<Answer>,
    ) -> Result<bool, Error> {
        match self.lock().entry(request.tx_id) {
            Entry::Vacant(entry) => {
                entry.insert(Waiters {
                    request: request.clone(),
                    request_id: RequestId::current(),
                    principal: author.map(|author| Arc::clone(&author.actor().principal)),
                    arrived,
                    stage: Stage::Queued,
                    cancelled_by: self.account.canceller((request.tx_id, request.request_hash)),
                    stop_scan: Arc::default(),
                    callers: vec![caller],
                    resenders: Vec::new(),
                });
                Ok(true)
            }
            Entry::Occupied(entry) if entry.get().request.request_hash != request.request_hash => {
                Err(reused())
            }
            Entry::Occupied(mut entry) => {
                let Waiters { callers, resenders, .. } = entry.get_mut();
                if author.is_some_and(is_resending) { resenders } else { callers }.push(caller);
                Ok(false)
            }
        }
    }

    /// Runs `evaluate` with the flag that a cancellation sets. If it misses a segment, the request is queued again.
    ///
    /// # Errors
    /// `CANCELLED` if the request is cancelled before this returns; the error of `evaluate`.
    pub(super) fn evaluate<T>(
        &self,
        tx_id: u128,
        evaluate: impl FnOnce(&Arc<AtomicBool>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let stop = Arc::new(AtomicBool::new(false));
        let result = self.advance(tx_id, Stage::Running(Arc::clone(&stop))).and_then(|()| evaluate(&stop));
        self.advance(tx_id, if attempt_has_missed() { Stage::Queued } else { Stage::Decided }).and(result)
    }

    /// Makes a request cancellable again after an evaluation that has decided nothing. Returns the flag that stops its scan.
    pub(super) fn reopen(&self, tx_id: u128) -> Arc<AtomicBool> {
        let stop = self.lock().get(&tx_id).map(|waiters| Arc::clone(&waiters.stop_scan)).unwrap_or_default();
        if self.advance(tx_id, Stage::Running(Arc::clone(&stop))).is_err() {
            stop.store(true, Ordering::Relaxed);
        }
        stop
    }

    /// Cancels a request unless it is decided, and returns a receiver for its outcome.
    pub(super) fn cancel(&self, tx_id: u128, by: &str) -> Option<oneshot::Receiver<Answer>> {
        let mut ids = self.lock();
        let waiters = ids.get_mut(&tx_id)?;
        match &waiters.stage {
            Stage::Queued => {}
            Stage::Running(stop) => stop.store(true, Ordering::Relaxed),
            Stage::Decided => return None,
        }
        waiters.stop_scan.store(true, Ordering::Relaxed);
        waiters.cancelled_by.get_or_insert_with(|| by.into());
        let (caller, outcome) = oneshot::channel();
        waiters.callers.push(caller);
        Some(outcome)
    }

    /// The requests that are being evaluated, or have been queued for at least `min_wait`.
    pub(super) fn list(
        &self,
        incarnation: Incarnation,
        database: &str,
        min_wait: Duration,
    ) -> Vec<Cancellable> {
        let (now, database) = (Instant::now(), Arc::<str>::from(database));
        let describe = |waiters: &Waiters| {
            let elapsed = now.saturating_duration_since(waiters.arrived);
            let is_running = matches!(waiters.stage, Stage::Running(_));
            let is_listed = is_running || (matches!(waiters.stage, Stage::Queued) && elapsed >= min_wait);
            is_listed.then(|| Cancellable {
                incarnation,
                database: Arc::clone(&database),
                request: waiters.request.clone(),
                request_id: waiters.request_id,
                principal: waiters.principal.clone(),
                elapsed,
                is_running,
                is_cancelled: waiters.cancelled_by.is_some(),
            })
        };
        self.lock().values().filter_map(describe).collect()
    }

    /// Sends the outcome to all callers of `tx_id` that are still waiting.
    pub(super) fn answer(&self, tx_id: u128, answer: Answer) {
        let mut ids = self.lock();
        let Some(waiting) = ids.remove(&tx_id) else { return };
        waiting.stop_scan.store(true, Ordering::Relaxed);
        if let Some(by) = waiting.cancelled_by {
            // Under the lock, so that a resend finds either the request or its cancellation.
            self.account.cancelled((tx_id, waiting.request.request_hash), by);
        }
        drop(ids);
        for resender in waiting.resenders {
            // Their next attempt is evaluated on its own, and gets a final rejection.
            let retry =
                |error| if is_final(&error) || is_undecided(&error) { error } else { unknown_outcome() };
            drop(resender.send(answer.clone().map_err(retry)));
        }
        let mut callers = waiting.callers.into_iter();
        let Some(first) = callers.next() else { return };
        for caller in callers {
            drop(caller.send(answer.clone()));
        }
        drop(first.send(answer));
    }

    /// Whether a request of `author` with the id `sent` is in flight, with or without a policy.
    pub(super) fn has(&self, author: &Author, sent: u128) -> bool {
        let (ids, principal) = (self.lock(), Some(&author.actor().principal));
        let mut found = possible_ids(author, sent).into_iter().filter_map(|id| ids.get(&id));
        found.any(|waiters| waiters.principal.as_ref() == principal)
    }

    /// Whether any request is in flight.
    pub(super) fn is_awaited(&self) -> bool {
        !self.lock().is_empty()
    }

    fn advance(&self, tx_id: u128, stage: Stage) -> Result<(), Error> {
        let mut ids = self.lock();
        let Some(waiters) = ids.get_mut(&tx_id) else { return Ok(()) };
        waiters.stage = stage;
        waiters.cancelled_by.as_deref().map_or(Ok(()), |by| Err(cancelled(by)))
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<u128, Waiters>> {
        self.ids.lock().expect("the pending calls lock is not poisoned")
    }
}

fn cancelled(by: &str) -> Error {
    let seconds = CANCELLED_FOR.as_secs();
    Error::new(Code::Cancelled, format!("the transaction was cancelled by {by}, and is not committed"))
        .with(CANCELLED_BY, by)
        .hint(format!("ask {by} before you send it again; its id is rejected until it has not been sent for {seconds} seconds"))
}
