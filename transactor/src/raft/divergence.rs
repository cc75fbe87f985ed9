//! Keeps members with different histories apart. See docs/design/failures.md#comparing-histories.
//!
//! Every request names an entry that its sender has applied, and greetings compare the histories in both directions.
//! Two members that contradict each other exchange no Raft messages, so their histories are never merged. A member that
//! a quorum contradicts is *quarantined*: it stops participating and serving, also after a restart, and keeps its data.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use annals_edn::{Code, Error};
use annals_wire::v1::{self, HistoryComparison};
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::Instant;

use super::host::RaftHandle;
use super::identity::{DataDir, number_of};
use super::types::NodeId;
use crate::machine::{History, LogPosition, Machine};

/// The history of this member, and what comparisons with the others have found.
#[derive(Default)]
pub(crate) struct Comparisons {
    pub(super) history: Arc<History>,
    results: Mutex<ComparisonResults>,
}

#[derive(Default)]
struct ComparisonResults {
    /// The members that have responded to a greeting, whether or not their release compares histories.
    greeted: BTreeSet<NodeId>,
    contradicting: BTreeSet<NodeId>,
    /// The last entry that each member that could lead has applied, and when it reported that.
    applied: BTreeMap<NodeId, (LogPosition, Instant)>,
}

impl Comparisons {
    pub(super) fn new(history: Arc<History>) -> Self {
        Self { history, results: Mutex::default() }
    }

    fn record(&self, id: NodeId, comparison: HistoryComparison) {
        match comparison {
            HistoryComparison::Diverged => _ = self.results().contradicting.insert(id),
            HistoryComparison::Equal => _ = self.results().contradicting.remove(&id),
            HistoryComparison::Unspecified => {}
        }
    }

    fn record_greeting(&self, id: NodeId) {
        self.results().greeted.insert(id);
    }

    fn compare(&self, applied: Option<&v1::AppliedEntry>) -> HistoryComparison {
        applied.map_or(HistoryComparison::Unspecified, |applied| self.history.compare(applied))
    }

