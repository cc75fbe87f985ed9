//! Chooses how a step looks up a large batch of keys.
//!
//! Keys that ascend from batch to batch read each leaf once. *Scattered* keys are unordered, or return to a range that
//! earlier batches have covered, so every batch reads many leaves again. If there are enough of them, the attribute is
//! loaded into a table. Otherwise the step asks for few, large batches. The choice affects only speed.

use std::sync::{Arc, Mutex, PoisonError};

use annals_db::{Attribute, Column, Db, Range, ValueType};
use annals_edn::Error;
use rustc_hash::FxHashMap;

use super::request::LookupRequest;
use super::table::{self, LookupTable};
use crate::optimizations::Optimization;
use crate::plan::logical::DataPattern;
use crate::run::context::Execution;
use crate::sources::{Database, E, V};
use crate::values::identify;

/// Batches with fewer keys are always looked up in the index.
pub(super) const MANY_KEYS: usize = 256;
/// The number of rows that can be loaded into a table in the time of one scattered lookup.
const ROWS_PER_KEY: usize = 8;
/// The same if the attribute is small enough for its index to stay in the CPU caches.
const CACHED_ROWS_PER_KEY: usize = 2;
const CACHED_ROWS: usize = 1 << 14;
/// Ascending keys that are more rows apart than this miss the CPU caches as unordered keys do.
const SPARSE_ROWS: f64 = 32.0;
/// An attribute with fewer rows has so few leaves that large batches save nothing.
const LARGE_ROWS: usize = 1 << 17;
/// The leaves of an attribute with more rows may not stay cached, so even dense keys should not read them again.
const HUGE_ROWS: usize = 1 << 21;
/// The number of adjacent keys, and of evenly spaced keys, from which the order of a batch is judged.
const SAMPLED_KEYS: usize = 32;
/// A sample that descends more often is unordered. Consecutive ascending sequences descend once each.
const MAX_DESCENTS: usize = 2;
/// The most transactions whose reads are counted.
const MAX_TRANSACTIONS: usize = 1 << 16;

/// How to look up one batch.
pub(super) enum Strategy {
    /// in the index
    Index,
    /// in the index, with later rows collected into batches of up to this size
    LargeBatches { useful_rows: usize },
    /// in this table
    Table(Arc<LookupTable>),
}

/// A batch of at least [`MANY_KEYS`] keys.
pub(super) struct KeyBatch<'b> {
    pub(super) pattern: &'b DataPattern,
    pub(super) request: &'b LookupRequest,
    pub(super) keys: &'b Column,
    /// the estimated number of keys in all batches; zero if the consumer may stop early
    pub(super) expected: usize,
}

/// The state of one lookup step, shared by all threads of a run and by repeated runs of an inner pipeline.
#[derive(Default)]
pub(crate) struct SharedLookup(Mutex<LookupProgress>);

#[derive(Default)]
struct LookupProgress {
    /// the least and the greatest id at the ends of ascending batches
    ends: Option<(u64, u64)>,
    /// the total width of the id ranges of those batches
    swept: u64,
    /// the number of scattered keys so far
    scattered: usize,
    /// the estimated number of rows that match any key
    rows: Option<usize>,
    /// `Some(None)` if the table turned out to be too large
    table: Option<Option<Arc<LookupTable>>>,
    /// how often each of the last transactions was read from the log
    transactions: FxHashMap<u64, u8>,
}

impl SharedLookup {
    /// Records a read of the transactions `ts`. True if one of them has been read twice, as one at the border of two
    /// batches is.
    pub(super) fn rereads(&self, ts: &[u64]) -> bool {
        let known = &mut self.0.lock().unwrap_or_else(PoisonError::into_inner).transactions;
        if known.len() > MAX_TRANSACTIONS {
            known.clear();
        }
        let is_repeated = ts.iter().any(|t| known.get(t) == Some(&2));
        ts.iter().filter(|_| !is_repeated).for_each(|t| *known.entry(*t).or_default() += 1);
        is_repeated
    }

