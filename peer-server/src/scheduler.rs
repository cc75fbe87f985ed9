//! Shares the threads, cores and memory of a peer server between reads, fairly by principal.
//!
//! Every read is a [`Job`]. It waits in `admission` for a worker thread. While it runs, the query engine reports to it
//! as its [`Governor`], and it then waits for its turn on a core (`cpu`) or for a share of the budget (`memory`).
//! `fetches` supervises its waits for a remote store. A job that exceeds a limit is stopped through its cancellation flag,
//! with a reason that names the setting. The scheduler has no task of its own.
//! docs/overload.md describes the policies.

mod admission;
mod cores;
mod cpu;
mod fetches;
mod job;
mod memory;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use annals_edn::{Code, Error};
use annals_peer::query::{Governor, QueryLimits};
use annals_server::Caller;
use annals_server::process::memory::{RequestMemory, RunningRead, set_limit};
use annals_server::telemetry::metrics::Counter;
use annals_wire::error::RETRY_AFTER_MS;

use self::admission::Admission;
pub(crate) use annals_wire::error::CANCELLED_BY;

pub(crate) use self::job::CancelOnDrop;
pub use self::job::{Job, JobData, JobId, State, Usage, Work, principal_of};
pub use self::memory::MemoryBudget;
use self::memory::{MemoryPool, Pressure};
use crate::Result;
use crate::config::{Quota, Quotas};

/// How often a waiting job checks whether it may continue or must stop.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// A job that runs inline is abandoned after this time.
const MAX_INLINE_TIME: Duration = Duration::from_millis(1);
/// The error detail that names the configuration key of an exceeded limit.
const SETTING: &str = "setting";
/// The key of the limit on result size.
pub(crate) const RESULT_BYTES_SETTING: &str = "quotas.result_bytes";

/// The memory for parsing the requests of all protocols, which precedes their jobs.
pub(crate) static REQUESTS: RequestMemory = RequestMemory::new();

/// What a scheduler shares out.
pub struct Capacity {
    /// The number of jobs that run at once.
    pub workers: usize,
    /// The most cores that the process uses. The scheduler assumes fewer while the host provides fewer.
    pub cores: usize,
    /// The memory of the process.
    pub memory: MemoryBudget,
}

/// The queued and running jobs of a server.
pub struct Scheduler {
    quotas: Quotas,
    admission: Admission,
    memory: MemoryPool,
    rejected: [Counter; Rejection::ALL.len()],
}

/// Why a job failed with `OVERLOADED`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// Its principal's queue was full.
    QueueFull,
    /// It waited too long for a worker.
    QueueTimeout,
    /// The server had no memory left.
    Memory,
    /// Its principal had no memory left.
    MemoryQuota,
    /// It waited for a store that had stalled, while other jobs needed its worker.
    StalledStore,
}

impl Rejection {
    /// Every reason, with its metric label.
    pub const ALL: [(Rejection, &str); 5] = [
        (Rejection::QueueFull, "queue_full"),
        (Rejection::QueueTimeout, "queue_timeout"),
        (Rejection::Memory, "memory"),
        (Rejection::MemoryQuota, "memory_quota"),
        (Rejection::StalledStore, "stalled_store"),
    ];
}

/// A job's place in the queue, and later its worker and its memory. They are released when this is dropped.
pub struct Slot {
    scheduler: Arc<Scheduler>,
    job: Job,
    _read: RunningRead,
}

impl Scheduler {
    /// Creates a scheduler without jobs. Its memory limit becomes that of the process.
    #[must_use]
    pub fn new(capacity: &Capacity, quotas: Quotas) -> Scheduler {
        set_limit(capacity.memory.limit_bytes);
        Scheduler {
            quotas,
            admission: Admission::new(capacity.workers, capacity.cores),
            memory: MemoryPool::new(capacity.memory),
            rejected: Default::default(),
        }
    }

    /// Waits until `job` may run.
    ///
    /// # Errors
    /// `OVERLOADED` if the queue is full, or the job has waited for a third of its timeout; the reason of a stopped
    /// job.
    pub async fn admit(self: &Arc<Self>, job: &Job) -> Result<Slot> {
        self.await_start(self.enter(job)?).await
    }

