//! Filtered database values, in which predicates hide datoms.
//!
//! A filter is evaluated on whole batches of visible rows, after retractions are applied. A filtered current value
//! therefore equals a filtered as-of view of the same t. Idents belong to the schema and are never hidden; lookup refs
//! resolve through visible datoms only. Counts for planning ignore filters, so they are upper bounds.

use std::sync::Arc;

use smallvec::SmallVec;

use super::restriction::{is_public, may_be_public};
use super::{Db, View};
use crate::Result;
use crate::datoms::column::Column;
use crate::datoms::compact_sort::CompactSort;
use crate::datoms::datom::Datom;
use crate::datoms::id::{AttrId, EntityId, T};
use crate::datoms::order::Index;
use crate::datoms::range::{Batch, Columns, PackedBatch, PackedProbe, Range};
use crate::datoms::value::{Value, ValueRef};
use crate::segment::attempt::overlapped;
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

    /// The same value and view without filters. A restriction remains.
    #[must_use]
    pub fn unfiltered(&self) -> Db {
        Db { filters: None, ..self.clone() }
    }

    /// The names of its filters, in the order they were added.
    pub fn filter_names(&self) -> impl Iterator<Item = &str> {
        self.filters.iter().flat_map(|filters| filters.iter().map(|filter| filter.name()))
    }

    /// Returns this value at its basis, without a view or filters. A restriction remains. Used to look up definitions by name.
    #[must_use]
    pub fn present(&self) -> Db {
        self.unfiltered().with_view(View::default())
    }

    /// The columns that [`Db::kept`] needs.
    pub(super) fn checked_columns(&self) -> Columns {
        match &self.restriction {
            Some(restriction) if !self.is_filtered() && !self.has_excised() => {
                restriction.columns().with(Columns::E).with(Columns::A)
            }
            _ => Columns::ALL,
        }
    }

    /// For each row of `batch`, whether it passes the restriction, is not excised and passes every filter.
    pub(crate) fn kept(&self, batch: &Batch) -> Result<Vec<bool>> {
        let mut keep = self.permitted(batch)?;
        self.drop_excised(batch, &mut keep)?;
        let Some(filters) = &self.filters else { return Ok(keep) };
        // A filter must not see a hidden row, because it could fail on it, or quote it in an error.
        let fewer = keep.contains(&false).then(|| {
            let mut fewer = batch.clone();
            fewer.as_packed(|fewer| fewer.retain(&keep, Columns::ALL));
            fewer
        });
        let (visible, places) = (fewer.as_ref().unwrap_or(batch), positions(&keep));
        let whole = self.unfiltered().with_view(View { since: None, ..self.sources.view });
        for filter in filters.iter() {
            let more = filter.keep(&whole, visible)?;
            places.iter().zip(more).for_each(|(row, more)| keep[*row as usize] &= more);
        }
        Ok(keep)
    }

    /// The datoms among `datoms` that the restriction and every filter keep.
    ///
    /// # Errors
    /// If a filter fails.
    pub fn shown(&self, datoms: Vec<Datom>) -> Result<Vec<Datom>> {
        if !self.hides() || datoms.is_empty() {
            return Ok(datoms);
        }
        let keep = self.kept(&Batch::of_datoms(&datoms))?;
        Ok(datoms.into_iter().zip(keep).filter_map(|(datom, keep)| keep.then_some(datom)).collect())
    }

    /// The datoms among `datoms` that every filter keeps. The caller vouches that the reader may see them.
    ///
    /// # Errors
    /// If a filter fails.
    pub fn pass_filters(&self, mut datoms: Vec<Datom>) -> Result<Vec<Datom>> {
        let whole = self.unfiltered();
        for filter in self.filters.iter().flat_map(|filters| filters.iter()) {
            let mut keep = filter.keep(&whole, &Batch::of_datoms(&datoms))?.into_iter();
            datoms.retain(|_| keep.next() == Some(true));
        }
        Ok(datoms)
    }

    /// Clamps the transaction range `start..end` to the view: after `since`, and up to `as_of` and the basis.
    #[must_use]
    pub fn log_range(&self, start: T, end: T) -> (T, T) {
        self.record_log(end);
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
        let logged = self.log_datoms(&body)?;
        let held = |datom: &&Datom| {
            Ok((self.holds(datom.e, datom.a, &datom.v.as_ref())? == Some(t)).then(|| (*datom).clone()))
        };
        for datom in overlapped(logged.iter().filter(|datom| datom.added), held) {
            datoms.extend(datom?);
        }
        datoms.compact().sort_by(|x, y| Index::Eavt.cmp(&x.as_ref(), &y.as_ref()));
        Ok(Some(Batch::of_datoms(&datoms)))
    }

    /// The visible values of one entity and attribute.
    pub(super) fn shown_values(
        &self,
        e: EntityId,
        a: AttrId,
        values: SmallVec<(Value, T), 1>,
    ) -> Result<SmallVec<(Value, T), 1>> {
        if values.is_empty() {
            return Ok(values);
        }
        if let Some(restriction) = self.entity_restriction() {
            let is_shown = is_public(e, a) || restriction.keep_entity(e.0)?;
            return Ok(if is_shown { values } else { SmallVec::new() });
        }
        let keep = self.kept(&batch_of(values.iter().map(|(v, t)| row(e, a, v.as_ref(), *t))))?;
        Ok(values.into_iter().zip(keep).filter_map(|(value, keep)| keep.then_some(value)).collect())
    }

    /// True if the datom is visible.
    pub(super) fn shows(&self, e: EntityId, a: AttrId, v: ValueRef<'_>, t: T) -> Result<bool> {
        match self.entity_restriction() {
            Some(restriction) => Ok(is_public(e, a) || restriction.keep_entity(e.0)?),
            None => Ok(self.kept(&batch_of([row(e, a, v, t)].into_iter()))?[0]),
        }
    }

    /// True if [`Db::shown_probe`] needs the t of each row of `a`.
    pub(super) fn checks_t(&self, a: AttrId) -> bool {
        self.entity_restriction().is_none() || may_be_public(a)
    }

    /// The visible rows of a lookup result. `keys` supplies the entity or value of each row.
    pub(super) fn shown_probe(
        &self,
        a: AttrId,
        mut probe: PackedProbe,
        keys: SoughtKeys<'_>,
        with_t: bool,
    ) -> Result<PackedProbe> {
        if probe.input.is_empty() {
            return Ok(probe);
        }
        let found = |i: usize| {
            let (key, t) = (probe.input[i] as usize, T(probe.t[i]));
            match keys {
                SoughtKeys::Entities(entities) => row(EntityId(entities[key]), a, probe.v.get(i), t),
                SoughtKeys::Values(values) => row(EntityId(probe.e[i]), a, values.get(key), t),
            }
        };
        let keep = match (self.entity_restriction().filter(|_| !may_be_public(a)), keys) {
            (Some(restriction), SoughtKeys::Values(_)) => restriction.keep_entities(&probe.e)?,
            (Some(restriction), SoughtKeys::Entities(entities)) => {
                let of_rows: Vec<u64> = probe.input.iter().map(|key| entities[*key as usize]).collect();
                restriction.keep_entities(&of_rows)?
            }
            (None, _) => self.kept(&batch_of((0..probe.input.len()).map(found)))?,
        };
        if !with_t {
            probe.t.clear();
        }
        if keep.contains(&false) {
            let rows = positions(&keep);
            pick(&mut probe.input, &rows);
            pick(&mut probe.e, &rows);
            pick(&mut probe.t, &rows);
            if !probe.v.is_empty() {
                probe.v = probe.v.gather(&rows);
            }
        }
        Ok(probe)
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
    /// A batch of `datoms`, with all columns.
    #[must_use]
    pub fn of_datoms(datoms: &[Datom]) -> Batch {
        batch_of(datoms.iter().map(Datom::as_ref))
    }
}

