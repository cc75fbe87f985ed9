//! The writer of one database: its queue, its speculative value and its requests in flight.
//!
//! Callers and the completion task briefly lock the inbox. All other state belongs to the thread that has claimed the
//! actor.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use annals_db::LogScans;
use annals_edn::Error;
use annals_transactions::Lookahead;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Answer;
use super::RequestChain;
use super::account::Account;
use super::bulk::InFlight;
use super::gate::Epoch;
use super::pending::Pending;
use super::stages::Stages;
use crate::engine::{Author, Engine, Request};
use crate::machine::Lineage;
use crate::replica::committed::DatabaseSlot;

/// A queued request.
pub(super) struct Work {
    /// The arrival order, which restores the position of a requeued request.
    pub(super) order: u64,
    /// Its id is the one that the transaction is stored under.
    pub(super) request: Request,
    /// `None` for a request of the embedding program.
    pub(super) author: Option<Author>,
    /// The id that the client sent.
    pub(super) sent_id: u128,
    /// Whether its bytes count as queued: on arrival, and while its rejection is deferred. A requeued request was
    /// already admitted.
    pub(super) counted: bool,
    /// The stream that it belongs to.
    pub(super) chain: Option<RequestChain>,
    pub(super) arrived: Instant,
    pub(super) stages: Stages,
    /// The rejection for which a fence was proposed. The request finds that fence if it is evaluated again.
    pub(super) fenced_by: Option<Error>,
    /// What its reverts have read of the log outside the evaluator.
    pub(super) scans: RefCell<LogScans>,
    /// The segments that were fetched for it before its evaluation.
    pub(super) lookahead: Lookahead,
}

/// The outcome of a section, as reported to the actor.
pub(super) enum Settled {
    /// Committed, and all its callers have been notified.
    Committed,
    /// Not applied. Its requests are evaluated again on the committed value once all sections are settled.
    Void(Vec<Work>),
    /// Its callers received an error: the outcome is unknown, or the database was deleted.
    Answered,
}

#[derive(Default)]
pub(super) struct Inbox {
    arrivals: VecDeque<Work>,
    pub(super) settled: VecDeque<Settled>,
    /// The scans that have ended, with the `order` of their request.
    scanned: Option<(u64, LogScans)>,
    next_order: u64,
}

/// The value that the next request is evaluated on.
pub(super) struct Speculation<V> {
    pub(super) epoch: Epoch,
    /// The slot's line when speculation began. An outdated one is abandoned once nothing is in flight.
    pub(super) line: u64,
    /// The committed t at which it began.
    pub(super) start_t: u64,
    pub(super) value: V,
    pub(super) t: u64,
    pub(super) lineage: Lineage,
}

/// A rejection that is held back until the value that caused it is committed.
pub(super) struct DeferredRefusal {
    pub(super) epoch: Epoch,
    pub(super) basis: u64,
    /// Identifies the leadership confirmation that it waits for.
    pub(super) ticket: u64,
    pub(super) work: Work,
    pub(super) error: Error,
}

/// The state that only the evaluator accesses.
pub(super) struct EvaluatorState<E: Engine> {
    pub(super) queue: VecDeque<Work>,
    pub(super) speculation: Option<Speculation<E::Value>>,
    pub(super) deferred: VecDeque<DeferredRefusal>,
    /// The streams that have a deferred rejection. Their later requests are deferred with it.
    pub(super) cut: Vec<RequestChain>,
    /// The requests that wait for a scan of the log, and the later ones of their streams.
    pub(super) parked: Vec<Work>,
    /// Whether a thread scans the log for one of them.
    pub(super) is_scanning: bool,
    /// Sections handed to the submitter and not settled yet.
    pub(super) unsettled: InFlight,
    /// A section was not applied, so evaluation pauses until all sections are settled.
    pub(super) poisoned: bool,
}

/// One database's writer.
pub(crate) struct Actor<E: Engine> {
    pub(super) slot: Arc<DatabaseSlot<E>>,
    pub(super) pending: Pending,
    pub(super) account: Arc<Account>,
    /// The size of its requests that count as queued.
    pub(super) queued_bytes: AtomicUsize,
    inbox: Mutex<Inbox>,
    state: Mutex<EvaluatorState<E>>,
    /// In the ready queue or having a turn.
    scheduled: AtomicBool,
    /// Something happened since its last turn began: a request, a settled section, another phase.
    woken: AtomicBool,
}

impl<E: Engine> Actor<E> {
    pub(super) fn new(slot: Arc<DatabaseSlot<E>>, account: Arc<Account>) -> Self {
        let state = EvaluatorState {
            queue: VecDeque::new(),
            speculation: None,
            deferred: VecDeque::new(),
            cut: Vec::new(),
            parked: Vec::new(),
            is_scanning: false,
            unsettled: InFlight::default(),
            poisoned: false,
        };
        Self {
            slot,
            pending: Pending::new(Arc::clone(&account)),
            account,
            queued_bytes: AtomicUsize::new(0),
            inbox: Mutex::default(),
            state: Mutex::new(state),
            scheduled: AtomicBool::new(false),
            woken: AtomicBool::new(false),
        }
    }

