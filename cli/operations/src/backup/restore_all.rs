//! Restores the current databases of a backup. A database that an earlier run has restored is recognized by its
//! incarnation and its history, so a run can be repeated, also after applications have written to it.

use std::collections::HashMap;
use std::sync::Arc;

use annals_client::{Client, Code, Error, Kind};
use annals_db::{Db, T};
use annals_store::{CachedPort, Caches, Kept, Location, SegmentPort, Store, open_root};
use annals_store::{is_damage, is_restored_at};
use annals_wire::v1;
use futures_util::stream::{self, StreamExt};

use super::cluster::Cluster;
use super::copy::{incarnation, root};
use super::history::instant_of;
use super::manifest::{DatabaseState, Manifest};
use super::progress::{Event, Reporter};
use super::restore::{self, Restored};
use super::{blocking, location, standalone};

/// The number of databases that are restored into a cluster at a time.
const CONCURRENCY: usize = 8;

/// Where databases are restored.
pub enum Target {
    /// A running cluster.
    Cluster(ClusterTarget),
    /// A standalone store.
    Standalone(Location),
}

/// A cluster, with the databases that it had when the run began.
pub struct ClusterTarget {
    cluster: Cluster,
    existing: HashMap<String, v1::DatabaseInfo>,
    segments: Arc<dyn SegmentPort>,
}

/// What has happened to one database.
pub enum Restoration {
    /// It has been restored now.
    Restored(Restored),
    /// The target already has the backup's transactions, which end at this t.
    Present(T),
    /// It is not restored, because it has this state.
    Skipped(DatabaseState),
}

impl Target {
    /// Lists the databases of `cluster`.
    pub async fn cluster(cluster: Cluster) -> Result<Target, Error> {
        cluster.expect_access().await?;
        let all = match cluster.client.committed_databases().await? {
            Some(all) => all.databases,
            None => cluster.client.list_databases().await?,
        };
        let existing = all.into_iter().map(|info| (info.name.clone(), info)).collect();
        let remote = location::cluster_segments(cluster.profile.as_deref())?;
        let segments = Arc::new(CachedPort::fetched(remote, &Caches::default())?);
        Ok(Target::Cluster(ClusterTarget { cluster, existing, segments }))
    }

    /// The client of a cluster.
    pub fn client(&self) -> Option<&Client> {
        match self {
            Target::Cluster(target) => Some(&target.cluster.client),
            Target::Standalone(_) => None,
        }
    }

    /// Whether it is a cluster that has any database.
    pub fn has_databases(&self) -> bool {
        matches!(self, Target::Cluster(target) if !target.existing.is_empty())
    }

    /// Restores the current database of each name in `store`, and calls `on_result` for each name. Returns an error only
    /// if the backup or the target is unusable.
    pub async fn restore_all<E: From<Error>>(
        &self,
        store: &Store,
        manifest: &Manifest,
        reporter: &Reporter,
        mut on_result: impl FnMut(&str, Result<Restoration, Error>) -> Result<(), E>,
    ) -> Result<(), E> {
        let (listed, manifest) = (store.clone(), manifest.clone());
        let Selection { databases, skipped } = blocking(move || select(&listed, &manifest)).await?;
        for (name, state) in skipped {
            on_result(&name, Ok(Restoration::Skipped(state)))?;
        }
        let (transfer, total) = (reporter.start_transfer(), databases.len());
        let count = transfer.counter();
        // The transfers of the databases overlap, so they are reported as one.
        let part = &Reporter::new(move |event| {
            if let Event::Transferred(bytes) = event {
                count(bytes);
            }
        });
        let restores = stream::iter(databases).map(|(name, database)| async move {
            let result = async { self.restore(store, database?, part).await }.await;
            (name, result)
        });
        let concurrency = if matches!(self, Target::Cluster(_)) { CONCURRENCY } else { 1 };
        let mut results = restores.buffered(concurrency).enumerate();
        while let Some((at, (name, result))) = results.next().await {
            reporter.report(Event::Finished { done: at + 1, total });
            match result {
                Err(error) if affects_all(&error) => return Err(error.into()),
                result => on_result(&name, result)?,
            }
        }
        Ok(())
    }

