//! The memory budget of jobs.
//!
//! Jobs get what the cache and a reserve leave of the process's limit. One job at a time, the *large* job, can grow to
//! the limit of a single query. All others share the rest, and wait to become the large job when that is used up. The
//! large job never waits, so jobs cannot deadlock.
//!
//! Jobs report estimates, and novelty, cursors and buffers report nothing. The resident size of the process is
//! therefore checked too: as it approaches the limit, jobs stop growing and lose their helper threads, new ones wait,
//! and finally the largest is stopped.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use annals_server::process::memory::{avoid_huge_pages, release_free, resident};

use super::{Job, JobId, POLL_INTERVAL, Rejection};
use crate::config::Quota;

/// A job can hold this much without a grant.
const FREE_BYTES: usize = 1 << 20;
/// The memory that a job occupies for each byte that it reports. It reports its largest structure, which may be copied
/// as it grows.
const OVERHEAD: u64 = 2;
/// The memory for jobs if the cache leaves less.
const MIN_BYTES: u64 = 32 << 20;
/// The percentages of the limit at which the pressure is high and critical.
const HIGH_PERCENT: u64 = 80;
const CRITICAL_PERCENT: u64 = 90;
/// The maximum age of a measurement of the resident size, while jobs grow and while memory is plentiful.
pub(super) const FRESH: Duration = Duration::from_millis(5);
const FRESH_IF_PLENTIFUL: Duration = Duration::from_millis(100);

/// The memory of a peer server.
#[derive(Clone, Copy, Debug)]
pub struct MemoryBudget {
    /// The limit of the process.
    pub limit_bytes: u64,
    /// The part of it that the segment cache can use.
    pub cache_bytes: u64,
    /// The configured limit of one query.
    pub query_bytes: usize,
}

/// How close the process is to its memory limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pressure {
    Normal,
    /// A principal cannot start a job while another of its jobs computes, only the large job can grow, and no job has
    /// helper threads.
    High,
    /// The jobs of principals with a grant are rejected instead of queued, and the largest job is stopped.
    Critical,
}

/// The grants of all jobs. Sizes are in the bytes that jobs report.
pub(super) struct MemoryPool {
    budget: MemoryBudget,
    large_bytes: usize,
    shared_bytes: usize,
    /// The memory that subscriptions keep between their jobs. It reduces what jobs can share.
    pub(super) retained: Arc<AtomicUsize>,
    grants: Mutex<Grants>,
    released: Condvar,
    epoch: Instant,
    resident: AtomicU64,
    /// When `resident` was measured, in microseconds since `epoch`.
    measured_us: AtomicU64,
}

#[derive(Default)]
struct Grants {
    /// The jobs that have a grant.
    holders: Vec<Job>,
    large: Option<JobId>,
    /// The principal of the latest large job.
    last_large: String,
    waiting: Vec<Job>,
}

/// Whether `job` may hold `bytes` already.
pub(super) fn is_granted(job: &Job, bytes: usize) -> bool {
    bytes <= FREE_BYTES || bytes <= grant(job)
}

fn grant(job: &Job) -> usize {
    job.usage.memory_bytes.load(Relaxed)
}

impl MemoryPool {
    pub(super) fn new(budget: MemoryBudget) -> MemoryPool {
        let MemoryBudget { limit_bytes, cache_bytes, query_bytes } = budget;
        let for_jobs = (limit_bytes - limit_bytes / 8).saturating_sub(cache_bytes).max(MIN_BYTES);
        let total = usize::try_from(for_jobs / OVERHEAD).unwrap_or(usize::MAX);
        let large_bytes = query_bytes.min(total / 4 * 3);
        MemoryPool {
            budget,
            large_bytes,
            shared_bytes: total - large_bytes,
            retained: Arc::default(),
            grants: Mutex::default(),
            released: Condvar::new(),
            epoch: Instant::now(),
            resident: resident().into(),
            measured_us: 0.into(),
        }
    }