    /// Records `batch` and chooses its strategy. While one thread builds the table, the others wait.
    pub(super) fn choose(&self, run: Execution<'_, '_>, batch: &KeyBatch<'_>) -> Result<Strategy, Error> {
        let request = batch.request;
        let db = run.context.sources.database(batch.pattern.source);
        let (Some(db), Some(attribute), E | V) = (db, &request.scan.attribute, request.by) else {
            return Ok(Strategy::Index);
        };
        let allows_table = batch.allows_table(run, db, attribute);
        let mut progress = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let (Some(Some(table)), true) = (&progress.table, allows_table) {
            return Ok(Strategy::Table(table.clone()));
        }
        let covered =
            if is_unordered(batch.keys) { Some(f64::INFINITY) } else { progress.revisited(batch.keys) };
        let Some(covered) = covered else { return Ok(Strategy::Index) };
        let rows = match progress.rows {
            Some(rows) => rows,
            None => *progress.rows.insert(batch.matching_rows(db, attribute)?),
        };
        if rows < HUGE_ROWS && covered * (rows as f64) < SPARSE_ROWS * batch.keys.len() as f64 {
            return Ok(Strategy::Index);
        }
        Optimization::ScatteredLookups.count();
        progress.scattered += batch.keys.len();
        let mut useful_rows = usize::MAX;
        if allows_table
            && progress.table.is_none()
            && run.budget.may_build(rows.saturating_mul(table::row_bytes(db, attribute, request)))
        {
            let enough = rows.div_ceil(if rows < CACHED_ROWS { CACHED_ROWS_PER_KEY } else { ROWS_PER_KEY });
            if progress.scattered.max(batch.expected) < enough {
                useful_rows = enough - progress.scattered;
            } else {
                let table = LookupTable::load(run.budget, &Database(db), request, rows)?.map(Arc::new);
                if let Some(table) = progress.table.insert(table) {
                    return Ok(Strategy::Table(table.clone()));
                }
            }
        }
        Ok(if rows < LARGE_ROWS || request.is_unbounded() {
            Strategy::Index
        } else {
            Strategy::LargeBatches { useful_rows }
        })
    }
}

impl LookupProgress {
    /// Records a batch of ascending keys. If the batches overlap, returns the part of their range that this one covers.
    fn revisited(&mut self, keys: &Column) -> Option<f64> {
        let Column::Ref(ids) = keys else { return None };
        let (first, last) = (*ids.first()?, *ids.last()?);
        let width = last.checked_sub(first)?;
        let (least, most) =
            self.ends.map_or((first, last), |(least, most)| (least.min(first), most.max(last)));
        self.ends = Some((least, most));
        self.swept = self.swept.saturating_add(width);
        let range = most - least;
        (self.swept > range + range / 2).then(|| width as f64 / range as f64)
    }
}

impl KeyBatch<'_> {
    /// True if one table gives the matches of this batch, and of every other batch for which this holds.
    fn allows_table(&self, run: Execution<'_, '_>, db: &Db, attribute: &Attribute) -> bool {
        let KeyBatch { pattern, request, keys, .. } = *self;
        let is_integer = matches!(keys, Column::Ref(_) | Column::Long(_));
        let suits_keys = if request.by == E {
            // A value that is not a constant of the query may differ in another batch.
            let is_constant = |v| run.context.constants.constant(v).is_some();
            is_integer && request.scan.fixed[V].is_some() == pattern.v.is_some_and(is_constant)
        } else {
            let has_type = matches!(
                (attribute.value_type, keys),
                (Some(ValueType::Ref | ValueType::Long), Column::Ref(_) | Column::Long(_))
                    | (Some(ValueType::Instant), Column::Instant(_))
                    | (Some(ValueType::Uuid), Column::Uuid(_))
                    | (Some(ValueType::Keyword), Column::Keyword(_))
                    | (Some(ValueType::String), Column::String(_))
            );
            has_type && attribute.kept_in_avet() && request.scan.fixed[E].is_none()
        };
        // A filter must see only the datoms that are looked up: it may be slow, or fail on others.
        suits_keys
            && request.tests.is_empty()
            && (pattern.tx, pattern.op) == (None, None)
            && !db.is_filtered()
            && !db.is_recorded()
    }

    /// Estimates the rows that a table would have to read.
    fn matching_rows(&self, db: &Db, attribute: &Attribute) -> Result<usize, Error> {
        let value = match &self.request.scan.fixed[V] {
            Some(datum) if attribute.kept_in_avet() => identify::value(db, attribute, datum)?,
            _ => None,
        };
        let is_in_one_range =
            !matches!(attribute.value_type, None | Some(ValueType::BigDec | ValueType::Tuple));
        let range = match value.filter(|_| is_in_one_range) {
            Some(value) => Range::attr_value(attribute.id, value),
            None => Range::attr(attribute.id),
        };
        Ok((db.count(&range)? as usize).max(1))
    }
}

/// Judges from a sample whether `keys` are unordered, locally or across the batch.
fn is_unordered(keys: &Column) -> bool {
    let descents = |step: usize| {
        let pairs = (1..SAMPLED_KEYS).map(|i| ((i - 1) * step, i * step));
        match keys {
            Column::Ref(ids) => pairs.filter(|(x, y)| ids[*x] > ids[*y]).count(),
            _ => pairs.filter(|(x, y)| keys.get(*x).cmp_index(&keys.get(*y)).is_gt()).count(),
        }
    };
    descents(1) + descents(keys.len() / SAMPLED_KEYS) > MAX_DESCENTS
}
