//! How far an index job is, and whether anybody waits for it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use annals_edn::{Code, Error};

/// Shared between the job and whoever asks for it.
#[derive(Debug)]
pub struct JobProgress {
    begun: Instant,
    written: AtomicU64,
    cancelled: AtomicBool,
}

impl Default for JobProgress {
    fn default() -> Self {
        Self { begun: Instant::now(), written: AtomicU64::new(0), cancelled: AtomicBool::new(false) }
    }
}

impl JobProgress {
    /// How long it runs.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.begun.elapsed()
    }

    /// Bytes that it has written.
    #[must_use]
    pub fn written(&self) -> u64 {
        self.written.load(Ordering::Relaxed)
    }

    /// Notes what another member says of it.
    pub(crate) fn note(&self, written: u64) {
        self.written.store(written, Ordering::Relaxed);
    }

    /// Notes `bytes` more.
    ///
    /// # Errors
    /// `CANCELLED`: nobody waits for it any more.
    pub fn add(&self, bytes: usize) -> Result<(), Error> {
        if self.cancelled.load(Ordering::Relaxed) {
            return Err(Error::new(Code::Cancelled, "the index job was cancelled"));
        }
        self.written.fetch_add(bytes as u64, Ordering::Relaxed);
        Ok(())
    }
}

/// Ends a job when dropped: whoever waits for it holds this.
pub(crate) struct CancelOnDrop(Arc<JobProgress>);

impl CancelOnDrop {
    pub(crate) fn for_job(progress: &Arc<JobProgress>) -> Self {
        Self(Arc::clone(progress))
    }
}

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.cancelled.store(true, Ordering::Relaxed);
    }
}
