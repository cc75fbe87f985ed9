//! Evaluates patterns on a database value.
//!
//! A known attribute is read from AEVT, from AVET if it is indexed by value, or from EAVT for a single entity. An
//! unknown attribute is read from EAVT, or from the ranges of all attributes that can hold the value. Lookups use the
//! database's batched probes. Cases that these do not support (retractions and unknown attributes) are scanned one key
//! at a time. [`history`] reads the log, and the versions of many entities.

mod cursor;
pub(crate) mod history;
pub(crate) mod keys;
mod window;

use std::ops::Bound;
use std::sync::Arc;

use annals_db::bootstrap::attr;
use annals_db::range::{BATCH_ROWS, Batch, Key};
use annals_db::{
    AttrId, Attribute, Column, Columns, CompactSort, Db, Direction, EntityId, Index, PackedColumn,
    PackedProbe, Probe, Range, T, Value, ValueType,
};
use annals_db::{Transactions, overlapped, to_the_end};
use annals_edn::Error;
use smallvec::SmallVec;

use crate::batches::frame;
use crate::values::datum::{Datum, DatumColumn};
use crate::values::identify;

use cursor::{DatabaseCursor, Residual, SingleBatch, equal_rows, transactions};
use keys::{entities, values_of};

use super::{A, BoxedCursor, Cursor, E, Fields, FoundRows, OP, Reading, ScanRequest, Source, TX, V};

/// The minimum number of keys for which a merge scan is considered.
const MERGE_KEYS: usize = 64;
/// The maximum number of scanned rows per key at which a merge is cheaper than searching for each key.
const MERGE_ROWS: u64 = 10;
/// The most entities with one decimal that a scan returns as a single batch.
const MOST_DECIMALS: u64 = 1 << 16;

/// A database value as a source.
#[derive(Clone, Copy)]
pub(crate) struct Database<'a>(pub &'a Db);

/// One range of a scan.
#[derive(Debug)]
struct ScanRange {
    range: Range,
    ty: Option<ValueType>,
    /// rows must have this value
    value: Option<Value>,
}

/// The fixed positions of a request, other than the value.
struct Constants {
    entity: Option<EntityId>,
    attribute: Option<Arc<Attribute>>,
    residual: Residual,
}

/// The ranges of a scan. A known attribute has only one.
type ScanRanges = SmallVec<ScanRange, 1>;

