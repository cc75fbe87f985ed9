//! Compares the datoms that were committed after a snapshot with what its transaction has read.
//!
//! Under a read policy, the outcome must not show whether a query has matched hidden datoms. So only visible datoms
//! conflict with a query, and changes of visibility are found from the log, without regard to what the predicates were
//! asked. The budget is spent in the same way.
//!
//! A check that has failed also fails for every later value of the database.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::ops::ControlFlow::{Break, Continue};

use annals_db::bootstrap::attr;
use annals_db::database::changes_everything;
use annals_db::reads::ReadSet;
use annals_db::{AttrId, Batch, Columns, Datom, Db, EntityId, Partition, Range, T};
use annals_edn::{Code, Error};
use annals_query::policy::{Influence, Visibility};
use annals_wire::error::CONFLICTS;

use super::conflict::{Cause, with_datom};
use super::token::Snapshot;

/// The work of one check, in datoms that are compared with the read set.
const BUDGET: usize = 1 << 20;
/// A datom costs once more for each so many ranges in the read set.
const RANGES_PER_DATOM: usize = 128;
/// The cost of looking at an entity whose visibility may have changed, and at each of its datoms.
const VISIBILITY_COST: usize = 16;
/// The budget for comparing the datoms after the first conflict, and the most transactions that its error lists.
const LISTING_BUDGET: usize = 1 << 17;
const MAX_LISTED: usize = 24;
/// The longest period that the transactions after a snapshot can span.
const MAX_AGE_MS: i64 = 10 * 60 * 1000;
/// The number of datoms that a policy is evaluated on at once.
const BATCH_DATOMS: usize = 1024;

struct Check<'a> {
    db: &'a Db,
    snapshot: T,
    policy: Option<&'a Visibility<'a>>,
    /// Any datom in this is a conflict.
    reads: ReadSet,
    /// A datom in this is a conflict if it is visible.
    restricted_reads: ReadSet,
    /// The attributes that read predicates have read.
    predicate_reads: ReadSet,
    /// The datoms in `restricted_reads` whose visibility is not known yet.
    pending: Vec<Datom>,
    compared_entities: BTreeSet<(T, EntityId)>,
    budget: usize,
    /// The transaction of the conflict that was found last.
    failed_at: Cell<T>,
}

/// Checks that all reads from `snapshot` would have the same results in `db`.
pub(super) fn check(snapshot: &Snapshot, db: &Db, policy: Option<&Visibility<'_>>) -> Result<(), Error> {
    snapshot.check_precedes(db)?;
    let ([reads, restricted_reads, predicate_reads], (_, t)) = (snapshot.finish(), snapshot.basis());
    if db
        .transaction(T(t.0 + 1))?
        .is_some_and(|next| db.last_instant().saturating_sub(next.instant) > MAX_AGE_MS)
    {
        return Err(Cause::TooOld.into());
    }
    let (pending, compared_entities) = Default::default();
    let mut check = Check {
        db,
        snapshot: t,
        policy,
        reads,
        restricted_reads,
        predicate_reads,
        pending,
        compared_entities,
        budget: BUDGET,
        failed_at: Cell::new(t),
    };
    let failure = db.visit_changes(t, |datom| check.compare(datom).map_or_else(Break, Continue))?;
    // In log order, so that the error does not depend on where the batches end.
    match check.judge_pending().and(failure.map_or(Ok(()), Err)) {
        Err(error) if error.code() == Code::BasisCollected => Err(Cause::TooOld.into()),
        Err(error) if is_conflict(&error) => Err(error.with(CONFLICTS, check.conflicts())),
        outcome => outcome,
    }
}

fn is_conflict(error: &Error) -> bool {
    matches!(error.detail("cause"), Some("data" | "schema"))
}

