//! Point reads of one entity or one value. The transactor performs several per datom, so they allocate little.

use std::cmp::Ordering;

use smallvec::SmallVec;

use super::restriction::{Restriction, may_be_public};
use super::{Db, View, VisibleAttribute};
use crate::Result;
use crate::attribute_columns::{FactEvent, FactHistory, LayerWindow, Window};
use crate::datoms::compact_sort::CompactSort;
use crate::datoms::id::{AttrId, EntityId, T};
use crate::datoms::order::Index;
use crate::datoms::range::{Batch, Columns, Key, Range};
use crate::datoms::value::{Value, ValueRef, ValueType};
use crate::novelty::{Event, KeyHash, LayerView, SeekKey};
use crate::scan::transaction_table::TableColumn;
use crate::scan::trees::TreeRow;
use crate::schema::Cardinality;
use crate::schema::bootstrap::attr;
use crate::segment::attempt::overlapped;

impl Db {
    /// The values of `a` for one entity, with their t, in value order. O(log n). A history view returns the net result
    /// of its window.
    ///
    /// # Errors
    /// If the store fails.
    pub fn values(&self, e: EntityId, a: AttrId) -> Result<SmallVec<(Value, T), 1>> {
        self.record_entity(e, a);
        let values = self.held_values(e, a)?;
        if self.hides() { self.shown_values(e, a, values) } else { Ok(values) }
    }

    pub(super) fn held_values(&self, e: EntityId, a: AttrId) -> Result<SmallVec<(Value, T), 1>> {
        let window = Window { history: false, ..self.sources.window_of(Some(a)) };
        let mut values = SmallVec::new();
        if let Some((column, t)) = self.table_place(e, a) {
            values.extend(self.table_value(column, t, &window)?.map(|v| (v, t)));
            return Ok(values);
        }
        if let Some(newest) = self.newest_value(e, a, &window) {
            values.push(newest);
            return Ok(values);
        }
        let mut found: SmallVec<(Value, FactEvent), 4> = SmallVec::new();
        let seek = SeekKey { e: Some(e.0), a: Some(a.0), v: None };
        self.visit_novelty(Index::Aevt, &window, &seek, |row, mark| found.push((row.value(), mark)));
        let is_new =
            matches!(found[..], [(_, FactEvent { added: true, .. })]) && self.has_one_value(a, &window);
        if self.base().is_some() && !is_new {
            let range = Range::prefix(Index::Eavt, Key { e: Some(e), a: Some(a), v: None });
            self.sources.visit_trees(&window, &range, |row, marks| {
                found.extend(marks.iter().map(|mark| (row.value(), *mark)));
            })?;
        }
        if let [(value, mark)] = &found[..] {
            if mark.added && window.shows(mark.t) {
                values.push((value.clone(), T(mark.t)));
            }
            return Ok(values);
        }
        found.compact().sort_by(|(x, _), (y, _)| x.cmp_index(y));
        for fact in found.chunk_by(|(x, _), (y, _)| x.cmp_index(y) == Ordering::Equal) {
            let t = net(&window, fact.iter().map(|(_, mark)| *mark));
            values.extend(t.map(|t| (fact[0].0.clone(), t)));
        }
        Ok(values)
    }

    /// True if no entity has several values of `a` in `window`. In the past, the cardinality may have been different.
    fn has_one_value(&self, a: AttrId, window: &Window) -> bool {
        let is_present = window.lo == 0 && window.hi == self.basis().0;
        is_present
            && self.schema().attribute(a).is_some_and(|attribute| attribute.cardinality == Cardinality::One)
    }

    /// Fast path for the current value of a cardinality-one attribute whose newest event is tracked in novelty. The
    /// cost does not depend on how many values it replaced. `None` is inconclusive.
    fn newest_value(&self, e: EntityId, a: AttrId, window: &Window) -> Option<(Value, T)> {
        let layers = &self.sources.layers;
        let (level, at) = layers
            .iter()
            .enumerate()
            .rev()
            .find_map(|(level, held)| Some((level, held.layer.newest(e, a)?)))?;
        let held = &layers[level];
        if !self.has_one_value(a, window) || at >= held.end {
            return None;
        }
        let seek = SeekKey { e: Some(e.0), a: Some(a.0), v: None };
        let silent = |held: &LayerView| {
            let events = held.layer.events();
            let levels = held.layer.sorted_runs(Index::Aevt, held.end);
            levels.runs().all(|run| run.lower(events, &seek) == run.upper(events, &seek))
        };
        if !layers[level + 1..].iter().all(silent) {
            return None;
        }
        let event = &held.layer.events()[at as usize];
        event.added().then(|| (event.value(), T(held.layer.t_offset + u64::from(event.t))))
    }

