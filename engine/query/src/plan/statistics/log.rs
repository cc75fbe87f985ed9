//! What the planner knows about the log and the view of a database.

use std::ops::Bound;

use annals_db::Db;
use annals_db::bootstrap::attr;
use annals_db::log_size;
use annals_edn::Error;

use super::rounded::Statistic;
use super::{BoundOfValue, CountKey, Statistics};
use crate::sources::database::history::transactions_within;
use crate::syntax::ast::SourceId;
use crate::values::datum::Datum;
use crate::values::identify;
use crate::values::variable::VarId;

/// The transactions whose size is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum LogPart {
    /// all up to the end of the view
    Whole,
    /// those of the view that are the key's value, or within its bounds
    Selected,
}

/// A fixed transaction, and the bounds of a variable one.
type Selection = (Option<VarId>, (Bound<VarId>, Bound<VarId>));

impl Statistics<'_> {
    /// True for a history view. A prepared query runs either only on those, or on none.
    pub(crate) fn is_history(&self, source: SourceId) -> bool {
        self.db(source).is_some_and(|db| db.view().history)
    }

    /// True if the plan may read the log. That of a point query is also used for all other views, and the transactions
    /// of a replica are not those of its server.
    pub(crate) fn has_log(&self, source: SourceId) -> bool {
        !self.is_point && !self.is(Statistic::IsReplica(source), source, Db::is_replica)
    }

    /// True if the view starts after some transaction.
    pub(crate) fn has_since(&self, source: SourceId) -> bool {
        !self.is_point && self.is(Statistic::HasSince(source), source, |db| db.view().since.is_some())
    }

    /// The number of transactions, at least one.
    pub(crate) fn transactions(&mut self, source: SourceId) -> Result<f64, Error> {
        Ok(self.count(CountKey { attribute: Some(attr::TX_INSTANT.0), ..CountKey::all(source) })?.max(1.0))
    }

    /// The size in datoms of the selected transactions of the view, or of the whole log.
    pub(crate) fn log_size(&mut self, source: SourceId, selection: Option<Selection>) -> Result<f64, Error> {
        let all = CountKey::all(source);
        self.count(match selection {
            Some((v, bounds)) => CountKey { log: Some(LogPart::Selected), v, bounds, ..all },
            None => CountKey { log: Some(LogPart::Whole), ..all },
        })
    }

    pub(super) fn measure_log(&self, db: &Db, key: &CountKey, part: LogPart) -> Result<f64, Error> {
        let last = db.view().as_of.map_or(db.basis(), |t| t.min(db.basis())).0;
        let value = |bound: Bound<VarId>| {
            bound.map(|var| self.fixed(var).and_then(Datum::value).cloned()).transpose()
        };
        let ts = match (part, key.v.map(|tx| self.fixed(tx))) {
            (LogPart::Whole, _) => 0..=last,
            (_, None) => transactions_within(db, (value(key.bounds.0), value(key.bounds.1))),
            // `explain` does not know the argument.
            (_, Some(None)) => last..=last,
            // An invalid identifier is reported when the step runs.
            (_, Some(Some(tx))) => match identify::entity(db, tx).ok().flatten().and_then(|tx| tx.as_t()) {
                Some(t) => t.0..=t.0,
                None => return Ok(0.0),
            },
        };
        log_size(db, ts)
    }
}
