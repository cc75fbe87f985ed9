//! The memory of the threads of a parallel run, which determines how many helpers it has.
//!
//! Each thread has its own batches, caches and sink. It counts as the largest of these during its latest morsel, and
//! the query reserves the sum. Helpers are started and kept while that sum is a small part of the query's limit. If the
//! sum cannot be reserved, or the governor no longer allows helpers, the run is *exhausted*: all threads stop, and the
//! query starts again on one.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use crate::governor::Governor;

/// A run has more than one helper only while its threads hold at most the limit divided by this.
const HELPED_DIVISOR: usize = 8;
/// The least that a helper counts, for its stack and the allocator's pages.
const MIN_HELPER_BYTES: usize = 2 << 20;
/// The assumed size of a thread until a morsel has been measured: one batch of rows of 8 KiB.
const UNMEASURED_BYTES: usize = 16 << 20;

/// The total of all threads.
pub(crate) struct CrewMemory<'c> {
    governor: &'c dyn Governor,
    limit: usize,
    /// the size of the rows that the morsels are slices of
    input_bytes: usize,
    /// the size of the threads, and of the sinks that helpers have left
    bytes: AtomicUsize,
    helpers: AtomicUsize,
    is_exhausted: AtomicBool,
}

/// One thread's part of the total, until it is dropped. Only that thread uses it.
pub(crate) struct ThreadMemory<'c> {
    crew: &'c CrewMemory<'c>,
    is_helper: bool,
    /// whether it has completed a morsel
    is_measured: AtomicBool,
    counted: AtomicUsize,
    /// the largest structure during the current morsel
    peak: AtomicUsize,
}

impl<'c> CrewMemory<'c> {
    pub(crate) fn new(governor: &'c dyn Governor, limit: usize, input_bytes: usize) -> CrewMemory<'c> {
        let (bytes, helpers, is_exhausted) = Default::default();
        CrewMemory { governor, limit, input_bytes, bytes, helpers, is_exhausted }
    }

    /// The part of the query's own thread.
    pub(crate) fn lead(&self) -> ThreadMemory<'_> {
        ThreadMemory::new(self, false)
    }

    pub(crate) fn helpers(&self) -> usize {
        self.helpers.load(Relaxed)
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.is_exhausted.load(Relaxed)
    }

    fn try_reserve(&self, more: usize) -> bool {
        let total = self.bytes.load(Relaxed).saturating_add(self.input_bytes).saturating_add(more);
        total <= self.limit && self.governor.try_reserve(total)
    }

    fn helped_bytes(&self) -> usize {
        self.limit / HELPED_DIVISOR
    }

    fn min_helper_bytes(&self) -> usize {
        MIN_HELPER_BYTES.min(self.helped_bytes() / 2)
    }
}

