//! Batched lookups. The keys of a batch are sorted, deduplicated and looked up in one pass, and the matches are joined
//! to the rows in their original order.

pub(crate) mod entity_table;
pub(crate) mod few_keys;

use std::sync::Arc;

use annals_db::{Cardinality, Column, Range};
use annals_edn::{Code, Error};

use crate::batches::frame::{DataFrame, FrameColumn, is_identity};
use crate::batches::key_table::{self, IntegerColumn};
use crate::batches::radix_sort;
use crate::batches::sort::{self, SortKey};
use crate::plan::steps::{LookupBy, LookupStep};
use crate::run::context::Execution;
use crate::run::lookup::entity_table::EntityTable;
use crate::run::lookup::few_keys::FewKeysLookup;
use crate::run::paced::{self, RowPairs};
use crate::run::pipeline::{BatchOperator, positions};
use crate::sources::{self, FoundRows, ScanRequest, Source};
use crate::values::datum::DatumColumn;
use crate::values::variable::{VarId, VarSet};

/// For up to this many keys, the number of matches is estimated before the lookup.
const FEW_KEYS: usize = 16;
/// Flipping this bit makes longs sort correctly as unsigned integers.
const SIGN: u64 = 1 << 63;
/// The maximum estimated number of matches for a single lookup call.
const HEAVY: u64 = 1 << 17;
/// The number of rows that can be loaded into a table in the time of one unsorted lookup.
const ROWS_A_KEY: usize = 8;
/// Batches with fewer keys do not count toward building a table.
const MANY_KEYS: usize = 256;

/// An index join that looks up a bound variable in a source. If it binds nothing that is needed later, it is a
/// semi-join: each row passes at most once.
pub(crate) struct LookupJoin {
    /// the step number
    id: usize,
    lookup: Arc<LookupStep>,
    /// the number of unsorted keys so far
    astray: usize,
    /// set once there were enough unsorted keys to justify a table
    table: Option<Option<Arc<EntityTable>>>,
}

impl LookupJoin {
    /// Creates the operator for step `id`.
    pub(crate) fn new(id: usize, lookup: Arc<LookupStep>) -> LookupJoin {
        LookupJoin { id, lookup, astray: 0, table: None }
    }

    /// A table of the whole attribute, built once unsorted lookups have cost as much as loading it.
    fn table(
        &mut self,
        run: Execution<'_, '_>,
        ask: &LookupRequest,
        keys: &[u64],
    ) -> Result<Option<Arc<EntityTable>>, Error> {
        let (pattern, request) = (&self.lookup.pattern, &ask.request);
        // The value may be bound differently in another batch.
        let is_same = |v| request.fixed[sources::V].is_some() == run.context.constants.constant(v).is_some();
        let is_plain =
            ask.by == sources::E && ask.tests.is_empty() && (pattern.tx, pattern.op) == (None, None);
        if keys.len() < MANY_KEYS || !is_plain || !pattern.v.is_none_or(is_same) {
            return Ok(None);
        }
        if self.table.is_none()
            && let Some(attribute) = request.attribute.as_ref().filter(|it| it.cardinality == Cardinality::One)
            && !radix_sort::ascend(&keys[..MANY_KEYS], 0)
            && let Some(db) = run.context.sources.database(pattern.source)
            // A filter must see only the datoms that are looked up: it may be slow, or fail on others.
            && db.filter_names().next().is_none()
        {
            self.astray += keys.len();
            let rows = db.count(&Range::attr(attribute.id))? as usize;
            if self.astray * ROWS_A_KEY >= rows && run.budget.may_keep(rows * entity_table::ROW_BYTES) {
                let build = || EntityTable::new(run.budget, &sources::Database(db), request);
                self.table = Some(run.context.tables().entities.get(self.id, build)?);
            }
        }
        Ok(self.table.clone().flatten())
    }
}

