//! `annals revert`: shows what `[:db/revert t]` would change, and commits it after confirmation.
//!
//! The commit is a serializable transaction that first compares its own effect with the one that was shown, so it is
//! committed only if it does exactly that.

use std::io::Write;
use std::process::ExitCode;

use annals_client::{Client, DEFAULT_TIMEOUT, Read, Report, With};
use annals_edn::{Code, Error, Subcode};

use crate::args::RevertArguments;
use crate::commands::Outcome;
use crate::export::reader::Reader;
use crate::failure::Failure;
use crate::history::log::{Datom, Log, Transaction, at, t_of};
use crate::history::names::Names;
use crate::history::print::{Text, describe};
use crate::output::{confirm, line, note, stdout};

pub async fn run(client: &Client, arguments: &RevertArguments) -> Outcome {
    let (database, t) = (&arguments.database, t_of(arguments.transaction));
    client.sync(database, None, DEFAULT_TIMEOUT).await?;
    let tx_data = format!("[[:db/revert {t}]]");
    let read = Read { with: With::new().and(tx_data.as_str()), ..Read::default() };
    let (_, reports) = client.with(database, &read).await.map_err(Error::without_span)?;
    let shown: Vec<Datom> = reports.iter().flat_map(effect).collect();
    if shown.is_empty() {
        line(format_args!("t {t} changed no data; nothing to revert"))?;
        return Ok(ExitCode::SUCCESS);
    }
    if let Err(failure) = show(&Reader::latest(client, database), t, &shown).await {
        // A closed pipe ends other commands successfully.
        let closed = || Error::new(Code::Cancelled, "the output was closed; nothing was changed");
        return Err(failure.into_error().unwrap_or_else(closed).into());
    }
    if arguments.dry_run {
        note("nothing was written");
        return Ok(ExitCode::SUCCESS);
    }
    if !arguments.yes {
        confirm(&format!("revert t {t} of {database}"), "specify --yes to confirm, or --dry-run to preview")?;
    }
    let report = commit(client, database, &tx_data, &shown).await.map_err(Error::without_span)?;
    line(format_args!("committed at t {}", report.t))?;
    Ok(ExitCode::SUCCESS)
}

/// The datoms of a report, apart from those about the transaction itself.
fn effect(report: &Report) -> Vec<Datom> {
    let mut transaction = Transaction::of(report.t, &report.datoms);
    transaction.drop_void_retractions();
    let own = transaction.entity();
    transaction.datoms.into_iter().filter(|datom| datom.e != own).collect()
}

async fn show(reader: &Reader<'_>, t: i64, effect: &[Datom]) -> Result<(), Failure> {
    let names = Names::read(reader).await?;
    let reverted = Log::open(reader, Some(at(t)), Some(at(t + 1))).await?.next().await?;
    let stamp = names.stamp(&reverted.unwrap_or(Transaction { t, datoms: Vec::new() }));
    let (text, mut out) = (Text::of(reader, &names, effect.iter()).await?, stdout());
    writeln!(out, "revert of {}", describe(&stamp))?;
    text.entities(&mut out, effect.iter())?;
    Ok(out.flush()?)
}

async fn commit(client: &Client, database: &str, tx_data: &str, shown: &[Datom]) -> Result<Report, Error> {
    let attempt = client.run_transaction(database, |tx| async move {
        tx.transact(tx_data)?;
        let report = tx.preview().await?;
        if effect(&report) == shown {
            return Ok(report);
        }
        let message = "the database has changed, and the revert would no longer do what was shown";
        Err(Error::of_subcode(Subcode::TransactionConflict, message)
            .hint("nothing was changed; run the command again to see the new effect"))
    });
    let committed = attempt.await?;
    Ok(committed.report.unwrap_or(committed.value))
}
