//! `annals gc`: removes segments that are no longer needed.

use std::process::ExitCode;
use std::time::Duration;

use annals_client::Client;
use comfy_table::Table;
use comfy_table::presets::NOTHING;
use indicatif::HumanBytes;

use crate::commands::Outcome;
use crate::output::line;

/// How long the members may take to scan their stores.
const COLLECTION_TIMEOUT: Duration = Duration::from_secs(600);

pub async fn run(client: &Client, dry_run: bool) -> Outcome {
    let mut table = Table::new();
    let garbage = if dry_run { "garbage" } else { "removed" };
    table.load_style(NOTHING).set_header(["node", "needed", "", garbage, "", ""]);
    for member in client.collect_garbage(dry_run, COLLECTION_TIMEOUT).await? {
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
    Ok(ExitCode::SUCCESS)
}
