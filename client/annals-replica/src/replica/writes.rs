//! The transactions of the application: they are predicted, queued, and reported when they settle.

use std::collections::BTreeSet;
use std::sync::Arc;

use annals_db::{EntityId, TxBody};
use annals_edn::{Code, Error};
use annals_wire::v1::live_outcome::Outcome;
use annals_wire::v1::transaction_data::Data;
use annals_wire::{Message, decode_error, encode_error, v1 as wire};

use super::Replica;
use crate::components::Replacements;
use crate::drafts::{self, Draft};
use crate::ids::DRAFTS;
use crate::lineage::{counter_of, entities_in};
use crate::queue::{Entry, deleted};
use crate::resolution::{self, Rest};
use crate::v1::draft_command::Command;
use crate::v1::{DraftCommand, FORMAT, PendingWrite, QueueEntry, Queued, Settled, Transact};
use crate::{Result, checks, forms, rejections};

/// The maximum size of a transaction. A larger one would not fit into a request, and would block the queue.
const MAX_ENTRY_BYTES: usize = 8 << 20;
/// The maximum number of transactions in the queue. Every update replays all of them.
const MAX_PENDING: usize = 10_000;

/// How an entry is checked.
#[derive(Default)]
struct Checks {
    /// Whether the values that its prediction replaces are checked.
    of_prediction: bool,
    /// Those of a rejected transaction, which take precedence.
    inherited: Vec<wire::Value>,
}

impl Replica {
    pub(super) fn transact(&mut self, transact: Transact) -> Result<()> {
        let Transact { tx_id, data, strong, checked, draft, resolves } = transact;
        let id = forms::tx_id(&tx_id)?;
        if let Some(rejection) = resolves {
            return self.resolve(id, rejection, data, (strong, checked));
        }
        let mut forms = forms::parse(data)?;
        if draft.is_empty() {
            let checks = Checks { of_prediction: checked, inherited: Vec::new() };
            return self.enqueue(id, entry_of(forms, strong), checks);
        }
        let draft = Draft::read(&self.prediction.db, &draft)?;
        let (view, _) = draft.view(&self.prediction.db, &mut self.predictor)?;
        forms.iter_mut().for_each(|form| self.predictor.make_current(form));
        // The tempids of different transactions must not meet in the draft.
        let name = |tempid: &Arc<str>| (DRAFTS, format!("{id:032x}/{tempid}").into());
        let body = self.predictor.evaluate(&view, forms.clone(), self.step.now_ms, name)?;
        let replacements = Replacements::of(&view, &self.predictor, forms, &body)?;
        let forms = draft.extend(&view, &body, &replacements, id, &self.predictor.ids)?;
        self.enqueue(id, entry_of(forms, strong), Checks::default())?;
        self.step.output.queued.iter_mut().for_each(|queued| queued.tempids = tempids(&body));
        Ok(())
    }

    fn resolve(
        &mut self,
        id: u128,
        rejection: Settled,
        data: Option<wire::TransactionData>,
        (strong, checked): (bool, bool),
    ) -> Result<()> {
        let mut resolution = forms::parse_with_prefix(data, &format!("annals/{id:x}/"))?;
        resolution.iter_mut().for_each(|form| self.predictor.make_current(form));
        let Rest { mut forms, checks } =
            resolution::rest(&self.prediction.db, &self.predictor, &rejection, &resolution)?;
        forms.extend(resolution);
        let (resolves, old) = (rejections::id(&rejection), entities_of(&rejection));
        let mut entry = QueueEntry { resolves, ..entry_of(forms, strong) };
        if !entities_in(&mut entry.forms.get_or_insert_default().values).is_disjoint(&old) {
            (entry.made_on, entry.era) = (rejection.made_on, rejection.era);
        }
        let checks = Checks { of_prediction: checked, inherited: checks };
        self.enqueue(id, entry, checks)?;
        self.rejections.has_changed = true;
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
        self.enqueue(forms::tx_id(&tx_id)?, entry, Checks::default())
    }

    fn enqueue(&mut self, id: u128, mut stored: QueueEntry, checks: Checks) -> Result<()> {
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
        let entry = Entry::new(QueueEntry { format: FORMAT, tx_id, incarnation, era, ..stored })?;
        let predicted =
            (checked || !strong).then(|| self.prediction.evaluate(&entry, &self.queue, &mut self.predictor));
        let body = predicted.clone().filter(|_| checked).transpose()?;
        let entry = Entry::new(self.anchored(self.with_checks(entry, body.as_deref(), checks.inherited)?))?;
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
                let message = "the transaction names entities from before the database was restored";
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
        self.step.output.queued = Some(queued);
        Ok(())
    }

