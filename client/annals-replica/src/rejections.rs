//! The rejected transactions, which the records keep until the application dismisses or resolves them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use annals_db::Db;
use annals_wire::v1::live_outcome::Outcome;
use bytes::Bytes;

use crate::checks;
use crate::queue::{Queue, forget_reason};
use crate::v1::{Output, Record, Settled};

/// As many as the queue can hold. Beyond this, the oldest are dropped.
const MAX_REJECTIONS: usize = 10_000;

/// The rejections, oldest first.
#[derive(Default)]
pub(crate) struct Rejections {
    all: VecDeque<Settled>,
    /// Those that the driver has, as they were described to it.
    reported: BTreeMap<Bytes, Settled>,
    /// Whether one of those may have been replaced.
    is_outdated: bool,
    /// Whether the list, the queue that may resolve some of it, or the data has changed since the last report.
    pub(crate) has_changed: bool,
}

impl Rejections {
    pub(crate) fn apply(&mut self, record: &Record) {
        if record.is_snapshot {
            self.clear();
        }
        self.has_changed |= !record.dismissed.is_empty() || !record.rejections.is_empty();
        let mut added: BTreeMap<Bytes, &Settled> = record.rejections.iter().map(|it| (id(it), it)).collect();
        for known in self.all.iter_mut().take_while(|_| !record.rejections.is_empty()) {
            if let Some(changed) = added.remove(&id(known)) {
                (*known, self.is_outdated) = (changed.clone(), true);
            }
        }
        // One record can have a rejection and the outcome of its resolution.
        self.all.extend(record.rejections.iter().filter(|it| added.contains_key(&id(it))).cloned());
        if !record.dismissed.is_empty() {
            let dismissed: BTreeSet<&Bytes> = record.dismissed.iter().collect();
            self.all.retain(|rejection| !dismissed.contains(&id(rejection)));
        }
        self.all.drain(..self.all.len().saturating_sub(MAX_REJECTIONS));
    }

    pub(crate) fn clear(&mut self) {
        self.all.clear();
        (self.is_outdated, self.has_changed) = (true, true);
    }

    pub(crate) fn all(&self) -> Vec<Settled> {
        self.all.iter().cloned().collect()
    }

    pub(crate) fn get(&self, tx_id: &Bytes) -> Option<&Settled> {
        self.all.iter().find(|rejection| id(rejection) == *tx_id)
    }

    /// Erases the values that came from the server, because some must disappear. Conflicts get their values from `db`.
    pub(crate) fn forget_reasons(&mut self, db: &Db) {
        for rejection in &mut self.all {
            rejection.outcome.iter_mut().for_each(forget_reason);
            forget_values(db, rejection);
        }
        (self.is_outdated, self.has_changed) = (true, true);
    }

    /// Notes that local results have changed, which conflicts follow.
    pub(crate) fn follow_data(&mut self) {
        self.has_changed |= self.all.iter().any(has_checks);
    }

    /// Those that the application sees. A rejection is hidden while `queue` has its resolution.
    pub(crate) fn listed<'a>(&'a self, queue: &'a Queue) -> impl Iterator<Item = &'a Settled> {
        let resolved = queue.entries.iter().map(|entry| &entry.stored.resolves);
        let resolved: BTreeSet<&Bytes> = resolved.filter(|id| !id.is_empty()).collect();
        self.all.iter().filter(move |rejection| !resolved.contains(&id(rejection)))
    }

    /// Adds the changes since the last report to `output`.
    pub(crate) fn report(
        &mut self,
        queue: &Queue,
        mut describe: impl FnMut(Settled) -> Settled,
        output: &mut Output,
    ) {
        if !std::mem::take(&mut self.has_changed) || (self.all.is_empty() && self.reported.is_empty()) {
            return;
        }
        let is_outdated = std::mem::take(&mut self.is_outdated);
        let (mut old, mut reported) = (std::mem::take(&mut self.reported), BTreeMap::new());
        for rejection in self.listed(queue) {
            let current = match old.remove(&id(rejection)) {
                Some(known) if !is_outdated && !has_checks(rejection) => known,
                known => {
                    let current = describe(rejection.clone());
                    output.rejections.extend((known.as_ref() != Some(&current)).then(|| current.clone()));
                    current
                }
            };
            reported.insert(id(rejection), current);
        }
        self.reported = reported;
        output.dismissed.extend(old.into_keys());
    }
}

/// Whether `rejection` has, or has had, conflicts, or can get some as the edit of a draft.
pub(crate) fn has_checks(rejection: &Settled) -> bool {
    rejection.checks.is_some() || !rejection.conflicts.is_empty()
}

/// Erases the values that the checks of `rejection` have compared. Its conflicts get their values from `db`.
pub(crate) fn forget_values(db: &Db, rejection: &mut Settled) {
    rejection.conflicts.iter_mut().for_each(|conflict| checks::forget_values(db, conflict));
    rejection.checks.iter_mut().for_each(|it| it.values.retain(|check| !checks::is_of_value(check)));
}

/// The id of the transaction.
pub(crate) fn id(settled: &Settled) -> Bytes {
    settled.outcome.as_ref().map(|outcome| outcome.tx_id.clone()).unwrap_or_default()
}

pub(crate) fn is_rejection(settled: &Settled) -> bool {
    settled.outcome.as_ref().is_some_and(|it| matches!(it.outcome, Some(Outcome::Rejected(_))))
}
