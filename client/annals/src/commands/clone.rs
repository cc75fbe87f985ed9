//! `annals clone` and `annals follow`: every database of a cluster or of a store, copied to another place, once or
//! whenever there is something new.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use annals_client::{Client, Code, Error, Kind};
use annals_db::{Incarnation, T};
use annals_store::Store;
use indicatif::HumanBytes;

use super::backup::blocking;
use super::connect;
use super::copying::{Copied, Found, copy_from_cluster, copy_from_store, follow_cluster, incarnation};
use crate::args::{CloneArguments, FollowArguments, StoreCommand};
use crate::backup;
use crate::commands::Outcome;
use crate::failure::Failure;
use crate::output::{line, note};

/// While much is written there is always something new.
const ROUNDS: usize = 4;
/// What stands for the cluster of the profile.
const CLUSTER: &str = "cluster";
/// Whoever reads the copy goes on for so long at a state that is no longer among those that stay.
const QUIET: Duration = Duration::from_secs(600);

/// Where databases are copied from.
enum Origin {
    Cluster { profile: Option<PathBuf>, client: Client },
    Store(Store),
}

/// What a cluster is asked for.
#[derive(Clone, Copy, PartialEq)]
enum Copying {
    /// an index of all that it has committed
    Indexed,
    /// what it has anyway
    Following,
}

pub async fn clone(profile: Option<&Path>, arguments: CloneArguments) -> Outcome {
    let origin = Origin::open(profile, &arguments.from)?;
    let mut seen = HashMap::new();
    let new = origin.copy_new(&arguments.to, &mut seen, Copying::Indexed).await?;
    // A follower waits for what is missing there; a clone must not pass for whole.
    if let Origin::Store(store) = origin {
        blocking(move || seen.into_keys().try_for_each(|database| store.verify_tail(database).map(drop)))
            .await?;
    }
    if new.is_empty() {
        line(format_args!("{} has all that is in {}", arguments.to, arguments.from))?;
    }
    new.iter().try_for_each(line)?;
    Ok(ExitCode::SUCCESS)
}

/// Copies until there is nothing new: what is written while the members move they bring along themselves.
pub async fn store(profile: Option<&Path>, command: StoreCommand) -> Outcome {
    let StoreCommand::Move { from, to } = command;
    let origin = Origin::open(profile, &from)?;
    let mut seen = HashMap::new();
    for _ in 0..ROUNDS {
        let new = origin.copy_new(&to, &mut seen, Copying::Indexed).await?;
        if new.is_empty() {
            break;
        }
        new.iter().try_for_each(line)?;
    }
    let place = backup::url(&to)?;
    // Without databases nothing was copied, and the members expect a store all the same.
    let made = place.clone();
    blocking(move || Store::own_at(&made, Arc::new(|_| Ok(Vec::new())))).await?;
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
    let mut seen = HashMap::new();
    loop {
        let copied = async {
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

impl Origin {
    fn open(profile: Option<&Path>, from: &str) -> Result<Origin, Failure> {
        match from {
            CLUSTER => {
                Ok(Origin::Cluster { profile: profile.map(Path::to_path_buf), client: connect(profile)? })
            }
            place => Ok(Origin::Store(backup::open(place)?)),
        }
    }

    /// Copies each database that goes further than what was `seen`, and tells what was new.
    async fn copy_new(
        &self,
        to: &str,
        seen: &mut HashMap<Incarnation, T>,
        how: Copying,
    ) -> Result<Vec<String>, Error> {
        let mut told = Vec::new();
        for found in self.databases().await? {
            if seen.get(&found.incarnation).is_some_and(|seen| *seen >= found.t) {
                continue;
            }
            let done = match self {
                Origin::Cluster { profile, client } if how == Copying::Following => {
                    follow_cluster(profile.as_deref(), client, &found, to).await
                }
                Origin::Cluster { profile, client } => {
                    copy_from_cluster(profile.as_deref(), client, &found.name, to).await
                }
                Origin::Store(store) => copy_from_store(store, &found, to).await,
            };
            let Copied { t, bytes } = match done {
                // It was deleted since it was listed.
                Err(error) if error.code() == Code::DbNotFound => continue,
                done => done?,
            };
            seen.insert(found.incarnation, t);
            if bytes > 0 {
                told.push(format!(
                    "{} up to t {} is in {to}; {} were new",
                    found.name,
                    t.0,
                    HumanBytes(bytes)
                ));
            }
        }
        Ok(told)
    }

    async fn databases(&self) -> Result<Vec<Found>, Error> {
        match self {
            Origin::Cluster { client, .. } => {
                let databases = client.list_databases().await?.into_iter();
                let found = databases.map(|info| {
                    Ok(Found { incarnation: incarnation(&info)?, t: T(info.t), name: info.name })
                });
                found.collect()
            }
            Origin::Store(store) => {
                let store = store.clone();
                blocking(move || {
                    let readable = store.list()?.into_iter().filter(|kept| kept.last().is_some());
                    let found = readable.map(|kept| {
                        Ok(Found {
                            t: backup::last_t(&store, &kept)?,
                            incarnation: kept.incarnation,
                            name: kept.name,
                        })
                    });
                    found.collect()
                })
                .await
            }
        }
    }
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
