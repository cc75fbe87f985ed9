//! The writer: turns requests into entries of the log while this member leads.
//!
//! Requests are evaluated on *speculative* values, ahead of the log, and nothing speculative leaves: a success is told
//! when its entry is applied, a refusal when the value it was judged on is committed and a majority has confirmed that
//! this member led. Whatever makes speculation doubtful
//! (a proposal that was not appended, an unknown fate, lost leadership) closes the epoch: speculation is dropped, what was
//! not appended is evaluated anew, and a new epoch is opened behind everything that may still be in the log.
//!
//! ```text
//! submit -> actor's inbox -> evaluator thread -> section -> submitter -> entry -> settler -> answer
//! ```
//!
//! A database is an actor: one evaluator at a time, 64 transactions or a millisecond a turn. All queues are bounded.
//! It stops with [`Intake::stop`]; requests that have no answer by then get none but `UNKNOWN_OUTCOME`.

mod actor;
mod chain;
mod completion;
mod gate;
mod leadership;
mod opener;
mod pending;
mod submit;
mod tally;
mod throttle;
mod turn;
mod workers;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use annals_db::Incarnation;
use annals_edn::{Code, Error};
use annals_transport::Tasks;
use tokio::sync::{mpsc, oneshot};

use crate::engine::{Engine, Request};
use crate::raft::RaftHandle;
use crate::replica::committed::Committed;

use actor::Actor;
use gate::Gate;
use leadership::Leadership;
use tally::Tally;
use throttle::Throttle;
use workers::Workers;

pub use crate::engine::Receipt;
pub use chain::RequestChain;
pub use gate::{Epoch, Phase};
pub use workers::Evaluators;

/// The longest request text, in bytes. What it expands to has limits of its own.
pub const MAX_REQUEST_BYTES: usize = 8 << 20;
/// Requests waiting for evaluation, in bytes over all databases; beyond it new ones are refused as busy.
pub const MAX_QUEUED_BYTES: usize = 64 << 20;
/// Sections evaluated but not yet in an entry.
const SECTION_QUEUE: usize = 64;

/// What a request comes to.
pub type Answer = Result<Receipt, Error>;

/// A request of a stream, handed in.
#[derive(Debug)]
pub enum Submitted {
    /// In line behind what its stream handed in before.
    Queued(oneshot::Receiver<Answer>),
    /// Under way already by another call, whose answer it shares. It stands in that call's place in line: a stream
    /// hands in nothing more before the answer is there.
    Joined(oneshot::Receiver<Answer>),
}

/// The writer of one member. Clones share it.
pub struct Intake<E: Engine> {
    shared: Arc<Shared<E>>,
}

impl<E: Engine> Clone for Intake<E> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared) }
    }
}

pub(crate) struct Shared<E: Engine> {
    engine: Arc<E>,
    committed: Arc<Committed<E>>,
    gate: Gate,
    leadership: Leadership<E>,
    actors: Mutex<BTreeMap<Incarnation, Arc<Actor<E>>>>,
    workers: Workers<E>,
    queued_bytes: AtomicUsize,
    /// Novelty beyond it is not added to; none where nothing turns novelty into segments.
    max_novelty_bytes: Option<u64>,
    throttle: Throttle,
    tally: Tally,
    /// What evaluates, proposes, settles: without one of them the rest would take requests and answer none.
    tasks: Tasks,
}

impl<E: Engine> Intake<E> {
    /// Starts evaluators, submitter, settler and the task that opens epochs. Call on the runtime that shall run that.
    #[must_use]
    pub fn start(
        engine: Arc<E>,
        committed: Arc<Committed<E>>,
        raft: RaftHandle,
        evaluators: impl Into<Evaluators>,
        max_novelty_bytes: Option<u64>,
    ) -> Self {
        let evaluators = evaluators.into();
        let (sections, sections_rx) = mpsc::channel(SECTION_QUEUE);
        let shared = Arc::new(Shared {
            engine,
            committed,
            gate: Gate::new(),
            leadership: Leadership::default(),
            actors: Mutex::default(),
            workers: Workers::new(sections, evaluators),
            queued_bytes: AtomicUsize::new(0),
            max_novelty_bytes,
            throttle: Throttle::default(),
            tally: Tally::default(),
            tasks: Tasks::default(),
        });
        workers::spawn(&shared, evaluators, &raft);
        // On Raft's own threads: the way from the evaluator to the log and back takes no further hop.
        let settlements = completion::spawn(Arc::clone(&shared), &raft);
        submit::spawn(Arc::clone(&shared), &raft, sections_rx, settlements);
        leadership::spawn(Arc::clone(&shared), &raft);
        opener::spawn(Arc::clone(&shared), raft);
        Self { shared }
    }

    /// Queues a request for `incarnation`; the receiver resolves to its answer. A resend of a request that is under way
    /// waits for the same answer.
    ///
    /// # Errors
    /// `DB_NOT_FOUND`, `TX_ID_REUSED`, `TX_TOO_LARGE`, `OVERLOADED`; nothing was queued then.
    pub fn submit(
        &self,
        incarnation: Incarnation,
        request: Request,
    ) -> Result<oneshot::Receiver<Answer>, Error> {
        self.enter(incarnation, request, None).map(|(answer, _)| answer)
    }

