//! Admission of a member to a cluster. A member with a new data directory either bootstraps a cluster with other new
//! members or joins an existing one. A member with an old directory detects here that it was removed.
//!
//! A cluster is bootstrapped only when all its members are reachable and none has participated before. The eligible
//! member with the lowest number generates the group id, admits the others, and then initializes its log. Bootstrap is
//! therefore safe to run concurrently and repeatedly on all hosts. A member that restarts with an empty directory never
//! bootstraps a second cluster, because the others report the existing one.

use std::collections::BTreeMap;
use std::time::Duration;

use annals_edn::Error;
use annals_wire::v1::MemberStanding;
use annals_wire::v1::admin_service_client::AdminServiceClient;
use annals_wire::{from_status, v1};
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::transport::Channel;

use crate::config::Config;
use crate::engine::Engine;
use crate::group::GroupMember;
use crate::raft::{Member, NodeId, Purpose, RaftHandle, Role, number_of, was_removed};

const PAUSE: Duration = Duration::from_millis(100);
/// The polling interval while waiting for an operator or a leader.
const LONG_PAUSE: Duration = Duration::from_secs(1);
/// A leader that sends nothing for this long may have removed this member.
const SILENCE: Duration = Duration::from_secs(2);
/// The timeout of a membership request, after which it is repeated.
const REQUEST_TIMEOUT_MS: u32 = 5_000;

/// The state that a member needs to join a multi-member cluster.
pub(crate) struct Admission<E: Engine> {
    pub(crate) group: GroupMember<E>,
    /// Where others reach this member.
    pub(crate) addr: String,
    /// The other members as configured.
    pub(crate) others: BTreeMap<NodeId, Member>,
    /// Automatically request to replace its former self.
    pub(crate) rejoin: bool,
    /// Automatically request to be added and promoted.
    pub(crate) enroll: bool,
    /// A human-readable description of what it is waiting for.
    pub(crate) waits: watch::Sender<Option<String>>,
}

/// Returns the other members that `config` lists.
pub(crate) fn others(config: &Config) -> BTreeMap<NodeId, Member> {
    let joined = (1..).zip(&config.join).map(|(at, addr)| {
        // Placeholder ids: the responses contain the real ones.
        (NodeId::MAX - at, Member { addr: addr.clone(), name: String::new() })
    });
    let members = config.members().into_iter().filter(|(id, _)| *id != config.node_id);
    members.chain(joined).collect()
}

impl<E: Engine> Admission<E> {
    /// Runs for the life of the member. Returns the reason why it can no longer participate.
    pub(crate) async fn run(self) -> Error {
        let raft = &self.group.parts().raft;
        let (mut since_admitted, mut outside) = (None, raft.outside());
        while !raft.has_begun() {
            // Marked as seen before the step, so that a concurrent change triggers the next step immediately.
            if *outside.borrow_and_update() {
                since_admitted = None;
            }
            let since = since_admitted.get_or_insert_with(Instant::now).elapsed();
            let pause = self.step(since).await.unwrap_or_else(|error| {
                self.wait_for(error.message().to_owned());
                LONG_PAUSE
            });
            // The next step checks again, whether or not the member was admitted.
            let _ = tokio::time::timeout(pause, outside.changed()).await;
        }
        self.waits.send_replace(None);
        // The check at startup passes if no leader responds in time.
        let mut is_log_checked = false;
        loop {
            tokio::time::sleep(LONG_PAUSE).await;
            if let Err(error) = raft.check_alone() {
                return error;
            }
            let leads = raft.status().borrow().role == Role::Leader;
            if !is_log_checked && !leads {
                match raft.check_log().await {
                    Ok(is_checked) => is_log_checked = is_checked,
                    Err(error) => return error,
                }
            }
            if !leads
                && raft.leader_silence().is_none_or(|silence| silence > SILENCE)
                && let Err(error) = raft.check_standing().await
            {
                if !self.enroll || !was_removed(&error) || raft.leader_silence().is_none() {
                    return error;
                }
                // The process is about to be stopped. If it exited here, it would be restarted and request to join
                // again.
                self.wait_for(
                    "this member was removed from the cluster and is waiting to be stopped".to_owned(),
                );
                return std::future::pending().await;
            }
            if self.enroll
                && raft.status().borrow().role == Role::Learner
                && let Err(error) = self.request_promotion().await
            {
                tracing::debug!(%error, "not promoted to voter yet");
            }
        }
    }

    async fn request_promotion(&self) -> Result<(), Error> {
        let raft = &self.group.parts().raft;
        let Some((id, leader)) = self.group.leader_elsewhere() else { return Ok(()) };
        let channel = self.group.parts().channels.get(id, &leader, Purpose::Forward);
        let request = v1::PromoteMemberRequest { node_id: raft.number(), timeout_ms: REQUEST_TIMEOUT_MS };
        let asked = AdminServiceClient::new(channel).promote_member(request).await;
        asked.map(drop).map_err(|status| from_status(&status))
    }

    /// Reports what this member is waiting for, once in the log and continuously to health probes.
    fn wait_for(&self, what: String) {
        self.waits.send_if_modified(|known| {
            let new = known.as_ref() != Some(&what);
            if new {
                tracing::info!("{what}");
                *known = Some(what);
            }
            new
        });
    }