    /// Starts or queues `job`. Its state tells which.
    pub(crate) fn enter(self: &Arc<Self>, job: &Job) -> Result<Slot> {
        let (_, quota) = job.scheduled.get_or_init(|| (self.clone(), self.quotas.of(job.principal())));
        let pressure = self.memory.pressure(job.started);
        self.admission.enter(job, quota, pressure).map_err(|reason| self.reject(reason))?;
        Ok(Slot { scheduler: self.clone(), job: job.clone(), _read: RunningRead::start() })
    }

    /// Waits until the job of `slot` has left the queue.
    pub(crate) async fn await_start(&self, slot: Slot) -> Result<Slot> {
        let job = &slot.job;
        if job.state() != State::Queued {
            return Ok(slot);
        }
        let _span = annals_transport::child_span!("queue");
        while job.state() == State::Queued {
            let waited = job.started.elapsed();
            let left = (job.timeout() / 3).saturating_sub(waited);
            if job.is_set() {
                return Err(job.stopped().await);
            } else if left.is_zero() {
                job.usage.queued_us.store(waited.as_micros() as u64, Relaxed);
                return Err(self.queue_timeout());
            }
            if tokio::time::timeout(left.min(admission::PROBE_INTERVAL), job.changed()).await.is_err() {
                self.admission.dispatch(self.memory.pressure(Instant::now()));
            }
        }
        Ok(slot)
    }

    /// The quota of `caller`.
    #[must_use]
    pub fn quota(&self, caller: &Caller) -> Quota {
        self.quotas.of(principal_of(caller))
    }

    /// The limits of a query by `caller`: `limits`, reduced to the memory that one query can get.
    #[must_use]
    pub fn limits(&self, caller: &Caller, limits: QueryLimits) -> QueryLimits {
        let (bytes, _) = self.memory.job_limit(&self.quota(caller));
        QueryLimits { bytes: bytes.min(limits.bytes), ..limits }
    }

    /// The running and queued jobs.
    #[must_use]
    pub fn jobs(&self) -> Vec<Job> {
        self.admission.jobs()
    }

    /// The number of running jobs, of queued jobs, and of workers.
    #[must_use]
    pub fn load(&self) -> (usize, usize, usize) {
        self.admission.load()
    }

    /// The bytes that jobs may hold now, and the most that they can be granted together.
    #[must_use]
    pub fn memory(&self) -> (usize, usize) {
        self.memory.granted()
    }

    /// Takes back the grant of a job that has freed its memory, before its [`Slot`] is dropped.
    pub(crate) fn release_memory(&self, job: &Job) {
        self.memory.release(job);
    }

    /// The counter of the memory that subscriptions keep, which is not available to jobs.
    #[must_use]
    pub fn retained_bytes(&self) -> Arc<std::sync::atomic::AtomicUsize> {
        self.memory.retained.clone()
    }

    /// The number of jobs that were rejected for `reason`.
    #[must_use]
    pub fn rejected(&self, reason: Rejection) -> u64 {
        self.rejected[reason as usize].get()
    }

    /// The error for a job that has been queued for too long.
    pub(crate) fn queue_timeout(&self) -> Error {
        let is_short_of_memory = self.memory.last_pressure() != Pressure::Normal;
        self.reject(if is_short_of_memory { Rejection::Memory } else { Rejection::QueueTimeout })
    }