    /// The most that one job can hold, and the setting that determines it.
    pub(super) fn job_limit(&self, quota: &Quota) -> (usize, &'static str) {
        match self.large_bytes {
            bytes if quota.memory < bytes => (quota.memory, "quotas.memory"),
            bytes if bytes < self.budget.query_bytes => (bytes, "memory.limit"),
            bytes => (bytes, "limits.bytes"),
        }
    }

    /// The total of all grants, and its maximum.
    pub(super) fn granted(&self) -> (usize, usize) {
        (self.grants().holders.iter().map(grant).sum(), self.large_bytes + self.shareable())
    }

    fn shareable(&self) -> usize {
        self.shared_bytes.saturating_sub(self.retained.load(Relaxed) / OVERHEAD as usize)
    }

    /// Grants `job` at least `bytes`, or its limit if that is less, if this is possible now.
    pub(super) fn try_grow(&self, job: &Job, quota: &Quota, bytes: usize) -> bool {
        let pressure = self.measure(Instant::now(), FRESH);
        self.grow_in(&mut self.grants(), job, quota, bytes, pressure) == Some(true)
    }

    /// Waits for the grant. Fails if the principal's quota is used up, the job is stopped, or it is about to time out.
    pub(super) fn grow(&self, job: &Job, quota: &Quota, bytes: usize) -> Result<(), Rejection> {
        let give_up = job.work.deadline - job.timeout() / 10;
        let mut grants = self.grants();
        grants.waiting.push(job.clone());
        let outcome = loop {
            if job.check_quota().is_err() || job.is_set() || Instant::now() >= give_up {
                break Err(Rejection::Memory);
            }
            if let Some(is_granted) = self.grow_in(&mut grants, job, quota, bytes, self.last_pressure()) {
                break if is_granted { Ok(()) } else { Err(Rejection::MemoryQuota) };
            }
            grants =
                self.released.wait_timeout(grants, POLL_INTERVAL).unwrap_or_else(PoisonError::into_inner).0;
        };
        let at = grants.waiting.iter().position(|other| other.id == job.id).expect("it was added above");
        grants.waiting.remove(at);
        outcome
    }

    /// Whether the job was granted `bytes`; `None` if it may be later.
    fn grow_in(
        &self,
        grants: &mut Grants,
        job: &Job,
        quota: &Quota,
        bytes: usize,
        pressure: Pressure,
    ) -> Option<bool> {
        let (limit, _) = self.job_limit(quota);
        // The margin spares most batches this lock.
        let wanted = bytes.saturating_add(bytes / 4).min(limit).max(grant(job));
        let (mut own, mut own_shared, mut shared) = (wanted, wanted, wanted);
        for other in grants.holders.iter().filter(|other| other.id != job.id) {
            let (is_own, is_shared) = (other.principal() == job.principal(), grants.large != Some(other.id));
            own += grant(other) * usize::from(is_own);
            own_shared += grant(other) * usize::from(is_own && is_shared);
            shared += grant(other) * usize::from(is_shared);
        }
        if own > quota.memory {
            return Some(false);
        }
        // A principal takes at most twice what it leaves free, so something is always left for the next one.
        let shareable = self.shareable();
        let fits = shared <= shareable && own_shared / 2 <= shareable - shared;
        if !(fits && pressure == Pressure::Normal) && grants.large != Some(job.id) {
            // A job that became the large job during a short shortage can return to the shared memory.
            let large = grants.holders.iter().find(|other| grants.large == Some(other.id)).map(grant);
            let is_free = large.is_none_or(|large| {
                pressure == Pressure::Normal && shared - wanted + large <= shareable / 3 * 2
            });
            if !is_free || grants.next_large().is_some_and(|next| next != job.id) {
                return None;
            }
            grants.large = Some(job.id);
            job.principal().clone_into(&mut grants.last_large);
        }
        if job.usage.memory_bytes.swap(wanted, Relaxed) == 0 && wanted > 0 {
            grants.holders.push(job.clone());
        }
        Some(true)
    }

