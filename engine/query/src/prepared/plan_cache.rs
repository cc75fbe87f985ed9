//! The plans of a query for one database, keyed by the order of magnitude of each range that the planner counted.
//!
//! Every run reads the cache without a lock, and it is written only when a new plan is created. A run counts only
//! the ranges whose arguments differ from those of the last full count. All ranges are counted again once enough facts
//! have changed.

use std::sync::{Arc, OnceLock};

use annals_db::overlapped;
use annals_db::{Db, T, Value, View};
use annals_edn::Error;
use arc_swap::{ArcSwap, ArcSwapOption};
use rustc_hash::{FxHashMap, FxHashSet};
use smallvec::SmallVec;

use crate::batches::frame::FrameColumn;
use crate::plan::statistics::value_sample::ValueSample;
use crate::plan::statistics::{CountKey, PlanningCosts, Statistics, ValueSamples, magnitude};
use crate::prepared::size::plan_bytes;
use crate::result::shape::ShapedPlan;
use crate::run::context::BoundArguments;
use crate::sources::{QuerySources, SourceKind};
use crate::syntax::ast::SourceId;
use crate::values::datum::Datum;
use crate::values::variable::VarId;

/// The maximum number of cached plans per query.
const MAX_PLANS: usize = 64;
/// Counts are reused until there has been one change for this many rows of the largest range.
const ROWS_PER_CHANGE: f64 = 64.0;
/// They are never reused after more changes than this, because all of them may affect a small range.
const MAX_CHANGES: u64 = 1024;

/// What a plan depends on: magnitudes of ranges, types of constants, which views have a start, which
/// depths are small, magnitudes of inputs.
type PlanKey = SmallVec<u8, 24>;

/// The caches of a prepared query. A plan that was chosen from exact counts could reveal hidden values, so runs on
/// restricted databases have their own. So do recorded runs, which are planned to read little.
#[derive(Default)]
pub(crate) struct PlanCaches {
    unrestricted: PlanCache,
    restricted: PlanCache,
    recorded: OnceLock<Box<PlanCaches>>,
}

impl PlanCaches {
    /// The cache for a run on `sources`; `None` if only some of its databases are restricted.
    pub(crate) fn of(&self, sources: &QuerySources<'_>) -> Option<&PlanCache> {
        let any = |restricted: bool| {
            let is_such = |kind: &SourceKind<'_>| matches!(kind, SourceKind::Database(db) if db.0.is_restricted() == restricted);
            sources.kinds.iter().any(is_such)
        };
        let caches = if sources.are_recorded() { self.recorded.get_or_init(Box::default) } else { self };
        if any(true) { (!any(false)).then_some(&caches.restricted) } else { Some(&caches.unrestricted) }
    }

    /// The estimated memory of all plans, samples and counts.
    pub(crate) fn bytes(&self) -> usize {
        self.unrestricted.bytes() + self.restricted.bytes() + self.recorded.get().map_or(0, |it| it.bytes())
    }
}

/// Shared by the runs of a prepared query.
#[derive(Default)]
pub(crate) struct PlanCache {
    /// the only plan of a point query
    pub(crate) point: OnceLock<ShapedPlan>,
    plans: ArcSwap<CachedPlans>,
    counts: ArcSwapOption<RecentCounts>,
}

#[derive(Clone, Default)]
struct CachedPlans {
    asked: Arc<Vec<CountKey>>,
    depths: Vec<VarId>,
    value_samples: ValueSamples,
    known: FxHashMap<PlanKey, ShapedPlan>,
    /// the estimated memory of the other fields
    bytes: usize,
}

/// The result of counting all ranges.
struct RecentCounts {
    /// one for each database among the sources
    at: SmallVec<DatabaseState, 1>,
    asked: Arc<Vec<CountKey>>,
    /// by index in `asked`; `None` if the count cannot be reused
    ranges: Vec<Option<CountedRange>>,
    /// the number of datoms that may be asserted or retracted before the ranges are counted again
    tolerance: u64,
    /// the estimated memory of `ranges`
    bytes: usize,
}

/// The magnitude of a range, and the values of the variables that it depends on.
struct CountedRange {
    magnitude: u8,
    arguments: Vec<(VarId, Value)>,
}