    /// The error for a job that may succeed later or on another server.
    fn reject(&self, reason: Rejection) -> Error {
        self.rejected[reason as usize].add(1);
        let (cause, setting, delay_ms) = match reason {
            Rejection::QueueFull => ("too many of this principal's reads are queued", "quotas.queue", 200),
            Rejection::QueueTimeout => {
                ("the read was queued for a third of its timeout", "quotas.concurrency", 200)
            }
            Rejection::MemoryQuota => {
                ("this principal's other reads use all the memory of its quota", "quotas.memory", 1000)
            }
            Rejection::Memory => ("the peer server has no memory left for this read", "memory.limit", 1000),
            Rejection::StalledStore => {
                let cause = "the store is not responding, and too many reads are waiting for it";
                let error = Error::new(Code::Overloaded, cause).with(RETRY_AFTER_MS, 1000);
                return error.hint("retry after a delay; 'annals status' shows the state of the store");
            }
        };
        Error::new(Code::Overloaded, cause).with(SETTING, setting).with(RETRY_AFTER_MS, delay_ms).hint(
            format!("retry after a delay, send fewer reads at once, add peer servers, or raise {setting}"),
        )
    }

    /// While the process is about to exceed its memory limit, stops the largest job, and makes `job` wait until that
    /// has freed its memory. If no job has a grant, the estimates have missed something, and `job` is stopped.
    fn relieve(&self, job: &Job) {
        while self.memory.is_critical() && !job.is_set() && Instant::now() < job.work.deadline {
            let victim = self.memory.largest().unwrap_or_else(|| job.clone());
            if victim.is_set() {
                job.waiting(State::WaitingForMemory, || std::thread::sleep(memory::FRESH));
            } else if self.memory.is_still_critical() {
                victim.stop(self.out_of_memory(&victim));
            }
        }
    }

    /// The error for a job that is stopped because the process is about to exceed its memory limit.
    fn out_of_memory(&self, victim: &Job) -> Error {
        if !self.memory.is_used_up_by(victim) {
            return self.reject(Rejection::Memory);
        }
        // A retry would fail again.
        Error::new(Code::MemoryBudgetExceeded, "the read needs more memory than the peer server has")
            .with(SETTING, "memory.limit")
            .hint("make the query more selective, or raise memory.limit on the peer server")
    }
}

impl Slot {
    /// Reports that the first part of the result is ready. The rest is produced at the client's pace.
    pub fn responded(&mut self) {
        if !self.job.has_responded.swap(true, Relaxed) {
            self.scheduler.admission.responded(&self.job, self.scheduler.memory.last_pressure());
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let Scheduler { admission, memory, .. } = &*self.scheduler;
        cpu::report_waits();
        memory.release(&self.job);
        admission.leave(&self.job, memory.last_pressure());
    }
}

impl Job {
    /// Enforces the principal's limits on time and result size.
    ///
    /// # Errors
    /// The reason that the job was stopped with, now or earlier.
    pub(crate) fn check_quota(&self) -> Result<()> {
        if let Some((_, quota)) = self.scheduled.get() {
            let exceeded = |code, what: &str, limit: String, setting: &str| {
                let message = format!("the read exceeded its principal's {what} limit of {limit}");
                let hint = format!("read less at a time, or raise {setting} on the peer server");
                self.stop(Error::new(code, message).with("limit", limit).with(SETTING, setting).hint(hint));
            };
            if self.usage.bytes_sent.load(Relaxed) > quota.result_bytes {
                let limit = format!("{} bytes", quota.result_bytes);
                exceeded(Code::RowsBudgetExceeded, "result size", limit, RESULT_BYTES_SETTING);
            } else if self.started.elapsed() > Duration::from_millis(quota.timeout_ms) {
                exceeded(
                    Code::DeadlineExceeded,
                    "time",
                    format!("{} ms", quota.timeout_ms),
                    "quotas.timeout_ms",
                );
            }
        }
        self.reason().cloned().map_or(Ok(()), Err)
    }

    /// The error that the client receives if the job's work fails with `error`. It has the reason that the job was
    /// stopped for, and the setting of an exceeded limit.
    #[must_use]
    pub(crate) fn failure(&self, error: Error) -> Error {
        let error = self.explained(error);
        if self.work.caller.principal().has_policy() { without_measurements(error) } else { error }
    }

