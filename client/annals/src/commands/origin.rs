//! The source from which `clone`, `follow`, `store move` and `verify --repair` copy databases: a cluster or a store.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use annals_client::{Client, Error};
use annals_db::{Incarnation, T};
use annals_store::{Listed, Location, Others, Store};
use indicatif::HumanBytes;

use super::backup::blocking;
use super::connect;
use super::copying::{
    Copied, Found, copy_from_cluster, copy_from_store, follow_cluster, has_nothing, incarnation,
};
use crate::backup::{self, Existing};
use crate::output::note;

/// What stands for the cluster of the profile.
pub const CLUSTER: &str = "cluster";

/// Where databases are copied from.
pub enum Origin {
    Cluster { profile: Option<PathBuf>, client: Client },
    Store(Store),
}

/// What a cluster is asked for.
#[derive(Clone, Copy, PartialEq)]
pub enum Copying {
    /// an index of all that it has committed
    Indexed,
    /// its current index and the transactions after it
    Following(Existing),
}

impl Origin {
    pub fn open(profile: Option<&Path>, from: &str) -> Result<Origin, Error> {
        match from {
            CLUSTER => {
                Ok(Origin::Cluster { profile: profile.map(Path::to_path_buf), client: connect(profile)? })
            }
            place => Ok(Origin::Store(backup::open(&Location::from_argument(place)?)?)),
        }
    }

    /// Copies each database that goes further than what was `seen`, and tells what was new.
    pub async fn copy_new(
        &self,
        to: &Location,
        seen: &mut HashMap<Incarnation, T>,
        how: Copying,
    ) -> Result<Vec<String>, Error> {
        let mut told = Vec::new();
        for found in self.databases().await? {
            if seen.get(&found.incarnation).is_some_and(|seen| *seen >= found.t) {
                continue;
            }
            let done = match (self, how) {
                (Origin::Cluster { profile, client }, Copying::Following(existing)) => {
                    follow_cluster(profile.as_deref(), client, &found, to, existing).await
                }
                (Origin::Cluster { profile, client }, Copying::Indexed) => {
                    copy_from_cluster(profile.as_deref(), client, &found.name, to).await
                }
                (Origin::Store(store), Copying::Following(existing)) => {
                    copy_from_store(store, &found, to, existing).await
                }
                (Origin::Store(store), Copying::Indexed) => {
                    copy_from_store(store, &found, to, Existing::Check).await
                }
            };
            let Copied { t, bytes } = match done {
                Err(error) if has_nothing(&error) => Copied { t: T(0), bytes: 0 },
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

    /// The segments that it has.
    pub fn segments(&self) -> Result<Arc<Others>, Error> {
        match self {
            Origin::Cluster { profile, .. } => backup::of_cluster(profile.as_deref()),
            Origin::Store(store) => Ok(backup::of_store(store)),
        }
    }

    /// Replaces what is damaged or missing at the ends of the databases of `place`. What cannot be had is told, and stays
    /// so.
    pub async fn mend_ends(&self, place: &Location) -> Result<(), Error> {
        let store = backup::open(place)?;
        let examined = store.clone();
        let flawed = blocking(move || {
            let mut flawed = examined.cut_short()?;
            flawed.extend(flawed_tails(&examined)?);
            Ok(flawed)
        });
        let flawed = flawed.await?;
        if flawed.is_empty() {
            return Ok(());
        }
        for found in self.databases().await? {
            let Some(flaw) = flawed.get(&found.incarnation) else { continue };
            note(format_args!("copying {} again: {}", found.name, flaw.message()));
            if let Err(error) = self.mend_end(&store, place, found).await {
                note(error.message());
            }
        }
        Ok(())
    }

    async fn mend_end(&self, store: &Store, place: &Location, found: Found) -> Result<(), Error> {
        match self {
            // A root takes the place of the tail.
            Origin::Cluster { profile, client } => {
                copy_from_cluster(profile.as_deref(), client, &found.name, place).await.map(drop)
            }
            Origin::Store(other) => {
                // For a newer root; what it says of the tail is known.
                drop(copy_from_store(other, &found, place, Existing::Trust).await);
                let (store, other) = (store.clone(), other.clone());
                blocking(move || store.mend_tail(found.incarnation, &other)).await
            }
        }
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

/// The databases whose transactions behind the newest root are not whole, and why.
pub fn flawed_tails(store: &Store) -> Result<Vec<(Incarnation, Error)>, Error> {
    let flawed = |Listed { incarnation, .. }| Some((incarnation, store.verify_tail(incarnation).err()?));
    Ok(store.databases()?.into_iter().filter_map(flawed).collect())
}
