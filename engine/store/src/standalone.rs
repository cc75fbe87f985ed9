//! A store that any number of processes read and write without a server (docs/design/standalone.md).
//!
//! Each database name has a log, and a writer commits by creating the file of the next position. This module is the
//! only code that knows that fence. It does not evaluate transactions: the standalone peer does, and calls it on threads
//! that may block. It holds no lock and runs nothing in the background, so a process may be frozen or killed at any
//! point, and nothing needs to be closed. Reading never writes.
//!
//! ```text
//! format                            "annals standalone 1"
//! seg/<2 hex>/<64 hex>              a segment
//! logs/<name>/entries/<position>    the creation of a database, a batch of transactions, or its deletion
//! logs/<name>/roots/<number>        an index of the entries up to a position; only the highest number counts
//! logs/<name>/priority              a writer's request that the others wait
//! retired/<name>/<number>           the segments that only a replaced root needs, kept for a grace period
//! catalog/<name>/<id>.<event>       a record that a database was created or deleted, or is being restored
//! catalog/<name>/start-<n>-<p>      a hint that root n covers the entries up to position p
//! catalog/all.recorded              shows that the databases of the first release have got their records
//! ```
//!
//! Layout: `format` encodes these files, and `log_files`, `catalog` and `start` access them. `log` reads and appends,
//! `identity` checks whose log it is, and `index` publishes roots. `survey` accounts for all segments, and `collect`
//! removes garbage. `view` presents the store as a read-only backup, `reseal` copies the segments of a restored
//! database, and `repair` replaces lost files.

mod catalog;
mod collect;
mod format;
mod identity;
mod index;
pub(crate) mod log;
mod log_files;
mod repair;
mod reseal;
mod start;
mod survey;
#[cfg(test)]
mod tests;
mod view;

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use annals_db::Incarnation;
use annals_edn::{Code, Error};
use bytes::Bytes;
pub use index::{IndexJob, StoredIndex};
pub use log::{Appended, Head, Log};
use log_files::{LOGS, LogFiles};
use start::Start;
pub use survey::Inspection;

use crate::Result;
use crate::backend::files::Files;
use crate::backend::memory::Memory;
use crate::backend::shared::SharedBackend;
pub use crate::backend::shared::WARNINGS;
use crate::backend::{Backend, STANDALONE_FORMAT};
use crate::cache::{CachedPort, Caches};
use crate::location::{Address, Location};

const FORMAT_FILE: &str = "format";

/// The settings of one process. Processes that share a store need not agree on them.
#[derive(Clone, Debug)]
pub struct Config {
    /// the segment caches
    pub caches: Caches,
    /// how long the segments of a replaced root are kept for its readers; by default ten minutes, or one in memory
    pub grace: Option<Duration>,
    /// the number of log entries after which an index is due; by default 64 in a bucket, 1,024 in a directory and 8,192
    /// in memory
    pub index_entries: Option<u64>,
    /// the size of the transactions after which an index is due
    pub index_bytes: u64,
}

/// A standalone store, which need not exist yet. Clones share it.
#[derive(Clone)]
pub struct Standalone(Arc<Shared>);

struct Shared {
    /// for messages
    location: String,
    backend: Arc<dyn SharedBackend>,
    port: Arc<CachedPort>,
    policy: Policy,
    /// whether the file `format` has been seen
    exists: AtomicBool,
    /// the starts of the logs when the store was opened, if one request listed them; it saves each log a round trip
    starts: Option<HashMap<String, Start>>,
    /// the database that each log had when it was last read in a search for twins
    incarnations: Mutex<HashMap<String, Incarnation>>,
    /// whether the backend's listings have been found fit for writers
    is_checked: AtomicBool,
}

/// A [`Config`] with the defaults of its backend.
#[derive(Clone, Copy)]
struct Policy {
    /// whether one listing of all entries is cheaper than a request for the next one
    is_remote: bool,
    grace: Duration,
    index_entries: u64,
    index_bytes: u64,
}

