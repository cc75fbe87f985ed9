//! Evaluates queued transactions as one group, which becomes one log entry.
//!
//! The outcomes are provisional. They are delivered only once the log has confirmed that the group was evaluated on the
//! newest state, and are otherwise discarded.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use annals_db::LogScans;
use annals_db::{Db, Incarnation, Limits, Lineage, TxBody};
use annals_edn::{Code, Error, Kind};
use annals_query::Datalog;
use annals_query::policy::Policies;
use annals_store::standalone::Head;
use annals_transactions::errors::not_applied;
use annals_transactions::{
    Author, Evaluated, Evaluation, Evaluator, Receipt, Request, RequestChain, catching_panics, report,
};
use annals_transactions::{Lookahead, Queued, fence_for, fetch_ahead};
use annals_wire::as_final;
use annals_wire::db::not_found;
use annals_wire::sizes::fitted;
use annals_wire::v1;
use tokio::sync::oneshot;

use crate::Result;

/// A group is closed at this many transactions, this size, or this evaluation time. A group that takes long to evaluate
/// would keep losing to other writers.
const GROUP_TRANSACTIONS: usize = 1024;
const GROUP_BYTES: usize = 4 << 20;
const GROUP_TIME: Duration = Duration::from_millis(100);

/// The caches of stored functions and policies, which all databases share.
#[derive(Default)]
pub(super) struct Engine {
    functions: Datalog,
    policies: Policies,
}

/// A transaction whose caller waits for its outcome.
pub(super) struct Pending {
    /// With the id that it is stored under.
    request: Request,
    sent_id: u128,
    author: Author,
    terms: Terms,
    /// What its reverts have read of the log outside the worker.
    pub(super) scans: RefCell<LogScans>,
    /// The segments that were fetched for it before its evaluation.
    lookahead: RefCell<Lookahead>,
    reply: oneshot::Sender<Result<v1::TransactResponse>>,
}

/// What a caller specifies besides the transaction.
pub(super) struct Terms {
    /// The database must have this incarnation.
    pub(super) incarnation: Option<Incarnation>,
    pub(super) with_datoms: bool,
    pub(super) response_bytes: usize,
    /// The stream that it belongs to.
    pub(super) chain: Option<RequestChain>,
}

/// The evaluation of the first transactions of a queue.
pub(super) struct Group {
    /// The accepted transactions.
    pub(super) bodies: Vec<Arc<TxBody>>,
    /// One for each evaluated transaction of the queue.
    outcomes: Vec<Result<Receipt>>,
    db: Db,
    lineage: Lineage,
    bytes: usize,
}

impl Engine {
    /// If the first transaction of `queue` waits for segments, fetches what the queue will read in `db`, and returns true.
    /// Blocks for at most one round trip.
    pub(super) fn look_ahead(&self, db: &Db, queue: &mut VecDeque<Pending>) -> bool {
        if !queue.front().is_some_and(|first| first.lookahead.borrow().is_waiting(false)) {
            return false;
        }
        let queue = queue.iter_mut().map(|Pending { lookahead, request, author, sent_id, .. }| Queued {
            lookahead: lookahead.get_mut(),
            request,
            author: Some(author),
            sent_id: *sent_id,
        });
        fetch_ahead(
            queue,
            now_ms(),
            |author, sent_id| author.map_or(Ok(None), |author| author.find_in(db, sent_id)),
            |evaluation| self.evaluator().rehearse(db, evaluation),
        );
        true
    }

    fn evaluator(&self) -> Evaluator<'_> {
        Evaluator { limits: Limits::default(), functions: &self.functions, policies: &self.policies }
    }
}

impl Pending {
    pub(super) fn new(
        mut request: Request,
        author: Author,
        terms: Terms,
    ) -> Result<(Pending, oneshot::Receiver<Result<v1::TransactResponse>>)> {
        request.check_size()?;
        let ((reply, outcome), sent_id) = (oneshot::channel(), request.tx_id);
        request.tx_id = author.stored_id(sent_id);
        let (scans, lookahead) = Default::default();
        Ok((Pending { request, sent_id, author, terms, scans, lookahead, reply }, outcome))
    }

    /// Whether both belong to one stream.
    pub(super) fn shares_stream(&self, other: &Pending) -> bool {
        self.terms.chain.as_ref().zip(other.terms.chain.as_ref()).is_some_and(|(one, other)| one.is(other))
    }

    /// Whether its caller still waits. If not, no later transaction of its stream is applied.
    pub(super) fn is_awaited(&self) -> bool {
        let is_awaited = !self.reply.is_closed();
        if !is_awaited {
            self.end_chain();
        }
        is_awaited
    }

    pub(super) fn fail(self, error: Error) {
        self.respond(Err(error));
    }

    fn respond(self, outcome: Result<v1::TransactResponse>) {
        if outcome.is_err() {
            self.end_chain();
        }
        // The caller may have given up.
        let _ = self.reply.send(outcome);
    }

    fn end_chain(&self) {
        if let Some(chain) = &self.terms.chain {
            chain.end();
        }
    }
}

