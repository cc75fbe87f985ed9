//! Rebuilds the indexes of a database from its log in a temporary store, and compares them with the old ones.
//!
//! Memory use is bounded by the constants here and by the transactions after the source's newest root, which every
//! reader holds. Only a standalone store is written to: a cluster accepts no root that does not advance its t.

use std::sync::Arc;

use annals_client::{Client, Code, Error};
use annals_db::build::contents::{Contents, Difference, Digest};
use annals_db::build::rebuild::Rebuild;
use annals_db::build::{build, open};
use annals_db::layout::{apply, is_lost};
use annals_db::segment::port::missing;
use annals_db::segment::{Build, Hash, Segment};
use annals_db::{Db, Incarnation, Index, Lineage, T};
use annals_store::standalone::{Config, IndexJob, Standalone, StoredIndex};
use annals_store::{Caches, Location, Position, RemoteSegments, Store};
use annals_wire::v1;
use aws_lc_rs::rand::{SystemRandom, generate};
use bytes::Bytes;
use tempfile::TempDir;

use super::history::{Existing, add_restore_point};
use super::progress::Reporter;
use super::recording::CopyPlan;
use super::source::Source;
use super::{INDEX_TIMEOUT, blocking, copy, location, restore};

/// The memory of the replayed transactions at which they are indexed.
const NOVELTY_BYTES: usize = 128 << 20;
/// The size of the cache of decoded segments.
const CACHE_BYTES: u64 = 64 << 20;

/// The rebuilt indexes of a database, which are deleted when this is dropped.
pub struct Reindexed {
    /// The last transaction that they cover.
    pub t: T,
    /// One comparison per index.
    pub indexes: Vec<Comparison>,
    /// The rebuilt database.
    pub db: Db,
    /// The first excision that may have removed retractions which the replay needs.
    lossy_excision: Option<T>,
    old: State,
    root: Hash,
    /// Has the rebuilt segments, and fetches those of the log from the source.
    scratch: Store,
    _directory: TempDir,
}

/// One index before and after the rebuild.
pub struct Comparison {
    /// The index.
    pub contents: Contents,
    /// Its old digest, or the loss that prevents reading it.
    pub old: Result<Digest, Error>,
    /// Its rebuilt digest.
    pub new: Digest,
    /// If the digests differ: the first datom that only the old index (first) or the rebuilt one (second) has.
    pub difference: Option<Difference>,
}

/// A database in its source: a root, and the encoded transactions after it.
struct State {
    name: String,
    incarnation: Incarnation,
    root: Hash,
    tail: Vec<Bytes>,
}

/// Rebuilds and compares the indexes of the database `name`: those of `stored`, or else the newest in `source`.
pub async fn run(
    source: &Source,
    name: &str,
    stored: Option<&StoredIndex>,
    reporter: &Reporter,
) -> Result<Reindexed, Error> {
    let (transfer, fetch) = (reporter.start_transfer(), source.segments()?);
    let count = transfer.counter();
    let fetch: Arc<RemoteSegments> = Arc::new(move |names| {
        fetch(names).inspect(|found| found.iter().for_each(|(_, stored)| count(stored.len() as u64)))
    });
    let old = match (source, stored) {
        (_, Some(&StoredIndex { incarnation, root, .. })) => {
            State { name: name.to_owned(), incarnation, root, tail: Vec::new() }
        }
        (Source::Cluster(cluster), None) => in_cluster(&cluster.client, name, &fetch).await?,
        (Source::Store(store), None) => {
            let (store, name) = (store.clone(), name.to_owned());
            blocking(move || in_store(&store, &name)).await?
        }
    };
    blocking(move || rebuild(old, fetch)).await
}

/// The newest index of the database `name`, if `location` is a standalone store. The log is indexed first if that is
/// possible, so that the comparison covers all of it.
pub async fn standalone_index(location: &Location, name: &str) -> Result<Option<StoredIndex>, Error> {
    let (url, name) = (location.url(), name.to_owned());
    blocking(move || {
        let caches = Caches { memory_bytes: CACHE_BYTES, ..Caches::default() };
        let Some(store) = Standalone::open(&url, &Config { caches, ..Config::default() })? else {
            return Ok(None);
        };
        match store.log(&name).and_then(|log| log.index_job().map(IndexJob::run).transpose()) {
            Err(error) if !is_lost(&error) => Err(error),
            _ => store.stored_index(&name),
        }
    })
    .await
}

