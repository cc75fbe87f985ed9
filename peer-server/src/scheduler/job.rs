//! One read in progress: who requested it, what it has used so far, and why it was stopped.

use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::ops::Deref;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, AtomicUsize};
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::{Duration, Instant};

use annals_edn::{Code, Error};
use annals_peer::db::{Incarnation, T};
use annals_peer::query::Explanation;
use annals_server::process::memory::Held;
use annals_server::{Caller, Scope};
use tokio::sync::Notify;

use super::Scheduler;
use crate::config::{ANONYMOUS, Quota};

/// The detail in the reason of an abandoned job, which no client receives.
const ABANDONED: &str = "abandoned";

/// A read in progress. Clones refer to the same read.
#[derive(Clone)]
pub struct Job(Arc<JobData>);

/// Identifies a job among those of all peer servers. It is displayed as 16 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct JobId(u64);

/// What a job was asked to do.
pub struct Work {
    /// Who asked.
    pub caller: Caller,
    /// `query`, `explain`, `pull`, `entity`, `datoms`, `index-pull`, `log`, `db-stats`, `speculate`, `subscription` or
    /// `check-access`.
    pub operation: &'static str,
    /// The name of the request's main database.
    pub database: String,
    /// The query or pull pattern, including its literals. Empty for other operations.
    pub text: String,
    /// When the request times out.
    pub deadline: Instant,
}

/// What a job is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// It waits to be admitted.
    Queued,
    /// It computes, or waits for a core or briefly for segments.
    Running,
    /// It waits for other jobs to release memory.
    WaitingForMemory,
    /// It waits for its client to read the result.
    WaitingForClient,
    /// It waits for a segment from a bucket or a transactor.
    WaitingForStore,
}

/// The resources that a job has used so far.
#[derive(Default)]
pub struct Usage {
    /// The rows read from indexes.
    pub rows_scanned: AtomicU64,
    /// The rows sent to the client.
    pub rows_sent: AtomicU64,
    /// The encoded size of those rows.
    pub bytes_sent: AtomicU64,
    /// The most bytes that it has been allowed to hold. 0 for a job that needed less than a megabyte.
    pub memory_bytes: AtomicUsize,
    /// The time spent queued and waiting for memory, in microseconds.
    pub queued_us: AtomicU64,
    /// The time spent waiting for the client, in microseconds.
    pub client_us: AtomicU64,
    /// The time spent in [`State::WaitingForStore`], in microseconds.
    pub store_us: AtomicU64,
}

/// Plans a job's query again.
type Planner = Box<dyn Fn() -> Option<Explanation> + Send + Sync>;

/// The fields of a [`Job`].
pub struct JobData {
    /// The job's id.
    pub id: JobId,
    /// The request.
    pub work: Work,
    /// When the job was created.
    pub started: Instant,
    /// What it has used.
    pub usage: Usage,
    principal: Box<str>,
    state: AtomicU8,
    is_stopped: AtomicBool,
    /// Whether the first part of its result is ready.
    pub(super) has_responded: AtomicBool,
    /// When it began to run on the thread that received it, if it does.
    inline_since: OnceLock<Instant>,
    reason: OnceLock<Error>,
    /// Notified when the job is admitted or stopped.
    changed: Notify,
    planner: OnceLock<Planner>,
    final_plan: OnceLock<Explanation>,
    /// The identity and the basis of the main database, if the request has resolved it.
    pub(crate) basis: Option<(Incarnation, T)>,
    /// The memory that is reserved for parsing the request.
    pub(super) request_memory: Held,
    /// The scheduler and the principal's quota, from the time that the job is queued.
    pub(super) scheduled: OnceLock<(Arc<Scheduler>, Quota)>,
}

impl annals_peer::db::Supervisor for Job {
    fn cancellation(&self) -> &AtomicBool {
        self.flag()
    }
}

impl Job {
    /// Creates a job that is not yet queued.
    #[must_use]
    pub fn new(work: Work) -> Job {
        Job::reading(work, None)
    }

    /// Like [`Job::new`], with the identity and the basis of its main database.
    pub(crate) fn reading(work: Work, basis: Option<(Incarnation, T)>) -> Job {
        static NEXT_ID: LazyLock<AtomicU64> = LazyLock::new(|| RandomState::new().hash_one(0).into());
        Job(Arc::new(JobData {
            id: JobId(NEXT_ID.fetch_add(1, Relaxed)),
            principal: principal_of(&work.caller).into(),
            work,
            started: Instant::now(),
            usage: Usage::default(),
            state: AtomicU8::new(State::Queued as u8),
            is_stopped: AtomicBool::new(false),
            has_responded: AtomicBool::new(false),
            inline_since: OnceLock::new(),
            reason: OnceLock::new(),
            changed: Notify::new(),
            planner: OnceLock::new(),
            final_plan: OnceLock::new(),
            basis,
            request_memory: Held::current(),
            scheduled: OnceLock::new(),
        }))
    }

    /// The principal that the job counts against: see [`principal_of`].
    #[must_use]
    pub fn principal(&self) -> &str {
        &self.principal
    }

    /// What the job is doing.
    #[must_use]
    pub fn state(&self) -> State {
        use State::{Queued, Running, WaitingForClient, WaitingForMemory, WaitingForStore};
        [Queued, Running, WaitingForMemory, WaitingForClient, WaitingForStore]
            [usize::from(self.state.load(Relaxed))]
    }

