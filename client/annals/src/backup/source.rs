//! Copies all databases of a cluster or store, for `clone`, `follow`, `store move` and `verify --repair`.

use std::collections::HashMap;
use std::sync::Arc;

use annals_client::{Code, Error};
use annals_db::{Incarnation, T};
use annals_store::{Kept, Listed, Location, RemoteSegments, Store};

use super::copy::{self, Cluster, Copied, SourceDatabase, incarnation, is_empty_or_deleted};
use super::history::{Existing, last_t};
use super::progress::{Event, Reporter};
use super::{blocking, location, restore};

/// The maximum number of passes of a store move. Under a constant write load, every pass finds new transactions.
const MAX_MOVE_PASSES: usize = 4;

/// Where databases are copied from.
pub enum Source {
    Cluster(Cluster),
    Store(Store),
}

/// What is copied from a cluster.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Mode {
    /// A new index of everything that is committed.
    Checkpoint,
    /// The current index and the transactions after it.
    Continuous(Existing),
}

impl Source {
    /// Copies every database to `to` once, and returns those that had new data.
    pub async fn copy_all(&self, to: &Location, reporter: &Reporter) -> Result<Vec<Copied>, Error> {
        location::create_if_missing(to, reporter)?;
        self.repair_ends(to, reporter).await?;
        let new = self.copy_new(to, &mut HashMap::new(), Mode::Checkpoint, reporter).await?;
        self.expect_complete().await.map_err(|error| match error.code() {
            Code::DataLoss => partial_copy(&error, to),
            _ => error,
        })?;
        Ok(new)
    }

    /// Makes `to` a cluster's store and copies to it until nothing is new, calling `on_copied` for each database that
    /// had new data. The members copy later writes themselves when they switch to it.
    pub async fn prepare_move<E: From<Error>>(
        &self,
        to: &Location,
        reporter: &Reporter,
        mut on_copied: impl FnMut(&Copied) -> Result<(), E>,
    ) -> Result<(), E> {
        let store = Store::open(&to.url())?;
        store.try_place()?;
        store.take_for_cluster()?;
        let mut copied_up_to = HashMap::new();
        for _ in 0..MAX_MOVE_PASSES {
            let new = self.copy_new(to, &mut copied_up_to, Mode::Checkpoint, reporter).await?;
            if new.is_empty() {
                break;
            }
            new.iter().try_for_each(&mut on_copied)?;
        }
        Ok(self.expect_complete().await?)
    }

    /// Copies each database that has advanced beyond its entry in `copied_up_to`, and returns those that had new data.
    pub(super) async fn copy_new(
        &self,
        to: &Location,
        copied_up_to: &mut HashMap<Incarnation, T>,
        mode: Mode,
        reporter: &Reporter,
    ) -> Result<Vec<Copied>, Error> {
        let mut new = Vec::new();
        for database in self.databases().await? {
            if copied_up_to.get(&database.incarnation).is_some_and(|t| *t >= database.t) {
                continue;
            }
            let copied = match self.copy(&database, to, mode, reporter).await {
                Err(error) if is_empty_or_deleted(&error) => {
                    Copied { name: database.name, t: T(0), bytes: 0 }
                }
                copied => copied?,
            };
            copied_up_to.insert(database.incarnation, copied.t);
            if copied.bytes > 0 {
                new.push(copied);
            }
        }
        Ok(new)
    }

    pub(super) async fn copy(
        &self,
        database: &SourceDatabase,
        to: &Location,
        mode: Mode,
        reporter: &Reporter,
    ) -> Result<Copied, Error> {
        match (self, mode) {
            (Source::Cluster(cluster), Mode::Continuous(existing)) => {
                cluster.follow(database, to, existing, reporter).await
            }
            (Source::Cluster(cluster), Mode::Checkpoint) => cluster.copy(&database.name, to, reporter).await,
            (Source::Store(store), Mode::Continuous(existing)) => {
                copy::from_store(store, database, to, existing, reporter).await
            }
            (Source::Store(store), Mode::Checkpoint) => {
                copy::from_store(store, database, to, Existing::Check, reporter).await
            }
        }
    }

    /// Fails if the source has lost its newest files. A continuous backup waits for them, but a one-time copy must not
    /// appear to be complete.
    async fn expect_complete(&self) -> Result<(), Error> {
        let Source::Store(store) = self else { return Ok(()) };
        let store = store.clone();
        blocking(move || {
            for database in store.databases()? {
                store.expect_newest(database.incarnation)?;
                store.verify_tail(database.incarnation)?;
            }
            store.cut_short()?.into_values().next().map_or(Ok(()), Err)
        })
        .await
    }

