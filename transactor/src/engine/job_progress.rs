//! Progress and cancellation of an index job.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use annals_edn::{Code, Error};

/// The progress of an index job, shared between the job and its observers.
#[derive(Debug)]
pub struct JobProgress {
    begun: Instant,
    written: AtomicU64,
    /// The seconds since `begun` at the last read.
    read_at: AtomicU64,
    cancelled: AtomicBool,
}

impl Default for JobProgress {
    fn default() -> Self {
        Self {
            begun: Instant::now(),
            written: AtomicU64::new(0),
            read_at: AtomicU64::new(0),
            cancelled: AtomicBool::new(false),
        }
    }
}

impl JobProgress {
    /// The time since the job started.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.begun.elapsed()
    }

    /// The number of bytes written.
    #[must_use]
    pub fn written(&self) -> u64 {
        self.written.load(Ordering::Relaxed)
    }

    /// Records the progress that another member reports.
    pub(crate) fn note(&self, written: u64) {
        self.written.store(written, Ordering::Relaxed);
    }

    /// Records that the job is reading. Each second of that counts as a byte, because a leader of any release abandons a
    /// job whose bytes stop growing.
    ///
    /// # Errors
    /// `CANCELLED` if the job was cancelled.
    pub(crate) fn note_read(&self) -> Result<(), Error> {
        let now = self.elapsed().as_secs();
        self.add(usize::from(self.read_at.fetch_max(now, Ordering::Relaxed) < now))
    }

    /// Adds `bytes` to the number of bytes written.
    ///
    /// # Errors
    /// `CANCELLED` if the job was cancelled.
    pub fn add(&self, bytes: usize) -> Result<(), Error> {
        if self.cancelled.load(Ordering::Relaxed) {
            return Err(Error::new(Code::Cancelled, "the index job was cancelled"));
        }
        self.written.fetch_add(bytes as u64, Ordering::Relaxed);
        Ok(())
    }
}

/// Cancels a job when dropped. The task that awaits the job holds it.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_that_only_reads_makes_progress_and_can_be_cancelled() {
        let begun = Instant::now().checked_sub(Duration::from_secs(2)).unwrap();
        let job = Arc::new(JobProgress { begun, ..JobProgress::default() });
        job.note_read().unwrap();
        assert_eq!(job.written(), 1);
        drop(CancelOnDrop::for_job(&job));
        assert_eq!(job.note_read().unwrap_err().code(), Code::Cancelled);
    }
}
