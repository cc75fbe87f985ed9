//! Writes the indexes of several databases through one sink, so that they share their syncs.

use annals_db::Db;
use annals_db::build::{Pace, SegmentSink};
use annals_db::segment::{Build, Hash};
use annals_edn::Error;
use annals_store::Store;

use crate::engine::IndexJob;
use crate::engine::job_progress::JobProgress;
use crate::machine::RootRef;

/// Fewer jobs would share too few syncs.
const MIN_JOBS_PER_THREAD: usize = 16;

/// The segments of a batch. Its roots are written last, once everything that they refer to is durable.
struct Batch<'a> {
    sink: &'a mut dyn SegmentSink,
    roots: Vec<(Hash, Vec<u8>)>,
    /// The first error of the sink. It fails all jobs, because any of their segments may be lost.
    failure: Option<Error>,
}

/// The sink of one job of a batch.
struct JobSink<'a, 'b> {
    batch: &'a mut Batch<'b>,
    progress: &'a JobProgress,
    /// A job flushes before it writes its root.
    is_root_next: bool,
}

/// The number of threads for a batch of `jobs`. Even on two cores, one can compute while another waits for a sync.
pub(super) fn threads(store: &Store, jobs: usize) -> usize {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    (jobs / MIN_JOBS_PER_THREAD).min((cores / 2).max(2)).max(store.concurrency())
}

/// Returns a result for each job, in order. The segments of those that succeeded are durable.
pub(super) fn build(store: &Store, jobs: &[(Db, IndexJob)]) -> Vec<Result<RootRef, Error>> {
    let mut sink = store.sink();
    let mut batch = Batch { sink: &mut sink, roots: Vec::new(), failure: None };
    let built: Vec<_> = jobs.iter().map(|(value, job)| batch.add(store, value, job)).collect();
    if let Err(error) = batch.finish() {
        return vec![Err(error); jobs.len()];
    }
    built.iter().flatten().for_each(|root| store.claim(Hash(root.hash)));
    built
}

impl Batch<'_> {
    fn add(&mut self, store: &Store, value: &Db, job: &IndexJob) -> Result<RootRef, Error> {
        self.failure.clone().map_or(Ok(()), Err)?;
        if let Some(base) = value.base() {
            // The new root reuses segments of the old one, which a newly configured store may not have yet.
            store.fill(base.hash, false)?;
        }
        let build = Build { incarnation: job.incarnation, raft_index: job.build };
        let mut sink = JobSink { batch: self, progress: &job.progress, is_root_next: false };
        let hash = annals_db::build::build(value, build, job.lineage, &mut sink)?;
        Ok(RootRef { number: job.number, hash: hash.0, covers_t: value.basis().0, lineage: job.lineage })
    }

    fn finish(self) -> Result<(), Error> {
        self.failure.map_or(Ok(()), Err)?;
        self.sink.flush()?;
        self.roots.iter().try_for_each(|(hash, stored)| self.sink.put(*hash, stored))?;
        self.sink.flush()
    }
}

impl SegmentSink for JobSink<'_, '_> {
    fn put(&mut self, hash: Hash, stored: &[u8]) -> Result<(), Error> {
        self.progress.add(stored.len())?;
        if self.is_root_next {
            self.batch.roots.push((hash, stored.to_vec()));
            return Ok(());
        }
        self.batch.sink.put(hash, stored).inspect_err(|error| self.batch.failure = Some(error.clone()))
    }

    fn flush(&mut self) -> Result<(), Error> {
        self.is_root_next = true;
        Ok(())
    }

    fn pace(&self) -> Pace {
        Pace::new(annals_transport::process::runtime::give_way)
    }
}
