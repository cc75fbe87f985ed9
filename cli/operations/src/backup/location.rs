//! Opens and creates backups, and connects them to a source of missing segments.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use annals_client::{Code, Error, Profile};
use annals_db::layout::StoreReader;
use annals_store::{Location, RemoteSegments, Store};
use annals_transactor::is_data_directory;
use annals_transport::SegmentSource;
use tokio::sync::watch;

use super::progress::{Event, Reporter};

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
    let hint = match data_directory(location) {
        Some(_) => {
            "it is a data directory; 'annals clone DATA_DIR LOCATION' makes a backup of a stopped member"
        }
        None => "'annals backup DATABASE LOCATION' creates one",
    };
    Err(Error::new(Code::FileNotFound, format!("there is no backup in {location}")).hint(hint))
}

/// The path of `location`, if it is the data directory of a member and not a store.
pub fn data_directory(location: &Location) -> Option<PathBuf> {
    annals_store::directory(&location.url())
        .filter(|dir| is_data_directory(dir) && !dir.join("format").exists())
}

/// Whether `store`, which is in `location`, is that of a cluster. A member marks its own only with its first index.
pub fn is_of_cluster(store: &Store, location: &Location) -> bool {
    let is_own = |dir: PathBuf| dir.ends_with("store") && dir.parent().is_some_and(is_data_directory);
    annals_store::directory(&location.url()).is_some_and(is_own)
        || matches!(store.file("cluster"), Ok(Some(_)))
}

/// Opens the existing store of `--store`.
pub fn open_store(argument: &str) -> Result<Store, Error> {
    let location = Location::from_argument(argument)?;
    open(&location).map_err(|error| match error.code() {
        Code::FileNotFound => Error::new(Code::FileNotFound, format!("no store found in {location}")).hint(
            "specify a standalone store, a backup, or the directory 'store' in a member's data directory",
        ),
        _ => error,
    })
}

/// Prepares a location for copying, and creates a backup there if it has none.
pub fn create_if_missing(location: &Location, reporter: &Reporter) -> Result<(), Error> {
    expect_outside_stores(location)?;
    let store = Store::open(&location.url())?;
    store.refuse_cluster()?;
    store.refuse_published(None)?;
    store.refuse_foreign_listing()?;
    if !store.is_there()? {
        reporter.report(Event::CreatingBackup(location));
        store.put_listing()?;
    }
    Ok(())
}

/// Rejects a member's data directory and its parts, and a directory below a published copy, whose readers would get it.
pub(super) fn expect_outside_stores(location: &Location) -> Result<(), Error> {
    let Some(dir) = annals_store::directory(&location.url()) else { return Ok(()) };
    let dir = dir.canonicalize().unwrap_or(dir);
    let is_part = dir.ends_with("store") || dir.ends_with("raft");
    if is_data_directory(&dir) || (is_part && dir.parent().is_some_and(is_data_directory)) {
        let message =
            format!("{location} belongs to the data directory of a member, so it cannot hold a copy");
        return Err(Error::new(Code::Config, message).hint(
            "the source comes first and the destination second, as in 'annals clone DATA_DIR LOCATION'",
        ));
    }
    let is_published = |dir: &&Path| ["format", "published"].iter().all(|file| dir.join(file).is_file());
    let Some(published) = dir.ancestors().skip(1).find(is_published) else { return Ok(()) };
    let message =
        format!("{location} is in the published copy {}, whose readers would get it", published.display());
    Err(Error::new(Code::Config, message).hint("use a location outside of it"))
}

/// Opens a backup that this process has created or found earlier.
pub(super) fn open_created(location: &Location) -> Result<Store, Error> {
    let store = Store::open(&location.url())?;
    if store.is_there()? {
        return Ok(store);
    }
    let message = format!("the backup in {location} has disappeared");
    Err(Error::new(Code::Storage, message).hint("check that it is mounted"))
}

/// Opens an existing backup that fetches missing segments from `source`. `count` receives the size of each.
pub(super) fn open_fetching(
    location: &Location,
    source: Arc<RemoteSegments>,
    count: impl Fn(u64) + Send + Sync + 'static,
) -> Result<Store, Error> {
    open_created(location)?;
    let counted = move |names: &[_]| {
        let found = source(names)?;
        found.iter().for_each(|(_, stored)| count(stored.len() as u64));
        Ok(found)
    };
    Store::own_at(&location.url(), Arc::new(counted))
}

/// Fetches segments from the transactors of a profile.
pub fn cluster_segments(profile: Option<&Path>) -> Result<Arc<RemoteSegments>, Error> {
    let profile = Profile::find(profile)?;
    let (_, nodes) = watch::channel(profile.transactors.clone());
    let source = SegmentSource::with_bearer(profile.tls()?, profile.bearer()?, nodes)
        .map_err(|error| Error::new(Code::Internal, error.to_string()))?;
    Ok(Arc::new(move |names| source.fetch(names)))
}

/// Fetches segments from a store.
pub(super) fn store_segments(store: &Store) -> Arc<RemoteSegments> {
    let store = store.clone();
    Arc::new(move |names| store.lend(names))
}
