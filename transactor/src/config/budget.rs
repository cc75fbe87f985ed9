//! Divides the memory limit of a transactor among the parts that grow with load. All databases share each part.
//!
//! The segment cache takes a quarter. Novelty gets only a 48th, because it is measured in encoded bytes: with
//! its events, its sorted runs and the buffers of an index job, it occupies up to half of the limit. The
//! databases that have little novelty each share a reserve of a tenth, which occupies up to a quarter.

use super::IndexConfig;

/// The lowest valid `memory.limit`.
pub const MIN_MEMORY_BYTES: u64 = 128 << 20;

const MIB: u64 = 1 << 20;
/// The memory limit divided by this is the default size of most parts.
const SHARES: u64 = 48;
/// The memory limit divided by this is the maximum number of datoms in novelty.
const LIMIT_PER_DATOM: u64 = 768;
/// The memory limit divided by this is the size of the reserve.
const LIMIT_PER_RESERVE: u64 = 10;

/// The sizes that derive from the memory limit, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MemoryBudget {
    /// The amount of novelty that starts an index job.
    pub(crate) threshold_bytes: u64,
    /// The amount of novelty above which transactions are rejected.
    pub(crate) novelty_bytes: u64,
    /// The minimum that a datom counts towards both amounts. It may encode in 3 bytes, and still occupies 200.
    pub(crate) datom_bytes: u64,
    /// The novelty up to which a database is small. An index job for less is mostly overhead.
    pub(crate) small_bytes: u64,
    /// The total novelty of the small databases that starts their index jobs.
    pub(crate) reserve_bytes: u64,
    /// The newest part of the Raft log, which is cached, and retained even if roots cover it.
    pub(crate) log_bytes: u64,
    /// The transactions that feed buffers retain although roots cover them.
    pub(crate) feed_bytes: u64,
    /// The requests that await evaluation.
    pub(crate) queued_bytes: u64,
    /// The requests that have been read ahead from transaction streams.
    pub(crate) read_ahead_bytes: u64,
}

impl Default for MemoryBudget {
    /// The budget of a member with ample memory. It has no reserve, because its thresholds are configured elsewhere.
    fn default() -> Self {
        Self { small_bytes: 0, reserve_bytes: 0, ..Self::new(u64::MAX, 0, None, None) }
    }
}

impl MemoryBudget {
    /// Divides `limit_bytes`. A cache of more than a quarter shrinks the other parts. `threshold` and `max` are the
    /// configured values of `index.threshold_bytes` and `index.max_bytes`, which apply unchanged.
    pub(crate) fn new(limit_bytes: u64, cache_bytes: u64, threshold: Option<u64>, max: Option<u64>) -> Self {
        let rest = limit_bytes.saturating_sub(cache_bytes).max(limit_bytes / 4);
        let limit = rest.saturating_add(rest / 3).min(limit_bytes).max(MIN_MEMORY_BYTES);
        let (share, ample) = (limit / SHARES, IndexConfig::default());
        // Transactions must not be rejected before an index job is due.
        let novelty_bytes =
            max.unwrap_or(share.max(threshold.unwrap_or(0).saturating_mul(4)).min(ample.max_bytes));
        let is_derived = threshold.is_none() && max.is_none();
        let threshold_bytes =
            threshold.unwrap_or((share / 4).min(novelty_bytes / 2).min(ample.threshold_bytes));
        // A configured maximum applies to all novelty.
        let has_reserve = u64::from(max.is_none());
        Self {
            threshold_bytes,
            small_bytes: has_reserve * (threshold_bytes / 4).min(MIB),
            reserve_bytes: has_reserve * (limit / LIMIT_PER_RESERVE).min(2048 * MIB),
            novelty_bytes,
            datom_bytes: if is_derived { novelty_bytes / (limit / LIMIT_PER_DATOM) } else { 0 },
            log_bytes: share.min(128 * MIB),
            feed_bytes: share,
            // At least two requests of the maximum size.
            queued_bytes: share.clamp(16 * MIB, 64 * MIB),
            read_ahead_bytes: share.clamp(32 * MIB, 256 * MIB),
        }
    }

    /// The load of novelty that a member exceeds only if it cannot help it. A follower has no backpressure.
    pub(crate) fn max_load(&self) -> u64 {
        self.novelty_bytes.saturating_mul(2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// In MiB: threshold, novelty, log, feed and queue; then the bytes per datom.
    fn parts(limit: u64, cache: u64, threshold: Option<u64>, max: Option<u64>) -> ([u64; 5], u64) {
        let bytes = |mib: u64| mib * MIB;
        let of = MemoryBudget::new(bytes(limit), bytes(cache), threshold.map(bytes), max.map(bytes));
        let sizes = [of.threshold_bytes, of.novelty_bytes, of.log_bytes, of.feed_bytes, of.queued_bytes];
        (sizes.map(|size| size / MIB), of.datom_bytes)
    }

    #[test]
    fn the_parts_grow_with_the_limit_up_to_their_maximum() {
        assert_eq!(parts(384, 96, None, None), ([2, 8, 8, 8, 16], 16));
        assert_eq!(parts(1536, 384, None, None), ([8, 32, 32, 32, 32], 16));
        assert_eq!(parts(12_288, 3072, None, None), ([32, 256, 128, 256, 64], 16));
        assert_eq!(parts(98_304, 24_576, None, None), ([32, 256, 128, 2048, 64], 2));
    }

    #[test]
    fn a_large_cache_shrinks_the_other_parts() {
        assert_eq!(parts(1024, 640, None, None), parts(512, 128, None, None));
        assert_eq!(parts(1024, 16, None, None), parts(1024, 256, None, None));
        assert_eq!(parts(1536, 9000, None, None), parts(512, 128, None, None));
    }

    #[test]
    fn configured_amounts_of_novelty_apply_unchanged() {
        assert_eq!(parts(1536, 384, Some(40), Some(500)), ([40, 500, 32, 32, 32], 0));
        assert_eq!(parts(1536, 384, Some(40), None), ([40, 160, 32, 32, 32], 0));
        assert_eq!(parts(1536, 384, None, Some(6)), ([3, 6, 32, 32, 32], 0));
    }
}
