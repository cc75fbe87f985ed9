//! What an operator sees of a diverged or moved member, and the command that relocates one.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_server::{Condition, Conditions};
use tokio::time::{Instant, sleep, timeout};

use crate::config::Config;
use crate::membership::admission::member;
use crate::raft::relocation::{self, MovedMember, moved_members};
use crate::raft::{Member, RaftHandle, has_identity, was_removed};

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Addresses are suspected only after this long without a leader, which is longer than an election.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(3);
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(2);
const RELOCATE_COMMAND: &str = "'annals cluster relocate --config FILE --yes'";

/// Makes the stopped member of `config` adopt the addresses in it. Returns the members that have moved.
///
/// # Errors
/// `CONFIG` unless the configuration lists the members; `DATA_DIR_LOCKED` if the member is running; errors of its data
/// directory.
pub fn relocate(config: &Config) -> Result<Vec<MovedMember>, Error> {
    let (dir, members) = relocatable(config)?;
    relocation::relocate(dir, (&config.cluster_id, config.node_id), &members)
}

/// The members that [`relocate`] would move. Changes nothing.
///
/// # Errors
/// As [`relocate`].
pub fn pending_moves(config: &Config) -> Result<Vec<MovedMember>, Error> {
    let (dir, members) = relocatable(config)?;
    if has_identity(dir) { relocation::pending_moves(dir, &members) } else { Ok(Vec::new()) }
}

fn relocatable(config: &Config) -> Result<(&Path, BTreeMap<u64, Member>), Error> {
    let invalid = |field: &str, message: &str| Error::new(Code::Config, message).with("field", field);
    let dir =
        config.data_dir.as_deref().ok_or_else(|| invalid("data_dir", "this member has no data directory"))?;
    let mut members = config.members();
    if let Some(address) = config.advertise.as_ref().filter(|_| !config.of_several()) {
        members.entry(config.node_id).or_insert_with(|| member(config.node_id, address));
    }
    if !members.contains_key(&config.node_id) {
        let error = invalid("members", "`members` does not list this member");
        return Err(error.hint("list every member with its new address, in the same way on all of them"));
    }
    Ok((dir, members))
}

/// Keeps the conditions `diverged` and `addresses` up to date. Runs until dropped.
pub(super) async fn report(raft: RaftHandle, configured: BTreeMap<u64, Member>, conditions: Conditions) {
    let started = Instant::now();
    loop {
        conditions.set("diverged", divergence(&raft));
        let silence = [raft.leader_silence(), raft.majority_silence()].into_iter().flatten().min();
        let is_leaderless = silence.unwrap_or_else(|| started.elapsed()) > LEADERLESS_TIMEOUT;
        let problem = (is_leaderless && !raft.is_outside()).then(|| address_problem(&raft, &configured));
        conditions.set("addresses", problem.flatten().map(Condition::Warning));
        sleep(CHECK_INTERVAL).await;
    }
}

/// Asks the other members whether this one may participate. At another address than the cluster knows, it may be a copy:
/// it then also looks for its original, and no error advises replacing that.
///
/// # Errors
/// `DATA_DIR_LOCKED` if the original is running; errors of [`RaftHandle::check_standing`].
pub(super) async fn check_standing(
    raft: &RaftHandle,
    configured: &BTreeMap<u64, Member>,
) -> Result<(), Error> {
    // Raft publishes the members shortly after it has started. A log can also have none yet.
    let mut status = raft.status();
    let has_members = async { status.wait_for(|status| !status.members.is_empty()).await.is_ok() };
    let _ = timeout(MEMBERS_TIMEOUT, has_members).await;
    let Some(mismatch) = address_mismatch(raft, configured, |moved| moved.number == raft.number()) else {
        return raft.check_standing().await;
    };
    let recorded = raft.status().borrow().members.get(&raft.node_id()).cloned();
    // This process does not serve Raft yet, so a response is from another.
    if let Some((original, _)) = recorded
        && raft.greet_one(raft.node_id(), &original).await.is_ok_and(|it| it.node_id == raft.node_id())
    {
        let message = format!("node {} is already running at {}", raft.number(), original.addr);
        return Err(
            Error::new(Code::DataDirLocked, message + ": this data directory is a copy").hint(mismatch)
        );
    }
    raft.check_standing()
        .await
        .map_err(|error| if was_removed(&error) { error } else { error.hint(mismatch) })
}

fn divergence(raft: &RaftHandle) -> Option<Condition> {
    if let Err(error) = raft.check_quarantine() {
        return Some(Condition::Unready(format!(
            "{}; {}",
            error.message(),
            error.hint_text().unwrap_or_default()
        )));
    }
    let others: Vec<String> = raft.contradicting_members().iter().map(u64::to_string).collect();
    let message =
        format!("this member has applied other transactions than node {}", others.join(" and node "));
    (!others.is_empty()).then_some(Condition::Warning(message))
}

fn address_problem(raft: &RaftHandle, configured: &BTreeMap<u64, Member>) -> Option<String> {
    address_mismatch(raft, configured, |_| true).or_else(|| {
        let message = format!(
            "there is no leader, and members accept each other only after the same relocations; stop a member that has \
             missed one and run {RELOCATE_COMMAND}, or replace it if that changes nothing"
        );
        raft.may_have_other_relocation().then_some(message)
    })
}

/// Describes the first moved member that `is_relevant`.
fn address_mismatch(
    raft: &RaftHandle,
    configured: &BTreeMap<u64, Member>,
    is_relevant: impl FnMut(&MovedMember) -> bool,
) -> Option<String> {
    let members =
        raft.status().borrow().members.iter().map(|(id, (member, _))| (*id, member.clone())).collect();
    let MovedMember { number, recorded, configured } =
        moved_members(&members, configured).into_iter().find(is_relevant)?;
    Some(format!(
        "the cluster knows node {number} at {recorded}, but `members` lists it at {configured}; if the cluster has \
         moved or this is a copy, stop each member and run {RELOCATE_COMMAND}"
    ))
}
