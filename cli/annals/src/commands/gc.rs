//! `annals gc`: removes segments that are no longer needed.

use std::process::ExitCode;
use std::time::Duration;

use annals_client::Client;
use annals_edn::{Code, Error};
use annals_wire::v1;
use comfy_table::Table;
use comfy_table::presets::NOTHING;
use indicatif::HumanBytes;

use crate::commands::{Outcome, is_standalone};
use crate::output::{line, note};

/// How long the members may take to scan their stores.
const COLLECTION_TIMEOUT: Duration = Duration::from_secs(600);

pub async fn run(client: &Client, dry_run: bool) -> Outcome {
    let code = print(client.collect_garbage(dry_run, COLLECTION_TIMEOUT).await?, dry_run)?;
    if dry_run {
        note(
            "replaced segments count as needed for index.retain_seconds, and in a shared store for a day after they were written",
        );
    }
    Ok(code)
}

/// Takes the store over from a copy of the cluster, or from its predecessor. `target` has the options that select the cluster and the stores.
pub async fn claim(client: &Client, target: &[(&str, String)]) -> Outcome {
    if is_standalone(target) {
        return Err(Error::new(Code::InvalidArgument, "--claim works on a cluster, not with --store").into());
    }
    note("checking that no other cluster is using the store, which can take 90 s");
    annals_client::internal::claim_store(client, COLLECTION_TIMEOUT).await?;
    line("the store has no conflict now; garbage collection runs automatically")?;
    Ok(ExitCode::SUCCESS)
}

/// Collects the garbage of standalone stores, with options that a cluster does not have.
#[cfg(feature = "dev")]
pub async fn of_stores(
    locations: &[String],
    retention: Option<Duration>,
    delete_unowned: bool,
    dry_run: bool,
) -> Outcome {
    let url = |location: &String| annals_store::Location::from_argument(location).map(|it| it.url());
    let urls = locations.iter().map(url).collect::<Result<Vec<_>, _>>()?;
    let peer = (!urls.is_empty()).then(|| annals_peer::Peer::standalone(&urls)).transpose()?;
    let stores = peer.as_ref().and_then(annals_peer::Peer::stores).ok_or_else(|| match retention {
        Some(_) => Error::new(Code::InvalidArgument, "--retain requires --store")
            .hint("in a cluster, set index.retain_seconds on the transactors"),
        None => Error::new(Code::InvalidArgument, "--delete-unowned requires --store"),
    })?;
    let results = match delete_unowned {
        true => stores.collect_unowned(retention, dry_run).await?,
        false => stores.collect_garbage(retention, dry_run).await?,
    };
    print(results, dry_run)
}

fn print(results: Vec<v1::CollectedGarbage>, dry_run: bool) -> Outcome {
    let skipped = results.iter().find(|member| !member.refusal.is_empty()).map(|member| {
        let message = format!("garbage collection did not run on {}: {}", member.id, member.refusal);
        Error::new(Code::NotReady, message).hint("try again later; a cluster also repeats it automatically")
    });
    let mut table = Table::new();
    let garbage = if dry_run { "garbage" } else { "removed" };
    table.load_style(NOTHING).set_header(["node", "needed", "", garbage, "", ""]);
    for member in results {
        let sizes = [
            member.kept_segments.to_string(),
            HumanBytes(member.kept_bytes).to_string(),
            member.removed_segments.to_string(),
            HumanBytes(member.removed_bytes).to_string(),
        ];
        let sizes = if member.refusal.is_empty() { sizes } else { Default::default() };
        table.add_row(std::iter::once(member.id).chain(sizes).chain([member.refusal]));
    }
    line(table)?;
    skipped.map_or(Ok(ExitCode::SUCCESS), |error| Err(error.into()))
}