/// The state that determines a database's cardinalities.
struct DatabaseState {
    view: View,
    /// the t of the index root
    indexed: Option<T>,
    /// the number of datoms since then
    novelty: u64,
}

impl PlanCache {
    /// Finds the cached plan for these arguments, based on `statistics`.
    ///
    /// # Errors
    /// Store errors, and errors from resolving identifiers in the arguments.
    pub(crate) fn find(
        &self,
        statistics: &Statistics<'_>,
        bound: &BoundArguments<'_>,
    ) -> Result<Option<ShapedPlan>, Error> {
        let plans = self.plans.load();
        if plans.known.is_empty() {
            return Ok(None);
        }
        let key = self.key(&plans, statistics, bound)?;
        Ok(plans.known.get(&key).cloned())
    }

    /// Caches a plan with the ranges that were counted for it.
    ///
    /// # Errors
    /// As [`PlanCache::find`].
    pub(crate) fn insert(
        &self,
        plan: &ShapedPlan,
        statistics: &Statistics<'_>,
        bound: &BoundArguments<'_>,
    ) -> Result<(), Error> {
        let PlanningCosts { ranges, mut depths, value_samples } = statistics.counted();
        let mut plans = CachedPlans::clone(&self.plans.load());
        let known: FxHashSet<&CountKey> = plans.asked.iter().collect();
        let new: Vec<CountKey> = ranges.into_iter().filter(|key| !known.contains(key)).collect();
        // New samples would change the keys of cached plans, so keep the old ones, unless the attribute's size has
        // changed by an order of magnitude.
        let grew = |(attribute, value_sample): (&(SourceId, u32), &Arc<ValueSample>)| {
            let known = plans.value_samples.get(attribute);
            known.is_some_and(|known| magnitude(known.datoms()) != magnitude(value_sample.datoms()))
        };
        depths.retain(|var| !plans.depths.contains(var));
        if !new.is_empty()
            || !depths.is_empty()
            || plans.known.len() >= MAX_PLANS
            || value_samples.iter().any(grew)
        {
            plans.known.clear();
            plans.value_samples.clear();
            Arc::make_mut(&mut plans.asked).extend(new);
            plans.depths.extend(depths);
        }
        for (attribute, value_sample) in value_samples {
            plans.value_samples.entry(attribute).or_insert(value_sample);
        }
        let key = self.key(&plans, statistics, bound)?;
        plans.known.insert(key, plan.clone());
        plans.bytes = size_of_val(plans.asked.as_slice())
            + plans.value_samples.values().map(|sample| sample.bytes()).sum::<usize>()
            + plans.known.iter().map(|(key, known)| key.len() + plan_bytes(&known.plan)).sum::<usize>();
        // If two plans are inserted concurrently, one is lost and is recreated when needed.
        self.plans.store(Arc::new(plans));
        Ok(())
    }

    fn bytes(&self) -> usize {
        self.point.get().map_or(0, |point| plan_bytes(&point.plan))
            + self.plans.load().bytes
            + self.counts.load().as_ref().map_or(0, |counts| counts.bytes)
    }

    fn key(
        &self,
        plans: &CachedPlans,
        statistics: &Statistics<'_>,
        bound: &BoundArguments<'_>,
    ) -> Result<PlanKey, Error> {
        let mut key = match self.counts.load().as_ref().filter(|counts| counts.apply_to(plans, bound)) {
            Some(counts) => counts.magnitudes(plans, statistics, bound)?,
            None => self.count_all(plans, statistics, bound)?,
        };
        key.extend(bound.fixed.cols.iter().filter_map(|col| match col {
            FrameColumn::Const(datum) => Some(datum.value().map_or(0, |value| value.value_type() as u8)),
            _ => None,
        }));
        key.extend(databases(bound).map(|db| u8::from(db.view().since.is_some())));
        key.extend(plans.depths.iter().map(|var| u8::from(statistics.is_small(*var))));
        let relations = bound.sources.kinds.iter().filter_map(|source| match source {
            SourceKind::Relation(relation) => Some(relation.rows),
            _ => None,
        });
        let inputs = bound.inputs.iter().flatten().map(|input| input.rows);
        key.extend(relations.chain(inputs).map(|rows| (rows as u64 + 1).ilog2() as u8));
        Ok(key)
    }

