//! Backups: directories and buckets in the layout of a store, so that anything that reads a store can read them.
//!
//! A backup is copied the way a member fills its own store: segments that it already has are not fetched again, and an
//! interrupted copy resumes. A restore uploads the segments that the cluster is missing, and then names a root.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use annals_client::{Client, Code, Error, Profile};
use annals_db::build::build;
use annals_db::segment::{Base, Build, Hash};
use annals_db::{Db, Incarnation, Lineage, T};
use annals_store::{Collected, Kept, Location, Others, Point, Store};
use annals_transport::{SegmentSource, TlsFiles, TlsIdentity};
use tokio::sync::watch;

use crate::output::note;

/// What one call gives to the group.
const GIFT_BYTES: usize = 8 << 20;
/// Transactions that are read at a time.
const BODIES: usize = 1_000;
/// Transactions that are held in memory before they are indexed, in bytes.
const NOVELTY_BYTES: usize = 64 << 20;

/// Whether a copy relies on the segments that earlier copies wrote.
#[derive(Clone, Copy, PartialEq)]
pub enum Existing {
    /// Assume that they are still readable.
    Trust,
    /// Check each one, and copy it again if it has expired or been archived.
    Check,
}

/// What a prune retains.
#[derive(Default)]
pub struct Retention {
    /// The roots of the restore points that are kept.
    pub roots: Vec<Hash>,
    /// The number of restore points that are removed.
    pub removed: usize,
    /// The databases whose name has since been reused, each with the number of its restore points that are kept.
    pub earlier: Vec<(Kept, usize)>,
}

/// Parses a location that a command writes to.
pub fn destination(argument: &str) -> Result<Location, Error> {
    let location = Location::from_argument(argument)?;
    location.expect_writable()?;
    Ok(location)
}

/// Opens an existing backup.
pub fn open(location: &Location) -> Result<Store, Error> {
    let store = Store::open(&location.url())?;
    if store.is_there()? {
        return Ok(store);
    }
    Err(Error::new(Code::FileNotFound, format!("there is no backup in {location}"))
        .hint("'annals backup DATABASE LOCATION' creates one"))
}

/// Prepares a location for copying, and creates a backup there if it has none.
pub fn begin(location: &Location) -> Result<(), Error> {
    let store = Store::open(&location.url())?;
    store.refuse_cluster()?;
    store.refuse_foreign_listing()?;
    if !store.is_there()? {
        // It may be a volume that should have been mounted.
        note(format_args!("there is no backup in {location} yet; creating one"));
        store.put_listing()?;
    }
    Ok(())
}

/// Opens an existing backup that fetches missing segments from `others`. `told` receives the size of each.
pub fn open_beside(
    location: &Location,
    others: Arc<Others>,
    told: impl Fn(u64) + Send + Sync + 'static,
) -> Result<Store, Error> {
    let url = location.url();
    if !Store::open(&url)?.is_there()? {
        let message = format!("the backup in {location} has disappeared");
        return Err(Error::new(Code::Storage, message).hint("check that it is mounted"));
    }
    let counted = move |names: &[_]| {
        let found = others(names)?;
        found.iter().for_each(|(_, stored)| told(stored.len() as u64));
        Ok(found)
    };
    Store::own_at(&url, Arc::new(counted))
}

/// The segments that the transactors of a profile have.
pub fn of_cluster(profile: Option<&Path>) -> Result<Arc<Others>, Error> {
    let Profile { ca, cert, key, transactors, .. } = Profile::find(profile)?;
    let identity = TlsIdentity::load(TlsFiles { ca, cert, key })?;
    let (_, nodes) = watch::channel(transactors);
    let source =
        SegmentSource::new(identity, nodes).map_err(|error| Error::new(Code::Internal, error.to_string()))?;
    Ok(Arc::new(move |names| source.fetch(names)))
}

/// The segments that a store has.
pub fn of_store(store: &Store) -> Arc<Others> {
    let store = store.clone();
    Arc::new(move |names| store.lend(names))
}

/// Copies the missing segments of `root` and makes it a restore point, unless the backup has a later one. Returns the t
/// of the newest restore point. Waits while a prune is running.
///
/// # Errors
/// `DIVERGED` if the backup has a different transaction history.
pub fn copy(
    store: &Store,
    incarnation: Incarnation,
    name: &str,
    root: Hash,
    t: T,
    existing: Existing,
) -> Result<T, Error> {
    if let (_, Some(newest)) = store.newest_state(incarnation)?
        && newest.t > t
    {
        return Ok(newest.t);
    }
    let mut reached = t;
    let named = || name_root(store, incarnation, name, root, t).map(|newest| reached = newest);
    match existing {
        Existing::Trust => store.bring(root, named)?,
        Existing::Check => store.bring_checked(root, named)?,
    }
    Ok(reached)
}

