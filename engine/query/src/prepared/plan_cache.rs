//! The plan cache of a prepared query, keyed by the order of magnitude of each range that the planner counted.
//!
//! Every run reads the cache without a lock, and it is written only when a new plan is created. Ranges without
//! parameters are counted once per database state, and the others once per run.

use std::sync::{Arc, OnceLock};

use annals_db::{Incarnation, T, View};
use annals_edn::Error;
use arc_swap::{ArcSwap, ArcSwapOption};
use rustc_hash::{FxHashMap, FxHashSet};
use smallvec::SmallVec;

use crate::batches::frame::FrameColumn;
use crate::plan::statistics::value_sample::ValueSample;
use crate::plan::statistics::{CountKey, PlanningCosts, Statistics, ValueSamples, magnitude};
use crate::result::shape::ShapedPlan;
use crate::run::context::BoundArguments;
use crate::sources::{QuerySources, SourceKind};
use crate::syntax::ast::SourceId;

/// The maximum number of cached plans per query.
const MAX_PLANS: usize = 64;

/// What a plan depends on: magnitudes of ranges, types of constants, magnitudes of inputs.
type PlanKey = SmallVec<[u8; 24]>;

/// The caches of a prepared query. A plan that was chosen from exact counts could reveal hidden values, so runs on
/// restricted databases have their own.
#[derive(Default)]
pub(crate) struct PlanCaches {
    unrestricted: PlanCache,
    restricted: PlanCache,
}

impl PlanCaches {
    /// The cache for a run on `sources`; `None` if only some of its databases are restricted.
    pub(crate) fn of(&self, sources: &QuerySources<'_>) -> Option<&PlanCache> {
        let any = |restricted: bool| {
            let is_such = |kind: &SourceKind<'_>| matches!(kind, SourceKind::Database(db) if db.0.is_restricted() == restricted);
            sources.kinds.iter().any(is_such)
        };
        if any(true) { (!any(false)).then_some(&self.restricted) } else { Some(&self.unrestricted) }
    }
}

/// Shared by the runs of a prepared query.
#[derive(Default)]
pub(crate) struct PlanCache {
    /// the only plan of a point query
    pub(crate) point: OnceLock<ShapedPlan>,
    plans: ArcSwap<CachedPlans>,
    settled: ArcSwapOption<StateMagnitudes>,
}

#[derive(Clone, Default)]
struct CachedPlans {
    asked: Arc<Vec<CountKey>>,
    value_samples: ValueSamples,
    known: FxHashMap<PlanKey, ShapedPlan>,
}

/// The magnitudes of the ranges without parameters, by index in `asked`, and the database states that they apply to.
struct StateMagnitudes {
    at: SmallVec<[DatabaseState; 1]>,
    asked: Arc<Vec<CountKey>>,
    magnitudes: Vec<Option<u8>>,
}

/// The state that determines a database's cardinalities. Two speculations on one basis count as the same, since a plan
/// for one is also correct for the other.
type DatabaseState = (Incarnation, T, View);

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
        counted: PlanningCosts,
        bound: &BoundArguments<'_>,
    ) -> Result<(), Error> {
        let PlanningCosts { ranges, value_samples } = counted;
        let mut plans = CachedPlans::clone(&self.plans.load());
        let known: FxHashSet<&CountKey> = plans.asked.iter().collect();
        let new: Vec<CountKey> = ranges.into_iter().filter(|key| !known.contains(key)).collect();
        // New samples would change the keys of cached plans, so keep the old ones, unless the attribute's size has
        // changed by an order of magnitude.
        let grew = |(attribute, value_sample): (&(SourceId, u32), &Arc<ValueSample>)| {
            let known = plans.value_samples.get(attribute);
            known.is_some_and(|known| magnitude(known.datoms()) != magnitude(value_sample.datoms()))
        };
        if !new.is_empty() || plans.known.len() >= MAX_PLANS || value_samples.iter().any(grew) {
            plans.known.clear();
            plans.value_samples.clear();
            Arc::make_mut(&mut plans.asked).extend(new);
        }
        for (attribute, value_sample) in value_samples {
            plans.value_samples.entry(attribute).or_insert(value_sample);
        }
        let statistics = Statistics::new(&bound.sources, &bound.fixed);
        let key = self.key(&plans, &statistics, bound)?;
        plans.known.insert(key, plan.clone());
        // If two plans are inserted concurrently, one is lost and is recreated when needed.
        self.plans.store(Arc::new(plans));
        Ok(())
    }

    fn key(
        &self,
        plans: &CachedPlans,
        statistics: &Statistics<'_>,
        bound: &BoundArguments<'_>,
    ) -> Result<PlanKey, Error> {
        let settled = self.settled(&plans.asked, statistics, bound)?;
        let mut key = PlanKey::new();
        for (range, settled) in plans.asked.iter().zip(&settled.magnitudes) {
            key.push(match settled {
                Some(magnitude) => *magnitude,
                None => magnitude(statistics.measured(range, &plans.value_samples)?),
            });
        }
        key.extend(bound.fixed.cols.iter().filter_map(|col| match col {
            FrameColumn::Const(datum) => Some(datum.value().map_or(0, |value| value.value_type() as u8)),
            _ => None,
        }));
        let relations = bound.sources.kinds.iter().filter_map(|source| match source {
            SourceKind::Relation(relation) => Some(relation.rows),
            _ => None,
        });
        let inputs = bound.inputs.iter().flatten().map(|input| input.rows);
        key.extend(relations.chain(inputs).map(|rows| (rows as u64 + 1).ilog2() as u8));
        Ok(key)
    }

    fn settled(
        &self,
        asked: &Arc<Vec<CountKey>>,
        statistics: &Statistics<'_>,
        bound: &BoundArguments<'_>,
    ) -> Result<Arc<StateMagnitudes>, Error> {
        let at: SmallVec<[DatabaseState; 1]> = bound
            .sources
            .kinds
            .iter()
            .filter_map(|source| match source {
                SourceKind::Database(db) => Some((db.0.incarnation(), db.0.basis(), db.0.view())),
                _ => None,
            })
            .collect();
        let known = self.settled.load();
        if let Some(known) = known.as_ref().filter(|known| Arc::ptr_eq(&known.asked, asked) && known.at == at)
        {
            return Ok(known.clone());
        }
        let of = |range: &CountKey| match range.has_parameter() {
            true => Ok(None),
            false => statistics.measured(range, &ValueSamples::default()).map(|rows| Some(magnitude(rows))),
        };
        let magnitudes = asked.iter().map(of).collect::<Result<_, Error>>()?;
        let settled = Arc::new(StateMagnitudes { at, asked: asked.clone(), magnitudes });
        self.settled.store(Some(settled.clone()));
        Ok(settled)
    }
}
