//! Copies one database from a cluster or a store to another location.

use std::path::PathBuf;

use annals_client::{Client, Code, Error};
use annals_db::segment::Hash;
use annals_db::{Incarnation, T};
use annals_store::{End, Location, Point, Store};
use annals_wire::db::{incarnation_from_wire, incarnation_to_wire};
use annals_wire::v1;

use super::history::{Existing, add_restore_point, diverged};
use super::progress::{Event, Reporter, Transfer};
use super::{INDEX_TIMEOUT, blocking, location};

/// The maximum number of tail files after a root. A reader of the copy fetches all of them before its first result.
const MAX_TAIL_FILES: usize = 256;
/// How often a copy restarts because a newer index has replaced the one that it was copying.
const MAX_RESTARTS: u32 = 5;

/// A cluster to copy from.
pub struct Cluster {
    /// The profile that names its transactors, or `None` for the default profile.
    pub profile: Option<PathBuf>,
    /// A client for that profile.
    pub client: Client,
}

/// A database of the source, and its last transaction.
#[derive(Clone)]
pub(super) struct SourceDatabase {
    pub name: String,
    pub incarnation: Incarnation,
    pub t: T,
}

/// The result of copying one database.
pub struct Copied {
    /// The name of the database.
    pub name: String,
    /// The last transaction that the destination now has.
    pub t: T,
    /// The number of bytes that were copied.
    pub bytes: u64,
}

/// The effect of one response of the cluster on a continuous backup.
enum Step {
    Advanced,
    CaughtUp,
    NeedsCheckpoint,
}

impl Cluster {
    /// Fails if there is no such database. Called before a backup is created, so that a mistyped name leaves no empty
    /// backup behind.
    pub async fn expect_database(&self, database: &str) -> Result<(), Error> {
        if self.client.list_databases().await?.iter().all(|info| info.name != database) {
            self.checkpoint(database).await?;
        }
        Ok(())
    }

    /// Fails if `to` has no backup yet and `database` cannot be copied, so that a denied request leaves no empty backup
    /// behind.
    pub async fn expect_access(&self, database: &str, to: &Location) -> Result<(), Error> {
        if Store::open(&to.url())?.is_there()? {
            return Ok(());
        }
        match self.checkpoint(database).await {
            Err(error) if !is_empty_or_deleted(&error) => Err(error),
            _ => Ok(()),
        }
    }

    /// Adds a restore point of `database` to the existing backup in `to`.
    pub async fn back_up(&self, database: &str, to: &Location, reporter: &Reporter) -> Result<Copied, Error> {
        let copied = self.copy(database, to, reporter).await?;
        // A cluster creates its store with its first index, which this copy may have triggered.
        location::open(to)?.refuse_cluster()?;
        Ok(copied)
    }

    /// Copies everything that is committed in a database, and checks that the backup can restore it.
    pub(super) async fn copy(
        &self,
        database: &str,
        to: &Location,
        reporter: &Reporter,
    ) -> Result<Copied, Error> {
        let mut info = self.checkpoint(database).await?;
        let transfer = reporter.start_transfer();
        let store = self.open_destination(to, &transfer)?;
        let mut restarts = 0;
        let t = loop {
            let (incarnation, root) = (incarnation(&info)?, root(&info.root_hash)?);
            let (store, name, t, reporter) =
                (store.clone(), database.to_owned(), T(info.root_t), reporter.clone());
            let copy = move || copy_root(&store, incarnation, &name, (root, t), Existing::Check, &reporter);
            match blocking(copy).await {
                // A newer index replaced this one, whose segments were then collected. The two share most segments.
                Err(error) if error.code() == Code::SegmentUnavailable => {
                    let newer = self.checkpoint(database).await?;
                    restarts += 1;
                    // A segment that is missing from the current index is lost, and newer ones may need it too.
                    if newer.root_hash == info.root_hash || restarts > MAX_RESTARTS {
                        return Err(error);
                    }
                    info = newer;
                }
                // Another copy was faster, or the cluster was rolled back.
                Ok(reached) if reached > t => {
                    info = self.checkpoint(database).await?;
                    if T(info.root_t) < reached {
                        return Err(diverged(database, reached));
                    }
                }
                copied => break copied?,
            }
        };
        let (incarnation, root) = (incarnation(&info)?, root(&info.root_hash)?);
        let last = blocking(move || {
            // A restore rejects a database whose newest files are recorded as lost.
            store.supersede_lost_root(incarnation, &root)?;
            store.expect_complete(incarnation)?;
            store.last_t(incarnation, t)
        });
        // A continuous backup was faster, or the cluster was rolled back.
        let last = last.await?;
        if last > t && T(self.checkpoint(database).await?.root_t) < last {
            return Err(diverged(database, last));
        }
        Ok(Copied { name: database.to_owned(), t, bytes: transfer.finish() })
    }

