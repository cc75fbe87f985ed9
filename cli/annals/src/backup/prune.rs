//! The retention policy of a backup, and removal of the restore points that it does not keep.

use std::time::Duration;

use annals_client::Error;
use annals_db::segment::Hash;
use annals_store::{Collected, Kept, Location, Store};

use super::{blocking, location};
use crate::point::now_ms;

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

/// Keeps the newest `keep` restore points of each database name, and removes the rest.
pub async fn run(backup: &Location, keep: usize, dry_run: bool) -> Result<(Collected, Retention), Error> {
    let store = location::open(backup)?;
    blocking(move || prune(&store, keep, Duration::ZERO, dry_run)).await
}

/// Removes the restore points that [`retention`] does not keep, and the segments that only they need.
pub(super) fn prune(
    store: &Store,
    keep: usize,
    grace: Duration,
    dry_run: bool,
) -> Result<(Collected, Retention), Error> {
    let mut retained = Retention::default();
    let choose = || {
        retained = retention(store, keep, grace)?;
        Ok(retained.roots.clone())
    };
    Ok((store.prune(choose, grace, dry_run)?, retained))
}

/// Keeps the newest `keep` restore points of each database name, and any that was the newest within `grace`. Those of
/// earlier databases of a name count as its oldest: otherwise they would stay forever, with any data excised since.
/// Databases that were in use at the same time belong to different clusters, and each keeps its own.
pub(super) fn retention(store: &Store, keep: usize, grace: Duration) -> Result<Retention, Error> {
    let (all, mut retention) = (store.list()?, Retention::default());
    expect_readable(&all)?;
    let now = now_ms();
    for same_name in all.chunk_by(|x, y| x.name == y.name) {
        let (mut newer, mut replaced_at, mut successor_created) = (0, i64::MAX, i64::MAX);
        for (age, database) in same_name.iter().rev().enumerate() {
            let before = retention.roots.len();
            let created = database.incarnation.created().unwrap_or(i64::MIN);
            if database.last().map_or(created, |last| last.instant.max(created)) > successor_created {
                (newer, replaced_at) = (0, i64::MAX);
            }
            successor_created = successor_created.min(created);
            for point in database.roots.iter().rev() {
                match newer < keep || now.saturating_sub(replaced_at) < grace.as_millis() as i64 {
                    true => retention.roots.push(point.root),
                    false => retention.removed += 1,
                }
                (newer, replaced_at) = (newer + 1, point.instant);
            }
            // A restored database replaced its predecessor when it was created, which is after its last transaction.
            replaced_at = replaced_at.max(created);
            if age > 0 {
                retention.earlier.push((database.clone(), retention.roots.len() - before));
            }
        }
    }
    Ok(retention)
}

/// An unreadable restore point may need any segment, so nothing can be pruned.
fn expect_readable(all: &[Kept]) -> Result<(), Error> {
    let unreadable =
        all.iter().flat_map(|database| database.unreadable.iter().map(move |point| (&database.name, point)));
    let unreadable: Vec<_> = unreadable.collect();
    if let Some((_, first)) = unreadable.first() {
        let list = unreadable
            .iter()
            .map(|(name, point)| format!("{} of '{name}' ({})", point.file, point.error.message()));
        let list = list.collect::<Vec<_>>().join(", ");
        let message = format!("cannot prune, because these restore points are unreadable: {list}");
        return Err(Error::new(first.error.code(), message).hint(
            "run 'annals verify --repair'; if no copy of a restore point is left, delete its file and 'listing'",
        ));
    }
    Ok(())
}
