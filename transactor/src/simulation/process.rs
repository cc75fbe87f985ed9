//! A simulated operating system process: a runtime whose clock advances only when the simulation steps it. Dropping it
//! simulates `kill -9`.

use std::cell::Cell;
use std::sync::Once;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::time::Instant;

thread_local! {
    static PANICS: Cell<u64> = const { Cell::new(0) };
}

/// Runs `work`, and counts the panics on this thread. A runtime catches those of its tasks, and a member that stops is
/// restarted, so a failed assertion in a member would otherwise go unnoticed.
pub(super) fn count_panics<T>(work: impl FnOnce() -> T) -> (T, u64) {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let report = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            PANICS.set(PANICS.get() + 1);
            report(panic);
        }));
    });
    PANICS.set(0);
    (work(), PANICS.get())
}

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
