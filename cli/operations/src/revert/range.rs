//! Reverts the data of a range of transactions, newest first, each with a transaction of its own.
//!
//! The command keeps no state. It derives the remaining steps from the log and the [`Record`] of each transaction, so it can
//! be repeated after any interruption.

use std::collections::HashSet;

use annals_client::With;
use annals_edn::counted;
use annals_edn::{Code, Error, Kind};
use annals_wire::v1::TimePoint;

use super::constraints::{AddedConstraints, restore, suspend};
use super::record::Record;
use super::speculate;
use crate::export::reader::Reader;
use crate::export::references::{is_transaction, is_users};
use crate::history::log::{Datom, Log, Transaction};
use crate::history::names::{Names, Stamp};
use crate::report::Progress;
use crate::report::note;
use crate::shell::{program, word};

/// The number of changes of each transaction that a preview has.
const MAX_SHOWN_CHANGES: usize = 20;
/// A dry run evaluates the newest reverts, up to this number of transactions and of changes.
const MAX_TRIED_STEPS: usize = 60;
const MAX_TRIED_CHANGES: usize = 200_000;

/// What remains to be done for a range.
pub struct Plan {
    /// The first t of the range.
    pub from: i64,
    /// The t after the last of the range.
    pub to: i64,
    /// Newest first.
    pub steps: Vec<Step>,
    /// The transactions that are reverted already, each with the t of its revert.
    pub done: Vec<(i64, i64)>,
    /// The latest t of the database.
    pub basis: i64,
    constraints: AddedConstraints,
}

/// A transaction that changed data.
pub struct Step {
    /// Its number, time and author.
    pub stamp: Stamp,
    /// The number of changes that its revert makes.
    pub change_count: usize,
    /// The first changes of its revert.
    pub shown: Vec<Datom>,
}

impl Plan {
    /// Reads the range, and holds one transaction at a time.
    pub async fn read(
        reader: &Reader<'_>,
        names: &Names,
        from: Option<TimePoint>,
        to: Option<TimePoint>,
    ) -> Result<Plan, Error> {
        let mut log = Log::open(reader, from, to).await?;
        let mut plan = Plan {
            from: i64::MAX,
            to: 0,
            steps: Vec::new(),
            done: Vec::new(),
            basis: log.basis_t().cast_signed(),
            constraints: AddedConstraints::default(),
        };
        while let Some(transaction) = log.next().await? {
            (plan.from, plan.to) = (plan.from.min(transaction.t), transaction.t + 1);
            plan.constraints.extend(&transaction);
            plan.steps.extend(Step::of(names, transaction));
        }
        Ok(plan)
    }

    /// Removes the transactions that are reverted, and their reverts. Returns the record of each remaining step.
    pub async fn drop_reverted(&mut self, reader: &Reader<'_>) -> Result<Vec<Record>, Error> {
        let (mut reverts, mut remaining) = (HashSet::new(), Vec::new());
        for step in std::mem::take(&mut self.steps) {
            if reverts.contains(&step.stamp.t) {
                continue;
            }
            let record = Record::read(reader, step.stamp.t).await?;
            // A transaction and its revert cancel out. If the revert was undone, that is a step of its own.
            let revert_in_range = record.reverts.last().copied().filter(|t| *t < self.to);
            if revert_in_range.is_some() || record.is_reverted(reader).await? {
                reverts.extend(revert_in_range);
                self.done.extend(record.reverts.last().map(|revert_t| (step.stamp.t, *revert_t)));
            } else {
                remaining.push((step, record));
            }
        }
        let (steps, records) = remaining.into_iter().rev().unzip();
        self.steps = steps;
        Ok(records)
    }

    /// A transaction after the range can have undone a revert without a [`Record`].
    pub fn warn_of_later_changes(&self) {
        let reverts: HashSet<i64> = self.done.iter().map(|(_, revert_t)| *revert_t).collect();
        let Some(oldest) = reverts.iter().min() else { return };
        if let Some(t) = (self.to.max(*oldest)..=self.basis).find(|t| !reverts.contains(t)) {
            note(format_args!(
                "warning: this skips what was reverted earlier, even if a transaction from t {t} on has restored it"
            ));
        }
    }

    /// Whether the constraints that the range has added may be off while its steps are committed.
    pub fn may_suspend_constraints(&self) -> bool {
        self.steps.last().is_none_or(|oldest| self.constraints.has_any_since(oldest.stamp.t))
    }

    /// Commits the steps. It restores suspended constraints also after a rejection, if the data permits that.
    pub async fn commit(&mut self, reader: &Reader<'_>, records: &[Record]) -> Result<(), Error> {
        let bar = Progress::start(
            Some(records.len() as u64),
            "{spinner} {pos}/{len} transactions{pace}",
            String::new(),
        );
        for (done, record) in records.iter().enumerate() {
            if let Err(error) = self.commit_step(reader, done, record).await {
                let is_rejected = matches!(error.kind(), Kind::Conflict | Kind::Incorrect | Kind::Forbidden);
                if is_rejected && let Err(failed) = restore(reader, self.from).await {
                    note(format_args!(
                        "warning: the constraints that the range added are off: {}",
                        failed.message()
                    ));
                }
                return Err(self.stopped(reader.database, done, error));
            }
            bar.inc(1);
        }
        restore(reader, self.from).await
    }

