//! Optimizes `:order-by ?v :limit n` if an index is sorted by `?v`, by reading only one end of the index.
//!
//! Ascending results are streamed (see `rows`). Scans cannot run backward, so a descending query uses range counts to
//! guess a lower bound with enough values above it, and runs on those values. If that yields too few rows, it runs
//! again with a lower bound. All rows above the bound are seen, so the first rows are the same as in the full result.

use std::ops::Bound;
use std::sync::Arc;

use annals_db::{Attribute, Db, Index, Range, Value, ValueType};
use annals_edn::Error;

use crate::plan::logical::{AttributeTerm, LogicalPlan};
use crate::plan::steps::{Plan, ScanPattern, StepKind};
use crate::run::context::RunContext;
use crate::syntax::ast::SourceId;
use crate::syntax::check::CheckedQuery;
use crate::values::datum::Datum;
use crate::values::identify;
use crate::values::variable::VarId;

/// The factor by which the range grows after an attempt yields too few rows.
pub(crate) const GROWTH: u64 = 16;

/// The scan whose greatest values come first in the result.
pub(crate) struct GreatestRows {
    source: SourceId,
    attribute: Arc<Attribute>,
    end: Bound<VarId>,
}

impl GreatestRows {
    /// Returns the scan if the plan starts with one that qualifies.
    pub(crate) fn new(checked: &CheckedQuery, logic: &LogicalPlan, plan: &Plan) -> Option<GreatestRows> {
        checked.query.order_by.first().filter(|key| key.descending)?;
        let lead =
            crate::plan::result_order::wanted_lead(checked, logic).filter(|lead| plan.lead == Some(*lead))?;
        let scan = plan.root.steps.iter().find_map(|step| match &step.kind {
            StepKind::Scan(scan) => Some(scan),
            _ => None,
        })?;
        let ScanPattern::Data(pattern) = &scan.pattern else { return None };
        let AttributeTerm::Known(attribute) = &pattern.a else { return None };
        let (source, attribute, end) = (pattern.source, attribute.clone(), scan.bounds.1);
        (scan.index == Index::Avet && pattern.v == Some(lead)).then_some(GreatestRows {
            source,
            attribute,
            end,
        })
    }

    /// A lower bound with between `rows` and a few times as many datoms above it; `None` if that is nearly all of them.
    ///
    /// # Errors
    /// Store errors.
    pub(crate) fn start(&self, context: &RunContext<'_>, rows: u64) -> Result<Option<Datum>, Error> {
        // The counts of a restricted value do not depend on the bounds.
        let db = context.sources.database(self.source).filter(|db| !db.is_restricted());
        let Some(db) = db else { return Ok(None) };
        let held = |var: VarId| context.constants.col(var).get(0).value().cloned();
        let end = match self.end {
            Bound::Included(var) => held(var).map_or(Bound::Unbounded, Bound::Included),
            Bound::Excluded(var) => held(var).map_or(Bound::Unbounded, Bound::Excluded),
            Bound::Unbounded => Bound::Unbounded,
        };
        let end = identify::bound(&self.attribute, end, false);
        let enough = rows..=rows.saturating_mul(GROWTH / 2);
        if self.count(db, i64::MIN, &end)? <= *enough.end() {
            return Ok(None);
        }
        // Invariant: too many datoms are at or above `low`, and too few at or above `high`.
        let (mut low, mut high) = (i64::MIN, i64::MAX);
        loop {
            let middle = low.midpoint(high);
            if middle == low || middle == high {
                return Ok(Some(self.value(low).into()));
            }
            match self.count(db, middle, &end)? {
                found if enough.contains(&found) => return Ok(Some(self.value(middle).into())),
                found if found < rows => high = middle,
                _ => low = middle,
            }
        }
    }

    fn value(&self, x: i64) -> Value {
        match self.attribute.value_type {
            Some(ValueType::Instant) => Value::Instant(x),
            _ => Value::Long(x),
        }
    }

    /// The estimated number of datoms between `from` and the end of the scan.
    fn count(&self, db: &Db, from: i64, end: &Bound<Value>) -> Result<u64, Error> {
        let from = self.value(from);
        match end {
            Bound::Included(end) | Bound::Excluded(end) if from.cmp_index(end).is_gt() => Ok(0),
            _ => db.count(&Range::attr_values(self.attribute.id, Bound::Included(from), end.clone())),
        }
    }
}