    fn results(&self) -> MutexGuard<'_, ComparisonResults> {
        self.results.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl RaftHandle {
    /// Compares the history of a request's sender with this member's.
    pub(super) fn compare_sender(&self, envelope: &v1::RaftEnvelope) -> HistoryComparison {
        let comparison = self.comparisons().compare(envelope.applied.as_ref());
        // The entry may precede a fork, so equality proves nothing about later ones.
        if comparison == HistoryComparison::Diverged {
            self.comparisons().record(envelope.from_node_id, comparison);
        }
        comparison
    }

    /// Completes the comparison with a member that has responded to a greeting, and quarantines this member if a quorum
    /// contradicts it.
    pub(super) fn compare_responder(&self, response: &v1::GreetResponse) {
        let (id, comparisons) = (response.node_id, self.comparisons());
        if !self.others().contains_key(&id) {
            return;
        }
        let Some(applied) = response.applied else { return comparisons.record_greeting(id) };
        let results = [response.comparison(), comparisons.compare(Some(&applied))];
        let decisive = [HistoryComparison::Diverged, HistoryComparison::Equal];
        let comparison = decisive.into_iter().find(|it| results.contains(it)).unwrap_or_default();
        comparisons.record(id, comparison);
        comparisons.record_greeting(id);
        let voters = self.voters();
        if voters.contains(&id) && response.health.is_some_and(|health| !health.impaired) {
            let position = LogPosition { term: applied.term, index: applied.index };
            comparisons.results().applied.insert(id, (position, Instant::now()));
        }
        if comparison != HistoryComparison::Diverged {
            return;
        }
        // A leader has no more say than another voter: it may be the one that has applied an entry differently.
        let contradicting_voters = comparisons.results().contradicting.intersection(&voters).count();
        if 2 * contradicting_voters > voters.len() {
            self.quarantine();
        }
    }

    /// Whether this member has compared its history with that of `id`, and found no difference.
    pub(crate) fn agrees_with(&self, id: NodeId) -> bool {
        let results = self.comparisons().results();
        results.greeted.contains(&id) && !results.contradicting.contains(&id)
    }

    /// Whether the history of this member differs from that of `id`.
    pub(super) fn is_contradicted_by(&self, id: NodeId) -> bool {
        self.comparisons().results().contradicting.contains(&id)
    }

    /// Checks that the sender of a request has the same history.
    ///
    /// # Errors
    /// `DIVERGED`.
    pub(super) fn check_sender(&self, envelope: &v1::RaftEnvelope) -> Result<(), Error> {
        self.compare_sender(envelope);
        let id = envelope.from_node_id;
        if self.is_contradicted_by(id) { Err(self.diverged_from(id)) } else { Ok(()) }
    }

    /// Checks that a leader would not replace applied entries. Raft itself rejects the leader of an earlier term, whose
    /// uncommitted entries may differ.
    ///
    /// # Errors
    /// `DIVERGED`.
    pub(super) fn check_entries(&self, request: &v1::AppendEntriesRequest) -> Result<(), Error> {
        let ids =
            request.prev_log_id.iter().chain(request.entries.iter().filter_map(|it| it.log_id.as_ref()));
        let mut positions = ids.map(|id| LogPosition { term: id.term, index: id.index });
        let vote = request.vote.unwrap_or_default();
        let is_current = || vote.term >= self.raft().server_metrics().borrow_watched().vote.leader_id.term;
        match positions.any(|position| self.comparisons().history.has_other_term(position)) && is_current() {
            true => Err(self.diverged_from(vote.node_id)),
            false => Ok(()),
        }
    }

    /// Checks that a snapshot continues the history of this member, which it replaces.
    ///
    /// # Errors
    /// `DIVERGED`.
    pub(super) fn check_snapshot(&self, request: &v1::InstallSnapshotRequest) -> Result<(), Error> {
        let (Some(own), Some(last), Ok((.., timeline))) = (
            self.comparisons().history.last(),
            request.last_log_id,
            Machine::read_snapshot(request.data.clone()),
        ) else {
            return Ok(());
        };
        match timeline.ending_at(last.index).contradicts(&own) {
            true => Err(self.diverged_from(request.vote.unwrap_or_default().node_id)),
            false => Ok(()),
        }
    }

    /// Whether a running member has applied entries that a candidate with this log does not have. Such a candidate can
    /// win only among members that were restored from older copies, and it would discard acknowledged transactions.
    pub(super) fn is_candidate_outdated(&self, last_log_id: Option<v1::RaftLogId>) -> bool {
        let (results, validity) = (self.comparisons().results(), self.health().stall_timeout());
        let mut reports = results.applied.iter().filter(|(id, _)| !results.contradicting.contains(id));
        // With a later term, the candidate would never vote for that member, so nobody would be elected.
        let last = last_log_id.map(|id| LogPosition { term: id.term, index: id.index });
        reports.any(|(_, (applied, at))| at.elapsed() < validity && last < Some(*applied))
    }

    /// The numbers of the members whose history differs from this member's.
    pub(crate) fn contradicting_members(&self) -> Vec<u64> {
        let ids = self.others().into_keys().filter(|id| self.is_contradicted_by(*id));
        ids.map(number_of).collect()
    }

    /// Checks that this member is not quarantined.
    ///
    /// # Errors
    /// `NOT_READY`, so that a client turns to another member.
    pub(crate) fn check_quarantine(&self) -> Result<(), Error> {
        if !self.participation().is_quarantined() {
            return Ok(());
        }
        let number = self.number();
        let message =
            format!("node {number} has diverged: it has applied transactions that the cluster does not have");
        Err(Error::new(Code::NotReady, message).hint(format!(
            "stop it, save its data with 'annals clone DATA_DIR LOCATION', start it with an empty data directory, \
             and run 'annals cluster replace {number}'"
        )))
    }

    fn quarantine(&self) {
        if !self.participation().quarantine() {
            return;
        }
        self.set_campaigning(false);
        if let Err(error) = self.record(DataDir::mark_diverged) {
            tracing::warn!(%error, "could not record that this member has diverged");
        }
    }

    fn diverged_from(&self, id: NodeId) -> Error {
        let message =
            format!("node {} has applied other log entries than node {}", self.number(), number_of(id));
        Error::new(Code::Diverged, message).hint("'annals cluster status' shows which member has diverged")
    }

    fn comparisons(&self) -> &Comparisons {
        &self.health().comparisons
    }
}
