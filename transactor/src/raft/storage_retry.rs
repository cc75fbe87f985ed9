//! Retries transient storage errors, and preserves the error code of permanent ones.
//!
//! openraft stops a member at its first storage error and keeps only the error's text. Operations that may succeed
//! later (a store outage, too many open files, a full disk) are therefore retried here, with backoff and a warning.
//! During startup, retries have a timeout, so that the operator sees the error; afterwards they continue indefinitely.
//! Waiting does not block other tasks on the thread.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_transport::Backoff;
use tokio::runtime::{Handle, RuntimeFlavor};

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));
/// How long transient errors are retried during startup.
const STARTUP_RETRY_TIMEOUT: Duration = Duration::from_secs(5);

/// The retry state of one member. Clones share it.
#[derive(Clone)]
pub(super) struct StorageRetry {
    inner: Arc<Inner>,
}

struct Inner {
    /// How long transient errors are retried during startup.
    startup_timeout: Duration,
    started: AtomicBool,
    /// The error that stopped the member.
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

    /// Marks the end of startup. From now on, transient errors are retried indefinitely.
    pub(super) fn mark_started(&self) {
        self.inner.started.store(true, Ordering::Relaxed);
    }

    /// Takes the error that stopped the member, if it was recorded.
    pub(super) fn fatal(&self) -> Option<Error> {
        self.inner.fatal.lock().ok().and_then(|mut fatal| fatal.take())
    }

    /// Records an error that stops the member, and converts it for openraft.
    pub(super) fn record_fatal(&self, error: Error) -> io::Error {
        let told = io::Error::other(error.to_string());
        if let Ok(mut fatal) = self.inner.fatal.lock() {
            *fatal = Some(error);
        }
        told
    }

    /// Repeats `attempt`, which may block, while its error `is_retryable`.
    ///
    /// # Errors
    /// The error of the last attempt.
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

/// Whether a disk or store error may go away on its own.
pub(super) fn is_transient(error: &Error) -> bool {
    matches!(error.code(), Code::SegmentUnavailable | Code::Storage | Code::DiskFull)
}

/// Runs slow work without blocking the other tasks of this thread, including Raft's own.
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