impl<'a> Source<'a> for Database<'a> {
    fn scan(&self, request: &ScanRequest) -> Result<Box<dyn Cursor + Send + 'a>, Error> {
        if let Reading::Log(ts) = &request.reading {
            return self.log(request, Transactions::Range(ts.clone(), Direction::Forward), BATCH_ROWS);
        }
        let (mut parts, residual) = self.parts(request)?.unwrap_or_default();
        if let (Some(part), [whole]) = (&request.part, &mut parts[..]) {
            whole.range = Range::clone(part);
        }
        if let Some(found) = self.of_decimal(request, &parts)? {
            return Ok(Box::new(SingleBatch(Some(found))));
        }
        Ok(Box::new(DatabaseCursor::new(self.0, request, parts, residual)))
    }

    fn scan_from(
        &self,
        request: &ScanRequest,
        direction: Direction,
        first_rows: usize,
    ) -> Result<Box<dyn Cursor + Send + 'a>, Error> {
        if let Reading::Log(ts) = &request.reading {
            return self.log(request, Transactions::Range(ts.clone(), direction), first_rows);
        }
        // A scan that has an order has one range.
        let (parts, residual) = self.parts(request)?.unwrap_or_default();
        if let Some(mut found) = self.of_decimal(request, &parts)? {
            if direction == Direction::Backward {
                let rows: Vec<u32> = (0..found.rows as u32).rev().collect();
                found.cols.iter_mut().flatten().for_each(|col| *col = col.gather(&rows));
            }
            return Ok(Box::new(SingleBatch(Some(found))));
        }
        Ok(Box::new(DatabaseCursor::new(self.0, request, parts, residual).starting(direction, first_rows)))
    }

    fn lookup(
        &self,
        request: &ScanRequest,
        by: usize,
        keys: &DatumColumn,
    ) -> Result<Option<FoundRows>, Error> {
        let plain = (!self.0.view().history || self.finds_only_facts(request)?)
            && !request.wanted[OP]
            && request.fixed[OP].is_none()
            && (by == V || request.fixed[V].is_none() || request.attribute.is_some());
        match (&request.attribute, by) {
            (Some(attribute), _) if window::narrows_lookup(request, attribute, by) => {
                self.one_by_one(request, by, keys).map(Some)
            }
            (Some(attribute), E) if plain => self.by_entity(request, attribute, keys).map(Some),
            (Some(attribute), V)
                if plain
                    && request.fixed[E].is_none()
                    && attribute.value_type.is_some()
                    && attribute.kept_in_avet() =>
            {
                self.by_value(request, attribute, keys).map(Some)
            }
            _ => self.one_by_one(request, by, keys).map(Some),
        }
    }

    fn scan_keys(
        &self,
        request: &ScanRequest,
        by: usize,
        ids: &[u64],
    ) -> Result<Option<BoxedCursor<'a>>, Error> {
        match by {
            TX => {
                let ts = Vec::from_iter(ids.iter().filter_map(|id| EntityId(*id).as_t()).map(|t| t.0));
                self.log(request, Transactions::List(ts.into_iter()), BATCH_ROWS).map(Some)
            }
            E => self.versions(request, ids),
            _ => Ok(None),
        }
    }

    fn split(&self, request: &ScanRequest, rows: usize) -> Result<Vec<Range>, Error> {
        let (parts, _) = self.parts(request)?.unwrap_or_default();
        Ok(match &parts[..] {
            // The split points in AVET are values, which may be hidden.
            [whole] if whole.range.index == Index::Avet && self.0.is_restricted() => Vec::new(),
            [whole] if !matches!(request.reading, Reading::Log(_)) => self.0.split(&whole.range, rows),
            _ => Vec::new(),
        })
    }

    fn weight(&self, request: &ScanRequest, by: usize, keys: &DatumColumn) -> Result<u64, Error> {
        let Some(a) = &request.attribute else { return Ok(0) };
        let mut rows = 0;
        match by {
            E => {
                for &e in entities(keys).0.iter() {
                    rows += self.0.count(&Range::entity_attr(EntityId(e), a.id))?;
                }
            }
            V if a.kept_in_avet() => {
                let Some((values, _)) = a.value_type.and_then(|ty| values_of(keys, ty)) else { return Ok(0) };
                for i in 0..values.len() {
                    rows += self.0.count(&Range::attr_value(a.id, values.get(i).to_value()))?;
                }
            }
            _ => {}
        }
        Ok(rows)
    }
}

