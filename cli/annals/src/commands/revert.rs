//! `annals revert`: shows what `[:db/revert t]` would change, and commits it after confirmation.
//!
//! [`range`] does that for consecutive transactions. Both commit through [`record`], so that a range knows which of its
//! transactions are reverted already.

mod constraints;
mod range;
mod record;

use std::io::Write;
use std::process::ExitCode;
use std::time::Duration;

use annals_client::{Client, DEFAULT_TIMEOUT, Read, Report, With};
use annals_edn::{Code, Error};
use annals_wire::v1::StreamOptions;

use crate::args::RevertArguments;
use crate::commands::Outcome;
use crate::export::reader::Reader;
use crate::failure::Failure;
use crate::history::log::{Datom, Log, Transaction, at, t_of};
use crate::history::names::Names;
use crate::history::print::{Text, describe};
use crate::output::{confirm, line, note, stdout};
use record::Record;

/// The time limit of each request. A revert can be large, or scan a long log.
const TIMEOUT: Duration = Duration::from_secs(600);
const CONFIRM_HINT: &str = "specify --yes to confirm, or --dry-run to preview";

pub async fn run(client: &Client, arguments: &RevertArguments) -> Outcome {
    client.sync(&arguments.database, None, DEFAULT_TIMEOUT).await?;
    let options = StreamOptions { timeout_ms: TIMEOUT.as_millis() as u32, ..StreamOptions::default() };
    let reader = Reader { client, database: &arguments.database, read: Read { options, ..Read::default() } };
    match arguments.transaction {
        Some(transaction) => revert_one(&reader, t_of(transaction), arguments).await,
        None => range::run(&reader, arguments).await,
    }
}

/// Whether this command has reverted `t`, and has not undone that in turn.
pub async fn is_reverted(reader: &Reader<'_>, t: i64) -> Result<bool, Error> {
    Record::read(reader, t).await?.is_reverted(reader).await
}

async fn revert_one(reader: &Reader<'_>, t: i64, arguments: &RevertArguments) -> Outcome {
    let tx_data = format!("[[:db/revert {t}]]");
    let shown = effect(reader, &tx_data).await?;
    if shown.as_ref().is_some_and(Vec::is_empty) {
        line(format_args!("t {t} changed no data; nothing to revert"))?;
        return Ok(ExitCode::SUCCESS);
    }
    show(reader, t, shown.as_deref()).await.map_err(unless_closed)?;
    if arguments.dry_run {
        note("nothing was written");
        return Ok(ExitCode::SUCCESS);
    }
    if !arguments.yes {
        confirm(&format!("revert t {t} of {}", reader.database), CONFIRM_HINT)?;
        // A serializable transaction would close the remaining gap, but a large one conflicts with unrelated writes.
        reader.client.sync(reader.database, None, DEFAULT_TIMEOUT).await?;
        if effect(reader, &tx_data).await? != shown {
            let message = "the database has changed, and the revert would no longer do what was shown";
            let error = Error::new(Code::TransactionConflict, message);
            return Err(error
                .hint("nothing was changed; run the command again to see the new effect")
                .into());
        }
    }
    let revert_t = Record::read(reader, t).await?.commit(reader, &tx_data).await?;
    line(format_args!("committed at t {revert_t}"))?;
    Ok(ExitCode::SUCCESS)
}

/// Evaluates transactions without committing them.
async fn speculate(reader: &Reader<'_>, with: With) -> Result<Vec<Report>, Error> {
    let read = Read { with, ..reader.read.clone() };
    Ok(reader.client.with(reader.database, &read).await.map_err(Error::without_span)?.1)
}

/// The datoms of `tx_data`, apart from those about the transaction itself. `None` if they do not fit into a response.
async fn effect(reader: &Reader<'_>, tx_data: &str) -> Result<Option<Vec<Datom>>, Error> {
    let report = speculate(reader, With::new().and(tx_data)).await?.pop();
    let Some(report) = report.filter(|report| report.datoms.len() as u64 >= report.datom_count) else {
        return Ok(None);
    };
    let mut transaction = Transaction::of(report.t, &report.datoms);
    transaction.drop_void_retractions();
    let own = transaction.entity();
    Ok(Some(transaction.datoms.into_iter().filter(|datom| datom.e != own).collect()))
}

async fn show(reader: &Reader<'_>, t: i64, effect: Option<&[Datom]>) -> Result<(), Failure> {
    let names = Names::read(reader).await?;
    let reverted = Log::open(reader, Some(at(t)), Some(at(t + 1))).await?.next().await?;
    let stamp = names.stamp(&reverted.unwrap_or(Transaction { t, datoms: Vec::new() }));
    let (text, mut out) = (Text::of(reader, &names, effect.into_iter().flatten()).await?, stdout());
    writeln!(out, "revert of {}", describe(&stamp))?;
    match effect {
        Some(effect) => text.entities(&mut out, effect.iter())?,
        None => writeln!(out, "  the effect is too large to show; 'annals log' lists the transaction")?,
    }
    Ok(out.flush()?)
}

/// The error of a preview. A closed pipe ends other commands successfully.
fn unless_closed(failure: Failure) -> Error {
    let closed = || Error::new(Code::Cancelled, "the output was closed; nothing was changed");
    failure.into_error().unwrap_or_else(closed)
}
