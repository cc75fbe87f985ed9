//! The retention policy of a backup, and removal of the restore points that it does not keep.

use std::collections::HashSet;
use std::time::Duration;

use annals_client::{Code, Error};
use annals_db::segment::Hash;
use annals_store::{Collected, Kept, Listed, Location, Store};

use super::manifest::{DatabaseState, Manifest};
use super::{blocking, location};
use crate::clock::now_ms;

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
/// deleted databases of a name count as its oldest: otherwise they would stay forever, with any data excised since. A
/// database whose deletion is not recorded may be in use in another cluster, and keeps its own.
pub(super) fn retention(store: &Store, keep: usize, grace: Duration) -> Result<Retention, Error> {
    let (listed, manifest) = (store.databases()?, Manifest::read(store)?);
    let (all, mut retention) = (store.list()?, Retention::default());
    expect_readable(&all)?;
    expect_all_read(&listed, &all)?;
    let now = now_ms();
    for same_name in all.chunk_by(|x, y| x.name == y.name) {
        let (mut newer, mut replaced_at) = (0, i64::MAX);
        for (age, database) in same_name.iter().rev().enumerate() {
            let before = retention.roots.len();
            let created = database.incarnation.created().unwrap_or(i64::MIN);
            if manifest.state(database.incarnation) != DatabaseState::Deleted {
                (newer, replaced_at) = (0, i64::MAX);
            }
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

/// A restore point that was `listed`, but then reported as missing, would otherwise lose its segments.
fn expect_all_read(listed: &[Listed], all: &[Kept]) -> Result<(), Error> {
    let read = all.iter().flat_map(|it| it.roots.iter().map(|point| (it.incarnation, point.number)));
    let read: HashSet<_> = read.collect();
    let mut files = listed.iter().flat_map(|it| it.numbers.iter().map(|number| (it.incarnation, *number)));
    let Some((incarnation, number)) = files.find(|file| !read.contains(file)) else { return Ok(()) };
    let file = annals_db::layout::root(incarnation, number);
    Err(Error::new(Code::Storage, format!("cannot prune, because {file} is listed, but cannot be read"))
        .hint("try again"))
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