    /// Fetches segments from this source.
    pub(super) fn segments(&self) -> Result<Arc<RemoteSegments>, Error> {
        match self {
            Source::Cluster(cluster) => location::cluster_segments(cluster.profile.as_deref()),
            Source::Store(store) => Ok(location::store_segments(store)),
        }
    }

    /// Replaces the newest root and tail of each database in `backup` if they are missing or corrupt. A database that
    /// cannot be repaired is reported and left as it is.
    pub(super) async fn repair_ends(&self, backup: &Location, reporter: &Reporter) -> Result<(), Error> {
        let store = location::open(backup)?;
        let checked = store.clone();
        let broken = blocking(move || {
            let mut broken = checked.cut_short()?;
            broken.extend(broken_tails(&checked)?);
            Ok(broken)
        });
        let broken = broken.await?;
        if broken.is_empty() {
            return Ok(());
        }
        for database in self.databases().await? {
            let Some(cause) = broken.get(&database.incarnation) else { continue };
            reporter.report(Event::Recopying { database: &database.name, cause });
            if let Err(error) = self.repair_end(&store, backup, database, reporter).await {
                reporter.report(Event::RecopyFailed(&error));
            }
        }
        Ok(())
    }

    async fn repair_end(
        &self,
        store: &Store,
        backup: &Location,
        database: SourceDatabase,
        reporter: &Reporter,
    ) -> Result<(), Error> {
        match self {
            // A new root replaces the tail.
            Source::Cluster(cluster) => cluster.copy(&database.name, backup, reporter).await.map(drop),
            Source::Store(other) => {
                // This fetches a newer root if there is one. Its error about the tail is already known.
                drop(copy::from_store(other, &database, backup, Existing::Trust, reporter).await);
                let (store, other) = (store.clone(), other.clone());
                blocking(move || store.mend_tail(database.incarnation, &other)).await
            }
        }
    }

    pub(super) async fn databases(&self) -> Result<Vec<SourceDatabase>, Error> {
        match self {
            Source::Cluster(cluster) => {
                let databases = cluster.client.list_databases().await?.into_iter();
                let found = databases.map(|info| {
                    Ok(SourceDatabase { incarnation: incarnation(&info)?, t: T(info.t), name: info.name })
                });
                found.collect()
            }
            Source::Store(store) => {
                let store = store.clone();
                blocking(move || {
                    // Only a standalone store has roots without a transaction.
                    let has_data = |database: &Kept| database.last().is_some_and(|last| last.t > T(0));
                    let readable = store.list()?.into_iter().filter(has_data);
                    let found = readable.map(|database| {
                        Ok(SourceDatabase {
                            t: last_t(&store, &database)?,
                            incarnation: database.incarnation,
                            name: database.name,
                        })
                    });
                    found.collect()
                })
                .await
            }
        }
    }
}

/// Adds a restore point of each of `databases` in `store` to the backup in `to`, which is created if necessary. One that
/// cannot be copied does not affect the others.
pub async fn back_up(
    store: &Store,
    databases: Vec<Kept>,
    to: &Location,
    reporter: &Reporter,
) -> Result<Vec<Result<Copied, Error>>, Error> {
    location::create_if_missing(to, reporter)?;
    Source::Store(store.clone()).repair_ends(to, reporter).await?;
    let mut results = Vec::new();
    for database in databases {
        let source = store.clone();
        let found = blocking(move || {
            let t = restore::verified_end(&source, &database)?;
            Ok(SourceDatabase { name: database.name, incarnation: database.incarnation, t })
        });
        results.push(
            async { copy::from_store(store, &found.await?, to, Existing::Check, reporter).await }.await,
        );
    }
    Ok(results)
}

/// The error for a copy whose source has lost files.
fn partial_copy(cause: &Error, to: &Location) -> Error {
    let message = format!("{}; {to} now has everything that precedes the loss", cause.message());
    let error = Error::new(cause.code(), message);
    cause.hint_text().into_iter().fold(error, Error::hint)
}

/// The databases whose tail is incomplete or corrupt, each with the cause.
pub(super) fn broken_tails(store: &Store) -> Result<Vec<(Incarnation, Error)>, Error> {
    let broken = |Listed { incarnation, .. }| Some((incarnation, store.verify_tail(incarnation).err()?));
    Ok(store.databases()?.into_iter().filter_map(broken).collect())
}