impl<'c> ThreadMemory<'c> {
    fn new(crew: &'c CrewMemory<'c>, is_helper: bool) -> ThreadMemory<'c> {
        crew.helpers.fetch_add(usize::from(is_helper), Relaxed);
        let (is_measured, counted, peak) = Default::default();
        ThreadMemory { crew, is_helper, is_measured, counted, peak }
    }

    /// The number of further helpers that there is room for, if they need as much as this thread.
    pub(crate) fn room_for_helpers(&self) -> usize {
        let crew = self.crew;
        let each = if self.is_measured.load(Relaxed) { self.helper_bytes() } else { UNMEASURED_BYTES };
        let room = crew.helped_bytes().saturating_sub(crew.bytes.load(Relaxed)) / each.max(1);
        room.max(usize::from(crew.helpers() == 0))
    }

    /// Reserves the memory for a new helper, if it is available now.
    pub(crate) fn helper(&self) -> Option<ThreadMemory<'c>> {
        let bytes = self.helper_bytes();
        let helper = self.crew.try_reserve(bytes).then(|| ThreadMemory::new(self.crew, true))?;
        helper.count(bytes);
        Some(helper)
    }

    /// Whether this helper may take another morsel.
    pub(crate) fn keeps_helping(&self) -> bool {
        let crew = self.crew;
        (crew.helpers() == 1 || crew.bytes.load(Relaxed) <= crew.helped_bytes()) && crew.try_reserve(0)
    }

    /// Whether this thread may hold a structure of `bytes`, in which case it is counted.
    pub(crate) fn try_hold(&self, bytes: usize) -> bool {
        if let more @ 1.. = bytes.saturating_sub(self.counted.load(Relaxed)) {
            if !self.crew.try_reserve(more) {
                return false;
            }
            self.count(bytes);
        }
        self.peak.fetch_max(bytes, Relaxed);
        true
    }

    /// Counts a structure of `bytes` that this thread cannot do without, or exhausts the run.
    pub(crate) fn hold(&self, bytes: usize) {
        if !self.try_hold(bytes) {
            self.crew.is_exhausted.store(true, Relaxed);
        }
    }

    /// Records an upper bound for the size of a batch. It can reduce the number of helpers, but does not end the run.
    pub(crate) fn observe(&self, bytes: usize) {
        self.peak.fetch_max(bytes.min(self.crew.helped_bytes()), Relaxed);
    }

    /// Exhausts the run if it has helpers that the governor no longer allows.
    pub(crate) fn check_governor(&self) {
        if self.crew.helpers() > 0 && !self.crew.governor.allows_helpers() {
            self.crew.is_exhausted.store(true, Relaxed);
        }
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.crew.is_exhausted()
    }

    /// Forgets the structures of earlier morsels, such as a table that this thread has built for all.
    pub(crate) fn end_morsel(&self, sink_bytes: usize) {
        let least = if self.is_helper { self.crew.min_helper_bytes() } else { 0 };
        self.count(self.peak.swap(0, Relaxed).max(sink_bytes).max(least));
        self.is_measured.store(true, Relaxed);
    }

    /// Ends this thread's work. Its sink remains part of the total.
    pub(crate) fn leave_sink(&self, bytes: usize) {
        self.count(bytes);
        self.counted.store(0, Relaxed);
    }

    /// Takes over a sink that another thread has left.
    pub(crate) fn take_sink(&self, bytes: usize) {
        self.counted.fetch_add(bytes, Relaxed);
    }

    fn helper_bytes(&self) -> usize {
        self.counted.load(Relaxed).clamp(self.crew.min_helper_bytes(), self.crew.helped_bytes())
    }

    fn count(&self, bytes: usize) {
        self.crew.bytes.fetch_add(bytes.wrapping_sub(self.counted.swap(bytes, Relaxed)), Relaxed);
    }
}

impl Drop for ThreadMemory<'_> {
    fn drop(&mut self) {
        self.count(0);
        self.crew.helpers.fetch_sub(usize::from(self.is_helper), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::governor::Ungoverned;

    const MIB: usize = 1 << 20;

    fn morsel(thread: &ThreadMemory<'_>, bytes: usize) {
        thread.hold(bytes);
        thread.end_morsel(0);
    }

    #[test]
    fn the_number_of_helpers_follows_from_the_latest_morsel() {
        let crew = CrewMemory::new(&Ungoverned, 1024 * MIB, 0);
        let lead = crew.lead();
        assert_eq!(lead.room_for_helpers(), 8);
        for (bytes, helpers) in [(32 * MIB, 3), (500 * MIB, 1), (1000, 63)] {
            morsel(&lead, bytes);
            assert_eq!(lead.room_for_helpers(), helpers, "{bytes} bytes");
        }
    }

    #[test]
    fn helpers_that_grow_stop_except_the_last() {
        let crew = CrewMemory::new(&Ungoverned, 128 * MIB, 0);
        let lead = crew.lead();
        let mut helpers: Vec<_> = (0..7).map(|_| lead.helper().unwrap()).collect();
        assert!(helpers.iter().all(ThreadMemory::keeps_helping));
        helpers.iter().for_each(|helper| morsel(helper, 17 * MIB));
        helpers.retain(ThreadMemory::keeps_helping);
        assert_eq!((crew.helpers(), lead.room_for_helpers(), crew.is_exhausted()), (1, 0, false));
    }

    #[test]
    fn the_limit_applies_to_the_input_the_threads_and_the_sinks_that_were_left() {
        let crew = CrewMemory::new(&Ungoverned, 100 * MIB, 10 * MIB);
        let lead = crew.lead();
        lead.helper().unwrap().leave_sink(30 * MIB);
        assert!(!lead.try_hold(61 * MIB) && lead.try_hold(50 * MIB));
        assert!(lead.helper().is_none(), "it would count 12.5 MiB");
        lead.take_sink(30 * MIB);
        lead.end_morsel(30 * MIB);
        lead.hold(90 * MIB);
        assert!(!crew.is_exhausted());
        lead.hold(91 * MIB);
        assert!(crew.is_exhausted());
    }
}
