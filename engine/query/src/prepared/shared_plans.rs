//! The plans of one query that databases share, keyed by the [rounded statistics](crate::plan::statistics::rounded)
//! that determine them. Nothing is kept per database.

use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use rustc_hash::FxHashSet;

use super::size::plan_bytes;
use crate::governor::weighted_cache::WeightedCache;
use crate::plan::statistics::Statistics;
use crate::plan::statistics::rounded::Statistic;
use crate::result::shape::ShapedPlan;

/// The capacity for the plans of one query, which is a few hundred typical ones.
const CACHE_BYTES: usize = 1 << 20;

/// A bounded cache of plans. No lock is held while statistics are computed, because that may wait for the store.
pub(super) struct SharedPlans(RwLock<PlansByMagnitudes>);

struct PlansByMagnitudes {
    /// Every statistic that the planner has used. This only grows, so the length of a key determines its meaning.
    used: Arc<Vec<Statistic>>,
    /// by the magnitudes of `used`
    plans: WeightedCache<Vec<u8>, ShapedPlan>,
}

impl Default for SharedPlans {
    fn default() -> SharedPlans {
        let weigh = |key: &Vec<u8>, known: &ShapedPlan| key.len() + plan_bytes(&known.plan);
        let plans = WeightedCache::new(CACHE_BYTES, weigh);
        SharedPlans(RwLock::new(PlansByMagnitudes { used: Arc::default(), plans }))
    }
}

impl SharedPlans {
    /// The plan that the planner would create from `statistics`, if it is cached.
    pub(super) fn find(&self, statistics: &Statistics<'_>) -> Option<ShapedPlan> {
        let used = self.read().used.clone();
        let key = key(&used, statistics)?;
        self.read().plans.get(&key).cloned()
    }

    /// Caches the plan that was created from `statistics`.
    pub(super) fn insert(&self, statistics: &Statistics<'_>, plan: &ShapedPlan) {
        let (mut new, mut cache) = (statistics.used(), self.write());
        let known: FxHashSet<&Statistic> = cache.used.iter().collect();
        new.retain(|statistic| !known.contains(statistic));
        Arc::make_mut(&mut cache.used).extend(new);
        let used = cache.used.clone();
        drop(cache);
        if let Some(key) = key(&used, statistics) {
            self.write().plans.insert(key, plan.clone());
        }
    }

    /// The estimated memory of the plans.
    pub(super) fn bytes(&self) -> usize {
        let cache = self.read();
        size_of_val(cache.used.as_slice()) + cache.plans.bytes()
    }

    fn read(&self) -> RwLockReadGuard<'_, PlansByMagnitudes> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, PlansByMagnitudes> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}

fn key(used: &[Statistic], statistics: &Statistics<'_>) -> Option<Vec<u8>> {
    used.iter().map(|statistic| statistics.magnitude_of(statistic)).collect()
}
