//! Transactions: queueing them, and their outcomes.

use annals_client::{Report, TxId};
use annals_edn::Error;
use annals_replica::v1::input::Input;
use annals_replica::v1::{self as protocol, Settled, StoreRead};
use annals_wire::v1::live_outcome::Outcome;
use annals_wire::v1::transaction_data::Data;
use annals_wire::{decode_error, v1};
use bytes::Bytes;
use tokio::sync::oneshot;

use crate::draft::checked_name;
use crate::driver::{Driver, closed};
use crate::{Replica, Result};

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

impl TransactOptions {
    /// The input for a transaction, without its id.
    pub(crate) fn input(&self, tx_data: &str) -> Result<protocol::Transact> {
        let data = Some(v1::TransactionData { data: Some(Data::Edn(tx_data.to_owned())) });
        let draft = self.draft.as_deref().map(checked_name).transpose()?.unwrap_or_default();
        Ok(protocol::Transact {
            data,
            strong: self.strong,
            checked: self.checked,
            draft,
            ..Default::default()
        })
    }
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
        let transact = options.input(tx_data)?;
        self.enqueue(|tx_id| Input::Transact(protocol::Transact { tx_id, ..transact }))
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
        let v1::LiveOutcome { tx_id, outcome, .. } = settled.outcome.unwrap_or_default();
        let id = TxId(tx_id[..].try_into().unwrap_or_default());
        let result = match outcome {
            Some(Outcome::Committed(report)) => Report::try_from(report),
            Some(Outcome::Rejected(status)) => Err(decode_error(status)),
            None => return,
        };
        if let Some(waiter) = self.waiters.remove(&id) {
            // The caller may have stopped waiting.
            let _ = waiter.send(result);
        }
    }
}
