//! The transactions of the application: they are predicted, checked and queued.

use std::collections::BTreeSet;
use std::sync::Arc;

use annals_db::{EntityId, TxBody};
use annals_edn::{Code, Error};
use annals_wire::{Message, encode_error, v1 as wire};

use super::Replica;
use crate::checks::Shown;
use crate::components::Replacements;
use crate::drafts::{self, Draft, Revision};
use crate::ids::DRAFTS;
use crate::lineage::{counter_of, entities_in};
use crate::queue::Entry;
use crate::v1::draft_command::Command;
use crate::v1::{DraftCommand, FORMAT, Intent, PendingWrite, QueueEntry, Queued, Transact};
use crate::{Result, checks, forms};

/// The maximum size of a transaction. A larger one would not fit into a request, and would block the queue.
const MAX_ENTRY_BYTES: usize = 8 << 20;
/// The maximum number of transactions in the queue. Every update replays all of them.
const MAX_PENDING: usize = 10_000;

/// How an entry is checked.
#[derive(Default)]
pub(super) struct Checks {
    /// Whether the values that its prediction replaces are checked.
    pub(super) of_prediction: bool,
    /// Those of a rejected transaction, which take precedence.
    pub(super) inherited: Vec<wire::Value>,
    /// The conflicts that it resolves.
    pub(super) shown: Vec<Shown>,
}

impl Replica {
    pub(super) fn transact(&mut self, mut transact: Transact) -> Result<()> {
        if let Some(rejection) = transact.resolves.take() {
            return self.resolve(&rejection, transact);
        }
        let Transact { tx_id, data, strong, checked, draft, label, has_handler, .. } = transact;
        let (id, forms) = (forms::tx_id(&tx_id)?, forms::parse(data)?);
        let intent = Some(Intent { label, has_handler, ..Intent::default() });
        if draft.is_empty() {
            let checks = Checks { of_prediction: checked, ..Checks::default() };
            return self.enqueue(id, QueueEntry { intent, ..entry_of(forms, strong) }, checks);
        }
        let (revision, tempids) = self.revise(&Draft::read(&self.prediction.db, &draft)?, id, forms)?;
        self.enqueue(id, QueueEntry { intent, strong, ..revision.entry(id)? }, Checks::default())?;
        self.step.output.queued.iter_mut().for_each(|queued| queued.tempids.clone_from(&tempids));
        Ok(())
    }

    /// The effects of the transaction `id` on the view of `draft`, and the ids of its tempids.
    pub(super) fn revise(
        &mut self,
        draft: &Draft<'_>,
        id: u128,
        mut forms: Vec<wire::Value>,
    ) -> Result<(Revision, Vec<wire::Tempid>)> {
        let (view, _) = draft.view(&self.prediction.db, &mut self.predictor)?;
        forms.iter_mut().for_each(|form| self.predictor.make_current(form));
        let name = |tempid: &Arc<str>| (DRAFTS, format!("{}{tempid}", drafts::tempid_prefix(id)).into());
        let body = self.predictor.evaluate(&view, forms.clone(), self.step.now_ms, name)?;
        let replacements = Replacements::of(&view, &self.predictor, forms, &body)?;
        Ok((draft.extend(&view, &body, &replacements, &self.predictor.ids)?, tempids(&body)))
    }

    pub(super) fn draft(&mut self, DraftCommand { name, tx_id, command }: DraftCommand) -> Result<()> {
        let db = &self.prediction.db;
        let entry = match command.filter(|_| !name.is_empty()) {
            Some(Command::Create(more)) => {
                entry_of(drafts::create(&name, forms::tx_id(&tx_id)?, more)?, false)
            }
            Some(Command::Commit(_)) => Draft::read(db, &name)?.commit(db, &self.queue),
            Some(Command::Discard(_)) => entry_of(drafts::discard(&name), false),
            Some(Command::Remove(removed)) => {
                let revision = Draft::read(db, &name)?.remove(db, &removed.edits, &mut self.predictor)?;
                revision.entry(forms::tx_id(&tx_id)?)?
            }
            Some(Command::Diff(_)) => {
                self.step.output.edits = Draft::read(db, &name)?.diff(db, &mut self.predictor.ids);
                return Ok(());
            }
            None => return Err(Error::new(Code::InvalidArgument, "a draft needs a name and a command")),
        };
        self.enqueue(forms::tx_id(&tx_id)?, entry, Checks::default())
    }

