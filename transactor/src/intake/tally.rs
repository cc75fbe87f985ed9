//! Statistics of the writer, for metrics.

use annals_server::telemetry::metrics::{Counter, Durations};

use super::turn::Accepted;

/// Counters of one member since it started.
#[derive(Default)]
pub struct Tally {
    /// The latency of committed transactions, measured from their arrival.
    pub committed: Durations,
    /// The number of committed datoms.
    pub datoms: Counter,
    /// The encoded size of committed transactions.
    pub bytes: Counter,
    /// The number of transactions rejected as invalid or because of overload.
    pub refused: Counter,
    /// The total backpressure delay, in microseconds.
    pub(crate) slowed_us: Counter,
}

impl Tally {
    pub(super) fn note(&self, accepted: &Accepted) {
        self.committed.add(accepted.work.arrived.elapsed());
        self.datoms.add(accepted.datoms);
        self.bytes.add(accepted.receipt.body.len() as u64);
    }
}
