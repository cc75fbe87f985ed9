//! What a member can state about its term and its log without asking Raft's thread or another member. Linearizable reads
//! are confirmed from these statements (docs/design/reading.md#confirming-reads).
//!
//! Safety depends on the order in which they are recorded, which is why openraft's metrics are not enough:
//!
//! - A term is recorded before the vote is saved, and so before this member votes or accepts an entry in it.
//! - A commit index is recorded before it is sent, and so before another member can apply that entry.
//! - An entry is recorded after its effects are visible.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_wire::v1;
use openraft::storage::{LogState, RaftLogStorage};
use tokio::sync::watch;

use super::host::RaftHandle;
use super::types::{Entry, IoFlushed, LogId, Membership, Types, Vote};
use crate::machine::LogPosition;

/// How long a leader waits for its state machine, before it responds like a follower.
const APPLY_TIMEOUT: Duration = Duration::from_millis(500);

/// The records of one member, since the start of its process.
#[derive(Default)]
pub(crate) struct Attestation {
    /// The term of the latest vote.
    term: AtomicU64,
    /// The highest commit index that has been sent to another member.
    announced: AtomicU64,
    applied: watch::Sender<Applied>,
}

/// How far the state machine is.
#[derive(Default)]
struct Applied {
    last: Option<LogPosition>,
    /// The voter sets in force at `last`.
    voters: Vec<v1::RaftNodeSet>,
}

/// A log that records the term of each vote.
pub(super) struct AttestedLog<L> {
    pub(super) log: L,
    pub(super) attestation: Arc<Attestation>,
}

impl Attestation {
    /// Must be called with the commit index of every append request, before it is sent.
    pub(crate) fn announce(&self, committed: Option<&LogId>) {
        self.announced.fetch_max(committed.map_or(0, LogId::index), SeqCst);
    }

    pub(super) fn record_membership(&self, membership: &Membership) {
        let sets = membership.get_joint_config().iter();
        let voters = sets.map(|ids| v1::RaftNodeSet { node_ids: ids.iter().copied().collect() }).collect();
        self.applied.send_modify(|applied| applied.voters = voters);
    }

    pub(super) fn record_applied(&self, last: Option<LogPosition>) {
        // A waiter checks the value after it has subscribed, so without one there is nobody to notify.
        self.applied.send_if_modified(|applied| {
            applied.last = last;
            self.applied.receiver_count() > 0
        });
    }
}

impl Applied {
    /// Whether it has reached `index`, and an entry of `term`, which follows those of all earlier leaders.
    fn covers(&self, term: u64, index: u64) -> bool {
        self.last.is_some_and(|last| last.term == term && last.index >= index)
    }
}

impl RaftHandle {
    /// Reports this member's term. If it leads that term, it also reports its voters, once it has applied every entry
    /// that any member had applied before the call.
    ///
    /// # Errors
    /// `NOT_READY` if this member is not part of its group.
    pub(crate) async fn attest(&self) -> Result<v1::ConfirmResponse, Error> {
        if self.is_outside() {
            return Err(Error::new(Code::NotReady, "this member is not part of a cluster"));
        }
        let attestation = &self.health().attestation;
        // A member that has not voted since its start is still in the term that it started with.
        let term = attestation.term.load(SeqCst).max(self.status().borrow().term);
        let mut voters = Vec::new();
        if self.leading_term() == Some(term) {
            let (index, mut applied) = (attestation.announced.load(SeqCst), attestation.applied.subscribe());
            let covered = applied.wait_for(|applied| applied.covers(term, index));
            if let Ok(Ok(applied)) = tokio::time::timeout(APPLY_TIMEOUT, covered).await {
                voters.clone_from(&applied.voters);
            }
        }
        let group = format!("{}/{}", self.group().unwrap_or_default(), self.relocation_id());
        Ok(v1::ConfirmResponse { group, node_id: self.node_id(), term, voters, positions: Vec::new() })
    }

    /// Whether [`RaftHandle::attest`] would respond at once, and be a quorum by itself.
    pub(crate) fn is_current_alone(&self) -> bool {
        let attestation = &self.health().attestation;
        let (term, index) = (attestation.term.load(SeqCst), attestation.announced.load(SeqCst));
        if self.is_outside() || self.leading_term() != Some(term) {
            return false;
        }
        let applied = attestation.applied.borrow();
        applied.covers(term, index)
            && matches!(&applied.voters[..], [set] if set.node_ids == [self.node_id()])
    }
}

impl<L: RaftLogStorage<Types>> RaftLogStorage<Types> for AttestedLog<L> {
    type LogReader = L::LogReader;

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.attestation.term.fetch_max(vote.leader_id.term, SeqCst);
        self.log.save_vote(vote).await
    }

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        self.log.get_log_state().await
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        self.log.get_log_reader().await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.log.save_committed(committed).await
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        self.log.read_committed().await
    }

    async fn append<I>(&mut self, entries: I, callback: IoFlushed) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        self.log.append(entries, callback).await
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.log.truncate_after(last).await
    }

    async fn purge(&mut self, last: LogId) -> io::Result<()> {
        self.log.purge(last).await
    }
}
