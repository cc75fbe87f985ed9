//! Estimates under a read policy, from the visible entities of the tenant that a query names.
//!
//! A *tenant* is a value of an attribute by which the policy selects entities. Its range of AVET is normally all visible,
//! so a few short scans give its size and a sample. Every read goes through the policy and stops after a number of
//! visible rows, so the estimates depend only on visible facts and on the number of facts per attribute.

use std::ops::Bound;

use annals_db::range::Key;
use annals_db::unless_missed;
use annals_db::{
    AttrId, Attribute, Batch, Cardinality, Columns, CompactSort, Db, Direction, EntityId, Index, Range,
    Value, ValueType,
};
use annals_edn::Error;

use super::{CountKey, Statistics, magnitude, middle};
use crate::batches::pace::Check;
use crate::optimizations::Optimization;
use crate::plan::logical::{AttributeTerm, DataPattern, Node};
use crate::syntax::ast::SourceId;
use crate::values::identify;

/// The most tenants that are sampled for one query.
const MAX_TENANTS: usize = 3;
/// The most spans of entity ids in which a tenant is read.
const SPANS: usize = 8;
/// The entities that are read at the start of a span.
const SPAN_ROWS: usize = 16;
/// How many of those are sampled.
const SPAN_SAMPLES: usize = 4;
/// The assumed number of values of a keyword or boolean attribute that no sampled entity has.
const CATEGORIES: f64 = 8.0;

/// The visible entities with one value of an attribute.
pub(super) struct TenantSample {
    source: SourceId,
    db: Db,
    a: AttrId,
    value: Value,
    /// their estimated number
    rows: f64,
    /// some of them, ascending
    entities: Vec<u64>,
}

/// The first entities of a tenant within inclusive bounds on their ids.
struct IdSpan {
    start: u64,
    end: u64,
    first: Vec<u64>,
}

impl Statistics<'_> {
    /// Corrects the `assumed` count of a value or a range of values of `a` in a restricted database. The result is
    /// rounded, because callers share plans by magnitude and one must not get a plan from the counts of another.
    pub(super) fn under_policy(
        &self,
        db: &Db,
        a: &Attribute,
        key: &CountKey,
        assumed: f64,
    ) -> Result<f64, Error> {
        let value = key.v.and_then(|var| self.fixed(var)).map(|datum| identify::value(db, a, datum));
        let rows = match value.transpose()?.flatten() {
            _ if (key.v.is_some() && a.unique.is_some()) || !db.avet_is_whole(a.id) => return Ok(assumed),
            Some(value) => self.with_value(db, key.source, a, &value, assumed)?,
            None if key.v.is_some() => assumed,
            None => self.within_bounds(db, a, key, assumed)?,
        };
        Ok(middle(magnitude(rows)))
    }

    /// Estimates the datoms with `value`, including those of other tenants, which a scan has to skip.
    fn with_value(
        &self,
        db: &Db,
        source: SourceId,
        a: &Attribute,
        value: &Value,
        assumed: f64,
    ) -> Result<f64, Error> {
        let Some(first) = self.tenants(source)?.next() else { return Ok(assumed) };
        let facts = db.count(&Range::attr(a.id))? as f64;
        if let Some(tenant) = self.tenants(source)?.find(|tenant| tenant.a == a.id && tenant.value == *value)
        {
            return Ok(tenant.rows.min(facts));
        }
        // An entity without an ident is assumed to be referred to within one tenant. Other values can occur in each.
        let is_local = matches!(value, Value::Ref(e) if db.schema().ident(*e).is_none());
        let sampled = self.sampled_values(source, a)?;
        let tenant = sampled.as_ref().map_or(first, |(tenant, _)| tenant);
        let tenants = (db.count(&Range::attr(tenant.a))? as f64 / tenant.rows.max(1.0)).max(1.0);
        let is_category =
            matches!(a.value_type, Some(ValueType::Keyword | ValueType::Boolean | ValueType::Ref));
        let share = match &sampled {
            Some((_, values)) => share_of(value, values),
            None if is_category && !is_local => 1.0 / CATEGORIES,
            None => 0.0,
        };
        let rows = if is_local { share * facts / tenants } else { (share * facts).max(tenants) };
        Ok(rows.max(assumed).min(facts))
    }

    fn within_bounds(&self, db: &Db, a: &Attribute, key: &CountKey, assumed: f64) -> Result<f64, Error> {
        let Some((_, values)) = self.sampled_values(key.source, a)? else { return Ok(assumed) };
        let (start, end) = self.value_bounds(db, a, key);
        let is_inside = |value: &Value, bound: &Bound<Value>, side| match bound {
            Bound::Included(limit) if value.cmp_index(limit).is_eq() => true,
            Bound::Included(limit) | Bound::Excluded(limit) => value.cmp_index(limit) == side,
            Bound::Unbounded => true,
        };
        let hits = values.iter().filter(|value| {
            is_inside(value, &start, std::cmp::Ordering::Greater)
                && is_inside(value, &end, std::cmp::Ordering::Less)
        });
        Ok(db.count(&Range::attr(a.id))? as f64 * (hits.count() as f64).max(0.5) / values.len() as f64)
    }

    /// The first tenant whose sampled entities have `a`, and their values in entity order.
    fn sampled_values(
        &self,
        source: SourceId,
        a: &Attribute,
    ) -> Result<Option<(&TenantSample, Vec<Value>)>, Error> {
        // One entity could have any number of values.
        if a.cardinality != Cardinality::One {
            return Ok(None);
        }
        for tenant in self.tenants(source)? {
            let values = tenant.db.probe_entities(a.id, &tenant.entities, false)?.v;
            if !values.is_empty() {
                return Ok(Some((tenant, (0..values.len()).map(|row| values.get(row).to_value()).collect())));
            }
        }
        Ok(None)
    }

    /// The tenants that the top-level patterns name in `source`. They are sampled on first use.
    fn tenants(&self, source: SourceId) -> Result<impl Iterator<Item = &TenantSample>, Error> {
        let sample = || {
            let named = self
                .main
                .iter()
                .filter_map(|node| Optimization::TenantSample.attempt(|| self.named_tenant(node)));
            named.take(MAX_TENANTS).map(|tenant| tenant.read(self.check)).collect()
        };
        let tenants = match self.tenants.get() {
            Some(known) => known,
            None => unless_missed(Ok(sample())).map(|sampled| self.tenants.get_or_init(|| sampled))?,
        };
        let tenants = tenants.as_ref().map_err(Error::clone)?;
        Ok(tenants.iter().filter(move |tenant| tenant.source == source))
    }

    /// An empty sample of the tenant that `node` names. An invalid value is reported when its pattern is counted.
    fn named_tenant(&self, node: &Node) -> Option<TenantSample> {
        let Node::Data(DataPattern { source, e, a: AttributeTerm::Known(a), v: Some(v), .. }) = node else {
            return None;
        };
        let is_range = a.unique.is_none() && e.is_none_or(|e| self.fixed(e).is_none());
        let datum = self.fixed(*v).filter(|_| is_range)?;
        let db = self.db(*source)?.for_sampling_by(a.id)?;
        let value = identify::value(&db, a, datum).ok()??;
        Some(TenantSample { source: *source, db, a: a.id, value, rows: 0.0, entities: Vec::new() })
    }
}

