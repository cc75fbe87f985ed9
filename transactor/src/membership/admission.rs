//! How a member with a new data directory comes to a group: it founds one with others that are new, or is let into one
//! that is there. And how one with an old directory learns that it has no place any more.
//!
//! A group is founded when all its members are there and none has ever taken part: the lowest of those that may found it
//! gives it a name, lets the others in, and only then opens its log. So it is safe to run on all machines at once and
//! twice, and a member that comes back empty never founds a second one: the others answer that there is a first.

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
/// For a member that waits for an operator or a leader.
const LONG_PAUSE: Duration = Duration::from_secs(1);
/// A leader that is silent for so long may be one that does not know this member any more.
const SILENCE: Duration = Duration::from_secs(2);
/// How long the group may take for what a member asks of it; then it asks again.
const REQUEST_TIMEOUT_MS: u32 = 5_000;

/// What a member of several must know to find its place.
pub(crate) struct Admission<E: Engine> {
    pub(crate) group: GroupMember<E>,
    /// Where others reach this member.
    pub(crate) addr: String,
    /// The other members as configured.
    pub(crate) others: BTreeMap<NodeId, Member>,
    /// It asks by itself to be put in its old place.
    pub(crate) rejoin: bool,
    /// It asks by itself to be added, and to be given a vote.
    pub(crate) enroll: bool,
    /// What it waits for, for people.
    pub(crate) waits: watch::Sender<Option<String>>,
}

/// The members that `config` names beside this one.
pub(crate) fn others(config: &Config) -> BTreeMap<NodeId, Member> {
    let joined = (1..).zip(&config.join).map(|(at, addr)| {
        // Whoever they are: answers tell.
        (NodeId::MAX - at, Member { addr: addr.clone(), name: String::new() })
    });
    let members = config.members().into_iter().filter(|(id, _)| *id != config.node_id);
    members.chain(joined).collect()
}

impl<E: Engine> Admission<E> {
    /// Runs as long as the member does; ends with the reason why it has no place.
    pub(crate) async fn run(self) -> Error {
        let raft = &self.group.parts().raft;
        let (mut since_admitted, mut outside) = (None, raft.outside());
        while !raft.has_begun() {
            // Seen before it is looked round: what comes meanwhile wakes the next step at once.
            if *outside.borrow_and_update() {
                since_admitted = None;
            }
            let since = since_admitted.get_or_insert_with(Instant::now).elapsed();
            let pause = self.step(since).await.unwrap_or_else(|error| {
                self.wait_for(error.message().to_owned());
                LONG_PAUSE
            });
            // Whether it was let in meanwhile or not, the next step looks again.
            let _ = tokio::time::timeout(pause, outside.changed()).await;
        }
        self.waits.send_replace(None);
        loop {
            tokio::time::sleep(LONG_PAUSE).await;
            if let Err(error) = raft.check_alone() {
                return error;
            }
            let leads = raft.status().borrow().role == Role::Leader;
            if !leads
                && raft.leader_silence().is_none_or(|silence| silence > SILENCE)
                && let Err(error) = raft.check_standing().await
            {
                if !self.enroll || !was_removed(&error) || raft.leader_silence().is_none() {
                    return error;
                }
                // Its process is about to be stopped. One that ended here would be started again, and ask to come back.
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

    /// Says what this member waits for: in its log once, and to its probes.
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

    /// Looks round once; answers when to look again. It was let in so long ago, if it was.
    async fn step(&self, since_admitted: Duration) -> Result<Duration, Error> {
        let raft = &self.group.parts().raft;
        if !raft.is_outside() && !raft.config().founds && since_admitted < SILENCE {
            // The leader will speak to it. One that was lost meanwhile has to be asked again.
            self.wait_for("this member was admitted to the cluster and is waiting to catch up".to_owned());
            return Ok(PAUSE);
        }
        let answers = raft.greet(self.others.clone()).await;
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

    /// There is a group already: asks to be let in, or says how that is done.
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
            // The leader may be one that the configuration does not name.
            None if raft.is_outside() => {
                leader_verdict(&raft.greet(members_known_to(channel()).await?).await)
            }
            told => told,
        };
        match leader {
            // Let in: the leader will speak to it.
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

/// What the leader says of this member, if it is among those that answered.
fn leader_verdict(answers: &BTreeMap<NodeId, v1::GreetResponse>) -> Option<MemberStanding> {
    answers.values().map(v1::GreetResponse::caller).find(|standing| *standing != MemberStanding::Unspecified)
}

/// All members of the group, as one of them tells.
async fn members_known_to(member: Channel) -> Result<BTreeMap<NodeId, Member>, Error> {
    let answer = AdminServiceClient::new(member).status(v1::StatusRequest { whole_group: true }).await;
    let members = answer.map_err(|status| from_status(&status))?.into_inner().members;
    let named = |(at, member): (u64, v1::ProcessStatus)| {
        (NodeId::MAX - at, Member { addr: member.endpoint, name: String::new() })
    };
    Ok((1..).zip(members).map(named).collect())
}

/// Founds the group of this member and `others`, all of them new. May be repeated until it succeeds.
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

/// A member as the membership names it.
pub(crate) fn member(number: u64, addr: &str) -> Member {
    Member { addr: addr.to_owned(), name: format!("transactor-{number}") }
}
