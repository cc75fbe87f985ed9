//! Moves a cluster to other addresses. See docs/design/failures.md#comparing-histories.
//!
//! The addresses of the members are in the log, and only a quorum can change them there. A *relocation* is therefore
//! recorded in the data directory of each stopped member. It overrides the log, and the next leader updates the log. Its
//! id is part of every Raft request, so members communicate only if they were relocated to the same list.
//!
//! Rewriting the addresses in the log instead would give members different entries under the same id. The id covers the
//! configured list, because the logs of the members may differ.

use std::collections::BTreeMap;
use std::path::Path;

use annals_edn::{Code, Error};
use openraft::EntryPayload;
use serde::{Deserialize, Serialize};

use super::codec::payload_from_bytes;
use super::identity::{DataDir, has_identity, number_of, read_relocation, storage};
use super::log_store::read_only::LogContents;
use super::state_machine::snapshot_from_bytes;
use super::types::{Member, Membership, NodeId};
use crate::machine::RECOVERY_VERSION;

/// Separates the cluster id in a request from the id of a relocation.
const SEPARATOR: &str = "@relocated-";

/// The latest relocation of a member. The default is that of a member that has never moved.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Relocation {
    /// A hash of the list of addresses.
    pub(super) id: String,
    /// The id that belongs to the addresses in the log, until a leader has updated them.
    previous_id: String,
    /// A member keeps its Raft id only as long as it keeps its address, so these never hide a later change.
    addresses: BTreeMap<NodeId, String>,
}

/// A member whose configured address is not the one that the cluster uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MovedMember {
    /// Its number.
    pub number: u64,
    /// The address that the cluster uses.
    pub recorded: String,
    /// The address in the configuration.
    pub configured: String,
}

impl Relocation {
    /// The relocation of a new member, which learns the addresses from the log.
    pub(super) fn with_id(id: &str) -> Self {
        Self { id: id.to_owned(), previous_id: id.to_owned(), addresses: BTreeMap::new() }
    }

    pub(super) fn is_none(&self) -> bool {
        self.id.is_empty()
    }

    /// A member of the log, at its current address.
    pub(super) fn locate(&self, id: NodeId, member: &Member) -> Member {
        Member { addr: self.addresses.get(&id).unwrap_or(&member.addr).clone(), name: member.name.clone() }
    }

    /// The cluster id in the requests of this member.
    pub(super) fn qualify(&self, cluster_id: &str) -> String {
        if self.is_none() { cluster_id.to_owned() } else { format!("{cluster_id}{SEPARATOR}{}", self.id) }
    }

    /// Splits the cluster id of a request into the configured one and the id of a relocation, which may be empty.
    pub(super) fn split(qualified: &str) -> (&str, &str) {
        qualified.rsplit_once(SEPARATOR).unwrap_or((qualified, ""))
    }

    fn locate_all(&self, logged: &BTreeMap<NodeId, Member>) -> BTreeMap<NodeId, Member> {
        logged.iter().map(|(id, member)| (*id, self.locate(*id, member))).collect()
    }

    /// The members that `configured` moves. If it only corrects the list of an unfinished move, they are those of that.
    fn moves_to(
        &self,
        logged: &BTreeMap<NodeId, Member>,
        configured: &BTreeMap<u64, Member>,
    ) -> Vec<MovedMember> {
        match moved_members(&self.locate_all(logged), configured) {
            moved if moved.is_empty() && self.followed_by(logged, configured).id != self.id => {
                moved_members(logged, configured)
            }
            moved => moved,
        }
    }

    /// The relocation to `configured` that follows this one.
    fn followed_by(&self, logged: &BTreeMap<NodeId, Member>, configured: &BTreeMap<u64, Member>) -> Self {
        let current = self.locate_all(logged);
        let is_logged = moved_members(logged, configured).is_empty();
        // Until the log has the addresses, another list with the same ones corrects the id.
        if is_logged && moved_members(&current, configured).is_empty() {
            return self.clone();
        }
        let logged_id = if current == *logged { &self.id } else { &self.previous_id };
        if is_logged {
            // An unfinished move is reverted.
            return Self::with_id(logged_id);
        }
        let list = String::from_iter(configured.iter().map(|(number, it)| format!("{number}={}\n", it.addr)));
        let address_of = |(id, member): (&NodeId, &Member)| {
            (*id, configured.get(&number_of(*id)).unwrap_or(member).addr.clone())
        };
        Self {
            id: blake3::hash(list.as_bytes()).to_hex()[..16].to_owned(),
            previous_id: logged_id.clone(),
            addresses: current.iter().map(address_of).collect(),
        }
    }
}

/// Compares the members of a cluster, by Raft id, with those of a configuration, by number.
pub(crate) fn moved_members(
    recorded: &BTreeMap<NodeId, Member>,
    configured: &BTreeMap<u64, Member>,
) -> Vec<MovedMember> {
    let moved = |(id, member): (&NodeId, &Member)| {
        let (number, recorded) = (number_of(*id), member.addr.clone());
        let configured = configured.get(&number).filter(|it| it.addr != recorded)?.addr.clone();
        Some(MovedMember { number, recorded, configured })
    };
    let mut moved: Vec<_> = recorded.iter().filter_map(moved).collect();
    moved.sort_by_key(|member| member.number);
    moved
}

/// The members that [`relocate`] would move. Changes nothing.
///
/// # Errors
/// The directory is unreadable, corrupt or not that of a member.
pub(crate) fn pending_moves(
    dir: &Path,
    configured: &BTreeMap<u64, Member>,
) -> Result<Vec<MovedMember>, Error> {
    Ok(read_relocation(dir)?.moves_to(&recorded_members(dir)?, configured))
}