impl Reindexed {
    /// The excision because of which the rebuilt indexes may be wrong, unless an old index of all datoms confirms them.
    pub fn unconfirmed_excision(&self) -> Option<T> {
        let confirms = |index: &Comparison| {
            matches!(index.contents, Contents::History(Index::Eavt | Index::Aevt))
                && index.old.as_ref().is_ok_and(|old| *old == index.new)
        };
        self.lossy_excision.filter(|_| !self.indexes.iter().any(confirms))
    }

    /// Replaces the old indexes in a standalone store. Returns false if another process has replaced them meanwhile.
    pub async fn install(&self, old: StoredIndex) -> Result<bool, Error> {
        let (new, scratch) = (self.root, self.scratch.clone());
        blocking(move || old.replace(new, &scratch)).await
    }

    /// Adds the rebuilt database to the backup in `to`, as its newest restore point.
    pub async fn back_up(&self, source: &Source, to: &Location, reporter: &Reporter) -> Result<(), Error> {
        location::create_if_missing(to, reporter)?;
        source.record(to, CopyPlan::one(self.old.incarnation, self.t)).await?;
        let transfer = reporter.start_transfer();
        let scratch = self.scratch.clone();
        let segments: Arc<RemoteSegments> = Arc::new(move |names| {
            let hashes = Vec::from_iter(names.iter().copied().map(Hash));
            Ok(names.iter().copied().zip(annals_store::stored_anywhere(&scratch, &hashes)?).collect())
        });
        let store = location::open_fetching(to, segments, transfer.counter())?;
        let (incarnation, name, root, t) = (self.old.incarnation, self.old.name.clone(), self.root, self.t);
        match blocking(move || add_restore_point(&store, incarnation, &name, root, t, Existing::Check))
            .await?
        {
            newest if newest > t => {
                let message = format!("{to} already has a later restore point, at t {}", newest.0);
                Err(Error::new(Code::InvalidArgument, message).hint("use a different location"))
            }
            _ => Ok(()),
        }
    }
}

fn in_store(store: &Store, name: &str) -> Result<State, Error> {
    let database = restore::find(store, name)?;
    let root = restore::newest_root(store, &database)?;
    let tail = store.tail(database.incarnation, position(&*location::store_segments(store), root)?)?;
    Ok(State { name: database.name, incarnation: database.incarnation, root, tail })
}

/// The newest root and the transactions after it. An index job, which fails if it needs a lost segment, is requested
/// only if those are not available.
async fn in_cluster(client: &Client, name: &str, fetch: &Arc<RemoteSegments>) -> Result<State, Error> {
    let databases = client.list_databases().await?;
    if let Some(info) = databases.iter().find(|info| info.name == name)
        && let Some(state) = published_state(client, info, fetch).await?
    {
        return Ok(state);
    }
    let info = client.checkpoint(name, INDEX_TIMEOUT).await?;
    let (incarnation, root) = (copy::incarnation(&info)?, copy::root(&info.root_hash)?);
    Ok(State { name: info.name, incarnation, root, tail: Vec::new() })
}

async fn published_state(
    client: &Client,
    info: &v1::DatabaseInfo,
    fetch: &Arc<RemoteSegments>,
) -> Result<Option<State>, Error> {
    let read_after = async |at: Position| {
        let (incarnation, lineage) = (info.incarnation.clone(), at.lineage.0.to_vec().into());
        client.read_tail(&v1::ReadTailRequest { incarnation, t: at.t.0, lineage }).await
    };
    let first = read_after(Position { t: T(0), lineage: Lineage::default() }).await?;
    let (Ok(root), fetch) = (copy::root(&first.root_hash), fetch.clone()) else { return Ok(None) };
    let (mut at, mut tail) = (blocking(move || position(&*fetch, root)).await?, Vec::new());
    loop {
        let response = read_after(at).await?;
        if response.needs_root {
            return Ok(None);
        }
        let is_last = response.bodies.is_empty() || at.t.0 > info.t;
        at = at.after(&response.bodies);
        tail.extend(response.bodies);
        if is_last {
            return Ok(Some(State {
                name: info.name.clone(),
                incarnation: copy::incarnation(info)?,
                root,
                tail,
            }));
        }
    }
}