    /// Whether `job` has the only grant, and one large enough to be the cause of the pressure.
    pub(super) fn is_used_up_by(&self, job: &Job) -> bool {
        self.granted().0 == grant(job) && grant(job) as u64 >= self.budget.limit_bytes / 16
    }

    /// Takes back the grant of a job that has freed its memory.
    pub(super) fn release(&self, job: &Job) {
        // After a small job, the allocator's free pages are worth keeping for the next one.
        if grant(job) as u64 >= self.budget.limit_bytes / 64 || job.reason().is_some() {
            release_free();
            self.resident.store(resident(), Relaxed);
        }
        if grant(job) == 0 {
            return;
        }
        let mut grants = self.grants();
        grants.holders.retain(|other| other.id != job.id);
        grants.large.take_if(|large| *large == job.id);
        self.released.notify_all();
    }

    /// Whether the pressure is critical now.
    pub(super) fn is_critical(&self) -> bool {
        self.measure(Instant::now(), FRESH) == Pressure::Critical
    }

    /// As [`MemoryPool::is_critical`], with a new measurement: helper threads may just have freed their memory.
    pub(super) fn is_still_critical(&self) -> bool {
        self.measure(Instant::now(), Duration::ZERO) == Pressure::Critical
    }

    /// Whether the pressure is normal now.
    pub(super) fn is_normal(&self) -> bool {
        self.measure(Instant::now(), FRESH) == Pressure::Normal
    }

    /// The job with the largest grant.
    pub(super) fn largest(&self) -> Option<Job> {
        self.grants().holders.iter().max_by_key(|job| grant(job)).cloned()
    }

    /// The pressure for a job that arrives at `now`.
    pub(super) fn pressure(&self, now: Instant) -> Pressure {
        let is_plentiful = self.resident.load(Relaxed) < self.budget.limit_bytes / 2;
        self.measure(now, if is_plentiful { FRESH_IF_PLENTIFUL } else { FRESH })
    }

    /// The pressure at the latest measurement.
    pub(super) fn last_pressure(&self) -> Pressure {
        match self.resident.load(Relaxed) / (self.budget.limit_bytes / 100).max(1) {
            ..HIGH_PERCENT => Pressure::Normal,
            HIGH_PERCENT..CRITICAL_PERCENT => Pressure::High,
            _ => Pressure::Critical,
        }
    }

    /// The pressure, measured again if the latest measurement is older than `max_age`.
    fn measure(&self, now: Instant, max_age: Duration) -> Pressure {
        let (now_us, before_us) = ((now - self.epoch).as_micros() as u64, self.measured_us.load(Relaxed));
        if now_us.saturating_sub(before_us) >= max_age.as_micros() as u64
            && self.measured_us.compare_exchange(before_us, now_us, Relaxed, Relaxed).is_ok()
        {
            let mut bytes = resident();
            if bytes >= self.budget.limit_bytes / 2 {
                avoid_huge_pages();
            }
            if bytes >= self.budget.limit_bytes / 100 * HIGH_PERCENT {
                release_free();
                bytes = resident();
            }
            self.resident.store(bytes, Relaxed);
        }
        self.last_pressure()
    }

    #[cfg(test)]
    pub(super) fn is_waiting(&self, job: &Job) -> bool {
        self.grants().waiting.iter().any(|other| other.id == job.id)
    }

    fn grants(&self) -> MutexGuard<'_, Grants> {
        self.grants.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Grants {
    /// The waiting job that becomes the large job next. Principals take turns.
    fn next_large(&self) -> Option<JobId> {
        let of_another = self.waiting.iter().find(|job| job.principal() != self.last_large);
        of_another.or(self.waiting.first()).map(|job| job.id)
    }
}
