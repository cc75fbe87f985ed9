//! Estimates how many cores the process can obtain, from measurements that the caller takes.
//!
//! A container without a CPU limit sees every core of its host, however busy they are. Little CPU time alone does not
//! reveal that, because reads also wait for segments and clients. But while threads wait *for a core*, the process is
//! using all that it can get.

use std::time::{Duration, Instant};

/// The shortest time between two measurements.
const INTERVAL: Duration = Duration::from_millis(100);
/// One measurement reduces the estimate to no less than this part, because threads report their waits late.
const DECLINE: f64 = 0.5;
/// The growth of the estimate per measurement, while the process is busy and its threads do not wait.
const GROWTH: f64 = 1.25;
/// The time in which the estimate doubles while the process is not busy.
const IDLE_DOUBLING: Duration = Duration::from_secs(10);

/// The totals of the threads of the process since it started.
#[derive(Clone, Copy, Default)]
pub(super) struct CpuTime {
    /// The time on a core.
    pub(super) ran: Duration,
    /// The time that they were ready to run, but had no core.
    pub(super) waited: Duration,
}

/// The cores that the process can obtain, and whether it is using them.
pub(super) struct Cores {
    configured: f64,
    available: f64,
    is_busy: bool,
    measured: Option<(Instant, CpuTime)>,
}

impl Cores {
    pub(super) fn new(configured: usize) -> Cores {
        let configured = configured.max(1) as f64;
        Cores { configured, available: configured, is_busy: false, measured: None }
    }

    /// Adapts the estimate, unless the latest measurement is recent.
    pub(super) fn update(&mut self, now: Instant, measure: impl FnOnce() -> CpuTime) {
        if self.measured.is_some_and(|(at, _)| now - at < INTERVAL) {
            return;
        }
        let time = measure();
        let Some((at, before)) = self.measured.replace((now, time)) else { return };
        let used = time.ran.saturating_sub(before.ran).div_duration_f64(now - at);
        let waiting = time.waited.saturating_sub(before.waited).div_duration_f64(now - at);
        let is_starved = waiting >= (used / 2.0).max(1.0);
        self.is_busy = is_starved || used >= self.available / 2.0;
        let factor = match (is_starved, self.is_busy) {
            (true, _) => DECLINE,
            (false, true) => GROWTH,
            (false, false) => (now - at).div_duration_f64(IDLE_DOUBLING).exp2(),
        };
        self.available = (self.available * factor).max(used).clamp(1.0, self.configured);
    }

    /// The estimate: at least one core, and at most the configured number.
    pub(super) fn available(&self) -> f64 {
        self.available
    }

    /// The estimate, rounded.
    pub(super) fn whole(&self) -> usize {
        self.available.round() as usize
    }

    /// Whether the process uses half of the available cores, or its threads wait for one.
    pub(super) fn is_busy(&self) -> bool {
        self.is_busy
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A process that sees 64 cores.
    struct Process {
        cores: Cores,
        now: Instant,
        time: CpuTime,
    }

    impl Process {
        fn new() -> Process {
            let mut process =
                Process { cores: Cores::new(64), now: Instant::now(), time: CpuTime::default() };
            process.cores.update(process.now, CpuTime::default);
            process
        }

        /// Has `threads` ready to run on `free` cores for some intervals.
        fn run(&mut self, intervals: usize, threads: f64, free: f64) -> (usize, bool) {
            for _ in 0..intervals {
                self.now += INTERVAL;
                self.time.ran += INTERVAL.mul_f64(threads.min(free));
                self.time.waited += INTERVAL.mul_f64((threads - free).max(0.0));
                self.cores.update(self.now, || self.time);
            }
            (self.cores.whole(), self.cores.is_busy())
        }
    }

    #[test]
    fn a_starved_process_has_the_cores_that_it_obtains() {
        for (free, cores) in [(0.2, 1), (2.0, 2), (20.0, 20), (64.0, 64)] {
            assert_eq!(Process::new().run(6, 200.0, free), (cores, true));
        }
    }

    #[test]
    fn reads_that_wait_for_segments_are_no_sign_of_a_busy_host() {
        assert_eq!(Process::new().run(100, 0.5, 64.0), (64, false));
        assert_eq!(Process::new().run(100, 40.0, 38.0), (64, true));
    }

    #[test]
    fn one_late_report_only_halves_the_estimate() {
        let mut process = Process::new();
        process.time.waited += Duration::from_secs(60);
        assert_eq!(process.run(1, 0.1, 64.0).0, 32);
    }

    #[test]
    fn the_estimate_recovers_quickly_under_load_and_slowly_without() {
        let mut process = Process::new();
        process.run(10, 200.0, 2.0);
        assert_eq!(process.run(10, 0.0, 2.0), (2, false), "a pause does not end the shortage");
        assert_eq!(process.run(600, 0.0, 2.0), (64, false));
        process.run(10, 200.0, 2.0);
        for _ in 0..20 {
            process.run(1, process.cores.available(), 64.0);
        }
        assert_eq!(process.cores.whole(), 64);
    }

    #[test]
    fn a_process_that_keeps_to_the_estimate_stays_near_its_real_cores() {
        let mut process = Process::new();
        process.run(10, 200.0, 4.0);
        for _ in 0..100 {
            let (cores, is_busy) = process.run(1, process.cores.available(), 4.0);
            assert!((4..=8).contains(&cores) && is_busy, "{cores} cores");
        }
    }
}
