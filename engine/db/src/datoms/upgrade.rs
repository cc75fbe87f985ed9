//! Whether a cluster can still be rolled back to 0.3.0 (docs/design/writing.md#bodies-of-030).

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

/// The cluster version from which all stored bodies follow the current rules for queries.
const QUERY_RULES_VERSION: u32 = 6;

/// The state of a cluster's upgrade, which its database values share. By default, it is finalized.
#[derive(Clone, Debug, Default)]
pub struct Upgrade {
    is_pending: Arc<AtomicBool>,
}

impl Upgrade {
    /// Records the finalized version of the cluster.
    pub fn set_cluster_version(&self, version: u32) {
        self.is_pending.store(version < QUERY_RULES_VERSION, Relaxed);
    }

    pub(crate) fn is_pending(&self) -> bool {
        self.is_pending.load(Relaxed)
    }
}