    /// Brings a copy up to `goal` from the cluster's newest root and the transactions after it. Requests an index job
    /// only if those cannot continue the copy.
    pub(super) async fn follow(
        &self,
        goal: &SourceDatabase,
        to: &Location,
        mut existing: Existing,
        reporter: &Reporter,
    ) -> Result<Copied, Error> {
        let (transfer, incarnation) = (reporter.start_transfer(), goal.incarnation);
        let store = self.open_destination(to, &transfer)?;
        let reached = loop {
            let destination = store.clone();
            let end = match blocking(move || destination.end(incarnation)).await {
                Ok(Some(end)) => end,
                Err(error) if error.code() != Code::DataLoss => return Err(error),
                _ => break None,
            };
            let t = end.position.t;
            match self.follow_once(&store, goal, end, existing, &transfer, reporter).await {
                Ok(Step::Advanced) => existing = Existing::Trust,
                Ok(Step::CaughtUp) => break Some(t),
                Ok(Step::NeedsCheckpoint) => break None,
                Err(error) => match error.code() {
                    // The member runs an older version, or the root has been replaced.
                    Code::Unsupported | Code::RoleMissing | Code::SegmentUnavailable => break None,
                    _ => return Err(error),
                },
            }
        };
        let bytes = transfer.finish();
        let Some(t) = reached else {
            let copied = self.copy(&goal.name, to, reporter).await?;
            return Ok(Copied { bytes: copied.bytes + bytes, ..copied });
        };
        // The previous process may have been killed between writing a tail file and the listing.
        if bytes == 0 {
            blocking(move || store.put_listing()).await?;
        }
        Ok(Copied { name: goal.name.clone(), t, bytes })
    }

    async fn follow_once(
        &self,
        store: &Store,
        goal: &SourceDatabase,
        end: End,
        existing: Existing,
        transfer: &Transfer,
        reporter: &Reporter,
    ) -> Result<Step, Error> {
        let (store, incarnation, at) = (store.clone(), goal.incarnation, end.position);
        let request = v1::ReadTailRequest {
            incarnation: incarnation_to_wire(incarnation),
            t: at.t.0,
            lineage: at.lineage.0.to_vec().into(),
        };
        let response = self.client.read_tail(&request).await?;
        let is_at_end = !response.needs_root && (at.t >= goal.t || response.bodies.is_empty());
        let root = if existing == Existing::Check && T(response.root_t) <= end.root.t {
            (end.root.root, end.root.t)
        } else if existing == Existing::Trust && is_at_end {
            return Ok(Step::CaughtUp);
        } else if T(response.root_t) > end.root.t {
            (root(&response.root_hash)?, T(response.root_t))
        } else if response.needs_root || end.pieces >= MAX_TAIL_FILES {
            return Ok(Step::NeedsCheckpoint);
        } else {
            let count = transfer.counter();
            blocking(move || store.append(incarnation, at, &response.bodies).map(count)).await?;
            return Ok(Step::Advanced);
        };
        let (name, reporter) = (goal.name.clone(), reporter.clone());
        blocking(move || copy_root(&store, incarnation, &name, root, existing, &reporter)).await?;
        Ok(Step::Advanced)
    }

