//! The progress bar of a long-running command, shown only on a terminal. There is at most one, and it is suspended
//! while messages are printed.

use std::fmt::Write;
use std::io::IsTerminal;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use indicatif::style::ProgressTracker;
use indicatif::{HumanDuration, ProgressBar, ProgressDrawTarget, ProgressState, ProgressStyle};

/// How often the line is drawn.
const TICK: Duration = Duration::from_millis(200);

/// The bar that is shown.
static SHOWN: Mutex<Option<ProgressBar>> = Mutex::new(None);

/// Shows a bar if standard error is a terminal. In `template`, `{pace}` is the rate, followed by the remaining time
/// if `total` is known.
pub fn start(total: Option<u64>, template: &str, message: String) -> ProgressBar {
    let target = match std::io::stderr().is_terminal() {
        true => ProgressDrawTarget::stderr(),
        false => ProgressDrawTarget::hidden(),
    };
    let style = ProgressStyle::with_template(template).expect("the template is well formed");
    let style = style.with_key("pace", Pace::default());
    let bar = ProgressBar::with_draw_target(total, target).with_style(style).with_message(message);
    bar.enable_steady_tick(TICK);
    *shown() = Some(bar.clone());
    bar
}

/// Clears the bar, if there is one.
pub fn end() {
    if let Some(bar) = shown().take() {
        bar.finish_and_clear();
    }
}

/// Calls `tell`, which writes to the terminal, with the bar suspended.
pub fn around(tell: impl FnOnce()) {
    match &*shown() {
        Some(bar) => bar.suspend(tell),
        None => tell(),
    }
}

fn shown() -> MutexGuard<'static, Option<ProgressBar>> {
    SHOWN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The rate as of the last step. It does not change while there is no progress.
#[derive(Clone, Default)]
struct Pace {
    steps: u64,
    left: u64,
    taken: Duration,
}

impl ProgressTracker for Pace {
    fn clone_box(&self) -> Box<dyn ProgressTracker> {
        Box::new(self.clone())
    }

    fn tick(&mut self, state: &ProgressState, _: Instant) {
        if state.pos() != self.steps {
            let left = state.len().map_or(0, |total| total.saturating_sub(state.pos()));
            *self = Pace { steps: state.pos(), left, taken: state.elapsed() };
        }
    }

    fn reset(&mut self, _: &ProgressState, _: Instant) {
        *self = Pace::default();
    }

    fn write(&self, _: &ProgressState, out: &mut dyn Write) {
        let _ = out.write_str(&self.shown());
    }
}

impl Pace {
    /// `, 1200/s, 5s left`
    fn shown(&self) -> String {
        if self.steps == 0 || self.taken.is_zero() {
            return String::new();
        }
        let seconds = self.taken.as_secs_f64();
        let rate = format!(", {:.0}/s", self.steps as f64 / seconds);
        if self.left == 0 {
            return rate;
        }
        let left = Duration::from_secs_f64(seconds * self.left as f64 / self.steps as f64);
        format!("{rate}, {:#} left", HumanDuration(left))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pace_is_told_in_whole_numbers_once_there_is_one() {
        let pace = |steps, left| Pace { steps, left, taken: Duration::from_secs(8) }.shown();
        assert_eq!((pace(0, 9), pace(9, 0)), (String::new(), ", 1/s".into()));
        assert_eq!(pace(10_000, 5_000), ", 1250/s, 4s left");
    }

    #[test]
    fn while_nothing_moves_the_time_left_stays() {
        let bar = ProgressBar::hidden();
        bar.set_length(100);
        bar.set_position(50);
        let mut pace = Pace::default();
        bar.update(|state| pace.tick(state, Instant::now()));
        let before = pace.taken;
        bar.update(|state| pace.tick(state, Instant::now()));
        assert_eq!((pace.taken, pace.steps, pace.left), (before, 50, 50));
    }
}
