//! The costs of reading a pattern from the log, which depend on the selected transactions instead of on its attribute.

use std::ops::Bound;

use annals_db::bootstrap::attr;
use annals_db::{Attribute, Index};
use annals_edn::Error;

use super::{
    AccessMethod, AccessPath, BUILD_ROW, HISTORY_FACTS, HISTORY_KEY, OUT_ROW, PROBE_ROW, PatternShape,
    Pricing, RangeBounds, SCAN_ROW, SEEK, any_attribute_rows, transaction_bounds, value_bounds,
};
use crate::optimizations::Optimization;
use crate::plan::logical::{AttributeTerm, DataPattern, Node};
use crate::plan::statistics::Statistics;
use crate::plan::steps::LookupBy;
use crate::values::variable::{VarId, VarSet};

/// Passing one datom in the log.
const LOG_ROW: f64 = 16.0;
/// Copying one that matches.
const MATCH_ROW: f64 = 20.0;
/// Checking in the index that an assertion still holds, outside a history view.
const CHECK_ROW: f64 = 700.0;
/// Finding a transaction.
const TRANSACTION_KEY: f64 = 150.0;
/// Up to this many datoms, the average size of a transaction is also the typical one.
const SMALL_TRANSACTION: f64 = 100.0;
/// The assumed number of values of an annotation, if a policy hides it.
const ANNOTATION_VALUES: f64 = 64.0;

/// The estimates for one pattern in the log.
pub(crate) struct LogCosts {
    /// the rows that match the pattern in all transactions
    matching: f64,
    transactions: f64,
    /// nanoseconds for reading the pattern from all of them, and from one that is not known yet
    whole: f64,
    transaction: f64,
    /// the part of an index scan that a fixed operation keeps
    kept: f64,
    /// the part of the log that the view, a fixed transaction and the bounds select
    share: f64,
    /// nanoseconds for the versions of one entity; `None` if the log must not be used
    entity: Option<f64>,
}

impl LogCosts {
    pub(crate) fn of(
        statistics: &mut Statistics<'_>,
        fixed: &VarSet,
        bounds: &RangeBounds,
        pattern: &DataPattern,
    ) -> Result<LogCosts, Error> {
        let (source, constant) = (pattern.source, |var: Option<VarId>| var.filter(|var| fixed.has(*var)));
        let (e, open) = (constant(pattern.e), (Bound::Unbounded, Bound::Unbounded));
        let (read, matching, versions) = match &pattern.a {
            AttributeTerm::Known(a) => {
                let values = value_bounds(statistics, bounds, pattern);
                let read = statistics.restricted(source, &pattern.a, e, None, open)?;
                let matching = statistics.restricted(source, &pattern.a, e, constant(pattern.v), values)?;
                (read, matching, read / statistics.entities(source, a)?)
            }
            _ => {
                let (read, matching) = any_attribute_rows(statistics, fixed, pattern)?;
                (read, matching, HISTORY_FACTS)
            }
        };
        // An entity's events are mostly pairs of an assertion and a retraction.
        let kept = if constant(pattern.op).is_some() && statistics.is_history(source) { 0.5 } else { 1.0 };
        let (read, matching) = (read * kept, matching * kept);
        let size = statistics.log_size(source, None)?.max(1.0);
        let selected =
            statistics.log_size(source, Some((constant(pattern.tx), transaction_bounds(bounds, pattern))))?;
        let per_row = if statistics.is_history(source) { MATCH_ROW } else { CHECK_ROW };
        let transactions = statistics.transactions(source)?;
        // A large average comes from a few bulk loads.
        let typical = (read / transactions).min((read / transactions * SMALL_TRANSACTION).sqrt());
        Ok(LogCosts {
            matching,
            transactions,
            transaction: TRANSACTION_KEY + size / transactions * LOG_ROW + typical * per_row,
            whole: size * LOG_ROW + read * per_row,
            kept,
            share: (selected / size).min(1.0),
            entity: statistics.has_log(source).then_some(HISTORY_KEY + versions * (SCAN_ROW + OUT_ROW)),
        })
    }

    /// The matching rows of the selected transactions.
    pub(crate) fn rows(&self) -> f64 {
        self.matching * self.share
    }

