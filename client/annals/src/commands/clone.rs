//! `annals clone`, `follow` and `store move`: copy every database of a cluster or store to another location, once or
//! continuously.

use std::collections::HashMap;
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use annals_client::{Code, Error, Kind};
use annals_store::{Location, Store};

use super::backup::blocking;
use super::origin::{CLUSTER, Copying, Origin};
use crate::args::{CloneArguments, FollowArguments, StoreCommand};
use crate::backup::{self, Existing};
use crate::commands::Outcome;
use crate::output::{line, note};

/// While much is written there is always something new.
const ROUNDS: usize = 4;
/// Whoever reads the copy goes on for so long at a state that is no longer among those that stay.
const QUIET: Duration = Duration::from_secs(600);
/// How often `follow` checks that the segments it copied earlier are still readable.
const CHECK_INTERVAL: Duration = Duration::from_secs(86_400);

pub async fn clone(profile: Option<&Path>, arguments: CloneArguments) -> Outcome {
    let to = backup::destination(&arguments.to)?;
    let origin = Origin::open(profile, &arguments.from)?;
    backup::begin(&to)?;
    origin.mend_ends(&to).await?;
    let new = origin.copy_new(&to, &mut HashMap::new(), Copying::Indexed).await?;
    expect_whole(origin).await?;
    if new.is_empty() {
        line(format_args!("{to} has all that is in {}", Location::from_argument(&arguments.from)?))?;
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
    let to = backup::destination(&to)?;
    let origin = Origin::open(profile, &from)?;
    let place = to.url();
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
    let old = if from == CLUSTER { "the directory 'store' in each data_dir" } else { &from };
    line(format_args!(
        "{to} is prepared. Next, while the cluster keeps running:\n\
         1. set store = {place:?} in the configuration of each transactor, and restart them one at a time,\n\
         \x20  waiting until each is ready\n\
         2. do the same for the peer servers\n\
         Once all of them are ready, {old} is no longer needed."
    ))?;
    Ok(ExitCode::SUCCESS)
}

/// Ends with the process, at any moment: what is there is whole, and the next run goes on from it.
pub async fn follow(profile: Option<&Path>, arguments: FollowArguments) -> Outcome {
    let FollowArguments { from, to, every, keep } = arguments;
    let to = backup::destination(&to)?;
    let origin = Origin::open(profile, &from)?;
    let (mut seen, mut has_begun, mut checked) = (HashMap::new(), false, None::<Instant>);
    loop {
        let copied = async {
            let mut existing = Existing::Trust;
            if checked.is_none_or(|checked| checked.elapsed() >= CHECK_INTERVAL) {
                if !has_begun {
                    backup::begin(&to)?;
                    has_begun = true;
                }
                origin.mend_ends(&to).await?;
                seen.clear();
                existing = Existing::Check;
            }
            let new = origin.copy_new(&to, &mut seen, Copying::Following(existing)).await?;
            if existing == Existing::Check {
                checked = Some(Instant::now());
            }
            if !new.is_empty()
                && let Err(error) = tidy(&to, keep).await
            {
                // What was copied is whole, and the next round tries again.
                note(format_args!("cannot prune yet: {}", error.message()));
            }
            Ok(new)
        };
        match copied.await {
            Ok(new) => new.iter().try_for_each(line)?,
            // It comes back, or another takes its place.
            Err(error) if passes(&error) => note(format_args!("retrying: {}", error.message())),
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
async fn tidy(place: &Location, keep: usize) -> Result<(), Error> {
    let store = backup::open(place)?;
    blocking(move || {
        if backup::retention(&store, keep, QUIET)?.removed > keep {
            backup::prune(&store, keep, QUIET, false)?;
        }
        Ok(())
    })
    .await
}
