//! Raft membership changes, which the leader makes one at a time.
//!
//! A new member starts as a *learner*, which replicates without voting. It is promoted once it has all recently
//! committed entries, so that no majority depends on a member that is still catching up. openraft changes voters in two
//! entries, through a joint membership. If the leader fails between them, the next leader completes the change; see
//! [`RaftHandle::settle`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_transactions::errors::unknown_outcome;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::{ChangeMembers, Instant as _};
use tokio::time::Instant;

use super::host::{RaftHandle, not_leader, stopped};
use super::identity::number_of;
use super::types::{Member, NodeId, Types};

/// To be promoted, a learner must have everything that was committed this long ago.
const FRESHNESS: Duration = Duration::from_secs(1);
/// The maximum lag, in entries, of a voter that counts as up to date.
const NEAR_ENTRIES: u64 = 1_000;
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// The leader's view of another member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Follower {
    /// The time since its last response; `None` if it has not responded to this leader.
    pub silence: Option<Duration>,
    /// The number of log entries that it has not acknowledged.
    pub lag: u64,
}

/// A membership change.
#[derive(Clone, Debug, Default)]
pub struct Change {
    /// The learners to promote.
    pub promote: BTreeSet<NodeId>,
    /// The members to remove.
    pub remove: BTreeSet<NodeId>,
}

impl Change {
    /// Returns the voters after the change.
    pub(crate) fn voters_after(&self, voters: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        voters.union(&self.promote).filter(|id| !self.remove.contains(id)).copied().collect()
    }
}

impl RaftHandle {
    /// Returns the leader's view of the other members. Empty if this member is not the leader.
    #[must_use]
    pub fn followers(&self) -> BTreeMap<NodeId, Follower> {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let (Some(heard), Some(confirmed)) = (&metrics.heartbeat, &metrics.replication) else {
            return BTreeMap::new();
        };
        let last = metrics.last_log_index.map_or(0, |index| index + 1);
        let follower = |(id, matched): (&NodeId, &Option<super::types::LogId>)| {
            let silence = heard.get(id).copied().flatten().map(|at| at.elapsed());
            let lag = last - matched.as_ref().map_or(0, |id| id.index() + 1).min(last);
            (*id, Follower { silence, lag })
        };
        confirmed.iter().filter(|(id, _)| **id != self.node_id()).map(follower).collect()
    }

    /// Adds a learner, which starts to catch up.
    ///
    /// # Errors
    /// This member is not the leader.
    pub async fn introduce(&self, id: NodeId, member: Member) -> Result<(), Error> {
        let nodes = ChangeMembers::AddNodes(BTreeMap::from([(id, member)]));
        self.change_members(nodes).await
    }

    /// Replaces the set of voters. Former voters leave the cluster.
    ///
    /// # Errors
    /// This member is not the leader, a voter is not a member, or another change is in progress.
    pub async fn change_voters(&self, voters: BTreeSet<NodeId>) -> Result<(), Error> {
        self.change_members(ChangeMembers::ReplaceAllVoters(voters)).await
    }

