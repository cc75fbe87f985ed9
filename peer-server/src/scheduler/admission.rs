//! Decides which jobs run, with one queue per principal.
//!
//! A free worker goes to the principal with the fewest running jobs. A principal with less than an equal share of the
//! workers can also use a reserve, so it does not wait for the jobs of others to end. Each principal has a *window*,
//! the number of its jobs that may be computing their first response. It shrinks when responses take much of their
//! timeout, so that under overload some requests succeed and the others are rejected, instead of all timing out. The
//! time that a job waits for a remote store does not count, and the job is outside the window meanwhile.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::cores::Cores;
use super::memory::Pressure;
use super::{Job, Rejection, State, cpu};
use crate::config::Quota;

/// A full window still admits one job per interval, so that short reads do not wait behind long ones indefinitely.
pub(super) const PROBE_INTERVAL: Duration = Duration::from_millis(100);
/// A principal counts as active for this long after its latest request.
const ACTIVE: Duration = Duration::from_millis(250);
/// The smallest window, per core.
const MIN_WINDOW: usize = 2;
/// A job shares each core with at most one job per this much of its timeout. The window only shrinks after slow
/// responses, so without this, all jobs of a sudden burst would start and time out together.
const TIMEOUT_PER_JOB: Duration = Duration::from_millis(50);

/// The queues and the running jobs.
pub(super) struct Admission {
    workers: usize,
    table: Mutex<Table>,
}

struct Table {
    principals: HashMap<String, Principal>,
    running: usize,
    queued: usize,
    /// The number of running jobs that are [`Paused`].
    paused: usize,
    cores: Cores,
    /// When inactive principals were last removed.
    swept: Option<Instant>,
}

struct Principal {
    concurrency: usize,
    window: usize,
    running: Vec<Job>,
    /// The number of running jobs that have not responded yet, and are not [`Paused`].
    starting: usize,
    paused: usize,
    queue: VecDeque<Job>,
    last_start: Instant,
    /// When its next turn on a core can begin.
    next_turn: Instant,
}

/// A running job that waits for a remote store, until this is dropped.
pub(super) struct Paused<'a> {
    admission: &'a Admission,
    job: &'a Job,
}

impl Admission {
    pub(super) fn new(workers: usize, cores: usize) -> Admission {
        let (principals, cores) = (HashMap::new(), Cores::new(cores));
        Admission {
            workers,
            table: Mutex::new(Table { principals, running: 0, queued: 0, paused: 0, cores, swept: None }),
        }
    }

    /// Starts or queues `job`. Its state tells which. Unless this fails, [`Admission::leave`] must follow.
    pub(super) fn enter(&self, job: &Job, quota: &Quota, pressure: Pressure) -> Result<(), Rejection> {
        let (mut table, now) = (self.table(), job.started);
        if !table.principals.contains_key(job.principal()) {
            table.sweep(now);
            table.principals.insert(job.principal().to_owned(), Principal::new(quota, now));
        }
        let (most, cores) = (self.most_running(&table, now), table.cores(now).whole());
        let principal = table.of(job);
        if principal.queue.is_empty() && principal.can_start(job, most, cores, now, pressure) {
            principal.start(job.clone(), now);
            table.running += 1;
            return Ok(());
        }
        let holds_memory = |job: &Job| job.usage.memory_bytes.load(Relaxed) > 0;
        if pressure == Pressure::Critical && principal.running.iter().any(holds_memory) {
            return Err(Rejection::Memory);
        } else if principal.queue.len() >= quota.queue {
            return Err(Rejection::QueueFull);
        }
        principal.queue.push_back(job.clone());
        table.queued += 1;
        Ok(())
    }

    /// Starts the queued jobs that can run now.
    pub(super) fn dispatch(&self, pressure: Pressure) {
        self.start_queued(&mut self.table(), pressure);
    }

    /// Takes a running job out of its principal's window.
    pub(super) fn responded(&self, job: &Job, pressure: Pressure) {
        let mut table = self.table();
        let cores = table.cores.whole();
        table.of(job).responded(job, MIN_WINDOW * cores);
        self.start_queued(&mut table, pressure);
    }