impl Default for Config {
    fn default() -> Config {
        Config { caches: Caches::default(), grace: None, index_entries: None, index_bytes: 8 << 20 }
    }
}

impl Standalone {
    /// Opens the store at `url` in one round trip, without writing. `memory:` is a new, empty store. Returns `None` if
    /// the location is a web server or has another kind of store, which [`crate::Store::open`] reads.
    ///
    /// # Errors
    /// `CONFIG` for an unsupported URL; backend errors.
    pub fn open(url: &str, config: &Config) -> Result<Option<Standalone>> {
        let location = Location::parse(url)?;
        let (backend, index_entries, grace_secs): (Arc<dyn SharedBackend>, _, _) = match &location.address {
            Address::Directory(dir) => (Arc::new(Files::standalone(dir)), 1_024, 600),
            #[cfg(feature = "cloud")]
            Address::Bucket(provider, url) => {
                (Arc::new(crate::backend::bucket::Bucket::standalone(*provider, url)?), 64, 600)
            }
            #[cfg(not(feature = "cloud"))]
            Address::Bucket(..) => return Err(crate::backend::without_cloud()),
            Address::Memory => {
                let memory = Memory::default();
                memory.put_text(FORMAT_FILE, STANDALONE_FORMAT)?;
                (Arc::new(memory), 8_192, 60)
            }
            Address::Web(_) => return Ok(None),
        };
        let policy = Policy {
            is_remote: backend.is_afar(),
            grace: config.grace.unwrap_or(Duration::from_secs(grace_secs)),
            index_entries: config.index_entries.unwrap_or(index_entries),
            index_bytes: config.index_bytes,
        };
        Standalone::of(location.to_string(), backend, policy, &config.caches)
    }

    fn of(
        location: String,
        backend: Arc<dyn SharedBackend>,
        policy: Policy,
        caches: &Caches,
    ) -> Result<Option<Standalone>> {
        // If the listing fails, the first read of a log repeats it and reports the error.
        let list = || policy.is_remote.then(|| backend.few_names(catalog::CATALOG).ok().flatten()).flatten();
        let (format, names) = both(&*backend, || backend.text(FORMAT_FILE), list);
        let exists = match format? {
            Some(format) if format != STANDALONE_FORMAT => return Ok(None),
            format => AtomicBool::new(format.is_some()),
        };
        let starts = names.as_deref().map(Start::by_name);
        let port = Arc::new(CachedPort::with(Some(backend.clone() as Arc<dyn Backend>), None, caches)?);
        let (incarnations, is_checked) = Default::default();
        let shared = Shared { location, backend, port, policy, exists, starts, incarnations, is_checked };
        Ok(Some(Standalone(Arc::new(shared))))
    }

    /// Whether the store exists. It is created with its first database.
    ///
    /// # Errors
    /// `CONFIG` if another kind of store has appeared in its location; backend errors.
    pub fn exists(&self) -> Result<bool> {
        if !self.0.exists.load(Ordering::Relaxed)
            && let Some(format) = self.0.backend.text(FORMAT_FILE)?
        {
            self.accept_format(format.as_bytes())?;
        }
        Ok(self.0.exists.load(Ordering::Relaxed))
    }

    /// Whether every [`Log::refresh`] costs a network round trip.
    #[must_use]
    pub fn is_remote(&self) -> bool {
        self.0.policy.is_remote
    }

    /// This store as a read-only backup.
    pub(crate) fn view(&self) -> Arc<dyn Backend> {
        Arc::new(view::View::new(self.clone()))
    }