    /// Accepts a request. Returns true unless it duplicates one in flight.
    ///
    /// # Errors
    /// `TX_ID_REUSED`.
    pub(super) fn enter(
        &self,
        mut request: Request,
        author: Option<Author>,
        chain: Option<RequestChain>,
        caller: oneshot::Sender<Answer>,
    ) -> Result<bool, Error> {
        let sent_id = request.tx_id;
        request.tx_id = author.as_ref().map_or(sent_id, |author| author.stored_id(sent_id));
        let arrived = Instant::now();
        if !self.pending.join(&request, author.as_ref(), arrived, caller)? {
            return Ok(false);
        }
        let stages = Stages::queued();
        let mut inbox = self.inbox();
        let order = inbox.next_order;
        inbox.next_order += 1;
        inbox.arrivals.push_back(Work {
            order,
            request,
            author,
            sent_id,
            counted: true,
            chain,
            arrived,
            stages,
            fenced_by: None,
            scans: RefCell::default(),
            lookahead: Lookahead::default(),
        });
        Ok(true)
    }

    /// Notifies all callers that wait for `work`. An error ends its stream first.
    pub(super) fn answer(&self, work: &Work, answer: Answer) {
        if let (Err(_), Some(chain)) = (&answer, &work.chain) {
            chain.end();
        }
        self.pending.answer(work.request.tx_id, answer.map_err(|error| self.slot.explain(error)));
    }

    pub(super) fn settle(&self, settled: Settled) {
        self.inbox().settled.push_back(settled);
    }

    /// Returns the scans of the request with this `order`.
    pub(super) fn end_scan(&self, order: u64, scans: LogScans) {
        self.inbox().scanned = Some((order, scans));
    }

    /// Moves the contents of the inbox to the evaluator's state.
    pub(super) fn collect(&self, state: &mut EvaluatorState<E>) {
        let mut inbox = self.inbox();
        state.queue.append(&mut inbox.arrivals);
        let settled = std::mem::take(&mut inbox.settled);
        let scanned = inbox.scanned.take();
        drop(inbox);
        settled.into_iter().for_each(|settled| state.settle(settled));
        if let Some((order, scans)) = scanned {
            state.is_scanning = false;
            state.unpark();
            if let Some(work) = state.queue.iter_mut().find(|work| work.order == order) {
                work.scans = RefCell::new(scans);
            }
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, EvaluatorState<E>> {
        self.state.lock().expect("the evaluator state lock is not poisoned")
    }

    /// True if the caller must put it into the ready queue, or use its state and release it.
    pub(super) fn claim(&self) -> bool {
        // Both flags are sequentially consistent: either this call sees that the turn has ended, or `release` sees this
        // call.
        self.woken.store(true, Ordering::SeqCst);
        !self.scheduled.swap(true, Ordering::SeqCst)
    }

    /// Begins a turn, which sees all that happened before.
    pub(super) fn begin(&self) {
        self.woken.swap(false, Ordering::SeqCst);
    }

    /// Ends a turn; true if something happened meanwhile.
    pub(super) fn release(&self) -> bool {
        self.scheduled.store(false, Ordering::SeqCst);
        self.woken.load(Ordering::SeqCst)
    }

    fn inbox(&self) -> MutexGuard<'_, Inbox> {
        self.inbox.lock().expect("the inbox lock is not poisoned")
    }
}

impl<E: Engine> EvaluatorState<E> {
    fn settle(&mut self, settled: Settled) {
        self.unsettled.settle();
        match settled {
            Settled::Committed => {}
            Settled::Void(work) => {
                self.put_back(work);
                self.poisoned = true;
            }
            Settled::Answered => self.poisoned = true,
        }
    }

    /// Whether it has no request to evaluate, to reject or to wait for.
    pub(super) fn is_idle(&self) -> bool {
        !self.has_requests() && self.unsettled.is_empty()
    }

    /// Whether it has a request that is not in a section.
    pub(super) fn has_requests(&self) -> bool {
        !(self.queue.is_empty() && self.deferred.is_empty() && self.parked.is_empty())
    }

    /// Whether a request can be evaluated now. Otherwise an arrival or a settled section leads to the next turn.
    pub(super) fn has_ready(&self) -> bool {
        self.queue
            .front()
            .is_some_and(|work| work.chain.is_none() || !self.unsettled.blocks_streams(Instant::now()))
    }

    /// Requeues requests at their original positions.
    pub(super) fn put_back(&mut self, work: Vec<Work>) {
        let mut line: Vec<Work> = work.into_iter().chain(std::mem::take(&mut self.queue)).collect();
        line.sort_by_key(|work| work.order);
        self.queue = line.into();
    }

    /// Whether an earlier request of its stream was rejected, even if that is still deferred.
    pub(super) fn is_cut(&self, work: &Work) -> bool {
        let cut = |chain: &RequestChain| chain.is_ended() || self.cut.iter().any(|cut| cut.is(chain));
        work.chain.as_ref().is_some_and(cut)
    }

    /// Whether an earlier request of its stream waits for a scan of the log.
    pub(super) fn follows_parked(&self, work: &Work) -> bool {
        let Some(chain) = &work.chain else { return false };
        self.parked.iter().any(|it| it.order < work.order && it.chain.as_ref().is_some_and(|it| it.is(chain)))
    }

    fn unpark(&mut self) {
        if !self.parked.is_empty() {
            let parked = std::mem::take(&mut self.parked);
            self.put_back(parked);
        }
    }

    /// Discards all speculative state. Parked requests, and those with deferred rejections, are evaluated again.
    pub(super) fn forget(&mut self) {
        self.unpark();
        self.speculation = None;
        self.cut.clear();
        let deferred = std::mem::take(&mut self.deferred);
        self.put_back(deferred.into_iter().map(|deferred| deferred.work).collect());
    }
}
