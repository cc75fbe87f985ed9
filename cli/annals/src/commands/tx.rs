//! `annals tx status`: looks up whether the transaction with a given id is committed.

use std::process::ExitCode;

use annals_client::{Client, TxId};
use annals_edn::Kind;

use crate::args::TxCommand;
use crate::commands::Outcome;
use crate::output::line;

pub async fn run(client: &Client, command: TxCommand) -> Outcome {
    match command {
        TxCommand::Status { database, id } => status(client, &database, TxId::parse(&id)?).await,
    }
}

/// Prints `committed T`, or `unknown` with the exit code for not found.
async fn status(client: &Client, database: &str, id: TxId) -> Outcome {
    match client.transaction_status(database, id).await? {
        Some(t) => {
            line(format_args!("committed {t}"))?;
            Ok(ExitCode::SUCCESS)
        }
        None => {
            line("unknown")?;
            Ok(ExitCode::from(Kind::NotFound.exit_code()))
        }
    }
}
