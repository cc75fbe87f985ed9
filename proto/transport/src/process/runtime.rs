//! Runtimes that go on while the system gives the process no further thread.
//!
//! Work that blocks takes a thread of its runtime's pool, and tokio panics when the pool is empty and no thread can be
//! started. So one thread stays in every pool, and such work waits for it then.

use std::cell::Cell;
use std::io;
use std::time::{Duration, Instant};

use annals_edn::{Code, Error};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

/// A thread that has had nothing to do for so long ends.
const THREAD_KEEP_ALIVE: Duration = Duration::from_secs(60);

/// Threads of a server beside those that there are one a core of: for Raft, its log, indexes, segments, output, blocking.
const SERVER_THREADS: usize = 13;

/// Lets threads go first that wait for this core; for long work to call often. The system would let one that has just
/// woken wait for the end of a time slice, which is as long as ten small calls take.
///
/// Unlike a low priority this starves nobody: a thread gives away four fifths of its time at most.
pub fn give_way() {
    /// Work between two offers, at least.
    const TURN: Duration = Duration::from_micros(30);
    /// How many times its work it may wait.
    const MAX_WAIT_RATIO: u32 = 4;
    /// What may be given away at once, before work is due.
    const CREDIT: Duration = Duration::from_millis(10);
    thread_local! {
        /// When this thread got its core back, and how much more it has waited than that.
        static LAST: Cell<(Instant, Duration)> = Cell::new((Instant::now(), Duration::ZERO));
    }
    let (since, waited) = LAST.get();
    let worked = since.elapsed();
    if worked >= TURN && waited < CREDIT + worked * MAX_WAIT_RATIO {
        std::thread::yield_now();
        let now = Instant::now();
        LAST.set((now, waited.saturating_sub(worked * MAX_WAIT_RATIO) + (now - since - worked)));
    }
}

/// Makes sure that the system gives this process the threads that a server starts: libraries below us panic where it
/// does not.
///
/// # Errors
/// `CONFIG`, with the number of threads that there are.
pub fn need_threads() -> Result<(), Error> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let needed = cores + SERVER_THREADS;
    let before = running();
    let mut threads = Vec::new();
    let refusal = loop {
        if threads.len() == needed {
            break None;
        }
        match std::thread::Builder::new().spawn(std::thread::park) {
            Ok(thread) => threads.push(thread),
            Err(error) => break Some(error),
        }
    };
    let given = threads.len();
    for thread in threads {
        thread.thread().unpark();
        drop(thread.join());
    }
    // One counts for a moment after it has ended.
    for _ in 0..100 {
        if running() <= before {
            break;
        }
        std::thread::sleep(Duration::from_micros(100));
    }
    let Some(error) = refusal else { return Ok(()) };
    let message = format!("the system gives this process {given} threads, and it needs {needed}: {error}");
    let hint =
        "raise the limit of tasks: `pids.max` of the control group, `TasksMax` of the unit, `ulimit -u`";
    Err(Error::new(Code::Config, message).hint(hint).with("limit", given).with("seen", needed))
}

/// Threads of this process, where the system tells.
fn running() -> usize {
    std::fs::read_dir("/proc/self/task").map_or(0, Iterator::count)
}

/// Builds the runtime with all drivers.
///
/// # Errors
/// The system gives no thread, or no descriptor.
pub fn start(builder: &mut Builder) -> io::Result<Runtime> {
    let runtime = builder.enable_all().thread_keep_alive(THREAD_KEEP_ALIVE).build()?;
    runtime.spawn(keep_one_thread());
    Ok(runtime)
}

/// One thread for work that is not to hold up that of the process's own runtime. It ends when dropped.
pub(crate) struct SideRuntime(Option<Runtime>);

impl SideRuntime {
    pub(crate) fn start(name: &str) -> io::Result<Self> {
        start(Builder::new_multi_thread().worker_threads(1).thread_name(name)).map(Some).map(Self)
    }

    pub(crate) fn spawn<F: Future<Output: Send> + Send + 'static>(&self, task: F) -> JoinHandle<F::Output> {
        self.0.as_ref().expect("it is there until it is dropped").spawn(task)
    }
}

impl Drop for SideRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            // It may be dropped by a task, which must not wait.
            runtime.shutdown_background();
        }
    }
}

async fn keep_one_thread() {
    while tokio::task::spawn_blocking(|| {}).await.is_ok() {
        tokio::time::sleep(THREAD_KEEP_ALIVE / 4).await;
    }
}
