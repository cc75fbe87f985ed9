//! Pause points in the sorts and merges of an index job, at which the caller can throttle it.

use std::cell::Cell;
use std::cmp::Ordering;

/// Rows or comparisons between two pauses.
const STEPS: u32 = 256;

/// Counts the steps of a job. The default never pauses.
#[derive(Clone, Default)]
pub struct Pace {
    pause: Option<fn()>,
    steps: Cell<u32>,
}

impl Pace {
    /// `pause` is called on the job's thread, with no lock held; it may yield or sleep.
    #[must_use]
    pub fn new(pause: fn()) -> Pace {
        Pace { pause: Some(pause), steps: Cell::new(0) }
    }

    /// Pauses now. Call it after an operation that took as long as many steps.
    pub(super) fn pause(&self) {
        self.steps.set(0);
        if let Some(pause) = self.pause {
            pause();
        }
    }

    #[inline]
    pub(super) fn step(&self) {
        self.steps.set(self.steps.get() + 1);
        if self.steps.get() == STEPS {
            self.pause();
        }
    }

    /// Iterates over `items`, counting each as a step.
    pub(super) fn each<I: IntoIterator>(&self, items: I) -> impl Iterator<Item = I::Item> {
        items.into_iter().inspect(|_| self.step())
    }

    /// A stable sort that counts each comparison as a step.
    pub(super) fn sort<T>(&self, items: &mut [T], order: impl Fn(&T, &T) -> Ordering) {
        items.sort_by(|x, y| {
            self.step();
            order(x, y)
        });
    }
}