    /// Counts every range, and records the counts for later runs.
    fn count_all(
        &self,
        plans: &CachedPlans,
        statistics: &Statistics<'_>,
        bound: &BoundArguments<'_>,
    ) -> Result<PlanKey, Error> {
        // Callers with different policies share a cache. An identifier may resolve differently for each of them, and
        // the number of hidden changes must have no effect.
        let is_restricted = databases(bound).any(Db::is_restricted);
        let (mut key, mut ranges, mut largest) = (PlanKey::new(), Vec::new(), 0.0_f64);
        let count = |range: &&CountKey| {
            (!statistics.is_single(range))
                .then(|| statistics.measured(range, &plans.value_samples))
                .transpose()
        };
        for (range, rows) in plans.asked.iter().zip(overlapped(plans.asked.iter(), count)) {
            let Some(rows) = rows? else {
                key.push(0);
                ranges.push(Some(CountedRange { magnitude: 0, arguments: Vec::new() }));
                continue;
            };
            let given = |var| Some((var, argument(bound, var).filter(|_| !is_restricted)?.clone()));
            let arguments: Option<Vec<_>> = range.variables().map(given).collect();
            key.push(magnitude(rows));
            ranges.push(arguments.map(|arguments| CountedRange { magnitude: magnitude(rows), arguments }));
            largest = largest.max(rows);
        }
        let tolerance = if is_restricted { 0 } else { MAX_CHANGES.min((largest / ROWS_PER_CHANGE) as u64) };
        let at = databases(bound).map(DatabaseState::of).collect();
        let arguments = ranges.iter().flatten().flat_map(|range| &range.arguments);
        let heap_bytes: usize = arguments.map(|(_, value)| Datum::Value(value.clone()).heap_bytes()).sum();
        let (asked, bytes) = (plans.asked.clone(), size_of_val(ranges.as_slice()) + heap_bytes);
        self.counts.store(Some(Arc::new(RecentCounts { at, asked, ranges, tolerance, bytes })));
        Ok(key)
    }
}

impl RecentCounts {
    /// True if these are counts of the ranges of `plans`, in nearly the same databases.
    fn apply_to(&self, plans: &CachedPlans, bound: &BoundArguments<'_>) -> bool {
        let is_near = |(then, now): (&DatabaseState, DatabaseState)| {
            (then.view, then.indexed) == (now.view, now.indexed)
                && then.novelty.abs_diff(now.novelty) <= self.tolerance
        };
        Arc::ptr_eq(&self.asked, &plans.asked)
            && self.at.iter().zip(databases(bound).map(DatabaseState::of)).all(is_near)
    }

    /// The magnitude of each range. Those with other arguments are counted.
    fn magnitudes(
        &self,
        plans: &CachedPlans,
        statistics: &Statistics<'_>,
        bound: &BoundArguments<'_>,
    ) -> Result<PlanKey, Error> {
        let is_same = |(var, value): &(VarId, Value)| {
            argument(bound, *var).is_some_and(|given| given.as_ref().identical(&value.as_ref()))
        };
        let (mut key, mut changed) = (PlanKey::new(), SmallVec::<usize, 8>::new());
        for counted in &self.ranges {
            let known = counted.as_ref().filter(|counted| counted.arguments.iter().all(is_same));
            changed.extend(known.is_none().then_some(key.len()));
            key.push(known.map_or(0, |known| known.magnitude));
        }
        let count = |at: &&usize| statistics.measured(&self.asked[**at], &plans.value_samples);
        for (at, rows) in changed.iter().zip(overlapped(&changed, count)) {
            key[*at] = magnitude(rows?);
        }
        Ok(key)
    }
}

impl DatabaseState {
    fn of(db: &Db) -> DatabaseState {
        let indexed = db.base().map(|base| base.t());
        DatabaseState { view: db.view(), indexed, novelty: db.novelty_datoms() }
    }
}

/// The databases among the sources.
fn databases<'b>(bound: &'b BoundArguments<'_>) -> impl Iterator<Item = &'b Db> {
    bound.sources.kinds.iter().filter_map(|source| match source {
        SourceKind::Database(db) => Some(db.0),
        _ => None,
    })
}

/// The value of a fixed variable, if it is a stored value.
fn argument<'b>(bound: &'b BoundArguments<'_>, var: VarId) -> Option<&'b Value> {
    bound.fixed.constant(var).and_then(Datum::value)
}
