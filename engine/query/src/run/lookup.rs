//! Batched lookups. The keys of a batch are sorted, deduplicated and looked up in one pass, and the matches are joined
//! to the rows in their original order.
//!
//! Reading order: [`request`] (reading the source), [`matches`](mod@matches) (joining), [`few_keys`] (the fast path for
//! small batches), and [`strategy`] and [`table`] (many keys that arrive out of order).

pub(crate) mod few_keys;
mod matches;
mod request;
pub(crate) mod strategy;
mod table;

use std::sync::Arc;

use annals_db::EntityId;
use annals_db::log_size;
use annals_edn::{Code, Error};

use crate::batches::frame::{DataFrame, FrameColumn};
use crate::optimizations::Optimization;
use crate::plan::steps::{LookupBy, LookupStep};
use crate::run::budget::Budget;
use crate::run::context::Execution;
use crate::run::lookup::few_keys::FewKeysLookup;
use crate::run::lookup::matches::DistinctKeys;
use crate::run::lookup::request::LookupRequest;
use crate::run::lookup::strategy::{KeyBatch, MANY_KEYS, SharedLookup, Strategy};
use crate::run::pipeline::BatchOperator;
use crate::sources::FoundRows;
use crate::sources::database::keys::entities;
use crate::values::datum::DatumColumn;
use crate::values::variable::{VarId, VarSet};

/// The maximum number of rows that a buffered batch is expected to produce.
const MAX_BUFFERED_ROWS: usize = 1 << 21;
/// The assumed size of a buffered row, with the lists that sort and join it.
pub(super) const BUFFERED_ROW_BYTES: usize = 96;
/// With this many rows and this many matches per key, testing all their pairs is slower than hashing.
const REPEATS: usize = 4;

/// An index join that looks up a bound variable in a source. If it binds nothing that is needed later, it is a
/// semi-join: each row passes at most once.
pub(crate) struct LookupJoin {
    /// the step number
    id: usize,
    lookup: Arc<LookupStep>,
    /// the estimated number of input rows if all of them will be consumed, and otherwise zero
    expected_rows: usize,
    /// the preferred batch size, or zero
    wanted_rows: usize,
    allows_large_batches: bool,
}

impl LookupJoin {
    /// Creates the operator for step `id`.
    pub(crate) fn new(id: usize, lookup: Arc<LookupStep>) -> LookupJoin {
        LookupJoin { id, lookup, expected_rows: 0, wanted_rows: 0, allows_large_batches: true }
    }

    fn strategy(
        &self,
        run: Execution<'_, '_>,
        request: &LookupRequest,
        frame: &DataFrame,
    ) -> Result<Strategy, Error> {
        let FrameColumn::Data(DatumColumn::Stored(keys)) = frame.bound(self.lookup.key)? else {
            return Ok(Strategy::Index);
        };
        if frame.rows < MANY_KEYS || !Optimization::ScatteredLookups.is_enabled() {
            return Ok(Strategy::Index);
        }
        let shared = run.context.tables().lookups.get(self.id, || Ok(Some(SharedLookup::default())))?;
        let batch = KeyBatch { pattern: &self.lookup.pattern, request, keys, expected: self.expected_rows };
        shared.map_or(Ok(Strategy::Index), |shared| shared.choose(run, &batch))
    }

    /// The transaction variable, if the transactions of `frame` are faster to read than the versions of its entities.
    fn cheaper_transactions(
        &self,
        run: Execution<'_, '_>,
        frame: &DataFrame,
    ) -> Result<Option<VarId>, Error> {
        let LookupStep { pattern, key, entity_cost, .. } = &*self.lookup;
        let db = run.context.sources.database(pattern.source).filter(|_| frame.marks.is_empty());
        let (Some(db), Some(tx), Some(entity_cost)) = (db, pattern.tx, entity_cost) else { return Ok(None) };
        let ts = transactions(run, frame, tx)?;
        let (Some(&first), Some(&last)) = (ts.first(), ts.last()) else { return Ok(None) };
        let size = log_size(db, first..=last)? * ts.len() as f64 / (last - first + 1) as f64;
        let keys = DistinctKeys::of(run.budget, frame.bound(*key)?, frame.rows)?.distinct.len();
        let is_cheaper = size < keys as f64 * entity_cost && !self.rereads(run, &ts)?;
        Ok(Optimization::KeyChoice.applies(is_cheaper).then_some(tx))
    }

    /// Records a read of the transactions `ts`. True if one is so large that its rows span several batches.
    fn rereads(&self, run: Execution<'_, '_>, ts: &[u64]) -> Result<bool, Error> {
        let shared = run.context.tables().lookups.get(self.id, || Ok(Some(SharedLookup::default())))?;
        Ok(shared.is_some_and(|shared| shared.rereads(ts)))
    }

