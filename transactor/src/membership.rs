//! Cluster membership: the changes that an operator requests, and their automatic completion by the leader.
//!
//! A change has no state other than the Raft membership, from which a new leader derives the remaining work: a joint
//! membership must be completed, and a learner with the same number as a voter replaces that voter.

pub(crate) mod admission;
mod finalize;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use annals_edn::{Code, Error};
use tokio::sync::MutexGuard;

use crate::engine::Engine;
use crate::group::GroupMember;
use crate::raft::{Change, Member, NodeId, RaftHandle, no_member, not_leader, number_of};
use admission::member;

/// The detail of an error about the member that is being added, rather than about the group. Its value is the address.
pub(crate) const NEW_MEMBER: &str = "new_member";
/// How often the leader checks for incomplete changes.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How often the leader measures the round-trip time to the other members.
const MEASURE_INTERVAL: Duration = Duration::from_secs(30);
/// The number of greetings per measurement.
const GREETINGS: usize = 4;
/// How long the leader waits for a learner in one round of maintenance.
const CATCH_UP_STEP: Duration = Duration::from_secs(2);
/// A member that responded within this time is not considered lost.
const ALIVE: Duration = Duration::from_secs(2);

impl<E: Engine> GroupMember<E> {
    fn raft(&self) -> &RaftHandle {
        &self.parts().raft
    }

    /// Returns the members with this number: one, or two during a replacement.
    fn of_number(&self, number: u64) -> Vec<(NodeId, Member, bool)> {
        let status = self.raft().status();
        let status = status.borrow();
        let found = status.members.iter().filter(|(id, _)| number_of(**id) == number);
        found.map(|(id, (member, votes))| (*id, member.clone(), *votes)).collect()
    }

