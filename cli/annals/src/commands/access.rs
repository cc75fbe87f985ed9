//! `annals access`: manages keys, grants and revoked certificates, and explains the rights of a principal.

mod certificates;
mod explain;
mod grants;
mod keys;
mod listing;

use std::process::ExitCode;

use annals_client::{Client, Code, Error};
use annals_operations::access::{check_lifts, import_lifting, to_json, validate};
use annals_operations::failure::Failure;
use annals_transport::auth::keys::random_secret;
use annals_transport::settings::nearest;
use annals_wire::v1::access_change::Change;
use rustix::fs::{FileType, Mode};

use crate::args::{AccessCommand, GrantCommand, KeyCommand, RevocationCommand};
use crate::commands::Outcome;
use crate::output::{line, note};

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
            GrantCommand::Confirm { names, database } => grants::confirm(client, &names, &database).await?,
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
        AccessCommand::Export => export(client).await?,
        AccessCommand::Import { file, lift } => import_lifting(client, &file, lift).await?,
        AccessCommand::RotateTokenSecret => {
            update(client, vec![Change::TokenSecret(random_secret().to_vec().into())]).await?;
            note("replaced the secret; earlier resume tokens are no longer valid");
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Applies `changes`, and returns how many had an effect.
async fn update(client: &Client, changes: Vec<Change>) -> Result<usize, Error> {
    update_lifting(client, changes, &[]).await
}

/// Like [`update`], but permits lifting the policies of the grants in `lift`.
async fn update_lifting(client: &Client, changes: Vec<Change>, lift: &[String]) -> Result<usize, Error> {
    changes.iter().try_for_each(validate)?;
    let is_of_grant = |change: &Change| {
        matches!(change, Change::CreateGrant(_) | Change::ReplaceGrant(_) | Change::RemoveGrant(_))
    };
    if changes.iter().any(is_of_grant) {
        check_lifts(&client.list_access().await?, &changes, lift)?;
    }
    let response = client.update_access_lifting(changes, lift).await?;
    Ok(response.changed.into_iter().filter(|changed| *changed).count())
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

async fn export(client: &Client) -> Result<(), Failure> {
    let text = to_json(client.list_access().await?);
    // The shell creates the file of a redirection according to the umask. Only its owner can change that.
    let stdout = std::io::stdout();
    if rustix::fs::fstat(&stdout).is_ok_and(|it| FileType::from_raw_mode(it.st_mode).is_file()) {
        let _ = rustix::fs::fchmod(&stdout, Mode::RUSR | Mode::WUSR);
    }
    Ok(line(text)?)
}
