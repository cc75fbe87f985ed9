//! Copies one database from a cluster or a store to another location.

use std::sync::Arc;

use annals_client::{Code, Error};
use annals_db::layout::is_lost;
use annals_db::segment::Hash;
use annals_db::{Incarnation, T};
use annals_store::damage_error;
use annals_store::{End, Point, Store};
use annals_wire::db::{incarnation_from_wire, incarnation_to_wire};
use annals_wire::v1;

use super::blocking;
use super::cluster::Cluster;
use super::destination::{Added, Destination};
use super::history::{Existing, NewRoot, diverged};
use super::progress::{Event, Reporter};

/// The maximum number of tail files after a root. A reader of the copy fetches all of them before its first result.
const MAX_TAIL_FILES: usize = 256;
/// How often a copy restarts because a newer index has replaced the one that it was copying.
const MAX_RESTARTS: u32 = 5;

/// A database of the source, and its last transaction.
#[derive(Clone)]
pub(super) struct SourceDatabase {
    pub name: String,
    pub incarnation: Incarnation,
    pub t: T,
    /// The lineage at `t`, or empty if it is unknown.
    pub lineage: Vec<u8>,
    pub index: Index,
}

/// What is known about the root that covers all transactions of a [`SourceDatabase`].
#[derive(Clone)]
pub(super) enum Index {
    Root(Hash),
    /// It did not exist when the database was listed, with every transaction that was acknowledged by then.
    Pending,
    /// It may not exist yet, and the database may have later transactions.
    Unknown,
    /// There is nothing to copy, for this reason.
    Missing(Error),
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
    /// This many bytes were copied.
    Advanced(u64),
    CaughtUp,
    NeedsCheckpoint,
}

impl From<NewRoot> for SourceDatabase {
    fn from(NewRoot { incarnation, name, root, t }: NewRoot) -> SourceDatabase {
        SourceDatabase { name, incarnation, t, lineage: Vec::new(), index: Index::Root(root) }
    }
}

impl SourceDatabase {
    fn at(&self, root: Hash, t: T) -> NewRoot {
        NewRoot { incarnation: self.incarnation, name: self.name.clone(), root, t }
    }
}

impl Cluster {
    /// Copies everything that is committed in a database, and checks that the backup can restore it.
    pub(super) async fn copy(
        &self,
        database: &SourceDatabase,
        to: &Arc<Destination>,
    ) -> Result<Copied, Error> {
        let name = &database.name;
        let mut new = match database.index {
            Index::Root(root) => database.at(root, database.t),
            Index::Pending => self.covering_root(database).await?,
            _ => self.checkpoint(name).await?,
        };
        let mut restarts = 0;
        let Added { t, bytes } = loop {
            let (destination, root) = (to.clone(), new.clone());
            match blocking(move || destination.add_root(root, Existing::Check)).await {
                // A newer index replaced this one, whose segments were then collected. The two share most segments.
                Err(error) if error.code() == Code::SegmentUnavailable => {
                    let newer = self.checkpoint(name).await?;
                    restarts += 1;
                    // A segment that is missing from the current index is lost, and newer ones may need it too. Any
                    // other error may be that of another root in the batch.
                    if newer.root == new.root && is_lost(&error) {
                        return Err(damage_error(name, &error));
                    } else if restarts > MAX_RESTARTS {
                        return Err(error);
                    }
                    new = newer;
                }
                // Another copy was faster, or the cluster was rolled back.
                Ok(reached) if reached.t > new.t => {
                    new = self.checkpoint(name).await?;
                    if new.t < reached.t {
                        return Err(diverged(name, reached.t));
                    }
                }
                added => break added?,
            }
        };
        let (to, incarnation, root) = (to.clone(), new.incarnation, new.root);
        let last = blocking(move || {
            // A restore rejects a database whose newest files are recorded as lost.
            to.losses.supersede_root(&to.store, incarnation, &root)?;
            to.losses.expect_complete(&to.store, incarnation)?;
            to.store.last_t(incarnation, t)
        });
        // A continuous backup was faster, or the cluster was rolled back.
        let last = last.await?;
        if last > t && self.checkpoint(name).await?.t < last {
            return Err(diverged(name, last));
        }
        Ok(Copied { name: name.clone(), t, bytes })
    }

