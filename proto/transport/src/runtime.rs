//! tokio runtimes that keep working when the process cannot start more threads.
//!
//! tokio panics if blocking work finds the pool empty and no thread can be started. Each runtime therefore keeps one
//! thread in its pool, for which such work can wait.

use std::cell::Cell;
use std::io;
use std::time::{Duration, Instant};

use annals_edn::{Code, Error};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

/// An idle thread exits after this time. tokio uses its threads in turn, and the allocator keeps several MiB for each. With
/// a long time, a few calls per second would keep the hundreds of threads that one stall of the store has started.
const THREAD_KEEP_ALIVE: Duration = Duration::from_secs(2);

/// The threads that a server needs in addition to one per core: for Raft, its log, indexing, segments, output and
/// blocking work.
const SERVER_THREADS: usize = 13;

/// Yields to threads that are waiting for this core. Long computations should call it often. Otherwise a thread that
/// has just woken waits for the end of a time slice, which is as long as ten small calls.
///
/// Unlike a low priority, this cannot starve the caller: it yields at most four fifths of its time.
pub fn give_way() {
    /// The minimum work time between two yields.
    const TURN: Duration = Duration::from_micros(30);
    /// The maximum ratio of wait time to work time.
    const MAX_WAIT_RATIO: u32 = 4;
    /// The wait time that is allowed before the ratio applies.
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

/// Checks that this process can start as many threads as a server needs. Some dependencies panic if it cannot.
///
/// # Errors
/// `CONFIG`, with the number of threads available.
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
    // A thread still counts toward the limit for a moment after it exits.
    for _ in 0..100 {
        if running() <= before {
            break;
        }
        std::thread::sleep(Duration::from_micros(100));
    }
    let Some(error) = refusal else { return Ok(()) };
    let message = format!("this process can start only {given} threads, but requires {needed}: {error}");
    let hint =
        "raise the task limit: `pids.max` of the cgroup, `TasksMax` of the systemd unit, or `ulimit -u`";
    Err(Error::new(Code::Config, message).hint(hint).with("limit", given).with("seen", needed))
}

/// Threads of this process, where the system tells.
fn running() -> usize {
    std::fs::read_dir("/proc/self/task").map_or(0, Iterator::count)
}

/// Builds the runtime with all drivers.
///
/// # Errors
/// Fails if a thread or file descriptor cannot be allocated.
pub fn start(builder: &mut Builder) -> io::Result<Runtime> {
    let runtime = builder.enable_all().thread_keep_alive(THREAD_KEEP_ALIVE).build()?;
    runtime.spawn(keep_one_thread());
    Ok(runtime)
}

/// A single-threaded runtime for work that must not delay the main runtime. It shuts down when dropped.
pub struct SideRuntime(Option<Runtime>);

impl SideRuntime {
    /// Starts the runtime on a thread called `name`.
    pub fn start(name: &str) -> io::Result<Self> {
        start(Builder::new_multi_thread().worker_threads(1).thread_name(name)).map(Some).map(Self)
    }

    /// Runs `task` on this runtime.
    pub fn spawn<F: Future<Output: Send> + Send + 'static>(&self, task: F) -> JoinHandle<F::Output> {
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
