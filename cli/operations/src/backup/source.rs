//! Copies all databases of a cluster or store, for `backup`, `clone`, `follow`, `store move` and `verify --repair`.

use std::collections::HashMap;
use std::sync::Arc;

use annals_client::{Code, Error};
use annals_db::{Incarnation, T};
use annals_store::{Kept, Listed, Location, Point, RemoteSegments, Store};

use super::cluster::Cluster;
use super::copy::{Copied, Index, SourceDatabase, is_empty_or_deleted};
use super::history::Existing;
use super::manifest::{Manifest, expect_finished};
use super::progress::{Event, Reporter};
use super::recording::CopyPlan;
use super::{blocking, location, restore};

/// The maximum number of passes of a store move. Under a constant write load, every pass finds new transactions.
const MAX_MOVE_PASSES: usize = 4;

/// Where databases are copied from.
#[derive(Clone)]
pub enum Source {
    /// A running cluster.
    Cluster(Cluster),
    /// A store or another backup.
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

/// What earlier passes have found out, so that a database that has not changed costs no request.
#[derive(Default)]
pub(super) struct Seen {
    progress: HashMap<Incarnation, Progress>,
    /// The newest root of each database, if the source is a store.
    roots: HashMap<Incarnation, Point>,
}

/// The last successful copy of a database.
struct Progress {
    /// The last t that the destination has.
    copied_t: T,
    /// The t and the lineage with which the source listed the database.
    listed: (T, Vec<u8>),
}

/// How far a pass has copied each database, and the error of the first that it could not copy.
pub(super) struct PassResult {
    reached: Vec<(Incarnation, Progress)>,
    failure: Option<Error>,
}

impl Seen {
    /// Whether any transaction of a database has been copied.
    pub(super) fn has_copied(&self, incarnation: Incarnation) -> bool {
        self.progress.get(&incarnation).is_some_and(|progress| progress.copied_t > T(0))
    }

    /// Whether `database` has been copied in its current state. After a rollback, it can change without advancing.
    fn is_current(&self, database: &SourceDatabase) -> bool {
        self.progress.get(&database.incarnation).is_some_and(|Progress { copied_t, listed: (t, lineage) }| {
            *copied_t >= database.t && *t == database.t && *lineage == database.lineage
        })
    }
}

impl PassResult {
    /// Adds the progress to `seen`, and returns the error.
    pub(super) fn update(self, seen: &mut Seen) -> Result<(), Error> {
        seen.progress.extend(self.reached);
        self.failure.map_or(Ok(()), Err)
    }
}

impl Source {
    /// Adds a restore point of the database `name` to the backup in `to`, which is created if necessary.
    pub async fn back_up(&self, name: &str, to: &Location, reporter: &Reporter) -> Result<Copied, Error> {
        // This comes first, so that a mistyped name or a denied request leaves no empty backup behind.
        let database = self.find(name).await?;
        self.prepare_backup(to, CopyPlan::one(database.incarnation, database.t), reporter).await?;
        self.copy(database, to, Mode::Checkpoint, reporter).await
    }

    /// Like [`Source::back_up`] for every database. Calls `on_result` with the name and the result of each.
    pub async fn back_up_all<E: From<Error>>(
        &self,
        to: &Location,
        reporter: &Reporter,
        mut on_result: impl FnMut(&str, Result<Copied, Error>) -> Result<(), E>,
    ) -> Result<(), E> {
        let databases = match self {
            Source::Cluster(cluster) => {
                cluster.expect_access().await?;
                let databases = cluster.databases().await?;
                cluster.create_store(&databases, to).await?;
                databases
            }
            Source::Store(store) => {
                let store = store.clone();
                blocking(move || verified_databases(&store)).await?
            }
        };
        self.prepare_backup(to, CopyPlan::all(goals(&databases)), reporter).await?;
        let named =
            |database: &SourceDatabase, result: Result<Copied, Error>| on_result(&database.name, result);
        self.copy_each(databases, to, Mode::Checkpoint, reporter, named).await?;
        // A cluster creates its store with its first index, which this copy may have triggered.
        location::open(to)?.refuse_cluster()?;
        Ok(self.finish_copy(to).await?)
    }