fn name_root(store: &Store, incarnation: Incarnation, name: &str, root: Hash, t: T) -> Result<T, Error> {
    loop {
        let (number, newest) = store.newest_state(incarnation)?;
        if let Some(newest) = newest {
            if newest.t > t {
                return Ok(newest.t);
            }
            if !goes_on(store, incarnation, root, &newest)? {
                return Err(diverged(name, newest.t));
            }
            // It is the newest restore point already, but the file with the database's name may have expired.
            if (newest.root, newest.number) == (root, number) {
                return store.name_copied_root(incarnation, name, number, &root, t).map(|()| t);
            }
            // The root takes the place of the tail, which may be all that is left of another history.
            if let Some(last) = store.last_in_tail(incarnation, newest.t, t)?
                && !has_gone_through(store.open_root(incarnation, root)?.0, last.t, last.instant)?
            {
                return Err(diverged(name, last.t));
            }
        }
        match store.name_copied_root(incarnation, name, number + 1, &root, t) {
            // Another copy has taken the number, perhaps with a newer state.
            Err(error) if error.code() == Code::Diverged => {}
            named => return named.map(|()| t),
        }
    }
}

/// Whether the history of `root` is that of `earlier`, or goes on from there.
fn goes_on(store: &Store, incarnation: Incarnation, root: Hash, earlier: &Point) -> Result<bool, Error> {
    if root == earlier.root {
        return Ok(true);
    }
    let (base, lineage) = store.open_root(incarnation, root)?;
    if base.t() == earlier.t {
        return Ok(lineage == store.open_root(incarnation, earlier.root)?.1);
    }
    has_gone_through(base, earlier.t, earlier.instant)
}

/// A root has no lineage but its own, and the log tells when each transaction was.
fn has_gone_through(base: Base, t: T, instant: i64) -> Result<bool, Error> {
    Ok(Db::open(base).transaction(t)?.is_some_and(|row| row.instant == instant))
}

/// The error for a backup with a transaction `t` that is not in the history of the database `name`.
pub fn diverged(name: &str, t: T) -> Error {
    let message = format!("the backup of '{name}' has a different transaction history at t {}", t.0);
    Error::new(Code::Diverged, message).hint(
        "the database was rolled back: back it up to a new location, and keep this one for the lost transactions",
    )
}

/// Removes the restore points that [`retention`] does not keep, and the segments that only they need.
pub fn prune(
    store: &Store,
    keep: usize,
    quiet: Duration,
    dry_run: bool,
) -> Result<(Collected, Retention), Error> {
    let mut retained = Retention::default();
    let choose = || {
        retained = retention(store, keep, quiet)?;
        Ok(retained.roots.clone())
    };
    Ok((store.prune(choose, quiet, dry_run)?, retained))
}

/// Keeps the newest `keep` restore points of each database name, and any that was the newest within `quiet`. Those of
/// earlier databases of a name count as its oldest: otherwise they would stay forever, with any data excised since.
/// Databases that were in use at the same time belong to different clusters, and each keeps its own.
pub fn retention(store: &Store, keep: usize, quiet: Duration) -> Result<Retention, Error> {
    let (all, mut retention) = (store.list()?, Retention::default());
    expect_readable(&all)?;
    let now = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |now| now.as_millis() as i64);
    for namesakes in all.chunk_by(|x, y| x.name == y.name) {
        let (mut newer, mut replaced_at, mut successor_created) = (0, i64::MAX, i64::MAX);
        for (age, kept) in namesakes.iter().rev().enumerate() {
            let before = retention.roots.len();
            let created = kept.incarnation.created().unwrap_or(i64::MIN);
            if kept.last().map_or(created, |last| last.instant.max(created)) > successor_created {
                (newer, replaced_at) = (0, i64::MAX);
            }
            successor_created = successor_created.min(created);
            for point in kept.roots.iter().rev() {
                match newer < keep || now.saturating_sub(replaced_at) < quiet.as_millis() as i64 {
                    true => retention.roots.push(point.root),
                    false => retention.removed += 1,
                }
                (newer, replaced_at) = (newer + 1, point.instant);
            }
            // A restored database replaced its predecessor when it was created, which is after its last transaction.
            replaced_at = replaced_at.max(created);
            if age > 0 {
                retention.earlier.push((kept.clone(), retention.roots.len() - before));
            }
        }
    }
    Ok(retention)
}

/// An unreadable restore point may need any segment, so nothing can be pruned.
fn expect_readable(all: &[Kept]) -> Result<(), Error> {
    let unreadable = all.iter().flat_map(|kept| kept.unreadable.iter().map(move |state| (&kept.name, state)));
    let unreadable: Vec<_> = unreadable.collect();
    if let Some((_, first)) = unreadable.first() {
        let told = unreadable
            .iter()
            .map(|(name, state)| format!("{} of '{name}' ({})", state.file, state.error.message()));
        let told = told.collect::<Vec<_>>().join(", ");
        let message = format!("cannot prune, because these restore points are unreadable: {told}");
        return Err(Error::new(first.error.code(), message).hint(
            "run 'annals verify --repair'; if no copy of a restore point is left, delete its file and 'listing'",
        ));
    }
    Ok(())
}