    /// The names that have a log or have lost it, in order. They include deleted databases, whose [`Log::head`] is `None`.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn names(&self) -> Result<Vec<String>> {
        let backend = &*self.0.backend;
        let (names, records) = both(backend, || backend.folders(LOGS), || catalog::read(backend));
        let (mut names, records) = (names?, records?);
        names.extend(catalog::undeleted(&records).map(|record| record.name.clone()));
        Ok(names.into_iter().filter(|name| log_files::is_name(name)).collect())
    }

    /// Reads the log of `name`, with everything that was acknowledged before the call. The database need not exist.
    ///
    /// # Errors
    /// `DB_NAME`; `DIVERGED` if it may be a copy of another log; `DATA_LOSS` if the catalog shows that it is out of date;
    /// errors from [`Log::refresh`].
    pub fn log(&self, name: &str) -> Result<Log> {
        let (log, damage) = self.read_log(name)?;
        damage.map_or(Ok(log), Err)
    }

    /// The state of `name` before the first entry that is missing or corrupt, if it has a database there.
    ///
    /// # Errors
    /// Errors from [`Standalone::log`], other than those about such an entry.
    pub fn intact_head(&self, name: &str) -> Result<Option<Head>> {
        Ok(self.read_log(name)?.0.head().cloned())
    }

    /// Reads a log as far as it is intact, and also returns why the rest cannot be read.
    fn read_log(&self, name: &str) -> Result<(Log, Option<Error>)> {
        let files = LogFiles::new(self.0.clone(), name)?;
        let (read, records) = both(files.backend(), || self.read_files(&files, false), || files.records());
        match read? {
            (log, None) => log.out_of_date(&records?).map(|damage| (log, damage)),
            damaged => Ok(damaged),
        }
    }

    /// Reads a log even if the catalog shows that it is out of date. If it `accepts_rename`, the absence of the log
    /// whose name it has recorded is no error either.
    fn log_as_found(&self, name: &str, accepts_rename: bool) -> Result<Log> {
        let (log, damage) = self.read_files(&LogFiles::new(self.0.clone(), name)?, accepts_rename)?;
        damage.map_or(Ok(log), Err)
    }

    fn read_files(&self, files: &LogFiles, accepts_rename: bool) -> Result<(Log, Option<Error>)> {
        let (log, damage) = Log::read_intact(files.clone())?;
        log.check_identity(damage.is_some(), accepts_rename)?;
        let damage = damage.map(|error| repair::explain_lost_end(&log, error)).transpose()?;
        Ok((log, damage))
    }

    /// Creates the store unless it exists, and checks that its backend can fence writers.
    fn make(&self) -> Result<()> {
        self.0.check_listings()?;
        // The second check allows for the files of a process that has just created the store.
        if !self.exists()?
            && let Some(name) = self.0.backend.occupant()?
            && !self.exists()?
        {
            let message =
                format!("{} is not a store and is not empty: it contains '{name}'", self.0.location);
            return Err(Error::new(Code::Config, message).hint("use a new or empty directory or prefix"));
        }
        self.0.backend.check_writable()?;
        if self.0.exists.load(Ordering::Relaxed) {
            return Ok(());
        }
        let format = Bytes::from_static(STANDALONE_FORMAT.as_bytes());
        self.accept_format(&self.0.backend.create_or_get(FORMAT_FILE, &format)?)
    }

    fn accept_format(&self, format: &[u8]) -> Result<()> {
        if format != STANDALONE_FORMAT.as_bytes() {
            let message = format!("{} has a store that is not standalone", self.0.location);
            return Err(Error::new(Code::Config, message).hint("use a new or empty directory or prefix"));
        }
        self.0.exists.store(true, Ordering::Relaxed);
        Ok(())
    }
}

impl Shared {
    /// Precedes every write, and checks the backend once.
    fn check_listings(&self) -> Result<()> {
        if !self.is_checked.load(Ordering::Relaxed) {
            self.backend.check_listings()?;
            self.is_checked.store(true, Ordering::Relaxed);
        }
        Ok(())
    }
}

/// Makes two independent calls, concurrently if each waits for the network.
fn both<A, B: Send>(
    backend: &dyn SharedBackend,
    first: impl FnOnce() -> A,
    second: impl FnOnce() -> B + Send,
) -> (A, B) {
    if !backend.is_afar() {
        return (first(), second());
    }
    std::thread::scope(|scope| {
        let second = scope.spawn(second);
        (first(), second.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}