    /// The matching rows of one transaction.
    pub(crate) fn rows_each(&self) -> f64 {
        self.matching.max(1.0) / self.transactions
    }

    /// The cost of the versions of one entity, in datoms of the log.
    pub(crate) fn entity_cost(&self) -> Option<f64> {
        self.entity.map(|entity| entity / (LOG_ROW + MATCH_ROW / 2.0))
    }

    /// A scan of the selected transactions, or a hash join with one that has `ratio` matches per row.
    fn scan(&self, pattern: &DataPattern, ratio: Option<f64>) -> AccessPath {
        let (rows, cost) = (self.rows(), SEEK + self.whole * self.share);
        match ratio {
            Some(ratio) => AccessPath::each(AccessMethod::LogHash, ratio, cost + rows * BUILD_ROW, PROBE_ROW),
            None => AccessPath {
                choice: AccessMethod::LogScan,
                ..AccessPath::first(Index::Eavt, rows, cost, pattern.tx)
            },
        }
    }
}

impl Pricing<'_, '_> {
    /// The least estimate of the datoms with one value, among `datoms`. Under a policy, values are assumed to be rare,
    /// but an annotation of transactions, such as their user, may have few values for all of them. A constant is more
    /// likely to be a rare one than the values of a join, which can be all users.
    pub(super) fn least_per_value(&self, pattern: &DataPattern, attribute: &Attribute, datoms: f64) -> f64 {
        let names_transaction = |node: &Node| match node {
            Node::Data(DataPattern { a: AttributeTerm::Known(a), e, .. }) if a.id == attr::TX_INSTANT => {
                *e == pattern.e
            }
            Node::Data(other) => other.tx == pattern.e,
            _ => false,
        };
        let may_be_frequent =
            pattern.e.is_some() && attribute.unique.is_none() && attribute.id != attr::TX_INSTANT;
        let is_annotation = may_be_frequent && self.nodes.iter().any(names_transaction);
        match pattern.v {
            _ if !is_annotation || !self.statistics.is_restricted(pattern.source) => 0.0,
            Some(v) if self.fixed.has(v) => datoms.sqrt(),
            _ => datoms.sqrt().max(datoms / ANNOTATION_VALUES),
        }
    }

    /// Reduces the rows of `ways` by what is known about the transaction, and adds the ways through the log.
    pub(super) fn add_log_paths(
        &mut self,
        pattern: &DataPattern,
        shape: &PatternShape,
        most: f64,
        ways: &mut Vec<AccessPath>,
    ) -> Result<(), Error> {
        let source = pattern.source;
        if !(pattern.tx.is_some() || self.statistics.has_since(source)) || !self.statistics.has_log(source) {
            return Ok(());
        }
        let log = LogCosts::of(self.statistics, self.fixed, self.bounds, pattern)?;
        let rows = if shape.tx { log.rows_each() } else { log.rows() };
        let mut scan = None;
        for way in ways.iter_mut() {
            let ratio = match (shape.e || shape.v || shape.a, shape.tx) {
                (false, _) => rows.min(most),
                (true, true) => way.ratio.min(1.0),
                (true, false) if way.choice.is_hash() => way.ratio.min((way.ratio * log.share).max(1.0)),
                (true, false) => way.ratio,
            };
            if way.choice.is_scan() {
                (way.rows, scan) = (way.rows * log.share * log.kept, Some(None));
            } else if way.choice.is_hash() {
                way.each -= (way.ratio - ratio) * OUT_ROW;
                (way.ratio, scan) = (ratio, scan.or(Some(Some(ratio))));
            } else if shape.tx && shape.e {
                // Each batch uses the cheaper key.
                (way.ratio, way.each) = (ratio, way.each.min(log.transaction.max(HISTORY_KEY)));
            }
        }
        let scan = scan.filter(|_| Optimization::LogScan.is_enabled());
        ways.extend(scan.map(|ratio| log.scan(pattern, ratio).priced(most)));
        if shape.tx && !shape.e && Optimization::LogLookups.is_enabled() {
            let ratio = if shape.v || shape.a { rows.min(1.0) } else { rows };
            let by = AccessMethod::Lookup(LookupBy::Transaction);
            ways.push(AccessPath::each(by, ratio, SEEK, log.transaction).priced(most));
        }
        Ok(())
    }
}
