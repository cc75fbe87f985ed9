//! The resources that all queries of a process share: CPU cores and disk space for spilling.

use std::cell::Cell;
use std::io::{self, Read, Seek, Write};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The rows of a scan per morsel: a few hundred microseconds of work, after which a thread can yield.
const PART_ROWS: usize = 16_384;

/// A core stays reserved for other queries until this many parts complete without a new query arriving.
const CALM_PARTS: usize = 32;

/// The cores and disk space shared by the queries that are [`crate::Prepared::using`] them.
pub struct Resources {
    cores: usize,
    pub(crate) threads_per_query: usize,
    pub(crate) part_rows: usize,
    pub(crate) spill: Option<Box<dyn SpillSpace>>,
    /// the number of threads running a query
    busy: AtomicUsize,
    /// the number of times that a query has started or resumed work
    arrivals: AtomicUsize,
    /// the number of parts for which a core remains reserved
    reserved: AtomicUsize,
}

/// Temporary storage for rows that exceed the memory limit of their query.
pub trait SpillSpace: Send + Sync {
    /// Creates an empty file that is deleted when it is dropped.
    ///
    /// # Errors
    /// File system errors. They fail the query, as do I/O errors on the file.
    fn create(&self) -> io::Result<Box<dyn SpillFile>>;
}

/// A temporary file that is written sequentially and then read in any order.
pub trait SpillFile: Read + Write + Seek + Send {}

impl<F: Read + Write + Seek + Send> SpillFile for F {}

/// A guard that counts one core as busy until it is dropped.
pub(crate) struct BusyCore<'r>(&'r Resources);

/// Detects whether other queries have arrived since the last check.
pub(crate) struct Traffic<'r> {
    resources: &'r Resources,
    arrivals: usize,
}

thread_local! {
    /// True if this thread is already counted as busy, so a query that starts on it is a nested query.
    static COUNTED: Cell<bool> = const { Cell::new(false) };
}

impl Resources {
    /// Lets queries start helper threads while fewer than `cores` threads are running queries.
    #[must_use]
    pub fn new(cores: usize) -> Resources {
        let (busy, arrivals, reserved) = Default::default();
        Resources {
            cores,
            threads_per_query: cores,
            part_rows: PART_ROWS,
            spill: None,
            busy,
            arrivals,
            reserved,
        }
    }

    /// Sets the maximum number of threads per query, including its own.
    #[must_use]
    pub fn with_threads_per_query(self, threads: usize) -> Resources {
        Resources { threads_per_query: threads.min(self.cores), ..self }
    }

    /// Sets the approximate number of rows that a thread processes at a time. A query with only a few times as many
    /// rows runs on one thread.
    #[must_use]
    pub fn with_part_rows(self, rows: usize) -> Resources {
        Resources { part_rows: rows.max(1), ..self }
    }

    /// Sets the storage for sorts and groupings that exceed the memory limit.
    #[must_use]
    pub fn with_spill(self, space: impl SpillSpace + 'static) -> Resources {
        Resources { spill: Some(Box::new(space)), ..self }
    }

    /// Runs `work` on the query's own thread, which never waits for a core.
    pub(crate) fn at_work<R>(&self, work: impl FnOnce() -> R) -> R {
        if COUNTED.get() {
            return work();
        }
        self.arrivals.fetch_add(1, Relaxed);
        self.busy.fetch_add(1, Relaxed);
        BusyCore(self).run(work)
    }

    pub(crate) fn traffic(&self) -> Traffic<'_> {
        Traffic { resources: self, arrivals: self.arrivals.load(Relaxed) }
    }
}

impl<'r> Traffic<'r> {
    /// Claims up to `most` idle cores for helper threads.
    pub(crate) fn take_cores(&mut self, most: usize) -> Vec<BusyCore<'r>> {
        let (cores, resources) = (self.usable_cores(), self.resources);
        let take =
            |_| resources.busy.try_update(Relaxed, Relaxed, |busy| (busy < cores).then_some(busy + 1)).ok();
        (0..most).map_while(take).map(|_| BusyCore(resources)).collect()
    }

    /// True if a helper thread should release its core.
    pub(crate) fn is_crowded(&mut self) -> bool {
        self.resources.busy.load(Relaxed) > self.usable_cores()
    }

    /// The cores available to this query. Small queries spend most of their time in transit, outside the engine, so one
    /// core is reserved while they keep arriving.
    fn usable_cores(&mut self) -> usize {
        let before = std::mem::replace(&mut self.arrivals, self.resources.arrivals.load(Relaxed));
        let Resources { cores, reserved, .. } = self.resources;
        if before != self.arrivals {
            reserved.store(CALM_PARTS, Relaxed);
        }
        let is_reserved = reserved.try_update(Relaxed, Relaxed, |parts| parts.checked_sub(1)).is_ok();
        cores.saturating_sub(usize::from(is_reserved))
    }
}

impl BusyCore<'_> {
    /// Runs `work` on this core, then releases it.
    pub(crate) fn run<R>(self, work: impl FnOnce() -> R) -> R {
        struct Counted;
        impl Drop for Counted {
            fn drop(&mut self) {
                COUNTED.set(false);
            }
        }
        COUNTED.set(true);
        let _until_the_end = Counted;
        work()
    }
}

impl Drop for BusyCore<'_> {
    fn drop(&mut self) {
        self.0.busy.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn helpers_take_free_cores_and_leave_one_while_other_queries_come() {
        let resources = Resources::new(2);
        resources.at_work(|| {
            let mut traffic = resources.traffic();
            let helper = resources.at_work(|| traffic.take_cores(1).pop());
            assert!(helper.is_some(), "a nested query is no other");
            assert!(traffic.take_cores(1).pop().is_none() && !traffic.is_crowded());
            std::thread::scope(|scope| drop(scope.spawn(|| resources.at_work(|| ()))));
            assert!(traffic.is_crowded());
            drop(helper);
            assert!((1..CALM_PARTS).all(|_| traffic.take_cores(1).is_empty()));
            assert!(traffic.take_cores(1).pop().is_some());
        });
        assert_eq!(resources.busy.load(Relaxed), 0);
    }
}