impl BatchOperator for LookupJoin {
    fn apply(&mut self, run: Execution<'_, '_>, frame: DataFrame, keep: &VarSet) -> Result<DataFrame, Error> {
        let lookup = &*self.lookup;
        if let Some(few) = FewKeysLookup::find(run, &frame, lookup, keep) {
            return Ok(few.join(run, frame, keep));
        }
        let ask = LookupRequest::new(&frame, lookup, keep);
        let at = lookup.pattern.at;
        if let Some(IntegerColumn::Refs(keys)) = key_table::ints(frame.bound(lookup.key)?)
            && let Some(table) = self.table(run, &ask, keys).map_err(|error| error.at(at))?
        {
            let found = table.find(keys);
            let joined = table.join(frame, found, ask.outs.first().map(|(_, var)| *var), keep);
            run.budget.read(joined.rows);
            return Ok(joined);
        }
        let lookup = &*self.lookup;
        let keys = DistinctKeys::of(run, frame.bound(lookup.key)?, frame.rows)?;
        let source = run.context.sources.get(lookup.pattern.source);
        let source = source.ok_or_else(|| Error::new(Code::InvalidDataSource, "unknown data source"))?;
        let found = ask.found(run, source, &keys.distinct, lookup.many);
        let found = found.map_err(|error| error.at(at))?;
        run.budget.read(found.input.len());
        run.budget.check_bytes(found.input.len() * 16)?;
        ask.join(run, frame, &keys, found, keep)
    }

    fn joins(&self) -> (Vec<VarId>, Vec<VarId>) {
        (vec![self.lookup.key], self.lookup.pattern.vars().collect())
    }
}

/// A request to the source, and how to use the returned columns.
struct LookupRequest {
    request: ScanRequest,
    by: usize,
    /// positions that become variables
    outs: Vec<(usize, VarId)>,
    /// positions that must equal a variable that is bound per row
    tests: Vec<(usize, VarId)>,
}

impl LookupRequest {
    fn new(frame: &DataFrame, lookup: &LookupStep, keep: &VarSet) -> LookupRequest {
        let (attribute, terms) = positions(&lookup.pattern);
        let by = match lookup.by {
            LookupBy::Entity => sources::E,
            LookupBy::Attribute => sources::A,
            LookupBy::Value => sources::V,
            LookupBy::Transaction => sources::TX,
        };
        let mut fixed = sources::none(terms.len());
        let (mut outs, mut tests) = (Vec::new(), Vec::new());
        for (i, term) in terms.iter().enumerate() {
            let Some(var) = term.filter(|_| i != by) else { continue };
            match frame.col(var) {
                FrameColumn::Const(datum) => fixed[i] = Some(datum.clone()),
                FrameColumn::Data(_) | FrameColumn::Decimals(_) => tests.push((i, var)),
                FrameColumn::Absent if keep.has(var) => outs.push((i, var)),
                FrameColumn::Absent => {}
            }
        }
        let mut wanted = sources::none(terms.len());
        outs.iter().chain(&tests).for_each(|(i, _)| wanted[*i] = true);
        let open = (std::ops::Bound::Unbounded, std::ops::Bound::Unbounded);
        let index = annals_db::Index::Aevt;
        let request = ScanRequest {
            attribute,
            fixed,
            wanted,
            index,
            bounds: open,
            identity: false,
            start: None,
            part: None,
        };
        LookupRequest { request, by, outs, tests }
    }

    /// Looks up `keys` in `source`. If a few keys have very many matches, they are read in batches.
    fn found(
        &self,
        run: Execution<'_, '_>,
        source: &dyn Source<'_>,
        keys: &DatumColumn,
        may_be_many: bool,
    ) -> Result<FoundRows, Error> {
        let few = may_be_many && keys.len() <= FEW_KEYS;
        let heavy = few && source.weight(&self.request, self.by, keys)? > HEAVY;
        if !heavy {
            let found = source.lookup(&self.request, self.by, keys)?;
            return found
                .ok_or_else(|| Error::new(Code::Internal, "the data source does not support this lookup"));
        }
        let (mut found, mut request) = (FoundRows::default(), self.request.clone());
        request.identity = self.by == sources::V;
        for i in 0..keys.len() {
            request.fixed[self.by] = Some(keys.get(i));
            let mut cursor = source.scan(&request)?;
            // A semi-join can stop after the first batch.
            let enough = |found: &FoundRows| {
                self.outs.is_empty() && self.tests.is_empty() && found.input.last() == Some(&(i as u32))
            };
            while !enough(&found)
                && let Some(fields) = cursor.next()?
            {
                run.budget.moved(fields.rows)?;
                run.budget.check_size(found.input.len() + fields.rows, self.outs.len())?;
                found.input.extend(std::iter::repeat_n(i as u32, fields.rows));
                found.fields.append(fields);
            }
        }
        Ok(found)
    }

