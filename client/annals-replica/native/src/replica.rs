//! Opening and closing a replica, and its status.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use annals_client::{Client, TxId};
use annals_edn::{Edn, Error};
use annals_replica::v1::Settings;
use annals_wire::value::from_edn;
use tokio::sync::watch;
use tokio::task::AbortHandle;

use crate::driver::{Driver, Shared};
use crate::{Result, connection};

/// The options of a [`Replica`].
#[derive(Clone, Debug)]
pub struct Options {
    /// The number of past bases to keep in memory. If this and `history_age` are zero, none are kept.
    pub history_count: u32,
    /// The time for which a past basis is kept after it was superseded. If both limits are set, both apply.
    pub history_age: Duration,
    /// The time for which a scope is kept after its last guard was dropped. Only time with a connection counts.
    pub linger: Duration,
    /// What `annals/principal` returns in predictions.
    pub principal: String,
    /// What `annals/claim` returns in predictions, by name.
    pub claims: Vec<(String, Edn)>,
}

/// The state of a [`Replica`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Status {
    /// The basis t of the confirmed data.
    pub t: u64,
    /// Whether the schema and all scopes that have a guard are loaded.
    pub complete: bool,
    /// The number of transactions without an outcome.
    pub pending: usize,
    /// The number of [`Replica::rejections`].
    pub rejections: usize,
    /// Grows when the database turns out to be restored to an earlier state, or recreated. Entity ids from before may
    /// then name other entities.
    pub era: u32,
    /// Whether updates are arriving.
    pub connected: bool,
    /// Why there is no connection. The replica keeps trying.
    pub connection_error: Option<Error>,
    /// Why confirmed data cannot be stored. The replica continues in memory, and keeps trying.
    pub storage_error: Option<Error>,
    /// The latest other problem, such as corrupt records.
    pub last_error: Option<Error>,
}

/// A part of a database in a local directory. Clones share it, and it is closed when the last one is dropped. Scopes,
/// subscriptions and pending transactions count as clones.
///
/// Methods that are not `async` never wait for the network, but can wait for a write to the disk.
#[derive(Clone)]
pub struct Replica(Arc<Handle>);

struct Handle {
    shared: Shared,
    status: watch::Receiver<Status>,
    task: AbortHandle,
}

impl Default for Options {
    fn default() -> Self {
        let (history_count, history_age, principal, claims) = Default::default();
        Options { history_count, history_age, linger: Duration::from_secs(30), principal, claims }
    }
}

impl Options {
    pub(crate) fn settings(&self, database: &str) -> Settings {
        let claims = self.claims.iter().map(|(name, value)| (Edn::string(name.as_str()), value.clone()));
        Settings {
            database: database.to_owned(),
            history_count: self.history_count,
            history_ms: u64::try_from(self.history_age.as_millis()).unwrap_or(u64::MAX),
            principal: self.principal.clone(),
            claims: Some(from_edn(&Edn::map(claims.collect()))),
            generation: u32::from_le_bytes(*TxId::random().0.last_chunk().expect("an id has 16 bytes")),
        }
    }
}

impl Replica {
    /// Opens or creates the replica of `database` in `directory`, and connects in the background. Use one directory per
    /// database and principal. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// `DATA_DIR_LOCKED`, `DATA_DIR_INVALID`, `FORMAT_UNSUPPORTED` or `STORAGE`; `DATA_LOSS` if the queue is corrupt.
    pub fn open(
        client: &Client,
        database: &str,
        directory: impl AsRef<Path>,
        options: &Options,
    ) -> Result<Replica> {
        let driver = Driver::open(database, directory.as_ref(), options)?;
        let (status, shared) = (driver.status.subscribe(), Shared::new(driver));
        let task = tokio::spawn(connection::run(shared.clone(), client.clone())).abort_handle();
        Ok(Replica(Arc::new(Handle { shared, status, task })))
    }

    /// The status, and its later changes. Do not call the replica while you hold a borrow of it.
    #[must_use]
    pub fn status(&self) -> watch::Receiver<Status> {
        self.0.status.clone()
    }

    /// Disconnects and unlocks the directory. Later calls fail with `CANCELLED`. Queued transactions stay in the store.
    pub fn close(&self) {
        self.0.close();
    }

    pub(crate) fn with<T>(&self, action: impl FnOnce(&mut Driver) -> Result<T>) -> Result<T> {
        self.0.shared.with(action)
    }
}

impl Handle {
    fn close(&self) {
        self.task.abort();
        self.shared.close();
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.close();
    }
}
