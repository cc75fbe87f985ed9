//! The databases in stores, opened by name on first use, and the writer of those in standalone stores.
//!
//! A database is refreshed when a caller needs that, and polled while a reader waits for a later t. No task runs while
//! there are no callers, apart from an index job, which may be interrupted at any point.
//!
//! Layout: `source` is one store, and `names` assigns the names of several. `open_log` queues the requests for one
//! standalone database, and its `worker` serves them, evaluating each `group` of transactions. A revert is
//! `parked` while it scans the log. `writes` and `stream`
//! are the operations of the API. `open_copy` follows a database in any other kind of store, and `intact` opens the
//! readable part of a log that has lost an entry.

mod group;
mod intact;
mod names;
mod open_copy;
mod open_log;
mod parked;
mod source;
mod stream;
mod worker;
mod writes;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use annals_db::segment::Base;
use annals_db::{Incarnation, Lineage};
use annals_edn::{Code, Error};
use annals_wire::db::not_found;
use annals_wire::v1;

use crate::Result;
use crate::databases::{Database, Databases, Roots};
use crate::maintenance;
use group::Engine;
use names::Alias;
use open_copy::OpenCopy;
pub(crate) use open_log::Freshness;
use open_log::OpenLog;
use source::{Contents, Source};

/// The stores of a peer. Clones share them.
#[derive(Clone)]
pub struct Stores(Arc<Shared>);

/// How a peer uses its stores.
pub(crate) enum Mode {
    /// Standalone stores can be written.
    Standalone,
    /// All stores are read-only, and reads do not refresh those that are not standalone.
    ReadOnly,
    /// All stores are read-only, and these databases of a cluster take precedence over theirs.
    WithCluster(Arc<Databases>),
}

struct Shared {
    sources: Vec<Source>,
    mode: Mode,
    /// The values of the databases that have been opened.
    catalog: Arc<Databases>,
    opened: Mutex<HashMap<String, Entry>>,
    /// Held while a database is opened, so that a name has only one log.
    opening: Mutex<()>,
    engine: Arc<Engine>,
    /// The databases that are read only up to a point, so that a later loss in their logs does not matter.
    read_limits: Mutex<HashMap<String, v1::TimePoint>>,
}

/// A name that has been opened.
#[derive(Clone)]
enum Entry {
    /// It is in a standalone store. The log outlives a deletion of its database.
    Log(Arc<OpenLog>),
    /// It is in a store of another kind.
    Copy(Arc<OpenCopy>),
    /// It is the readable part of a standalone database, with the reason why the rest is not.
    Intact(Error),
}

impl Stores {
    /// Validates the URLs without accessing them.
    pub(crate) fn new(urls: &[impl AsRef<str>], mode: Mode) -> Result<Stores> {
        let sources = urls.iter().map(|url| Source::new(url.as_ref())).collect::<Result<Vec<_>>>()?;
        if sources.is_empty() {
            return Err(Error::new(Code::Config, "no store is specified"));
        }
        let catalog = Arc::new(match tokio::runtime::Handle::try_current() {
            Ok(runtime) => {
                let (queue, worker) = maintenance::worker();
                // It ends when the last database value is dropped.
                runtime.spawn(worker);
                Databases::maintained(Arc::new(NoFeed), queue)
            }
            Err(_) => Databases::new(Arc::new(NoFeed)),
        });
        catalog.told();
        let (opened, opening, engine, read_limits) = Default::default();
        Ok(Stores(Arc::new(Shared { sources, mode, catalog, opened, opening, engine, read_limits })))
    }

    pub(crate) fn catalog(&self) -> &Arc<Databases> {
        &self.0.catalog
    }

    /// Whether `name` has been opened from something other than its own log, such as a backup.
    #[must_use]
    pub fn is_copy(&self, name: &str) -> bool {
        matches!(self.opened(name), Some(Entry::Copy(_) | Entry::Intact(_)))
    }

    /// The database of that name, opened or refreshed as necessary.
    pub(crate) async fn database(
        &self,
        name: &str,
        freshness: Freshness,
        timeout: Duration,
    ) -> Result<Arc<Database>> {
        let refreshed = async {
            let asked = Instant::now();
            match self.entry(name).await? {
                Entry::Log(log) => log.refresh(freshness, asked).await,
                Entry::Intact(_) => Ok(()),
                Entry::Copy(_) if matches!(self.0.mode, Mode::ReadOnly) => Ok(()),
                Entry::Copy(copy) => copy.refresh(freshness, asked).await,
            }
        };
        tokio::time::timeout(timeout, refreshed).await.map_err(|_| too_slow(timeout))??;
        self.0.catalog.get(name)
    }

