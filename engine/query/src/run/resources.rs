//! The resources that all queries of a process share: CPU cores and disk space for spilling.

use std::cell::Cell;
use std::io::{self, Read, Seek, Write};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Rows of a scan that a thread takes at a time: some hundred microseconds, after which it may make way.
const PART_ROWS: usize = 16_384;

/// A core is left to other queries until so many parts were done without one coming.
const CALM_PARTS: usize = 32;

/// The cores and disk space shared by the queries that are [`crate::Prepared::using`] them.
pub struct Resources {
    cores: usize,
    pub(crate) threads_per_query: usize,
    pub(crate) part_rows: usize,
    pub(crate) spill: Option<Box<dyn SpillSpace>>,
    /// threads that are at work on a query
    busy: AtomicUsize,
    /// how often a query has set to work
    arrivals: AtomicUsize,
    /// parts for which a core is still left to others
    reserved: AtomicUsize,
}

/// Temporary storage for rows that exceed the memory limit of their query.
pub trait SpillSpace: Send + Sync {
    /// A new, empty file that is gone once it is dropped.
    ///
    /// # Errors
    /// Of the file system. The query ends with them, as with those of the file.
    fn create(&self) -> io::Result<Box<dyn SpillFile>>;
}

/// A temporary file that is written sequentially and then read in any order.
pub trait SpillFile: Read + Write + Seek + Send {}

impl<F: Read + Write + Seek + Send> SpillFile for F {}

/// A core that is counted as busy for as long as this lives.
pub(crate) struct BusyCore<'r>(&'r Resources);

/// Tells whether other queries have come since it was last asked.
pub(crate) struct Traffic<'r> {
    resources: &'r Resources,
    arrivals: usize,
}

thread_local! {
    /// This thread is counted already: a query that begins on it is nested in another.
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

    /// Does `work` for a query on its own thread, which never waits for a core.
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
    /// Cores for at most so many more threads, as far as they are free.
    pub(crate) fn take_cores(&mut self, most: usize) -> Vec<BusyCore<'r>> {
        let (cores, resources) = (self.usable_cores(), self.resources);
        let take =
            |_| resources.busy.fetch_update(Relaxed, Relaxed, |busy| (busy < cores).then_some(busy + 1)).ok();
        (0..most).map_while(take).map(|_| BusyCore(resources)).collect()
    }

    /// True when a thread that only helps should give its core back.
    pub(crate) fn is_crowded(&mut self) -> bool {
        self.resources.busy.load(Relaxed) > self.usable_cores()
    }

    /// Small queries spend most of their time on the way to the engine and back, so a core is left to them while they come.
    fn usable_cores(&mut self) -> usize {
        let before = std::mem::replace(&mut self.arrivals, self.resources.arrivals.load(Relaxed));
        let Resources { cores, reserved, .. } = self.resources;
        if before != self.arrivals {
            reserved.store(CALM_PARTS, Relaxed);
        }
        let is_reserved = reserved.fetch_update(Relaxed, Relaxed, |parts| parts.checked_sub(1)).is_ok();
        cores.saturating_sub(usize::from(is_reserved))
    }
}

impl BusyCore<'_> {
    /// Does `work` on it, and gives it back.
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