    /// Takes a running job out of its principal's window while it waits for a remote store.
    pub(super) fn pause<'a>(&'a self, job: &'a Job, pressure: Pressure) -> Paused<'a> {
        let mut table = self.table();
        table.paused += 1;
        let principal = table.of(job);
        principal.paused += 1;
        principal.starting -= usize::from(!job.has_responded.load(Relaxed));
        self.start_queued(&mut table, pressure);
        Paused { admission: self, job }
    }

    /// Whether jobs are queued while paused ones, such as `job`, hold over half of the workers that those could use.
    pub(super) fn needs_worker_of(&self, job: &Job) -> bool {
        let mut table = self.table();
        let is_server_blocked = table.queued > 0 && table.paused > self.workers.div_ceil(2);
        let principal = table.of(job);
        is_server_blocked
            || (!principal.queue.is_empty() && principal.paused > principal.concurrency.div_ceil(2))
    }

    /// Removes a queued or running job.
    pub(super) fn leave(&self, job: &Job, pressure: Pressure) {
        let mut table = self.table();
        let cores = table.cores.whole();
        let principal = table.of(job);
        if let Some(at) = principal.running.iter().position(|other| other.id == job.id) {
            principal.running.swap_remove(at);
            if !job.has_responded.load(Relaxed) {
                principal.responded(job, MIN_WINDOW * cores);
            }
            table.running -= 1;
            self.start_queued(&mut table, pressure);
        } else if let Some(at) = principal.queue.iter().position(|other| other.id == job.id) {
            principal.queue.remove(at);
            table.queued -= 1;
        }
    }

    /// Reserves the next turn on a core for `job`, and returns when it begins. A principal's turns are spaced so that
    /// it uses an equal share of the cores, or all those that the other principals leave idle.
    pub(super) fn next_turn(&self, job: &Job) -> Instant {
        let (mut table, now) = (self.table(), Instant::now());
        let available = table.cores(now).available();
        let (mut principals, mut threads, mut any_active) = (0, 0, false);
        for (_, other) in table.principals.iter().filter(|(name, _)| *name != job.principal()) {
            let computing = other.running.iter().filter(|job| job.state() == State::Running).count();
            principals += usize::from(computing > 0);
            threads += computing;
            any_active |= computing > 0 || now - other.last_start < ACTIVE;
        }
        if !any_active {
            return now;
        }
        // Short reads are rarely seen running, but they need a core too.
        let equal_share = available / (1 + principals.max(1)) as f64;
        let cores = equal_share.max(available - threads.max(1) as f64);
        let principal = table.of(job);
        let turn = principal.next_turn.max(now);
        principal.next_turn = turn + cpu::TURN.div_f64(cores);
        turn
    }

    pub(super) fn jobs(&self) -> Vec<Job> {
        let table = self.table();
        table.principals.values().flat_map(|one| one.running.iter().chain(&one.queue)).cloned().collect()
    }

    pub(super) fn load(&self) -> (usize, usize, usize) {
        let table = self.table();
        (table.running, table.queued, self.workers)
    }

    fn start_queued(&self, table: &mut Table, pressure: Pressure) {
        while table.queued > 0 {
            let now = Instant::now();
            let most = self.most_running(table, now);
            // More threads on busy cores complete no more jobs, and starve the threads that receive and reject
            // requests.
            let (is_busy, cores) = (table.cores(now).is_busy(), table.cores.whole());
            let ready = table.principals.values_mut().filter(|one| {
                !(is_busy && one.fresh_jobs(now) >= MIN_WINDOW * cores)
                    && one.queue.front().is_some_and(|job| one.can_start(job, most, cores, now, pressure))
            });
            let Some(principal) = ready.min_by_key(|one| (one.running.len(), one.last_start)) else { return };
            let job = principal.queue.pop_front().expect("the queue is not empty");
            job.usage.queued_us.store((now - job.started).as_micros() as u64, Relaxed);
            principal.start(job.clone(), now);
            job.wake();
            table.queued -= 1;
            table.running += 1;
        }
    }

