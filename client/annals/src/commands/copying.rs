//! Copies one database from a cluster or a store to another location, for `backup`, `clone` and `follow`.

use std::path::Path;

use annals_client::{Client, Code, Error};
use annals_db::segment::Hash;
use annals_db::{Incarnation, T};
use annals_store::{End, Location, Point, Store};
use annals_wire::db::{incarnation_from_wire, incarnation_to_wire};
use annals_wire::v1;
use indicatif::ProgressBar;

use super::backup::{PATIENCE, blocking, malformed, progress};
use crate::backup::{self, Existing};
use crate::output::note;

/// Files behind a root, each of which a reader of the copy fetches before its first answer.
const MOST_PIECES: usize = 256;
/// Indexes that have replaced the one that is copied, before a copy gives up.
const NEWER_ONES: u32 = 5;

/// A database of the source, and how far it goes.
#[derive(Clone)]
pub struct Found {
    pub name: String,
    pub incarnation: Incarnation,
    pub t: T,
}

/// What a copy has now, and how much of it is new.
pub struct Copied {
    pub t: T,
    pub bytes: u64,
}

/// Copies everything that is committed in a database, and checks that the backup can restore it.
pub async fn copy_from_cluster(
    profile: Option<&Path>,
    client: &Client,
    database: &str,
    folder: &Location,
) -> Result<Copied, Error> {
    let mut info = client.checkpoint(database, PATIENCE).await?;
    let bar = progress();
    let told = bar.clone();
    let store = backup::open_beside(folder, backup::of_cluster(profile)?, move |bytes| told.inc(bytes))?;
    let mut newer_ones = 0;
    let t = loop {
        let (incarnation, root) = (incarnation(&info)?, root(&info.root_hash)?);
        let (store, name, t) = (store.clone(), database.to_owned(), T(info.root_t));
        match blocking(move || copy_beside(&store, incarnation, &name, root, t, Existing::Check)).await {
            // A newer index has replaced this one for so long that its segments went. Most are of the newer one, too.
            Err(error) if error.code() == Code::SegmentUnavailable => {
                let newer = client.checkpoint(database, PATIENCE).await?;
                newer_ones += 1;
                // What is missing in the same index is lost, and a newer one may lack it, too.
                if newer.root_hash == info.root_hash || newer_ones > NEWER_ONES {
                    return Err(error);
                }
                info = newer;
            }
            // Another copy was faster, or the cluster was put back to an older state.
            Ok(reached) if reached > t => {
                info = client.checkpoint(database, PATIENCE).await?;
                if T(info.root_t) < reached {
                    return Err(backup::diverged(database, reached));
                }
            }
            copied => break copied?,
        }
    };
    let (incarnation, root) = (incarnation(&info)?, root(&info.root_hash)?);
    let followed = blocking(move || {
        // A restore rejects a database whose newest files are recorded as lost.
        store.supersede_lost_root(incarnation, &root)?;
        store.cut_short()?.remove(&incarnation).map_or_else(|| store.last_t(incarnation, t), Err)
    });
    // A follower was faster, or the cluster was rolled back.
    let followed = followed.await?;
    if followed > t && T(client.checkpoint(database, PATIENCE).await?.root_t) < followed {
        return Err(backup::diverged(database, followed));
    }
    bar.finish_and_clear();
    Ok(Copied { t, bytes: bar.position() })
}

/// Brings a copy up to `goal` with what the cluster has anyway: its newest root, and the transactions behind that. Has
/// it index only where those do not lead on.
pub async fn follow_cluster(
    profile: Option<&Path>,
    client: &Client,
    goal: &Found,
    folder: &Location,
    mut existing: Existing,
) -> Result<Copied, Error> {
    let bar = progress();
    let (told, incarnation) = (bar.clone(), goal.incarnation);
    let store = backup::open_beside(folder, backup::of_cluster(profile)?, move |bytes| told.inc(bytes))?;
    let mut reached = T(0);
    let followed = loop {
        let here = store.clone();
        let end = match blocking(move || here.end(incarnation)).await {
            Ok(Some(end)) => end,
            Err(error) if error.code() != Code::DataLoss => return Err(error),
            _ => break false,
        };
        reached = end.position.t;
        match follow_once(client, &store, goal, end, existing, &bar).await {
            Ok(Followed::Further) => existing = Existing::Trust,
            Ok(Followed::ToTheEnd) => break true,
            Ok(Followed::Nowhere) => break false,
            // A member of an older version, or a root that has been replaced.
            Err(error)
                if matches!(
                    error.code(),
                    Code::Unsupported | Code::RoleMissing | Code::SegmentUnavailable
                ) =>
            {
                break false;
            }
            Err(error) => return Err(error),
        }
    };
    bar.finish_and_clear();
    if followed {
        // The follower before may have died between a piece and the listing.
        if bar.position() == 0 {
            blocking(move || store.put_listing()).await?;
        }
        return Ok(Copied { t: reached, bytes: bar.position() });
    }
    let Copied { t, bytes } = copy_from_cluster(profile, client, &goal.name, folder).await?;

    Ok(Copied { t, bytes: bytes + bar.position() })
}

