//! `annals access`: manages keys, grants and revoked certificates, and explains the rights of a principal.

mod certificates;
mod explain;
mod grants;
mod keys;
mod listing;
mod transfer;
pub mod widening;

use std::process::ExitCode;

use annals_client::{Client, Code, Error};
use annals_transport::auth::check_change;
use annals_transport::auth::keys::random_secret;
use annals_transport::process::settings::nearest;
use annals_wire::v1;
use annals_wire::v1::access_change::Change;

use crate::args::{AccessCommand, GrantCommand, KeyCommand, RevocationCommand};
use crate::commands::Outcome;
use crate::output::note;

#[cfg(feature = "dev")]
pub use transfer::{import, save};

pub async fn run(client: &Client, command: AccessCommand) -> Outcome {
    match command {
        AccessCommand::Key { command } => match command {
            KeyCommand::Create(arguments) => keys::create(client, arguments).await?,
            KeyCommand::List(list) => listing::keys(&client.list_access().await?, list.format)?,
            KeyCommand::Revoke { name } => keys::revoke(client, &name).await?,
        },
        AccessCommand::Grant { command } => match command {
            GrantCommand::Create(arguments) => grants::create(client, arguments).await?,
            GrantCommand::List(list) => listing::grants(&client.list_access().await?, list.format)?,
            GrantCommand::Remove { name } => grants::remove(client, &name).await?,
        },
        AccessCommand::Cert { command } => match command {
            RevocationCommand::Revoke { certificate, force } => {
                certificates::revoke(client, &certificate, force).await?;
            }
            RevocationCommand::List(list) => {
                listing::certificates(&client.list_access().await?, list.format)?
            }
        },
        AccessCommand::Whoami { format } => explain::whoami(client, format).await?,
        AccessCommand::Check(arguments) => explain::check(client, arguments).await?,
        AccessCommand::Export => transfer::export(client).await?,
        AccessCommand::Import { file } => transfer::import(client, &file).await?,
        AccessCommand::RotateTokenSecret => {
            update(client, vec![Change::TokenSecret(random_secret().to_vec().into())]).await?;
            note("replaced the secret; earlier resume tokens are no longer valid");
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Applies `changes`, warns of the restrictions that they lift, and returns how many had an effect.
async fn update(client: &Client, changes: Vec<Change>) -> Result<usize, Error> {
    changes.iter().try_for_each(validate)?;
    let warnings = widening::warnings(&client.list_access().await?.grants, &changes);
    let response = client.update_access(changes).await?;
    warn(&warnings);
    Ok(response.changed.into_iter().filter(|changed| *changed).count())
}

fn warn(warnings: &[String]) {
    warnings.iter().for_each(|warning| note(format_args!("warning: {warning}")));
}

/// Warns that the grants of a deleted database also apply to the next one of its name.
pub async fn warn_of_remaining_grants(client: &Client, database: &str) {
    // The admin of one database cannot list grants.
    let Ok(Ok(rules)) = tokio::time::timeout(grants::LOOKUP_TIMEOUT, client.list_access()).await else {
        return;
    };
    let names = widening::naming(&rules.grants, database);
    if !names.is_empty() {
        note(format_args!(
            "warning: these grants remain, and apply to any new database named {database}: {}; remove them with \
             'annals access grant remove'",
            names.join(", ")
        ));
    }
}

fn validate(change: &Change) -> Result<(), Error> {
    check_change(&v1::AccessChange { change: Some(change.clone()) })
}

/// The error for a `kind` of entry, "key" or "grant", that is not among `known`.
fn not_found<'a>(kind: &str, name: &str, known: impl Iterator<Item = &'a str>) -> Error {
    let hint = match nearest(name, known) {
        Some(near) => format!("did you mean {near}?"),
        None => format!("'annals access {kind} list' shows the names"),
    };
    // A user may give the key itself instead of its name.
    let shown =
        if name.starts_with("annals_") { "this name".to_owned() } else { format!("the name {name:?}") };
    Error::new(Code::AccessNotFound, format!("no {kind} has {shown}")).hint(hint)
}
