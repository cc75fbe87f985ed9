//! The rejected transactions, which the records keep until the application dismisses or resolves them.

use std::collections::{BTreeSet, VecDeque};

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
    /// The ids of those that the driver has.
    reported: BTreeSet<Bytes>,
    /// Whether those have details that are now erased.
    is_outdated: bool,
    /// Whether the list, or the queue that may resolve some of it, has changed since the last report.
    pub(crate) has_changed: bool,
}

impl Rejections {
    pub(crate) fn apply(&mut self, record: &Record) {
        if record.is_snapshot {
            self.is_outdated |=
                self.all.iter().zip(&record.rejections).any(|(x, y)| id(x) == id(y) && x != y);
            self.clear();
        }
        self.has_changed |= !record.dismissed.is_empty() || !record.rejections.is_empty();
        // One record can have a rejection and the outcome of its resolution.
        self.all.extend(record.rejections.iter().cloned());
        if !record.dismissed.is_empty() {
            let dismissed: BTreeSet<&Bytes> = record.dismissed.iter().collect();
            self.all.retain(|rejection| !dismissed.contains(&id(rejection)));
        }
        self.all.drain(..self.all.len().saturating_sub(MAX_REJECTIONS));
    }

    pub(crate) fn clear(&mut self) {
        self.all.clear();
        self.has_changed = true;
    }

    pub(crate) fn all(&self) -> Vec<Settled> {
        self.all.iter().cloned().collect()
    }

    /// Erases the values that came from the server, because some must disappear. Conflicts get their values from `db`.
    pub(crate) fn forget_reasons(&mut self, db: &Db) {
        for rejection in &mut self.all {
            rejection.outcome.iter_mut().for_each(forget_reason);
            forget_values(db, rejection);
        }
        (self.is_outdated, self.has_changed) = (true, true);
    }

    /// Adds the changes since the last report to `output`. A rejection is hidden while `queue` has its resolution.
    pub(crate) fn report(&mut self, queue: &Queue, output: &mut Output) {
        if !std::mem::take(&mut self.has_changed) || (self.all.is_empty() && self.reported.is_empty()) {
            return;
        }
        if std::mem::take(&mut self.is_outdated) {
            output.dismissed.extend(std::mem::take(&mut self.reported));
        }
        let resolved: BTreeSet<&Bytes> = queue.entries.iter().map(|entry| &entry.stored.resolves).collect();
        let mut old = std::mem::take(&mut self.reported);
        for rejection in self.all.iter().filter(|rejection| !resolved.contains(&id(rejection))) {
            if self.reported.insert(id(rejection)) && !old.remove(&id(rejection)) {
                output.rejections.push(rejection.clone());
            }
        }
        output.dismissed.extend(old);
    }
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
