//! `annals clone`, `follow` and `store move`: copy every database of a cluster or store to another location, once or
//! continuously.

use std::path::Path;
use std::process::ExitCode;

use annals_store::Location;

use super::backup::{CLUSTER, open_source, print_copied, reporter};
use crate::args::{CloneArguments, FollowArguments, StoreCommand};
use crate::backup::follow::{ContinuousBackup, is_transient};
use crate::backup::location;
use crate::commands::Outcome;
use crate::output::{line, note};

pub async fn clone(profile: Option<&Path>, arguments: CloneArguments) -> Outcome {
    let to = location::destination(&arguments.to)?;
    let new = open_source(profile, &arguments.from)?.copy_all(&to, &reporter()).await?;
    if new.is_empty() {
        line(format_args!("{to} is up to date with {}", Location::from_argument(&arguments.from)?))?;
    }
    new.iter().try_for_each(|copied| print_copied(copied, &to))?;
    Ok(ExitCode::SUCCESS)
}

pub async fn store(profile: Option<&Path>, command: StoreCommand) -> Outcome {
    let StoreCommand::Move { from, to } = command;
    let to = location::destination(&to)?;
    open_source(profile, &from)?.prepare_move(&to, &reporter(), |copied| print_copied(copied, &to)).await?;
    let url = to.url();
    let old = if from == CLUSTER { "the directory 'store' in each data_dir" } else { &from };
    line(format_args!(
        "{to} is prepared. Next, while the cluster keeps running:\n\
         1. set store = {url:?} in the configuration of each transactor, and restart them one at a time,\n\
         \x20  waiting until each is ready\n\
         2. do the same for the peer servers\n\
         Once all of them are ready, {old} is no longer needed."
    ))?;
    Ok(ExitCode::SUCCESS)
}

/// Runs until the process is stopped or a permanent error occurs.
pub async fn follow(profile: Option<&Path>, arguments: FollowArguments) -> Outcome {
    let FollowArguments { from, to, every, keep } = arguments;
    let to = location::destination(&to)?;
    let mut backup = ContinuousBackup::new(open_source(profile, &from)?, to.clone(), keep, reporter());
    loop {
        let mut new = Vec::new();
        let passed = backup.pass(&mut new).await;
        new.iter().try_for_each(|copied| print_copied(copied, &to))?;
        match passed {
            Ok(()) => {}
            Err(error) if is_transient(&error) => note(format_args!("retrying: {}", error.message())),
            Err(error) => return Err(error.into()),
        }
        tokio::time::sleep(every).await;
    }
}