    fn join(
        &self,
        run: Execution<'_, '_>,
        frame: DataFrame,
        keys: &DistinctKeys,
        found: FoundRows,
        keep: &VarSet,
    ) -> Result<DataFrame, Error> {
        let FoundRows { input, mut fields } = found;
        if input.is_empty() {
            // An empty result may have no columns.
            let mut nothing = frame.gather(&[], keep);
            self.outs.iter().for_each(|(_, var)| nothing.set(*var, FrameColumn::Data(DatumColumn::empty())));
            return Ok(nothing);
        }
        if self.outs.is_empty() {
            let rows = self.met(run, &frame, keys, &input, &fields.cols)?;
            return Ok(frame.select(&rows, keep));
        }
        // Every key has exactly one match.
        if self.tests.is_empty() && input.len() == keys.distinct.len() && is_identity(&input) {
            let mut frame = frame;
            frame.keep(keep);
            for (position, var) in &self.outs {
                let col = fields.take(*position)?;
                frame.set(
                    *var,
                    match &keys.of_row {
                        Some(of_row) => paced::frame_column(run.budget, &col, of_row)?,
                        None => col,
                    },
                );
            }
            return Ok(frame);
        }
        let RowPairs { mut left, mut right, .. } = keys.pairs(run, &input)?;
        if !self.tests.is_empty() {
            self.test(&frame, &fields.cols, &mut left, &mut right)?;
        }
        let in_place = right.len() == input.len() && is_identity(&right);
        let mut joined = frame.gather_or_keep(run, left, keep)?;
        for (position, var) in &self.outs {
            let col = fields.take(*position)?;
            let col = if in_place { col } else { paced::frame_column(run.budget, &col, &right)? };
            joined.set(*var, col);
        }
        Ok(joined)
    }

    /// The rows that have a match that passes the tests.
    fn met(
        &self,
        run: Execution<'_, '_>,
        frame: &DataFrame,
        keys: &DistinctKeys,
        input: &[u32],
        cols: &[Option<FrameColumn>],
    ) -> Result<Vec<u32>, Error> {
        if self.tests.is_empty() {
            return Ok(keys.met(input));
        }
        let RowPairs { mut left, mut right, .. } = keys.pairs(run, input)?;
        self.test(frame, cols, &mut left, &mut right)?;
        left.dedup();
        Ok(left)
    }

    /// Keeps only the pairs whose tested positions are identical.
    fn test(
        &self,
        frame: &DataFrame,
        cols: &[Option<FrameColumn>],
        left: &mut Vec<u32>,
        right: &mut Vec<u32>,
    ) -> Result<(), Error> {
        let found = |(i, var): &(usize, VarId)| {
            let col = cols.get(*i).cloned().flatten();
            let col =
                col.ok_or_else(|| Error::new(Code::Internal, "a lookup is missing the column to compare"))?;
            Ok((col, frame.col(*var)))
        };
        let held: Vec<(FrameColumn, &FrameColumn)> =
            self.tests.iter().map(found).collect::<Result<_, Error>>()?;
        let same = |x: u32, y: u32| {
            held.iter().all(|(found, bound)| {
                bound.failed(x as usize) || key_table::identical(bound, x as usize, found, y as usize)
            })
        };
        let kept: Vec<(u32, u32)> =
            left.iter().copied().zip(right.iter().copied()).filter(|(x, y)| same(*x, *y)).collect();
        (*left, *right) = kept.into_iter().unzip();
        Ok(())
    }
}