impl Database<'_> {
    /// The ranges of a scan; `None` when nothing can match.
    fn parts(&self, request: &ScanRequest) -> Result<Option<(ScanRanges, Residual)>, Error> {
        let Some(Constants { entity, attribute, residual }) = self.constants(request)? else {
            return Ok(None);
        };
        let mut parts: ScanRanges = match attribute {
            // If the attribute is a variable, an unresolved identifier matches nothing instead of failing.
            Some(attribute) if request.attribute.is_none() => {
                unless_unidentified(self.known(request, entity, &attribute))?.into_iter().collect()
            }
            Some(attribute) => self.known(request, entity, &attribute)?.into_iter().collect(),
            None => self.unknown(request, entity)?,
        };
        if let Some((position, ids)) = &request.window {
            parts.iter_mut().for_each(|part| window::narrow(part, *position, ids));
        }
        Ok(Some((parts, residual)))
    }

    /// Resolves the fixed positions other than the value; `None` when nothing can match.
    fn constants(&self, request: &ScanRequest) -> Result<Option<Constants>, Error> {
        let mut residual = Residual::default();
        if let Some(datum) = &request.fixed[TX] {
            let Some(t) = self.transaction(datum)? else { return Ok(None) };
            residual.t = Some(t.0);
        }
        if let Some(datum) = &request.fixed[OP] {
            let Datum::Value(Value::Boolean(added)) = datum else { return Ok(None) };
            residual.added = Some(*added);
        }
        let entity = match &request.fixed[E] {
            Some(datum) => match identify::entity(self.0, datum)? {
                Some(entity) => Some(entity),
                None => return Ok(None),
            },
            None => None,
        };
        let attribute = match (&request.attribute, &request.fixed[A]) {
            (Some(attribute), _) => Some(attribute.clone()),
            (None, Some(datum)) => match self.attribute(datum) {
                Some(attribute) => Some(attribute),
                None => return Ok(None),
            },
            (None, None) => None,
        };
        Ok(Some(Constants { entity, attribute, residual }))
    }

    /// Looks up the entities with one decimal, in order, if the scan would otherwise filter the whole attribute.
    fn of_decimal(&self, request: &ScanRequest, parts: &[ScanRange]) -> Result<Option<Fields>, Error> {
        let (Some(a), [ScanRange { value: Some(value), .. }]) = (&request.attribute, parts) else {
            return Ok(None);
        };
        let is_plain = [E, OP].iter().all(|position| request.fixed[*position].is_none())
            && !(request.wanted[V] || request.wanted[OP] || self.0.view().history);
        let has_scales = matches!(a.value_type, Some(ValueType::BigDec | ValueType::Tuple));
        let applies = is_plain && has_scales && request.part.is_none() && self.0.avet_is_whole(a.id);
        if !applies || self.0.count(&Range::attr_value(a.id, value.clone()))? > MOST_DECIMALS {
            return Ok(None);
        }
        let keys = DatumColumn::from_data(vec![value.clone().into()]);
        Ok(Some(self.by_value(request, a, &keys)?.fields))
    }

    fn transaction(&self, datum: &Datum) -> Result<Option<T>, Error> {
        Ok(identify::entity(self.0, datum)?.and_then(EntityId::as_t))
    }

    fn attribute(&self, datum: &Datum) -> Option<Arc<Attribute>> {
        identify::attribute(self.0, datum).ok()
    }

    /// Converts a fixed value to the attribute's type; `None` if no value of the attribute can equal it.
    fn value(&self, request: &ScanRequest, a: &Attribute, datum: &Datum) -> Result<Option<Value>, Error> {
        if !request.identity {
            return identify::value(self.0, a, datum);
        }
        let Some(ty) = a.value_type else { return Ok(datum.value().cloned()) };
        let held = values_of(&DatumColumn::from_data(vec![datum.clone()]), ty);
        Ok(held.map(|(column, _)| column.get(0).to_value()))
    }

    fn known(
        &self,
        request: &ScanRequest,
        entity: Option<EntityId>,
        attribute: &Attribute,
    ) -> Result<Option<ScanRange>, Error> {
        let value = match &request.fixed[V] {
            Some(datum) => match self.value(request, attribute, datum)? {
                Some(value) => Some(value),
                None => return Ok(None),
            },
            None => None,
        };
        let a = attribute.id;
        let ty = attribute.value_type;
        // Only identical values of different scales are out of entity order in AVET.
        let is_plain_tuple =
            ty == Some(ValueType::Tuple) && value.as_ref().is_some_and(|value| !has_decimal(value));
        let by_value = is_found_by_value(attribute) || (is_plain_tuple && attribute.kept_in_avet());
        let range = match (entity, &value) {
            (Some(e), Some(value)) if is_adjacent(attribute) => {
                Range::prefix(Index::Eavt, Key { e: Some(e), a: Some(a), v: Some(value.clone()) })
            }
            (Some(e), _) => Range::entity_attr(e, a),
            (None, Some(value)) if by_value => {
                let range = Range::attr_value(a, value.clone());
                return Ok(Some(ScanRange { range: from_entity(range, request, a), ty, value: None }));
            }
            (None, Some(_)) => from_entity(Range::attr(a), request, a),
            (None, None) if request.index == Index::Avet && attribute.kept_in_avet() => {
                from_value(self.0, request, attribute)
            }
            (None, None) => from_entity(Range::attr(a), request, a),
        };
        Ok(Some(ScanRange { range, ty, value }))
    }

    fn unknown(&self, request: &ScanRequest, entity: Option<EntityId>) -> Result<ScanRanges, Error> {
        let part = |range| SmallVec::from([ScanRange { range, ty: None, value: None }]);
        let Some(datum) = &request.fixed[V] else {
            return Ok(match (entity, &request.start) {
                (Some(entity), _) => part(Range::entity(entity)),
                (None, Some(Datum::Value(value))) if value.as_ref().as_integer().is_some() => {
                    let e = value.as_ref().as_integer().and_then(EntityId::from_long);
                    part(Range::seek(Index::Eavt, Key { e, ..Key::default() }))
                }
                (None, _) => part(Range::all(Index::Eavt)),
            });
        };
        let attributes = self.0.schema().attributes().filter(|attribute| attribute.id != attr::TX_ID);
        let mut attributes: Vec<&Arc<Attribute>> = attributes.collect();
        attributes.compact().sort_by_key(|attribute| attribute.id);
        let mut parts = ScanRanges::new();
        for attribute in attributes {
            let Some(value) = unless_unidentified(self.value(request, attribute, datum))? else { continue };
            let ty = attribute.value_type;
            let part = match entity {
                Some(e) => ScanRange { range: Range::entity_attr(e, attribute.id), ty, value: Some(value) },
                None if is_found_by_value(attribute) => {
                    ScanRange { range: Range::attr_value(attribute.id, value), ty, value: None }
                }
                None => ScanRange { range: Range::attr(attribute.id), ty, value: Some(value) },
            };
            parts.push(part);
        }
        Ok(parts)
    }

    fn by_entity(
        &self,
        request: &ScanRequest,
        a: &Attribute,
        keys: &DatumColumn,
    ) -> Result<FoundRows, Error> {
        let (entities, numbers) = entities(keys);
        let with_t = request.wanted[TX] || request.fixed[TX].is_some();
        let value = match &request.fixed[V] {
            Some(datum) => match identify::value(self.0, a, datum)? {
                Some(value) => Some(value),
                None => return Ok(FoundRows::default()),
            },
            None => None,
        };
        if let Some(value) = value.as_ref().filter(|_| is_found_by_value(a) && !request.wanted[V])
            && let Some(range) = self.crowded(a, &entities, value)?
        {
            let probe = self.merge(a, &range, &entities, with_t)?;
            return self.found(request, probe, &numbers, None);
        }
        let probe = self.0.probe_entities_packed(a.id, &entities, with_t)?;
        self.found(request, probe, &numbers, value)
    }

    /// The AVET range of `value` from the first to the last of `entities`, if they are many and dense in it. One merge
    /// scan is then cheaper than looking up each entity's value.
    fn crowded(&self, a: &Attribute, entities: &[u64], value: &Value) -> Result<Option<Range>, Error> {
        let (Some(first), Some(last)) = (entities.first(), entities.last()) else { return Ok(None) };
        if entities.len() < MERGE_KEYS {
            return Ok(None);
        }
        let key =
            |e: &u64| Bound::Included(Key { e: Some(EntityId(*e)), a: Some(a.id), v: Some(value.clone()) });
        let range = Range { index: Index::Avet, start: key(first), end: key(last) };
        let rows = self.0.count(&range)?;
        Ok((rows <= entities.len() as u64 * MERGE_ROWS).then_some(range))
    }

    /// Finds the `entities` that have the single value of `range`, by merging them with a scan of it.
    fn merge(
        &self,
        a: &Attribute,
        range: &Range,
        entities: &[u64],
        with_t: bool,
    ) -> Result<PackedProbe, Error> {
        let v = PackedColumn::of(a.value_type);
        let mut probe = PackedProbe { input: Vec::new(), e: Vec::new(), v, t: Vec::new() };
        let columns = if with_t { Columns::E.with(Columns::T) } else { Columns::E };
        let mut batch = Batch::new(a.value_type);
        let mut scan = to_the_end(self.0.scan(range, columns));
        let mut at = 0;
        while scan.next(&mut batch)? {
            for (row, e) in batch.e.iter().enumerate() {
                while at < entities.len() && entities[at] < *e {
                    at += 1;
                }
                if entities.get(at) == Some(e) {
                    probe.input.push(at as u32);
                    probe.t.extend(batch.t.get(row));
                }
            }
        }
        Ok(probe)
    }

    fn by_value(&self, request: &ScanRequest, a: &Attribute, keys: &DatumColumn) -> Result<FoundRows, Error> {
        let Some((values, numbers)) = a.value_type.and_then(|ty| values_of(keys, ty)) else {
            return Ok(FoundRows::default());
        };
        let with_t = request.wanted[TX] || request.fixed[TX].is_some();
        let Probe { input, e, v, t } = self.0.probe_values(a.id, &values, with_t)?;
        self.found(request, Probe { input, e, v: v.into(), t }, &numbers, None)
    }

    /// Filters the matches of a probe, and maps them back to the original key indexes.
    fn found(
        &self,
        request: &ScanRequest,
        probe: PackedProbe,
        numbers: &Option<Vec<u32>>,
        value: Option<Value>,
    ) -> Result<FoundRows, Error> {
        let t = match &request.fixed[TX] {
            Some(datum) => match self.transaction(datum)? {
                Some(t) => Some(t.0),
                None => return Ok(FoundRows::default()),
            },
            None => None,
        };
        let PackedProbe { mut input, mut e, mut v, t: mut ts } = probe;
        if value.is_some() || t.is_some() {
            let mut rows = equal_rows(&v, value.as_ref(), input.len());
            rows.retain(|row| t.is_none_or(|t| ts[*row as usize] == t));
            let pick = |from: &[u64]| match from.is_empty() {
                true => Vec::new(),
                false => rows.iter().map(|&row| from[row as usize]).collect(),
            };
            let (es, tts) = (pick(&e), pick(&ts));
            v = if v.is_empty() || !request.wanted[V] { v } else { v.gather(&rows) };
            input = rows.iter().map(|&row| input[row as usize]).collect();
            (e, ts) = (es, tts);
        }
        if let Some(numbers) = numbers {
            input.iter_mut().for_each(|number| *number = numbers[*number as usize]);
        }
        let rows = input.len();
        let mut cols = vec![None; 5];
        cols[E] = (request.wanted[E] && !e.is_empty()).then(|| Column::Ref(e).into());
        cols[V] = (request.wanted[V]).then(|| v.into());
        cols[TX] = request.wanted[TX].then(|| transactions(ts));
        Ok(FoundRows { input, fields: Fields { rows, cols } })
    }

    fn one_by_one(&self, request: &ScanRequest, by: usize, keys: &DatumColumn) -> Result<FoundRows, Error> {
        let mut request = request.clone();
        request.identity = by == V;
        let scan = |i: &usize| {
            let (key, mut all) = (keys.get(*i), Fields::default());
            let is_id = key.value().is_some_and(|value| value.as_ref().as_integer().is_some());
            // Client ids count as facts of a transaction only if the query names their attribute.
            let unnamed =
                by == A && self.attribute(&key).is_some_and(|attribute| attribute.id == attr::TX_ID);
            if (by != V && !is_id) || unnamed {
                return Ok(all);
            }
            request.fixed[by] = Some(key);
            let mut cursor = self.scan(&request)?;
            while let Some(fields) = cursor.next()? {
                all.append(fields);
            }
            Ok(all)
        };
        let mut found = FoundRows::default();
        for (fields, i) in overlapped(0..keys.len(), scan).zip(0..) {
            let fields = fields?;
            found.input.extend(std::iter::repeat_n(i, fields.rows));
            found.fields.append(fields);
        }
        Ok(found)
    }
}

