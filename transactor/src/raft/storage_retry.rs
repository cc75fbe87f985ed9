//! What goes wrong on disks and in stores: what may pass is waited for, what does not keeps its own code.
//!
//! openraft stops a member at the first error of its storage, and knows texts only. So an attempt that may succeed later (a
//! store that hiccups, too many open files, a full disk) is repeated here, with a pause and a warning between. While a
//! member starts that has an end, so that whoever started it hears of it; once it runs, it has none. Waiting keeps no other
//! task of its thread from running.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_transport::Backoff;
use tokio::runtime::{Handle, RuntimeFlavor};

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));
/// How long a start waits for what may pass.
const STARTUP_RETRY_TIMEOUT: Duration = Duration::from_secs(5);

/// The trouble of one member. Clones share it.
#[derive(Clone)]
pub(super) struct StorageRetry {
    inner: Arc<Inner>,
}

struct Inner {
    /// How long a start waits.
    startup_timeout: Duration,
    started: AtomicBool,
    /// What stopped it.
    fatal: Mutex<Option<Error>>,
}

impl Default for StorageRetry {
    fn default() -> Self {
        Self::with_startup_timeout(STARTUP_RETRY_TIMEOUT)
    }
}

impl StorageRetry {
    fn with_startup_timeout(startup_timeout: Duration) -> Self {
        Self {
            inner: Arc::new(Inner {
                startup_timeout,
                started: AtomicBool::new(false),
                fatal: Mutex::default(),
            }),
        }
    }

    /// The member has started: from now on what may pass is waited for without end.
    pub(super) fn mark_started(&self) {
        self.inner.started.store(true, Ordering::Relaxed);
    }

    /// What stopped the member, if it was told here.
    pub(super) fn fatal(&self) -> Option<Error> {
        self.inner.fatal.lock().ok().and_then(|mut fatal| fatal.take())
    }

    /// Notes what stops the member, and hands it to openraft.
    pub(super) fn record_fatal(&self, error: Error) -> io::Error {
        let told = io::Error::other(error.to_string());
        if let Ok(mut fatal) = self.inner.fatal.lock() {
            *fatal = Some(error);
        }
        told
    }

    /// Repeats `attempt`, which may block, as long as its error `is_retryable`.
    ///
    /// # Errors
    /// The last one.
    pub(super) async fn run<T>(
        &self,
        what: &str,
        is_retryable: impl Fn(&Error) -> bool,
        mut attempt: impl FnMut() -> Result<T, Error>,
    ) -> Result<T, Error> {
        let (mut backoff, mut waited) = (BACKOFF, Duration::ZERO);
        loop {
            let error = match run_blocking(&mut attempt) {
                Ok(done) => return Ok(done),
                Err(error) => error,
            };
            let may_retry = self.inner.started.load(Ordering::Relaxed) || waited < self.inner.startup_timeout;
            if !may_retry || !is_retryable(&error) {
                return Err(error);
            }
            tracing::warn!(%error, hint = error.hint_text(), "{what} failed; retrying");
            let pause = backoff.pause();
            tokio::time::sleep(pause).await;
            waited += pause;
        }
    }
}

/// Whether the trouble of a disk or a store may be over later.
pub(super) fn is_transient(error: &Error) -> bool {
    matches!(error.code(), Code::SegmentUnavailable | Code::Storage | Code::DiskFull)
}

/// Runs what may take long without holding up the tasks that wait for this thread, Raft's own among them.
pub(crate) fn run_blocking<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hiccup(code: Code) -> Error {
        Error::new(code, "for now")
    }

    #[tokio::test]
    async fn a_running_member_outlasts_a_hiccup_and_a_starting_one_gives_up() {
        let retry = StorageRetry::with_startup_timeout(Duration::ZERO);
        let failed = retry.run("it", is_transient, || Err::<(), _>(hiccup(Code::Storage))).await;
        assert_eq!(failed.unwrap_err().code(), Code::Storage);
        retry.mark_started();
        let mut left = 2;
        let attempt = || {
            left -= 1;
            if left == 0 { Ok(()) } else { Err(hiccup(Code::SegmentUnavailable)) }
        };
        retry.run("it", is_transient, attempt).await.unwrap();
    }

    #[tokio::test]
    async fn damage_is_not_waited_for() {
        let retry = StorageRetry::default();
        retry.mark_started();
        let mut attempts = 0;
        let attempt = || {
            attempts += 1;
            Err::<(), _>(hiccup(Code::DataLoss))
        };
        assert!(retry.run("it", is_transient, attempt).await.is_err());
        assert_eq!(attempts, 1);
    }
}
