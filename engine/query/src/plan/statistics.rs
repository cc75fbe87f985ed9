//! Cardinality estimates for patterns. Index ranges are counted in O(log n), from at most two leaves. The numbers of
//! distinct entities and values of an attribute come from the root's statistics and from evenly spaced samples of
//! novelty. For an attribute that is not in AVET, the selectivity of a value or range is estimated from a sample
//! ([`value_sample`]). Under a read policy, only visible facts are sampled ([`tenant_sample`]).
//!
//! Every counted range is recorded. The next run of the query counts these ranges again, and is replanned only if a
//! count has changed by an order of magnitude. A plan that several databases share is based on [`rounded`] statistics.

mod log;
pub(crate) mod rounded;
mod tenant_sample;
pub(crate) mod value_sample;

use std::cell::OnceCell;
use std::ops::Bound;
use std::sync::Arc;

use annals_db::attempt_has_missed;
use annals_db::bootstrap::attr;
use annals_db::{AttrId, Attribute, Db, Index, Range, Unique, Value};
use annals_edn::Error;
use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use super::logical::{AttributeTerm, DataPattern, Node};
use super::statistics::log::LogPart;
use super::statistics::rounded::{Rounding, Statistic};
use super::statistics::tenant_sample::TenantSample;
use super::statistics::value_sample::ValueSample;
use crate::batches::frame::DataFrame;
use crate::batches::pace::Check;
use crate::functions::search;
use crate::sources::QuerySources;
use crate::sources::database::keys::value_of;
use crate::syntax::ast::SourceId;
use crate::values::datum::Datum;
use crate::values::identify;
use crate::values::variable::{VarId, VarSet};

/// The number of datoms sampled if a range count is not available.
const SAMPLE: usize = 128;

/// The assumed row count of an input that is unknown to `explain`.
const SOME_ROWS: f64 = 10.0;

/// The largest absolute value of a counter that may run to its limit regardless of the facts.
const MAX_SMALL_DEPTH: u64 = 64;

/// A range that the planner counted, described by variables rather than literals.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct CountKey {
    source: SourceId,
    attribute: Option<u32>,
    e: Option<VarId>,
    v: Option<VarId>,
    bounds: (Bound<VarId>, Bound<VarId>),
    /// instead of a range: the attribute and the text of a search, and what is counted
    search: Option<(VarId, VarId, SearchCount)>,
    /// instead of a range: a part of the log
    log: Option<LogPart>,
}

/// A number that describes a full-text search.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum SearchCount {
    /// the estimated matches, regardless of the limit
    Matches,
    /// the limit, or [`NO_LIMIT`]
    Limit,
}

/// The limit of a search that has none.
pub(crate) const NO_LIMIT: f64 = 1e15;

impl CountKey {
    /// All datoms of `source`.
    fn all(source: SourceId) -> CountKey {
        CountKey {
            source,
            attribute: None,
            e: None,
            v: None,
            bounds: (Bound::Unbounded, Bound::Unbounded),
            search: None,
            log: None,
        }
    }

    /// True if the count depends on an argument or a constant.
    pub(crate) fn has_parameter(&self) -> bool {
        self.e.is_some() || self.by_value() || self.search.is_some()
    }

    /// The variables whose values determine the range.
    pub(crate) fn variables(&self) -> impl Iterator<Item = VarId> {
        let of = |bound: Bound<VarId>| match bound {
            Bound::Included(var) | Bound::Excluded(var) => Some(var),
            Bound::Unbounded => None,
        };
        let (a, text) = self.search.map(|(a, text, _)| (a, text)).unzip();
        [self.e, self.v, of(self.bounds.0), of(self.bounds.1), a, text].into_iter().flatten()
    }

    /// True if the range is restricted by a value or bounds, and not by an entity.
    fn by_value(&self) -> bool {
        self.e.is_none() && (self.v.is_some() || self.bounds != (Bound::Unbounded, Bound::Unbounded))
    }
}

/// The order of magnitude of a number of rows, in powers of four.
pub(crate) fn magnitude(rows: f64) -> u8 {
    ((rows + 1.0).log2() / 2.0) as u8
}