    pub(super) fn enqueue(&mut self, id: u128, mut stored: QueueEntry, checks: Checks) -> Result<()> {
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
        // A resolution may have the ids, and so the points and the era, of its rejection.
        let era = if stored.made_on.is_empty() { self.confirmed.lineage.era } else { stored.era };
        let checked = checks.of_prediction;
        stored.intent = self.with_organization(stored.intent.take().unwrap_or_default());
        let entry = Entry::new(QueueEntry { format: FORMAT, tx_id, incarnation, era, ..stored })?;
        let predicted =
            (checked || !strong).then(|| self.prediction.evaluate(&entry, &self.queue, &mut self.predictor));
        let body = predicted.clone().filter(|_| checked).transpose()?;
        let entry = Entry::new(self.anchored(self.with_checks(entry, body.as_deref(), checks)?))?;
        let mut queued = Queued { entry: entry.stored.encode_to_vec().into(), ..Queued::default() };
        if queued.entry.len() > MAX_ENTRY_BYTES {
            let message =
                format!("the transaction has {} bytes; the maximum is {MAX_ENTRY_BYTES}", queued.entry.len());
            return Err(
                Error::new(Code::TransactionTooLarge, message).hint("split it into several transactions")
            );
        }
        match predicted.filter(|_| !strong) {
            Some(_) if !entry.fits(&self.confirmed) => {
                let message =
                    "the transaction was made before a restore of the database, or for another organization";
                queued.unpredicted = encode_error(&Error::new(Code::Diverged, message));
            }
            Some(Ok(body)) => {
                queued.tempids = tempids(&body);
                self.step.added.extend_from_slice(&body.datoms);
                self.prediction.push(id, body)?;
            }
            Some(Err(error)) => queued.unpredicted = encode_error(&error),
            None => {}
        }
        self.queue.entries.push_back(entry);
        self.rejections.follow_data();
        self.step.output.queued = Some(queued);
        Ok(())
    }

    /// `intent` with the current organization, unless it has one. An empty intent is not stored.
    fn with_organization(&self, mut intent: Intent) -> Option<Intent> {
        let current = self.link.organization.as_ref().or(self.confirmed.lineage.organization.as_ref());
        intent.organization = intent.organization.or_else(|| current.cloned());
        (intent != Intent::default()).then_some(intent)
    }

    /// `entry` with the forms `inherited`, and those that check the other values that `body`, its prediction, replaces
    /// or retracts.
    fn with_checks(
        &self,
        entry: Entry,
        body: Option<&TxBody>,
        Checks { inherited, shown, .. }: Checks,
    ) -> Result<QueueEntry> {
        let db = &self.prediction.db;
        let mut checks = Vec::new();
        if let Some(body) = body {
            let forms = self.prediction.forms_of(&entry, &self.queue)?;
            let replacements = Replacements::of(db, &self.predictor, forms, body)?;
            checks = checks::of_prediction(db, body, &replacements, &self.predictor.ids);
            shown.into_iter().for_each(|conflict| conflict.enforce(db, body, &mut checks));
        }
        let mut entry = entry.stored;
        let fields: BTreeSet<_> = inherited.iter().map(|check| checks::field(db, check)).collect();
        checks.retain(|check| !fields.contains(&checks::field(db, check)));
        self.predictor.make_durable(&mut checks, db, &self.queue)?;
        checks.extend(inherited);
        entry.checks += checks.len() as u32;
        entry.excised_t = if entry.checks > 0 { self.confirmed.excised_t() } else { 0 };
        entry.forms.get_or_insert_default().values.extend(checks);
        Ok(entry)
    }

    /// `entry` with the earliest point of the history at which its entities are known to exist.
    fn anchored(&self, mut entry: QueueEntry) -> QueueEntry {
        let entities = entities_in(&mut entry.forms.get_or_insert_default().values);
        entry.is_independent = entities.is_empty() && entry.made_on.is_empty();
        let point = self.point_with(&entities).filter(|point| !entry.made_on.contains(point));
        entry.made_on.extend(point);
        entry
    }

    pub(super) fn point_with(&self, entities: &BTreeSet<EntityId>) -> Option<wire::HistoryPoint> {
        // Attributes and transactions have counters of their own.
        let newest = entities.iter().map(|e| counter_of(*e).unwrap_or(u64::MAX)).max();
        self.confirmed.lineage.point_with(newest.unwrap_or(0)).or_else(|| self.confirmed.point())
    }

    pub(super) fn list_pending(&self) -> Vec<PendingWrite> {
        let of = |entry: &Entry| {
            let mut forms =
                self.prediction.forms_of(entry, &self.queue).unwrap_or_else(|_| entry.forms().to_vec());
            forms.truncate(forms.len().saturating_sub(entry.stored.checks as usize));
            let (tx_id, data) = (entry.stored.tx_id.clone(), Some(forms::data(forms)));
            PendingWrite { tx_id, data, predicted: self.prediction.has(entry.id) }
        };
        self.queue.entries.iter().map(of).collect()
    }

    pub(super) fn withdraw(&mut self, id: u128) {
        if self.queue.entries.iter().any(|entry| entry.id == id && !entry.is_stored) {
            self.queue.remove(id);
            self.rebase(Some(Vec::new()));
        }
    }
}

pub(super) fn entry_of(values: Vec<wire::Value>, strong: bool) -> QueueEntry {
    QueueEntry { forms: Some(wire::ValueList { values }), strong, ..QueueEntry::default() }
}

fn tempids(body: &TxBody) -> Vec<wire::Tempid> {
    body.tempids.iter().map(|(name, e)| wire::Tempid { name: name.to_string(), entity: e.0 }).collect()
}
