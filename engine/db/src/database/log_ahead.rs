//! Fetches the leaves of the log ahead of a reader that takes a few transactions at a time.

use std::ops::Range as Steps;

use super::Db;
use crate::datoms::id::T;
use crate::segment::{LogTree, ReadAhead};

/// The read-ahead of one pass over the log. Dropping it cancels its fetches.
pub struct LogAhead {
    /// the reader does not stop early
    pub(super) is_complete: bool,
    ahead: Option<ReadAhead>,
    /// for a list of transactions, the positions of their leaves
    listed: Vec<usize>,
}

impl LogAhead {
    /// For a reader that may stop at any time, unless it `is_complete`.
    #[must_use]
    pub fn new(is_complete: bool) -> LogAhead {
        LogAhead { is_complete, ahead: None, listed: Vec::new() }
    }

    /// Moves to the first of the unread transactions `start..end`.
    pub fn advance(&mut self, db: &Db, start: T, end: T) {
        let Some(base) = db.base().filter(|_| start < end && start <= db.base_t()) else { return };
        let log = &base.log;
        self.move_to(log, log.position(start)..log.position(T(end.0 - 1)) + 1, Some);
    }

    /// Moves to `t`, for a reader that continues backward to `first`.
    pub(super) fn go_back(&mut self, log: &LogTree, t: T, first: T) {
        let mirrored = |at: usize| log.entries().len().saturating_sub(at + 1);
        let steps = mirrored(log.position(t))..mirrored(log.position(first)) + 1;
        self.move_to(log, steps, |step| Some(mirrored(step)));
    }

    /// Moves to `t`, for a reader that continues with the `later` transactions, which ascend.
    pub(super) fn advance_among(&mut self, log: &LogTree, t: T, mut later: &[u64]) {
        let (at, mut listed) = (log.position(t), std::mem::take(&mut self.listed));
        if listed.is_empty() && !later.is_empty() {
            listed.push(at);
            while let Some(next) = later.first().filter(|next| **next < log.end().0) {
                let leaf = log.position(T(*next));
                listed.extend((leaf > at).then_some(leaf));
                later = &later[later.partition_point(|t| log.position(T(*t)) <= leaf)..];
            }
        }
        let steps = listed.partition_point(|leaf| *leaf < at)..listed.len();
        self.move_to(log, steps, |step| Some(listed[step]));
        self.listed = listed;
    }

    fn move_to(&mut self, log: &LogTree, steps: Steps<usize>, position: impl Fn(usize) -> Option<usize>) {
        if self.ahead.is_some() || steps.len() > 1 {
            let ahead = self.ahead.get_or_insert_with(|| ReadAhead::new(self.is_complete, steps.start));
            log.read_ahead(ahead, steps, position);
        }
    }
}