    /// Brings a copy up to `goal` from the cluster's newest root and the transactions after it. Requests an index job
    /// only if those cannot continue the copy.
    pub(super) async fn follow(
        &self,
        goal: &SourceDatabase,
        to: &Arc<Destination>,
        mut existing: Existing,
    ) -> Result<Copied, Error> {
        let (incarnation, mut bytes) = (goal.incarnation, 0);
        loop {
            let store = to.store.clone();
            let end = match blocking(move || store.end(incarnation)).await {
                Ok(Some(end)) => end,
                Err(error) if error.code() != Code::DataLoss => return Err(error),
                _ => break,
            };
            match self.follow_once(to, goal, end, existing).await {
                Ok(Step::Advanced(more)) => (existing, bytes) = (Existing::Trust, bytes + more),
                Ok(Step::CaughtUp) => {
                    return Ok(Copied { name: goal.name.clone(), t: end.position.t, bytes });
                }
                Ok(Step::NeedsCheckpoint) => break,
                Err(error) => match error.code() {
                    // The member runs an older version, or the root has been replaced.
                    Code::Unsupported | Code::RoleMissing | Code::SegmentUnavailable => break,
                    _ => return Err(error),
                },
            }
        }
        // The listed root may have data that has been excised since.
        let latest = SourceDatabase { index: Index::Unknown, ..goal.clone() };
        let copied = self.copy(&latest, to).await?;
        Ok(Copied { bytes: copied.bytes + bytes, ..copied })
    }

    async fn follow_once(
        &self,
        to: &Arc<Destination>,
        goal: &SourceDatabase,
        end: End,
        existing: Existing,
    ) -> Result<Step, Error> {
        let (to, incarnation, at) = (to.clone(), goal.incarnation, end.position);
        let request = v1::ReadTailRequest {
            incarnation: incarnation_to_wire(incarnation),
            t: at.t.0,
            lineage: at.lineage.0.to_vec().into(),
        };
        let response = self.client.read_tail(&request).await?;
        let is_at_end = !response.needs_root && (at.t >= goal.t || response.bodies.is_empty());
        let new = if existing == Existing::Check && T(response.root_t) <= end.root.t {
            goal.at(end.root.root, end.root.t)
        } else if existing == Existing::Trust && is_at_end {
            return Ok(Step::CaughtUp);
        } else if T(response.root_t) > end.root.t {
            goal.at(root(&response.root_hash)?, T(response.root_t))
        } else if response.needs_root || end.pieces >= MAX_TAIL_FILES {
            return Ok(Step::NeedsCheckpoint);
        } else {
            return blocking(move || to.append(incarnation, at, &response.bodies)).await.map(Step::Advanced);
        };
        Ok(Step::Advanced(blocking(move || to.add_root(new, existing)).await?.bytes))
    }
}

/// Copies the newest restore point and the tail of a database from another store, and adds their size to `bytes`.
/// Returns the last t of the destination. Blocks.
pub(super) fn from_store(
    from: &Store,
    database: &SourceDatabase,
    to: &Destination,
    existing: Existing,
    reporter: &Reporter,
    bytes: &mut u64,
) -> Result<T, Error> {
    let incarnation = database.incarnation;
    let mut root = from.newest_state(incarnation)?.1;
    while let Some(Point { number, root: hash, t, .. }) = root {
        let added = to.add_root(database.at(hash, t), existing)?;
        *bytes += added.bytes;
        if added.t > t {
            reporter.report(Event::DestinationAhead { database: &database.name, t });
        } else {
            to.losses.supersede_root(&to.store, incarnation, &hash)?;
        }
        let reached = copy_tail(from, to, database, bytes);
        // A newer root in the source replaces its tail.
        root = from.newest_state(incarnation)?.1.filter(|newer| newer.number > number);
        if root.is_none() || reached.as_ref().is_ok_and(|reached| *reached >= database.t) {
            let reached = reached?;
            return to.losses.expect_complete(&to.store, incarnation).map(|()| reached);
        }
    }
    Ok(T(0))
}

/// Appends the transactions that `from` has after the end of `to`, and returns the new last t of `to`.
fn copy_tail(from: &Store, to: &Destination, database: &SourceDatabase, bytes: &mut u64) -> Result<T, Error> {
    let incarnation = database.incarnation;
    let (Some(theirs), Some(ours)) = (from.end(incarnation)?, to.store.end(incarnation)?) else {
        return Ok(T(0));
    };
    let (theirs, ours) = (theirs.position, ours.position);
    if theirs.t == ours.t && theirs != ours {
        return Err(diverged(&database.name, ours.t));
    }
    if theirs.t <= ours.t {
        // Fails unless the destination's history extends that of the source.
        return to.store.tail(incarnation, theirs).map(|_| ours.t);
    }
    let bodies = from.tail(incarnation, ours)?;
    *bytes += to.append(incarnation, ours, &bodies)?;
    Ok(ours.after(&bodies).t)
}

/// The error for copying an empty database.
pub(super) fn no_transactions(name: &str) -> Error {
    let error = Error::new(Code::InvalidArgument, format!("database '{name}' has no transactions"));
    error.with("database", name).hint("there is nothing to copy yet")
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
