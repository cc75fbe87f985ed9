//! Backups: folders and buckets in the layout of a store, so that whatever reads a store reads them.
//!
//! A backup is copied as a member fills its own store: what the folder has already is not fetched again, and a copy
//! that is cut off goes on where it was. A database is made of it again by giving the group what it lacks, and a root.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use annals_client::{Client, Code, Error, Profile};
use annals_db::build::build;
use annals_db::segment::{Base, Build, Hash};
use annals_db::{Db, Incarnation, Lineage, T};
use annals_store::{Collected, Kept, Others, Point, Store};
use annals_transport::{SegmentSource, TlsFiles, TlsIdentity};
use tokio::sync::watch;

use crate::output::note;

/// What one call gives to the group.
const GIFT_BYTES: usize = 8 << 20;
/// Transactions that are read at a time.
const BODIES: usize = 1_000;
/// Transactions that are held in memory before they are indexed, in bytes.
const NOVELTY_BYTES: usize = 64 << 20;

/// The URL of the place that a user names: a folder, or a URL already.
pub fn url(place: &str) -> Result<String, Error> {
    if place.contains("://") {
        return Ok(place.to_owned());
    }
    let folder = std::path::absolute(place);
    folder
        .map(|folder| annals_store::url_of(&folder))
        .map_err(|error| Error::new(Code::Config, format!("'{place}' is no folder: {error}")))
}

/// Opens a backup that is there.
pub fn open(place: &str) -> Result<Store, Error> {
    let store = Store::open(&url(place)?)?;
    if store.is_there()? {
        return Ok(store);
    }
    Err(Error::new(Code::FileNotFound, format!("there is no backup in {place}"))
        .hint("'annals backup DATABASE FOLDER' makes one"))
}

/// Makes a place ready to be copied to.
pub fn begin(place: &str) -> Result<(), Error> {
    let store = Store::open(&url(place)?)?;
    store.refuse_cluster()?;
    if !store.is_there()? {
        // It may be a folder that should have been mounted.
        note(format_args!("there is no backup in {place} yet; a new one begins"));
        store.put_listing()?;
    }
    Ok(())
}

/// Opens a place that is there, and takes what it lacks from `others`. `told` hears of each segment's size.
pub fn open_beside(
    place: &str,
    others: Arc<Others>,
    told: impl Fn(u64) + Send + Sync + 'static,
) -> Result<Store, Error> {
    let url = url(place)?;
    if !Store::open(&url)?.is_there()? {
        return Err(Error::new(Code::Storage, format!("the copy in {place} has gone")).hint("mount it again"));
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

/// Copies all below `root` that is not there yet, and names it if its `t` is beyond what is there. Answers how far that
/// goes then. Waits while older states are pruned.
///
/// # Errors
/// `DIVERGED` where what is there is of another history.
pub fn copy(store: &Store, incarnation: Incarnation, name: &str, root: Hash, t: T) -> Result<T, Error> {
    if let (_, Some(newest)) = store.newest_state(incarnation)?
        && newest.t > t
    {
        return Ok(newest.t);
    }
    let mut reached = t;
    store.bring(root, || {
        reached = name_root(store, incarnation, name, root, t)?;
        Ok(())
    })?;
    Ok(reached)
}

fn name_root(store: &Store, incarnation: Incarnation, name: &str, root: Hash, t: T) -> Result<T, Error> {
    loop {
        let (number, newest) = store.newest_state(incarnation)?;
        if let Some(newest) = newest {
            if newest.t <= t && !goes_on(store, incarnation, root, &newest)? {
                return Err(diverged(name, newest.t));
            }
            if newest.t >= t {
                return Ok(newest.t);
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

/// What to tell where a place has a state at `t` that the database `name` has not gone through.
pub fn diverged(name: &str, t: T) -> Error {
    let message = format!("the state of '{name}' at t {} that is there is not of the same history", t.0);
    Error::new(Code::Diverged, message).hint(
        "the database was put back to an older state: copy it to another place, and keep this one for what was lost",
    )
}

/// Lets all but the newest `keep` states of each database go, and what only they needed. One that was the newest within
/// `quiet` stays.
pub fn prune(store: &Store, keep: usize, quiet: Duration, dry_run: bool) -> Result<Collected, Error> {
    store.prune(|| Ok(staying(store, keep, quiet)?.0), quiet, dry_run)
}

/// The roots of the states that stay then, and how many others there are.
pub fn staying(store: &Store, keep: usize, quiet: Duration) -> Result<(Vec<Hash>, usize), Error> {
    let (mut roots, mut states, all) = (Vec::new(), 0, store.list()?);
    let unreadable = all.iter().flat_map(|kept| kept.unreadable.iter().map(move |state| (&kept.name, state)));
    let unreadable: Vec<_> = unreadable.collect();
    if let Some((_, first)) = unreadable.first() {
        let told = unreadable
            .iter()
            .map(|(name, state)| format!("{} of '{name}' ({})", state.file, state.error.message()));
        let told = told.collect::<Vec<_>>().join(", ");
        let message = format!("nobody can say what these states need: {told}");
        return Err(Error::new(first.error.code(), message).hint(
            "'annals verify --mend' fetches what is lost; of a state that nobody has any more delete the file, and 'listing'",
        ));
    }
    let now = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |now| now.as_millis() as i64);
    for kept in &all {
        let surplus = kept.roots.len().saturating_sub(keep);
        let was_newest = |at: usize| kept.roots[at + 1].instant > now - quiet.as_millis() as i64;
        let stays = (0..kept.roots.len()).filter(|&at| at >= surplus || was_newest(at));
        roots.extend(stays.map(|at| kept.roots[at].root));
        states += kept.roots.len();
    }
    let others = states - roots.len();
    Ok((roots, others))
}

/// The newest database called `name`, or the one whose incarnation that is.
pub fn find(store: &Store, name: &str) -> Result<Kept, Error> {
    let all = store.list()?;
    let names: Vec<&str> = all.iter().map(|kept| kept.name.as_str()).collect();
    let message = format!("the backup has no database '{name}'");
    let none = || Error::new(Code::DbNotFound, message).hint(format!("it has: {}", names.join(", ")));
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
        (None, None) => Err(Error::new(Code::DataLoss, "the backup has lost the roots of that database")),
        (Some(state), last) => {
            let (code, why) = (state.error.code(), state.error.message());
            let message = format!("the newest state of '{}' in the backup cannot be read: {why}", kept.name);
            let older =
                last.map_or_else(String::new, |last| format!("; '--t {}' restores an older one", last.t.0));
            Err(Error::new(code, message).hint(format!("'annals verify --mend' fetches what is lost{older}")))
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
        let hash = hash.map_err(|_| Error::new(Code::Internal, "a malformed hash was answered"))?;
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
