//! The restore points of a database, and the checks that keep them on one transaction history.

use annals_client::{Code, Error};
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
pub(super) fn last_t(store: &Store, database: &Kept) -> Result<T, Error> {
    database.last().map_or(Ok(T(0)), |newest| store.last_t(database.incarnation, newest.t))
}

/// Copies the missing segments of `root` and makes it a restore point, unless the backup has a later one. Returns the t
/// of the newest restore point. Waits while a prune is running.
///
/// # Errors
/// `DIVERGED` if the backup has a different transaction history.
pub(super) fn add_restore_point(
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
    let record = || record_root(store, incarnation, name, root, t).map(|newest| reached = newest);
    match existing {
        Existing::Trust => store.bring(root, record)?,
        Existing::Check => store.bring_checked(root, record)?,
    }
    Ok(reached)
}

pub(super) fn record_root(
    store: &Store,
    incarnation: Incarnation,
    name: &str,
    root: Hash,
    t: T,
) -> Result<T, Error> {
    loop {
        let (number, newest) = store.newest_state(incarnation)?;
        if let Some(newest) = newest {
            if newest.t > t {
                return Ok(newest.t);
            }
            if !continues(store, incarnation, root, &newest)? {
                return Err(diverged(name, newest.t));
            }
            // It is the newest restore point already, but the file with the database's name may have expired.
            if (newest.root, newest.number) == (root, number) {
                return store.name_copied_root(incarnation, name, number, &root, t).map(|()| t);
            }
            // The root replaces the tail, which may be all that is left of another history.
            if let Some(last) = store.last_in_tail(incarnation, newest.t, t)?
                && !has_transaction(store.open_root(incarnation, root)?.0, last.t, last.instant)?
            {
                return Err(diverged(name, last.t));
            }
        }
        match store.name_copied_root(incarnation, name, number + 1, &root, t) {
            // Another copy has taken the number, perhaps for a newer restore point.
            Err(error) if error.code() == Code::Diverged => {}
            recorded => return recorded.map(|()| t),
        }
    }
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
    Ok(Db::open(base).transaction(t)?.is_some_and(|row| row.instant == instant))
}

/// The error for a backup with a transaction `t` that is not in the history of the database `name`.
pub(super) fn diverged(name: &str, t: T) -> Error {
    let message = format!("the backup of '{name}' has a different transaction history at t {}", t.0);
    Error::new(Code::Diverged, message).hint(
        "the database was rolled back: back it up to a new location, and keep this one for the lost transactions",
    )
}
