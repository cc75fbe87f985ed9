//! Creates a database from a backup, at any t that the backup covers, or as a fork of another database.

use std::sync::Arc;

use annals_client::internal::restore_from_backup;
use annals_client::{Client, Code, Error};
use annals_db::build::replay::Replay;
use annals_db::build_replayed;
use annals_db::segment::{Build, Hash};
use annals_db::{Db, Lineage, T};
use annals_store::{Kept, Store};
use annals_store::{reachable, restored_incarnation, stored_anywhere};
use annals_wire::db::incarnation_to_wire;
use tempfile::TempDir;

use super::copy::no_transactions;
use super::progress::Reporter;
use super::upload::{Segments, upload_and_publish};
use super::{INDEX_TIMEOUT, blocking, location};

/// The number of transactions that are read from the log at a time.
const LOG_BATCH: usize = 1_000;
/// The size at which replayed transactions are indexed, which bounds memory use.
pub(super) const NOVELTY_BYTES: usize = 64 << 20;
/// The maximum number of databases that a hint lists.
const HINTED_NAMES: usize = 32;

/// The result of a restore.
pub struct Restored {
    /// The last transaction of the new database.
    pub t: u64,
    /// The size of the segments that were uploaded.
    pub bytes: u64,
}

/// The index that a restore starts from.
pub(super) struct Staged {
    /// Has the segments that were rebuilt, and fetches the others from the backup.
    pub scratch: Store,
    pub root: Hash,
    pub t: T,
    /// Holds `scratch`.
    pub directory: TempDir,
}

/// Restores `database` from `store` under `name`, up to transaction `t` or else to its end.
pub async fn run(
    client: &Client,
    store: Store,
    database: Kept,
    name: &str,
    t: Option<T>,
    reporter: &Reporter,
) -> Result<Restored, Error> {
    let (source, ancestor) = (database.name.clone(), database.incarnation);
    let Staged { scratch, root, directory: _directory, t } = stage(store, database, t).await?;
    let transfer = reporter.start_transfer();
    let (port, count) = (scratch.port(), transfer.counter());
    let all = blocking(move || reachable(&*port, root)).await?;
    let read = Arc::new(move |hashes: &[Hash]| stored_anywhere(&scratch, hashes));
    let incarnation = incarnation_to_wire(restored_incarnation(ancestor, t));
    let restore = || {
        restore_from_backup(client, name, &source, root.0.to_vec().into(), incarnation.clone(), INDEX_TIMEOUT)
    };
    let info = upload_and_publish(client, &Segments { all: &all, read, on_sent: &count }, restore).await?;
    let bytes = transfer.finish();
    Ok(Restored { t: info.t, bytes })
}

/// Finds or builds the index of `database` up to transaction `t`, or else to its end.
pub(super) async fn stage(store: Store, database: Kept, t: Option<T>) -> Result<Staged, Error> {
    blocking(move || {
        let directory = temporary_directory()?;
        let scratch = Store::own(directory.path(), location::store_segments(&store))?;
        let t = t.map_or_else(|| verified_end(&store, &database), Ok)?;
        Ok(Staged { root: root_at(&store, &scratch, &database, t)?, scratch, t, directory })
    })
    .await
}

/// A directory for segments that are built on the way to their destination.
pub(super) fn temporary_directory() -> Result<TempDir, Error> {
    tempfile::tempdir().map_err(|error| {
        Error::new(Code::Storage, format!("cannot create a temporary directory: {error}"))
            .hint("set TMPDIR to a writable directory")
    })
}

/// Creates the database `name` from the current state of `database`, sharing its segments. Returns the t of the fork.
pub async fn fork(client: &Client, database: &str, name: &str) -> Result<u64, Error> {
    let info = client.checkpoint(database, INDEX_TIMEOUT).await?;
    Ok(client.restore_database(name, info.root_hash, INDEX_TIMEOUT).await?.t)
}

