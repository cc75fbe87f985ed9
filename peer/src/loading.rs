//! The options of a peer that loads databases on demand (docs/design/reading.md#loading-databases).
//!
//! The feed sends the whole catalog, so listings and `DB_NOT_FOUND` need no transactor. The bound counts databases and
//! not bytes, because segments have their own cache, the transactors bound the novelty, and the rest is similar for all
//! databases.

/// How many databases a peer keeps in memory; see [`Peer::start_on_demand`](crate::Peer::start_on_demand).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Loading {
    /// Above this many loaded databases, the least recently used idle ones are evicted.
    pub max_databases: usize,
    /// While the catalog has at most this many databases, and they fit, all are loaded without waiting for a request.
    pub preload: usize,
    /// Whether segments are cached on disk. The peer then also reads the new roots of databases that are not loaded,
    /// to remove excised data from that cache.
    pub has_disk_cache: bool,
    /// The memory for transactions that arrive while a newer root of their database has not been read. Above it, those
    /// databases stop advancing until their roots are read. Unlimited by default.
    pub max_backlog_bytes: u64,
}

impl Loading {
    /// Keeps up to `max_databases`, and loads none before its first use.
    #[must_use]
    pub fn up_to(max_databases: usize) -> Loading {
        Loading { max_databases, preload: 0, has_disk_cache: false, max_backlog_bytes: u64::MAX }
    }
}
