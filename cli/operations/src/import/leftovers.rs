//! Completes the import of a file after its bulk load: counts the loaded records, and sends the others.

use std::collections::HashSet;

use annals_client::Client;
use annals_edn::Error;
use indicatif::ProgressBar;

use super::file::ImportFile;
use super::loaded::Loaded;
use super::plan::Batch;
use super::rejections::Rejections;
use super::runs;
use super::send::{Sender, Tally};
use super::stages::Stage;

/// Sends each record that is left as a transaction of its own, and returns those that are rejected.
///
/// # Errors
/// As [`Sender::batch`].
pub async fn send_left(
    client: &Client,
    database: &str,
    file: &ImportFile,
    loaded: &Loaded,
    tally: &mut Tally,
) -> Result<Rejections, Error> {
    for at in (0..file.len()).filter(|at| file.is_entity[*at] && loaded.left.binary_search(at).is_err()) {
        match loaded.datoms {
            Some(_) => tally.count(file.effects[at]),
            None => tally.skipped += 1,
        }
    }
    tally.datoms += loaded.datoms.unwrap_or_default();
    tally.transactions.extend(runs::loaded_transactions(client, database, file).await?);
    let (unique, stage, bar, mut rejections) =
        (HashSet::new(), Stage::Whole, ProgressBar::hidden(), Rejections::default());
    let (mut lines, mut batch) = (file.lines(&unique, &stage), Batch { is_split: true, ..Batch::default() });
    let mut sender = Sender::new(client, database, file, &stage, &mut rejections, &bar);
    for &at in &loaded.left {
        match lines.read(at) {
            Ok(line) => batch.lines.extend(line),
            Err(error) => sender.rejected(at, error, false),
        }
    }
    sender.skipped(lines.into_empty());
    if !batch.lines.is_empty() {
        sender.batch(batch).await?;
    }
    sender.finish().await?;
    sender.close().await;
    tally.add(sender.tally());
    Ok(rejections)
}