/// Where one answer of the cluster has led a copy.
enum Followed {
    Further,
    ToTheEnd,
    Nowhere,
}

async fn follow_once(
    client: &Client,
    store: &Store,
    goal: &Found,
    end: End,
    existing: Existing,
    bar: &ProgressBar,
) -> Result<Followed, Error> {
    let (store, bar, incarnation, at) = (store.clone(), bar.clone(), goal.incarnation, end.position);
    let request = v1::ReadTailRequest {
        incarnation: incarnation_to_wire(incarnation),
        t: at.t.0,
        lineage: at.lineage.0.to_vec().into(),
    };
    let answer = client.read_tail(&request).await?;
    let is_at_end = !answer.needs_root && (at.t >= goal.t || answer.bodies.is_empty());
    if existing == Existing::Check && T(answer.root_t) <= end.root.t {
        let (name, Point { root, t, .. }) = (goal.name.clone(), end.root);
        blocking(move || copy_beside(&store, incarnation, &name, root, t, existing)).await?;
    } else if existing == Existing::Trust && is_at_end {
        return Ok(Followed::ToTheEnd);
    } else if T(answer.root_t) > end.root.t {
        let (name, root, t) = (goal.name.clone(), root(&answer.root_hash)?, T(answer.root_t));
        blocking(move || copy_beside(&store, incarnation, &name, root, t, existing)).await?;
    } else if answer.needs_root || end.pieces >= MOST_PIECES {
        return Ok(Followed::Nowhere);
    } else {
        bar.inc(blocking(move || store.append(incarnation, at, &answer.bodies)).await?);
    }
    Ok(Followed::Further)
}

/// Copies, and tells if that has to wait. Answers how far the place goes then.
fn copy_beside(
    store: &Store,
    incarnation: Incarnation,
    name: &str,
    root: Hash,
    t: T,
    existing: Existing,
) -> Result<T, Error> {
    if store.is_pruned()? {
        note("waiting for a prune of the destination to finish");
    }
    backup::copy(store, incarnation, name, root, t, existing)
}

/// Copies the newest state of a database that another store has.
pub async fn copy_from_store(
    from: &Store,
    found: &Found,
    to: &Location,
    existing: Existing,
) -> Result<Copied, Error> {
    let (bar, from, to) = (progress(), from.clone(), to.clone());
    let (told, beside) = (bar.clone(), bar.clone());
    let Found { name, incarnation, t: goal } = found.clone();
    let t = blocking(move || {
        let store = backup::open_beside(&to, backup::of_store(&from), move |bytes| told.inc(bytes))?;
        let mut root = from.newest_state(incarnation)?.1;
        while let Some(Point { number, root: hash, t, .. }) = root {
            let reached = copy_beside(&store, incarnation, &name, hash, t, existing)?;
            if reached > t {
                note(format_args!("the destination already has {name} beyond t {}", t.0));
            }
            if reached == t {
                store.supersede_lost_root(incarnation, &hash)?;
            }
            let reached = copy_tail(&beside, &from, &store, incarnation, &name);
            // A newer root there takes the tail away.
            root = from.newest_state(incarnation)?.1.filter(|newer| newer.number > number);
            if root.is_none() || reached.as_ref().is_ok_and(|reached| *reached >= goal) {
                let reached = reached?;
                return store.cut_short()?.remove(&incarnation).map_or(Ok(reached), Err);
            }
        }
        Ok(T(0))
    });
    let t = t.await?;
    bar.finish_and_clear();
    Ok(Copied { t, bytes: bar.position() })
}

/// Adds the transactions that `from` has beyond the end of `to`, and answers how far that goes then.
fn copy_tail(
    bar: &ProgressBar,
    from: &Store,
    to: &Store,
    incarnation: Incarnation,
    name: &str,
) -> Result<T, Error> {
    let (Some(theirs), Some(ours)) = (from.end(incarnation)?, to.end(incarnation)?) else { return Ok(T(0)) };
    let (theirs, ours) = (theirs.position, ours.position);
    if theirs.t == ours.t && theirs != ours {
        return Err(backup::diverged(name, ours.t));
    }
    if theirs.t <= ours.t {
        // Refuses what does not go on from there.
        to.tail(incarnation, theirs)?;
        return to.put_listing().map(|()| ours.t);
    }
    let bodies = from.tail(incarnation, ours)?;
    bar.inc(to.append(incarnation, ours, &bodies)?);
    Ok(ours.after(&bodies).t)
}

/// Whether a copy has failed because nothing was ever written to its database, or that was deleted since it was listed.
pub fn has_nothing(error: &Error) -> bool {
    let is_of_database = error.details().iter().any(|(name, _)| name == "database");
    error.code() == Code::DbNotFound || (error.code() == Code::InvalidArgument && is_of_database)
}

pub fn incarnation(info: &v1::DatabaseInfo) -> Result<Incarnation, Error> {
    incarnation_from_wire(&info.incarnation).ok_or_else(malformed)
}

fn root(hash: &[u8]) -> Result<Hash, Error> {
    <[u8; 32]>::try_from(hash).map(Hash).map_err(|_| malformed())
}
