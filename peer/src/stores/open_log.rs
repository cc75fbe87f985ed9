//! The requests for one database of a standalone store.
//!
//! Callers add requests to an inbox. The first one starts a blocking task that runs the [`Worker`] until it has nothing
//! to do, so a request costs two thread switches, and those that arrive during a commit share the next one. A request
//! whose caller no longer waits is dropped, which is how deadlines end retries.
//!
//! Concurrent callers that each wait for their commit would form two groups that take turns, because the next commit
//! starts before the callers of the last one can send again. The task therefore waits briefly for them.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use annals_edn::{Code, Error};
use annals_store::standalone::Log;
use annals_transactions::errors::queue_full;
use tokio::sync::oneshot;

use super::group::{Engine, Pending};
use super::lock;
use super::worker::{Command, Confirmed, Links, Reply, Worker};
use crate::Result;
use crate::database::Poll;
use crate::databases::Databases;

/// How stale a read of a bucket may be unless it asks for more. A read of a directory is never stale.
const REMOTE_STALENESS: Duration = Duration::from_secs(1);
/// The interval between two refreshes while a reader waits for a later t, in a directory and in a bucket.
const LOCAL_POLL_INTERVAL: Duration = Duration::from_millis(20);
const REMOTE_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The maximum total size of the single transactions that wait. Each stream has its own limit.
const MAX_QUEUED_BYTES: usize = 64 << 20;
/// What a queued transaction counts in addition to its data.
const OVERHEAD_BYTES: usize = 512;
/// After a turn of the worker, the next one waits for expected transactions for half as long, but at most this long.
const MAX_GROUP_DELAY: Duration = Duration::from_millis(5);

/// How recent a database value must be.
#[derive(Clone, Copy)]
pub(crate) enum Freshness {
    /// It includes every transaction that any process has acknowledged.
    Current,
    /// It was current at most this long ago.
    Within(Duration),
    /// Current if that is cheap, and otherwise at most [`REMOTE_STALENESS`] out of date.
    Default,
}

/// The handle of one database in a standalone store.
pub(super) struct OpenLog {
    inbox: Mutex<Inbox>,
    /// Notified when the inbox expects no more transactions.
    complete: Condvar,
    /// Only the running task locks it.
    worker: Mutex<Worker>,
    confirmed: Arc<Mutex<Confirmed>>,
    is_remote: bool,
}

#[derive(Default)]
struct Inbox {
    commands: Vec<Command>,
    is_running: bool,
    /// The number and total size of the reservations.
    callers: usize,
    queued_bytes: usize,
    /// The highest number of reservations since the last turn began.
    peak_callers: usize,
    /// The latest start of the next turn.
    deadline: Option<Instant>,
}

/// Space in the queue, which is released on drop.
pub(super) struct Reservation<'a>(&'a Mutex<Inbox>, usize);

impl OpenLog {
    /// Publishes the database of `log`, whose loading began at `started`, in `catalog`.
    pub(super) fn new(
        name: &str,
        log: Log,
        is_remote: bool,
        started: Instant,
        catalog: &Arc<Databases>,
        engine: &Arc<Engine>,
    ) -> Arc<OpenLog> {
        let confirmed = Arc::new(Mutex::new(Confirmed::since(started)));
        let this = Arc::new_cyclic(|this: &Weak<OpenLog>| {
            let (polled, notified) = (this.clone(), this.clone());
            let poll: Poll = Arc::new(move || Box::pin(OpenLog::poll(polled.clone())));
            let links = Links {
                catalog: catalog.clone(),
                engine: engine.clone(),
                confirmed: confirmed.clone(),
                poll,
                send: Arc::new(move |command| {
                    if let Some(this) = notified.upgrade() {
                        this.send(command);
                    }
                }),
            };
            let worker = Mutex::new(Worker::new(name.to_owned(), log, links));
            OpenLog { inbox: Mutex::default(), complete: Condvar::new(), worker, confirmed, is_remote }
        });
        lock(&this.worker).publish();
        this
    }

