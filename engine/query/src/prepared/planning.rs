//! Chooses the plan of a run, so that no database gets a plan that is based on the statistics of another.
//!
//! Estimates are shown by `explain`, and a plan can decide whether a query exceeds a limit. Plans from exact statistics
//! therefore belong to one database ([`super::plan_cache`]). Only the first few databases have such a cache, so that the
//! memory of a query does not grow with their number. The others use [`super::shared_plans`], unless a run is so long
//! that planning it again costs little in comparison.

use std::sync::{Arc, OnceLock};

use annals_db::Incarnation;
use annals_db::attempted;
use annals_edn::Error;
use smallvec::SmallVec;

use super::Prepared;
use super::argument_shape::ArgumentShape;
use super::nested_queries::NestedCell;
use super::plan_cache::{PlanCache, PlanCaches};
use super::shared_plans::SharedPlans;
use crate::batches::pace::Check;
use crate::plan::result_order::{WantedOrder, wanted_order};
use crate::plan::search::{self, SeededChoices};
use crate::plan::statistics::Statistics;
use crate::plan::statistics::rounded::Rounding;
use crate::plan::steps::Plan;
use crate::result::shape::ShapedPlan;
use crate::run::budget::QueryCtx;
use crate::run::context::BoundArguments;
use crate::sources::{QuerySources, SourceKind};
use crate::values::variable::VarSet;

/// The number of databases that have their own plans for a query.
const MAX_OWNERS: usize = 8;
/// A shared plan is not used if its estimated time per step exceeds this, which is about ten times that of planning.
const MAX_SHARED_STEP_NANOS: f64 = 200_000.0;

/// The cached plans and nested queries of a prepared query.
pub(super) struct Plans {
    /// filled in order
    own: Box<[OnceLock<Box<OwnPlans>>]>,
    common: OnceLock<Box<CommonPlans>>,
}

/// The caches of the runs on one combination of databases.
struct OwnPlans {
    owner: SmallVec<Incarnation, 2>,
    plans: PlanCaches,
    /// the plans of the fallback form
    fallback_plans: PlanCaches,
    nested: Arc<NestedCell>,
}

/// The caches of the runs on all other databases.
struct CommonPlans {
    /// by whether they are of the fallback form, and whether reads are recorded
    plans: [[SharedPlans; 2]; 2],
    nested: Arc<NestedCell>,
}

impl Plans {
    /// With `is_shared`, no database gets its own plans. A query that is nested in a shared one needs that, because
    /// its inputs can come from a database that is not among its sources.
    pub(super) fn new(is_shared: bool) -> Plans {
        let owners = if is_shared { 0 } else { MAX_OWNERS };
        Plans { own: (0..owners).map(|_| OnceLock::new()).collect(), common: OnceLock::new() }
    }

    /// The nested queries for a run on `sources`.
    pub(super) fn nested(&self, sources: &QuerySources<'_>) -> &Arc<NestedCell> {
        self.own(sources).map_or_else(|| &self.common().nested, |own| &own.nested)
    }

    /// The estimated memory of all caches.
    pub(super) fn bytes(&self) -> usize {
        let own = self.own.iter().map_while(OnceLock::get).map(|own| {
            size_of::<OwnPlans>() + own.plans.bytes() + own.fallback_plans.bytes() + own.nested.bytes()
        });
        let common = self.common.get().map(|common| {
            let plans: usize = common.plans.iter().flatten().map(SharedPlans::bytes).sum();
            size_of::<CommonPlans>() + plans + common.nested.bytes()
        });
        own.chain(common).sum()
    }

    /// The caches that belong to the databases among `sources`, which take a free slot if they have none.
    fn own(&self, sources: &QuerySources<'_>) -> Option<&OwnPlans> {
        let incarnation = |kind: &SourceKind<'_>| match kind {
            SourceKind::Database(db) => Some(db.0.incarnation()),
            SourceKind::Events(events) => Some(events.db.incarnation()),
            SourceKind::Transactions(table) => Some(table.db.incarnation()),
            SourceKind::Relation(_) => None,
        };
        let owner: SmallVec<Incarnation, 2> = sources.kinds.iter().filter_map(incarnation).collect();
        let new = || {
            let (plans, fallback_plans) = Default::default();
            let nested = Arc::new(NestedCell::new(false));
            Box::new(OwnPlans { owner: owner.clone(), plans, fallback_plans, nested })
        };
        self.own.iter().map(|slot| &**slot.get_or_init(new)).find(|own| own.owner == owner)
    }

    fn common(&self) -> &CommonPlans {
        let new = || CommonPlans { plans: Default::default(), nested: Arc::new(NestedCell::new(true)) };
        self.common.get_or_init(|| Box::new(new()))
    }
}