/// After a missed segment, planning continues with a guess, so that it requests the others. Its plan is discarded.
fn or_guess<T>(found: Result<T, Error>, guess: T) -> Result<T, Error> {
    if attempt_has_missed() { Ok(guess) } else { found }
}

/// The number of rows that represents a magnitude. It is at least one.
fn middle(magnitude: u8) -> f64 {
    2.0_f64.powi(2 * i32::from(magnitude) + 1) - 1.0
}

/// The statistics of one run's sources and constants.
pub(crate) struct Statistics<'a> {
    sources: &'a QuerySources<'a>,
    fixed: &'a DataFrame,
    /// the top-level nodes of the query
    main: &'a [Node],
    /// cancels and paces the scans of tenants
    check: Check<'a>,
    /// the variables for which the planner has asked [`Statistics::is_shallow`]
    depths: Vec<VarId>,
    tenants: OnceCell<Result<Vec<TenantSample>, Error>>,
    counts: FxHashMap<CountKey, f64>,
    asked: Vec<CountKey>,
    /// the row count of each input; zero if it has no rows or is not known yet
    pub(crate) inputs: SmallVec<usize, 4>,
    /// the data may violate the schema's cardinality-one and uniqueness constraints
    pub(crate) loose: bool,
    /// the plan is that of a point query
    pub(crate) is_point: bool,
    /// set if the reads are recorded
    pub(crate) anchors: Option<Anchors>,
    /// cached distinct counts by attribute; the flag selects values rather than entities
    samples: FxHashMap<(SourceId, u32, bool), f64>,
    value_samples: ValueSamples,
    /// set if the planner may see only orders of magnitude
    pub(crate) rounding: Option<Rounding>,
}

/// The variables from which a plan should start if it is to read little.
pub(crate) struct Anchors {
    /// the fixed variables that may differ between runs
    pub(crate) arguments: VarSet,
    /// the first sort variable of the result
    pub(crate) lead: Option<VarId>,
    /// if its values are bounded by the end of a page, whether they descend
    pub(crate) page_descends: Option<bool>,
}

/// Value distributions by attribute, sampled during planning and stored with the plan.
pub(crate) type ValueSamples = FxHashMap<(SourceId, u32), Arc<ValueSample>>;

/// The statistics that a plan was based on.
pub(crate) struct PlanningCosts {
    /// the counted ranges, in request order
    pub ranges: Vec<CountKey>,
    /// the fixed variables that were tested for being a small depth
    pub depths: Vec<VarId>,
    /// the samples that some counts were estimated from
    pub value_samples: ValueSamples,
}

impl<'a> Statistics<'a> {
    /// Creates statistics for `sources`, with `fixed` as the values of the fixed variables.
    pub(crate) fn new(
        sources: &'a QuerySources<'a>,
        fixed: &'a DataFrame,
        main: &'a [Node],
        check: Check<'a>,
    ) -> Self {
        Statistics {
            sources,
            fixed,
            main,
            check,
            depths: Vec::new(),
            tenants: OnceCell::new(),
            counts: FxHashMap::default(),
            asked: Vec::new(),
            inputs: SmallVec::new(),
            loose: false,
            is_point: false,
            anchors: None,
            samples: FxHashMap::default(),
            value_samples: ValueSamples::default(),
            rounding: None,
        }
    }

    /// Forgets what an earlier attempt at planning has counted or guessed.
    pub(crate) fn forget(&mut self) {
        *self = Statistics {
            inputs: std::mem::take(&mut self.inputs),
            loose: self.loose,
            is_point: self.is_point,
            rounding: self.rounding.as_ref().map(|_| Rounding::default()),
            ..Statistics::new(self.sources, self.fixed, self.main, self.check)
        };
    }

    /// The counted ranges in request order, and the samples that some were estimated from.
    pub(crate) fn counted(&self) -> PlanningCosts {
        PlanningCosts {
            ranges: self.asked.clone(),
            depths: self.depths.clone(),
            value_samples: self.value_samples.clone(),
        }
    }

