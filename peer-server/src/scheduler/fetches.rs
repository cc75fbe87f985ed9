//! How a job waits for a segment from a bucket or a transactor.
//!
//! It stops waiting when it is cancelled or times out. Meanwhile it needs no core, so it is outside its principal's
//! window. While the store is stalled, such jobs also give up their workers to queued ones, which may not need the store.

use std::time::{Duration, Instant};

use annals_edn::{Code, Error};
use annals_peer::store::cache::{FetchStatus, Supervised, Waiter};

use super::{Job, Rejection, State};
use crate::Result;

/// How long a job waits between two checks. Most fetches end before the first.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The worker of a job.
pub(super) struct Worker(pub(super) Job);

/// A helper thread of a parallel query.
struct Helper(Job);

impl Job {
    /// Makes the fetches of this thread, which is the job's worker, depend on the job until the result is dropped.
    pub(crate) fn supervise_worker(&self) -> Supervised {
        Supervised::begin(Worker(self.clone()))
    }

    /// The same for a helper thread.
    pub(super) fn supervise_helper(&self) -> Supervised {
        Supervised::begin(Helper(self.clone()))
    }

    /// Polls until the fetch is done or the job is stopped.
    fn await_fetch(&self, poll: &dyn Fn(Duration) -> FetchStatus, on_stall: impl Fn()) -> Result<()> {
        let mut status = poll(Duration::ZERO);
        while status != FetchStatus::Done {
            if status == FetchStatus::Stalled {
                on_stall();
            }
            if Instant::now() >= self.work.deadline {
                self.stop(Error::new(
                    Code::DeadlineExceeded,
                    "the read timed out while waiting for the store",
                ));
            }
            if self.check_quota().is_err() || self.is_set() {
                // The client gets the reason of the job instead.
                return Err(Error::new(Code::Cancelled, "the request was cancelled"));
            }
            status = poll(CHECK_INTERVAL);
        }
        Ok(())
    }
}

impl Waiter for Worker {
    fn wait(&self, poll: &dyn Fn(Duration) -> FetchStatus) -> Result<()> {
        let Worker(job) = self;
        if poll(CHECK_INTERVAL) == FetchStatus::Done {
            return Ok(());
        }
        let (scheduler, _) = job.scheduled.get().expect("a job with a worker has been admitted");
        let _paused = scheduler.admission.pause(job, scheduler.memory.last_pressure());
        let give_way = || {
            if !job.is_set() && scheduler.admission.needs_worker_of(job) {
                job.stop(scheduler.reject(Rejection::StalledStore));
            }
        };
        job.waiting(State::WaitingForStore, || job.await_fetch(poll, give_way))
    }
}

impl Waiter for Helper {
    fn wait(&self, poll: &dyn Fn(Duration) -> FetchStatus) -> Result<()> {
        self.0.await_fetch(poll, || {})
    }
}