    /// The same as the next request of a stream: it is evaluated behind those that the stream handed in before, and not
    /// at all once one of them is answered otherwise than by a commit. One caller a chain, one database a chain.
    ///
    /// # Errors
    /// As [`Intake::submit`].
    pub fn submit_in(
        &self,
        chain: &RequestChain,
        incarnation: Incarnation,
        request: Request,
    ) -> Result<Submitted, Error> {
        let (answer, new) = self.enter(incarnation, request, Some(chain.clone()))?;
        Ok(if new { Submitted::Queued(answer) } else { Submitted::Joined(answer) })
    }

    /// The receiver of the answer, and whether the request is new.
    fn enter(
        &self,
        incarnation: Incarnation,
        request: Request,
        chain: Option<RequestChain>,
    ) -> Result<(oneshot::Receiver<Answer>, bool), Error> {
        self.try_enter(incarnation, request, chain).inspect_err(|_| self.shared.tally.refused.add(1))
    }

    fn try_enter(
        &self,
        incarnation: Incarnation,
        request: Request,
        chain: Option<RequestChain>,
    ) -> Result<(oneshot::Receiver<Answer>, bool), Error> {
        let size = request.tx_data.len();
        if size > MAX_REQUEST_BYTES {
            let message =
                format!("transaction of {size} bytes exceeds the maximum size of {MAX_REQUEST_BYTES} bytes");
            return Err(
                Error::new(Code::TransactionTooLarge, message).hint("split it into several transactions")
            );
        }
        // Counted before it can be evaluated, so that the count never falls below what waits.
        let waiting = Counted::new(&self.shared.queued_bytes, size)?;
        if self.shared.max_novelty_bytes.is_some_and(|max| self.shared.committed.novelty_bytes() > max) {
            let error = Error::new(
                Code::Overloaded,
                "indexing is behind; new transactions are rejected until it catches up",
            );
            return Err(error.hint("try again shortly").with("retry-after-ms", 200));
        }
        let actor = self.shared.actor(incarnation)?;
        actor.slot.readable()?;
        let (waiter, answer) = oneshot::channel();
        let new = actor.enter(request, chain, waiter)?;
        if new {
            waiting.keep();
            self.shared.workers.schedule(&actor);
        }
        Ok((answer, new))
    }

    /// How long the caller of a request should hold back, if at all, so that writers slow down before they are refused.
    /// Ask once a request.
    #[must_use]
    pub fn pause(&self) -> Option<Duration> {
        let pause =
            self.shared.throttle.take(self.shared.committed.novelty_bytes(), self.shared.max_novelty_bytes?);
        pause.inspect(|pause| self.tally().slowed_us.add(pause.as_micros() as u64))
    }

    /// Whether this member writes now, and if not, who does.
    #[must_use]
    pub fn phase(&self) -> tokio::sync::watch::Receiver<Phase> {
        self.shared.gate.watch()
    }

    /// What was done so far.
    #[must_use]
    pub fn tally(&self) -> &Tally {
        &self.shared.tally
    }

    /// Text of requests that wait for evaluation, in bytes.
    #[must_use]
    pub fn queued_bytes(&self) -> usize {
        self.shared.queued_bytes.load(Ordering::Relaxed)
    }

    /// Waits until something of it ends although it must not; answers what.
    pub async fn lost(&self) -> Error {
        self.shared.tasks.lost().await
    }

    /// Stops the evaluators. Tasks end when the Raft host has stopped.
    pub fn stop(&self) {
        self.shared.tasks.stop();
        self.shared.workers.stop();
        self.shared.gate.follow(None);
    }
}

impl<E: Engine> Shared<E> {
    fn actor(&self, incarnation: Incarnation) -> Result<Arc<Actor<E>>, Error> {
        let slot = self
            .committed
            .get(incarnation)
            .ok_or_else(|| Error::new(Code::DbNotFound, "the database no longer exists"))?;
        let mut actors = self.actors.lock().expect("the actors lock is not poisoned");
        if actors.len() > self.committed.count() {
            // Some are of databases that are gone.
            actors.retain(|id, actor| actor.pending.is_awaited() || self.committed.get(*id).is_some());
        }
        Ok(Arc::clone(actors.entry(incarnation).or_insert_with(|| Arc::new(Actor::new(slot)))))
    }

    /// Lets every actor look at the phase again.
    fn wake_all(&self) {
        let actors: Vec<_> =
            self.actors.lock().expect("the actors lock is not poisoned").values().cloned().collect();
        actors.iter().for_each(|actor| self.workers.schedule(actor));
    }
}

/// Bytes counted as waiting; taken off again unless kept.
struct Counted<'a> {
    total: &'a AtomicUsize,
    size: usize,
}

impl<'a> Counted<'a> {
    fn new(total: &'a AtomicUsize, size: usize) -> Result<Self, Error> {
        let this = Self { total, size };
        if total.fetch_add(size, Ordering::Relaxed) + size > MAX_QUEUED_BYTES {
            return Err(
                Error::new(Code::Overloaded, "too many transactions are queued").with("retry-after-ms", 100)
            );
        }
        Ok(this)
    }

    fn keep(mut self) {
        self.size = 0;
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.total.fetch_sub(self.size, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests;
