//! Rejected transactions, and their resolution.

use std::collections::{HashMap, HashSet};

use annals_client::TxId;
use annals_edn::{Code, Edn, Error, Keyword};
use annals_replica::v1::input::Input;
use annals_replica::v1::{self as protocol, Settled, TransactionIds};
use annals_wire::v1::live_outcome::Outcome;
use annals_wire::v1::transaction_data::Data;
use annals_wire::value::to_edn;
use annals_wire::{decode_error, v1};
use bytes::Bytes;

use crate::draft::value;
use crate::driver::Driver;
use crate::{Edit, Pending, Replica, Result, TransactOptions};

/// A transaction that was not committed and never will be.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Rejection {
    /// The id of the transaction.
    pub id: TxId,
    /// The error, for the developer.
    pub error: Error,
    /// Why it failed, as a sentence for the user.
    pub reason: String,
    /// What it was to change, apart from the effects of functions.
    pub edits: Vec<RejectedEdit>,
    /// Set if it was to edit or commit a draft.
    pub draft: Option<DraftAction>,
    /// Its forms, as EDN.
    pub tx_data: String,
    /// For a checked transaction, or the edit or commit of a draft: the values that someone else has changed.
    pub conflicts: Vec<Conflict>,
}

/// An assertion, a retraction or a deletion that was not committed.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct RejectedEdit {
    /// The id of the entity if that is known, and otherwise its tempid or lookup ref.
    pub entity: Edn,
    /// `None` for the deletion of the entity.
    pub attribute: Option<Keyword>,
    /// `None` if all values are retracted.
    pub value: Option<Edn>,
    /// Whether it is an assertion.
    pub added: bool,
}

/// What a transaction was to do with a draft.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DraftAction {
    /// Add edits to the draft of this name, or remove some.
    Edit(String),
    /// Commit the draft of this name.
    Commit(String),
}

/// A value that a checked transaction replaced or retracted locally, and that had changed on the server.
#[derive(Clone, Debug, PartialEq)]
pub struct Conflict {
    /// The local change.
    pub mine: Edit,
    /// The current value.
    pub theirs: Option<Edn>,
}

impl Replica {
    /// The rejected transactions, oldest first. The directory keeps the latest 10,000 until they are dismissed or
    /// resolved.
    #[must_use]
    pub fn rejections(&self) -> Vec<Rejection> {
        let listed = self.with(|driver| {
            driver.shown = driver.rejections.iter().map(|it| (id_of(it), it.conflicts.clone())).collect();
            Ok(driver.rejections.iter().cloned().map(rejection).collect())
        });
        listed.unwrap_or_default()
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
    /// conflict nor are replaced by `tx_data` are kept, so `[]` accepts the other values. The transaction is rejected if
    /// those have changed since the latest call of [`Replica::rejections`]. The edit of a draft is resolved in its draft.
    ///
    /// # Errors
    /// As [`Replica::transact`]; `INVALID_ARGUMENT` if there is no such rejection.
    pub fn resolve(&self, id: TxId, tx_data: &str) -> Result<Pending> {
        let transact = self.resolution(id, tx_data)?;
        let description = transact.resolves.as_ref().and_then(|it| it.description.as_ref());
        let draft = description.map(|it| it.edited_draft.clone()).unwrap_or_default();
        self.enqueue(|tx_id| Input::Transact(protocol::Transact { tx_id, draft, ..transact }))
    }

    /// As [`Replica::resolve`], but also the edit of a draft is resolved in the database. To apply the edits of a draft
    /// that no longer exists, pass [`Rejection::tx_data`]. Edits of entities that the draft had created earlier cannot be
    /// applied, because their ids are not known. They stay in the rejection.
    ///
    /// # Errors
    /// As [`Replica::resolve`].
    pub fn resolve_in_database(&self, id: TxId, tx_data: &str) -> Result<Pending> {
        let transact = self.resolution(id, tx_data)?;
        self.enqueue(|tx_id| Input::Transact(protocol::Transact { tx_id, ..transact }))
    }

    /// The input that resolves the rejection `id`, without its own id.
    fn resolution(&self, id: TxId, tx_data: &str) -> Result<protocol::Transact> {
        let resolves = self.with(|driver| {
            let unknown = || Error::new(Code::InvalidArgument, "the replica has no rejection with this id");
            let found = driver.rejections.iter().find(|it| id_of(it) == id.0[..]).ok_or_else(unknown)?;
            let conflicts = driver.shown.get(&id.0[..]).unwrap_or(&found.conflicts).clone();
            Ok(Some(Settled { conflicts, ..found.clone() }))
        })?;
        let transact = TransactOptions { checked: true, ..TransactOptions::default() }.input(tx_data)?;
        Ok(protocol::Transact { resolves, ..transact })
    }
}

impl Driver {
    /// Applies a change of the list of rejections.
    pub(crate) fn keep(&mut self, dismissed: &[Bytes], added: Vec<Settled>) {
        if dismissed.is_empty() && added.is_empty() {
            return;
        }
        let dismissed: HashSet<&Bytes> = dismissed.iter().collect();
        self.rejections.retain(|settled| !dismissed.contains(&id_of(settled)));
        self.shown.retain(|id, _| !dismissed.contains(id));
        let positions: HashMap<Bytes, usize> = self.rejections.iter().map(id_of).zip(0..).collect();
        for settled in added {
            match positions.get(&id_of(&settled)) {
                Some(at) => self.rejections[*at] = settled,
                None => self.rejections.push(settled),
            }
        }
        self.status.send_modify(|status| status.rejections = self.rejections.len());
    }
}

fn id_of(settled: &Settled) -> Bytes {
    settled.outcome.as_ref().map(|outcome| outcome.tx_id.clone()).unwrap_or_default()
}

fn rejection(settled: Settled) -> Rejection {
    let v1::LiveOutcome { tx_id, outcome, .. } = settled.outcome.unwrap_or_default();
    let status = if let Some(Outcome::Rejected(status)) = outcome { status } else { Bytes::new() };
    let protocol::Description { reason, edits, edited_draft } = settled.description.unwrap_or_default();
    let named = |name: String| Some(name).filter(|name| !name.is_empty());
    let commit = named(settled.committed_draft).map(DraftAction::Commit);
    Rejection {
        id: TxId(tx_id[..].try_into().unwrap_or_default()),
        error: decode_error(status),
        reason,
        edits: edits.into_iter().map(edit).collect(),
        draft: named(edited_draft).map(DraftAction::Edit).or(commit),
        tx_data: text(settled.data),
        conflicts: settled.conflicts.into_iter().map(conflict).collect(),
    }
}

fn edit(edit: protocol::RejectedEdit) -> RejectedEdit {
    RejectedEdit {
        entity: value(edit.entity).unwrap_or_else(Edn::nil),
        attribute: Some(edit.attribute).filter(|name| !name.is_empty()).map(Keyword::new),
        value: value(edit.value),
        added: edit.added,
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