    async fn restore(
        &self,
        store: &Store,
        database: Kept,
        reporter: &Reporter,
    ) -> Result<Restoration, Error> {
        let (name, from, kept) = (database.name.clone(), store.clone(), database.clone());
        match self {
            Target::Cluster(ClusterTarget { cluster, existing, segments }) => {
                let Some(info) = existing.get(&name).cloned() else {
                    let restored = restore::run(&cluster.client, from, kept, &name, None, reporter).await;
                    return restored.map(Restoration::Restored);
                };
                let segments = segments.clone();
                blocking(move || expect_present(&from, &kept, open_indexed(segments, &info)?)).await
            }
            Target::Standalone(to) => {
                match standalone::restore(to, store.clone(), database, &name, None, reporter).await {
                    Err(error) if error.code() == Code::DbExists => {}
                    restored => return restored.map(Restoration::Restored),
                }
                let to = to.clone();
                blocking(move || {
                    let store = location::open(&to)?;
                    let existing = store.find(&name)?.map(|it| store.open_remaining(it.incarnation));
                    expect_present(&from, &kept, existing.transpose()?.flatten().map(|(db, _)| db))
                })
                .await
            }
        }
    }
}

/// A database with its name, or the reason why it cannot be read.
type NamedDatabase = (String, Result<Kept, Error>);

/// What a restore does with each name in a backup.
#[derive(Default)]
struct Selection {
    databases: Vec<NamedDatabase>,
    skipped: Vec<(String, DatabaseState)>,
}

/// Selects the newest current database of each name, and those that have lost all their roots.
fn select(store: &Store, manifest: &Manifest) -> Result<Selection, Error> {
    let (all, mut cut_short, mut selection) = (store.list()?, store.cut_short()?, Selection::default());
    all.iter().for_each(|database| drop(cut_short.remove(&database.incarnation)));
    cut_short.retain(|incarnation, _| manifest.state(*incarnation) == DatabaseState::Current);
    for namesakes in all.chunk_by(|x, y| x.name == y.name) {
        let newest = namesakes.last().expect("a chunk is not empty");
        let is_current = |database: &&Kept| manifest.state(database.incarnation) == DatabaseState::Current;
        let name = newest.name.clone();
        match Vec::from_iter(namesakes.iter().filter(is_current))[..] {
            [] => selection.skipped.push((name, manifest.state(newest.incarnation))),
            [only] => selection.databases.push((name, Ok(only.clone()))),
            // This fails if it cannot be determined which one is the newest.
            [.., last] => {
                selection.databases.push((name, restore::find(store, &newest.name).map(|_| last.clone())))
            }
        }
    }
    selection.databases.extend(cut_short.into_iter().map(|(id, error)| (id.to_hex(), Err(error))));
    Ok(selection)
}

/// The indexed part of a cluster's database. That of a restored one has everything that was restored.
fn open_indexed(segments: Arc<dyn SegmentPort>, info: &v1::DatabaseInfo) -> Result<Option<Db>, Error> {
    if info.root_hash.is_empty() {
        return Ok(None);
    }
    Ok(Some(Db::open(open_root(segments, incarnation(info)?, root(&info.root_hash)?)?.0)))
}

/// Fails unless a restore of `database`, which is in `store`, has created `existing`.
fn expect_present(store: &Store, database: &Kept, existing: Option<Db>) -> Result<Restoration, Error> {
    let (t, name) = (restore::verified_end(store, database)?, &database.name);
    if let Some((existing, (backup, _))) = existing.zip(store.open_remaining(database.incarnation)?)
        && is_restored_at(existing.incarnation(), database.incarnation, t)
        && instant_of(&existing, t)? == instant_of(&backup, t)?
    {
        return Ok(Restoration::Present(t));
    }
    let message =
        format!("database '{name}' already exists, and was not restored from this state of the backup");
    Err(Error::new(Code::DbExists, message)
        .hint("delete the existing database first, or restore this one under another name with --as")
        .with("database", name))
}

/// Whether the remaining databases would fail in the same way.
fn affects_all(error: &Error) -> bool {
    matches!(error.kind(), Kind::Unavailable | Kind::Interrupted | Kind::Forbidden) && !is_damage(error)
}
