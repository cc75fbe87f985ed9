//! The restore points of a database, and the checks that keep them on one transaction history.

use std::collections::HashMap;

use annals_client::{Code, Error};
use annals_db::layout::is_lost;
use annals_db::segment::{Base, Hash};
use annals_db::{Db, Incarnation, T};
use annals_store::{Kept, Point, Store};

/// Whether a copy relies on the segments that earlier copies wrote.
#[derive(Clone, Copy, PartialEq)]
pub enum Existing {
    /// Assume that they are still readable.
    Trust,
    /// Check each one, and copy it again if it has expired or been archived.
    Check,
}

/// A root that is to become a restore point.
#[derive(Clone)]
pub(super) struct NewRoot {
    pub incarnation: Incarnation,
    /// The name of its database.
    pub name: String,
    pub root: Hash,
    pub t: T,
}

/// Where a root belongs among the restore points of its database.
enum Place {
    /// It is the newest, under this number.
    Number(u64),
    /// It is older than the one at this t, and is not recorded.
    Before(T),
}

/// The t and commit time of each restore point of `database`, oldest first, followed by those of the end of its tail.
pub fn restore_points(store: &Store, database: &Kept) -> Result<Vec<(T, i64)>, Error> {
    let roots = database.roots.iter().filter(|point| point.t > T(0));
    let mut points: Vec<(T, i64)> = roots.map(|point| (point.t, point.instant)).collect();
    if let Some(newest) = database.last() {
        let last = store.last_in_tail(database.incarnation, newest.t, last_t(store, database)?)?;
        points.extend(last.map(|last| (last.t, last.instant)));
    }
    Ok(points)
}

/// The last t of `database`, including the tail after its newest root.
fn last_t(store: &Store, database: &Kept) -> Result<T, Error> {
    database.last().map_or(Ok(T(0)), |newest| store.last_t(database.incarnation, newest.t))
}

/// Like [`add_restore_points`] for one root, and writes the listing.
pub(super) fn add_restore_point(
    store: &Store,
    incarnation: Incarnation,
    name: &str,
    root: Hash,
    t: T,
    existing: Existing,
) -> Result<T, Error> {
    let new = NewRoot { incarnation, name: name.to_owned(), root, t };
    let reached = add_restore_points(store, &[&new], existing).remove(0)?;
    if reached == t {
        store.list_and_trim(&HashMap::from([(incarnation, t)]))?;
    }
    Ok(reached)
}

/// Copies the missing segments of each root and makes it a restore point, unless the backup has a later one. Returns for
/// each the t of the newest restore point, or `DIVERGED` if the backup has a different transaction history. Waits while
/// a prune is running. The caller writes the listing.
pub(super) fn add_restore_points(
    store: &Store,
    roots: &[&NewRoot],
    existing: Existing,
) -> Vec<Result<T, Error>> {
    let mut reached = store.overlap(roots, |new| {
        // The readers of a published copy could read the segments even without a restore point.
        store.refuse_published(Some(new.incarnation))?;
        Ok(store.newest_state(new.incarnation)?.1.map_or(new.t, |newest| newest.t.max(new.t)))
    });
    let is_newest = |at: &usize| reached[*at].as_ref().is_ok_and(|t| *t == roots[*at].t);
    let positions: Vec<usize> = (0..roots.len()).filter(is_newest).collect();
    let added = isolating_failures(&positions, &|some: &[usize]| {
        let some: Vec<&NewRoot> = some.iter().map(|at| roots[*at]).collect();
        let (hashes, mut recorded) = (Vec::from_iter(some.iter().map(|new| new.root)), Vec::new());
        let record = || record_roots(store, &some).map(|results| recorded = results);
        store.bring_all(&hashes, existing == Existing::Check, record)?;
        Ok(recorded)
    });
    for (at, result) in positions.into_iter().zip(added) {
        reached[at] = result;
    }
    reached
}

