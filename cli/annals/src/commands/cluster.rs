//! `annals cluster`: shows and changes the membership and leadership of the Raft group.

#[cfg(feature = "dev")]
mod relocate;

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::Duration;

use annals_client::{Client, Code, Error};
use annals_edn::counted;
use annals_operations::report::Progress;
use annals_wire::v1;
use comfy_table::Table;
use comfy_table::presets::NOTHING;

use super::status::{as_json, role};
use crate::args::{ClusterCommand, StatusFormat};
use crate::commands::Outcome;
use crate::output::{line, note};

/// The delay between attempts while another membership change is in progress.
const RETRY_BACKOFF: Duration = Duration::from_millis(500);
/// How often a change that is still waiting checks whether the cluster has a majority.
const MAJORITY_CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// `connect` is lazy, because a stopped member is relocated without a profile.
pub async fn run(connect: impl FnOnce() -> Result<Client, Error>, command: ClusterCommand) -> Outcome {
    match command {
        ClusterCommand::Status { format } => status(&connect()?, format).await?,
        ClusterCommand::Add { node, address } => {
            let client = connect()?;
            let added = client.add_member(node, &address);
            with_progress(&client, format!("adding node {node} at {address}"), added).await?;
            line(format_args!(
                "added node {node} as a learner; to make it a voter, run: annals cluster promote {node}"
            ))?;
        }
        ClusterCommand::Promote { node, wait } => {
            let client = connect()?;
            let promoted = client.promote_member(node, wait.timeout);
            with_progress(&client, format!("node {node} is catching up"), promoted).await?;
            line(format_args!("node {node} is now a voter"))?;
        }
        ClusterCommand::Remove { node } => {
            connect()?.remove_member(node).await?;
            line(format_args!("removed node {node} from the cluster; stop its process"))?;
        }
        ClusterCommand::Shrink { last } => shrink(&connect()?, last).await?,
        ClusterCommand::Replace { node, address, wait } => {
            let client = connect()?;
            let replaced = client.replace_member(node, address.as_deref(), wait.timeout);
            with_progress(&client, format!("replacing node {node}"), replaced).await?;
            line(format_args!("replaced node {node}; it has caught up"))?;
        }
        ClusterCommand::Finalize => {
            let v1::FinalizeUpgradeResponse { cluster_version, changed } =
                connect()?.finalize_upgrade().await?;
            line(format_args!(
                "the cluster version is {} {cluster_version}",
                if changed { "now" } else { "already" }
            ))?;
        }
        #[cfg(feature = "dev")]
        ClusterCommand::Relocate { settings, yes } => return relocate::run(&settings, yes),
        ClusterCommand::Transfer { node } => {
            connect()?.transfer_leader(node).await?;
            line(format_args!("node {node} is now the leader"))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Shows `what` and the elapsed time on a terminal until `call` ends. A member holds a call while there is no leader,
/// so this also reports a missing majority.
async fn with_progress<T>(client: &Client, what: String, call: impl Future<Output = T>) -> T {
    let _progress = Progress::start(None, "{spinner} {msg} ({elapsed})", what);
    let watch = async {
        loop {
            tokio::time::sleep(MAJORITY_CHECK_INTERVAL).await;
            let status = client.status_with(v1::StatusDetail::NoDatabases).await;
            if let Some(problem) = status.ok().as_ref().and_then(missing_majority) {
                note(format_args!("waiting: {problem}"));
                return std::future::pending().await;
            }
        }
    };
    tokio::select! {
        outcome = call => outcome,
        never = watch => never,
    }
}

/// Explains why the cluster cannot have a leader, if at most half of its voters respond with their data.
fn missing_majority(status: &v1::StatusResponse) -> Option<String> {
    let voters = || status.members.iter().filter(|member| member.voter);
    let (available, all) = (voters().filter(|member| member.reachable).count(), voters().count());
    (all > 0 && available <= all / 2).then(|| {
        format!(
            "the cluster has no majority, with {available} of {all} voters available; start the others with their \
             data, or if it is lost, see 'Lost quorum' in docs/runbooks.md"
        )
    })
}

/// Removes the highest id first, so that an interruption leaves no gaps in the ids.
async fn shrink(client: &Client, last: u64) -> Result<(), annals_operations::failure::Failure> {
    let members = client.status_with(v1::StatusDetail::NoDatabases).await?.members;
    let numbers: BTreeSet<u64> = members.iter().filter_map(|member| member.id.parse().ok()).collect();
    let leaving: Vec<u64> = numbers.into_iter().rev().take_while(|number| *number > last).collect();
    for node in &leaving {
        while let Err(error) = client.remove_member(*node).await {
            match error.code() {
                // A concurrent command has already removed it.
                Code::MemberNotFound => break,
                // The cluster completes a pending change automatically.
                Code::MembershipChanging => tokio::time::sleep(RETRY_BACKOFF).await,
                _ => return Err(error.into()),
            }
        }
        line(format_args!("removed node {node} from the cluster"))?;
    }
    if leaving.is_empty() {
        line(format_args!("no member has a node id above {last}"))?;
    }
    Ok(())
}

async fn status(client: &Client, format: StatusFormat) -> Result<(), annals_operations::failure::Failure> {
    match format {
        StatusFormat::Json => line(as_json(&client.status().await?))?,
        StatusFormat::Text => line(as_text(&client.status_with(v1::StatusDetail::NoDatabases).await?))?,
    }
    Ok(())
}

fn as_text(status: &v1::StatusResponse) -> String {
    let mut table = Table::new();
    table.load_style(NOTHING).set_header(["node", "role", "votes", "behind", "endpoint"]);
    for member in &status.members {
        let behind = member.log_lag.map_or_else(String::new, |lag| counted(lag, "entry"));
        let role = if member.reachable { role(member) } else { "unreachable" };
        let votes = if member.voter { "yes" } else { "no" };
        table.add_row([&member.id, role, votes, &behind, &member.endpoint]);
    }
    let changing = if status.changing { "  membership change in progress" } else { "" };
    let version = status.cluster_version.max(1);
    let (cluster, term, upgrade) = (&status.cluster_id, status.term, upgrade(status));
    let conditions = super::status::conditions(status);
    let majority = missing_majority(status).map(|problem| format!("\n{problem}")).unwrap_or_default();
    format!(
        "cluster {cluster}  term {term}{changing}  version {version}\n{table}{conditions}{majority}{upgrade}"
    )
}

/// What remains to be done until the cluster has the latest version that any of its processes supports.
fn upgrade(status: &v1::StatusResponse) -> String {
    let processes = || status.members.iter().chain(&status.peers);
    let latest = processes().map(|process| process.supported_version).max().unwrap_or_default();
    if latest <= status.cluster_version.max(1) {
        return String::new();
    }
    let describe = |process: &v1::ProcessStatus| {
        let kind = if process.role() == v1::ProcessRole::Peer { "peer" } else { "node" };
        format!("{kind} {}{}", process.id, if process.reachable { "" } else { " (unreachable)" })
    };
    let behind: Vec<_> =
        processes().filter(|process| process.supported_version < latest).map(describe).collect();
    match behind.is_empty() {
        true => {
            format!("\nevery process supports version {latest}; to enable it, run: annals cluster finalize")
        }
        false => format!("\nversion {latest} is not yet supported by: {}", behind.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_names_what_an_upgrade_waits_for() {
        let text = |cluster_version, supported: [u32; 2]| {
            let process = |id: &str, role: v1::ProcessRole, supported_version| v1::ProcessStatus {
                id: id.to_owned(),
                role: role.into(),
                reachable: true,
                supported_version,
                ..v1::ProcessStatus::default()
            };
            let members = vec![process("1", v1::ProcessRole::Leader, supported[0])];
            let peers = vec![process("web", v1::ProcessRole::Peer, supported[1])];
            upgrade(&v1::StatusResponse { cluster_version, members, peers, ..v1::StatusResponse::default() })
        };
        assert_eq!(text(0, [0, 0]), "");
        assert_eq!(text(1, [2, 0]), "\nversion 2 is not yet supported by: peer web");
        assert!(text(1, [2, 2]).ends_with("annals cluster finalize"));
        assert_eq!(text(2, [2, 2]), "");
    }
}
