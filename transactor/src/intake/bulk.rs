//! Keeps a bulk load from filling the shared log pipeline, where the commits of other databases would queue behind it.
//!
//! While other databases are written to, a stream of transactions is evaluated further only if its database has less than
//! [`WINDOW_BYTES`] in flight. A stream without such neighbours can use the whole pipeline.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

const WINDOW_BYTES: usize = 32 << 10;
/// How long the window applies after a section of another database.
const SHARED_FOR: Duration = Duration::from_secs(1);

/// The sections that one database has in flight.
#[derive(Default)]
pub(super) struct InFlight {
    /// Their sizes, oldest first.
    bytes: VecDeque<usize>,
    /// The number of its last section, among those of all databases.
    last: Option<u64>,
    shared_until: Option<Instant>,
}

impl InFlight {
    /// Adds a section. `number` counts the sections of all databases.
    pub(super) fn add(&mut self, number: u64, bytes: usize, now: Instant) {
        if self.last.replace(number).is_some_and(|last| last + 1 != number) {
            self.shared_until = Some(now + SHARED_FOR);
        }
        self.bytes.push_back(bytes);
    }

    pub(super) fn settle(&mut self) {
        self.bytes.pop_front();
    }

    pub(super) fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Whether a stream must wait until a section is settled.
    pub(super) fn blocks_streams(&self, now: Instant) -> bool {
        self.shared_until.is_some_and(|until| now < until) && self.bytes.iter().sum::<usize>() >= WINDOW_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_waits_only_next_to_other_databases() {
        let (mut sections, now) = (InFlight::default(), Instant::now());
        (5..7).for_each(|number| sections.add(number, WINDOW_BYTES, now));
        assert!(!sections.blocks_streams(now));
        sections.add(8, 1, now);
        assert!(sections.blocks_streams(now));
        assert!(!sections.blocks_streams(now + SHARED_FOR));
        (5..7).for_each(|_| sections.settle());
        assert!(!sections.blocks_streams(now));
    }
}
