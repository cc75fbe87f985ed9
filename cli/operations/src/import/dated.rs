//! Imports a file of dated transactions, such as an exported history: each vector is committed as it is, in order.
//!
//! Such an import commits nothing of its own, which would be stamped with the present and make every later date invalid. The
//! id of a transaction is instead derived from its text and from all before it, so the committed ones are always a prefix of
//! the file, also after the rest has been corrected or extended. The file is read twice: it is [`check`]ed as a whole
//! before anything is written.

mod check;
pub mod file;
mod replay;

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use annals_client::{Client, DEFAULT_TIMEOUT, Outcome, Report, StreamOptions, TransactStream};
use annals_edn::counted;
use annals_edn::{Code, Error};

use super::presence::{Presence, UNVERIFIED};
use crate::failure::Failure;
use crate::forms::Form;
use crate::options::ImportArguments;
use crate::report::Progress;
use crate::report::{line, note};
use file::DatedFile;
use replay::Replay;

/// How long to wait for the next outcome. A new unique attribute waits for an index job.
const TIMEOUT: Duration = Duration::from_secs(600);

/// Imports `file`, and returns the number of datoms that it has committed, and an error if earlier ones were undone.
///
/// # Errors
/// The file is invalid or does not fit the database, a transaction is rejected, or a request fails.
pub async fn run(
    client: &Client,
    arguments: &ImportArguments,
    file: &DatedFile,
) -> Result<(u64, Option<Error>), Failure> {
    let (database, started) = (&arguments.database, Instant::now());
    if let Some(option) = arguments.option_of_records() {
        let message = format!("{}: --{option} does not apply to dated transactions", file.name);
        return Err(Error::new(Code::InvalidArgument, message).hint("omit it").into());
    }
    let found = check::check(client, database, file).await?;
    let (pending, skipped) = (found.count - found.committed, found.committed);
    let before = describe_skipped(&found);
    let total = counted(pending, "transaction");
    if arguments.dry_run {
        line(format_args!("{}: {total} can be read{before}; nothing was written", file.name))?;
        return Ok((0, None));
    }
    let is_export = file.transactions()?.flexibility.is_some();
    let mut replay = (is_export && pending > 0).then(|| Replay::of(file)).transpose()?;
    let mut sender = Sender {
        stream: client.transact_stream(database, StreamOptions { datoms: false, timeout: TIMEOUT }),
        file,
        is_export,
        sent: VecDeque::new(),
        bar: Progress::start(
            Some(pending),
            "{msg} {wide_bar} {pos}/{len} transactions{pace}",
            file.name.clone(),
        ),
        committed: skipped,
        datoms: 0,
    };
    for (number, transaction) in (0..).zip(file.transactions()?).take_while(|_| pending > 0) {
        let (id, form) = transaction?;
        // What a transaction needs depends on all earlier ones, also if they are committed.
        let tx_data = replay.as_mut().map_or(form.text().into(), |replay| replay.complete(form.text()));
        if number < skipped {
            continue;
        }
        while sender.stream.is_full() {
            sender.outcome().await?;
        }
        sender.stream.send(id, tx_data).await?;
        sender.sent.push_back(form);
    }
    let datoms = sender.finish().await?;
    client.sync(database, None, DEFAULT_TIMEOUT).await?;
    let seconds = started.elapsed().as_secs_f64();
    line(format_args!("{total}, {} in {seconds:.1} s{before}", counted(datoms, "datom")))?;
    Ok((datoms, undone(file, &found.presence)))
}

/// The end of the summary, about the transactions that an earlier run has committed.
fn describe_skipped(found: &check::Position) -> String {
    let Presence { missing, is_unverified, .. } = found.presence;
    match found.committed {
        0 => String::new(),
        skipped if missing > 0 => {
            format!("; {skipped} {}", Presence::describe_missing(missing, is_unverified))
        }
        skipped if is_unverified => format!("; {skipped} {UNVERIFIED}"),
        skipped => format!("; {skipped} already imported"),
    }
}

/// The error for an import whose last transactions are reverted. Within a history, single ones often are.
fn undone(file: &DatedFile, presence: &Presence) -> Option<Error> {
    (presence.last_reverted > presence.last_present).then(|| {
        let message = format!("{} is not completely imported: its last transactions were undone", file.name);
        Error::new(Code::InvalidArgument, message).hint(
            "their times are in the past now, so revert what has undone them, or import into a new database",
        )
    })
}

/// Sends the transactions in one stream, so that none is applied after a rejected one.
struct Sender<'a> {
    stream: TransactStream,
    file: &'a DatedFile,
    is_export: bool,
    /// In flight, oldest first.
    sent: VecDeque<Form>,
    bar: Progress,
    /// The number of the file's transactions that the database has.
    committed: u64,
    datoms: u64,
}

impl Sender<'_> {
    async fn finish(mut self) -> Result<u64, Failure> {
        while !self.sent.is_empty() {
            self.outcome().await?;
        }
        self.stream.close().await;
        Ok(self.datoms)
    }

    async fn outcome(&mut self) -> Result<(), Failure> {
        let (Some((_, outcome)), Some(form)) = (self.stream.next().await?, self.sent.pop_front()) else {
            return Ok(());
        };
        match outcome {
            Outcome::Committed(report) => {
                if self.is_export {
                    check_ids(&report).map_err(|error| form.failure(error))?;
                }
                self.committed += 1;
                self.datoms += report.datom_count;
                self.bar.inc(1);
                Ok(())
            }
            Outcome::Refused(error) => {
                note(format_args!(
                    "{}: stopped after {}; correct the next one, and run the same command to resume",
                    self.file.name,
                    counted(self.committed, "transaction")
                ));
                Err(form.failure(error))
            }
            // It follows a rejected transaction, which ended the import.
            Outcome::NotApplied => Ok(()),
        }
    }
}

/// The tempids of an export are the ids by which its later transactions refer to these entities.
fn check_ids(report: &Report) -> Result<(), Error> {
    let is_other = |(name, id): &&(String, u64)| name.parse().is_ok_and(|expected: u64| expected != *id);
    let Some((name, id)) = report.tempids.iter().find(is_other) else { return Ok(()) };
    let message = format!("the entity {name} got the id {id}, so the references to it are wrong");
    Err(Error::new(Code::InvalidEntityId, message).hint(
        "delete the database and start over; an exported history must keep all of its new entities, in order",
    ))
}