    async fn prepare_backup(&self, to: &Location, plan: CopyPlan, reporter: &Reporter) -> Result<(), Error> {
        location::create_if_missing(to, reporter)?;
        self.record(to, plan).await?;
        match self {
            // A new root replaces whatever is broken.
            Source::Cluster(_) => Ok(()),
            Source::Store(_) => self.repair_ends(to, reporter).await,
        }
    }

    /// Copies every database to `to` once, and returns those that had new data.
    pub async fn copy_all(&self, to: &Location, reporter: &Reporter) -> Result<Vec<Copied>, Error> {
        self.expect_access().await?;
        let (mut seen, mut new) = (Seen::default(), Vec::new());
        let databases = self.changed_databases(&mut seen).await?;
        location::create_if_missing(to, reporter)?;
        self.record(to, CopyPlan::all(goals(&databases))).await?;
        self.repair_ends(to, reporter).await?;
        self.copy_changed(databases, to, Mode::Checkpoint, reporter, &mut new).await?.update(&mut seen)?;
        self.expect_complete().await.map_err(|error| match error.code() {
            Code::DataLoss => partial_copy(&error, to),
            _ => error,
        })?;
        self.finish_copy(to).await?;
        Ok(new)
    }

    /// Records the deletions and the access changes that were made during a copy of all databases. Fails if the source is
    /// itself an unfinished copy.
    async fn finish_copy(&self, to: &Location) -> Result<(), Error> {
        self.record(to, CopyPlan::all([])).await?;
        let Source::Store(store) = self.clone() else { return Ok(()) };
        blocking(move || expect_finished(&Manifest::read(&store)?.unfinished(&store)?)).await
    }

    /// Makes `to` a cluster's store and copies to it until nothing is new, calling `on_copied` for each database that
    /// had new data. The members copy later writes themselves when they switch to it.
    pub async fn prepare_move<E: From<Error>>(
        &self,
        to: &Location,
        reporter: &Reporter,
        mut on_copied: impl FnMut(&Copied) -> Result<(), E>,
    ) -> Result<(), E> {
        location::expect_outside_stores(to)?;
        let store = Store::open(&to.url())?;
        store.try_place()?;
        store.take_for_cluster()?;
        let mut seen = Seen::default();
        for _ in 0..MAX_MOVE_PASSES {
            let mut new = Vec::new();
            let databases = self.changed_databases(&mut seen).await?;
            self.copy_changed(databases, to, Mode::Checkpoint, reporter, &mut new)
                .await?
                .update(&mut seen)?;
            if new.is_empty() {
                break;
            }
            new.iter().try_for_each(&mut on_copied)?;
        }
        Ok(self.expect_complete().await?)
    }

    /// The databases that differ from what has been `seen`, or cannot be read.
    pub(super) async fn changed_databases(&self, seen: &mut Seen) -> Result<Vec<SourceDatabase>, Error> {
        let mut databases = self.databases(seen).await?;
        databases.retain(|it| it.failure().is_some() || !seen.is_current(it));
        Ok(databases)
    }

    /// Copies `databases`, and adds those that had new data to `new`.
    pub(super) async fn copy_changed(
        &self,
        databases: Vec<SourceDatabase>,
        to: &Location,
        mode: Mode,
        reporter: &Reporter,
        new: &mut Vec<Copied>,
    ) -> Result<PassResult, Error> {
        let (mut reached, mut failure) = (Vec::new(), None);
        let collect = |database: &SourceDatabase, result: Result<Copied, Error>| {
            let up_to = |copied_t| {
                (database.incarnation, Progress { copied_t, listed: (database.t, database.lineage.clone()) })
            };
            match result {
                Ok(copied) => {
                    reached.push(up_to(copied.t));
                    new.extend((copied.bytes > 0).then_some(copied));
                }
                Err(error) if is_empty_or_deleted(&error) => reached.push(up_to(T(0))),
                Err(error) => failure = failure.take().or(Some(error)),
            }
            Ok::<(), Error>(())
        };
        self.copy_each(databases, to, mode, reporter, collect).await?;
        // Only now does the listing have them.
        Ok(PassResult { reached, failure })
    }