    /// Calls `read` with the visible facts of `a` in the order of `index` (AEVT or AVET), if they are contiguous in
    /// memory. Suited to looking up a few keys individually. Returns `None` if they are not contiguous, or if this
    /// value hides facts or is recorded; scans and probes always work.
    pub fn dense<R>(
        &self,
        index: Index,
        a: AttrId,
        read: impl FnOnce(&VisibleAttribute<'_>) -> R,
    ) -> Option<R> {
        if self.hides() || self.is_recorded() { None } else { self.sources.dense(index, a, read) }
    }

    /// As [`Db::dense`], but also available shortly after `a` has changed. `read` may use only the rows that
    /// [`VisibleAttribute::of_entity`] or [`VisibleAttribute::of_value`] return. If one of those keys may have changed,
    /// its result is discarded and this returns `None`.
    pub fn dense_by_key<R>(
        &self,
        index: Index,
        a: AttrId,
        read: impl FnOnce(&VisibleAttribute<'_>) -> R,
    ) -> Option<R> {
        if self.hides() || self.is_recorded() { None } else { self.sources.dense_by_key(index, a, read) }
    }

    /// As [`Db::dense`], for a restricted value whose policy depends only on the entity. `read` also receives the
    /// hidden facts, and must ignore those whose entity the restriction does not keep.
    pub fn dense_unchecked<R>(
        &self,
        index: Index,
        a: AttrId,
        read: impl FnOnce(&VisibleAttribute<'_>, &dyn Restriction) -> R,
    ) -> Option<R> {
        let restriction = self.entity_restriction().filter(|_| !may_be_public(a) && !self.is_recorded())?;
        self.sources.dense(index, a, |dense| read(dense, restriction))
    }

    /// Records that one key of `a` was looked up in its sources. In the current view, a frequently read attribute is
    /// eventually folded into one contiguous copy.
    pub fn warm(&self, index: Index, a: AttrId) {
        self.sources.warm(index, a);
    }

    /// The t of the datom `[e a v]` if it is current; `v` is matched by identity. O(log n).
    ///
    /// # Errors
    /// If the store fails.
    pub fn holds(&self, e: EntityId, a: AttrId, v: &ValueRef<'_>) -> Result<Option<T>> {
        self.record_entity(e, a);
        match self.is_held(e, a, v)? {
            Some(t) if self.hides() => Ok(self.shows(e, a, *v, t)?.then_some(t)),
            held => Ok(held),
        }
    }

    pub(super) fn is_held(&self, e: EntityId, a: AttrId, v: &ValueRef<'_>) -> Result<Option<T>> {
        let window = Window { history: false, ..self.sources.window_of(Some(a)) };
        if let Some((column, t)) = self.table_place(e, a) {
            let held = self.table_value(column, t, &window)?;
            return Ok(held.filter(|held| held.as_ref().identical(v)).map(|_| t));
        }
        let mut found = FactHistory::new();
        let seek = SeekKey { e: Some(e.0), a: Some(a.0), v: Some(*v) };
        self.visit_novelty(Index::Aevt, &window, &seek, |_, mark| found.push(mark));
        if self.base().is_some() {
            let key = Key { e: Some(e), a: Some(a), v: Some(v.to_value()) };
            let range = Range::prefix(Index::Eavt, key);
            self.sources.visit_trees(&window, &range, |_, marks| found.extend(marks))?;
        }
        Ok(net(&window, found))
    }

    /// Finds the first entity with the value `v` for `a`, matched by identity, as a lookup ref does. In a history view,
    /// if no entity has the value any more, finds the last one that had it. O(log n + entities that had the value) if
    /// `a` is in AVET, otherwise O(datoms of `a`).
    ///
    /// # Errors
    /// If the store fails.
    pub fn lookup(&self, a: AttrId, v: &ValueRef<'_>) -> Result<Option<EntityId>> {
        self.record_value(a, v);
        let holder = self.first_with(a, v)?;
        if holder.is_some() || !self.sources.view.history {
            return Ok(holder);
        }
        let (mut batch, mut last) = (Batch::new(None), None);
        let range = Range::attr_value(a, v.to_value());
        let mut scan = self.scan(&range, Columns::E.with(Columns::T).with(Columns::ADDED));
        while scan.next(&mut batch)? {
            let had = (0..batch.rows).map(|row| (batch.t[row], batch.added[row], batch.e[row]));
            last = had.chain(last).max();
        }
        Ok(last.map(|(_, _, e)| EntityId(e)))
    }

    /// The first entity that has the value.
    fn first_with(&self, a: AttrId, v: &ValueRef<'_>) -> Result<Option<EntityId>> {
        if a == attr::TX_ID
            && let ValueRef::Uuid(id) = v
        {
            let window = self.sources.netting_window();
            let Some(t) = self.t_of_client(id.bits())?.filter(|t| window.shows(t.0)) else { return Ok(None) };
            let e = EntityId::of_tx(t);
            return Ok((!self.hides() || self.shows(e, a, *v, t)?).then_some(e));
        }
        let is_cheap = !self.hides() || self.entity_restriction().is_some();
        if self.avet_is_whole(a) && a != attr::TX_INSTANT && is_cheap {
            for (e, t) in self.entities_with(a, v)? {
                if !self.hides() || self.shows(e, a, *v, t)? {
                    return Ok(Some(e));
                }
            }
            return Ok(None);
        }
        let netting = self.with_view(View { history: false, ..self.sources.view });
        let mut batch = Batch::new(None);
        let range = Range::attr_value(a, v.to_value());
        let (mut scan, mut least) = (netting.scan(&range, Columns::E), None);
        while scan.next(&mut batch)? {
            least = batch.e.iter().copied().chain(least).min();
        }
        Ok(least.map(EntityId))
    }

    /// The datoms that refer to `target`, ordered by attribute, then entity. One seek per ref attribute.
    ///
    /// # Errors
    /// If the store fails.
    pub fn referrers(&self, target: EntityId) -> Result<Vec<(AttrId, EntityId, T)>> {
        self.referrers_through(target, |_| true)
    }

    /// [`Db::referrers`] for some attributes.
    pub(crate) fn referrers_through(
        &self,
        target: EntityId,
        is_wanted: impl Fn(AttrId) -> bool,
    ) -> Result<Vec<(AttrId, EntityId, T)>> {
        let refs =
            self.schema().attributes().filter(|attribute| attribute.is_ref() && is_wanted(attribute.id));
        let mut attrs: SmallVec<AttrId, 16> = refs.map(|attribute| attribute.id).collect();
        attrs.compact().sort_unstable();
        let through = |&a: &AttrId| {
            let mut found = Vec::new();
            if self.avet_is_whole(a) && !self.hides() {
                self.record_value(a, &ValueRef::Ref(target));
                let rows = self.entities_with(a, &ValueRef::Ref(target))?;
                found.extend(rows.into_iter().map(|(e, t)| (a, e, t)));
            } else {
                self.scan_referrers(a, target, &mut found)?;
            }
            Ok(found)
        };
        let mut found = Vec::new();
        for rows in overlapped(attrs, through) {
            found.extend(rows?);
        }
        Ok(found)
    }

    fn scan_referrers(
        &self,
        a: AttrId,
        target: EntityId,
        found: &mut Vec<(AttrId, EntityId, T)>,
    ) -> Result<()> {
        let mut batch = Batch::new(Some(ValueType::Ref));
        let range = Range::attr_value(a, Value::Ref(target));
        let netting = self.with_view(View { history: false, ..self.sources.view });
        let mut scan = netting.scan(&range, Columns::E.with(Columns::T));
        while scan.next(&mut batch)? {
            let rows = batch.e.iter().zip(&batch.t);
            found.extend(rows.map(|(&e, &t)| (a, EntityId(e), T(t))));
        }
        Ok(())
    }

    /// The entities that have the value, ascending, with the t of the datom. `a` must be complete in AVET.
    fn entities_with(&self, a: AttrId, v: &ValueRef<'_>) -> Result<SmallVec<(EntityId, T), 2>> {
        let window = self.sources.netting_window();
        let seek = SeekKey { e: None, a: Some(a.0), v: Some(*v) };
        let mut found: SmallVec<(EntityId, FactEvent), 4> = SmallVec::new();
        self.visit_novelty(Index::Avet, &window, &seek, |row, mark| found.push((row.e(), mark)));
        if self.base().is_some() {
            let range = Range::attr_value(a, v.to_value());
            self.sources.visit_trees(&window, &range, |row, marks| {
                found.extend(marks.iter().map(|mark| (row.e(), *mark)));
            })?;
        }
        found.compact().sort_by_key(|(e, _)| *e);
        let facts = found.chunk_by(|(x, _), (y, _)| x == y);
        let held = |fact: &[(EntityId, FactEvent)]| {
            net(&window, fact.iter().map(|(_, mark)| *mark)).map(|t| (fact[0].0, t))
        };
        Ok(facts.filter_map(held).collect())
    }

    /// True if AVET contains every event of `a` that is visible to this value.
    #[must_use]
    pub fn avet_is_whole(&self, a: AttrId) -> bool {
        self.sources.avet_is_whole(a)
    }

    /// Visits the events with the given prefix in unspecified order, except some that cancel each other. For an entity
    /// and an attribute, AEVT is better than EAVT: its key filters are more selective, and the writer's queries need it
    /// sorted anyway.
    pub(super) fn visit_novelty(
        &self,
        index: Index,
        window: &Window,
        seek: &SeekKey<'_>,
        mut visit: impl FnMut(TreeRow<'_>, FactEvent),
    ) {
        let key = KeyHash::of_prefix(index, seek);
        let has_attribute =
            |held: &&LayerView| seek.a.is_none_or(|a| held.layer.attributes.may_contain(AttrId(a)));
        for held in self.sources.layers.iter().filter(has_attribute) {
            let Some(span) = LayerWindow::of(window, held) else { continue };
            let (events, (levels, unsorted)) =
                (held.layer.events(), held.layer.nearly_sorted_runs(index, held.end));
            let mut found = |event: &Event| {
                if event.t <= span.read {
                    let t = held.layer.t_offset + u64::from(event.t);
                    visit(
                        TreeRow::Event(event),
                        FactEvent { t, added: event.added(), unkept: event.unkept() },
                    );
                }
            };
            let matches = |event: &&Event| seek.cmp_event(index, event) == Ordering::Equal;
            let may_match = |event: &&Event| {
                seek.a.is_none_or(|a| a == event.a())
                    && seek.e.is_none_or(|e| e == event.e)
                    && (index != Index::Avet || event.in_avet())
            };
            unsorted.map(|at| &events[at as usize]).filter(may_match).filter(matches).for_each(&mut found);
            for run in levels.runs().filter(|run| key.is_none_or(|key| run.may_have(key))) {
                let run = run.for_view(&span, window.history);
                let rows = run.positions[run.lower(events, seek)..].iter();
                let mut rows = rows.map(|at| &events[*at as usize]).take_while(matches).peekable();
                while let Some(event) = rows.next() {
                    // A retraction is followed by its assertion, if that is in the same run.
                    let cancels = !window.careful && !event.added() && event.t <= span.hi;
                    let is_its = |next: &&Event| next.added() && next.t < event.t && next.same_fact(event);
                    if !cancels || rows.next_if(is_its).is_none() {
                        found(event);
                    }
                }
            }
        }
    }

    /// A value of the transaction table.
    pub(super) fn table_value(&self, column: TableColumn, t: T, window: &Window) -> Result<Option<Value>> {
        if !window.shows(t.0) {
            return Ok(None);
        }
        Ok(self.table_row(t)?.and_then(|row| match column {
            TableColumn::Instant => Some(Value::Instant(row.instant)),
            TableColumn::ClientId => row.client_id.map(|id| Value::Uuid(id.into())),
        }))
    }

    /// The column and row of the transaction table that hold `[e a]`.
    fn table_place(&self, e: EntityId, a: AttrId) -> Option<(TableColumn, T)> {
        (!self.is_replica()).then_some((TableColumn::of_attr(a)?, e.as_t()?))
    }
}

/// The t of the assertion that remains after the retractions of one fact are applied.
fn net(window: &Window, marks: impl IntoIterator<Item = FactEvent>) -> Option<T> {
    let mut marks: FactHistory = marks.into_iter().collect();
    window.net(&mut marks);
    marks.first().map(|mark| T(mark.t))
}
