//! Filtered database values, in which predicates hide datoms.
//!
//! A filter is evaluated on whole batches of visible rows, after retractions are applied. A filtered current value
//! therefore equals a filtered as-of view of the same t. Idents belong to the schema and are never hidden; lookup refs
//! resolve through visible datoms only. Counts for planning ignore filters, so they are upper bounds.

use std::sync::Arc;

use smallvec::SmallVec;

use super::{Db, View};
use crate::Result;
use crate::datoms::column::Column;
use crate::datoms::datom::Datom;
use crate::datoms::id::{AttrId, EntityId, T};
use crate::datoms::order::Index;
use crate::datoms::range::{Batch, Columns, PackedProbe, Range};
use crate::datoms::value::{Value, ValueRef};
use crate::transaction::TxBody;

/// A predicate on datoms. It must return the same result for the same rows of the same value.
pub trait Filter: Send + Sync {
    /// Returns one boolean per row of `rows`, true if the row is visible. All five columns are filled. `db` is the
    /// value without filters and without `since`, because a predicate may depend on older facts about an entity.
    ///
    /// # Errors
    /// Errors from the predicate; store errors.
    fn keep(&self, db: &Db, rows: &Batch) -> Result<Vec<bool>>;

    /// A string that identifies the predicate.
    fn name(&self) -> &str;
}

/// The predicates of one value, all of which must hold.
pub(super) type Filters = Arc<[Arc<dyn Filter>]>;

/// The cost of a point read, in rows scanned.
const POINT_READ: u64 = 16;

impl Db {
    /// Returns this value with `filter` added to its existing filters.
    #[must_use]
    pub fn filtered(&self, filter: Arc<dyn Filter>) -> Db {
        let held = self.filters.iter().flat_map(|held| held.iter().cloned());
        Db { filters: Some(held.chain([filter]).collect()), ..self.clone() }
    }

    /// True when some datoms may be hidden by a filter.
    #[must_use]
    pub fn is_filtered(&self) -> bool {
        self.filters.is_some()
    }

    /// The same value and view without filters.
    #[must_use]
    pub fn unfiltered(&self) -> Db {
        Db { filters: None, ..self.clone() }
    }

    /// The names of its filters, in the order they were added.
    pub fn filter_names(&self) -> impl Iterator<Item = &str> {
        self.filters.iter().flat_map(|filters| filters.iter().map(|filter| filter.name()))
    }

    /// Returns this value at its basis, without a view or filters. Used to look up definitions by name.
    #[must_use]
    pub fn present(&self) -> Db {
        self.unfiltered().with_view(View::default())
    }

    /// For each row of `batch`, which must have all columns, whether it is not excised and passes every filter.
    pub(crate) fn kept(&self, batch: &Batch) -> Result<Vec<bool>> {
        let mut keep = self.spared(batch)?;
        let Some(filters) = &self.filters else { return Ok(keep) };
        let whole = self.unfiltered().with_view(View { since: None, ..self.sources.view });
        for filter in filters.iter() {
            let more = filter.keep(&whole, batch)?;
            keep.iter_mut().zip(more).for_each(|(keep, more)| *keep &= more);
        }
        Ok(keep)
    }

    /// The datoms among `datoms` that every filter keeps.
    ///
    /// # Errors
    /// If a filter fails.
    pub fn shown(&self, datoms: Vec<Datom>) -> Result<Vec<Datom>> {
        if !self.hides() || datoms.is_empty() {
            return Ok(datoms);
        }
        let keep = self.kept(&batch_of(datoms.iter().map(Datom::as_ref)))?;
        Ok(datoms.into_iter().zip(keep).filter_map(|(datom, keep)| keep.then_some(datom)).collect())
    }

    /// Clamps the transaction range `start..end` to the view: after `since`, and up to `as_of` and the basis.
    #[must_use]
    pub fn log_range(&self, start: T, end: T) -> (T, T) {
        let least = self.sources.view.since.map_or(1, |t| t.0.saturating_add(1));
        let last = self.sources.view.as_of.map_or(self.sources.basis.0, |t| t.0.min(self.sources.basis.0));
        (start.max(T(least)), end.min(T(last.saturating_add(1))))
    }

    /// The datoms of a logged transaction that pass the filters, with its `:db/txInstant` first.
    ///
    /// # Errors
    /// If a filter fails.
    pub fn log_datoms(&self, body: &TxBody) -> Result<Vec<Datom>> {
        let instant = Datom {
            e: EntityId::of_tx(body.t),
            a: crate::schema::bootstrap::attr::TX_INSTANT,
            v: Value::Instant(body.instant),
            t: body.t,
            added: true,
        };
        self.shown(std::iter::once(instant).chain(body.datoms.iter().cloned()).collect())
    }

