//! The transactions of the application: they are predicted, queued, and reported when they settle.

use std::sync::Arc;

use annals_db::{Keyword, TxBody, Value};
use annals_edn::{Code, Error};
use annals_wire::db::{value_from_wire, value_to_wire};
use annals_wire::v1::live_outcome::Outcome;
use annals_wire::v1::value::Kind;
use annals_wire::{Message, encode_error, v1 as wire};

use super::Replica;
use crate::drafts::{self, Draft};
use crate::ids::DRAFTS;
use crate::prediction::checks;
use crate::queue::Entry;
use crate::v1::draft_command::Command;
use crate::v1::{Conflict, DraftCommand, Edit, FORMAT, QueueEntry, Queued, Settled, Transact};
use crate::{Result, forms};

/// The maximum size of a transaction. A larger one would not fit into a request, and would block the queue.
const MAX_ENTRY_BYTES: usize = 8 << 20;
/// The maximum number of transactions in the queue. Every update replays all of them.
const MAX_PENDING: usize = 10_000;

impl Replica {
    pub(super) fn transact(&mut self, transact: Transact) -> Result<()> {
        let Transact { tx_id, data, strong, checked, draft } = transact;
        let (id, mut forms) = (forms::tx_id(&tx_id)?, forms::parse(data)?);
        if draft.is_empty() {
            return self.enqueue(id, forms, strong, checked);
        }
        let draft = Draft::read(&self.prediction.db, &draft)?;
        let (view, _) = draft.view(&self.prediction.db, &mut self.predictor)?;
        forms.iter_mut().for_each(|form| self.predictor.make_current(form));
        // The tempids of different transactions must not meet in the draft.
        let name = |tempid: &Arc<str>| (DRAFTS, format!("{id:032x}/{tempid}").into());
        let body = self.predictor.evaluate(&view, forms, self.step.now_ms, name)?;
        let forms = draft.extend(&view, &body, id, &self.predictor.ids)?;
        self.enqueue(id, forms, strong, false)?;
        self.step.output.queued.iter_mut().for_each(|queued| queued.tempids = tempids(&body));
        Ok(())
    }

    pub(super) fn draft(&mut self, DraftCommand { name, tx_id, command }: DraftCommand) -> Result<()> {
        let db = &self.prediction.db;
        let forms = match command.filter(|_| !name.is_empty()) {
            Some(Command::Create(more)) => drafts::create(&name, forms::tx_id(&tx_id)?, more)?,
            Some(Command::Commit(_)) => Draft::read(db, &name)?.commit(db, &self.queue)?,
            Some(Command::Discard(_)) => drafts::discard(&name),
            Some(Command::Diff(_)) => {
                self.step.output.edits = Draft::read(db, &name)?.diff(db, &mut self.predictor.ids);
                return Ok(());
            }
            None => return Err(Error::new(Code::InvalidArgument, "a draft needs a name and a command")),
        };
        self.enqueue(forms::tx_id(&tx_id)?, forms, false, false)
    }

    fn enqueue(&mut self, id: u128, mut forms: Vec<wire::Value>, strong: bool, checked: bool) -> Result<()> {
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
        self.predictor.make_durable(&mut forms, &self.prediction.db, &self.queue)?;
        let (tx_id, incarnation, forms) =
            (forms::id_bytes(id), self.confirmed.incarnation(), Some(wire::ValueList { values: forms }));
        let mut entry =
            Entry::new(QueueEntry { format: FORMAT, tx_id, forms, strong, checks: 0, incarnation })?;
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

    /// `entry` with the forms that check the values that `body`, its prediction, replaces.
    fn with_checks(&self, Entry { mut stored, .. }: Entry, body: &TxBody) -> Result<Entry> {
        let mut checks = checks(&self.prediction.db, body, &self.predictor.ids);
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
        if let Some(Outcome::Rejected(_)) = outcome.outcome {
            let resolved = entry.resolved(|tx, name| self.queue.committed_id(tx, name));
            let mut forms = resolved.unwrap_or_else(|_| entry.forms().to_vec());
            let checks = forms.split_off(forms.len().saturating_sub(entry.stored.checks as usize));
            settled.conflicts = checks.iter().filter_map(|check| self.conflict(check)).collect();
            settled.data = Some(forms::data(forms));
        }
        settled
    }

    /// The conflict that makes the form `check` fail on the confirmed data, if there is one.
    fn conflict(&self, check: &wire::Value) -> Option<Conflict> {
        let [_, e, wire::Value { kind: Some(Kind::KeywordValue(attribute)) }, base, value] =
            forms::items(check)
        else {
            return None;
        };
        let (db, e) = (self.confirmed.db(), forms::entity_of(e)?);
        let a = db.schema().attribute_of(&Keyword::new(attribute.as_str()))?.id;
        let theirs: Option<Value> = db.values(e, a).ok()?.pop().map(|(value, _)| value);
        let expected = value_from_wire(base).ok()?;
        let base = expected.as_ref().map(|_| base.clone());
        let mine = Some(Edit { entity: e.0, attribute: attribute.clone(), base, value: Some(value.clone()) });
        (theirs != expected)
            .then(|| Conflict { mine, theirs: theirs.map(|value| value_to_wire(value.as_ref())) })
    }
}

fn tempids(body: &TxBody) -> Vec<wire::Tempid> {
    body.tempids.iter().map(|(name, e)| wire::Tempid { name: name.to_string(), entity: e.0 }).collect()
}
