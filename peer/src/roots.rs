//! Reads published roots from a store, from the transactors, or from both.

use std::sync::Arc;
use std::time::Duration;

use annals_db::segment::{Base, Hash};
use annals_db::{Incarnation, Lineage};
use annals_edn::{Code, Error};
use annals_store::{CachedPort, Caches, Probe, RemoteSegments, Store};
use annals_transport::{SegmentSource, TlsIdentity};
use tokio::sync::watch;

use crate::Result;
use crate::databases::{Roots, WrapPort};

/// The time between two calls of [`Roots::check_store`].
pub const CHECK_INTERVAL: Duration = Probe::INTERVAL;

/// The roots of the store at `url`.
///
/// # Errors
/// Errors from [`Store::open`].
pub fn stored(url: &str) -> Result<Arc<dyn Roots>> {
    Store::open(url).map(of)
}

/// The roots of an open store.
#[must_use]
pub fn of(store: Store) -> Arc<dyn Roots> {
    Arc::new(Stored::new(store, "the store", None))
}

/// The roots that `transactors` publish. Segments are read from the store at `url`, if any, and otherwise fetched from
/// the transactors, as are segments missing from the store.
///
/// # Errors
/// Errors from [`Store::open`]; `STORAGE` if a thread cannot be started.
pub fn published(
    url: Option<&str>,
    transactors: Vec<String>,
    identity: TlsIdentity,
    caches: &Caches,
) -> Result<Arc<dyn Roots>> {
    let (_, nodes) = watch::channel(transactors);
    let source = SegmentSource::new(identity, nodes);
    let source =
        source.map_err(|error| Error::new(Code::Storage, format!("cannot start a thread: {error}")))?;
    let source = Arc::new(source);
    let fetcher = source.clone();
    let others: Arc<RemoteSegments> = Arc::new(move |names| fetcher.fetch(names));
    Ok(match url {
        Some(url) => Arc::new(Stored::new(Store::open_with(url, Some(others), caches)?, url, Some(source))),
        None => Arc::new(Fetched(Arc::new(CachedPort::fetched(others, caches)?), source)),
    })
}

/// Fetched from the transactors.
struct Fetched(Arc<CachedPort>, Arc<SegmentSource>);

impl Roots for Fetched {
    fn open(&self, incarnation: Incarnation, root: &[u8]) -> Result<(Base, Lineage)> {
        self.open_through(incarnation, root, &|port| port)
    }

    fn open_through(
        &self,
        incarnation: Incarnation,
        root: &[u8],
        wrap: &WrapPort,
    ) -> Result<(Base, Lineage)> {
        annals_store::open_root(wrap(self.0.clone()), incarnation, hash_of(root)?)
    }

    fn tidy(&self, base: &Base) -> Result<()> {
        self.0.tidy(base)
    }

    fn check_store(&self) -> Result<()> {
        annals_store::check_disk_cache(&self.0)
    }

    fn segment_source(&self) -> Option<&SegmentSource> {
        Some(&self.1)
    }

    fn cache(&self) -> Option<Arc<CachedPort>> {
        Some(self.0.clone())
    }
}

/// In a store.
struct Stored {
    store: Store,
    probe: Probe,
    source: Option<Arc<SegmentSource>>,
}

impl Stored {
    fn new(store: Store, location: &str, source: Option<Arc<SegmentSource>>) -> Stored {
        Stored { probe: Probe::reading(store.clone(), location), store, source }
    }
}

impl Roots for Stored {
    fn open(&self, incarnation: Incarnation, root: &[u8]) -> Result<(Base, Lineage)> {
        self.open_through(incarnation, root, &|port| port)
    }

    fn open_through(
        &self,
        incarnation: Incarnation,
        root: &[u8],
        wrap: &WrapPort,
    ) -> Result<(Base, Lineage)> {
        self.probe.expect_store();
        annals_store::open_root(wrap(self.store.port()), incarnation, hash_of(root)?)
    }

    fn tidy(&self, base: &Base) -> Result<()> {
        self.store.tidy(base)
    }

    fn check_store(&self) -> Result<()> {
        self.probe.check()
    }

    fn segment_source(&self) -> Option<&SegmentSource> {
        self.source.as_deref()
    }

    fn cache(&self) -> Option<Arc<CachedPort>> {
        Some(annals_store::cache_of(&self.store))
    }
}

fn hash_of(root: &[u8]) -> Result<Hash> {
    root.try_into().map(Hash).map_err(|_| Error::new(Code::Internal, "malformed root hash"))
}