    /// Returns the assertions of transaction `t` that are still visible in this view, with all columns, in EAVT order.
    /// Returns `None` if a full scan would be faster, and for a history view, which includes more. O(datoms of the
    /// transaction · log n).
    ///
    /// # Errors
    /// Errors from the store and from filters.
    pub fn asserted_by(&self, t: T) -> Result<Option<Batch>> {
        let (start, end) = self.log_range(t, T(t.0.saturating_add(1)));
        if self.sources.view.history || t.0 == 0 {
            return Ok(None);
        }
        let body = if start < end { self.log(start, end, 1)?.pop() } else { None };
        let Some(body) = body else { return Ok(Some(Batch::new(None))) };
        if self.count(&Range::all(Index::Eavt))? < body.datoms.len() as u64 * POINT_READ {
            return Ok(None);
        }
        let mut datoms = Vec::new();
        for datom in self.log_datoms(&body)?.into_iter().filter(|datom| datom.added) {
            if self.holds(datom.e, datom.a, &datom.v.as_ref())? == Some(t) {
                datoms.push(datom);
            }
        }
        datoms.sort_by(|x, y| Index::Eavt.cmp(&x.as_ref(), &y.as_ref()));
        Ok(Some(batch_of(datoms.iter().map(Datom::as_ref))))
    }

    /// The visible values of one entity and attribute.
    pub(super) fn shown_values(
        &self,
        e: EntityId,
        a: AttrId,
        values: SmallVec<[(Value, T); 1]>,
    ) -> Result<SmallVec<[(Value, T); 1]>> {
        if values.is_empty() {
            return Ok(values);
        }
        let keep = self.kept(&batch_of(values.iter().map(|(v, t)| row(e, a, v.as_ref(), *t))))?;
        Ok(values.into_iter().zip(keep).filter_map(|(value, keep)| keep.then_some(value)).collect())
    }

    /// True if the datom is visible.
    pub(super) fn shows(&self, e: EntityId, a: AttrId, v: ValueRef<'_>, t: T) -> Result<bool> {
        Ok(self.kept(&batch_of([row(e, a, v, t)].into_iter()))?[0])
    }

    /// The visible rows of a lookup result. `keys` supplies the entity or value of each row.
    pub(super) fn shown_probe(
        &self,
        a: AttrId,
        probe: PackedProbe,
        keys: SoughtKeys<'_>,
        with_t: bool,
    ) -> Result<PackedProbe> {
        let rows = 0..probe.input.len();
        let found = |i: usize| {
            let (key, t) = (probe.input[i] as usize, T(probe.t[i]));
            match keys {
                SoughtKeys::Entities(entities) => row(EntityId(entities[key]), a, probe.v.get(i), t),
                SoughtKeys::Values(values) => row(EntityId(probe.e[i]), a, values.get(key), t),
            }
        };
        let keep = self.kept(&batch_of(rows.clone().map(found)))?;
        let rows: Vec<u32> = rows.filter(|i| keep[*i]).map(|i| i as u32).collect();
        let pick = |from: &[u64]| match from.is_empty() {
            true => Vec::new(),
            false => rows.iter().map(|i| from[*i as usize]).collect(),
        };
        Ok(PackedProbe {
            input: rows.iter().map(|i| probe.input[*i as usize]).collect(),
            e: pick(&probe.e),
            v: if probe.v.is_empty() { probe.v.clone() } else { probe.v.gather(&rows) },
            t: if with_t { pick(&probe.t) } else { Vec::new() },
        })
    }
}

/// The keys of a lookup.
#[derive(Clone, Copy)]
pub(super) enum SoughtKeys<'a> {
    Entities(&'a [u64]),
    Values(&'a Column),
}

fn row(e: EntityId, a: AttrId, v: ValueRef<'_>, t: T) -> crate::DatomRef<'_> {
    crate::DatomRef { e, a, v, t, added: true }
}

fn batch_of<'a>(rows: impl Iterator<Item = crate::DatomRef<'a>>) -> Batch {
    let mut batch = Batch::new(None);
    rows.for_each(|datom| batch.as_packed(|batch| crate::scan::fill::row(batch, Columns::ALL, &datom)));
    batch
}

impl Batch {
    /// Drops the rows that are not in `keep`, and the columns that were not requested.
    pub(crate) fn retain(&mut self, keep: &[bool], columns: Columns) {
        let rows: Vec<u32> = (0..self.rows as u32).filter(|row| keep[*row as usize]).collect();
        fn pick<X: Copy>(from: &mut Vec<X>, rows: &[u32], wanted: bool) {
            let picked =
                if wanted { rows.iter().map(|row| from[*row as usize]).collect() } else { Vec::new() };
            *from = picked;
        }
        pick(&mut self.e, &rows, columns.has(Columns::E));
        pick(&mut self.a, &rows, columns.has(Columns::A));
        pick(&mut self.t, &rows, columns.has(Columns::T));
        pick(&mut self.added, &rows, columns.has(Columns::ADDED));
        match columns.has(Columns::V) {
            true => self.v = self.v.gather(&rows),
            false => self.v.clear(),
        }
        self.rows = rows.len();
    }
}
