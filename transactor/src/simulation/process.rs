//! A simulated operating system process: a runtime whose clock advances only when the simulation steps it. Dropping it
//! simulates `kill -9`.

use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::time::Instant;

/// One process.
pub(super) struct Process {
    runtime: Runtime,
    /// Its clock at its start.
    started: Instant,
    ran_ms: u64,
}

impl Process {
    pub(super) fn start() -> Self {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        let started = runtime.block_on(async { Instant::now() });
        Self { runtime, started, ran_ms: 0 }
    }

    /// Does something in it, between two steps.
    pub(super) fn enter<T>(&self, act: impl FnOnce() -> T) -> T {
        let _inside = self.runtime.enter();
        act()
    }

    /// Runs it for so long by its own clock.
    pub(super) fn run(&mut self, ms: u64) {
        self.ran_ms += ms;
        let until = self.started + Duration::from_millis(self.ran_ms);
        self.runtime.block_on(async { tokio::time::sleep_until(until).await });
    }

    /// Its clock goes on while it stands still.
    pub(super) fn miss(&mut self, ms: u64) {
        self.ran_ms += ms;
        self.runtime.block_on(tokio::time::advance(Duration::from_millis(ms)));
    }
}