impl DataFrame {
    /// As [`DataFrame::gather`], without a copy when `rows` are all rows in order.
    fn gather_or_keep(
        mut self,
        run: Execution<'_, '_>,
        rows: Vec<u32>,
        keep: &VarSet,
    ) -> Result<DataFrame, Error> {
        if rows.len() == self.rows && is_identity(&rows) {
            self.keep(keep);
            return Ok(self);
        }
        paced::gather(run.budget, &self, &rows, keep)
    }
}

/// The distinct keys of a batch, ascending, and which of them each row has; `None`: row `i` has key `i`.
struct DistinctKeys {
    distinct: DatumColumn,
    of_row: Option<Vec<u32>>,
}

impl DistinctKeys {
    fn of(run: Execution<'_, '_>, col: &FrameColumn, rows: usize) -> Result<DistinctKeys, Error> {
        match key_table::ints(col) {
            // Sort keys in the source's order, with negative values first.
            Some(IntegerColumn::Longs(longs)) => {
                let words = longs.iter().map(|long| *long as u64 ^ SIGN).collect();
                let long = |word: u64| (word ^ SIGN) as i64;
                let distinct = |words: Vec<u64>| Column::Long(words.into_iter().map(long).collect());
                Ok(DistinctKeys::words(words, distinct))
            }
            Some(ints) => Ok(DistinctKeys::words(ints.to_vec(rows), Column::Ref)),
            None => DistinctKeys::values(run, col, rows),
        }
    }

    fn words(keys: Vec<u64>, column: impl Fn(Vec<u64>) -> Column) -> DistinctKeys {
        let (distinct, of_row) = radix_sort::distinct(keys);
        DistinctKeys { distinct: column(distinct).into(), of_row }
    }

    fn values(run: Execution<'_, '_>, col: &FrameColumn, rows: usize) -> Result<DistinctKeys, Error> {
        let data = crate::batches::frame::materialize(col, rows);
        let cols = [FrameColumn::Data(data.clone())];
        let order = sort::sorted(&cols, rows, &[SortKey::index(0)], false, &run.budget.pace())?;
        let mut of_row = vec![0; rows];
        let mut first: Vec<u32> = Vec::new();
        for row in order {
            let new = first
                .last()
                .is_none_or(|last| !key_table::identical(&cols[0], *last as usize, &cols[0], row as usize));
            if new {
                first.push(row);
            }
            of_row[row as usize] = first.len() as u32 - 1;
        }
        Ok(DistinctKeys { distinct: data.gather(&first), of_row: Some(of_row) })
    }

    /// The rows that have a match.
    fn met(&self, input: &[u32]) -> Vec<u32> {
        let Some(of_row) = &self.of_row else {
            let mut rows = input.to_vec();
            rows.dedup();
            return rows;
        };
        let mut met = vec![false; self.distinct.len()];
        input.iter().for_each(|key| met[*key as usize] = true);
        (0..).zip(of_row).filter(|(_, key)| met[**key as usize]).map(|(row, _)| row).collect()
    }

    /// The pairs of rows and their matches, in row order.
    fn pairs(&self, run: Execution<'_, '_>, input: &[u32]) -> Result<RowPairs, Error> {
        let Some(of_row) = &self.of_row else {
            let (left, right) = (input.to_vec(), (0..input.len() as u32).collect());
            return Ok(RowPairs { left, right, ..RowPairs::default() });
        };
        let mut starts = vec![0u32; self.distinct.len() + 1];
        input.iter().for_each(|key| starts[*key as usize + 1] += 1);
        for i in 1..starts.len() {
            starts[i] += starts[i - 1];
        }
        let (left, right) = (Vec::with_capacity(of_row.len()), Vec::with_capacity(of_row.len()));
        let mut pairs = RowPairs { left, right, ..RowPairs::default() };
        for (row, key) in of_row.iter().enumerate() {
            pairs.add_range(run.budget, row as u32, starts[*key as usize], starts[*key as usize + 1])?;
        }
        Ok(pairs)
    }
}