    pub(super) fn set_state(&self, state: State) {
        self.state.store(state as u8, Relaxed);
    }

    /// Runs `wait` in `state`, and adds its duration to the usage.
    pub(crate) fn waiting<R>(&self, state: State, wait: impl FnOnce() -> R) -> R {
        let since = Instant::now();
        self.set_state(state);
        let result = wait();
        self.set_state(State::Running);
        let total = match state {
            State::WaitingForClient => &self.usage.client_us,
            State::WaitingForStore => &self.usage.store_us,
            _ => &self.usage.queued_us,
        };
        total.fetch_add(since.elapsed().as_micros() as u64, Relaxed);
        result
    }

    /// The time since the job was created, except the time that it waited for its client.
    #[must_use]
    pub fn server_time(&self) -> Duration {
        self.started.elapsed().saturating_sub(Duration::from_micros(self.usage.client_us.load(Relaxed)))
    }

    /// The flag that the query engine polls.
    #[must_use]
    pub fn flag(&self) -> &AtomicBool {
        &self.is_stopped
    }

    /// Whether the job has been stopped.
    #[must_use]
    pub fn is_set(&self) -> bool {
        self.is_stopped.load(Relaxed)
    }

    /// Stops the job because nobody waits for its result any longer.
    pub fn cancel(&self) {
        self.is_stopped.store(true, Relaxed);
        self.wake();
    }

    /// Stops the job, whose client receives `reason`. The first reason counts.
    pub fn stop(&self, reason: Error) {
        let _ = self.reason.set(reason);
        self.cancel();
    }

    /// Makes the job stop instead of waiting or running for long, because its thread has other tasks.
    pub(crate) fn run_inline(&self) {
        let _ = self.inline_since.set(Instant::now());
    }

    /// For how long the job has been running inline; `None` on a worker.
    pub(crate) fn inline_time(&self) -> Option<Duration> {
        self.inline_since.get().map(Instant::elapsed)
    }

    /// Stops the job if it runs inline, so that its request starts again on a worker. Returns false on a worker.
    pub(crate) fn abandon_inline(&self) -> bool {
        let is_inline = self.inline_since.get().is_some();
        if is_inline {
            self.stop(Error::new(Code::Cancelled, "the read is not short").with(ABANDONED, true));
        }
        is_inline
    }

    /// Whether it was stopped by [`Job::abandon_inline`].
    pub(crate) fn is_abandoned(&self) -> bool {
        self.reason().is_some_and(|reason| reason.detail(ABANDONED).is_some())
    }

    /// The reason that was given to [`Job::stop`].
    #[must_use]
    pub fn reason(&self) -> Option<&Error> {
        self.reason.get()
    }

    /// Waits until the job is stopped, and returns the error for its client.
    pub(crate) async fn stopped(&self) -> Error {
        while !self.is_set() {
            self.changed().await;
        }
        self.reason().cloned().unwrap_or_else(|| Error::new(Code::Cancelled, "the request was cancelled"))
    }

    pub(super) fn wake(&self) {
        self.changed.notify_one();
    }

    /// Waits until the job is admitted or stopped. Only one task can wait at a time.
    pub(super) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// The time from the creation of the job to its deadline.
    pub(super) fn timeout(&self) -> Duration {
        self.work.deadline.saturating_duration_since(self.started)
    }

    /// The plan of the job's query, including its literals. For a job that took 10 ms or more and has ended, it has the
    /// row counts of each step. Otherwise the query is planned again, which can block.
    #[must_use]
    pub fn plan(&self) -> Option<Explanation> {
        self.final_plan.get().cloned().or_else(|| self.planner.get()?())
    }

    pub(crate) fn set_planner(&self, planner: impl Fn() -> Option<Explanation> + Send + Sync + 'static) {
        let _ = self.planner.set(Box::new(planner));
    }

    pub(crate) fn set_final_plan(&self, plan: Explanation) {
        let _ = self.final_plan.set(plan);
    }
}

/// The name under which quotas and statistics are kept: `NAME` for a client certificate and `node/ID` for a node,
/// whatever their roles, and the principal's id for any other caller. A certificate name has no colon.
#[must_use]
pub fn principal_of(caller: &Caller) -> &str {
    let principal = caller.principal();
    let uri = principal.name.as_str();
    if !principal.is_certificate() {
        return uri;
    }
    let path =
        uri.strip_prefix("annals://").and_then(|rest| rest.split_once('/')).map_or(uri, |(_, path)| path);
    let name = path.strip_prefix("client/").unwrap_or(path);
    match name.split_once('?').map_or(name, |(name, _)| name) {
        ANONYMOUS => principal.id(),
        name => name,
    }
}

/// A job of the program that embeds the server, without a practical deadline.
impl Default for Job {
    fn default() -> Job {
        let (caller, deadline) =
            (Caller::in_process(Scope::all()), Instant::now() + Duration::from_hours(24));
        Job::new(Work { caller, operation: "query", database: String::new(), text: String::new(), deadline })
    }
}

impl Deref for Job {
    type Target = JobData;

    fn deref(&self) -> &JobData {
        &self.0
    }
}

impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// Cancels a job when dropped, which happens when the client goes away.
pub(crate) struct CancelOnDrop(pub(crate) Job);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.cancel();
    }
}