    /// Polls the other members once, and returns the delay until the next poll.
    async fn step(&self, since_admitted: Duration) -> Result<Duration, Error> {
        let raft = &self.group.parts().raft;
        if !raft.is_outside() && !raft.config().founds && since_admitted < SILENCE {
            // The leader will contact it. If the leader fails first, the member must ask again.
            self.wait_for("this member was admitted to the cluster and is waiting to catch up".to_owned());
            return Ok(PAUSE);
        }
        let answers = raft.try_greet(self.others.clone()).await?;
        if let Some((at, answer)) = answers.iter().find(|(_, answer)| !answer.outside) {
            return self.request_admission(&self.others[at], answer, &answers).await;
        }
        if !raft.config().founds {
            self.wait_for("this member has not been admitted to a cluster yet".to_owned());
            return Ok(PAUSE);
        }
        let missing: Vec<&str> = self
            .others
            .iter()
            .filter(|(id, _)| !answers.contains_key(id))
            .map(|(_, member)| member.addr.as_str())
            .collect();
        if !missing.is_empty() {
            self.wait_for(format!(
                "waiting for all members to bootstrap the cluster; missing: {}",
                missing.join(", ")
            ));
            return Ok(PAUSE);
        }
        let founder = |answer: &v1::GreetResponse| answer.founds && number_of(answer.node_id) < raft.number();
        if !answers.values().any(founder) {
            bootstrap(raft, &self.addr, &self.others, &answers).await?;
        }
        Ok(PAUSE)
    }

    /// Requests admission to an existing cluster, or reports the command that the operator must run.
    async fn request_admission(
        &self,
        first: &Member,
        answer: &v1::GreetResponse,
        answers: &BTreeMap<NodeId, v1::GreetResponse>,
    ) -> Result<Duration, Error> {
        let raft = &self.group.parts().raft;
        let (number, addr) = (raft.number(), &self.addr);
        let channel = || self.group.parts().channels.get(answer.node_id, first, Purpose::Forward);
        let leader = match leader_verdict(answers) {
            // The configuration may not list the leader.
            None if raft.is_outside() => {
                leader_verdict(&raft.greet(members_known_to(channel()).await?).await)
            }
            told => told,
        };
        match leader {
            // Already admitted: the leader will contact it.
            Some(MemberStanding::Member) => {}
            Some(MemberStanding::Stranger) if self.enroll => {
                self.wait_for(format!("node {number} is new and is requesting to join the cluster"));
                let request = v1::AddMemberRequest { node_id: number, addr: addr.clone() };
                let asked = AdminServiceClient::new(channel()).add_member(request).await;
                asked.map_err(|status| from_status(&status))?;
            }
            Some(MemberStanding::Stranger) => self.wait_for(format!(
                "this member is not in the cluster yet: run 'annals cluster add {number} {addr}'"
            )),
            Some(_) if self.rejoin => {
                self.wait_for(format!(
                    "node {number} has lost its data and is requesting to rejoin the cluster"
                ));
                let request = v1::ReplaceMemberRequest {
                    node_id: number,
                    addr: addr.clone(),
                    timeout_ms: REQUEST_TIMEOUT_MS,
                };
                let asked = AdminServiceClient::new(channel()).replace_member(request).await;
                asked.map_err(|status| from_status(&status))?;
            }
            Some(_) => self.wait_for(format!(
                "node {number} has lost its data and cannot vote: run 'annals cluster replace {number}'"
            )),
            None if raft.is_outside() => {
                self.wait_for("the cluster exists but currently has no leader".to_owned());
            }
            None => {}
        }
        Ok(LONG_PAUSE)
    }
}

/// Returns the leader's verdict on this member, if the leader responded.
fn leader_verdict(answers: &BTreeMap<NodeId, v1::GreetResponse>) -> Option<MemberStanding> {
    answers.values().map(v1::GreetResponse::caller).find(|standing| *standing != MemberStanding::Unspecified)
}

/// Asks one member for the list of all members.
async fn members_known_to(member: Channel) -> Result<BTreeMap<NodeId, Member>, Error> {
    let request = v1::StatusRequest { whole_group: true, detail: v1::StatusDetail::NoDatabases.into() };
    let answer = AdminServiceClient::new(member).status(request).await;
    let members = answer.map_err(|status| from_status(&status))?.into_inner().members;
    let named = |(at, member): (u64, v1::ProcessStatus)| {
        (NodeId::MAX - at, Member { addr: member.endpoint, name: String::new() })
    };
    Ok((1..).zip(members).map(named).collect())
}

/// Bootstraps a cluster of this member and `others`, which are all new. Safe to retry.
async fn bootstrap(
    raft: &RaftHandle,
    addr: &str,
    others: &BTreeMap<NodeId, Member>,
    answers: &BTreeMap<NodeId, v1::GreetResponse>,
) -> Result<(), Error> {
    let group = raft.group().unwrap_or_else(|| uuid::Uuid::new_v4().to_string());
    raft.enter(&group)?;
    let mut members = BTreeMap::from([(raft.node_id(), member(raft.number(), addr))]);
    for (configured, answer) in answers {
        let addr = &others[configured].addr;
        let member = member(number_of(answer.node_id), addr);
        raft.admit(answer.node_id, &member, &group).await?;
        members.insert(answer.node_id, member);
    }
    raft.initialize(members).await?;
    tracing::info!(group, members = answers.len() + 1, "cluster bootstrapped");
    Ok(())
}

/// Returns the membership record of a member.
pub(crate) fn member(number: u64, addr: &str) -> Member {
    Member { addr: addr.to_owned(), name: format!("transactor-{number}") }
}
