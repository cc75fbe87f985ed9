//! The transactions of the application: they are predicted, queued, and reported when they settle.

use std::sync::Arc;

use annals_db::TxBody;
use annals_edn::{Code, Error};
use annals_wire::v1::live_outcome::Outcome;
use annals_wire::{Message, encode_error, v1 as wire};

use super::Replica;
use crate::drafts::{self, Draft};
use crate::ids::DRAFTS;
use crate::queue::Entry;
use crate::v1::draft_command::Command;
use crate::v1::{DraftCommand, FORMAT, QueueEntry, Queued, Settled, Transact};
use crate::{Result, checks, forms};

/// The maximum size of a transaction. A larger one would not fit into a request, and would block the queue.
const MAX_ENTRY_BYTES: usize = 8 << 20;
/// The maximum number of transactions in the queue. Every update replays all of them.
const MAX_PENDING: usize = 10_000;

impl Replica {
    pub(super) fn transact(&mut self, transact: Transact) -> Result<()> {
        let Transact { tx_id, data, strong, checked, draft } = transact;
        let (id, mut forms) = (forms::tx_id(&tx_id)?, forms::parse(data)?);
        if draft.is_empty() {
            return self.enqueue(id, entry_of(forms, strong), checked);
        }
        let draft = Draft::read(&self.prediction.db, &draft)?;
        let (view, _) = draft.view(&self.prediction.db, &mut self.predictor)?;
        forms.iter_mut().for_each(|form| self.predictor.make_current(form));
        // The tempids of different transactions must not meet in the draft.
        let name = |tempid: &Arc<str>| (DRAFTS, format!("{id:032x}/{tempid}").into());
        let body = self.predictor.evaluate(&view, forms, self.step.now_ms, name)?;
        let forms = draft.extend(&view, &body, id, &self.predictor.ids)?;
        self.enqueue(id, entry_of(forms, strong), false)?;
        self.step.output.queued.iter_mut().for_each(|queued| queued.tempids = tempids(&body));
        Ok(())
    }

    pub(super) fn draft(&mut self, DraftCommand { name, tx_id, command }: DraftCommand) -> Result<()> {
        let db = &self.prediction.db;
        let entry = match command.filter(|_| !name.is_empty()) {
            Some(Command::Create(more)) => {
                entry_of(drafts::create(&name, forms::tx_id(&tx_id)?, more)?, false)
            }
            Some(Command::Commit(_)) => Draft::read(db, &name)?.commit(db, &self.queue),
            Some(Command::Discard(_)) => entry_of(drafts::discard(&name), false),
            Some(Command::Diff(_)) => {
                self.step.output.edits = Draft::read(db, &name)?.diff(db, &mut self.predictor.ids);
                return Ok(());
            }
            None => return Err(Error::new(Code::InvalidArgument, "a draft needs a name and a command")),
        };
        self.enqueue(forms::tx_id(&tx_id)?, entry, false)
    }

    fn enqueue(&mut self, id: u128, mut stored: QueueEntry, checked: bool) -> Result<()> {
        if id == DRAFTS || self.queue.contains(id) || self.queue.outcome(id).is_some() {
            return Err(Error::new(Code::TransactionIdReused, "another transaction has this id"));
        }
        if self.queue.entries.len() >= MAX_PENDING {
            return Err(Error::new(
                Code::Overloaded,
                format!("{MAX_PENDING} transactions are already pending"),
            )
            .hint("this one was not queued; retry when the replica has reached a server"));
        }
        let (strong, forms) = (stored.strong, &mut stored.forms.get_or_insert_default().values);
        self.predictor.make_durable(forms, &self.prediction.db, &self.queue)?;
        let (tx_id, incarnation) = (forms::id_bytes(id), self.confirmed.incarnation());
        let mut entry = Entry::new(QueueEntry { format: FORMAT, tx_id, incarnation, ..stored })?;
        let predicted =
            (checked || !strong).then(|| self.prediction.evaluate(&entry, &self.queue, &mut self.predictor));
        if let Some(predicted) = predicted.as_ref().filter(|_| checked) {
            entry = self.with_checks(entry, predicted.as_ref().map_err(Error::clone)?)?;
        }
        let mut queued = Queued { entry: entry.stored.encode_to_vec().into(), ..Queued::default() };
        if queued.entry.len() > MAX_ENTRY_BYTES {
            let message =
                format!("the transaction has {} bytes; the maximum is {MAX_ENTRY_BYTES}", queued.entry.len());
            return Err(
                Error::new(Code::TransactionTooLarge, message).hint("split it into several transactions")
            );
        }
        match predicted.filter(|_| !strong) {
            Some(Ok(body)) => {
                queued.tempids = tempids(&body);
                self.step.added.extend_from_slice(&body.datoms);
                self.prediction.push(id, body)?;
            }
            Some(Err(error)) => queued.unpredicted = encode_error(&error),
            None => {}
        }
        self.queue.entries.push_back(entry);
        self.step.output.queued = Some(queued);
        Ok(())
    }

    /// `entry` with the forms that check the values that `body`, its prediction, replaces or retracts.
    fn with_checks(&self, Entry { mut stored, .. }: Entry, body: &TxBody) -> Result<Entry> {
        let mut checks = checks::of_prediction(&self.prediction.db, body, &self.predictor.ids);
        self.predictor.make_durable(&mut checks, &self.prediction.db, &self.queue)?;
        stored.checks = checks.len() as u32;
        stored.forms.get_or_insert_default().values.extend(checks);
        Entry::new(stored)
    }

    pub(super) fn withdraw(&mut self, id: u128) {
        if self.queue.entries.iter().any(|entry| entry.id == id && !entry.is_stored) {
            self.queue.remove(id);
            self.rebase(Some(Vec::new()));
        }
    }

    /// The report of an entry that has left the queue with `outcome`.
    pub(super) fn settled(&self, entry: &Entry, outcome: &wire::LiveOutcome) -> Settled {
        let mut settled = Settled { outcome: Some(outcome.clone()), ..Settled::default() };
        if let Some(Outcome::Rejected(status)) = settled.outcome.as_mut().and_then(|it| it.outcome.as_mut()) {
            let resolved = entry.resolved(|tx, name| self.queue.committed_id(tx, name));
            let mut forms = resolved.unwrap_or_else(|_| entry.forms().to_vec());
            let added = forms.split_off(forms.len().saturating_sub(entry.stored.checks as usize));
            let db = self.confirmed.db();
            settled.conflicts = added.iter().filter_map(|form| checks::conflict(db, form)).collect();
            checks::translate(status, &settled.conflicts);
            settled.data = Some(forms::data(forms));
        }
        settled
    }
}

fn entry_of(values: Vec<wire::Value>, strong: bool) -> QueueEntry {
    QueueEntry { forms: Some(wire::ValueList { values }), strong, ..QueueEntry::default() }
}

fn tempids(body: &TxBody) -> Vec<wire::Tempid> {
    body.tempids.iter().map(|(name, e)| wire::Tempid { name: name.to_string(), entity: e.0 }).collect()
}
