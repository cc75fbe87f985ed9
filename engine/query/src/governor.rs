//! The interface through which queries share the cores and memory of their process, and the cache that
//! bounds what they keep between runs.

pub(crate) mod weighted_cache;

/// Controls the pace and the memory of one query or pull. The methods can be called from several threads. To end the
/// query, a governor sets the cancellation flag that the query was given.
pub trait Governor: Sync {
    /// Called between batches, with the number of rows read so far. May block.
    fn pace(&self, rows_scanned: u64);

    /// Whether the query may hold `bytes` in total. Does not block; if the result is false, the query uses less.
    fn try_reserve(&self, bytes: usize) -> bool;

    /// Blocks until the query may hold `bytes` in total, or cancels it.
    fn reserve(&self, bytes: usize);

    /// Whether the query may use helper threads, for which its own thread then waits. If this becomes false while it has
    /// helpers, the query frees their memory and starts again on one thread.
    fn allows_helpers(&self) -> bool {
        true
    }

    /// Runs `work`, which is all that a helper thread does.
    fn run_helper(&self, work: &mut dyn FnMut()) {
        work();
    }
}

/// The governor of a query that shares nothing.
pub(crate) struct Ungoverned;

impl Governor for Ungoverned {
    fn pace(&self, _: u64) {}

    fn try_reserve(&self, _: usize) -> bool {
        true
    }

    fn reserve(&self, _: usize) {}
}