/// The newest database called `name`, or the one whose incarnation that is.
pub fn find(store: &Store, name: &str) -> Result<Kept, Error> {
    let all = store.list()?;
    let names: Vec<&str> = all.iter().map(|kept| kept.name.as_str()).collect();
    let message = format!("the backup has no database '{name}'");
    let none = || Error::new(Code::DbNotFound, message).hint(format!("it contains: {}", names.join(", ")));
    all.iter().rfind(|kept| kept.name == name || kept.incarnation.to_hex() == name).cloned().ok_or_else(none)
}

/// How far `kept` goes, with the tail behind its newest root.
pub fn last_t(store: &Store, kept: &Kept) -> Result<T, Error> {
    kept.last().map_or(Ok(T(0)), |newest| store.last_t(kept.incarnation, newest.t))
}

/// The newest root of `kept`.
pub fn newest(kept: &Kept) -> Result<Hash, Error> {
    let last = kept.last();
    let newer = kept.unreadable.iter().rfind(|state| last.is_none_or(|last| state.number > last.number));
    match (newer, last) {
        (None, Some(last)) => Ok(last.root),
        (None, None) => {
            Err(Error::new(Code::DataLoss, "the backup has no restore point of that database left"))
        }
        (Some(state), last) => {
            let (code, why) = (state.error.code(), state.error.message());
            let message = format!("the newest restore point of '{}' cannot be read: {why}", kept.name);
            let older =
                last.map_or_else(String::new, |last| format!("; '--t {}' restores an older one", last.t.0));
            Err(Error::new(code, message)
                .hint(format!("'annals verify --repair' fetches missing files{older}")))
        }
    }
}

/// The root of `kept` as it was behind transaction `t`. One that was not copied is made, in `scratch`, of an older one
/// and the log.
pub fn root_at(store: &Store, scratch: &Store, kept: &Kept, t: T) -> Result<Hash, Error> {
    let older = kept.roots.iter().rfind(|root| root.t <= t);
    if let Some(older) = older.filter(|older| older.t == t) {
        return Ok(older.root);
    }
    let whole = match kept.last().filter(|newest| (1..=newest.t.0).contains(&t.0)) {
        Some(newest) => Some(Db::open(store.open_root(kept.incarnation, newest.root)?.0)),
        None => store.open_newest(kept.incarnation)?.map(|(db, _)| db),
    };
    let last = whole.as_ref().map_or(0, |db| db.basis().0);
    let whole = whole.filter(|_| (1..=last).contains(&t.0)).ok_or_else(|| {
        Error::new(
            Code::InvalidArgument,
            format!("the backup of '{}' has t 1 to {last}, not {}", kept.name, t.0),
        )
    })?;

    // What was excised is in the log no more, which does not lead on from a state that has it.
    let excised = whole.last_excision()?;
    let older = older.filter(|older| older.t >= excised);
    let (mut db, mut lineage) = match older {
        Some(older) => {
            let (base, lineage) = store.open_root(kept.incarnation, older.root)?;
            (Db::open(base), lineage)
        }
        None => (Db::empty(kept.incarnation, whole.options()), Lineage::default()),
    };
    let index = |db: &Db, lineage| {
        let made = Build { incarnation: kept.incarnation, raft_index: db.basis().0 };
        build(db, made, lineage, &mut scratch.sink())
    };
    let mut novelty = 0;
    while db.basis() < t {
        let next = T(db.basis().0 + 1);
        for body in whole.log(next, T(t.0 + 1), BODIES)? {
            let encoded = body.encode();
            novelty += encoded.len();
            lineage = lineage.next(&encoded);
            db = db.apply(&body)?;
        }
        if novelty >= NOVELTY_BYTES {
            novelty = 0;
            db = Db::open(scratch.open_root(kept.incarnation, index(&db, lineage)?)?.0);
        }
    }
    index(&db, lineage)
}

/// Gives the group all below `root` that it lacks. `told` hears of each segment's size.
pub async fn give(client: &Client, store: &Store, root: Hash, told: impl Fn(u64)) -> Result<(), Error> {
    let all = reachable(store, root)?;
    let names: Vec<_> = all.iter().map(|hash| hash.0.to_vec().into()).collect();
    let (mut gift, mut bytes) = (Vec::new(), 0);
    for name in client.lacking_segments(&names).await? {
        let hash = <[u8; 32]>::try_from(&name[..]).map(Hash);
        let hash = hash.map_err(|_| Error::new(Code::Internal, "the response contains a malformed hash"))?;
        let stored = store.stored_anywhere(&hash)?;
        told(stored.len() as u64);
        bytes += stored.len();
        gift.push(stored);
        if bytes >= GIFT_BYTES {
            client.give_segments(std::mem::take(&mut gift)).await?;
            bytes = 0;
        }
    }
    if gift.is_empty() { Ok(()) } else { client.give_segments(gift).await }
}

fn reachable(store: &Store, root: Hash) -> Result<Vec<Hash>, Error> {
    Base::open(root, store.port())?.reachable()
}

#[cfg(test)]
mod tests;
