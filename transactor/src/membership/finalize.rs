//! Raises the cluster version at an operator's request. See docs/design/failures.md#cluster-version.
//!
//! | Version | Adds |
//! |---|---|
//! | 2 | Access rules, policies and sealed tokens |
//! | 3 | The reserve for small databases, snapshots without deleted databases, and stored word indexes |
//! | 4 | Checked references and bulk loads |
//! | 5 | Fences, timelines in snapshots, and levels of transaction ids |
//! | 6 | Records of former policies, copies and deleted databases, and the current rules for all stored functions |
//!
//! A leader raises a version below 5 automatically, so only the replay of stored entries meets the older ones.

use annals_edn::{Code, Error, counted};
use annals_transport::auth::CLUSTER_VERSION;
use annals_wire::v1;

use crate::engine::Engine;
use crate::group::GroupMember;
use crate::machine::{CommandResult, FIRST_VERSION};
use crate::raft::finalize_command;

/// The number of outdated functions that an error names.
const MAX_NAMED_FUNCTIONS: usize = 10;

impl<E: Engine> GroupMember<E> {
    /// Raises the cluster version to the latest that this release supports. `status` polls all members. Idempotent.
    ///
    /// # Errors
    /// `CLUSTER_VERSION` if a member is unreachable or a process is too old; `OUTDATED_FUNCTION`; `NOT_LEADER`, `UNKNOWN_OUTCOME`.
    pub(crate) async fn finalize_upgrade(
        &self,
        status: impl Future<Output = v1::StatusResponse>,
    ) -> Result<v1::FinalizeUpgradeResponse, Error> {
        // No member can be added between the check and the command.
        let _turn = self.raft().changing().lock().await;
        let mut changed = false;
        if self.current_rules().await?.cluster_version() < CLUSTER_VERSION {
            check_support(&status.await)?;
            self.check_functions().await?;
            let result = self.command(&finalize_command(CLUSTER_VERSION)).await?;
            changed = matches!(result, CommandResult::Rules { changed, .. } if changed.contains(&true));
            self.install_rules();
            tracing::info!(version = CLUSTER_VERSION, "upgrade finalized; older processes are rejected");
        }
        Ok(v1::FinalizeUpgradeResponse { cluster_version: CLUSTER_VERSION, changed })
    }

    /// # Errors
    /// `OUTDATED_FUNCTION` if a call of some stored function would fail after the finalization; store errors.
    async fn check_functions(&self) -> Result<(), Error> {
        let (engine, databases) = (self.parts().engine.clone(), self.committed().all());
        let find = move || {
            let mut outdated = Vec::new();
            for database in databases {
                let names = engine.outdated_functions(&database.tip().value)?;
                outdated.extend(names.iter().map(|name| format!("{name} in {}", database.name)));
            }
            Ok::<_, Error>(outdated)
        };
        let outdated = tokio::task::spawn_blocking(find).await.map_err(|panic| {
            Error::new(Code::Internal, format!("the check of stored functions failed: {panic}"))
        })??;
        if outdated.is_empty() {
            return Ok(());
        }
        let more = if outdated.len() > MAX_NAMED_FUNCTIONS { ", …" } else { "" };
        let message = format!(
            "cannot finalize cluster version {CLUSTER_VERSION}: {} must be installed again: {}{more}",
            counted(outdated.len(), "stored function"),
            outdated[..outdated.len().min(MAX_NAMED_FUNCTIONS)].join(", ")
        );
        Err(Error::new(Code::OutdatedFunction, message)
            .hint("run 'annals doctor' for the reasons; see docs/functions.md#functions-installed-by-030"))
    }

    /// # Errors
    /// `CLUSTER_VERSION` if the process that sent `greeting` is too old to become a member.
    pub(super) async fn check_new_member(
        &self,
        addr: &str,
        greeting: &v1::GreetResponse,
    ) -> Result<(), Error> {
        let supported = greeting.supported_version.max(FIRST_VERSION);
        let version = self.current_rules().await?.cluster_version();
        if supported >= version {
            return Ok(());
        }
        let message = format!(
            "the process at {addr} supports cluster version {supported}, but the cluster has {version}"
        );
        Err(Error::new(Code::ClusterVersion, message).hint("upgrade that process, then try again"))
    }
}

/// # Errors
/// `CLUSTER_VERSION`, naming each process that is not known to support the version.
fn check_support(status: &v1::StatusResponse) -> Result<(), Error> {
    let members = status.members.iter().map(|member| ("member", member));
    // A member that is too old does not report the versions of its peers.
    let peers = status.peers.iter().filter(|peer| peer.supported_version != 0).map(|peer| ("peer", peer));
    let describe = |(kind, process): (&str, &v1::ProcessStatus)| {
        let at =
            if process.endpoint.is_empty() { String::new() } else { format!(" at {}", process.endpoint) };
        match process.reachable {
            true => {
                let supported = process.supported_version.max(FIRST_VERSION);
                format!("{kind} {}{at} supports only version {supported}", process.id)
            }
            false => format!("{kind} {}{at} is unreachable", process.id),
        }
    };
    let blocking = members.chain(peers).filter(|(_, process)| process.supported_version < CLUSTER_VERSION);
    let blocking: Vec<String> = blocking.map(describe).collect();
    if blocking.is_empty() {
        return Ok(());
    }
    let message = format!("cannot finalize cluster version {CLUSTER_VERSION}: {}", blocking.join("; "));
    Err(Error::new(Code::ClusterVersion, message)
        .hint("upgrade these processes, and start or remove unreachable members; then try again"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_process_that_blocks_an_upgrade_is_named() {
        let process = |id: &str, endpoint: &str, reachable, supported_version| v1::ProcessStatus {
            id: id.into(),
            endpoint: endpoint.into(),
            reachable,
            supported_version,
            ..Default::default()
        };
        let mut status = v1::StatusResponse {
            members: vec![process("1", "a:1", true, 6)],
            peers: vec![process("new", "p:1", true, 7)],
            ..Default::default()
        };
        check_support(&status).unwrap();
        status.members.extend([process("2", "b:1", true, 0), process("3", "c:1", false, 0)]);
        status.peers.extend([process("old", "", true, 1), process("unknown", "q:1", true, 0)]);
        assert_eq!(
            check_support(&status).unwrap_err().message(),
            "cannot finalize cluster version 6: member 2 at b:1 supports only version 1; \
             member 3 at c:1 is unreachable; peer old supports only version 1"
        );
    }
}