impl Fields {
    /// Appends rows that have the same positions.
    pub(crate) fn append(&mut self, other: Fields) {
        if self.rows == 0 {
            *self = other;
            return;
        }
        for (mine, theirs) in self.cols.iter_mut().zip(other.cols) {
            if let (Some(mine), Some(theirs)) = (mine, theirs) {
                frame::append_col(mine, self.rows, theirs, other.rows);
            }
        }
        self.rows += other.rows;
    }
}

/// Turns the error for an unresolved identifier into `None`.
fn unless_unidentified<T>(found: Result<Option<T>, Error>) -> Result<Option<T>, Error> {
    match found {
        Err(error) if identify::is_unidentified(error.code()) => Ok(None),
        other => other,
    }
}

fn has_decimal(value: &Value) -> bool {
    match value {
        Value::Tuple(slots) => slots.iter().flatten().any(has_decimal),
        value => value.value_type() == ValueType::BigDec,
    }
}

/// True if a range of AVET holds the entities with one value, in order.
fn is_found_by_value(attribute: &Attribute) -> bool {
    attribute.kept_in_avet() && is_adjacent(attribute)
}

/// True if equal values are adjacent in an index. Equal decimals of different scales are not always, and untyped
/// attributes can contain decimals too, so these are compared row by row.
fn is_adjacent(attribute: &Attribute) -> bool {
    !matches!(attribute.value_type, None | Some(ValueType::BigDec | ValueType::Tuple))
}

