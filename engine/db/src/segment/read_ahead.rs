//! Fetches ahead of a reader that knows which segments it reads next (docs/design/reading.md#fetching-segments).

use std::collections::VecDeque;
use std::ops::Range as Steps;
use std::sync::Arc;

use super::port::{Fetch, FetchHint, SegmentPort};
use super::{Entry, attempt};

/// The most fetches that one reader holds.
const MAX_WINDOW: usize = 64;

/// A sliding window over numbered steps, each of which may read a segment. Dropping it cancels its fetches.
#[derive(Default)]
pub(crate) struct ReadAhead {
    /// the fetches, with their steps in ascending order
    window: VecDeque<(usize, Arc<dyn Fetch>)>,
    /// the current step, and the first that has not been considered
    considered: Steps<usize>,
    /// the first step of a reader that may stop early
    origin: Option<usize>,
    /// the number of fetches so far
    fetched: usize,
    /// the steps after the current one that are considered while the window is empty
    peeks: usize,
}

impl ReadAhead {
    /// For a reader that takes all of its steps.
    pub(crate) fn complete() -> ReadAhead {
        ReadAhead::default()
    }

    /// For a reader that may stop at any time. The window grows with the steps since `first`, so that at most 40% of a
    /// long read's fetches are wasted, and none if it ends in its first step.
    pub(crate) fn growing(first: usize) -> ReadAhead {
        ReadAhead { origin: Some(first), ..ReadAhead::default() }
    }

    /// For a reader whose current step is often one that it has just finished, and which therefore never misses.
    pub(crate) fn peeking(self) -> ReadAhead {
        ReadAhead { peeks: 1, ..self }
    }

    /// [`ReadAhead::complete`] or [`ReadAhead::growing`].
    pub(crate) fn new(is_complete: bool, first: usize) -> ReadAhead {
        if is_complete { ReadAhead::complete() } else { ReadAhead::growing(first) }
    }

    /// Moves to the first of the remaining `steps`. `entry` is the segment that a step reads, unless it is known to need
    /// no fetch. Nothing is fetched before a step has missed its segment.
    pub(crate) fn advance<'e>(
        &mut self,
        port: &dyn SegmentPort,
        steps: Steps<usize>,
        entry: impl Fn(usize) -> Option<&'e Entry>,
    ) {
        if steps.start < self.considered.start {
            (self.window, self.considered) = (VecDeque::new(), 0..0);
        }
        while self.window.pop_front_if(|(step, _)| *step < steps.start).is_some() {}
        self.considered = steps.start..self.considered.end.max(steps.start);
        let (end, expected) = match self.origin.map(|origin| steps.start.saturating_sub(origin)) {
            None => (steps.end, steps.len()),
            Some(0) => (steps.end.min(steps.start + 1), 0),
            Some(taken) => (steps.end.min(steps.start + 3 + taken * 2 / 3), 0),
        };
        let start = |step: usize, fetched: usize| {
            let entry = entry(step)?;
            attempt::start(port, &entry.hash, FetchHint::of(entry, fetched.max(expected)))
        };
        if self.fetched > 0 && self.window.front().is_none_or(|(step, _)| *step != steps.start) {
            self.fetch_evicted(&start);
        }
        while self.considered.end < end && self.has_room() {
            let step = self.considered.end;
            self.considered.end += 1;
            let fetch = start(step, self.fetched);
            self.fetched += usize::from(fetch.is_some());
            self.window.extend(fetch.map(|fetch| (step, fetch)));
        }
    }

    /// The window omits the segments that were cached. If the current one has been evicted since, others may be too.
    #[cold]
    fn fetch_evicted(&mut self, start: &dyn Fn(usize, usize) -> Option<Arc<dyn Fetch>>) {
        let mut at = 0;
        for step in self.considered.clone() {
            if self.window.get(at).is_none_or(|(held, _)| *held != step) {
                match start(step, self.fetched) {
                    Some(fetch) => self.window.insert(at, (step, fetch)),
                    None if at == 0 => return,
                    None => continue,
                }
            }
            at += 1;
            if at >= self.window[0].1.allowance().min(MAX_WINDOW) {
                return;
            }
        }
    }

    fn has_room(&self) -> bool {
        match self.window.back() {
            Some((_, fetch)) => self.window.len() < fetch.allowance().min(MAX_WINDOW),
            None => self.considered.len() <= self.peeks,
        }
    }
}
