//! The transactions that have failed: how they are reported, and how the application resolves them.

use std::collections::BTreeSet;
use std::mem::take;

use annals_db::EntityId;
use annals_edn::Code;
use annals_wire::v1::live_outcome::Outcome;
use annals_wire::{decode_error, encode_error, v1 as wire};

use super::Replica;
use super::writes::{Checks, entry_of};
use crate::description::describe;
use crate::drafts::{self, Draft, Revision};
use crate::lineage::entities_in;
use crate::merging::Merger;
use crate::queue::{Entry, deleted};
use crate::rejections::{self, has_checks, is_rejection};
use crate::resolution::{self, Rest};
use crate::v1::{Intent, QueueEntry, Record, Settled, Transact};
use crate::{Result, checks, forms};

impl Replica {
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
        let revision = Revision::parse(&forms, &added).filter(|_| is_here);
        if let Some(revision) =
            revision.as_ref().filter(|_| matches!(code, Code::CasFailed | Code::DatomsConflict))
        {
            *status = encode_error(&revision.conflict_error());
        }
        settled.data = Some(forms::data(forms));
        settled.intent.clone_from(&entry.stored.intent);
        settled.committed_draft = drafts::committed_by(&added).unwrap_or_default().to_owned();
        let keeps_checks = revision.is_some() || !settled.conflicts.is_empty();
        settled.checks = keeps_checks.then_some(wire::ValueList { values: added });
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

    /// Adds to `record` what becomes of the rejection that `entry` resolves, once that has an outcome. If `entry` has not
    /// taken over all its edits, the others stay listed.
    pub(super) fn finish_resolution(&self, entry: &Entry, record: &mut Record) {
        let QueueEntry { resolves, intent, .. } = &entry.stored;
        if resolves.is_empty() {
            return;
        }
        let is_partial = intent.as_ref().is_none_or(|intent| !intent.predecessors.contains(resolves));
        let (db, ids) = (self.confirmed.db(), &self.predictor.ids);
        let remainder = |mut rejection: Settled| {
            let rest = Revision::rejected(&rejection)?.take_inapplicable(&rejection, db, ids)?;
            rest.store_in(&mut rejection).ok().map(|()| rejection)
        };
        match is_partial.then(|| self.rejections.get(resolves)).flatten().cloned().and_then(remainder) {
            Some(rest) => record.rejections.push(rest),
            None => record.dismissed.push(resolves.clone()),
        }
    }

    /// Merges the new rejections in `record` with the listed ones.
    pub(super) fn merge_rejections(&self, record: &mut Record) {
        if record.rejections.iter().any(has_checks) {
            let (db, era) = (self.confirmed.db(), self.confirmed.lineage.era);
            Merger { db, predictor: &self.predictor, era }.merge(self.rejections.listed(&self.queue), record);
        }
    }

    /// Describes the rejections of this step, and adds the changes of the list to the output.
    pub(super) fn report_rejections(&mut self) {
        let Replica { rejections, queue, prediction, predictor, confirmed, step, .. } = self;
        let mut describe = |it| describe(it, &prediction.db, confirmed.lineage.era, &mut predictor.ids);
        for settled in step.output.settled.iter_mut().filter(|it| is_rejection(it)) {
            *settled = describe(take(settled));
        }
        rejections.report(queue, describe, &mut step.output);
    }

    pub(super) fn describe(&mut self, rejection: Settled) -> Settled {
        describe(rejection, &self.prediction.db, self.confirmed.lineage.era, &mut self.predictor.ids)
    }

    pub(super) fn resolve(&mut self, rejection: &Settled, transact: Transact) -> Result<()> {
        let Transact { tx_id, data, strong, checked, draft, label, has_handler, .. } = transact;
        let id = forms::tx_id(&tx_id)?;
        let mut resolution = forms::parse_with_prefix(data, &format!("annals/{id:x}/"))?;
        resolution.iter_mut().for_each(|form| self.predictor.make_current(form));
        let in_database = |Rest { forms, checks, shown }| {
            (entry_of(forms, strong), Checks { of_prediction: checked, inherited: checks, shown })
        };
        let mut is_partial = false;
        let (mut entry, checks) = match Revision::rejected(rejection) {
            Some(rejected) if !draft.is_empty() => {
                (self.resolve_in_draft(id, rejection, rejected, resolution)?.entry(id)?, Checks::default())
            }
            Some(mut rejected) if Revision::parse(&resolution, &[]).is_some() => {
                let (db, ids) = (&self.prediction.db, &self.predictor.ids);
                is_partial = rejected.take_inapplicable(rejection, db, ids).is_some();
                in_database(rejected.for_database(db, ids))
            }
            Some(_) => in_database(Rest { forms: resolution, ..Rest::default() }),
            None => in_database(self.resolve_in_database(rejection, resolution)?),
        };
        if !entities_in(&mut entry.forms.get_or_insert_default().values).is_disjoint(&entities_of(rejection))
        {
            (entry.made_on, entry.era) = (rejection.made_on.clone(), rejection.era);
        }
        let (resolves, mut intent) =
            (rejections::id(rejection), rejection.intent.clone().unwrap_or_default());
        intent.predecessors.extend((!is_partial).then(|| resolves.clone()));
        let label = if label.is_empty() { take(&mut intent.label) } else { label };
        let intent = Some(Intent { label, has_handler, ..intent });
        self.enqueue(id, QueueEntry { resolves, strong, intent, ..entry }, checks)?;
        self.rejections.has_changed = true;
        Ok(())
    }

    /// `resolution` is either data for the view of the draft, or that of `rejection`.
    fn resolve_in_draft(
        &mut self,
        id: u128,
        rejection: &Settled,
        rejected: Revision,
        resolution: Vec<wire::Value>,
    ) -> Result<Revision> {
        let name = rejected.draft.clone();
        let draft = Draft::read(&self.prediction.db, &name)?;
        // The conflicts follow the draft, so they disappear if a collaborator changes the value back.
        let has_conflicted = !rejection.conflicts.is_empty() || has_failed_check(rejection);
        let chosen = match Revision::parse(&resolution, &[]) {
            Some(repeated) => repeated,
            None if has_conflicted => self.revise(&draft.with_entities_of(&rejected), id, resolution)?.0,
            None => self.revise(&draft, id, resolution)?.0,
        };
        let shown = has_conflicted.then_some(&rejection.conflicts[..]);
        Ok(rejected.resolve(&draft, shown, chosen, &self.prediction.db, &mut self.predictor.ids))
    }

    /// The whole transaction that resolves `rejection`, which was not to edit a draft.
    fn resolve_in_database(&self, rejection: &Settled, resolution: Vec<wire::Value>) -> Result<Rest> {
        let mut rest = resolution::rest(&self.prediction.db, &self.predictor, rejection, &resolution)?;
        rest.forms.extend(resolution);
        // In another era, the ids of the conflicts may name other entities.
        rest.shown.retain(|_| rejection.era == self.confirmed.lineage.era);
        Ok(rest)
    }
}

fn has_failed_check(rejection: &Settled) -> bool {
    let outcome = rejection.outcome.as_ref().and_then(|it| it.outcome.as_ref());
    matches!(outcome, Some(Outcome::Rejected(status)) if decode_error(status.clone()).code() == Code::CasFailed)
}

/// The entities that the application can have from a rejection.
fn entities_of(rejection: &Settled) -> BTreeSet<EntityId> {
    let mut forms = forms::of_data(rejection.data.as_ref()).to_vec();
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