    async fn checkpoint(&self, database: &str) -> Result<v1::DatabaseInfo, Error> {
        self.client.checkpoint(database, INDEX_TIMEOUT).await
    }

    fn open_destination(&self, to: &Location, transfer: &Transfer) -> Result<Store, Error> {
        location::open_fetching(to, location::cluster_segments(self.profile.as_deref())?, transfer.counter())
    }
}

/// Copies the newest restore point and the tail of a database from another store.
pub(super) async fn from_store(
    from: &Store,
    database: &SourceDatabase,
    to: &Location,
    existing: Existing,
    reporter: &Reporter,
) -> Result<Copied, Error> {
    let transfer = reporter.start_transfer();
    let (from, to, reporter, count) = (from.clone(), to.clone(), reporter.clone(), transfer.counter());
    let SourceDatabase { name, incarnation, t: goal } = database.clone();
    let t = blocking(move || {
        let store = location::open_fetching(&to, location::store_segments(&from), count.clone())?;
        let mut root = from.newest_state(incarnation)?.1;
        while let Some(Point { number, root: hash, t, .. }) = root {
            let reached = copy_root(&store, incarnation, &name, (hash, t), existing, &reporter)?;
            if reached > t {
                reporter.report(Event::DestinationAhead { database: &name, t });
            }
            if reached == t {
                store.supersede_lost_root(incarnation, &hash)?;
            }
            let reached = copy_tail(&from, &store, incarnation, &name, &count);
            // A newer root in the source replaces its tail.
            root = from.newest_state(incarnation)?.1.filter(|newer| newer.number > number);
            if root.is_none() || reached.as_ref().is_ok_and(|reached| *reached >= goal) {
                let reached = reached?;
                return store.expect_complete(incarnation).map(|()| reached);
            }
        }
        Ok(T(0))
    });
    let t = t.await?;
    Ok(Copied { name: database.name.clone(), t, bytes: transfer.finish() })
}

/// Calls [`add_restore_point`], and reports first if that has to wait for a prune.
fn copy_root(
    store: &Store,
    incarnation: Incarnation,
    name: &str,
    (root, t): (Hash, T),
    existing: Existing,
    reporter: &Reporter,
) -> Result<T, Error> {
    if store.is_pruned()? {
        reporter.report(Event::WaitingForPrune);
    }
    add_restore_point(store, incarnation, name, root, t, existing)
}

/// Appends the transactions that `from` has after the end of `to`, and returns the new last t of `to`.
fn copy_tail(
    from: &Store,
    to: &Store,
    incarnation: Incarnation,
    name: &str,
    count: impl Fn(u64),
) -> Result<T, Error> {
    let (Some(theirs), Some(ours)) = (from.end(incarnation)?, to.end(incarnation)?) else { return Ok(T(0)) };
    let (theirs, ours) = (theirs.position, ours.position);
    if theirs.t == ours.t && theirs != ours {
        return Err(diverged(name, ours.t));
    }
    if theirs.t <= ours.t {
        // Fails unless the destination's history extends that of the source.
        to.tail(incarnation, theirs)?;
        return to.put_listing().map(|()| ours.t);
    }
    let bodies = from.tail(incarnation, ours)?;
    count(to.append(incarnation, ours, &bodies)?);
    Ok(ours.after(&bodies).t)
}

/// Whether a copy failed because its database has no transactions, or was deleted after it was listed.
pub fn is_empty_or_deleted(error: &Error) -> bool {
    let names_database = error.detail("database").is_some();
    error.code() == Code::DbNotFound || (error.code() == Code::InvalidArgument && names_database)
}

pub(super) fn incarnation(info: &v1::DatabaseInfo) -> Result<Incarnation, Error> {
    incarnation_from_wire(&info.incarnation).ok_or_else(malformed)
}

pub(super) fn root(hash: &[u8]) -> Result<Hash, Error> {
    <[u8; 32]>::try_from(hash).map(Hash).map_err(|_| malformed())
}

fn malformed() -> Error {
    Error::new(Code::Internal, "the response contains no valid root")
}
