//! Evaluates patterns on the transactions that they select, and on the versions of entities in a history view.

use std::ops::{Bound, RangeInclusive};

use annals_db::{Attribute, Db, EntityId, Range, T, Value};
use annals_db::{LogSelection, Transactions, never_retracts, scan_in_any_order, scan_log};
use annals_edn::Error;

use super::cursor::{DatabaseCursor, Residual, SingleBatch};
use super::{Constants, Database, unless_unidentified};
use crate::optimizations::Optimization;
use crate::sources::{BoxedCursor, OP, ScanRequest, V};

/// The t of the transactions that the view of `db` may show and whose entities may be within `bounds`. Unless one of
/// them ends it, the range includes future transactions, because a subscription depends on those.
pub(crate) fn transactions_within(
    db: &Db,
    (start, end): (Bound<Value>, Bound<Value>),
) -> RangeInclusive<u64> {
    let t = |bound: Bound<Value>, step: i64| {
        let id = match bound {
            Bound::Included(id) => id.as_ref().as_integer()?,
            Bound::Excluded(id) => id.as_ref().as_integer()?.saturating_add(step),
            Bound::Unbounded => return None,
        };
        Some(id.saturating_sub(EntityId::of_tx(T(0)).as_long()).max(0) as u64)
    };
    let view = db.view();
    let first = t(start, 1).max(view.since.map(|t| t.0.saturating_add(1)));
    let last = t(end, -1).into_iter().chain(view.as_of.map(|t| t.0)).min();
    first.unwrap_or(0)..=last.unwrap_or(u64::MAX)
}

impl<'a> Database<'a> {
    /// The rows of `request` that `transactions` wrote. A fixed transaction replaces a range of them.
    pub(super) fn log(
        &self,
        request: &ScanRequest,
        mut transactions: Transactions,
        first_rows: usize,
    ) -> Result<BoxedCursor<'a>, Error> {
        let Some(Constants { entity, attribute, mut residual }) = self.constants(request)? else {
            return Ok(Box::new(SingleBatch(None)));
        };
        if let (Some(t), Transactions::Range(ts, _)) = (residual.t, &mut transactions) {
            *ts = t..=t;
        }
        self.match_value(request, attribute.as_deref(), &mut residual)?;
        let (a, ty) = attribute.map(|attribute| (attribute.id, attribute.value_type)).unzip();
        let selection = LogSelection { transactions, e: entity, a, added: residual.added };
        let residual = Residual { t: None, added: None, ..residual };
        let scan = |columns| scan_log(self.0, selection, columns, first_rows);
        Ok(Box::new(DatabaseCursor::of_scan(self.0, request, residual, ty.flatten(), scan)))
    }

    /// The rows of the entities `ids` in a history view; `None` if another lookup is faster.
    pub(super) fn versions(
        &self,
        request: &ScanRequest,
        ids: &[u64],
    ) -> Result<Option<BoxedCursor<'a>>, Error> {
        let is_possible = self.0.view().history && request.window.is_none() && request.fixed[V].is_none();
        if !is_possible || self.finds_only_facts(request)? || !Optimization::UnorderedHistory.applies(true) {
            return Ok(None);
        }
        let Some(Constants { attribute, residual, .. }) = self.constants(request)? else {
            return Ok(Some(Box::new(SingleBatch(None))));
        };
        let range = |e: EntityId| {
            attribute.as_ref().map_or_else(|| Range::entity(e), |a| Range::entity_attr(e, a.id))
        };
        let ranges = ids.iter().map(|id| EntityId(*id)).filter(|e| *e <= EntityId::MAX).map(range).collect();
        let (ty, added) = (attribute.as_ref().and_then(|a| a.value_type), residual.added);
        let scan = |columns| scan_in_any_order(self.0, ranges, added, columns);
        Ok(Some(Box::new(DatabaseCursor::of_scan(self.0, request, residual, ty, scan))))
    }

    /// True if the rows of a lookup in a history view are the facts that hold, as for most keys and annotations.
    pub(super) fn finds_only_facts(&self, request: &ScanRequest) -> Result<bool, Error> {
        match &request.attribute {
            Some(a) if !request.wanted[OP] && request.fixed[OP].is_none() => {
                Ok(Optimization::UnretractedFacts.applies(never_retracts(self.0, a.id)?))
            }
            _ => Ok(false),
        }
    }

    /// Makes `residual` test the fixed value, which each attribute interprets in its own way.
    fn match_value(
        &self,
        request: &ScanRequest,
        attribute: Option<&Attribute>,
        residual: &mut Residual,
    ) -> Result<(), Error> {
        let Some(datum) = &request.fixed[V] else { return Ok(()) };
        let all = attribute.is_none().then(|| self.0.schema().attributes().map(|a| &**a));
        let values = residual.values.insert(Default::default());
        for attribute in all.into_iter().flatten().chain(attribute) {
            let value = self.value(request, attribute, datum);
            let value = if request.attribute.is_some() { value? } else { unless_unidentified(value)? };
            values.extend(value.map(|value| (attribute.id.0, value)));
        }
        Ok(())
    }
}