    /// Makes the published value as fresh as a request that began at `asked` requires.
    pub(super) async fn refresh(self: &Arc<Self>, freshness: Freshness, asked: Instant) -> Result<()> {
        let Confirmed { started, finished } = *lock(&self.confirmed);
        let is_fresh = match freshness {
            Freshness::Within(limit) => asked.saturating_duration_since(started) < limit,
            Freshness::Default if self.is_remote => finished.elapsed() < REMOTE_STALENESS,
            Freshness::Current | Freshness::Default => started > asked,
        };
        if is_fresh { Ok(()) } else { self.call(Command::Refresh).await }
    }

    /// Sends a command to the worker, and waits for its result.
    pub(super) async fn call<A>(self: &Arc<Self>, command: impl FnOnce(Reply<A>) -> Command) -> Result<A> {
        let (reply, result) = oneshot::channel();
        self.send(command(reply));
        result.await.unwrap_or_else(|_| Err(Error::new(Code::Internal, "the writer of the database failed")))
    }

    /// Reserves space for a transaction of `bytes`.
    pub(super) fn reserve(&self, bytes: usize) -> Result<Reservation<'_>> {
        let (mut inbox, bytes) = (lock(&self.inbox), bytes + OVERHEAD_BYTES);
        if inbox.queued_bytes + bytes > MAX_QUEUED_BYTES {
            return Err(queue_full());
        }
        inbox.queued_bytes += bytes;
        inbox.callers += 1;
        inbox.peak_callers = inbox.peak_callers.max(inbox.callers);
        Ok(Reservation(&self.inbox, bytes))
    }

    /// Queues a transaction behind all that were queued before.
    pub(super) fn submit(self: &Arc<Self>, pending: Pending) {
        self.send(Command::Transact(Box::new(pending)));
    }

    fn send(self: &Arc<Self>, command: Command) {
        let mut inbox = lock(&self.inbox);
        inbox.commands.push(command);
        if !std::mem::replace(&mut inbox.is_running, true) {
            drop(inbox);
            let this = self.clone();
            tokio::task::spawn_blocking(move || this.run());
        } else if !inbox.expects_more() {
            self.complete.notify_one();
        }
    }

    fn run(&self) {
        let mut worker = lock(&self.worker);
        loop {
            let mut inbox = lock(&self.inbox);
            if inbox.commands.is_empty() && !worker.can_commit() {
                return inbox.is_running = false;
            }
            if !worker.can_commit() {
                inbox = self.wait_for_group(inbox);
            }
            inbox.peak_callers = inbox.callers;
            let (commands, started) = (std::mem::take(&mut inbox.commands), Instant::now());
            drop(inbox);
            if catch_unwind(AssertUnwindSafe(|| worker.turn(commands))).is_err() {
                worker.abandon();
            }
            lock(&self.inbox).deadline = Some(Instant::now() + MAX_GROUP_DELAY.min(started.elapsed() / 2));
        }
    }

    fn wait_for_group<'a>(&self, inbox: MutexGuard<'a, Inbox>) -> MutexGuard<'a, Inbox> {
        let delay = inbox.deadline.map_or(Duration::ZERO, |at| at.saturating_duration_since(Instant::now()));
        let waited = self.complete.wait_timeout_while(inbox, delay, |inbox| inbox.expects_more());
        waited.unwrap_or_else(PoisonError::into_inner).0
    }

    /// Refreshes periodically until it is dropped. All readers that wait share the refreshes.
    async fn poll(this: Weak<OpenLog>) {
        while let Some(log) = this.upgrade() {
            let interval = if log.is_remote { REMOTE_POLL_INTERVAL } else { LOCAL_POLL_INTERVAL };
            // The reader learns of a failure from its next lookup of the database.
            if let Err(error) = log.refresh(Freshness::Within(interval), Instant::now()).await {
                tracing::debug!(%error, "could not poll the store");
            }
            tokio::time::sleep(interval).await;
        }
        std::future::pending().await
    }
}

impl Inbox {
    /// Whether recent callers have yet to send a transaction. Other commands are never delayed.
    fn expects_more(&self) -> bool {
        self.commands.len() < self.peak_callers
            && self.commands.iter().all(|command| matches!(command, Command::Transact(_)))
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        let mut inbox = lock(self.0);
        inbox.queued_bytes -= self.1;
        inbox.callers -= 1;
    }
}
