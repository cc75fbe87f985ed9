//! Disk latency of the Raft log and snapshots.

use std::sync::LazyLock;

use annals_server::telemetry::metrics::Durations;

/// The durations of log syncs and snapshot writes in this process.
#[derive(Default)]
pub(crate) struct DiskTimes {
    pub(crate) log_syncs: Durations,
    pub(crate) snapshots: Durations,
}

pub(crate) static DISK_TIMES: LazyLock<DiskTimes> = LazyLock::new(DiskTimes::default);
