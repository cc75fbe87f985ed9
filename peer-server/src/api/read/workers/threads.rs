//! Hands admitted reads to blocking threads.
//!
//! Waking a thread is a large part of a point read. The reads that one task starts together, such as the calls of a
//! multiplexed message, therefore share threads while recent reads have been short. Those that end up behind a long one
//! get their own after [`MAX_WAIT`].

use std::cell::RefCell;
use std::collections::VecDeque;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use tokio::task::{self, spawn_blocking};

/// A thread gets reads that are expected to take this long together.
const SHARE_US: usize = 400;
/// How long reads wait for threads that make no progress.
const MAX_WAIT: Duration = Duration::from_millis(1);

/// Runs reads on the blocking threads of the current runtime.
#[derive(Clone, Default)]
pub(super) struct Threads {
    /// A moving average of the duration of reads, at most [`SHARE_US`].
    recent_us: Arc<AtomicUsize>,
}

#[derive(Default)]
struct Batch {
    reads: VecDeque<Box<dyn FnOnce() + Send>>,
    /// It takes no more reads.
    is_dispatched: bool,
}

thread_local! {
    /// The latest batch that was opened on this thread, and its task.
    static OPEN: RefCell<Option<(task::Id, Weak<Mutex<Batch>>)>> = const { RefCell::new(None) };
}

impl Threads {
    pub(super) fn run(&self, read: impl FnOnce() + Send + 'static) {
        let Some(task) = task::try_id() else { return drop(spawn_blocking(read)) };
        let open = OPEN.with_borrow(|open| open.as_ref().filter(|(owner, _)| *owner == task)?.1.upgrade());
        if let Some(mut batch) = open.as_deref().map(lock).filter(|batch| !batch.is_dispatched) {
            return batch.reads.push_back(Box::new(read));
        }
        let batch = Arc::<Mutex<Batch>>::default();
        lock(&batch).reads.push_back(Box::new(read));
        OPEN.set(Some((task, Arc::downgrade(&batch))));
        // The runtime usually runs the new task as soon as this one waits.
        task::spawn(self.clone().dispatch(batch));
    }

    async fn dispatch(self, batch: Arc<Mutex<Batch>>) {
        lock(&batch).is_dispatched = true;
        let reads = lock(&batch).reads.len();
        let threads = (reads * self.recent_us.load(Relaxed)).div_ceil(SHARE_US).max(1);
        (0..threads).for_each(|_| self.start(batch.clone()));
        let mut waiting = reads - threads;
        while waiting > 0 {
            tokio::time::sleep(MAX_WAIT).await;
            let before = std::mem::replace(&mut waiting, lock(&batch).reads.len());
            if waiting == before {
                return (0..waiting).for_each(|_| self.start(batch.clone()));
            }
        }
    }

    fn start(&self, batch: Arc<Mutex<Batch>>) {
        let recent_us = self.recent_us.clone();
        spawn_blocking(move || {
            for read in std::iter::from_fn(|| lock(&batch).reads.pop_front()) {
                let started = Instant::now();
                read();
                let taken_us = started.elapsed().as_micros().min(SHARE_US as u128) as usize;
                recent_us.store((7 * recent_us.load(Relaxed) + taken_us).div_ceil(8), Relaxed);
            }
        });
    }
}

fn lock(batch: &Mutex<Batch>) -> MutexGuard<'_, Batch> {
    batch.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    #[tokio::test]
    async fn reads_of_one_batch_run_while_others_block_or_panic() {
        let (done, mut finished) = tokio::sync::mpsc::unbounded_channel();
        task::spawn(async move {
            let (threads, all_running) = (Threads::default(), Arc::new(Barrier::new(5)));
            threads.run(|| std::panic::resume_unwind(Box::new(())));
            for (all_running, done) in vec![(all_running, done); 5] {
                threads.run(move || done.send(all_running.wait()).unwrap());
            }
        });
        for _ in 0..5 {
            assert!(finished.recv().await.is_some());
        }
    }
}
