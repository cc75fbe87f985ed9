//! Turns on a core. A thread that has used the CPU time of one turn waits until its principal's next turn begins.
//!
//! Only CPU time counts, so a job that waits for segments or for its client is not slowed further.

use std::cell::Cell;
use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

use super::{Job, JobId, POLL_INTERVAL};

/// The CPU time of one turn. The first turn of a job is free.
pub(super) const TURN: Duration = Duration::from_millis(10);
/// Reading the CPU time is a system call, so it is done at most once per interval.
const LOOK_INTERVAL: Duration = Duration::from_millis(1);
/// The interval over which the load of the process is measured.
const LOAD_INTERVAL: Duration = Duration::from_millis(100);

/// Measures how many cores this process keeps busy.
#[derive(Default)]
pub(super) struct Load {
    /// The time of the latest measurement, and the CPU time then.
    measured: Option<(Instant, Duration)>,
    busy_cores: f64,
}

impl Load {
    /// The mean number of busy cores between the two latest measurements.
    pub(super) fn busy_cores(&mut self, now: Instant) -> f64 {
        if self.measured.is_none_or(|(at, _)| now - at >= LOAD_INTERVAL) {
            let used = cpu_time(ClockId::ProcessCPUTime);
            if let Some((at, before)) = self.measured.replace((now, used)) {
                self.busy_cores = used.saturating_sub(before).div_duration_f64(now - at);
            }
        }
        self.busy_cores
    }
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