    /// Fails unless this client may copy from the source.
    pub(super) async fn expect_access(&self) -> Result<(), Error> {
        match self {
            Source::Cluster(cluster) => cluster.expect_access().await,
            Source::Store(_) => Ok(()),
        }
    }

    /// The database `name` with everything that is committed. Fails if it cannot be copied.
    pub(super) async fn find(&self, name: &str) -> Result<SourceDatabase, Error> {
        self.expect_access().await?;
        match self {
            Source::Cluster(cluster) => cluster.checkpoint(name).await.map(SourceDatabase::from),
            Source::Store(store) => {
                let (store, name) = (store.clone(), name.to_owned());
                blocking(move || {
                    let found = restore::find(&store, &name)?;
                    let t = restore::verified_end(&store, &found)?;
                    Ok(stored(found.incarnation, found.name.clone(), Ok((found.last().copied(), t))))
                })
                .await
            }
        }
    }

    /// The last t that `database` has now, or `None` if it has been deleted.
    pub(super) async fn newest_t(&self, database: &SourceDatabase) -> Result<Option<T>, Error> {
        match self {
            Source::Cluster(cluster) => cluster.newest_t(database).await,
            Source::Store(store) => {
                let (store, incarnation) = (store.clone(), database.incarnation);
                blocking(move || store.newest_t(incarnation)).await
            }
        }
    }

