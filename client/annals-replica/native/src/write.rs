//! Transactions: queueing them, and their outcomes.

use annals_client::{Report, TxId};
use annals_edn::{Edn, Error};
use annals_replica::v1::input::Input;
use annals_replica::v1::{self as protocol, Settled, StoreRead};
use annals_wire::v1::live_outcome::Outcome;
use annals_wire::v1::transaction_data::Data;
use annals_wire::value::to_edn;
use annals_wire::{decode_error, v1};
use bytes::Bytes;
use tokio::sync::oneshot;

use crate::draft::{checked_name, value};
use crate::driver::{Driver, closed};
use crate::{Edit, Replica, Result};

/// The maximum number of rejections that wait for [`Replica::take_rejections`]. Older ones are discarded.
const MAX_REJECTIONS: usize = 100_000;

/// The options of a transaction. By default, it is optimistic: local reads include it at once.
#[derive(Clone, Debug, Default)]
pub struct TransactOptions {
    /// Local reads do not include it until it is committed.
    pub strong: bool,
    /// It is rejected if a value that it replaces or retracts has changed on the server.
    pub checked: bool,
    /// Its effects are added to the draft of this name instead of the database.
    pub draft: Option<String>,
}

/// A transaction in the stored queue. Dropping this does not cancel it.
#[non_exhaustive]
pub struct Pending {
    /// The id of the transaction.
    pub id: TxId,
    /// The predicted id of each tempid. That of a new entity is provisional: reads and later transactions of this
    /// replica accept it until the replica is closed.
    pub tempids: Vec<(String, u64)>,
    /// Why its effect could not be predicted from the local data. It is sent nevertheless.
    pub unpredicted: Option<Error>,
    outcome: oneshot::Receiver<Result<Report>>,
    _replica: Replica,
}

/// A transaction that was not committed and never will be.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Rejection {
    /// The id of the transaction.
    pub id: TxId,
    /// The reason.
    pub error: Error,
    /// Its forms, as EDN.
    pub tx_data: String,
    /// For a checked transaction or the commit of a draft: the values that had changed.
    pub conflicts: Vec<Conflict>,
}

/// A value that a checked transaction replaced or retracted locally, and that had changed on the server.
#[derive(Clone, Debug, PartialEq)]
pub struct Conflict {
    /// The local change.
    pub mine: Edit,
    /// The committed value.
    pub theirs: Option<Edn>,
}

impl Replica {
    /// Queues `tx_data`, an EDN vector of forms, as an optimistic transaction. When this returns, it is on the disk and
    /// in local results. It is then committed exactly once or rejected, in order, also after a restart.
    ///
    /// # Errors
    /// Malformed data, a full queue, `DISK_FULL` or `STORAGE`. The transaction is then not queued.
    pub fn transact(&self, tx_data: &str) -> Result<Pending> {
        self.transact_with(tx_data, &TransactOptions::default())
    }

    /// [`Replica::transact`] with options.
    ///
    /// # Errors
    /// As [`Replica::transact`].
    pub fn transact_with(&self, tx_data: &str, options: &TransactOptions) -> Result<Pending> {
        let data = Some(v1::TransactionData { data: Some(Data::Edn(tx_data.to_owned())) });
        let draft = options.draft.as_deref().map(checked_name).transpose()?.unwrap_or_default();
        let TransactOptions { strong, checked, .. } = *options;
        self.enqueue(|tx_id| Input::Transact(protocol::Transact { tx_id, data, strong, checked, draft }))
    }

    /// Removes and returns the rejections since the last call, oldest first. They include those of transactions that
    /// were queued before a restart, and are not stored.
    #[must_use]
    pub fn take_rejections(&self) -> Vec<Rejection> {
        let taken = self.with(|driver| {
            driver.status.send_if_modified(|status| std::mem::take(&mut status.rejections) > 0);
            Ok(std::mem::take(&mut driver.rejections).into())
        });
        taken.unwrap_or_default()
    }

    /// Stores the transaction that the input creates, and then lets the state machine send it.
    pub(crate) fn enqueue(&self, input: impl FnOnce(Bytes) -> Input) -> Result<Pending> {
        let (id, (sender, outcome)) = (TxId::random(), oneshot::channel());
        let tx_id = Bytes::copy_from_slice(&id.0);
        let queued = self.with(|driver| {
            let queued = driver.handle(input(tx_id.clone()))?.queued.unwrap_or_default();
            driver
                .store
                .enqueue(&id.0, &queued.entry)
                .inspect_err(|_| driver.notify(Input::Withdraw(tx_id)))?;
            driver.waiters.insert(id, sender);
            driver.notify(Input::StoreRead(StoreRead {
                entries: vec![queued.entry.clone()],
                ..StoreRead::default()
            }));
            Ok(queued)
        })?;
        let tempids = queued.tempids.into_iter().map(|tempid| (tempid.name, tempid.entity)).collect();
        let unpredicted = (!queued.unpredicted.is_empty()).then(|| decode_error(queued.unpredicted));
        Ok(Pending { id, tempids, unpredicted, outcome, _replica: self.clone() })
    }
}

impl Pending {
    /// Waits until the transaction is committed and its effect is in the confirmed data. It waits for as long as the
    /// replica reconnects. The report has the final ids of the tempids, and no datoms.
    ///
    /// # Errors
    /// The reason for a rejection; `CANCELLED` if the replica is closed first, which leaves the transaction queued.
    pub async fn outcome(self) -> Result<Report> {
        self.outcome.await.map_err(|_| closed())?
    }
}

impl Driver {
    pub(crate) fn settle(&mut self, settled: Settled) {
        let v1::LiveOutcome { tx_id, outcome } = settled.outcome.unwrap_or_default();
        let id = TxId(tx_id[..].try_into().unwrap_or_default());
        let result = match outcome {
            Some(Outcome::Committed(report)) => Report::try_from(report),
            Some(Outcome::Rejected(status)) => {
                let conflicts = settled.conflicts.into_iter().map(conflict).collect();
                let error = decode_error(status);
                self.reject(Rejection { id, error: error.clone(), tx_data: text(settled.data), conflicts });
                Err(error)
            }
            None => return,
        };
        if let Some(waiter) = self.waiters.remove(&id) {
            // The caller may have stopped waiting.
            let _ = waiter.send(result);
        }
    }

    fn reject(&mut self, rejection: Rejection) {
        if self.rejections.len() == MAX_REJECTIONS {
            self.rejections.pop_front();
        }
        self.rejections.push_back(rejection);
        self.status.send_modify(|status| status.rejections = self.rejections.len());
    }
}

fn conflict(conflict: protocol::Conflict) -> Conflict {
    Conflict { mine: Edit::of(conflict.mine.unwrap_or_default()), theirs: value(conflict.theirs) }
}

fn text(data: Option<v1::TransactionData>) -> String {
    match data.and_then(|data| data.data) {
        Some(Data::Edn(text)) => text,
        Some(Data::Forms(forms)) => Edn::vector(forms.values.iter().flat_map(to_edn).collect()).to_string(),
        Some(Data::Transaction(_)) | None => String::new(),
    }
}