impl TenantSample {
    /// Repeatedly halves the span with the most estimated rows, so that a burst of ids is not extrapolated far.
    fn read(mut self, check: Check<'_>) -> Result<TenantSample, Error> {
        let all = Range::attr_value(self.a, self.value.clone());
        let first = self.visible(&all, Direction::Forward, SPAN_ROWS, check)?;
        if first.len() < SPAN_ROWS {
            return Ok(TenantSample { rows: first.len() as f64, entities: first, ..self });
        }
        let end = self.visible(&all, Direction::Backward, 1, check)?.pop().unwrap_or(first[0]);
        let mut spans = vec![IdSpan { start: first[0], end, first }];
        while spans.len() < SPANS {
            let open = spans.iter_mut().filter(|span| span.rows() > (4 * SPAN_ROWS) as f64);
            let Some(span) = open.max_by(|x, y| x.rows().total_cmp(&y.rows())) else { break };
            let (start, end) = (span.start.midpoint(span.end) + 1, span.end);
            span.end = start - 1;
            let key = |e| {
                Bound::Included(Key { e: Some(EntityId(e)), a: Some(self.a), v: Some(self.value.clone()) })
            };
            let half = Range { index: Index::Avet, start: key(start), end: key(end) };
            spans.push(IdSpan {
                start,
                end,
                first: self.visible(&half, Direction::Forward, SPAN_ROWS, check)?,
            });
        }
        self.rows = spans.iter().map(IdSpan::rows).sum();
        // Adjacent entities cannot all be in the same phase of values that repeat cyclically.
        let each = SPAN_SAMPLES * SPANS / spans.len();
        self.entities = spans.iter().flat_map(|span| span.first.iter().take(each)).copied().collect();
        self.entities.compact().sort_unstable();
        self.entities.dedup();
        Ok(self)
    }

    /// The entities of the first `rows` visible rows. Any number of hidden rows can precede them.
    fn visible(
        &self,
        range: &Range,
        direction: Direction,
        rows: usize,
        check: Check<'_>,
    ) -> Result<Vec<u64>, Error> {
        let mut scan = self.db.scan_from(range, Columns::E, direction, rows);
        let (mut batch, mut entities) = (Batch::new(None), Vec::with_capacity(rows));
        while entities.len() < rows && scan.next(&mut batch)? {
            check(batch.rows)?;
            entities.extend(batch.e.iter().take(rows - entities.len()));
        }
        Ok(entities)
    }
}

impl IdSpan {
    /// The estimated number of entities, from the density of the first ones.
    fn rows(&self) -> f64 {
        let width = |end: u64| end.saturating_sub(self.start) as f64 + 1.0;
        match self.first.get(SPAN_ROWS - 1) {
            Some(last) => SPAN_ROWS as f64 * width(self.end) / width(*last),
            None => self.first.len() as f64,
        }
    }
}

/// The estimated fraction of all values that equal `value`. One that does not repeat in the `sample` is at most as
/// frequent as equal values of entities in different spans are.
fn share_of(value: &Value, sample: &[Value]) -> f64 {
    let (hits, size) = (sample.iter().filter(|other| *other == value).count(), sample.len() as f64);
    if hits > 1 {
        return hits as f64 / size;
    }
    let repeats =
        |(at, x): (usize, &Value)| sample.iter().skip(at + SPAN_SAMPLES).filter(|y| *y == x).count();
    let pairs: usize = sample.iter().enumerate().map(repeats).sum();
    (2.0 * pairs as f64 / (size * size)).min(0.5 / size)
}
