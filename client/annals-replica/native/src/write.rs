//! Transactions: queueing them, and their outcomes.

use std::collections::HashSet;

use annals_client::{Report, TxId};
use annals_edn::{Code, Edn, Error};
use annals_replica::v1::input::Input;
use annals_replica::v1::{self as protocol, Settled, StoreRead, TransactionIds};
use annals_wire::v1::live_outcome::Outcome;
use annals_wire::v1::transaction_data::Data;
use annals_wire::value::to_edn;
use annals_wire::{decode_error, v1};
use bytes::Bytes;
use tokio::sync::oneshot;

use crate::draft::{checked_name, value};
use crate::driver::{Driver, closed};
use crate::{Edit, Replica, Result};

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

impl TransactOptions {
    /// The input for a transaction, without its id.
    fn input(&self, tx_data: &str) -> Result<protocol::Transact> {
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

    /// The rejected transactions, oldest first. The directory keeps the latest 10,000 until they are dismissed or
    /// resolved.
    #[must_use]
    pub fn rejections(&self) -> Vec<Rejection> {
        self.with(|driver| Ok(driver.rejections.iter().cloned().map(rejection).collect())).unwrap_or_default()
    }

    /// Removes a rejection.
    pub fn dismiss(&self, id: TxId) {
        let ids = vec![Bytes::copy_from_slice(&id.0)];
        // A closed replica keeps it.
        let _ = self.with(|driver| driver.handle(Input::Dismiss(TransactionIds { ids })));
    }

    /// Returns the [`Replica::rejections`], and dismisses them.
    #[must_use]
    pub fn take_rejections(&self) -> Vec<Rejection> {
        let taken = self.with(|driver| {
            let (taken, ids): (_, Vec<Bytes>) =
                driver.rejections.iter().map(|settled| (rejection(settled.clone()), id_of(settled))).unzip();
            if !ids.is_empty() {
                driver.notify(Input::Dismiss(TransactionIds { ids }));
            }
            Ok(taken)
        });
        taken.unwrap_or_default()
    }

    /// Replaces the rejection `id` by a checked transaction with `tx_data`. If it has conflicts, the edits that neither
    /// conflict nor are replaced by `tx_data` are kept, so `[]` accepts the server's values.
    ///
    /// # Errors
    /// As [`Replica::transact`]; `INVALID_ARGUMENT` if there is no such rejection.
    pub fn resolve(&self, id: TxId, tx_data: &str) -> Result<Pending> {
        let found =
            self.with(|driver| Ok(driver.rejections.iter().find(|it| id_of(it) == id.0[..]).cloned()))?;
        let unknown = || Error::new(Code::InvalidArgument, "the replica has no rejection with this id");
        let resolves = Some(found.ok_or_else(unknown)?);
        let transact = TransactOptions { checked: true, ..TransactOptions::default() }.input(tx_data)?;
        self.enqueue(|tx_id| Input::Transact(protocol::Transact { tx_id, resolves, ..transact }))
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
            Some(Outcome::Rejected(status)) => Err(decode_error(status)),
            None => return,
        };
        if let Some(waiter) = self.waiters.remove(&id) {
            // The caller may have stopped waiting.
            let _ = waiter.send(result);
        }
    }

    /// Applies a change of the list of rejections.
    pub(crate) fn keep(&mut self, dismissed: &[Bytes], added: Vec<Settled>) {
        if dismissed.is_empty() && added.is_empty() {
            return;
        }
        let dismissed: HashSet<&Bytes> = dismissed.iter().collect();
        self.rejections.retain(|settled| !dismissed.contains(&id_of(settled)));
        self.rejections.extend(added);
        self.status.send_modify(|status| status.rejections = self.rejections.len());
    }
}

fn id_of(settled: &Settled) -> Bytes {
    settled.outcome.as_ref().map(|outcome| outcome.tx_id.clone()).unwrap_or_default()
}

fn rejection(settled: Settled) -> Rejection {
    let v1::LiveOutcome { tx_id, outcome } = settled.outcome.unwrap_or_default();
    let status = if let Some(Outcome::Rejected(status)) = outcome { status } else { Bytes::new() };
    Rejection {
        id: TxId(tx_id[..].try_into().unwrap_or_default()),
        error: decode_error(status),
        tx_data: text(settled.data),
        conflicts: settled.conflicts.into_iter().map(conflict).collect(),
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
