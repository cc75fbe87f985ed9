//! Passes inputs to the state machine, and acts on its outputs.

use std::collections::HashMap;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use annals_client::{Report, TxId};
use annals_edn::{Code, Error};
use annals_replica::v1::input::Input;
use annals_replica::v1::{self as protocol, Empty, Output};
use annals_transport::Backoff;
use annals_wire::{decode_error, v1};
use bytes::Bytes;
use tokio::sync::{mpsc, oneshot, watch};

use crate::scope::Scopes;
use crate::store::Store;
use crate::{Options, Result, Snapshot, Status};

/// The delays between attempts to write a snapshot after a write has failed.
const WRITE_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// The driver of a replica, or `None` after it was closed.
#[derive(Clone)]
pub(crate) struct Shared(Arc<Mutex<Option<Driver>>>);

/// The state of an open replica.
pub(crate) struct Driver {
    machine: annals_replica::Replica,
    pub(crate) store: Store,
    /// When to write a snapshot, if a write has failed. No other record is written until that has succeeded.
    snapshot_at: Option<Instant>,
    write_backoff: Backoff,
    pub(crate) link: Option<Link>,
    pub(crate) scopes: Scopes,
    pub(crate) subscriptions: HashMap<u64, watch::Sender<Snapshot>>,
    pub(crate) last_subscription: u64,
    /// The callers that wait for the outcome of a transaction.
    pub(crate) waiters: HashMap<TxId, oneshot::Sender<Result<Report>>>,
    /// The rejections that the store keeps, oldest first.
    pub(crate) rejections: Vec<protocol::Settled>,
    /// The conflicts of each rejection, as the application has last read them.
    pub(crate) shown: HashMap<Bytes, Vec<protocol::Conflict>>,
    pub(crate) status: watch::Sender<Status>,
}

/// The sending side of a connection. Dropping it ends the connection.
pub(crate) struct Link {
    pub(crate) requests: mpsc::Sender<v1::LiveRequest>,
    pub(crate) _open: oneshot::Sender<()>,
}

impl Shared {
    pub(crate) fn new(driver: Driver) -> Shared {
        Shared(Arc::new(Mutex::new(Some(driver))))
    }

    /// Runs `action` under the lock, unless the replica is closed.
    pub(crate) fn with<T>(&self, action: impl FnOnce(&mut Driver) -> Result<T>) -> Result<T> {
        action(self.lock().as_mut().ok_or_else(closed)?)
    }

    /// [`Shared::with`] on a thread that may wait for the disk.
    pub(crate) async fn in_background(&self, action: impl FnOnce(&mut Driver) + Send + 'static) {
        let shared = self.clone();
        let _ = tokio::task::spawn_blocking(move || shared.lock().as_mut().map(action)).await;
    }

    pub(crate) fn close(&self) {
        if let Some(mut driver) = self.lock().take() {
            driver.notify(Input::Closing(Empty {}));
            driver.status.send_modify(|status| status.connected = false);
        }
    }

    /// After a panic, memory may differ from the store, so the replica is closed.
    fn lock(&self) -> MutexGuard<'_, Option<Driver>> {
        self.0.lock().map_err(PoisonError::into_inner).unwrap_or_else(|mut driver| {
            *driver = None;
            driver
        })
    }
}

impl Driver {
    pub(crate) fn open(database: &str, directory: &Path, options: &Options) -> Result<Driver> {
        let (store, contents) = Store::open(directory, database)?;
        let mut driver = Driver {
            machine: annals_replica::Replica::default(),
            store,
            snapshot_at: None,
            write_backoff: WRITE_BACKOFF,
            link: None,
            scopes: Scopes::new(options.linger),
            subscriptions: HashMap::new(),
            last_subscription: 0,
            waiters: HashMap::new(),
            rejections: Vec::new(),
            shown: HashMap::new(),
            status: watch::Sender::new(Status { last_error: contents.damage, ..Status::default() }),
        };
        driver.handle(Input::Start(options.settings(database)))?;
        driver.notify(Input::StoreRead(contents.read));
        let stored = driver.report()?.scopes;
        driver.scopes.linger(stored);
        Ok(driver)
    }

    /// Passes an input to the state machine. Returns the parts of its output that are for the caller.
    pub(crate) fn handle(&mut self, input: Input) -> Result<Output> {
        let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_millis() as i64);
        let mut output = self.machine.handle(protocol::Input { now_ms, input: Some(input) });
        let written =
            output.writes.drain(..).filter(|write| self.write(write)).map(|write| write.number).max();
        self.publish(std::mem::take(&mut output.changes), output.status.as_ref());
        self.keep(&output.dismissed, std::mem::take(&mut output.rejections));
        output.settled.drain(..).for_each(|settled| self.settle(settled));
        if let Some(status) = output.status.take() {
            self.scopes.set_statuses(status.scopes);
            self.status.send_modify(|old| {
                (old.t, old.complete, old.pending, old.era) =
                    (status.basis_t, status.complete, status.pending as usize, status.era);
            });
        }
        self.send(std::mem::take(&mut output.requests), output.reconnect);
        if let Some(number) = written {
            self.notify(Input::Written(number));
        }
        if output.error.is_empty() { Ok(output) } else { Err(decode_error(output.error)) }
    }

    /// Passes an input that has no caller. An error is reported in the status.
    pub(crate) fn notify(&mut self, input: Input) {
        if let Err(error) = self.handle(input) {
            self.status.send_modify(|status| status.last_error = Some(error));
        }
    }

    pub(crate) fn report(&mut self) -> Result<protocol::Report> {
        Ok(self.handle(Input::Inspect(Empty {}))?.report.unwrap_or_default())
    }

    /// Does the work that is due after `elapsed` has passed.
    pub(crate) fn tick(&mut self, elapsed: Duration) {
        if self.status.borrow().connected && self.scopes.expire(elapsed) {
            self.notify(Input::Hold(self.scopes.held()));
        }
        if self.snapshot_at.is_some_and(|at| at <= Instant::now()) {
            self.notify(Input::WriteSnapshot(Empty {}));
        }
    }

    /// Returns whether the write is durable.
    fn write(&mut self, write: &protocol::StoreWrite) -> bool {
        let has_failed = self.snapshot_at.is_some();
        if has_failed && !write.is_snapshot {
            return false;
        }
        let error = self.store.write(write).err();
        if !has_failed {
            self.write_backoff.reset();
        }
        self.snapshot_at = error.is_some().then(|| Instant::now() + self.write_backoff.pause());
        if has_failed || error.is_some() {
            self.status.send_modify(|status| status.storage_error = error);
        }
        self.snapshot_at.is_none()
    }

    fn send(&mut self, requests: Vec<v1::LiveRequest>, reconnect: bool) {
        let Some(link) = &self.link else { return };
        if reconnect {
            self.link = None;
        } else if !requests.into_iter().all(|request| link.requests.try_send(request).is_ok())
            && !link.requests.is_closed()
        {
            // The server has stopped reading. If the call has ended instead, its task reports why.
            self.link = None;
            self.notify(Input::Disconnected(Default::default()));
        }
    }
}

pub(crate) fn closed() -> Error {
    Error::new(Code::Cancelled, "the replica was closed").hint("open it again; queued transactions are kept")
}
