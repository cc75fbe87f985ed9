//! The writer, which turns requests into log entries while this member is the leader.
//!
//! Requests are evaluated on *speculative* values, ahead of the log, but no speculative state is exposed. A success is
//! reported when its entry is applied. A rejection is reported when the value that caused it is committed and a
//! majority has confirmed that this member is the leader.
//!
//! A proposal that was not appended, an unknown outcome or a loss of leadership closes the epoch. Speculative values
//! are discarded, requests that were not appended are evaluated again, and a new epoch opens after every entry that may
//! still be in the log.
//!
//! ```text
//! submit -> actor's inbox -> evaluator thread -> section -> submitter -> entry -> completion -> response
//! ```
//!
//! A database with requests in flight is an actor that runs on one evaluator at a time, for up to 64 transactions or
//! one millisecond per turn. A turn that one transaction prolongs does not delay other databases (`workers`). All queues
//! are bounded. After [`Intake::stop`], requests without an outcome get `UNKNOWN_OUTCOME`.

mod account;
mod actor;
mod actors;
mod bulk;
mod completion;
mod gate;
mod interrupt;
mod leadership;
mod log_scan;
mod opener;
mod pending;
mod stages;
mod submit;
mod tally;
mod throttle;
mod turn;
mod workers;

use std::sync::Arc;
use std::time::Duration;

use annals_db::Incarnation;
use annals_edn::{Code, Error};
use annals_server::Tasks;
use annals_wire::error::RETRY_AFTER_MS;
use tokio::sync::{mpsc, oneshot};

use crate::engine::{Author, Engine, Request};
use crate::raft::{HealthBoard, RaftHandle};
use crate::replica::committed::Committed;

use account::WriteLoad;
use actors::Actors;
use gate::Gate;
use leadership::Leadership;
use tally::Tally;
use throttle::Throttle;
use workers::Workers;

pub use crate::engine::Receipt;
pub use annals_transactions::{MAX_REQUEST_BYTES, RequestChain};
pub use gate::{Epoch, Phase};
pub(crate) use pending::Cancellable;
pub use workers::Evaluators;

/// The maximum total size of the requests that await evaluation, in bytes. Further requests are rejected as busy,
/// except for databases within their fair share, which have as much again. A low memory limit reduces it.
pub const MAX_QUEUED_BYTES: usize = 64 << 20;
/// Sections evaluated but not yet in an entry.
const SECTION_QUEUE: usize = 64;

/// The outcome of a request.
pub type Answer = Result<Receipt, Error>;

/// A submitted request of a stream.
#[derive(Debug)]
pub enum Submitted {
    /// Queued after the stream's earlier requests.
    Queued(oneshot::Receiver<Answer>),
    /// A duplicate of a request in flight, whose outcome and queue position it shares. The stream must submit nothing
    /// more until the outcome is known.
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
    /// Has the clock that stamps transactions.
    health: Arc<HealthBoard>,
    leadership: Leadership<E>,
    actors: Actors<E>,
    workers: Workers<E>,
    /// The novelty above which requests are rejected; `None` if there is no indexing.
    max_novelty_bytes: Option<u64>,
    throttle: Throttle,
    tally: Tally,
    /// The writer's tasks. If one ended, the others would accept requests and never complete them.
    tasks: Tasks,
}

