//! Hides data that was excised after the index root: it is still in the sources, but is not visible in any view.
//!
//! Rows are checked individually, at the same point and the same cost as filters, until the next index job removes
//! them. That job starts immediately. A value whose basis precedes an excision can no longer be obtained.

use std::sync::Arc;

use annals_edn::{Code, Error};
use rustc_hash::FxHashSet;

use super::log_ahead::LogAhead;
use super::{Db, View};
use crate::Result;
use crate::datoms::datom::{Datom, DatomRef};
use crate::datoms::id::{AttrId, EntityId, T};
use crate::datoms::range::{Batch, Columns, Range};
use crate::excision::Excision;
use crate::novelty::EventFlags;
use crate::schema::Schema;
use crate::schema::built_in::attr;
use crate::transaction::TxBody;

/// The number of transactions that are read from the log at a time.
const LOG_BATCH: usize = 64;

/// Pending excisions, which no root has applied yet, oldest first. Never empty.
pub(super) type Excisions = Arc<[Arc<Excision>]>;

impl Db {
    /// The t of the last transaction with an excision, whether or not an index job has applied it; 0 if there is none.
    ///
    /// # Errors
    /// If the store fails.
    pub fn last_excision(&self) -> Result<T> {
        let (past, mut batch, mut last) = (self.unrestricted().history(), Batch::new(None), 0);
        let mut scan = past.scan(&Range::attr(attr::EXCISE), Columns::T);
        while scan.next(&mut batch)? {
            last = batch.t.iter().copied().fold(last, u64::max);
        }
        Ok(T(last))
    }

    /// True while the sources contain excised data, which the next index job removes.
    #[must_use]
    pub fn has_excised(&self) -> bool {
        self.excisions.is_some()
    }

    /// True if a filter, a restriction or an excision may hide individual rows.
    pub(super) fn hides(&self) -> bool {
        self.is_filtered() || self.is_restricted() || self.has_excised()
    }

    /// The excisions that no root has applied yet.
    pub(crate) fn excisions(&self) -> &[Arc<Excision>] {
        self.excisions.as_deref().unwrap_or_default()
    }

    /// This value with no view, filters, restriction or excisions applied.
    pub(crate) fn with_excised(&self) -> Db {
        Db { excisions: None, restriction: None, ..self.present() }
    }

    /// The pending excisions after `body`; `schema` is the schema after it.
    pub(super) fn excisions_after(&self, body: &TxBody, schema: &Schema) -> Option<Excisions> {
        if !body.excises() {
            return self.excisions.clone();
        }
        let more = Excision::all_of(body, schema).into_iter().map(Arc::new);
        Some(self.excisions().iter().cloned().chain(more).collect())
    }

    /// The excisions that are still pending for a root at `t`.
    pub(super) fn excisions_since(&self, t: T) -> Option<Excisions> {
        let left: Excisions = self.excisions().iter().filter(|excision| excision.t > t).cloned().collect();
        (!left.is_empty()).then_some(left)
    }

    /// # Errors
    /// `BASIS_COLLECTED` for a basis before an excision.
    pub(super) fn check_excised(&self, basis: T) -> Result<()> {
        if self.excisions().iter().all(|excision| excision.t <= basis) {
            return Ok(());
        }
        let message = format!("data that existed at t {} has since been excised", basis.0);
        Err(Error::new(Code::BasisCollected, message).with("t", basis.0))
    }

    /// Clears `keep` for the excised ones among `rows`, which must have all columns.
    pub(super) fn drop_excised(&self, rows: &Batch, keep: &mut [bool]) -> Result<()> {
        let Some(excisions) = &self.excisions else { return Ok(()) };
        let whole = self.with_excised();
        for (i, keep) in keep.iter_mut().enumerate().filter(|(_, keep)| **keep) {
            let (e, a, t) = (EntityId(rows.e[i]), AttrId(rows.a[i]), T(rows.t[i]));
            let row = DatomRef { e, a, v: rows.v.get(i), t, added: rows.added[i] };
            *keep = !is_excised(excisions, &whole, &row)?;
        }
        Ok(())
    }

    /// Calls `visit` for each datom of the transactions `first..=last` in the log, retractions before the assertions of
    /// the same transaction.
    pub(crate) fn visit_log(&self, first: T, last: T, mut visit: impl FnMut(&Datom)) -> Result<()> {
        let mut ahead = LogAhead::new(true);
        for start in (first.0.max(1)..=last.0).step_by(LOG_BATCH) {
            ahead.advance(self, T(start), T(last.0 + 1));
            for body in self.log(T(start), T(last.0 + 1), LOG_BATCH)? {
                body.datoms.iter().filter(|datom| !datom.added).for_each(&mut visit);
                body.datoms.iter().filter(|datom| datom.added).for_each(&mut visit);
            }
        }
        Ok(())
    }

    /// The transactions of `first..=last` that have lost a change to an excision, pending or applied, in order.
    /// Annotations and tempids do not count.
    pub(crate) fn partly_excised(&self, first: T, last: T) -> Result<Vec<T>> {
        let (mut found, mut last_excision) = (Vec::new(), None);
        for t in (first.0..=last.0).map(T) {
            if self.is_marked_as_lost(t, &mut last_excision)? || self.is_losing_part(t)? {
                found.push(t);
            }
        }
        Ok(found)
    }