    /// The database of a source.
    pub(crate) fn db(&self, source: SourceId) -> Option<&'a Db> {
        self.sources.database(source)
    }

    /// True if the reads of a database are recorded.
    pub(crate) fn are_recorded(&self) -> bool {
        self.sources.are_recorded()
    }

    /// True if a read policy hides datoms of `source`.
    pub(crate) fn is_restricted(&self, source: SourceId) -> bool {
        self.is(Statistic::IsRestricted(source), source, Db::is_restricted)
    }

    /// Whether the database of `source` has the `property`, which is `statistic` in a shared plan.
    fn is(&self, statistic: Statistic, source: SourceId, property: impl Fn(&Db) -> bool) -> bool {
        self.rounded(statistic).map_or_else(|| self.db(source).is_some_and(property), |holds| holds > 1.0)
    }

    /// Rows of a relation.
    pub(crate) fn relation_rows(&self, source: SourceId) -> f64 {
        self.rounded(Statistic::Relation(source)).unwrap_or_else(|| self.sources.rows(source))
    }

    /// The row count of an input, or a default if it is not known yet.
    pub(crate) fn input_rows(&self, input: usize) -> f64 {
        self.rounded(Statistic::Input(input)).unwrap_or_else(|| self.exact_input_rows(input))
    }

    fn exact_input_rows(&self, input: usize) -> f64 {
        self.inputs.get(input).filter(|rows| **rows > 0).map_or(SOME_ROWS, |rows| *rows as f64)
    }

    /// The value of a fixed variable.
    fn fixed(&self, var: VarId) -> Option<&Datum> {
        self.fixed.constant(var)
    }

    /// The value of an integer literal in a recursive rule. Such a rule sees no inputs, so it is the same in every run.
    pub(crate) fn rule_literal(&self, var: VarId) -> Option<i64> {
        if let Value::Long(number) = self.fixed(var)?.value()? { Some(*number) } else { None }
    }

    /// True if `var` is fixed to a small integer. For a possible input, the planner must use [`Statistics::is_shallow`].
    pub(crate) fn is_small(&self, var: VarId) -> bool {
        matches!(self.fixed(var).and_then(Datum::value), Some(Value::Long(n)) if n.unsigned_abs() <= MAX_SMALL_DEPTH)
    }

    /// Like [`Statistics::is_small`], and makes the answer part of the plan's cache key.
    pub(crate) fn is_shallow(&mut self, var: VarId) -> bool {
        if !self.depths.contains(&var) {
            self.depths.push(var);
        }
        self.rounded(Statistic::IsSmall(var)).map_or_else(|| self.is_small(var), |is_small| is_small > 1.0)
    }

    /// True when the fixed variable can bound a scan of the attribute's values.
    pub(crate) fn bounds_values(&self, source: SourceId, attribute: &Attribute, var: VarId) -> bool {
        match self.rounded(Statistic::IsBound(source, attribute.id, var)) {
            Some(is_bound) => is_bound > 1.0,
            None => self.is_bound(source, attribute, var),
        }
    }

    fn is_bound(&self, source: SourceId, attribute: &Attribute, var: VarId) -> bool {
        let value = self.fixed(var).and_then(Datum::value).cloned();
        self.db(source).zip(value).is_some_and(|(db, value)| {
            identify::bound(db, attribute, Bound::Included(value), true) != Bound::Unbounded
        })
    }

    /// Distinct entities of an attribute, at least one.
    pub(crate) fn entities(&mut self, source: SourceId, attribute: &Arc<Attribute>) -> Result<f64, Error> {
        let datoms = self.attribute(source, attribute)?;
        if attribute.cardinality == annals_db::Cardinality::One && !self.is_history(source) {
            return Ok(datoms.max(1.0));
        }
        if let Some(entities) = self.rounded(Statistic::Entities(source, attribute.id)) {
            return Ok(entities.min(datoms));
        }
        self.sampled((source, attribute.id.0, false), datoms, |db| {
            Ok(db.distinct_entities(attribute.id) as f64)
        })
    }

    /// Distinct values of an attribute, at least one.
    pub(crate) fn values(&mut self, source: SourceId, attribute: &Arc<Attribute>) -> Result<f64, Error> {
        let datoms = self.attribute(source, attribute)?;
        if matches!(attribute.unique, Some(Unique::Identity | Unique::Value)) {
            return Ok(datoms.max(1.0));
        }
        if let Some(values) = self.rounded(Statistic::Values(source, attribute.id)) {
            return Ok(values.min(datoms));
        }
        // For an attribute in trees, the root has the number, and a sample would only cost reads of leaves.
        let is_in_trees = |db: &Db| db.is_mostly_in_trees(attribute.id);
        if !self.finds_values(source, attribute) && !self.db(source).is_some_and(is_in_trees) {
            return Ok(self.value_sample(source, attribute)?.distinct());
        }
        self.sampled((source, attribute.id.0, true), datoms, |db| {
            Ok(db.distinct_values(attribute.id).unwrap_or(1) as f64)
        })
    }

    /// An upper bound on the number of distinct values that `node` binds `var` to.
    pub(crate) fn values_of(&mut self, node: &Node, var: VarId) -> Result<f64, Error> {
        match node {
            Node::Data(DataPattern { source, a: AttributeTerm::Known(a), e, .. }) if *e == Some(var) => {
                self.entities(*source, a)
            }
            Node::Data(DataPattern { source, a: AttributeTerm::Known(a), v, .. }) if *v == Some(var) => {
                self.values(*source, a)
            }
            Node::Data(DataPattern { source, tx, .. }) if *tx == Some(var) && self.has_log(*source) => {
                self.transactions(*source)
            }
            _ => Ok(f64::INFINITY),
        }
    }

    /// The estimated number of datoms that have the value of a random datom. With skew, this exceeds the average.
    pub(crate) fn datoms_per_shared_value(
        &mut self,
        source: SourceId,
        attribute: &Arc<Attribute>,
    ) -> Result<f64, Error> {
        if self.rounding.is_some() {
            return Ok(self.attribute(source, attribute)? / self.values(source, attribute)?);
        }
        Ok(self.value_sample(source, attribute)?.datoms_per_shared_value())
    }

    fn finds_values(&self, source: SourceId, attribute: &Attribute) -> bool {
        self.db(source).is_none_or(|db| db.avet_is_whole(attribute.id))
    }

    fn value_sample(&mut self, source: SourceId, attribute: &Attribute) -> Result<Arc<ValueSample>, Error> {
        let key = (source, attribute.id.0);
        if let Some(known) = self.value_samples.get(&key) {
            return Ok(known.clone());
        }
        let datoms = self.attribute(source, attribute)?;
        let db = self.db(source);
        let mut sample = db.map(|db| db.some_values(attribute.id, SAMPLE)).unwrap_or_default();
        let mut distinct = None;
        if let Some(db) = db.filter(|_| sample.is_empty()) {
            sample = or_guess(db.sample_values(attribute.id, SAMPLE), Vec::new())?;
            distinct = Some(db.distinct_values(attribute.id).unwrap_or_default());
        }
        let value_sample = Arc::new(ValueSample::new(sample, datoms, distinct));
        self.value_samples.insert(key, value_sample.clone());
        Ok(value_sample)
    }

    /// Computes a distinct count once and caches it.
    fn sampled(
        &mut self,
        key: (SourceId, u32, bool),
        datoms: f64,
        sample: impl FnOnce(&Db) -> Result<f64, Error>,
    ) -> Result<f64, Error> {
        if let Some(known) = self.samples.get(&key) {
            return Ok(*known);
        }
        let found = match self.db(key.0) {
            Some(db) => sample(db)?.clamp(1.0, datoms.max(1.0)),
            None => 1.0,
        };
        self.samples.insert(key, found);
        Ok(found)
    }

    /// Datoms of an attribute.
    pub(crate) fn attribute(&mut self, source: SourceId, attribute: &Attribute) -> Result<f64, Error> {
        self.count(CountKey { attribute: Some(attribute.id.0), ..CountKey::all(source) })
    }

    /// A count for the search with these fixed arguments.
    pub(crate) fn search(
        &mut self,
        (source, a, text): (SourceId, VarId, VarId),
        count: SearchCount,
    ) -> Result<f64, Error> {
        self.count(CountKey { search: Some((a, text, count)), ..CountKey::all(source) })
    }

    /// Datoms with a fixed entity, value, or bounds of the value.
    pub(crate) fn restricted(
        &mut self,
        source: SourceId,
        a: &AttributeTerm,
        e: Option<VarId>,
        v: Option<VarId>,
        bounds: (Bound<VarId>, Bound<VarId>),
    ) -> Result<f64, Error> {
        let attribute = match a {
            AttributeTerm::Known(attribute) => Some(attribute),
            _ => None,
        };
        let key = CountKey { attribute: attribute.map(|a| a.id.0), e, v, bounds, ..CountKey::all(source) };
        if let Some(attribute) = attribute.filter(|a| key.by_value() && !self.finds_values(source, a))
            && self.rounding.is_none()
        {
            self.value_sample(source, attribute)?;
        }
        self.count(key)
    }

    fn count(&mut self, key: CountKey) -> Result<f64, Error> {
        if let Some(count) = self.counts.get(&key) {
            return Ok(*count);
        }
        let count = match self.rounded(Statistic::Count(key.clone())) {
            Some(count) => count,
            None => or_guess(self.measured(&key, &self.value_samples), SOME_ROWS)?,
        };
        self.asked.push(key.clone());
        self.counts.insert(key, count);
        Ok(count)
    }

    /// True if the schema allows at most one current datom in the range, so that its magnitude is always zero.
    pub(crate) fn is_single(&self, key: &CountKey) -> bool {
        let db = self.db(key.source).filter(|db| !db.view().history);
        let attribute = db.zip(key.attribute).and_then(|(db, a)| db.schema().attribute(AttrId(a)));
        attribute.is_some_and(|attribute| {
            (key.e.is_some() && attribute.cardinality == annals_db::Cardinality::One)
                || (key.v.is_some() && attribute.unique.is_some())
        })
    }

    /// Counts a range, bypassing the cache. Ranges that are not in AVET are estimated from `value_samples`.
    ///
    /// # Errors
    /// Store errors, and errors from resolving identifiers in the arguments.
    pub(crate) fn measured(&self, key: &CountKey, value_samples: &ValueSamples) -> Result<f64, Error> {
        self.db(key.source).map_or(Ok(0.0), |db| self.measure(db, key, value_samples))
    }

    fn measure(&self, db: &Db, key: &CountKey, value_samples: &ValueSamples) -> Result<f64, Error> {
        if let Some(part) = key.log {
            return self.measure_log(db, key, part);
        }
        if let Some((a, text, count)) = key.search {
            // Invalid arguments are reported when the step runs.
            let arguments =
                self.fixed(a).zip(self.fixed(text)).and_then(|(a, text)| search::arguments(db, a, text).ok());
            return Ok(match (count, arguments) {
                (SearchCount::Matches, Some((scope, search))) => scope.estimate(db, &search)? as f64,
                (SearchCount::Matches, None) => SOME_ROWS,
                (SearchCount::Limit, it) => {
                    it.and_then(|(_, search)| search.limit()).map_or(NO_LIMIT, |most| most as f64)
                }
            });
        }
        if let Some(count) = self.of_value(db, key) {
            return Ok(count as f64);
        }
        let entity = match key.e.and_then(|var| self.fixed(var)) {
            Some(datum) => match identify::entity(db, datum)? {
                Some(entity) => Some(entity),
                None => return Ok(0.0),
            },
            None => None,
        };
        let attribute = key.attribute.and_then(|a| db.schema().attribute(AttrId(a))).cloned();
        if let Some(attribute) = attribute.as_ref().filter(|a| key.by_value() && !db.avet_is_whole(a.id))
            && let Some(value_sample) = value_samples.get(&(key.source, attribute.id.0))
        {
            return self.told(db, attribute, key, value_sample);
        }
        let range = match (entity, &attribute) {
            (Some(e), Some(a)) => Range::entity_attr(e, a.id),
            (Some(e), None) => Range::entity(e),
            (None, Some(a)) => match self.value_range(db, a, key)? {
                Some(range) => range,
                None => return Ok(0.0),
            },
            (None, None) => Range::all(Index::Eavt),
        };
        let is_close = key.has_parameter() || db.view().history;
        let count = if is_close { db.count_closely(&range)? } else { db.count(&range)? } as f64;
        let Some(a) = attribute else { return Ok(count) };
        let count = self.share(db, &a, key, count);
        let is_assumed = db.is_restricted() && a.id != attr::TX_INSTANT;
        if is_assumed && key.by_value() { self.under_policy(db, &a, key, count) } else { Ok(count) }
    }

    /// The fast path for counting the datoms with one value. Every run pays this cost to validate its plan.
    fn of_value(&self, db: &Db, key: &CountKey) -> Option<u64> {
        let value = key.v.filter(|_| key.e.is_none()).and_then(|var| self.fixed(var))?.value()?;
        let attribute = db.schema().attribute(AttrId(key.attribute?))?;
        db.count_value(attribute.id, &value_of(value.as_ref(), attribute.value_type?)?)
    }

    /// Estimates the datoms with a value or within bounds, for an attribute that is not in AVET.
    fn told(&self, db: &Db, a: &Attribute, key: &CountKey, value_sample: &ValueSample) -> Result<f64, Error> {
        match key.v.map(|var| self.fixed(var)) {
            Some(Some(datum)) => {
                Ok(identify::value(db, a, datum)?.map_or(0.0, |value| value_sample.equal(&value)))
            }
            Some(None) => Ok(value_sample.average()),
            None => {
                let (start, end) = self.value_bounds(db, a, key);
                Ok(value_sample
                    .between_in_index(db, a.id, &start, &end)
                    .unwrap_or_else(|| value_sample.between(&start, &end)))
            }
        }
    }

    /// The average share of `count` per entity or value, if `explain` does not know which one is meant.
    fn share(&self, db: &Db, a: &Attribute, key: &CountKey, count: f64) -> f64 {
        let unknown = |var: Option<VarId>| var.is_some_and(|var| self.fixed(var).is_none());
        let parts = match (unknown(key.e), unknown(key.v)) {
            (true, _) => db.distinct_entities(a.id).max(1) as f64,
            (false, true) => db.distinct_values(a.id).unwrap_or(10).max(1) as f64,
            (false, false) => return count,
        };
        (count / parts).max(1.0)
    }

    /// The range of an attribute restricted by a value or bounds; `None` if no value can match.
    fn value_range(&self, db: &Db, a: &Attribute, key: &CountKey) -> Result<Option<Range>, Error> {
        if let Some(datum) = key.v.and_then(|var| self.fixed(var)) {
            let value = identify::value(db, a, datum)?;
            return Ok(value.map(|value| Range::attr_value(a.id, value)));
        }
        Ok(Some(match self.value_bounds(db, a, key) {
            (Bound::Unbounded, Bound::Unbounded) => Range::attr(a.id),
            (start, end) => Range::attr_values(a.id, start, end),
        }))
    }

    fn value_bounds(&self, db: &Db, a: &Attribute, key: &CountKey) -> (Bound<Value>, Bound<Value>) {
        let bound = |bound: Bound<VarId>, is_start| {
            let bound = bound.map(|var| self.fixed(var).and_then(Datum::value).cloned()).transpose();
            identify::bound(db, a, bound, is_start)
        };
        (bound(key.bounds.0, true), bound(key.bounds.1, false))
    }
}

/// Treats a bound with a missing value as unbounded.
trait BoundOfValue {
    fn transpose(self) -> Bound<Value>;
}

impl BoundOfValue for Bound<Option<Value>> {
    fn transpose(self) -> Bound<Value> {
        match self {
            Bound::Included(Some(value)) => Bound::Included(value),
            Bound::Excluded(Some(value)) => Bound::Excluded(value),
            _ => Bound::Unbounded,
        }
    }
}