    /// `entry` with the forms `inherited`, and those that check the other values that `body`, its prediction, replaces
    /// or retracts.
    fn with_checks(
        &self,
        entry: Entry,
        body: Option<&TxBody>,
        inherited: Vec<wire::Value>,
    ) -> Result<QueueEntry> {
        let db = &self.prediction.db;
        let mut checks = Vec::new();
        if let Some(body) = body {
            let forms = self.prediction.forms_of(&entry, &self.queue)?;
            let replacements = Replacements::of(db, &self.predictor, forms, body)?;
            checks = checks::of_prediction(db, body, &replacements, &self.predictor.ids);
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

    fn point_with(&self, entities: &BTreeSet<EntityId>) -> Option<wire::HistoryPoint> {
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

    /// The report of an entry that has left the queue with `outcome`.
    pub(super) fn settled(&self, entry: &Entry, outcome: &wire::LiveOutcome) -> Settled {
        let mut settled = Settled { outcome: Some(outcome.clone()), ..Settled::default() };
        let Some(Outcome::Rejected(status)) = settled.outcome.as_mut().and_then(|it| it.outcome.as_mut())
        else {
            return settled;
        };
        let resolved = entry.resolved(|tx, name| self.queue.committed_id(tx, name));
        let mut forms = resolved.unwrap_or_else(|_| entry.forms().to_vec());
        let added = forms.split_off(forms.len().saturating_sub(entry.stored.checks as usize));
        let (incarnation, fits) = (self.confirmed.incarnation(), entry.fits(&self.confirmed));
        let code = decode_error(status.clone()).code();
        // The server does not keep the reason for a rejection, so a resent entry gets `TX_ID_REUSED` instead.
        let has_diverged = code == Code::Diverged || (code == Code::TransactionIdReused && !fits);
        // Unless its ids are from this history, they would show the values of unrelated entities.
        let (is_here, is_evaluated) = match code {
            Code::CasFailed | Code::DatomsConflict | Code::CallConflict | Code::RevertConflict => {
                (true, entry.stored.draft.is_none())
            }
            _ if has_diverged && !entry.belongs_to(&incarnation) => {
                *status = encode_error(&deleted());
                (false, false)
            }
            Code::Diverged | Code::DbNotFound => (false, false),
            _ => (fits, false),
        };
        let conflicts =
            added.iter().filter(|_| is_here).filter_map(|form| checks::conflict(self.confirmed.db(), form));
        settled.conflicts = conflicts.collect();
        checks::translate(status, &settled.conflicts);
        settled.data = Some(forms::data(forms));
        settled.checks = (!settled.conflicts.is_empty()).then_some(wire::ValueList { values: added });
        if entry.predates_excision(self.confirmed.excised_t()) {
            rejections::forget_values(self.confirmed.db(), &mut settled);
        }
        settled.made_on = self.queue.points_for(entry, &incarnation);
        settled.era = if is_evaluated { self.confirmed.lineage.era } else { entry.stored.era };
        if entry.is_unmarked() && !fits {
            settled.made_on.push(wire::HistoryPoint { t: u64::MAX, ..Default::default() });
        } else if entry.is_unmarked() || !settled.conflicts.is_empty() {
            // The other users' values can be newer entities.
            settled.made_on.extend(self.point_with(&entities_of(&settled)));
        }
        settled
    }
}

fn entry_of(values: Vec<wire::Value>, strong: bool) -> QueueEntry {
    QueueEntry { forms: Some(wire::ValueList { values }), strong, ..QueueEntry::default() }
}

/// The entities that the application can have from a rejection.
fn entities_of(rejection: &Settled) -> BTreeSet<EntityId> {
    let data = rejection.data.clone().and_then(|data| data.data);
    let mut forms = if let Some(Data::Forms(list)) = data { list.values } else { Vec::new() };
    forms.extend(rejection.checks.iter().flat_map(|checks| checks.values.clone()));
    for conflict in &rejection.conflicts {
        forms.extend(
            conflict
                .mine
                .iter()
                .map(|mine| forms::entity(EntityId(mine.entity)))
                .chain(conflict.theirs.clone()),
        );
    }
    entities_in(&mut forms)
}

fn tempids(body: &TxBody) -> Vec<wire::Tempid> {
    body.tempids.iter().map(|(name, e)| wire::Tempid { name: name.to_string(), entity: e.0 }).collect()
}