/// The end of a root, which is read without its trees.
fn position(fetch: &RemoteSegments, root: Hash) -> Result<Position, Error> {
    let (_, stored) = fetch(&[root.0])?.pop().ok_or_else(|| unreadable_log(missing(&root)))?;
    match Segment::decode(&root, &stored)? {
        Segment::Root(_, root) => Ok(Position { t: root.t, lineage: Lineage(root.lineage) }),
        _ => Err(Error::new(Code::DataLoss, format!("segment {root} is not a root"))),
    }
}

fn rebuild(old: State, fetch: Arc<RemoteSegments>) -> Result<Reindexed, Error> {
    let directory = tempfile::tempdir().map_err(|error| {
        Error::new(Code::Storage, format!("cannot create a temporary directory: {error}"))
            .hint("set TMPDIR to a directory with room for the indexes")
    })?;
    // Scans must read the indexes themselves, not columns that were cached from another index.
    annals_db::limit_column_caches(0);
    let scratch =
        Store::own_with(directory.path(), fetch, &Caches { memory_bytes: CACHE_BYTES, ..Caches::default() })?;
    // The old indexes are read first, because the source may replace and collect them during a long rebuild.
    let before = open(old.root, scratch.port()).and_then(|db| apply(db, &old.tail));
    let digests = Contents::ALL.map(|contents| contents.digest(before.as_ref().map_err(Error::clone)?));
    if let Some(error) =
        digests.iter().filter_map(|digest| digest.as_ref().err()).find(|error| !is_lost(error))
    {
        return Err(error.clone());
    }
    let job = || Ok::<_, Error>(Build { incarnation: old.incarnation, raft_index: unused_build_number()? });
    let rebuilt = Rebuild { build: job()?, novelty_bytes: NOVELTY_BYTES }
        .run(old.root, &scratch.port(), &mut scratch.sink())
        .map_err(unreadable_log)?;
    let mut root = rebuilt.base.hash;
    if !old.tail.is_empty() {
        let end =
            Position { t: rebuilt.base.t(), lineage: Lineage(rebuilt.base.root.lineage) }.after(&old.tail);
        root = build(&apply(Db::open(rebuilt.base), &old.tail)?, job()?, end.lineage, &mut scratch.sink())?;
    }
    let db = open(root, scratch.port())?;
    let mut indexes = Vec::new();
    for (contents, old) in Contents::ALL.into_iter().zip(digests) {
        let new = contents.digest(&db)?;
        let difference = match (&before, &old) {
            (Ok(before), Ok(old)) if *old != new => contents.first_difference(before, &db)?,
            _ => None,
        };
        indexes.push(Comparison { contents, old, new, difference });
    }
    let lossy_excision = rebuilt.lossy_excision;
    Ok(Reindexed { t: db.basis(), indexes, lossy_excision, db, old, root, scratch, _directory: directory })
}

/// A rebuilt segment must not have the name of an earlier one, which may be corrupt or about to be collected.
fn unused_build_number() -> Result<u64, Error> {
    let random = generate(&SystemRandom::new())
        .map_err(|_| Error::new(Code::Internal, "no random numbers are available"));
    Ok(u64::from_le_bytes(random?.expose()) | 1 << 63)
}

fn unreadable_log(error: Error) -> Error {
    if !is_lost(&error) {
        return error;
    }
    Error::new(Code::DataLoss, format!("the log cannot be read: {}", error.message())).hint(
        "if the source has collected garbage meanwhile, run the command again; otherwise restore a backup, \
         because the log cannot be rebuilt",
    )
}