/// The newest database called `name`, or the one whose incarnation is `name` in hexadecimal.
pub fn find(store: &Store, name: &str) -> Result<Kept, Error> {
    if let Some(database) = store.find(name)? {
        return Ok(database);
    }
    let all = store.databases()?.into_iter();
    let mut names: Vec<String> = all.map(|it| it.name.unwrap_or_else(|| it.incarnation.to_hex())).collect();
    names.sort_unstable();
    if names.len() > HINTED_NAMES {
        let more = names.split_off(HINTED_NAMES).len();
        names.push(format!("and {more} more, which 'annals backup list' shows"));
    }
    let message = format!("the backup has no database '{name}'");
    Err(Error::new(Code::DbNotFound, message).hint(format!("it contains: {}", names.join(", "))))
}

/// The last t of `database`. Fails if its newest files are lost, so that an older state is never restored silently.
pub(super) fn verified_end(store: &Store, database: &Kept) -> Result<T, Error> {
    let end = newest_root(store, database).and_then(|_| store.verify_tail(database.incarnation))?;
    if end == T(0) { Err(no_transactions(&database.name)) } else { Ok(end) }
}

/// The newest root of `database`. Fails if newer files are lost.
pub(super) fn newest_root(store: &Store, database: &Kept) -> Result<Hash, Error> {
    store.expect_complete(database.incarnation)?;
    let last = database.last();
    let newer = database.unreadable.iter().rfind(|point| last.is_none_or(|last| point.number > last.number));
    match (newer, last) {
        (None, Some(last)) => Ok(last.root),
        (None, None) => {
            Err(Error::new(Code::DataLoss, "the backup has no remaining restore point for that database"))
        }
        (Some(point), last) => {
            let (code, why) = (point.error.code(), point.error.message());
            let message = format!("the newest restore point of '{}' cannot be read: {why}", database.name);
            let older =
                last.map_or_else(String::new, |last| format!("; '--t {}' restores an older one", last.t.0));
            Err(Error::new(code, message)
                .hint(format!("'annals verify --repair' fetches missing files{older}")))
        }
    }
}

/// The root of `database` after transaction `t`. If that is not a restore point, the root is built in `scratch` from an
/// older restore point and the log.
fn root_at(store: &Store, scratch: &Store, database: &Kept, t: T) -> Result<Hash, Error> {
    let older = database.roots.iter().rfind(|root| (T(1)..=t).contains(&root.t));
    if let Some(older) = older.filter(|older| older.t == t) {
        return Ok(older.root);
    }
    let latest = match database.last().filter(|newest| (1..=newest.t.0).contains(&t.0)) {
        Some(newest) => Some(Db::open(store.open_root(database.incarnation, newest.root)?.0)),
        None => store.open_remaining(database.incarnation)?.map(|(db, _)| db),
    };
    let last = latest.as_ref().map_or(0, |db| db.basis().0);
    let latest = latest.filter(|_| (1..=last).contains(&t.0)).ok_or_else(|| {
        Error::new(
            Code::InvalidArgument,
            format!(
                "the backup of '{}' covers t 1 to {last}, which does not include t {}",
                database.name, t.0
            ),
        )
    })?;

    // Excised datoms are removed from the log, so it cannot be replayed onto a restore point that still has them.
    let excised = latest.last_excision()?;
    let older = older.filter(|older| older.t >= excised);
    let (mut db, mut lineage) = match older {
        Some(older) => {
            let (base, lineage) = store.open_root(database.incarnation, older.root)?;
            (Db::open(base), lineage)
        }
        None => (Db::empty(database.incarnation, latest.options()), Lineage::default()),
    };
    let index = |db: &Db, lineage| {
        let options = Build { incarnation: database.incarnation, raft_index: db.basis().0 };
        build_replayed(db, &latest, options, lineage, &mut scratch.sink())
    };
    let (replay, mut novelty) = (Replay::of(&latest)?, 0);
    while db.basis() < t {
        let next = T(db.basis().0 + 1);
        for body in replay.log(next, T(t.0 + 1), LOG_BATCH)? {
            let encoded = body.encode();
            novelty += encoded.len();
            lineage = lineage.next(&encoded);
            db = db.apply(&body)?;
        }
        if novelty >= NOVELTY_BYTES {
            novelty = 0;
            db = Db::open(scratch.open_root(database.incarnation, index(&db, lineage)?)?.0);
        }
    }
    index(&db, lineage)
}