    fn explained(&self, error: Error) -> Error {
        if let Some(reason) = self.reason().filter(|_| error.code() == Code::Cancelled) {
            // The engine's error says which step was running.
            let is_new = |name: &str| reason.details().iter().all(|(known, _)| known != name);
            let details = error.details().iter().filter(|(name, _)| is_new(name));
            let reason =
                details.fold(reason.clone(), |reason, (name, value)| reason.with(name.clone(), value));
            return error.span().into_iter().fold(reason, Error::at);
        }
        let has = |detail: &str| error.detail(detail).is_some();
        let Some((scheduler, quota)) = self.scheduled.get().filter(|_| has("limit") && !has(SETTING)) else {
            return error;
        };
        let setting = match error.code() {
            Code::MemoryBudgetExceeded if has("bytes") => scheduler.memory.job_limit(quota).1,
            Code::RowsBudgetExceeded => "limits.rows",
            _ => return error,
        };
        let hint = format!("make the query more selective, or raise {setting} on the peer server");
        error.with(SETTING, setting).hint(hint)
    }
}

/// Removes the step at which a read was stopped, and the amounts that it had used. Both depend on hidden facts.
fn without_measurements(error: Error) -> Error {
    use Code::{Cancelled, DeadlineExceeded, MemoryBudgetExceeded, Overloaded, RowsBudgetExceeded};
    if !matches!(
        error.code(),
        Cancelled | DeadlineExceeded | MemoryBudgetExceeded | Overloaded | RowsBudgetExceeded
    ) {
        return error;
    }
    let plain = error.hint_text().into_iter().fold(Error::new(error.code(), error.message()), Error::hint);
    let is_kept = |name: &str| ["limit", SETTING, RETRY_AFTER_MS, CANCELLED_BY].contains(&name);
    let kept = error.details().iter().filter(|(name, _)| is_kept(name));
    kept.fold(plain, |plain, (name, value)| plain.with(name.clone(), value))
}

impl Governor for Job {
    fn pace(&self, rows_scanned: u64) {
        let Some((scheduler, _)) = self.scheduled.get() else { return };
        if let Some(time) = self.inline_time() {
            if time > MAX_INLINE_TIME {
                self.abandon_inline();
            }
            return;
        }
        let Some(has_used_turn) = cpu::look(self.id) else { return };
        self.usage.rows_scanned.fetch_max(rows_scanned, Relaxed);
        if has_used_turn {
            // A job that computes has parsed its request.
            self.request_memory.release();
            cpu::report_waits();
        }
        if has_used_turn || self.usage.memory_bytes.load(Relaxed) > 0 {
            scheduler.relieve(self);
        }
        if self.check_quota().is_ok() && has_used_turn {
            cpu::wait(self, scheduler.admission.next_turn(self));
        }
    }

    fn allows_helpers(&self) -> bool {
        !self.abandon_inline()
            && self.scheduled.get().is_none_or(|(scheduler, _)| scheduler.memory.is_normal())
    }

    fn run_helper(&self, work: &mut dyn FnMut()) {
        let _supervised = self.supervise_helper();
        work();
    }

    fn try_reserve(&self, bytes: usize) -> bool {
        let Some((scheduler, quota)) = self.scheduled.get() else { return true };
        memory::is_granted(self, bytes)
            || !self.abandon_inline() && scheduler.memory.try_grow(self, quota, bytes)
    }

    fn reserve(&self, bytes: usize) {
        let Some((scheduler, quota)) = self.scheduled.get() else { return };
        if memory::is_granted(self, bytes) || self.abandon_inline() {
            return;
        }
        let (limit, _) = scheduler.memory.job_limit(quota);
        if bytes > limit {
            let message = format!("the read exceeded its memory limit of {limit} bytes");
            let error = Error::new(Code::MemoryBudgetExceeded, message).with("limit", limit);
            return self.stop(self.explained(error.with("bytes", bytes)));
        }
        if scheduler.memory.try_grow(self, quota, bytes) {
            return;
        }
        let _span = annals_transport::child_span!("wait for memory");
        let grown = self.waiting(State::WaitingForMemory, || scheduler.memory.grow(self, quota, bytes));
        if let (Err(reason), false) = (grown, self.is_set()) {
            self.stop(scheduler.reject(reason));
        }
    }
}