/// The range without the entities before the request's start.
fn from_entity(mut range: Range, request: &ScanRequest, a: AttrId) -> Range {
    let start = request.start.as_ref().and_then(Datum::value).and_then(|value| value.as_ref().as_integer());
    if let Some(e) = start.and_then(EntityId::from_long) {
        let v = match &range.start {
            Bound::Included(key) => key.v.clone(),
            _ => None,
        };
        range.start = Bound::Included(Key { e: Some(e), a: Some(a), v });
    }
    range
}

/// The values of an attribute within the request's bounds and not before its start.
fn from_value(db: &Db, request: &ScanRequest, attribute: &Attribute) -> Range {
    let (start, end) = request.bounds.clone();
    let (mut start, end) =
        (identify::bound(db, attribute, start, true), identify::bound(db, attribute, end, false));
    if let Some(Datum::Value(value)) = &request.start
        && Some(value.value_type()) == attribute.value_type
    {
        let later = match &start {
            Bound::Included(bound) | Bound::Excluded(bound) => value.cmp_index(bound).is_gt(),
            Bound::Unbounded => true,
        };
        if later {
            start = Bound::Included(value.clone());
        }
    }
    if (&start, &end) == (&Bound::Unbounded, &Bound::Unbounded) {
        return Range::attr_by_value(attribute.id);
    }
    let empty = match (&start, &end) {
        (Bound::Included(x) | Bound::Excluded(x), Bound::Included(y) | Bound::Excluded(y)) => {
            x.cmp_index(y).is_gt()
        }
        _ => false,
    };
    let mut range = Range::attr_values(attribute.id, start, end);
    if empty {
        range.end = range.start.clone();
        range.start = match range.start {
            Bound::Included(key) | Bound::Excluded(key) => Bound::Excluded(key),
            Bound::Unbounded => Bound::Unbounded,
        };
    }
    range
}
