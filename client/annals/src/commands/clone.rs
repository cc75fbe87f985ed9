//! `annals clone` and `annals follow`: every database of a cluster or of a store, copied to another place, once or
//! whenever there is something new.

use std::collections::HashMap;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use annals_client::{Code, Error, Kind};
use annals_store::Store;

use super::backup::blocking;
use super::origin::{CLUSTER, Copying, Origin};
use crate::args::{CloneArguments, FollowArguments, StoreCommand};
use crate::backup;
use crate::commands::Outcome;
use crate::output::{line, note};

/// While much is written there is always something new.
const ROUNDS: usize = 4;
/// Whoever reads the copy goes on for so long at a state that is no longer among those that stay.
const QUIET: Duration = Duration::from_secs(600);

pub async fn clone(profile: Option<&Path>, arguments: CloneArguments) -> Outcome {
    let origin = Origin::open(profile, &arguments.from)?;
    backup::begin(&arguments.to)?;
    origin.mend_ends(&arguments.to).await?;
    let new = origin.copy_new(&arguments.to, &mut HashMap::new(), Copying::Indexed).await?;
    expect_whole(origin).await?;
    if new.is_empty() {
        line(format_args!("{} has all that is in {}", arguments.to, arguments.from))?;
    }
    new.iter().try_for_each(line)?;
    Ok(ExitCode::SUCCESS)
}

/// A follower waits for what its source lacks; what is copied once must not pass for whole.
async fn expect_whole(origin: Origin) -> Result<(), Error> {
    let Origin::Store(store) = origin else { return Ok(()) };
    blocking(move || {
        for database in store.databases()? {
            store.expect_newest(database.incarnation)?;
            store.verify_tail(database.incarnation)?;
        }
        store.cut_short()?.into_values().next().map_or(Ok(()), Err)
    })
    .await
}

/// Copies until there is nothing new: what is written while the members move they bring along themselves.
pub async fn store(profile: Option<&Path>, command: StoreCommand) -> Outcome {
    let StoreCommand::Move { from, to } = command;
    let origin = Origin::open(profile, &from)?;
    let place = backup::url(&to)?;
    let store = Store::open(&place)?;
    store.try_place()?;
    store.take_for_cluster()?;
    let mut seen = HashMap::new();
    for _ in 0..ROUNDS {
        let new = origin.copy_new(&to, &mut seen, Copying::Indexed).await?;
        if new.is_empty() {
            break;
        }
        new.iter().try_for_each(line)?;
    }
    expect_whole(origin).await?;
    let old = if from == CLUSTER { "the folder 'store' in each data_dir" } else { &from };
    line(format_args!(
        "{to} is prepared. Now, while the cluster goes on:\n\
         1. put store = {place:?} into the configuration of each transactor, and restart one after another,\n\
         \x20  each when the one before is ready\n\
         2. do the same with the peer servers\n\
         Once all of them are ready, {old} is not needed any more."
    ))?;
    Ok(ExitCode::SUCCESS)
}

/// Ends with the process, at any moment: what is there is whole, and the next run goes on from it.
pub async fn follow(profile: Option<&Path>, arguments: FollowArguments) -> Outcome {
    let FollowArguments { from, to, every, keep } = arguments;
    let origin = Origin::open(profile, &from)?;
    let (mut seen, mut has_begun) = (HashMap::new(), false);
    loop {
        let copied = async {
            if !has_begun {
                backup::begin(&to)?;
                origin.mend_ends(&to).await?;
                has_begun = true;
            }
            let new = origin.copy_new(&to, &mut seen, Copying::Following).await?;
            if !new.is_empty()
                && let Err(error) = tidy(&to, keep).await
            {
                // What was copied is whole, and the next round tries again.
                note(format_args!("older states stay for now: {}", error.message()));
            }
            Ok(new)
        };
        match copied.await {
            Ok(new) => new.iter().try_for_each(line)?,
            // It comes back, or another takes its place.
            Err(error) if passes(&error) => note(format_args!("trying on: {}", error.message())),
            Err(error) => return Err(error.into()),
        }
        tokio::time::sleep(every).await;
    }
}

/// True of what is no reason to give up: a server that is away, a place that cannot be reached.
fn passes(error: &Error) -> bool {
    error.kind() == Kind::Unavailable
        || matches!(error.code(), Code::Storage | Code::DiskFull | Code::Overloaded)
}

/// Lets older states go, more than `keep` at a time.
async fn tidy(place: &str, keep: usize) -> Result<(), Error> {
    let store = backup::open(place)?;
    blocking(move || {
        if backup::staying(&store, keep, QUIET)?.1 > keep {
            backup::prune(&store, keep, QUIET, false)?;
        }
        Ok(())
    })
    .await
}
