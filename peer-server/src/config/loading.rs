//! The table `[loading]`.

use std::num::NonZeroUsize;

use annals_peer::Loading;
use serde::Deserialize;

use super::Config;

/// By default, one database is kept in memory per this much of the memory limit.
const MEMORY_PER_DATABASE: u64 = 192 << 10;
/// The memory limit divided by this is [`Loading::max_backlog_bytes`].
const LIMIT_PER_BACKLOG: u64 = 8;

/// Which databases are kept in memory, and how a starting server loads them.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LoadingConfig {
    /// The number of databases to keep in memory. The default follows from the memory limit.
    pub max_databases: Option<NonZeroUsize>,
    /// A catalog of at most this many databases is loaded completely.
    pub preload: usize,
    /// The longest that a starting server warms its cache before it is ready.
    pub warm_up_seconds: u32,
}

impl Default for LoadingConfig {
    fn default() -> LoadingConfig {
        LoadingConfig { max_databases: None, preload: 1000, warm_up_seconds: 30 }
    }
}

impl Config {
    /// Converts the table for the peer.
    pub(crate) fn peer_loading(&self) -> Loading {
        let fitting = (self.memory.limit_bytes() / MEMORY_PER_DATABASE).max(1);
        let fitting = usize::try_from(fitting).unwrap_or(usize::MAX);
        let mut loading = Loading::up_to(self.loading.max_databases.map_or(fitting, usize::from));
        loading.preload = self.loading.preload;
        loading.has_disk_cache = self.caches().disk.is_some();
        loading.max_backlog_bytes = self.memory.limit_bytes() / LIMIT_PER_BACKLOG;
        loading
    }
}