    fn turn(&self) -> Result<MutexGuard<'_, ()>, Error> {
        if self.raft().leadership().borrow().is_none() {
            return Err(not_leader(self.raft().status().borrow().leader));
        }
        self.raft().changing().try_lock().map_err(|_| {
            Error::new(Code::MembershipChanging, "another membership change is in progress")
                .hint("wait until 'annals cluster status' shows no change in progress, then try again")
        })
    }

    /// Adds a new member as a learner. Idempotent.
    ///
    /// # Errors
    /// `MEMBER_ALIVE` if the number is in use; `CONFIG` if this member would bootstrap a second cluster after losing
    /// its data; `UNREACHABLE`, `DATA_DIR_INVALID`, `NOT_LEADER`.
    pub async fn add_member(&self, number: u64, addr: &str) -> Result<(), Error> {
        let _turn = self.turn()?;
        let known = self.of_number(number);
        if known.iter().any(|(_, member, votes)| !votes && member.addr == addr) {
            return Ok(());
        }
        if let Some((_, member, _)) = known.first() {
            let message = format!("member {number} already exists, at {}", member.addr);
            return Err(Error::new(Code::MemberAlive, message).hint(format!(
                "give the new member a different node id, or run 'annals cluster replace {number}' if the \
                 existing one is lost"
            )));
        }
        self.knows_others(addr)?;
        self.admit_learner(number, addr).await.map(drop)
    }

    /// # Errors
    /// `CONFIG` if this member's configuration lists no other member to contact after losing its data.
    fn knows_others(&self, newcomer: &str) -> Result<(), Error> {
        // A cluster that already has several members may keep growing.
        if !self.raft().config().founds_alone || self.raft().status().borrow().members.len() > 1 {
            return Ok(());
        }
        let message = format!(
            "node {} is configured as a single-member cluster and would bootstrap a second cluster if it \
             lost its data",
            self.raft().number()
        );
        let hint = format!(
            "in its configuration, replace members and bootstrap with join = [{newcomer:?}], restart it, \
             and try again"
        );
        Err(Error::new(Code::Config, message).with("field", "join").hint(hint))
    }

    /// Waits until a learner has caught up, then promotes it to voter.
    ///
    /// # Errors
    /// `MEMBER_NOT_FOUND`, `DEADLINE_EXCEEDED`, `NOT_LEADER`.
    pub async fn promote_member(&self, number: u64, timeout: Duration) -> Result<(), Error> {
        let _turn = self.turn()?;
        let known = self.of_number(number);
        if known.iter().any(|(_, _, votes)| *votes) {
            return Ok(());
        }
        let (id, ..) = known.first().ok_or_else(|| no_member(number))?;
        self.raft().caught_up(*id, timeout).await?;
        self.change(&Change { promote: BTreeSet::from([*id]), ..Change::default() }).await
    }

    /// Removes a member. To remove itself, the leader first transfers leadership, and the caller retries with the new
    /// leader.
    ///
    /// # Errors
    /// `MEMBER_NOT_FOUND`, `QUORUM_AT_RISK`, `NOT_LEADER`.
    pub async fn remove_member(&self, number: u64) -> Result<(), Error> {
        let _turn = self.turn()?;
        let leaving: BTreeSet<NodeId> = self.of_number(number).into_iter().map(|(id, ..)| id).collect();
        if leaving.is_empty() {
            return Err(no_member(number));
        }
        if leaving.contains(&self.raft().node_id()) {
            let next = self.raft().await_successor().await.ok_or_else(|| self.no_successor())?;
            self.raft().transfer_leader(next).await?;
            return Err(not_leader(Some(next)));
        }
        self.change(&Change { remove: leaving, ..Change::default() }).await
    }

    fn no_successor(&self) -> Error {
        if self.raft().leadership().borrow().is_none() {
            return not_leader(self.raft().status().borrow().leader);
        }
        let hint = match self.raft().voters().len() {
            ..=1 => "add a member and promote it first",
            _ => "restart or replace the other members first; 'annals cluster status' shows their state",
        };
        Error::new(Code::QuorumAtRisk, "no other voter is available to become the leader").hint(hint)
    }

    /// Replaces a lost member with the process at `addr`, which must have a new data directory. An empty `addr` means
    /// the lost member's address. The replacement continues in the background after a timeout.
    ///
    /// # Errors
    /// `MEMBER_ALIVE`, `MEMBER_NOT_FOUND`, `UNREACHABLE`, `DEADLINE_EXCEEDED`, `NOT_LEADER`.
    pub async fn replace_member(&self, number: u64, addr: &str, timeout: Duration) -> Result<(), Error> {
        let _turn = self.turn()?;
        let known = self.of_number(number);
        let lost = known.first().ok_or_else(|| no_member(number))?;
        if known.len() == 1 {
            let addr = if addr.is_empty() { &lost.1.addr } else { addr };
            if lost.0 == self.raft().node_id() || !self.is_lost(lost).await {
                let message = format!("node {number} is still an active member");
                return Err(Error::new(Code::MemberAlive, message)
                    .hint("to replace it, first stop it and move its data directory aside"));
            }
            self.admit_learner(number, addr).await?;
        }
        self.finish_replacements(timeout).await
    }

    /// Whether another process responds at the member's address, or the member has been unresponsive for [`ALIVE`].
    /// Waits up to that long for a member that has only just failed.
    async fn is_lost(&self, (id, member, _): &(NodeId, Member, bool)) -> bool {
        loop {
            match self.raft().greet_one(NodeId::MAX, member).await {
                Ok(answer) => return answer.node_id != *id,
                Err(error) => tracing::debug!(%error, "the member to be replaced does not respond"),
            }
            let silence = self.raft().followers().get(id).and_then(|follower| follower.silence);
            if silence.is_none_or(|silence| silence >= ALIVE) {
                return true;
            }
            tokio::time::sleep(POLL_INTERVAL / 5).await;
        }
    }

    /// Greets the process at `addr` and makes it a learner.
    async fn admit_learner(&self, number: u64, addr: &str) -> Result<NodeId, Error> {
        let (raft, member) = (self.raft(), member(number, addr));
        let greeted = raft.greet_one(NodeId::MAX, &member).await;
        let answer = greeted.map_err(|error| {
            Error::new(error.code(), format!("the leader cannot reach node {number}: {}", error.message()))
                .hint(format!(
                    "start node {number} at {addr} with an empty data directory, or correct the address"
                ))
                .with(NEW_MEMBER, addr)
        })?;
        if number_of(answer.node_id) != number {
            let message =
                format!("the process at {addr} is node {}, not node {number}", number_of(answer.node_id));
            return Err(Error::new(Code::InvalidArgument, message));
        }
        // Clusters bootstrapped by early versions have no group id.
        let group = raft.group().unwrap_or_else(|| raft.cluster_id().to_owned());
        if !answer.outside {
            let message = format!("the data directory of the process at {addr} has been used before");
            return Err(Error::new(Code::DataDirInvalid, message).hint(
                "start it with an empty data directory: a member cannot join with data that may be stale",
            ));
        }
        self.check_new_member(addr, &answer).await?;
        // The new member has only the addresses in the log.
        raft.record_relocation().await?;
        raft.admit(answer.node_id, &member, &group).await?;
        raft.introduce(answer.node_id, member).await?;
        tracing::info!(number, addr, "member added as a learner; it is catching up");
        Ok(answer.node_id)
    }

    /// Applies a membership change. With local stores, a majority of the new voters must first have the latest indexes.
    async fn change(&self, change: &Change) -> Result<(), Error> {
        let voters = self.raft().voters();
        let after = change.voters_after(&voters);
        if after != voters && self.store().is_local() {
            self.store_on_majority(&after, &self.newest_roots(), false).await?;
        }
        self.raft().change(change).await
    }

    /// Replaces each member that has a learner with the same number, once the learner has caught up.
    async fn finish_replacements(&self, timeout: Duration) -> Result<(), Error> {
        let begun = Instant::now();
        let members = self.raft().status().borrow().members.clone();
        for id in members.iter().filter(|(_, (_, votes))| !votes).map(|(id, _)| id) {
            let former: BTreeSet<NodeId> = members
                .keys()
                .filter(|other| *other != id && number_of(**other) == number_of(*id))
                .copied()
                .collect();
            if former.is_empty() {
                continue;
            }
            self.raft().caught_up(*id, timeout.saturating_sub(begun.elapsed())).await?;
            let votes = former.iter().any(|former| members[former].1);
            let promote = if votes { BTreeSet::from([*id]) } else { BTreeSet::new() };
            self.change(&Change { promote, remove: former }).await?;
            tracing::info!(number = number_of(*id), "member replaced");
        }
        Ok(())
    }
}