    /// A principal can start a job while it has fewer than this many running.
    fn most_running(&self, table: &Table, now: Instant) -> usize {
        if table.running < self.workers {
            usize::MAX
        } else if table.running < self.workers + self.workers / 2 {
            let active = table.principals.values().filter(|principal| principal.is_active(now)).count();
            self.workers.div_ceil(active.max(1))
        } else {
            0
        }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Paused<'_> {
    fn drop(&mut self) {
        let mut table = self.admission.table();
        table.paused -= 1;
        let principal = table.of(self.job);
        principal.paused -= 1;
        principal.starting += usize::from(!self.job.has_responded.load(Relaxed));
    }
}

impl Table {
    fn cores(&mut self, now: Instant) -> &Cores {
        self.cores.update(now, cpu::of_process);
        &self.cores
    }

    /// Removes inactive principals, but not on every call, because every request can have a new JWT subject.
    fn sweep(&mut self, now: Instant) {
        if self.swept.is_none_or(|swept| now - swept >= ACTIVE) {
            self.principals.retain(|_, principal| principal.is_active(now));
            self.swept = Some(now);
        }
    }

    fn of(&mut self, job: &Job) -> &mut Principal {
        self.principals.get_mut(job.principal()).expect("a principal with a job is active")
    }
}

impl Principal {
    fn new(quota: &Quota, now: Instant) -> Principal {
        let concurrency = quota.concurrency.get();
        let (running, queue) = Default::default();
        Principal {
            concurrency,
            window: concurrency,
            running,
            starting: 0,
            paused: 0,
            queue,
            last_start: now,
            next_turn: now,
        }
    }

    fn is_active(&self, now: Instant) -> bool {
        !self.running.is_empty() || !self.queue.is_empty() || now - self.last_start < ACTIVE
    }

    fn can_start(
        &self,
        job: &Job,
        most_running: usize,
        cores: usize,
        now: Instant,
        pressure: Pressure,
    ) -> bool {
        let has_memory = match pressure {
            Pressure::Normal => true,
            // A client may look something up for each row of a stream.
            Pressure::High => self.running.iter().all(|job| job.state() == State::WaitingForClient),
            Pressure::Critical => self.running.is_empty(),
        };
        let per_core = (job.timeout().div_duration_f64(TIMEOUT_PER_JOB) as usize).max(MIN_WINDOW);
        let window = self.window.min(per_core.saturating_mul(cores));
        has_memory
            && self.running.len() < self.concurrency.min(most_running)
            && (self.starting < window || now - self.last_start >= PROBE_INTERVAL)
    }

    /// The number of jobs that started recently and still compute. Long jobs do not hold up short ones.
    fn fresh_jobs(&self, now: Instant) -> usize {
        let is_fresh = |job: &&Job| {
            let queued = Duration::from_micros(job.usage.queued_us.load(Relaxed));
            job.state() == State::Running && now - job.started < queued + PROBE_INTERVAL
        };
        self.running.iter().filter(is_fresh).count()
    }

    fn start(&mut self, job: Job, now: Instant) {
        job.set_state(State::Running);
        self.running.push(job);
        self.starting += 1;
        self.last_start = now;
    }

    /// Adapts the window to the time that `job` took for its first response.
    fn responded(&mut self, job: &Job, min_window: usize) {
        let waited =
            Duration::from_micros(job.usage.queued_us.load(Relaxed) + job.usage.store_us.load(Relaxed));
        let (taken, timeout) = (job.started.elapsed().saturating_sub(waited), job.timeout());
        if taken < timeout / 10 {
            self.window = self.window.max(self.starting).saturating_add(1).min(self.concurrency);
        } else if taken > timeout / 4 && self.starting > min_window {
            self.window = (self.window.min(self.starting) * 9 / 10).max(min_window);
        }
        self.starting -= 1;
    }
}
