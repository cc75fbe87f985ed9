//! The cluster or standalone store that a load starts from, and publishes to.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use annals_client::internal::load;
use annals_client::{Client, DEFAULT_TIMEOUT};
use annals_db::segment::{Base, Hash};
use annals_db::{Actor, Limits};
use annals_edn::{Error, Kind, read_one};
use annals_store::standalone::Standalone;
use annals_store::{CachedPort, Caches, Location, RemoteSegments};
use annals_wire::db::limits_from_wire;
use aws_lc_rs::rand::{SystemRandom, generate};
use bytes::Bytes;
use tokio::task::block_in_place;

use super::scratch::TemporaryFile;
use super::{Evaluation, declined};
use crate::backup::upload::{Segments, upload_and_publish};
use crate::backup::{INDEX_TIMEOUT, location, standalone};
use crate::policy::has_policy;
use crate::report::Progress;

/// The time for a transactor to respond. Many clients can reach only the peer servers.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// The size of the cache of decoded segments.
const CACHE_BYTES: u64 = 64 << 20;

/// A database that the caller may load.
pub struct Target<'a> {
    client: &'a Client,
    pub(super) database: &'a str,
    place: Place,
    actor: Arc<Actor>,
}

enum Place {
    /// The cluster of this profile, or of the default one.
    Cluster(Option<PathBuf>),
    Store(Location),
}

impl<'a> Target<'a> {
    /// `options` are those that select the cluster or the store. The error says why a load is not possible.
    pub async fn find(
        client: &'a Client,
        options: &[(&str, String)],
        database: &'a str,
    ) -> Result<Target<'a>, String> {
        let reason = |error: Error| error.message().to_owned();
        let place = match options {
            [] => Place::Cluster(None),
            [("--profile", path)] => Place::Cluster(Some(path.into())),
            [(_, store)] => Place::Store(Location::from_argument(store).map_err(reason)?),
            _ => return Err("there are several stores".to_owned()),
        };
        if has_policy(client, database).await {
            return Err("a policy applies to you".to_owned());
        }
        if let Place::Cluster(_) = place {
            load(client, database, Bytes::new(), PROBE_TIMEOUT).await.map_err(|error| {
                match error.kind() {
                    Kind::Forbidden => "a bulk load needs the admin role for the cluster".to_owned(),
                    _ => format!("the transactors accept no bulk load: {}", error.message()),
                }
            })?;
        }
        let caller = client.who_am_i().await.map_err(reason)?;
        let claims = caller.claims.into_iter().filter_map(|it| Some((it.name, read_one(&it.edn).ok()?)));
        let actor = Arc::new(Actor::new(caller.principal.into(), claims.collect()));
        Ok(Target { client, database, place, actor })
    }

    /// Indexes the database, and opens that root with a port that also reads the temporary file.
    pub(super) async fn begin(&self) -> Result<(Base, Arc<TemporaryFile>, Evaluation), Error> {
        let mut evaluation =
            Evaluation { build: 0, now_ms: 0, limits: Limits::default(), actor: self.actor.clone() };
        let (root, stored, is_remote) = match &self.place {
            Place::Cluster(profile) => {
                let info = self.client.checkpoint(self.database, INDEX_TIMEOUT).await?;
                let root = info.root_hash[..].try_into().ok().filter(|_| info.root_t == info.t).map(Hash);
                // Another attempt writes the same indexes, so it uploads only the segments that are missing.
                evaluation.build = annals_store::LOAD_BUILDS + info.t;
                let leader = load(self.client, self.database, Bytes::new(), DEFAULT_TIMEOUT).await?;
                evaluation.limits = leader.limits.as_ref().map_or(evaluation.limits, limits_from_wire);
                evaluation.now_ms = leader.now_ms;
                (root.ok_or_else(changed)?, location::cluster_segments(profile.as_deref())?, leader.in_bucket)
            }
            Place::Store(location) => block_in_place(|| {
                let store = open(location)?;
                // An attempt that fails removes its segments, so it must share none with another.
                let random =
                    generate(&SystemRandom::new()).map_err(|_| declined("there are no random numbers"))?;
                evaluation.build = u64::from_le_bytes(random.expose());
                evaluation.now_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64;
                let (root, stored) = annals_store::base_of_load(&mut store.log(self.database)?)?;
                Ok::<_, Error>((root, stored, store.is_remote()))
            })?,
        };
        let scratch = Arc::new(TemporaryFile::new(!is_remote)?);
        let caches = Caches { memory_bytes: CACHE_BYTES, ..Caches::default() };
        let port = Arc::new(CachedPort::fetched(after(scratch.clone(), stored), &caches)?);
        Ok((block_in_place(|| Base::open(root, port))?, scratch, evaluation))
    }

    /// Fails if a write has followed `base`. An upload would then only leave garbage.
    pub(super) async fn check_unchanged(&self, base: &Base) -> Result<(), Error> {
        let t = self.client.sync(self.database, None, INDEX_TIMEOUT).await?;
        if t == base.t().0 { Ok(()) } else { Err(changed()) }
    }

    /// Stores the segments of `loaded` that are in `scratch`, and makes it the state of the database.
    pub(super) async fn publish(&self, loaded: &Base, scratch: &Arc<TemporaryFile>) -> Result<(), Error> {
        let mut new = block_in_place(|| annals_store::reachable(&**loaded.port(), loaded.hash))?;
        new.retain(|hash| scratch.size(hash).is_some());
        let bytes = new.iter().filter_map(|hash| scratch.size(hash)).sum();
        let bar = Progress::start(
            Some(bytes),
            "{msg} {wide_bar} {bytes}/{total_bytes}, {eta} left",
            "uploading".to_owned(),
        );
        match &self.place {
            Place::Cluster(_) => {
                let publish =
                    || load(self.client, self.database, loaded.hash.0.to_vec().into(), INDEX_TIMEOUT);
                let scratch = scratch.clone();
                let read = Arc::new(move |hashes: &[Hash]| {
                    hashes.iter().map(|hash| scratch.segment(hash).map(Bytes::from)).collect()
                });
                let segments = Segments { all: &new, read, on_sent: &|bytes| bar.inc(bytes) };
                upload_and_publish(self.client, &segments, publish).await?;
            }
            Place::Store(location) => {
                let stored = |hash: &Hash| scratch.segment(hash).inspect(|it| bar.inc(it.len() as u64));
                block_in_place(|| {
                    annals_store::load(&mut open(location)?.log(self.database)?, loaded, &new, &stored)
                })?;
            }
        }
        self.client.sync(self.database, Some(loaded.t().0), INDEX_TIMEOUT).await.map(drop)
    }
}

fn open(location: &Location) -> Result<Standalone, Error> {
    standalone::open(location)?.ok_or_else(|| declined(format!("{location} is not a standalone store")))
}

fn changed() -> Error {
    declined("the database is being written to")
}

/// The segments in `scratch`, and otherwise those of `stored`.
fn after(scratch: Arc<TemporaryFile>, stored: Arc<RemoteSegments>) -> Arc<RemoteSegments> {
    Arc::new(move |names| {
        let (new, old): (Vec<_>, Vec<_>) =
            names.iter().copied().partition(|it| scratch.size(&Hash(*it)).is_some());
        let mut found = if old.is_empty() { Vec::new() } else { stored(&old)? };
        for name in new {
            found.push((name, scratch.segment(&Hash(name))?.into()));
        }
        Ok(found)
    })
}
