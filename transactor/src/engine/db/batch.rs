//! Writes the indexes of several databases through one sink, so that they share their syncs.

use annals_db::Db;
use annals_db::build::{Pace, SegmentSink, build_with_small_leaves};
use annals_db::segment::{Build, Hash};
use annals_edn::Error;
use annals_store::Background;
use annals_store::Store;
use annals_store::parallel::in_parts;

use crate::engine::IndexJob;
use crate::engine::job_progress::JobProgress;
use crate::machine::RootRef;

/// Fewer jobs would share too few syncs.
const MIN_JOBS_PER_THREAD: usize = 16;
/// In a batch of this many jobs, each adds little to its database, and writes leaves of [`SMALL_LEAF_BYTES`].
const MANY_JOBS: usize = 64;
const SMALL_LEAF_BYTES: usize = 32 << 10;

/// The segments of a batch. Its roots are written last, once everything that they refer to is durable.
struct Batch<'a> {
    sink: &'a mut dyn SegmentSink,
    roots: Vec<(Hash, Vec<u8>)>,
    has_small_leaves: bool,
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

/// The number of threads for a batch of `jobs`. Even on two cores, some compute while others wait for the disk.
fn threads(store: &Store, jobs: usize) -> usize {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    (jobs / MIN_JOBS_PER_THREAD).min((cores / 2).max(4)).max(store.concurrency())
}

/// Returns a result for each job, in order. The segments of those that succeeded are durable.
pub(super) fn build(store: &Store, jobs: &[(Db, IndexJob)]) -> Vec<Result<RootRef, Error>> {
    // In a bucket, each additional object would be a request.
    let has_small_leaves = jobs.len() >= MANY_JOBS && store.concurrency() == 1;
    in_parts(jobs, threads(store, jobs.len()), |jobs| build_part(store, jobs, has_small_leaves))
}

fn build_part(store: &Store, jobs: &[(Db, IndexJob)], has_small_leaves: bool) -> Vec<Result<RootRef, Error>> {
    let (mut sink, _background) = (store.sink(), Background::begin());
    let mut batch = Batch { sink: &mut sink, roots: Vec::new(), has_small_leaves, failure: None };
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
        let has_small_leaves = self.has_small_leaves;
        let mut sink = JobSink { batch: self, progress: &job.progress, is_root_next: false };
        let hash = match has_small_leaves {
            true => build_with_small_leaves(value, build, job.lineage, SMALL_LEAF_BYTES, &mut sink)?,
            false => annals_db::build::build(value, build, job.lineage, &mut sink)?,
        };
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

    fn is_local(&self) -> bool {
        self.batch.sink.is_local()
    }

    fn accepts_word_indexes(&self) -> bool {
        true
    }

    fn accepts_id_levels(&self) -> bool {
        true
    }

    fn note_read(&mut self) -> Result<(), Error> {
        self.progress.note_read()
    }

    fn pace(&self) -> Pace {
        Pace::new(annals_transport::runtime::give_way)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use annals_db::{Incarnation, Lineage, Options, T};

    use super::*;
    use crate::engine::db::DbEngine;
    use crate::engine::{Engine, Request};

    /// A sink whose leaves are not split, like that of a bucket.
    struct Unsplit<S>(S);

    impl<S: SegmentSink> SegmentSink for Unsplit<S> {
        fn put(&mut self, hash: Hash, stored: &[u8]) -> Result<(), Error> {
            self.0.put(hash, stored)
        }

        fn flush(&mut self) -> Result<(), Error> {
            self.0.flush()
        }
    }

    fn build_full_leaves(store: &Store, (value, job): (Db, IndexJob)) -> RootRef {
        let mut sink = Unsplit(store.sink());
        let mut batch = Batch { sink: &mut sink, roots: Vec::new(), has_small_leaves: false, failure: None };
        let root = batch.add(store, &value, &job).unwrap();
        batch.finish().unwrap();
        root
    }

    /// Indexes each of 30 documents with a job of its own. Returns the bytes written, and the database.
    fn index_each(store: &Store, build: impl Fn((Db, IndexJob)) -> RootRef) -> (u64, Db) {
        let (incarnation, progress) = (Incarnation(7), Arc::<JobProgress>::default());
        let (mut db, mut rng) = (
            Db::empty(incarnation, Options::default()),
            fastrand::Rng::with_seed(annals_seeds::first_seed(1)),
        );
        for number in 1..=30 {
            let text: String = (0..8_000).map(|_| rng.alphabetic()).collect();
            let request = Request::new(number.into(), format!("[{{:db/doc \"{text}\"}}]").into());
            let after = DbEngine::default()
                .evaluate(&db, &annals_transactions::Evaluation::new(&request, 1))
                .unwrap()
                .after;
            let (lineage, progress) = (Lineage::default(), progress.clone());
            let job = IndexJob { incarnation, build: number, base: None, number, lineage, progress };
            let root = build((after, job));
            db = Db::open(store.open_root(incarnation, Hash(root.hash)).unwrap().0);
        }
        (progress.written(), db)
    }

    #[test]
    fn small_leaves_hold_the_same_data_and_are_cheaper_to_rewrite() {
        let directory = tempfile::tempdir().unwrap();
        let store = Store::own(directory.path(), Arc::new(|_: &[_]| Ok(Vec::new()))).unwrap();
        let [(small_bytes, small), (usual_bytes, usual)] = [true, false]
            .map(|it| index_each(&store, |job| build_part(&store, &[job], it).remove(0).unwrap()));
        let (full_bytes, _) = index_each(&store, |job| build_full_leaves(&store, job));
        assert!(3 * small_bytes < full_bytes, "{small_bytes} and {full_bytes}");
        // In a directory, the usual leaves are split at twice the size of the small ones.
        assert!(3 * small_bytes < 2 * usual_bytes, "{small_bytes} and {usual_bytes}");
        let rows = |db: &Db| db.base().unwrap().base_level().current(annals_db::Index::Eavt).len();
        assert_eq!((rows(&small), rows(&usual)), (30, 30));
        assert_eq!(small.log(T(1), T(31), 30).unwrap(), usual.log(T(1), T(31), 30).unwrap());
    }
}