    /// Joins `frame` with the matches of its distinct keys in the source.
    fn join_by_index(
        &self,
        run: Execution<'_, '_>,
        (request, key): (&LookupRequest, VarId),
        frame: DataFrame,
        keep: &VarSet,
    ) -> Result<DataFrame, Error> {
        let lookup = &*self.lookup;
        let DistinctKeys { distinct, of_row } = DistinctKeys::of(run.budget, frame.bound(key)?, frame.rows)?;
        let source = run.context.sources.get(lookup.pattern.source);
        let source = source.ok_or_else(|| Error::new(Code::InvalidDataSource, "unknown data source"))?;
        let found = request.find(run.budget, source, &distinct, lookup.many);
        let FoundRows { input, mut fields } = found.map_err(|error| error.at(lookup.pattern.at))?;
        run.budget.read(input.len());
        run.budget.check_bytes(input.len() * 16)?;
        if input.is_empty() {
            // An empty result may have no columns.
            let mut nothing = frame.gather(&[], keep);
            request
                .outs
                .iter()
                .for_each(|(_, var)| nothing.set(*var, FrameColumn::Data(DatumColumn::empty())));
            return Ok(nothing);
        }
        let is_semi_join = request.outs.is_empty();
        let once = is_semi_join && request.tests.is_empty();
        let tests =
            request.tests.iter().map(|(position, var)| Ok((frame.col(*var), fields.take(*position)?)));
        let tests = tests.collect::<Result<Vec<_>, Error>>()?;
        let repeats = frame.rows.min(input.len()) >= REPEATS * distinct.len();
        // A failed value matches everything.
        let is_compound = repeats && !tests.is_empty() && frame.marks.is_empty();
        let mut matches = match of_row {
            Some(of_row) if Optimization::CompoundKeys.applies(is_compound) => {
                matches::of_compound_keys(run.budget, &input, &of_row, &tests)?
            }
            of_row => {
                let mut matches = matches::of_lookup(run.budget, input, distinct.len(), of_row, once)?;
                tests.iter().for_each(|(bound, found)| matches.retain_identical(frame.rows, bound, found));
                matches
            }
        };
        if is_semi_join && !once {
            matches.keep_first();
        }
        let mut joined = matches.input_rows(run.budget, frame, keep)?;
        for (position, var) in &request.outs {
            joined.set(*var, matches.found_rows(run.budget, fields.take(*position)?)?);
        }
        Ok(joined)
    }
}

/// The largest batch that fits in memory, for a step that has turned `taken` rows into `made`.
pub(super) fn most_buffered_rows(budget: &Budget<'_>, taken: usize, made: usize) -> usize {
    MAX_BUFFERED_ROWS.min(budget.share() / BUFFERED_ROW_BYTES) / made.div_ceil(taken.max(1)).max(1)
}

/// The distinct transactions that `var` names in `frame`, ascending.
fn transactions(run: Execution<'_, '_>, frame: &DataFrame, var: VarId) -> Result<Vec<u64>, Error> {
    let keys = DistinctKeys::of(run.budget, frame.bound(var)?, frame.rows)?.distinct;
    Ok(entities(&keys).0.iter().filter_map(|id| EntityId(*id).as_t()).map(|t| t.0).collect())
}

impl BatchOperator for LookupJoin {
    fn apply(&mut self, run: Execution<'_, '_>, frame: DataFrame, keep: &VarSet) -> Result<DataFrame, Error> {
        let lookup = &*self.lookup;
        if let Some(few) = Optimization::FewKeys.attempt(|| FewKeysLookup::find(run, &frame, lookup, keep)) {
            return Ok(few.join(run, frame, keep));
        }
        if lookup.by == LookupBy::Transaction
            && frame.rows >= MANY_KEYS
            && self.rereads(run, &transactions(run, &frame, lookup.key)?)?
        {
            run.context.rescans.update(|rescans| rescans + 1);
        }
        if let Some(tx) = self.cheaper_transactions(run, &frame)? {
            let by = (&lookup.pattern, LookupBy::Transaction);
            let request = LookupRequest::new(&run.context.sources, &frame, by, keep);
            return self.join_by_index(run, (&request, tx), frame, keep);
        }
        let request = LookupRequest::new(&run.context.sources, &frame, (&lookup.pattern, lookup.by), keep);
        self.allows_large_batches = !request.is_unbounded();
        match self.strategy(run, &request, &frame).map_err(|error| error.at(lookup.pattern.at))? {
            Strategy::Index => self.join_by_index(run, (&request, lookup.key), frame, keep),
            Strategy::Table(table) => {
                (self.wanted_rows, self.allows_large_batches) = (0, false);
                table.join(run.budget, frame, lookup.key, request.outs.first().map(|(_, var)| *var), keep)
            }
            Strategy::LargeBatches { useful_rows } => {
                let taken = frame.rows;
                let joined = self.join_by_index(run, (&request, lookup.key), frame, keep)?;
                self.wanted_rows = useful_rows.min(most_buffered_rows(run.budget, taken, joined.rows));
                Ok(joined)
            }
        }
    }

    fn joins(&self) -> (Vec<VarId>, Vec<VarId>) {
        (vec![self.lookup.key], self.lookup.pattern.vars().collect())
    }

    fn expect_all_rows(&mut self) {
        self.expected_rows = self.lookup.keys as usize;
    }

    fn wanted_rows(&self) -> usize {
        self.wanted_rows
    }

    fn allows_large_batches(&self) -> bool {
        self.allows_large_batches
    }
}