    /// Opens and refreshes every database, so that the catalog is complete.
    pub(crate) async fn refresh_all(&self, timeout: Duration) -> Result<()> {
        let refreshed = async {
            let asked = Instant::now();
            self.blocking(Stores::open_all).await?;
            self.refresh_opened(asked).await
        };
        tokio::time::timeout(timeout, refreshed).await.map_err(|_| too_slow(timeout))?
    }

    async fn refresh_opened(&self, asked: Instant) -> Result<()> {
        let entries: Vec<Entry> = lock(&self.0.opened).values().cloned().collect();
        for entry in entries {
            if let Entry::Log(log) = entry {
                log.refresh(Freshness::Current, asked).await?;
            }
        }
        Ok(())
    }

    /// Opens every database. One that is corrupt is left out, and reports its error when it is read. Blocks.
    pub(crate) fn open_all(&self) -> Result<()> {
        let _opening = lock(&self.0.opening);
        for (name, alias) in self.0.aliases()? {
            if self.opened(&name).is_none() {
                match self.0.open(&name, &alias, false) {
                    Err(error) if matches!(error.code(), Code::DataLoss | Code::Diverged) => {
                        self.0.catalog.give_up(name, error);
                    }
                    opened => drop(opened?),
                }
            }
        }
        Ok(())
    }

    async fn entry(&self, name: &str) -> Result<Entry> {
        if let Some(entry) = self.opened(name) {
            return Ok(entry);
        }
        let name = name.to_owned();
        self.blocking(move |stores| {
            let _opening = lock(&stores.0.opening);
            // The catalog knows why a database that exists could not be opened.
            let missing = || stores.0.catalog.get(&name).err().unwrap_or_else(|| not_found(&name));
            stores.find(&name)?.ok_or_else(missing)
        })
        .await
    }

    /// Opens the database that `name` refers to. Only a name that the first store does not have requires a listing.
    fn find(&self, name: &str) -> Result<Option<Entry>> {
        if let Some(entry) = self.opened(name) {
            return Ok(Some(entry));
        }
        let shared = &*self.0;
        if !matches!(shared.mode, Mode::WithCluster(_)) {
            let found = shared.open(name, &Alias { source: 0, name: name.to_owned() }, false)?;
            if found.is_some() || shared.sources.len() == 1 {
                return Ok(found);
            }
        }
        shared.aliases()?.get(name).map_or(Ok(None), |alias| shared.open(name, alias, false))
    }

    fn opened(&self, name: &str) -> Option<Entry> {
        lock(&self.0.opened).get(name).cloned()
    }

    async fn blocking<A: Send + 'static>(
        &self,
        work: impl FnOnce(&Stores) -> Result<A> + Send + 'static,
    ) -> Result<A> {
        let stores = self.clone();
        blocking(move || work(&stores)).await
    }
}

impl Shared {
    /// Opens `alias` as `name`. With `to_create`, a standalone store and its database need not exist yet.
    fn open(&self, name: &str, alias: &Alias, to_create: bool) -> Result<Option<Entry>> {
        let (source, started) = (&self.sources[alias.source], Instant::now());
        let entry = match &*if to_create { source.contents()? } else { source.existing()? } {
            Contents::Standalone(store) => match store.log(&alias.name) {
                Ok(log) if log.head().is_none() && !to_create => return Ok(None),
                Ok(log) => Entry::Log(OpenLog::new(
                    name,
                    log,
                    store.is_remote(),
                    started,
                    &self.catalog,
                    &self.engine,
                )),
                Err(error) if error.code() == Code::DbName && !to_create => return Ok(None),
                Err(error) => self.open_intact(name, store, &alias.name, error)?,
            },
            Contents::Copy(copy) => match copy.open(&alias.name) {
                Ok(Some(value)) => {
                    let store = (alias.source, copy.store.clone());
                    Entry::Copy(OpenCopy::new(name, store, value, started, &self.catalog))
                }
                Ok(None) => return Ok(None),
                Err(error) => {
                    self.catalog.give_up(name.to_owned(), error);
                    return Ok(None);
                }
            },
        };
        lock(&self.opened).insert(name.to_owned(), entry.clone());
        Ok(Some(entry))
    }
}

/// No feed publishes roots for the databases of stores.
struct NoFeed;

impl Roots for NoFeed {
    fn open(&self, _: Incarnation, _: &[u8]) -> Result<(Base, Lineage)> {
        Err(Error::new(Code::Internal, "a database of a store has no feed"))
    }
}

async fn blocking<A: Send + 'static>(work: impl FnOnce() -> Result<A> + Send + 'static) -> Result<A> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|panic| Err(Error::new(Code::Internal, format!("a store task failed: {panic}"))))
}

fn lock<A>(mutex: &Mutex<A>) -> MutexGuard<'_, A> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn too_slow(timeout: Duration) -> Error {
    Error::new(Code::Unreachable, format!("the store did not respond within {timeout:?}"))
}