    async fn commit_step(&mut self, reader: &Reader<'_>, at: usize, record: &Record) -> Result<u64, Error> {
        let step = &self.steps[at];
        let outcome = record.commit(reader, &step.tx_data()).await;
        let Err(error) = &outcome else { return outcome };
        let suspension = self.constraints.take_suspension(reader, (self.from, step.stamp.t), error).await?;
        let Some(suspension) = suspension else { return outcome };
        suspend(reader, &suspension).await?;
        record.commit(reader, &step.tx_data()).await
    }

    /// Evaluates the first steps without committing them.
    pub async fn try_out(&mut self, reader: &Reader<'_>) -> Result<(), Error> {
        let (mut tried, mut changes) = (0, 0);
        for step in self.steps.iter().take(MAX_TRIED_STEPS) {
            changes += step.change_count;
            if tried > 0 && changes > MAX_TRIED_CHANGES {
                break;
            }
            tried += 1;
        }
        let after =
            |start: With| self.steps[..tried].iter().fold(start, |with, step| with.and(step.tx_data()));
        if let Some(oldest) = self.steps[..tried].last()
            && let Err(error) = speculate(reader, after(With::new())).await
        {
            let range = (self.from, oldest.stamp.t);
            let suspension = self.constraints.take_suspension(reader, range, &error).await?.ok_or(error)?;
            speculate(reader, after(With::new().and(suspension))).await?;
        }
        if tried < self.steps.len() {
            note(format_args!("conflicts were checked only for the newest {}", transactions(tried)));
        }
        note("nothing was written");
        Ok(())
    }

    /// Adds to the error of the step after the first `done` ones what has been reverted, and how to continue.
    fn stopped(&self, database: &str, done: usize, error: Error) -> Error {
        let (t, total) = (self.steps[done].stamp.t, transactions(self.steps.len()));
        let command =
            |to: i64| format!("'{} revert {} --from {} --to {to}'", program(), word(database), self.from);
        let cause = error.hint_text().map(|hint| format!("{hint}. ")).unwrap_or_default();
        let mut hint = format!(
            "{cause}Stopped at t {t}, after reverting {done} of {total}. Resume with {}",
            command(self.to)
        );
        if done + 1 < self.steps.len() {
            hint += &format!(", or keep t {t} and revert the earlier ones with {}", command(t));
        }
        let spanning = self.done.iter().filter(|(reverted, revert_t)| (*reverted..*revert_t).contains(&t));
        if error.code() == Code::RevertConflict
            && let Some((reverted, revert_t)) = spanning.max_by_key(|(_, revert_t)| *revert_t)
        {
            hint += &format!(
                ". If t {t} depends on t {reverted}, undo the revert of that with '{} revert {} {revert_t}', and resume with {}",
                program(),
                word(database),
                command(t + 1)
            );
        }
        error.hint(hint)
    }
}

impl Step {
    /// `None` if `transaction` changed only the schema or its own entity.
    fn of(names: &Names, mut transaction: Transaction) -> Option<Step> {
        let stamp = names.stamp(&transaction);
        transaction.drop_void_retractions();
        let own = transaction.entity();
        let is_data = |datoms: &&[Datom]| {
            // The writer rejects the revert of an excision, which must not pass unnoticed.
            datoms.iter().any(|datom| datom.a.as_str() == "db/excise")
                || (datoms[0].e != own && !is_definition(datoms))
        };
        let entities = || transaction.datoms.chunk_by(|x, y| x.e == y.e).filter(is_data);
        let change_count = entities().map(<[Datom]>::len).sum();
        let fields = entities().flat_map(|datoms| datoms.chunk_by(|x, y| x.a == y.a));
        // Retractions come first, also in the revert.
        let inverse = fields.flat_map(|datoms| datoms.iter().rev());
        let shown = inverse
            .take(MAX_SHOWN_CHANGES)
            .map(|datom| Datom { added: !datom.added, ..datom.clone() })
            .collect();
        (change_count > 0).then_some(Step { stamp, change_count, shown })
    }

    fn tx_data(&self) -> String {
        format!("[[:db/revert {} :keep-schema]]", self.stamp.t)
    }
}

/// Whether the datoms of one entity change the schema. If in doubt it is false, because the writer decides.
fn is_definition(datoms: &[Datom]) -> bool {
    let is_built_in = |datom: &&Datom| {
        datom.a.namespace().is_some_and(|it| it == "db" || it.starts_with("db."))
            && datom.a.as_str() != "db/doc"
    };
    let (e, mut built_in) = (datoms[0].e, datoms.iter().filter(is_built_in));
    // The deletion of an enum value is data.
    let is_deleted = datoms.iter().all(|datom| !datom.added);
    !(is_users(e) || is_transaction(e)) || built_in.any(|datom| !is_deleted || datom.a.as_str() != "db/ident")
}

fn transactions(count: usize) -> String {
    counted(count, "transaction")
}