    /// Whether the log row of `t` shows that a part of it was removed. `last_excision` caches [`Db::last_excision`].
    fn is_marked_as_lost(&self, t: T, last_excision: &mut Option<T>) -> Result<bool> {
        let row = self.base().filter(|_| t <= self.base_t()).map(|base| base.log.row(t)).transpose()?;
        let Some((leaf, row)) = row.flatten() else { return Ok(false) };
        if !TxBody::may_have_lost_changes(leaf.body_bytes(row))? {
            return Ok(false);
        }
        let last = last_excision.map_or_else(|| self.last_excision(), Ok)?;
        *last_excision = Some(last);
        // An earlier excision marks a transaction that asserts an excised fact again, although it loses no change.
        // Without history, the record of a later excision may be gone. So it is after a restore to an earlier t, but only
        // then has a marked row the digest of what remains.
        let is_after_excisions = self.options().keep_history && (1..t.0).contains(&last.0);
        Ok(!is_after_excisions || leaf.digest(row) == leaf.body(row)?.digest())
    }

    /// Whether a pending excision removes changes from `t`, other than the retractions that only end an excised fact.
    fn is_losing_part(&self, t: T) -> Result<bool> {
        if !self.has_excised() {
            return Ok(false);
        }
        let stored = self.with_excised();
        let Some(body) = stored.log(t, T(t.0 + 1), 1)?.pop() else { return Ok(false) };
        let changes = rest_of(&[], &stored, &body)?;
        let changes = changes.as_ref().unwrap_or(&body);
        let rest = rest_of(self.excisions(), &stored, changes)?;
        Ok(rest.is_some_and(|rest| rest.change_count() < changes.change_count()))
    }

    /// A log transaction without its excised data.
    pub(super) fn spared_of(&self, body: Arc<TxBody>) -> Result<Arc<TxBody>> {
        if !self.has_excised() {
            return Ok(body);
        }
        Ok(rest_of(self.excisions(), &self.with_excised(), &body)?.map_or(body, Arc::new))
    }

    /// Removes excised data, and datoms that the restriction hides, from a transaction before it is reported to the
    /// client that sent it.
    ///
    /// # Errors
    /// If the store fails.
    pub fn told(&self, body: TxBody) -> Result<TxBody> {
        self.permitted_of(Arc::unwrap_or_clone(self.spared_of(Arc::new(body))?))
    }
}

/// A transaction without the data that `excisions` remove; `None` if it has none. That data must be visible in `whole`.
pub(crate) fn rest_of(excisions: &[Arc<Excision>], whole: &Db, body: &TxBody) -> Result<Option<TxBody>> {
    let is_removed =
        |datom: &Datom| Ok(ends_excised(body, datom) || is_excised(excisions, whole, &datom.as_ref())?);
    let excised = body.datoms.iter().map(is_removed).collect::<Result<Vec<bool>>>()?;
    let is_nameless = |e: EntityId| excisions.iter().any(|excision| excision.takes_entity(e, body.t));
    if !excised.contains(&true) && !body.tempids.iter().any(|(_, e)| is_nameless(*e)) {
        return Ok(None);
    }
    let left = body.datoms.iter().zip(&excised).filter(|(_, excised)| !**excised);
    let datoms: Vec<Datom> = left.map(|(datom, _)| datom.clone()).collect();
    let tempids = body.tempids.iter().filter(|(_, e)| !is_nameless(*e)).cloned().collect();
    Ok(Some(TxBody { datoms, tempids, ..body.clone() }))
}

/// `flags` for a datom of `body`. The retraction of an excised fact has no history, even after a root has removed the
/// fact and the excision is no longer pending.
pub(super) fn flags_in(body: &TxBody, datom: &Datom, flags: EventFlags) -> EventFlags {
    EventFlags { unkept: flags.unkept || ends_excised(body, datom), ..flags }
}

/// True for a retraction whose fact `body` asserts again. The writer adds one only if that fact was excised.
pub(super) fn ends_excised(body: &TxBody, datom: &Datom) -> bool {
    let order = |other: &Datom| {
        let key = (other.e, other.a, other.added).cmp(&(datom.e, datom.a, true));
        key.then_with(|| other.v.cmp_index(&datom.v))
    };
    !datom.added && body.datoms.binary_search_by(order).is_ok()
}

/// True for the assertion and for the retraction of a fact that was excised.
fn is_excised(excisions: &[Arc<Excision>], whole: &Db, row: &DatomRef<'_>) -> Result<bool> {
    for excision in excisions.iter().filter(|excision| excision.names(row)) {
        if excision.is_early(row.t) {
            return Ok(true);
        }
        if row.added {
            continue;
        }
        // A retraction is excised if its fact was asserted before the cutoff.
        let then = whole.with_view(View { as_of: Some(T(row.t.0 - 1)), ..View::default() });
        let is_early = match then.holds(row.e, row.a, &row.v)? {
            Some(began) => excision.is_early(began),
            None => row.t <= excision.t && early_retractions(excision, whole)?.contains(&row.to_datom()),
        };
        if is_early {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The retractions from the cutoff up to the excision whose facts were asserted before the cutoff. Without history,
/// only the log has the assertion t. The first call reads that part of the log.
fn early_retractions<'a>(excision: &'a Excision, whole: &Db) -> Result<&'a FxHashSet<Datom>> {
    if let Some(known) = excision.retractions.get() {
        return Ok(known);
    }
    let (mut late_facts, mut early) = (FxHashSet::default(), FxHashSet::default());
    whole.visit_log(excision.before, excision.t, |datom| {
        if !excision.names(&datom.as_ref()) {
            return;
        }
        let fact = (datom.e, datom.a, datom.v.clone());
        if datom.added {
            late_facts.insert(fact);
        } else if !late_facts.remove(&fact) {
            early.insert(datom.clone());
        }
    })?;
    Ok(excision.retractions.get_or_init(|| early))
}