impl Check<'_> {
    /// Lists the transactions that conflict, so that a client can recognize its own. The list ends early if the budget does.
    ///
    /// Each is judged against the state just before it, so the list reveals only what one check for each would.
    fn conflicts(&mut self) -> String {
        (self.budget, self.pending, self.compared_entities) = (LISTING_BUDGET, Vec::new(), BTreeSet::new());
        let (db, mut found) = (self.db, vec![self.failed_at.get()]);
        drop(db.visit_changes(found[0], |datom| {
            self.snapshot = T(datom.t.0 - 1);
            if found.last() != Some(&datom.t)
                && self.compare(datom).and_then(|()| self.judge_pending()).is_err_and(|it| is_conflict(&it))
            {
                found.push(datom.t);
            }
            let is_full = found.len() == MAX_LISTED;
            if is_full || self.spend(VISIBILITY_COST).is_err() { Break(()) } else { Continue(()) }
        }));
        Vec::from_iter(found.iter().map(|t| t.0.to_string())).join(" ")
    }

    fn compare(&mut self, datom: &Datom) -> Result<(), Error> {
        self.spend(
            1 + (self.reads.regions().len() + self.restricted_reads.regions().len()) / RANGES_PER_DATOM,
        )?;
        if changes_everything(datom) {
            self.failed_at.set(datom.t);
            return Err(Cause::Schema.into());
        } else if self.reads.contains(&datom.as_ref()) {
            return Err(self.conflict(datom));
        }
        let Some(policy) = self.policy else { return Ok(()) };
        match policy.influence(datom) {
            Some(Influence::OwnEntity) => self.compare_visibility(policy, datom)?,
            None if !self.predicate_reads.contains(&datom.as_ref()) => {}
            _ => return Err(self.conflict(datom)),
        }
        if self.restricted_reads.contains(&datom.as_ref()) {
            self.pending.push(datom.clone());
        }
        if self.pending.len() < BATCH_DATOMS { Ok(()) } else { self.judge_pending() }
    }

    fn judge_pending(&mut self) -> Result<(), Error> {
        let pending = std::mem::take(&mut self.pending);
        let Some(policy) = self.policy.filter(|_| !pending.is_empty()) else { return Ok(()) };
        let before = policy.restrict(&self.db.at(self.snapshot)?)?;
        let first_shown = policy.restrict(self.db)?.shown(pending.clone())?.into_iter().next();
        for datom in &pending {
            // A predicate can hide a retraction although it has shown the assertion.
            if Some(datom) == first_shown.as_ref()
                || before.holds(datom.e, datom.a, &datom.v.as_ref())?.is_some()
            {
                return Err(self.conflict(datom));
            }
        }
        Ok(())
    }

    /// Fails if the transaction of `change` hides or reveals an earlier datom of its entity that was read, or may do so for
    /// a datom that was written.
    fn compare_visibility(&mut self, policy: &Visibility<'_>, change: &Datom) -> Result<(), Error> {
        let Datom { e, t, .. } = *change;
        if !self.compared_entities.insert((t, e)) {
            return Ok(());
        }
        self.spend(VISIBILITY_COST)?;
        let is_written = self.reads.entities().any(|(_, entities)| entities.binary_search(&e.0).is_ok())
            || self.reads.regions().iter().any(|region| region.entities.contains(&e.0));
        let (history, mut rows) = (self.db.at(T(t.0 - 1))?.history(), Batch::new(None));
        let (before, after) = (policy.restrict(&history)?, policy.restrict(&self.db.at(t)?)?);
        let differ =
            |datoms: Vec<Datom>| Ok::<_, Error>(before.shown(datoms.clone())? != after.shown(datoms)?);
        if policy.is_by_entity() && !differ(vec![Datom { a: attr::DOC, ..change.clone() }])? {
            return Ok(());
        } else if is_written && (e.counter() < history.next_counter() || e.partition() == Partition::EXPLICIT)
        {
            return Err(self.conflict(change));
        }
        let mut scan = history.scan(&Range::entity(e), Columns::ALL);
        while scan.next(&mut rows)? {
            self.spend(VISIBILITY_COST * rows.rows)?;
            let datom = |i: usize| Datom {
                e,
                a: AttrId(rows.a[i]),
                v: rows.v.get(i).to_value(),
                t: T(rows.t[i]),
                added: rows.added[i],
            };
            let is_read = |datom: &Datom| self.restricted_reads.contains(&datom.as_ref());
            if differ((0..rows.rows).map(datom).filter(is_read).collect())? {
                return Err(self.conflict(change));
            }
        }
        Ok(())
    }

    fn spend(&mut self, cost: usize) -> Result<(), Error> {
        self.budget = self.budget.checked_sub(cost).ok_or(Cause::TooOld)?;
        Ok(())
    }

    /// Names `datom` only if the caller can read it now.
    fn conflict(&self, datom: &Datom) -> Error {
        self.failed_at.set(datom.t);
        let shown = self.policy.map(|policy| policy.restrict(self.db)?.shown(vec![datom.clone()]));
        match shown.is_none_or(|shown| shown.is_ok_and(|datoms| !datoms.is_empty())) {
            true => with_datom(self.db, datom),
            false => Cause::Data.into(),
        }
    }
}