    /// Fails if the source has lost its newest files. A continuous backup waits for them, but a one-time copy must not
    /// appear to be complete.
    async fn expect_complete(&self) -> Result<(), Error> {
        let Source::Store(store) = self else { return Ok(()) };
        let store = store.clone();
        blocking(move || {
            let checked = store.read_each(&store.databases()?, |store, database| {
                store.expect_newest(database.incarnation)?;
                store.verify_tail(database.incarnation).map(drop)
            })?;
            checked.into_iter().collect::<Result<(), Error>>()?;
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
        let mut databases = self.databases(&mut Seen::default()).await?;
        databases.retain(|database| broken.contains_key(&database.incarnation));
        for database in &databases {
            reporter
                .report(Event::Recopying { database: &database.name, cause: &broken[&database.incarnation] });
        }
        for error in self.recopy(store, backup, databases, reporter).await.unwrap_or_else(|error| vec![error])
        {
            reporter.report(Event::RecopyFailed(&error));
        }
        Ok(())
    }

    /// Copies the ends of `databases` to `store`, which is in `backup`. Returns the errors of those that stay broken.
    async fn recopy(
        &self,
        store: Store,
        backup: &Location,
        databases: Vec<SourceDatabase>,
        reporter: &Reporter,
    ) -> Result<Vec<Error>, Error> {
        let mode = match self {
            // A new root replaces the tail.
            Source::Cluster(_) => Mode::Checkpoint,
            Source::Store(_) => Mode::Continuous(Existing::Trust),
        };
        let mut results = Vec::new();
        let collect = |database: &SourceDatabase, result: Result<Copied, Error>| {
            results.push((database.incarnation, result.err()));
            Ok::<(), Error>(())
        };
        self.copy_each(databases, backup, mode, reporter, collect).await?;
        let Source::Store(other) = self.clone() else {
            return Ok(results.into_iter().filter_map(|(_, error)| error).collect());
        };
        blocking(move || {
            // The copy has fetched a newer root if there is one. Its error about the tail is already known.
            let broken =
                results.into_iter().filter(|(id, error)| error.is_some() || store.verify_tail(*id).is_err());
            Ok(broken.filter_map(|(id, _)| store.mend_tail(id, &other).err()).collect())
        })
        .await
    }

    /// Lists the databases by name.
    async fn databases(&self, seen: &mut Seen) -> Result<Vec<SourceDatabase>, Error> {
        match self {
            Source::Cluster(cluster) => cluster.databases().await,
            Source::Store(store) => {
                let (store, mut roots) = (store.clone(), std::mem::take(&mut seen.roots));
                let listed = blocking(move || Ok((stored_databases(&store, &mut roots)?, roots)));
                let (databases, roots) = listed.await?;
                seen.roots = roots;
                Ok(databases)
            }
        }
    }
}

/// The t that a copy of each database must reach. One that cannot be read has at least one transaction.
pub(super) fn goals(databases: &[SourceDatabase]) -> impl Iterator<Item = (Incarnation, T)> {
    databases.iter().map(|it| (it.incarnation, if it.failure().is_some() { it.t.max(T(1)) } else { it.t }))
}

/// The databases of `store` that have a restore point. Reads only the roots that are not in `roots`, and updates that.
fn stored_databases(
    store: &Store,
    roots: &mut HashMap<Incarnation, Point>,
) -> Result<Vec<SourceDatabase>, Error> {
    let snapshot = store.snapshot()?;
    let all = snapshot.databases()?;
    let known = std::mem::take(roots);
    let ends = store.overlap(&all, |Listed { incarnation, numbers, .. }| {
        let is_newest = |root: &Point| Some(&root.number) == numbers.last();
        let mut root = known.get(incarnation).copied().filter(is_newest);
        if root.is_none() {
            root = snapshot.newest_state(*incarnation)?.1.filter(is_newest);
        }
        if root.is_none() {
            // It has been lost or, since the snapshot, replaced.
            root = store.newest_state(*incarnation)?.1;
        }
        // Only a standalone store has roots without a transaction.
        let Some(root) = root.filter(|root| root.t > T(0)) else { return Ok((None, T(0))) };
        Ok((Some(root), snapshot.last_t(*incarnation, root.t)?))
    });
    let mut found = Vec::new();
    for (Listed { incarnation, name, .. }, end) in all.into_iter().zip(ends) {
        match &end {
            Ok((None, _)) => continue,
            Ok((Some(root), _)) => roots.extend([(incarnation, *root)]),
            Err(_) => {}
        }
        found.push(stored(incarnation, name.unwrap_or_else(|| incarnation.to_hex()), end));
    }
    found.sort_by(|x, y| x.name.cmp(&y.name));
    Ok(found)
}

impl SourceDatabase {
    /// Why the database cannot be read, in which case its t is unknown.
    fn failure(&self) -> Option<&Error> {
        match &self.index {
            Index::Missing(error) if !is_empty_or_deleted(error) => Some(error),
            _ => None,
        }
    }
}

/// All databases of `store`. One that is empty or has lost its newest files is [`Index::Missing`].
fn verified_databases(store: &Store) -> Result<Vec<SourceDatabase>, Error> {
    let (all, mut cut_short) = (store.list()?, store.cut_short()?);
    let ends = store.read_each(&all, restore::verified_end)?;
    let found = all.into_iter().zip(ends).map(|(database, end): (Kept, Result<T, Error>)| {
        let end =
            cut_short.remove(&database.incarnation).map_or(end, Err).map(|t| (database.last().copied(), t));
        stored(database.incarnation, database.name, end)
    });
    let mut found: Vec<SourceDatabase> = found.collect();
    // These have lost all their roots, so they are not listed.
    found.extend(cut_short.into_iter().map(|(id, error)| stored(id, id.to_hex(), Err(error))));
    Ok(found)
}

/// A database of a store, given its newest root and its last t.
fn stored(incarnation: Incarnation, name: String, end: Result<(Option<Point>, T), Error>) -> SourceDatabase {
    let (t, index) = match end {
        Ok((Some(newest), t)) if newest.t == t => (t, Index::Root(newest.root)),
        Ok((_, t)) => (t, Index::Unknown),
        Err(error) => (T(0), Index::Missing(error)),
    };
    SourceDatabase { name, incarnation, t, lineage: Vec::new(), index }
}

/// The error for a copy whose source has lost files.
fn partial_copy(cause: &Error, to: &Location) -> Error {
    let message = format!("{}; {to} now has everything that precedes the loss", cause.message());
    let error = Error::new(cause.code(), message);
    cause.hint_text().into_iter().fold(error, Error::hint)
}

/// The databases whose tail is incomplete or corrupt, each with the cause.
pub(super) fn broken_tails(store: &Store) -> Result<Vec<(Incarnation, Error)>, Error> {
    let mut all = store.databases_with_tail()?;
    all.sort_unstable();
    let ends = store.read_each(&all, |store, incarnation| store.verify_tail(*incarnation))?;
    Ok(all.into_iter().zip(ends).filter_map(|(incarnation, end)| Some((incarnation, end.err()?))).collect())
}
