//! Decides whether another member makes progress where this one does not.

use std::time::Duration;

use tokio::time::Instant;

use crate::raft::{HealthBoard, MemberReport, RaftHandle};

/// After an outage that both had, another member must have worked for this many stall timeouts to count as better. A
/// request that began during the outage can take that long to be retried.
const RECOVERY_TIMEOUTS: u32 = 5;

/// What a member needs in order to lead.
#[derive(Clone, Copy)]
pub(super) enum Resource {
    Disk,
    Store,
}

/// Measures for how long the leader has had an entry that does not commit.
#[derive(Default)]
pub(super) struct CommitWatch {
    /// The term and the index of that entry, and when it was first seen.
    waiting: Option<((u64, u64), Instant)>,
}

impl Resource {
    /// The name of its condition.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Disk => "disk",
            Self::Store => "store",
        }
    }

    /// Whether `report` proves that the resource has worked at its member during a local stall of this duration.
    ///
    /// A member that merely has not noticed a shared failure yet has no such proof: its last fast operation started
    /// before the stall, or at about the same time.
    pub(super) fn works_at(self, report: &MemberReport, stall: Duration, board: &HealthBoard) -> bool {
        let evidence = report.health.and_then(|health| match self {
            Self::Disk => health.disk,
            Self::Store => health.store,
        });
        evidence.is_some_and(|evidence| {
            let confirmed = Duration::from_millis(evidence.confirmed_ms) + report.requested.elapsed();
            let recovered = evidence.recovered_ms.map_or(Duration::MAX, Duration::from_millis);
            confirmed + board.response_timeout < stall
                && recovered >= stall.min(board.stall_timeout() * RECOVERY_TIMEOUTS)
        })
    }
}

impl CommitWatch {
    pub(super) fn stall(&mut self, raft: &RaftHandle) -> Duration {
        let entry = (*raft.leadership().borrow()).zip(raft.first_uncommitted());
        self.waiting =
            self.waiting.filter(|(known, _)| Some(*known) == entry).or(entry.zip(Some(Instant::now())));
        self.waiting.map_or(Duration::ZERO, |(_, since)| since.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use annals_wire::v1;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_fast_operation_during_the_stall_proves_that_another_member_does_better() {
        let board = HealthBoard::for_election_timeout(450, Default::default(), Default::default());
        let works = |evidence: Option<(u64, Option<u64>)>, stall_ms| {
            let store = evidence
                .map(|(confirmed_ms, recovered_ms)| v1::ResourceHealth { confirmed_ms, recovered_ms });
            let health = Some(v1::MemberHealth { store, ..Default::default() });
            let report =
                MemberReport { requested: Instant::now(), health, clock_offset_ms: None, received: None };
            Resource::Store.works_at(&report, Duration::from_millis(stall_ms), &board)
        };
        assert!(works(Some((500, None)), 3_000));
        assert!(!works(None, 3_000), "it has the same stall");
        assert!(!works(Some((2_500, None)), 3_000), "it has not noticed the outage yet");
        assert!(!works(Some((100, Some(2_000))), 40_000), "it has only just recovered from the same outage");
        assert!(works(Some((100, Some(16_000))), 40_000), "this member has not recovered with it");
    }
}
