//! Measures CPU time, and divides it into turns on a core. A thread that has used the CPU time of one turn waits until
//! its principal's next turn begins.
//!
//! Only CPU time counts, so a job that waits for segments or for its client is not slowed further.

use std::cell::Cell;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

use super::cores::CpuTime;
use super::{Job, JobId, POLL_INTERVAL};

/// The CPU time of one turn. The first turn of a job is free.
pub(super) const TURN: Duration = Duration::from_millis(10);
/// Reading the CPU time is a system call, so it is done at most once per interval.
const LOOK_INTERVAL: Duration = Duration::from_millis(1);
/// A thread reports its waits for a core at most once per interval, because it has to read a file.
const REPORT_INTERVAL: Duration = Duration::from_millis(100);

/// The waits for a core that threads have reported, in nanoseconds.
static WAITED_NS: AtomicU64 = AtomicU64::new(0);

/// The CPU time of the process, and the waits that its threads have reported.
pub(super) fn of_process() -> CpuTime {
    CpuTime { ran: cpu_time(ClockId::ProcessCPUTime), waited: Duration::from_nanos(WAITED_NS.load(Relaxed)) }
}

/// Reports for how long this thread has waited for a core since its previous report. Only Linux measures that.
pub(super) fn report_waits() {
    let (previous, now) = (REPORTED.get(), Instant::now());
    if previous.is_some_and(|(at, _)| now - at < REPORT_INTERVAL) {
        return;
    }
    let before = previous.map_or(0, |(_, waited)| waited);
    let statistics = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    let waited = statistics.split(' ').nth(1).and_then(|field| field.parse().ok()).unwrap_or(before);
    WAITED_NS.fetch_add(waited.saturating_sub(before), Relaxed);
    REPORTED.set(Some((now, waited)));
}

fn cpu_time(clock: ClockId) -> Duration {
    Duration::try_from(clock_gettime(clock)).unwrap_or_default()
}

#[derive(Clone, Copy)]
struct Turn {
    job: JobId,
    /// The thread's CPU time at which the turn ends.
    end: Duration,
    next_look: Instant,
}

thread_local! {
    static CURRENT: Cell<Option<Turn>> = const { Cell::new(None) };
    /// When this thread last reported its waits, and their total in nanoseconds.
    static REPORTED: Cell<Option<(Instant, u64)>> = const { Cell::new(None) };
}

/// Whether this thread has used up its turn for `job`, in which case the next one starts. `None` if it looked recently.
pub(super) fn look(job: JobId) -> Option<bool> {
    let (current, now) = (CURRENT.get().filter(|turn| turn.job == job), Instant::now());
    if current.is_some_and(|turn| now < turn.next_look) {
        return None;
    }
    let used = cpu_time(ClockId::ThreadCPUTime);
    let end = current.map_or(used + TURN, |turn| turn.end);
    let is_over = used >= end;
    // A batch that overran its turn is charged to the following turns.
    let end = if is_over { end + TURN } else { end };
    CURRENT.set(Some(Turn { job, end, next_look: now + LOOK_INTERVAL }));
    Some(is_over)
}

/// Sleeps until `turn`, or until the job is stopped or times out.
pub(super) fn wait(job: &Job, turn: Instant) {
    while let Some(left) = turn.min(job.work.deadline).checked_duration_since(Instant::now())
        && !job.is_set()
    {
        std::thread::sleep(left.min(POLL_INTERVAL));
    }
}
