//! `annals revert`: shows what `[:db/revert t]` would change, and commits it after confirmation.

mod range;

use std::io::Write;
use std::process::ExitCode;

use annals_client::{Client, DEFAULT_TIMEOUT, Read};
use annals_edn::{Code, Error};
use annals_operations::export::reader::Reader;
use annals_operations::failure::Failure;
use annals_operations::history::log::{Datom, Log, Transaction, at, t_of};
use annals_operations::history::names::Names;
use annals_operations::revert::{Record, TIMEOUT, effect};
use annals_wire::v1::StreamOptions;

use crate::args::RevertArguments;
use crate::commands::Outcome;
use crate::output::history::{Text, describe};
use crate::output::{confirm, line, note, stdout};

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