impl PackedBatch {
    /// Drops the rows that are not in `keep`, and the columns that were not requested.
    pub(super) fn retain(&mut self, keep: &[bool], columns: Columns) {
        fn clear<X>(column: &mut Vec<X>, wanted: bool) {
            column.truncate(if wanted { column.len() } else { 0 });
        }
        clear(&mut self.e, columns.has(Columns::E));
        clear(&mut self.a, columns.has(Columns::A));
        clear(&mut self.t, columns.has(Columns::T));
        clear(&mut self.added, columns.has(Columns::ADDED));
        if !columns.has(Columns::V) {
            self.v.clear();
        }
        if !keep.contains(&false) {
            return;
        }
        let rows = positions(keep);
        pick(&mut self.e, &rows);
        pick(&mut self.a, &rows);
        pick(&mut self.t, &rows);
        pick(&mut self.added, &rows);
        if !self.v.is_empty() {
            self.v = self.v.gather(&rows);
        }
        self.rows = rows.len();
    }
}

/// The indexes of the true elements. Branch-free, because hidden and visible rows alternate unpredictably.
fn positions(keep: &[bool]) -> Vec<u32> {
    let (mut rows, mut count) = (vec![0; keep.len()], 0);
    for (keep, row) in keep.iter().zip(0..) {
        rows[count] = row;
        count += usize::from(*keep);
    }
    rows.truncate(count);
    rows
}

/// Keeps the elements at the ascending indexes `rows`. An empty column is left unchanged.
fn pick<X: Copy>(column: &mut Vec<X>, rows: &[u32]) {
    if !column.is_empty() {
        rows.iter().enumerate().for_each(|(to, from)| column[to] = column[*from as usize]);
        column.truncate(rows.len());
    }
}
