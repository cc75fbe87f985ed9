//! Bounds the wait for a disk or a store, for a reader that has another source.
//!
//! A blocked system call cannot be interrupted, so the operation runs on a helper thread, which is left behind if it
//! takes too long. No further operation starts until that one returns, so a hung disk holds few threads and delays only
//! the first readers.

use std::collections::BTreeMap;
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use annals_edn::{Code, Error};

use crate::Result;

/// The time for one operation.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(1);
/// How long an idle helper thread is kept.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);

type Job = Box<dyn FnOnce() + Send>;

/// The operations on one disk or store.
#[derive(Default)]
pub(crate) struct Watchdog {
    helpers: Mutex<Helpers>,
}

#[derive(Default)]
struct Helpers {
    idle: Vec<SyncSender<Job>>,
    /// The operations that were left behind, by start. Each holds its token until it returns.
    overdue: BTreeMap<Instant, Weak<()>>,
}

impl Watchdog {
    /// Runs `work`. Returns `None` if it takes longer than `timeout`, or if an earlier operation still hangs.
    pub(crate) fn run<T: Send + 'static>(
        &self,
        timeout: Duration,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        self.run_with_progress(timeout, || 0, work)
    }

    /// As [`Watchdog::run`], but waits for another `timeout` whenever the count `progress` has changed during the last.
    pub(crate) fn run_with_progress<T: Send + 'static>(
        &self,
        timeout: Duration,
        progress: impl Fn() -> u64,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        if self.stalled_for().is_some() {
            return None;
        }
        let (started, token, (sender, result)) = (Instant::now(), Arc::new(()), sync_channel(1));
        let running = Arc::downgrade(&token);
        let helper = self.start(Box::new(move || {
            let _token = token;
            // The caller may have stopped waiting.
            let _ = sender.send(work());
        }));
        let outcome = loop {
            let before = progress();
            match result.recv_timeout(timeout) {
                Err(RecvTimeoutError::Timeout) if progress() != before => {}
                outcome => break outcome,
            }
        };
        match outcome {
            Ok(done) => {
                self.helpers().idle.extend(helper);
                Some(done)
            }
            Err(RecvTimeoutError::Timeout) => {
                self.helpers().overdue.insert(started, running);
                None
            }
            // It has panicked.
            Err(RecvTimeoutError::Disconnected) => None,
        }
    }

    /// Fails while an operation on `what` hangs.
    pub(crate) fn check(&self, what: &str) -> Result<()> {
        let Some(waited) = self.stalled_for() else { return Ok(()) };
        let message = format!("an access to {what} has not completed for {} s", waited.as_secs());
        Err(Error::new(Code::Storage, message).hint("check the disk and the system log"))
    }

    /// The age of the oldest operation that was left behind and has not returned.
    fn stalled_for(&self) -> Option<Duration> {
        let mut helpers = self.helpers();
        helpers.overdue.retain(|_, running| running.strong_count() > 0);
        helpers.overdue.keys().next().map(Instant::elapsed)
    }

    /// Hands `job` to a helper thread, and returns that. If no thread can be started, runs it on this one.
    fn start(&self, mut job: Job) -> Option<SyncSender<Job>> {
        loop {
            let idle = self.helpers().idle.pop();
            let Some(helper) = idle.or_else(spawn_helper) else {
                job();
                return None;
            };
            match helper.send(job) {
                Ok(()) => return Some(helper),
                // That thread has exited after its idle timeout.
                Err(unsent) => job = unsent.0,
            }
        }
    }

    fn helpers(&self) -> MutexGuard<'_, Helpers> {
        self.helpers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn spawn_helper() -> Option<SyncSender<Job>> {
    // Without a buffer, a job is either received or returned to its sender.
    let (helper, jobs) = sync_channel::<Job>(0);
    let work = move || {
        while let Ok(job) = jobs.recv_timeout(IDLE_TIMEOUT) {
            job();
        }
    };
    std::thread::Builder::new().name("annals-read".to_owned()).spawn(work).ok().map(|_| helper)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    #[test]
    fn an_operation_may_take_long_while_there_is_progress() {
        let (watchdog, count, (release, released)) =
            (Watchdog::default(), std::cell::Cell::new(0), sync_channel(1));
        let progress = || {
            if count.replace(count.get() + 1) == 20 {
                release.send(7).unwrap();
            }
            count.get()
        };
        assert_eq!(
            watchdog.run_with_progress(Duration::from_millis(1), progress, move || released.recv()),
            Some(Ok(7))
        );
    }

    #[test]
    fn no_operation_starts_while_an_earlier_one_hangs() {
        let watchdog = Watchdog::default();
        let thread = || watchdog.run(LONG, || std::thread::current().id());
        assert_eq!(thread().unwrap(), thread().unwrap(), "the helper is reused");

        let (release, released) = sync_channel::<()>(0);
        assert_eq!(watchdog.run(Duration::from_millis(1), move || released.recv()), None);
        assert_eq!(watchdog.check("it").unwrap_err().code(), Code::Storage);
        assert_eq!(thread(), None);

        drop(release);
        let deadline = Instant::now() + LONG;
        while thread().is_none() {
            assert!(Instant::now() < deadline, "it has not recovered");
            std::thread::yield_now();
        }
        watchdog.check("it").unwrap();
    }
}
