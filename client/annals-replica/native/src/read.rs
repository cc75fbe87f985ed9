//! Local queries, pulls and subscriptions.

use annals_client::live::Rows;
use annals_edn::{Code, Edn, Error};
use annals_replica::v1::input::Input;
use annals_replica::v1::{self as protocol, LocalChange};
use annals_wire::decode_error;
use annals_wire::v1::subscription;
use tokio::sync::watch;

use crate::driver::{Driver, closed};
use crate::{Replica, Result, Subject};

/// The database value that a read sees.
#[derive(Clone, Debug, Default)]
pub enum View {
    /// The confirmed data with the pending transactions.
    #[default]
    Current,
    /// The same, with the edits of the draft of this name.
    Draft(String),
    /// The confirmed data at one of [`Replica::bases`].
    AsOf(u64),
}

/// The result of a local read.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Snapshot {
    /// The rows. [`Rows::change_since`] compares them with those of an earlier snapshot.
    pub rows: Rows,
    /// Whether the schema and all scopes that have a guard are loaded.
    pub complete: bool,
    /// Whether the result depends on a transaction that is not yet committed.
    pub pending: bool,
    /// Set if a subscription's query fails on the current data. It recovers when the data does.
    pub error: Option<Error>,
}

/// A result that follows the replica. Dropping it unsubscribes.
pub struct Subscription {
    replica: Replica,
    id: u64,
    snapshots: watch::Receiver<Snapshot>,
}

impl Replica {
    /// Runs a query on the current view. `args` are EDN strings in the order of `:in`, without `$`.
    ///
    /// # Errors
    /// As [`Replica::read`].
    pub fn query(&self, query: &str, args: &[String]) -> Result<Snapshot> {
        self.read(&Subject::query(query, args), &View::Current)
    }

    /// Pulls `pattern` for each of `entities`, which are EDN strings, from the current view.
    ///
    /// # Errors
    /// As [`Replica::read`].
    pub fn pull(&self, pattern: &str, entities: &[String]) -> Result<Snapshot> {
        self.read(&Subject::pull(pattern, entities), &View::Current)
    }

    /// Evaluates a query or a pull on `view`.
    ///
    /// # Errors
    /// Any error in the query; `BASIS_COLLECTED` for a basis that is not kept.
    pub fn read(&self, subject: &Subject, view: &View) -> Result<Snapshot> {
        self.with(|driver| {
            let result = driver.handle(Input::Read(message(subject, view, 0)?))?.result;
            let mut snapshot = Snapshot { complete: driver.status.borrow().complete, ..Snapshot::default() };
            snapshot.apply(result.unwrap_or_default());
            snapshot.error.take().map_or(Ok(snapshot), Err)
        })
    }

    /// Subscribes to a query or a pull on `view`.
    ///
    /// # Errors
    /// An invalid query; `INVALID_ARGUMENT` for [`View::AsOf`].
    pub fn subscribe(&self, subject: &Subject, view: &View) -> Result<Subscription> {
        if let View::AsOf(_) = view {
            return Err(Error::new(Code::InvalidArgument, "a past basis never changes").hint("use read"));
        }
        let (id, mut snapshots) = self.with(|driver| {
            driver.last_subscription += 1;
            let (id, complete) = (driver.last_subscription, driver.status.borrow().complete);
            let (read, (sender, snapshots)) =
                (message(subject, view, id)?, watch::channel(Snapshot { complete, ..Snapshot::default() }));
            driver.subscriptions.insert(id, sender);
            driver.handle(Input::Subscribe(read)).inspect_err(|_| drop(driver.subscriptions.remove(&id)))?;
            Ok((id, snapshots))
        })?;
        snapshots.mark_changed();
        Ok(Subscription { replica: self.clone(), id, snapshots })
    }

    /// The bases that [`View::AsOf`] accepts, ascending. See [`Options::history_count`](crate::Options::history_count).
    ///
    /// # Errors
    /// `CANCELLED` if the replica is closed.
    pub fn bases(&self) -> Result<Vec<u64>> {
        self.with(|driver| Ok(driver.report()?.bases))
    }
}

impl Snapshot {
    /// All rows as one value in the shape of the find spec.
    #[must_use]
    pub fn answer(&self) -> Edn {
        self.rows.answer()
    }

    fn apply(&mut self, LocalChange { change, pending }: LocalChange) {
        let change = change.unwrap_or_default();
        self.pending = pending;
        if change.reset || !change.error.is_empty() {
            self.error = (!change.error.is_empty()).then(|| decode_error(change.error.clone()));
        }
        if let Err(error) = self.rows.apply_change(&change) {
            self.error = Some(error);
        }
    }
}

impl Subscription {
    /// Returns the first snapshot immediately, and then waits for a change of the rows or the flags. Changes in between
    /// are coalesced. Cancelling the future loses nothing.
    ///
    /// # Errors
    /// `CANCELLED` if the replica is closed.
    pub async fn next(&mut self) -> Result<Snapshot> {
        self.snapshots.changed().await.map_err(|_| closed())?;
        Ok(self.snapshots.borrow_and_update().clone())
    }

    /// The latest snapshot. It includes every transaction that has been queued.
    #[must_use]
    pub fn current(&self) -> Snapshot {
        self.snapshots.borrow().clone()
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        // A closed replica has no subscriptions.
        let _ = self.replica.with(|driver| {
            driver.subscriptions.remove(&self.id);
            driver.handle(Input::Unsubscribe(self.id))
        });
    }
}

impl Driver {
    /// Updates the subscriptions. `status` is the new status, if it has changed.
    pub(crate) fn publish(&mut self, changes: Vec<LocalChange>, status: Option<&protocol::Status>) {
        let was_complete = self.status.borrow().complete;
        let complete = status.map_or(was_complete, |status| status.complete);
        for local in changes {
            let id = local.change.as_ref().map_or(0, |change| change.id);
            let Some(subscription) = self.subscriptions.get(&id) else { continue };
            subscription.send_modify(|snapshot| {
                snapshot.complete = complete;
                snapshot.apply(local);
            });
        }
        for subscription in self.subscriptions.values().filter(|_| complete != was_complete) {
            subscription
                .send_if_modified(|snapshot| std::mem::replace(&mut snapshot.complete, complete) != complete);
        }
    }
}

fn message(subject: &Subject, view: &View, id: u64) -> Result<protocol::Read> {
    let subscription = subject.message(id);
    if let Some(subscription::Subject::Scope(_)) = subscription.subject {
        return Err(Error::new(Code::InvalidArgument, "a scope cannot be read")
            .hint("load it with Replica::scope, and read a query or a pull"));
    }
    let (draft, as_of_t) = match view {
        View::Current => (String::new(), None),
        View::Draft(name) => (crate::draft::checked_name(name)?, None),
        View::AsOf(t) => (String::new(), Some(*t)),
    };
    Ok(protocol::Read { subscription: Some(subscription), draft, as_of_t })
}
