//! `annals transact`: commits each top-level vector of the input as one transaction, in order, and stops at the first
//! error. The transactions share one stream, so none is applied after a rejected one. `--dry-run` commits nothing. With
//! `--id` the input is one transaction, and sending it again returns the original report.

use std::collections::VecDeque;
use std::process::ExitCode;

use annals_client::{Client, Outcome, Read, StreamOptions, TransactStream, TxId, With};
use annals_edn::{Code, Error};
use annals_operations::failure::Failure;
use annals_operations::forms::{Form, Input};

use crate::args::TransactArguments;
use crate::commands::Outcome as Ended;
use crate::output::line;

pub async fn run(client: &Client, arguments: &TransactArguments) -> Ended {
    let mut input = Input::open(&arguments.file)?;
    let id = arguments.id.as_deref().map(TxId::parse).transpose()?;
    if arguments.dry_run {
        return speculate(client, &arguments.database, input).await;
    }
    let first = input.next();
    if id.is_some() && input.next().is_some() {
        let message = "--id requires a single transaction, but the input contains several";
        return Err(Error::new(Code::InvalidArgument, message).into());
    }
    if let Some(id) = id.filter(|_| arguments.resent) {
        annals_client::internal::mark_as_resent(client, id);
    }
    let stream = client.transact_stream(&arguments.database, StreamOptions::default());
    let mut sender = Sender { stream, sent: VecDeque::new(), printed: Ok(()) };
    for form in first.into_iter().chain(input) {
        match form {
            Ok(form) => sender.send(id.unwrap_or_else(TxId::random), form).await?,
            Err(failure) => {
                // The transactions before the malformed one are committed and reported first.
                sender.finish().await?;
                return Err(failure);
            }
        }
    }
    sender.finish().await?;
    sender.printed?;
    Ok(ExitCode::SUCCESS)
}

/// Sends transactions and prints their reports.
struct Sender {
    stream: TransactStream,
    /// The transactions in flight, oldest first.
    sent: VecDeque<Form>,
    /// The first error from printing. Standard output may be closed before everything is committed.
    printed: std::io::Result<()>,
}

impl Sender {
    async fn send(&mut self, id: TxId, form: Form) -> Result<(), Failure> {
        while self.stream.is_full() {
            self.outcome().await?;
        }
        self.stream.send(id, form.text()).await?;
        self.sent.push_back(form);
        Ok(())
    }

    async fn finish(&mut self) -> Result<(), Failure> {
        while !self.sent.is_empty() {
            self.outcome().await?;
        }
        self.stream.close().await;
        Ok(())
    }

    /// Prints the oldest report.
    async fn outcome(&mut self) -> Result<(), Failure> {
        let Some((_, outcome)) = self.stream.next().await? else { return Ok(()) };
        let form = self.sent.pop_front().expect("every outcome belongs to a transaction that was sent");
        match outcome {
            Outcome::Committed(report) => {
                if self.printed.is_ok() {
                    self.printed = line(report.to_edn());
                }
                Ok(())
            }
            Outcome::Refused(error) => Err(form.failure(error)),
            // It follows a rejected transaction, which ended the command.
            Outcome::NotApplied => Ok(()),
        }
    }
}

/// Reports what every transaction of `input` would do after those before it.
async fn speculate(client: &Client, database: &str, input: Input) -> Ended {
    let with = input.texts()?.into_iter().fold(With::new(), With::and);
    let (_, reports) = client.with(database, &Read { with, ..Read::default() }).await?;
    for report in reports {
        line(report.to_edn())?;
    }
    Ok(ExitCode::SUCCESS)
}
