//! What a member knows about its own progress and about that of the others.
//!
//! The log, the store check and the Raft service record observations here. The `health` module collects the reports of
//! the other members and draws the conclusions. Nothing here depends on Raft's thread, which a hung disk can block.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use annals_server::ProgressWatch;
use annals_wire::v1;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::attestation::Attestation;
use super::divergence::Comparisons;
use super::status::RaftStatus;
use super::types::NodeId;
use crate::clock::CheckedClock;
use crate::machine::History;

/// The minimum time for a response from another member.
const MIN_RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// How often a wait for another member checks its report.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The health of one member, and the latest reports of the others.
pub(crate) struct HealthBoard {
    /// The time for a response from another member, from which the other periods derive.
    pub(crate) response_timeout: Duration,
    /// The syncs of the log.
    pub(crate) disk: ProgressWatch,
    /// The checks of the segment store.
    pub(crate) store: ProgressWatch,
    pub(crate) clock: CheckedClock,
    /// Whether another member would lead better.
    pub(crate) is_impaired: AtomicBool,
    /// The bytes of large append requests that have arrived, including incomplete ones.
    pub(crate) received_bytes: AtomicU64,
    /// Signals that a connection with the leader has closed.
    pub(crate) leader_disconnected: Notify,
    /// What confirms linearizable reads.
    pub(crate) attestation: Arc<Attestation>,
    pub(super) comparisons: Comparisons,
    reports: Mutex<BTreeMap<NodeId, MemberReport>>,
    unanswered_probes: Mutex<BTreeMap<NodeId, Instant>>,
    acknowledged: Mutex<BTreeMap<NodeId, (u64, u64)>>,
}

/// The latest response of another member.
#[derive(Clone)]
pub(crate) struct MemberReport {
    /// When it was requested. For a member that has never responded, when it was first requested.
    pub(crate) requested: Instant,
    /// `None` if the member has never responded, or runs a release without these reports.
    pub(crate) health: Option<v1::MemberHealth>,
    /// The offset of its clock; see [`CheckedClock`].
    pub(crate) clock_offset_ms: Option<i64>,
    /// When a report last showed that more bytes of entries had arrived.
    pub(crate) received: Option<Instant>,
}

impl HealthBoard {
    /// The board of a member whose election timeout is `election_ms`.
    pub(crate) fn for_election_timeout(election_ms: u64, disk: ProgressWatch, history: Arc<History>) -> Self {
        let response_timeout = MIN_RESPONSE_TIMEOUT.max(Duration::from_millis(election_ms));
        Self {
            comparisons: Comparisons::new(history),
            ..Self::new(response_timeout, disk, ProgressWatch::default())
        }
    }

    pub(crate) fn new(response_timeout: Duration, disk: ProgressWatch, store: ProgressWatch) -> Self {
        Self {
            response_timeout,
            disk,
            store,
            clock: CheckedClock::default(),
            is_impaired: AtomicBool::new(false),
            received_bytes: AtomicU64::new(0),
            leader_disconnected: Notify::new(),
            attestation: Arc::default(),
            comparisons: Comparisons::default(),
            reports: Mutex::default(),
            unanswered_probes: Mutex::default(),
            acknowledged: Mutex::default(),
        }
    }

    /// How long a lack of progress is tolerated, and how long a report is valid.
    pub(crate) fn stall_timeout(&self) -> Duration {
        self.response_timeout * 3
    }

    /// This member's report to the others.
    pub(crate) fn own_report(&self, status: &RaftStatus) -> v1::MemberHealth {
        v1::MemberHealth {
            disk: self.disk.evidence(),
            store: self.store.evidence(),
            impaired: self.is_impaired.load(Ordering::Relaxed),
            term: status.term,
            leader_id: status.leader.unwrap_or(0),
            received_bytes: self.received_bytes.load(Ordering::Relaxed),
        }
    }

    pub(crate) fn reports(&self) -> MutexGuard<'_, BTreeMap<NodeId, MemberReport>> {
        self.reports.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Since when each member has not responded to a probe that is larger than a packet.
    pub(super) fn unanswered_probes(&self) -> MutexGuard<'_, BTreeMap<NodeId, Instant>> {
        self.unanswered_probes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The latest term in which each member has followed this one, and the last index that it has acknowledged then.
    pub(super) fn acknowledged(&self) -> MutexGuard<'_, BTreeMap<NodeId, (u64, u64)>> {
        self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the link to a member carries full packets.
    pub(crate) fn carries_packets(&self, id: NodeId) -> bool {
        self.unanswered_probes().get(&id).is_none_or(|since| since.elapsed() < self.response_timeout)
    }

    /// Whether a member reports that it is impaired, or has stopped reporting.
    pub(crate) fn is_unfit(&self, id: NodeId) -> bool {
        self.reports().get(&id).is_some_and(|report| {
            report.requested.elapsed() > self.stall_timeout() || report.health.is_some_and(|it| it.impaired)
        })
    }

    /// Waits until a member is unfit, and `progress` has not changed for the stall timeout.
    pub(crate) async fn stalled(&self, id: NodeId, progress: impl Fn() -> u64) {
        let (mut known, mut since) = (progress(), Instant::now());
        while since.elapsed() < self.stall_timeout() || !self.is_unfit(id) {
            tokio::time::sleep(POLL_INTERVAL).await;
            let current = progress();
            if current != known {
                (known, since) = (current, Instant::now());
            }
        }
    }

    /// Whether entries are arriving at a member, although it may not have acknowledged any.
    pub(crate) fn is_receiving(&self, id: NodeId) -> bool {
        let received = self.reports().get(&id).and_then(|report| report.received);
        received.is_some_and(|at| at.elapsed() < self.stall_timeout())
    }
}
