//! `annals clone`, `follow` and `store move`: copy every database of a cluster, store or stopped member to another
//! location, once or continuously.

mod member;

use std::path::Path;
use std::process::ExitCode;

use annals_client::{Code, Error};
use annals_operations::backup::follow::{ContinuousBackup, is_transient};
use annals_operations::backup::source::Source;
use annals_operations::backup::{blocking, location};
use annals_store::Location;

use super::backup::{CLUSTER, open_source, print_copied, reporter, warn_of_cluster_store};
use crate::args::{CloneArguments, FollowArguments, StoreCommand};
use crate::commands::Outcome;
use crate::output::{line, note};

pub async fn clone(profile: Option<&Path>, arguments: CloneArguments) -> Outcome {
    let (to, from) = (destination(&arguments.to)?, Location::from_argument(&arguments.from)?);
    if let Some(dir) = location::data_directory(&from).filter(|_| arguments.from != CLUSTER) {
        return member::clone(&dir, to, arguments).await;
    }
    if arguments.save_access.is_some() || arguments.shared_store.is_some() {
        let message =
            format!("--save-access and --shared-store need a data directory, and {from} is not one");
        let hint = "specify the data_dir of a stopped member; 'annals access export' saves the rules of a running cluster";
        return Err(Error::new(Code::Config, message).hint(hint).into());
    }
    let source = open_source(profile, &arguments.from)?;
    let new = source.copy_all(&to, &reporter()).await?;
    let is_indexed_only = match (source, from.clone()) {
        (Source::Store(store), from) => blocking(move || Ok(location::is_of_cluster(&store, &from))).await?,
        (Source::Cluster(_), _) => false,
    };
    match (new.is_empty(), is_indexed_only) {
        (true, true) => line(format_args!("{to} has everything that is indexed in {from}"))?,
        (true, false) => line(format_args!("{to} is up to date with {from}"))?,
        (false, _) => new.iter().try_for_each(|copied| print_copied(copied, &to))?,
    }
    if is_indexed_only {
        warn_of_cluster_store(&from);
    }
    Ok(ExitCode::SUCCESS)
}

pub async fn store(profile: Option<&Path>, command: StoreCommand) -> Outcome {
    let StoreCommand::Move { from, to } = command;
    let to = destination(&to)?;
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
    let to = destination(&to)?;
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

/// Parses the destination of a command whose source may be [`CLUSTER`].
fn destination(argument: &str) -> Result<Location, Error> {
    if argument == CLUSTER {
        return Err(Error::new(Code::Config, "a cluster can only be the source of a copy").hint(
            "'annals restore --all LOCATION' loads a copy into the cluster; write ./cluster for a directory of that name",
        ));
    }
    location::destination(argument)
}
