//! The limits on live queries: the `[live]` table.

use serde::Deserialize;

use super::quotas::some_bytes;

/// The limits on the subscriptions of one peer server.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(deny_unknown_fields, default)]
pub struct LiveLimits {
    /// The number of subscriptions of all principals.
    pub subscriptions: usize,
    /// The bytes of the results and read sets of all subscriptions. See [`LiveLimits::memory_bytes`].
    #[serde(deserialize_with = "some_bytes")]
    pub memory: Option<u64>,
    /// The rows of one subscription, or the datoms of one scope.
    pub rows: usize,
    /// The keys and ranges that one subscription watches.
    pub reads: usize,
    /// The duration of one evaluation.
    pub timeout_ms: u64,
}

impl Default for LiveLimits {
    fn default() -> LiveLimits {
        LiveLimits {
            subscriptions: 100_000,
            memory: None,
            rows: 1_000_000,
            reads: 4_000_000,
            timeout_ms: 60_000,
        }
    }
}

impl LiveLimits {
    /// The configured memory, or else a quarter of what the cache leaves of the process's limit.
    #[must_use]
    pub fn memory_bytes(&self, limit_bytes: u64, cache_bytes: u64) -> u64 {
        self.memory.unwrap_or(limit_bytes.saturating_sub(cache_bytes) / 4)
    }
}