impl Prepared {
    /// The plan for these arguments.
    pub(super) fn planned(
        &self,
        bound: &BoundArguments<'_>,
        ctx: QueryCtx<'_>,
        dice: Option<SeededChoices>,
    ) -> Result<ShapedPlan, Error> {
        let check: Check<'_> = &|_| ctx.check();
        match dice {
            Some(_) if !bound.nothing => self.search(bound, &mut self.statistics(bound, check), dice),
            _ => Ok(self.choose(bound, check, true)?.0),
        }
    }

    /// The plan for these arguments, and whether it was cached. A shared plan is created again, because finding it
    /// would show that another database has similar statistics.
    pub(super) fn planned_for_display(
        &self,
        bound: &BoundArguments<'_>,
        ctx: QueryCtx<'_>,
    ) -> Result<(ShapedPlan, bool), Error> {
        self.choose(bound, &|_| ctx.check(), false)
    }

    fn choose(
        &self,
        bound: &BoundArguments<'_>,
        check: Check<'_>,
        reuses_shared: bool,
    ) -> Result<(ShapedPlan, bool), Error> {
        if bound.nothing {
            return Ok((ShapedPlan::new(&self.checked, &self.logic.nullable.vars, Plan::nothing()), false));
        }
        if let Some(own) = self.plans.own(&bound.sources) {
            let plans = if bound.fallback { &own.fallback_plans } else { &own.plans };
            if let Some(cache) = plans.of(&bound.sources) {
                return self.own_plan(cache, bound, check);
            }
        } else if let Some(shared) = self.shared_plan(bound, check, reuses_shared)?
            && shared.plan.root.cost <= shared.plan.steps.max(1) as f64 * MAX_SHARED_STEP_NANOS
        {
            return Ok((shared, false));
        }
        Ok((self.search(bound, &mut self.statistics(bound, check), None)?, false))
    }

    fn own_plan(
        &self,
        cache: &PlanCache,
        bound: &BoundArguments<'_>,
        check: Check<'_>,
    ) -> Result<(ShapedPlan, bool), Error> {
        if let Some(plan) = cache.point.get() {
            return Ok((plan.clone(), true));
        }
        let mut statistics = self.statistics(bound, check);
        if statistics.is_point {
            let plan = self.search(bound, &mut statistics, None)?;
            return Ok((cache.point.get_or_init(|| plan).clone(), false));
        }
        if let Some(plan) = cache.find(&statistics, bound)? {
            return Ok((plan, true));
        }
        let plan = self.search(bound, &mut statistics, None)?;
        cache.insert(&plan, &statistics, bound)?;
        Ok((plan, false))
    }

    /// The plan for the rounded statistics. `None` if they cannot be computed, which exact planning then reports.
    fn shared_plan(
        &self,
        bound: &BoundArguments<'_>,
        check: Check<'_>,
        reuses: bool,
    ) -> Result<Option<ShapedPlan>, Error> {
        let by_recording = &self.plans.common().plans[usize::from(bound.fallback)];
        let cache = &by_recording[usize::from(bound.sources.are_recorded())];
        let mut statistics = self.statistics(bound, check);
        statistics.rounding = Some(Rounding::default());
        if reuses && let Some(plan) = cache.find(&statistics) {
            return Ok(Some(plan));
        }
        let plan = self.search(bound, &mut statistics, None)?;
        if statistics.used().iter().any(|used| statistics.magnitude_of(used).is_none()) {
            return Ok(None);
        }
        if reuses {
            cache.insert(&statistics, &plan);
        }
        Ok(Some(plan))
    }

    fn statistics<'a>(&'a self, bound: &'a BoundArguments<'_>, check: Check<'a>) -> Statistics<'a> {
        let mut statistics = Statistics::new(&bound.sources, &bound.fixed, &self.logic_of(bound).main, check);
        statistics.inputs =
            bound.inputs.iter().map(|rows| rows.as_ref().map_or(0, |rows| rows.rows)).collect();
        statistics.is_point = self.point && !bound.fallback;
        statistics.loose = self.shapes.iter().any(ArgumentShape::is_loose);
        statistics
    }

    fn search(
        &self,
        bound: &BoundArguments<'_>,
        statistics: &mut Statistics<'_>,
        dice: Option<SeededChoices>,
    ) -> Result<ShapedPlan, Error> {
        let logic = self.logic_of(bound);
        let out: VarSet = self.checked.query.basis().iter().copied().collect();
        let is_bounded = self.page.is_some();
        let wanted = wanted_order(&self.checked, logic).map(|order| WantedOrder { is_bounded, ..order });
        let mut is_repeated = false;
        let plan = attempted(|| {
            if std::mem::replace(&mut is_repeated, true) {
                statistics.forget();
            }
            search::plan(logic, statistics, &out, wanted, dice)
        })?;
        Ok(ShapedPlan::new(&self.checked, &self.logic.nullable.vars, plan))
    }
}