/// Calls `work`, which returns a result for each item, with all `items` at once. If one database makes the whole call
/// fail, it is repeated with each half, so that the others succeed.
pub(super) fn isolating_failures<I, R>(
    items: &[I],
    work: &impl Fn(&[I]) -> Result<Vec<Result<R, Error>>, Error>,
) -> Vec<Result<R, Error>> {
    if items.is_empty() {
        return Vec::new();
    }
    match work(items) {
        Ok(results) => results,
        Err(error) if items.len() > 1 && concerns_one_database(&error) => {
            items.chunks(items.len().div_ceil(2)).flat_map(|half| isolating_failures(half, work)).collect()
        }
        Err(error) => items.iter().map(|_| Err(error.clone())).collect(),
    }
}

/// Whether an error is caused by the data of a database, and not by the state of a server or a location.
pub(super) fn concerns_one_database(error: &Error) -> bool {
    is_lost(error)
        || matches!(error.code(), Code::Diverged | Code::FormatUnsupported)
        || (error.code() == Code::Storage && error.detail("database").is_some())
}

/// Records roots whose segments are stored, and returns for each the t of its database's newest restore point.
pub(super) fn record_roots(store: &Store, roots: &[&NewRoot]) -> Result<Vec<Result<T, Error>>, Error> {
    loop {
        let places = store.overlap(roots, |new| place(store, new));
        let numbered = roots.iter().zip(&places).filter_map(|(new, place)| match place {
            Ok(Place::Number(number)) => Some((new.incarnation, new.name.as_str(), *number, new.root)),
            _ => None,
        });
        match store.put_named_roots(&Vec::from_iter(numbered)) {
            // Another copy has taken a number, perhaps for a newer restore point.
            Err(error) if error.code() == Code::Diverged => continue,
            recorded => recorded?,
        }
        let reached = roots.iter().zip(places).map(|(new, place)| {
            place.map(|place| if let Place::Before(newest) = place { newest } else { new.t })
        });
        return Ok(reached.collect());
    }
}

fn place(store: &Store, new: &NewRoot) -> Result<Place, Error> {
    let (incarnation, root, t) = (new.incarnation, new.root, new.t);
    let (number, newest) = store.newest_state(incarnation)?;
    let Some(newest) = newest else { return Ok(Place::Number(number + 1)) };
    if newest.t > t {
        return Ok(Place::Before(newest.t));
    }
    if !continues(store, incarnation, root, &newest)? {
        return Err(diverged(&new.name, newest.t));
    }
    // It is the newest restore point already, but the file with the database's name may have expired.
    if (newest.root, newest.number) == (root, number) {
        return Ok(Place::Number(number));
    }
    // The root replaces the tail, which may be all that is left of another history.
    if let Some(last) = store.last_in_tail(incarnation, newest.t, t)?
        && !has_transaction(store.open_root(incarnation, root)?.0, last.t, last.instant)?
    {
        return Err(diverged(&new.name, last.t));
    }
    Ok(Place::Number(number + 1))
}

/// Whether the history of `root` equals or extends that of `earlier`.
fn continues(store: &Store, incarnation: Incarnation, root: Hash, earlier: &Point) -> Result<bool, Error> {
    if root == earlier.root {
        return Ok(true);
    }
    let (base, lineage) = store.open_root(incarnation, root)?;
    if base.t() == earlier.t {
        return Ok(lineage == store.open_root(incarnation, earlier.root)?.1);
    }
    has_transaction(base, earlier.t, earlier.instant)
}

/// Whether transaction `t` of `base` was committed at `instant`. A root stores only its own lineage, so earlier
/// transactions are compared by commit time.
fn has_transaction(base: Base, t: T, instant: i64) -> Result<bool, Error> {
    Ok(instant_of(&Db::open(base), t)? == Some(instant))
}

/// The commit time of transaction `t`, if `db` has it.
pub(super) fn instant_of(db: &Db, t: T) -> Result<Option<i64>, Error> {
    Ok(db.transaction(t)?.map(|row| row.instant))
}

/// The error for a backup with a transaction `t` that is not in the history of the database `name`.
pub(super) fn diverged(name: &str, t: T) -> Error {
    let message = format!("the backup of '{name}' has a different transaction history at t {}", t.0);
    Error::new(Code::Diverged, message).hint(
        "the database was rolled back: back it up to a new location, and keep this one for the lost transactions",
    )
}