/// While this member is the leader, completes membership changes and monitors round-trip times. Runs until dropped.
pub(crate) async fn maintain<E: Engine>(group: GroupMember<E>) {
    let (raft, mut measured) = (group.raft().clone(), None::<Instant>);
    let mut warned = 0;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let Ok(turn) = group.turn() else { continue };
        let done = async {
            raft.settle().await?;
            raft.record_relocation().await?;
            group.finish_replacements(CATCH_UP_STEP).await
        };
        if let Err(error) = done.await
            && error.code() != Code::DeadlineExceeded
        {
            tracing::warn!(%error, "could not complete a membership change; will retry");
        }
        drop(turn);
        if measured.is_none_or(|at| at.elapsed() >= MEASURE_INTERVAL) {
            measured = Some(Instant::now());
            warned = measure(&raft, warned).await;
        }
    }
}

/// Warns about round-trip times that are too long for the heartbeat interval. Returns the suggested interval.
async fn measure(raft: &RaftHandle, warned: u64) -> u64 {
    let members = raft.status().borrow().members.clone();
    let mut longest = Duration::ZERO;
    for (id, (member, _)) in members.iter().filter(|(id, _)| **id != raft.node_id()) {
        // The first call opens the connection, and any call may be delayed, so the fastest one is used.
        let mut times = Vec::new();
        for _ in 0..GREETINGS {
            let begun = Instant::now();
            let Ok(_) = raft.greet_one(*id, member).await else { break };
            times.push(begun.elapsed());
        }
        longest = longest.max(times.into_iter().min().unwrap_or_default());
    }
    let heartbeat = raft.config().heartbeat_ms;
    let Some(needed) = heartbeat_for(longest, heartbeat) else { return 0 };
    if needed != warned {
        tracing::warn!(
            "the round-trip time to the other members is {} ms, too long for a heartbeat interval of \
             {heartbeat} ms: set heartbeat_ms = {needed} in [raft] on every member, and restart them one \
             at a time",
            longest.as_millis()
        );
    }
    needed
}

/// Returns a suitable heartbeat interval if the configured one is too short: a response must arrive before the next
/// heartbeat.
fn heartbeat_for(round_trip: Duration, heartbeat_ms: u64) -> Option<u64> {
    let round_trip = u64::try_from(round_trip.as_millis()).unwrap_or(u64::MAX / 4);
    (heartbeat_ms < 2 * round_trip).then(|| (4 * round_trip).next_multiple_of(50))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_heartbeat_leaves_time_for_its_answer() {
        let needed = |round_trip, heartbeat| heartbeat_for(Duration::from_millis(round_trip), heartbeat);
        assert_eq!(needed(1, 75), None);
        assert_eq!(needed(37, 75), None);
        assert_eq!(needed(100, 75), Some(400));
        assert_eq!(needed(100, 400), None, "the proposed value is enough");
    }
}