impl Group {
    /// Evaluates transactions from the front of `queue` on a fork of `tip`, up to one that needs a scan of the log, or
    /// misses a segment.
    pub(super) fn evaluate(engine: &Engine, name: &str, tip: &Head, queue: &VecDeque<Pending>) -> Group {
        let (db, lineage, started) = (tip.db.fork(), tip.lineage, Instant::now());
        let mut group = Group { bodies: Vec::new(), outcomes: Vec::new(), db, lineage, bytes: 0 };
        // The streams that have a rejection in this group.
        let mut cut: Vec<&RequestChain> = Vec::new();
        for pending in queue.iter().take(GROUP_TRANSACTIONS) {
            let Terms { incarnation, chain, .. } = &pending.terms;
            let is_cut = |chain: &RequestChain| chain.is_ended() || cut.iter().any(|other| other.is(chain));
            let outcome = if chain.as_ref().is_some_and(is_cut) {
                Err(not_applied())
            } else if incarnation.is_some_and(|wanted| wanted != tip.db.incarnation()) {
                Err(not_found(name))
            } else {
                let has_unsent = !group.is_empty();
                let add = || catching_panics(|| group.add(engine, pending));
                let mut lookahead = pending.lookahead.borrow_mut();
                if lookahead.is_waiting(has_unsent) {
                    break;
                }
                pending.scans.borrow_mut().begin();
                let attempted = lookahead.attempt(&pending.request, has_unsent, add);
                let mut scans = pending.scans.borrow_mut();
                let Some(outcome) = attempted else {
                    scans.postpone();
                    break;
                };
                match outcome {
                    Err(_) if scans.is_needed() => {
                        // Only the head of the queue is parked. If the group loses, another would overtake its stream.
                        if has_unsent {
                            scans.postpone();
                        }
                        break;
                    }
                    outcome => outcome.inspect_err(|_| cut.extend(chain)),
                }
            };
            group.outcomes.push(outcome);
            if group.bytes >= GROUP_BYTES || started.elapsed() >= GROUP_TIME {
                break;
            }
        }
        group
    }

    /// Whether the first transaction of the queue could not be evaluated yet.
    pub(super) fn is_empty(&self) -> bool {
        self.outcomes.is_empty()
    }

    fn add(&mut self, engine: &Engine, pending: &Pending) -> Result<Receipt> {
        let Pending { request, author, .. } = pending;
        if let Some(known) = author.find_in(&self.db, pending.sent_id)? {
            return known.replay(self.db.incarnation(), request);
        }
        self.accept(engine, request, pending).map_err(|error| {
            match fence_for(request, author, &error).map(|fence| self.accept(engine, &fence, pending)) {
                Some(Ok(_)) => as_final(error),
                _ => error,
            }
        })
    }

    fn accept(&mut self, engine: &Engine, request: &Request, pending: &Pending) -> Result<Receipt> {
        let incarnation = self.db.incarnation();
        let evaluation = Evaluation {
            author: Some(&pending.author),
            log_scans: Some(&pending.scans),
            ..Evaluation::new(request, now_ms())
        };
        let Evaluated { after, body, encoded } = engine.evaluator().evaluate(&self.db, &evaluation)?;
        (self.db, self.lineage) = (after, self.lineage.next(&encoded));
        self.bytes += encoded.len();
        let receipt =
            Receipt { incarnation, t: body.t.0, body: encoded, lineage: Some(self.lineage), replayed: false };
        self.bodies.push(body);
        Ok(receipt)
    }

    /// How far the instant of the last accepted transaction is ahead of this host's clock. Instants never decrease, so
    /// one commit with a clock that is ahead determines those that follow.
    pub(super) fn lead(&self) -> Duration {
        let ahead_ms = self.bodies.last().map_or(0, |body| body.instant.saturating_sub(now_ms()));
        Duration::from_millis(u64::try_from(ahead_ms).unwrap_or(0))
    }

    /// Whether the log already has one of the transactions, or could not be searched for one.
    pub(super) fn may_have_replays(&self) -> bool {
        self.outcomes.iter().any(|outcome| match outcome {
            Ok(receipt) => receipt.replayed,
            Err(error) if error.code() == Code::NotApplied => false,
            Err(error) => matches!(error.kind(), Kind::Unavailable | Kind::Fault),
        })
    }

    /// Removes the transactions of a committed group from `queue`, and responds to their callers.
    pub(super) fn acknowledge(self, engine: &Engine, queue: &mut VecDeque<Pending>) {
        for (pending, outcome) in queue.drain(..self.outcomes.len()).zip(self.outcomes) {
            let Terms { with_datoms, response_bytes, .. } = pending.terms;
            let response = outcome.and_then(|receipt| {
                let report = report(&engine.policies, &self.db, &receipt, &pending.author, with_datoms)?;
                let report = Some(fitted(report, response_bytes));
                Ok(v1::TransactResponse { report, replayed: receipt.replayed })
            });
            pending.respond(response);
        }
    }

    /// Removes the transactions of the group from `queue`, and fails them.
    pub(super) fn fail(self, error: &Error, queue: &mut VecDeque<Pending>) {
        queue.drain(..self.outcomes.len()).for_each(|pending| pending.fail(error.clone()));
    }
}

fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}
