//! What the writer has done, for metrics.

use annals_transport::metrics::{Counter, Durations};

use super::turn::Accepted;

/// Counts of one member since it started.
#[derive(Default)]
pub struct Tally {
    /// Committed transactions, from their arrival on.
    pub committed: Durations,
    /// Their datoms.
    pub datoms: Counter,
    /// Their encoded bytes.
    pub bytes: Counter,
    /// Transactions that were refused, by what they ask or for want of room.
    pub refused: Counter,
    /// Pauses that writers were given, in microseconds.
    pub(crate) slowed_us: Counter,
}

impl Tally {
    pub(super) fn note(&self, accepted: &Accepted) {
        self.committed.add(accepted.work.arrived.elapsed());
        self.datoms.add(accepted.datoms);
        self.bytes.add(accepted.receipt.body.len() as u64);
    }
}
