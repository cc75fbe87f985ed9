//! Progress of running index jobs, for rejections that ask the client to wait for one.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use annals_db::Incarnation;
use annals_edn::{Code, Error};

use crate::engine::job_progress::JobProgress;

/// The jobs running on any member, by database.
#[derive(Default)]
pub(super) struct IndexJobs(Mutex<HashMap<Incarnation, Weak<JobProgress>>>);

impl IndexJobs {
    /// Tracks a job until its progress is dropped.
    pub(super) fn follow(&self, incarnation: Incarnation, progress: &Arc<JobProgress>) {
        let mut jobs = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        jobs.retain(|_, job| job.strong_count() > 0);
        jobs.insert(incarnation, Arc::downgrade(progress));
    }

    /// Adds the job's progress to a rejection that depends on an index job.
    pub(super) fn with_progress(&self, error: Error, incarnation: Incarnation) -> Error {
        let waits = error.code() == Code::Overloaded && error.detail("attribute").is_some();
        if !waits {
            return error;
        }
        let jobs = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(job) = jobs.get(&incarnation).and_then(Weak::upgrade) else {
            return error.hint("try again shortly: an index job will start automatically");
        };
        let (seconds, bytes) = (job.elapsed().as_secs(), job.written());
        let mebibytes = bytes >> 20;
        error
            .hint(format!(
                "try again when the index job has finished: it has run for {seconds} s and written \
                 {mebibytes} MiB"
            ))
            .with("index_job_seconds", seconds)
            .with("index_job_bytes", bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::job_progress::CancelOnDrop;

    #[test]
    fn a_refusal_tells_how_far_the_job_is_that_it_waits_for() {
        let (jobs, database) = (IndexJobs::default(), Incarnation(7));
        let refusal = || Error::new(Code::Overloaded, "still being indexed").with("attribute", ":a/b");
        let hint = |error: Error| error.hint_text().map(str::to_owned).unwrap_or_default();
        let job = Arc::new(JobProgress::default());
        jobs.follow(database, &job);
        job.add(3 << 20).expect("it is not cancelled");
        assert!(hint(jobs.with_progress(refusal(), database)).ends_with("written 3 MiB"));
        assert!(hint(jobs.with_progress(refusal(), Incarnation(8))).contains("will start automatically"));
        drop(CancelOnDrop::for_job(&job));
        assert_eq!(job.add(1).unwrap_err().code(), Code::Cancelled);
        drop(job);
        assert!(hint(jobs.with_progress(refusal(), database)).contains("will start automatically"));
        assert_eq!(hint(jobs.with_progress(Error::new(Code::Overloaded, "too much"), database)), "");
    }
}