    /// Waits until `id` has acknowledged all recently committed entries.
    ///
    /// # Errors
    /// `NOT_LEADER`, `DEADLINE_EXCEEDED`; `MEMBER_NOT_FOUND` if it is removed in the meantime.
    pub async fn caught_up(&self, id: NodeId, timeout: Duration) -> Result<(), Error> {
        let (begun, mut goal) = (Instant::now(), None);
        loop {
            let metrics = self.raft().metrics();
            let (confirmed, committed) = {
                let metrics = metrics.borrow_watched();
                let Some(confirmed) = &metrics.replication else { return Err(not_leader(None)) };
                if metrics.membership_config.membership().get_node(&id).is_none() {
                    return Err(no_member(number_of(id)));
                }
                (confirmed.get(&id).copied().flatten(), metrics.cluster_committed)
            };
            // The goal is a past commit index. It is renewed if the member took too long to reach it.
            let (index, set) = *goal.get_or_insert_with(|| (committed, Instant::now()));
            if confirmed >= index && index.is_some() {
                if set.elapsed() <= FRESHNESS {
                    return Ok(());
                }
                goal = None;
            }
            if begun.elapsed() >= timeout {
                let message = format!("node {} is still catching up", number_of(id));
                return Err(Error::new(Code::DeadlineExceeded, message)
                    .hint("it continues to catch up; try again, or check 'annals cluster status'"));
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Applies `change` if a majority of the new voters is reachable and up to date. The caller holds the membership
    /// lock.
    ///
    /// # Errors
    /// `QUORUM_AT_RISK`, `NOT_LEADER`, `UNKNOWN_OUTCOME`.
    pub async fn change(&self, change: &Change) -> Result<(), Error> {
        let voters: BTreeSet<NodeId> = self.voters();
        let after = change.voters_after(&voters);
        self.await_quorum(&after).await?;
        let leaving: BTreeSet<NodeId> =
            change.remove.iter().filter(|id| !voters.contains(id)).copied().collect();
        if after != voters {
            self.change_voters(after).await?;
        }
        if leaving.is_empty() {
            return Ok(());
        }
        self.change_members(ChangeMembers::RemoveNodes(leaving)).await
    }

    /// Completes a change of voters that an earlier leader started. Returns whether there was one.
    ///
    /// # Errors
    /// `NOT_LEADER`, `UNKNOWN_OUTCOME`.
    pub async fn settle(&self) -> Result<bool, Error> {
        if !self.status().borrow().joint {
            return Ok(false);
        }
        // An empty change ends a joint membership with the newer set of voters.
        self.change_members(ChangeMembers::AddVoterIds(BTreeSet::new())).await.map(|()| true)
    }

    /// Writes the addresses of a relocation to the log, unless it has them.
    ///
    /// # Errors
    /// `NOT_LEADER`, `UNKNOWN_OUTCOME`.
    pub(crate) async fn record_relocation(&self) -> Result<(), Error> {
        let logged = self.raft().server_metrics().borrow_watched().membership_config.clone();
        let moved = |(id, member): (&NodeId, &Member)| {
            Some((*id, self.channels()?.relocation().locate(*id, member))).filter(|(_, now)| now != member)
        };
        let moved: BTreeMap<_, _> = logged.nodes().filter_map(moved).collect();
        if !moved.is_empty() {
            self.change_members(ChangeMembers::SetNodes(moved)).await?;
            tracing::info!("the new addresses of the members are committed");
        }
        Ok(())
    }

    /// Returns the preferred next leader: the responsive voter with the least lag, and a healthy one if possible.
    #[must_use]
    pub fn successor(&self) -> Option<NodeId> {
        self.healthy_successor(|_| true).or_else(|| self.least_lagging(|_| true))
    }

    /// Like [`RaftHandle::successor`], among the healthy voters that are `eligible`.
    pub(crate) fn healthy_successor(&self, eligible: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        self.least_lagging(|id| eligible(id) && !self.health().is_unfit(id))
    }

    fn least_lagging(&self, eligible: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        let voters = self.voters();
        let followers = self.followers().into_iter().filter(|(id, _)| voters.contains(id) && eligible(*id));
        followers
            .filter(|(_, follower)| follower.silence.is_some_and(|silence| silence < self.silence_timeout()))
            .min_by_key(|(_, follower)| follower.lag)
            .map(|(id, _)| id)
    }

    /// Like [`RaftHandle::successor`], but waits for as long as the leader may need to hear from its followers after an
    /// election or a membership change. Returns `None` at once if there is no other voter, or this is not the leader.
    pub async fn await_successor(&self) -> Option<NodeId> {
        let begun = Instant::now();
        loop {
            let successor = self.successor();
            let may_appear = self.leadership().borrow().is_some() && self.voters().len() > 1;
            if successor.is_some() || !may_appear || begun.elapsed() >= self.silence_timeout() {
                return successor;
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Transfers leadership to another voter.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if `to` is this member or not a voter; `QUORUM_AT_RISK` if it does not respond; `NOT_LEADER`.
    pub async fn transfer_leader(&self, to: NodeId) -> Result<(), Error> {
        // openraft does not validate the target, and rejects all writes for an election timeout while it waits for one
        // that never starts an election.
        if self.leadership().borrow().is_none() {
            return Err(not_leader(self.status().borrow().leader));
        }
        if to == self.node_id() || !self.voters().contains(&to) {
            let message = format!("node {} cannot take over leadership", number_of(to));
            return Err(Error::new(Code::InvalidArgument, message)
                .hint("specify another voter; 'annals cluster status' lists them"));
        }
        self.await_response(to).await?;
        self.raft().trigger().transfer_leader(to).await.map_err(stopped)
    }

    /// Checks that a follower responds, for as long as a new leader may need to hear from it.
    async fn await_response(&self, id: NodeId) -> Result<(), Error> {
        let begun = Instant::now();
        while self.leadership().borrow().is_some() {
            if self.least_lagging(|other| other == id).is_some() {
                return Ok(());
            }
            if begun.elapsed() >= self.silence_timeout() {
                let message =
                    format!("node {} does not respond, so it cannot become the leader", number_of(id));
                return Err(Error::new(Code::QuorumAtRisk, message)
                    .hint("start it, or specify another voter; 'annals cluster status' shows their state"));
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
        Err(not_leader(None))
    }

    /// A member that has not responded for this long is considered down.
    fn silence_timeout(&self) -> Duration {
        Duration::from_millis(2 * self.config().election_max_ms)
    }

    /// The members that vote.
    pub(crate) fn voters(&self) -> BTreeSet<NodeId> {
        let status = self.status();
        let status = status.borrow();
        status.members.iter().filter(|(_, (_, votes))| *votes).map(|(id, _)| *id).collect()
    }

    /// Retries the quorum check for as long as a new leader may need to hear from its followers.
    async fn await_quorum(&self, voters: &BTreeSet<NodeId>) -> Result<(), Error> {
        let begun = Instant::now();
        loop {
            match self.check_quorum(voters) {
                Err(_) if begun.elapsed() < self.silence_timeout() => tokio::time::sleep(LOOK_EVERY).await,
                checked => return checked,
            }
        }
    }

    fn check_quorum(&self, voters: &BTreeSet<NodeId>) -> Result<(), Error> {
        let followers = self.followers();
        let is_there = |id: &&NodeId| {
            **id == self.node_id()
                || followers.get(id).is_some_and(|follower| {
                    follower.silence.is_some_and(|silence| silence < self.silence_timeout())
                        && follower.lag <= NEAR_ENTRIES
                })
        };
        let there = voters.iter().filter(is_there).count();
        if 2 * there > voters.len() {
            return Ok(());
        }
        let missing: Vec<String> =
            voters.iter().filter(|id| !is_there(id)).map(|id| number_of(*id).to_string()).collect();
        let message = format!(
            "only {there} of {} voters would be reachable and up to date; missing: {}",
            voters.len(),
            missing.join(", ")
        );
        Err(Error::new(Code::QuorumAtRisk, message)
            .hint("restart or replace those members first; 'annals cluster status' shows their state"))
    }

    async fn change_members(&self, change: ChangeMembers<NodeId, Member>) -> Result<(), Error> {
        loop {
            match self.raft().change_membership(change.clone(), false).await {
                Ok(_) => return Ok(()),
                // A new leader must first commit an entry of its own term. If it loses its quorum instead, the error
                // becomes `ForwardToLeader`.
                Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(
                    ChangeMembershipError::UncommittedLeaderLog(_),
                ))) => tokio::time::sleep(LOOK_EVERY).await,
                Err(RaftError::APIError(error)) => return Err(refused(&error)),
                Err(RaftError::Fatal(fatal)) => return Err(stopped(fatal)),
            }
        }
    }
}

pub(crate) fn no_member(number: u64) -> Error {
    Error::new(Code::MemberNotFound, format!("the cluster has no member {number}"))
        .hint("'annals cluster status' shows the members")
}

fn refused(error: &ClientWriteError<Types>) -> Error {
    match error {
        ClientWriteError::ForwardToLeader(forward) => not_leader(forward.leader_id),
        ClientWriteError::ChangeMembershipError(error) => {
            Error::new(Code::MembershipChanging, error.to_string())
        }
        _ => unknown_outcome(),
    }
}
