//! Hides data that was excised after the index root: it is still in the sources, but is not visible in any view.
//!
//! Rows are checked individually, at the same point and the same cost as filters, until the next index job removes
//! them. That job starts immediately. A value whose basis precedes an excision can no longer be obtained.

use std::sync::Arc;

use annals_edn::{Code, Error};

use super::{Db, View};
use crate::Result;
use crate::datoms::datom::{Datom, DatomRef};
use crate::datoms::id::{AttrId, EntityId, T};
use crate::datoms::range::{Batch, Columns, Range};
use crate::excision::Excision;
use crate::schema::Schema;
use crate::schema::built_in::attr;
use crate::transaction::TxBody;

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
    let excised: Result<Vec<bool>> =
        body.datoms.iter().map(|datom| is_excised(excisions, whole, &datom.as_ref())).collect();
    let excised = excised?;
    let is_nameless = |e: EntityId| excisions.iter().any(|excision| excision.takes_entity(e, body.t));
    if !excised.contains(&true) && !body.tempids.iter().any(|(_, e)| is_nameless(*e)) {
        return Ok(None);
    }
    let left = body.datoms.iter().zip(&excised).filter(|(_, excised)| !**excised);
    let datoms: Vec<Datom> = left.map(|(datom, _)| datom.clone()).collect();
    let tempids = body.tempids.iter().filter(|(_, e)| !is_nameless(*e)).cloned().collect();
    Ok(Some(TxBody { datoms, tempids, ..body.clone() }))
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
        // A retraction is excised if its fact was asserted before the cutoff. Without history the assertion t is
        // unknown, so every retraction up to the excision is removed.
        let then = whole.with_view(View { as_of: Some(T(row.t.0 - 1)), ..View::default() });
        let began = then.holds(row.e, row.a, &row.v)?;
        if began.map_or(row.t <= excision.t, |t| excision.is_early(t)) {
            return Ok(true);
        }
    }
    Ok(false)
}
