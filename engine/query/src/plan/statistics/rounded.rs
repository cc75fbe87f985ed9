//! Statistics that are rounded to orders of magnitude, for plans that several databases share.
//!
//! With a [`Rounding`], the planner learns about facts and arguments only through [`Statistic`]s, which are recorded.
//! The search is deterministic, so any database with the same schema and the same magnitudes would get the same plan,
//! including its estimates. Sharing that plan therefore reveals nothing. No values are sampled, because every run
//! computes the magnitudes again.

use std::cell::RefCell;

use annals_db::{AttrId, Db, Range};
use annals_edn::Error;
use rustc_hash::FxHashMap;

use super::value_sample::ValueSample;
use super::{CountKey, Statistics, ValueSamples, magnitude, middle};
use crate::syntax::ast::SourceId;
use crate::values::variable::VarId;

/// The assumed number of distinct values of an attribute that has neither a value index nor statistics.
const UNKNOWN_VALUES: u64 = 20;
/// The magnitude that a point query assumes for an attribute. It is large enough that lookups beat scans.
const ASSUMED_ATTRIBUTE: u8 = 7;

/// One property of the sources or the arguments of a run.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Statistic {
    /// the datoms in a range
    Count(CountKey),
    /// the distinct entities of an attribute
    Entities(SourceId, AttrId),
    /// the distinct values of an attribute
    Values(SourceId, AttrId),
    /// the rows of an input
    Input(usize),
    /// the rows of a source that is not a database
    Relation(SourceId),
    /// magnitude 1 if the fixed variable can bound a scan of the attribute, and 0 otherwise
    IsBound(SourceId, AttrId, VarId),
    /// magnitude 1 if the database has a read policy, and 0 otherwise
    IsRestricted(SourceId),
    /// the same for a replica
    IsReplica(SourceId),
    /// the same for a view with `since`
    HasSince(SourceId),
    /// magnitude 1 if the fixed variable is a small integer, and 0 otherwise
    IsSmall(VarId),
}

/// What the planner has learned.
#[derive(Default)]
pub(crate) struct Rounding {
    /// `None` if counting failed
    seen: RefCell<FxHashMap<Statistic, Option<u8>>>,
}

impl Statistics<'_> {
    /// The statistics that the planner has used.
    pub(crate) fn used(&self) -> Vec<Statistic> {
        let of = |rounding: &Rounding| rounding.seen.borrow().keys().cloned().collect();
        self.rounding.as_ref().map(of).unwrap_or_default()
    }

    /// The magnitude of `statistic`, as the planner saw it if it did. `None` if the store fails or an argument is
    /// invalid.
    pub(crate) fn magnitude_of(&self, statistic: &Statistic) -> Option<u8> {
        let rounding = self.rounding.as_ref()?;
        let seen = rounding.seen.borrow().get(statistic).copied();
        seen.unwrap_or_else(|| self.compute(statistic).ok())
    }

    /// The middle of the magnitude of `statistic`, which is at least one. `None` if statistics are not rounded.
    pub(super) fn rounded(&self, statistic: Statistic) -> Option<f64> {
        let rounding = self.rounding.as_ref()?;
        let found = self.magnitude_of(&statistic);
        rounding.seen.borrow_mut().insert(statistic, found);
        Some(middle(found.unwrap_or(0)))
    }

    fn compute(&self, statistic: &Statistic) -> Result<u8, Error> {
        // A point query has the same plan at any size, so its sizes are assumed instead of counted.
        let is_point = self.is_point;
        let of = |source: &SourceId, count: &dyn Fn(&Db) -> u64| {
            magnitude(self.db(*source).map_or(0, count) as f64)
        };
        Ok(match statistic {
            Statistic::Count(key) if self.is_single(key) || (is_point && key.e.is_some()) => 0,
            Statistic::Count(_) | Statistic::Entities(..) if is_point => ASSUMED_ATTRIBUTE,
            Statistic::Values(..) if is_point => 0,
            Statistic::Count(key) => magnitude(self.count_without_samples(key)?),
            Statistic::Entities(source, a) => of(source, &|db| db.distinct_entities(*a)),
            Statistic::Values(source, a) => of(source, &|db| distinct_values(db, *a)),
            Statistic::Input(input) => magnitude(self.exact_input_rows(*input)),
            Statistic::Relation(source) => magnitude(self.sources.rows(*source)),
            Statistic::IsRestricted(source) => u8::from(self.db(*source).is_some_and(Db::is_restricted)),
            Statistic::IsReplica(source) => u8::from(self.db(*source).is_some_and(Db::is_replica)),
            Statistic::HasSince(source) => {
                u8::from(self.db(*source).is_some_and(|db| db.view().since.is_some()))
            }
            Statistic::IsSmall(var) => u8::from(self.is_small(*var)),
            Statistic::IsBound(source, a, var) => {
                let attribute = self.db(*source).and_then(|db| db.schema().attribute(*a));
                u8::from(attribute.is_some_and(|attribute| self.is_bound(*source, attribute, *var)))
            }
        })
    }

    fn count_without_samples(&self, key: &CountKey) -> Result<f64, Error> {
        if let Some((db, a)) = self.db(key.source).zip(key.attribute.map(AttrId))
            && key.by_value()
            && !db.avet_is_whole(a)
            && let Some(attribute) = db.schema().attribute(a)
        {
            let datoms = db.count(&Range::attr(a))? as f64;
            let sample = ValueSample::new(Vec::new(), datoms, Some(distinct_values(db, a)));
            return self.told(db, attribute, key, &sample);
        }
        self.measured(key, &ValueSamples::default())
    }
}

fn distinct_values(db: &Db, a: AttrId) -> u64 {
    db.distinct_values(a).unwrap_or(UNKNOWN_VALUES)
}
