//! The transactions that wait for a scan of the log, and the later ones of their streams.
//!
//! One scan runs at a time, on a blocking thread, while other transactions commit. When it ends, all parked transactions are
//! evaluated again. It stops early once its caller has given up.

use std::collections::VecDeque;
use std::sync::Arc;

use annals_db::Db;
use annals_db::LogScans;
use annals_transactions::catching_panics;

use super::group::Pending;

/// The parked transactions of one database.
#[derive(Default)]
pub(super) struct Parked {
    /// In order of arrival. The scan is for the first.
    waiting: VecDeque<Pending>,
    is_scanning: bool,
    /// Dropped when the scan is no longer for the first of `waiting`.
    interest: Option<Arc<()>>,
}

impl Parked {
    /// Removes the transactions that cannot be evaluated yet from `queue`.
    pub(super) fn take_from(&mut self, queue: &mut VecDeque<Pending>) {
        if self.waiting.front().is_some_and(|first| !first.is_awaited()) {
            self.interest = None;
        }
        let needs_scan = |pending: &Pending| pending.scans.borrow().is_needed();
        if self.waiting.is_empty() && !queue.iter().any(needs_scan) {
            return;
        }
        for pending in std::mem::take(queue) {
            match needs_scan(&pending) || self.waiting.iter().any(|it| it.shares_stream(&pending)) {
                true => self.waiting.push_back(pending),
                false => queue.push_back(pending),
            }
        }
    }

    /// Starts a scan of `committed`, if one is needed and none is running. `done` receives it afterward.
    pub(super) fn start_scan(
        &mut self,
        committed: Option<&Db>,
        done: impl FnOnce(LogScans) + Send + 'static,
    ) {
        let Some(first) = self.waiting.front().filter(|_| !self.is_scanning) else { return };
        let (mut scans, committed) = (first.scans.take(), committed.cloned());
        let interest = Arc::downgrade(self.interest.insert(Arc::new(())));
        self.is_scanning = true;
        tokio::task::spawn_blocking(move || {
            let Some(committed) = committed else { return done(LogScans::default()) };
            // After a panic, an evaluation eventually repeats the scan, and reports it.
            drop(catching_panics(|| {
                scans.run(&committed, || interest.strong_count() == 0);
                Ok(())
            }));
            done(scans);
        });
    }

    /// Returns all parked transactions to the front of `queue`.
    pub(super) fn end_scan(&mut self, scans: LogScans, queue: &mut VecDeque<Pending>) {
        let Parked { mut waiting, .. } = std::mem::take(self);
        if let Some(first) = waiting.front() {
            first.scans.replace(scans);
        }
        waiting.append(queue);
        *queue = waiting;
    }
}