/// Makes the stopped member in `dir` use the `configured` addresses. Returns the members that have moved.
///
/// # Errors
/// `DATA_DIR_LOCKED` if it is running; `CONFIG` if the list has a former member; `DATA_DIR_INVALID`, `STORAGE`.
pub(crate) fn relocate(
    dir: &Path,
    (cluster_id, number): (&str, u64),
    configured: &BTreeMap<u64, Member>,
) -> Result<Vec<MovedMember>, Error> {
    if !has_identity(dir) {
        let message = format!("{} is not the data directory of a member", dir.display());
        return Err(
            Error::new(Code::DataDirInvalid, message).hint("check data_dir, and that its volume is mounted")
        );
    }
    let mut data_dir = DataDir::open(dir, cluster_id, number)?;
    let (logged, before) = (recorded_members(dir)?, data_dir.relocation().clone());
    let after = before.followed_by(&logged, configured);
    if after != before {
        if !after.addresses.is_empty() {
            expect_only_members(&logged, configured)?;
        }
        // An earlier release would ignore the relocation, and contact the original members.
        data_dir.require(RECOVERY_VERSION)?;
        data_dir.relocate(after)?;
    }
    Ok(before.moves_to(&logged, configured))
}

/// Rejects a list with a node that is not a member. The list of the others may not have it, and they would reject this one.
fn expect_only_members(
    logged: &BTreeMap<NodeId, Member>,
    configured: &BTreeMap<u64, Member>,
) -> Result<(), Error> {
    let is_unknown = |number: &&u64| logged.keys().all(|id| number_of(*id) != **number);
    let Some(number) = configured.keys().find(is_unknown) else { return Ok(()) };
    let message =
        format!("`members` lists node {number}, which is not a member according to this data directory");
    Err(Error::new(Code::Config, message).with("field", "members").hint(
        "remove it from `members` in every configuration; if it has joined since this member stopped, relocate the others, \
         and replace this one",
    ))
}

/// The latest membership in the log or the snapshot of `dir`.
fn recorded_members(dir: &Path) -> Result<BTreeMap<NodeId, Member>, Error> {
    let log = LogContents::read(&dir.join("raft")).map_err(|error| storage(dir, &error))?;
    let in_log =
        log.entries.into_iter().rev().find_map(|(position, entry)| match payload_from_bytes(entry) {
            Ok(EntryPayload::Membership(membership)) => Some((position.index, membership)),
            _ => None,
        });
    let snapshot =
        std::fs::read(dir.join("snapshot")).ok().and_then(|bytes| snapshot_from_bytes(bytes.into()).ok());
    let in_snapshot = snapshot
        .and_then(|it| Some((it.meta.last_log_id?.index(), it.meta.last_membership.membership().clone())));
    let latest: Option<(u64, Membership)> =
        in_log.into_iter().chain(in_snapshot).max_by_key(|(index, _)| *index);
    let (_, membership) = latest.ok_or_else(|| {
        Error::new(Code::DataDirInvalid, format!("{} has no list of members", dir.display())).hint(
            "start this member with an empty data directory, and run 'annals cluster replace' after the move",
        )
    })?;
    Ok(membership.nodes().map(|(id, member)| (*id, member.clone())).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(site: &str) -> BTreeMap<NodeId, Member> {
        (1..=3).map(|n| (n, Member { addr: format!("{site}-{n}:4334"), name: String::new() })).collect()
    }

    #[test]
    fn members_agree_on_a_relocation_however_they_reached_it() {
        let (a, b, c, none) = (at("a"), at("b"), at("c"), Relocation::default());
        let to_b = none.followed_by(&a, &b);
        assert_eq!((to_b.is_none(), to_b.locate_all(&a)), (false, b.clone()));
        assert_eq!(none.followed_by(&a, &a), none, "nothing has moved");
        assert_eq!(to_b.followed_by(&a, &b), to_b, "repeated before the log is updated");
        assert_eq!(to_b.followed_by(&b, &b), to_b, "repeated afterwards");
        assert_eq!(to_b.followed_by(&a, &c).followed_by(&a, &a), none, "an unfinished move is reverted");
        assert_eq!(to_b.followed_by(&b, &c).id, none.followed_by(&a, &c).id);
        assert_ne!(to_b.followed_by(&b, &c).id, to_b.id);
        assert!(!to_b.followed_by(&b, &a).is_none(), "a cluster that has run elsewhere is not the original");
        assert_eq!(Relocation::split(&to_b.qualify("shop")), ("shop", to_b.id.as_str()));
    }

    #[test]
    fn a_list_with_a_removed_member_is_rejected_and_a_wrong_list_can_be_corrected() {
        let (mut logged, listed, mut remaining) = (at("a"), at("b"), at("b"));
        logged.remove(&3);
        remaining.remove(&3);
        assert_eq!(expect_only_members(&logged, &listed).unwrap_err().code(), Code::Config);
        expect_only_members(&logged, &remaining).unwrap();

        let isolated = Relocation::default().followed_by(&logged, &listed);
        let agreed = Relocation::default().followed_by(&logged, &remaining);
        assert_ne!(isolated.id, agreed.id);
        assert_eq!(isolated.followed_by(&logged, &remaining), agreed);
        assert_eq!(isolated.moves_to(&logged, &remaining), moved_members(&logged, &remaining));
        assert_eq!(agreed.moves_to(&logged, &remaining), []);
    }
}