impl<E: Engine> Intake<E> {
    /// Starts the evaluators and the tasks that submit entries, complete them and open epochs. The epoch task runs on
    /// the current runtime.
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
            health: Arc::clone(raft.health()),
            leadership: Leadership::default(),
            actors: Actors::new(),
            workers: Workers::new(sections, evaluators),
            max_novelty_bytes,
            throttle: Throttle::default(),
            tally: Tally::default(),
            tasks: Tasks::default(),
        });
        workers::spawn(&shared, evaluators, &raft);
        // These run on Raft's threads, which saves a thread switch between the evaluator and the log.
        let settlements = completion::spawn(Arc::clone(&shared), &raft);
        submit::spawn(Arc::clone(&shared), &raft, sections_rx, settlements);
        leadership::spawn(Arc::clone(&shared), &raft);
        opener::spawn(Arc::clone(&shared), raft);
        Self { shared }
    }

    /// Queues a request, and returns a receiver for its outcome. A resend of a request in flight gets the same outcome. A
    /// request of the server itself has no `author`.
    ///
    /// # Errors
    /// `DB_NOT_FOUND`, `TX_ID_REUSED`, `TX_TOO_LARGE`, `OVERLOADED`. Nothing is queued in these cases.
    pub fn submit(
        &self,
        author: Option<Author>,
        incarnation: Incarnation,
        request: Request,
    ) -> Result<oneshot::Receiver<Answer>, Error> {
        self.enter(incarnation, request, author, None).map(|(answer, _)| answer)
    }

    /// Like [`Intake::submit`], for the next request of a stream. It is evaluated after the stream's earlier requests,
    /// and only if they all commit. A chain has one caller and one database.
    ///
    /// # Errors
    /// The same as [`Intake::submit`].
    pub fn submit_in(
        &self,
        author: Option<Author>,
        chain: &RequestChain,
        incarnation: Incarnation,
        request: Request,
    ) -> Result<Submitted, Error> {
        let (answer, new) = self.enter(incarnation, request, author, Some(chain.clone()))?;
        Ok(if new { Submitted::Queued(answer) } else { Submitted::Joined(answer) })
    }

    /// Returns the receiver for the outcome, and whether the request is new.
    fn enter(
        &self,
        incarnation: Incarnation,
        request: Request,
        author: Option<Author>,
        chain: Option<RequestChain>,
    ) -> Result<(oneshot::Receiver<Answer>, bool), Error> {
        self.try_enter(incarnation, request, author, chain).inspect_err(|_| self.shared.tally.refused.add(1))
    }

    fn try_enter(
        &self,
        incarnation: Incarnation,
        request: Request,
        author: Option<Author>,
        chain: Option<RequestChain>,
    ) -> Result<(oneshot::Receiver<Answer>, bool), Error> {
        request.check_size()?;
        let pressure = |max| self.shared.committed.usage().ledger().pressure(incarnation, max);
        if self.shared.max_novelty_bytes.is_some_and(|max| pressure(max) > max) {
            let error = Error::new(
                Code::Overloaded,
                "indexing is behind; new transactions are rejected until it catches up",
            );
            return Err(error.hint("try again shortly").with(RETRY_AFTER_MS, 200));
        }
        let Shared { committed, actors, workers, .. } = &*self.shared;
        let slot = committed
            .get(incarnation)
            .ok_or_else(|| Error::new(Code::DbNotFound, "the database no longer exists"))?;
        slot.readable()?;
        let (waiter, answer) = oneshot::channel();
        let room = (request.tx_data.len(), self.shared.max_queued_bytes());
        let actor =
            actors.admit(committed, slot, room, |actor| actor.enter(request, author, chain, waiter))?;
        actor.iter().for_each(|actor| workers.schedule(actor));
        Ok((answer, actor.is_some()))
    }

    /// Returns the backpressure delay, if any, that slows writers down before they are rejected. Call once per request.
    #[must_use]
    pub fn pause(&self) -> Option<Duration> {
        self.pause_at(self.shared.committed.novelty_load())
    }

    /// Like [`Intake::pause`], for a request to one database. Only those that cause the backlog are delayed.
    pub(crate) fn pause_for(&self, incarnation: Incarnation) -> Option<Duration> {
        let pressure =
            self.shared.committed.usage().ledger().pressure(incarnation, self.shared.max_novelty_bytes?);
        self.pause_at(pressure)
    }

    fn pause_at(&self, load: u64) -> Option<Duration> {
        let threshold = self.shared.committed.usage().budget.threshold_bytes;
        let pause = self.shared.throttle.take(load, threshold, self.shared.max_novelty_bytes?);
        pause.inspect(|pause| self.tally().slowed_us.add(pause.as_micros() as u64))
    }

    /// Watches whether this member accepts writes, and otherwise which member is the leader.
    #[must_use]
    pub fn phase(&self) -> tokio::sync::watch::Receiver<Phase> {
        self.shared.gate.watch()
    }

    /// Retries the requests that wait because the other members contradict this member's clock.
    pub(crate) fn retry_unstamped(&self) {
        if self.shared.health.clock.take_withheld() {
            self.shared.wake_all();
        }
    }

    /// The writer's statistics.
    #[must_use]
    pub fn tally(&self) -> &Tally {
        &self.shared.tally
    }

    /// The total size of the requests that await evaluation, in bytes.
    #[must_use]
    pub fn queued_bytes(&self) -> usize {
        self.shared.actors.queued_bytes()
    }

    /// The load that a database has put on this member's writer.
    pub(crate) fn load(&self, incarnation: Incarnation) -> WriteLoad {
        self.shared.actors.load(incarnation)
    }

    /// The transactions of the selected databases that are being evaluated, or have been queued for `min_wait`.
    pub(crate) fn transactions(
        &self,
        selected: impl Fn(&str) -> bool,
        min_wait: Duration,
    ) -> Vec<Cancellable> {
        let actors = self.shared.actors.active().into_iter().filter(|actor| selected(&actor.slot.name));
        actors
            .flat_map(|actor| actor.pending.list(actor.slot.incarnation, &actor.slot.name, min_wait))
            .collect()
    }

    /// Cancels a transaction unless it is decided. It is rejected in its turn, and the receiver gets its outcome.
    pub(crate) fn cancel(&self, transaction: &Cancellable, by: &str) -> Option<oneshot::Receiver<Answer>> {
        self.shared.actors.get(transaction.incarnation)?.pending.cancel(transaction.request.tx_id, by)
    }

    /// Whether the transaction that `author` has sent with the id `sent` is waiting for its outcome.
    pub(crate) fn is_in_flight(&self, incarnation: Incarnation, author: &Author, sent: u128) -> bool {
        self.shared.actors.get(incarnation).is_some_and(|actor| actor.pending.has(author, sent))
    }

    /// Waits until one of the writer's tasks ends unexpectedly, and returns the error.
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
    fn max_queued_bytes(&self) -> usize {
        self.committed.usage().budget.queued_bytes.min(MAX_QUEUED_BYTES as u64) as usize
    }

    /// Schedules every actor, so that it observes the current phase.
    fn wake_all(&self) {
        self.actors.active().iter().for_each(|actor| self.workers.schedule(actor));
    }
}

#[cfg(test)]
mod tests;
