//! Aggregation: groups the distinct rows by the `:find` columns that are not aggregated.
//!
//! Rows are not retained. The rows of each batch are assigned group numbers and passed to one accumulator per result
//! column.

use std::hash::{Hash, Hasher};

use annals_db::Column;
use annals_edn::Error;
use rustc_hash::FxHasher;

use crate::batches::frame::{DataFrame, FrameColumn};
use crate::batches::key_numbers::KeyNumbers;
use crate::batches::key_table::first_rows;
use crate::batches::pace::Check;
use crate::functions::Aggregate;
use crate::functions::aggregate::batch_sums;
use crate::functions::aggregate::grouped::{Accumulator, GroupedRows, OfOneGroup};
use crate::result::shape::ResultShape;
use crate::syntax::ast::FindElem;
use crate::syntax::check::CheckedQuery;
use crate::values::argument::Argument;

/// The groups of the rows so far.
pub(crate) struct GroupTable<'s> {
    shape: &'s ResultShape,
    numbers: GroupNumbers,
    /// the row count of each group
    counts: Vec<u64>,
    /// by find element
    columns: Vec<Accumulator>,
    /// the total size of the input rows
    row_bytes: usize,
}

/// Numbers group keys in order of first occurrence.
///
/// Each column is numbered separately, using the fastest method for its type, and then paired with the preceding ones.
struct GroupNumbers {
    columns: Vec<KeyNumbers>,
    pairs: Vec<KeyNumbers>,
}

impl<'s> GroupTable<'s> {
    /// Creates an empty table. `distinct` promises that the input has no duplicate rows.
    pub(crate) fn new(shape: &'s ResultShape, distinct: bool) -> GroupTable<'s> {
        let is_all_that_differs = |column: usize| {
            (0..shape.basis.len()).all(|other| other == column || shape.group_by.contains(&other))
        };
        let accumulator = |at: usize| {
            let FindElem::Aggregate { aggregate, var, .. } = shape.elements[at] else {
                return Accumulator::new(None);
            };
            let state = match (shape.fractions[at], aggregate) {
                (Some(fraction), _) => Accumulator::percentile(fraction),
                (None, Aggregate::CountDistinct) if distinct && is_all_that_differs(shape.find[at]) => {
                    Accumulator::new(Some(Aggregate::Count))
                }
                (None, _) => Accumulator::new(Some(aggregate)),
            };
            if shape.nullable.has(var) { state.skipping_nil(aggregate.of_no_values()) } else { state }
        };
        let (columns, keys) = ((0..shape.elements.len()).map(accumulator).collect(), shape.group_by.len());
        let tables = |count: usize| (0..count).map(|_| KeyNumbers::new()).collect();
        let numbers = GroupNumbers { columns: tables(keys), pairs: tables(keys.saturating_sub(1)) };
        GroupTable { shape, numbers, counts: Vec::new(), columns, row_bytes: 0 }
    }

    /// Aggregates a batch of basis rows.
    ///
    /// # Errors
    /// Errors of an aggregate or of `check`.
    pub(crate) fn add(&mut self, basis: &DataFrame, check: Check<'_>) -> Result<(), Error> {
        self.row_bytes += basis.bytes();
        let keys = self.shape.group_by.iter().map(|column| &basis.cols[*column]);
        let (ids, new) = self.numbers.of(keys, basis.rows, self.counts.len(), check)?;
        self.counts.resize(self.counts.len() + new.len(), 0);
        match &mut self.counts[..] {
            [only] => *only += basis.rows as u64,
            counts if batch_sums::are_few(counts.len(), ids.len()) => {
                let more = batch_sums::counts(&ids, counts.len());
                counts.iter_mut().zip(more).for_each(|(count, more)| *count += more as u64);
            }
            counts => ids.iter().for_each(|group| counts[*group as usize] += 1),
        }
        let rows = GroupedRows { ids: &ids, new: &new, groups: self.counts.len(), check };
        for (at, column) in self.columns.iter_mut().enumerate() {
            column
                .add(&basis.cols[self.shape.find[at]], rows)
                .map_err(|error| placed(error, &self.shape.elements[at]))?;
        }
        Ok(())
    }

    /// Merges the groups of another thread.
    ///
    /// # Errors
    /// Errors of `check`.
    pub(crate) fn merge(&mut self, other: GroupTable<'_>, check: Check<'_>) -> Result<(), Error> {
        if other.counts.is_empty() {
            return Ok(());
        }
        let keys = other.columns.iter().filter_map(Accumulator::key);
        let (ids, new) = self.numbers.of(keys, other.counts.len(), self.counts.len(), check)?;
        self.counts.resize(self.counts.len() + new.len(), 0);
        ids.iter().zip(&other.counts).for_each(|(group, count)| self.counts[*group as usize] += count);
        let rows = GroupedRows { ids: &ids, new: &new, groups: self.counts.len(), check };
        self.columns
            .iter_mut()
            .zip(other.columns)
            .try_for_each(|(mine, theirs)| mine.merge(theirs, &other.counts, rows))
    }

    /// Returns one column per find element and one row per group, unsorted.
    ///
    /// # Errors
    /// Errors of an aggregate or of `check`.
    pub(crate) fn finish(self, of_one: OfOneGroup<'_>, check: Check<'_>) -> Result<DataFrame, Error> {
        drop(self.numbers);
        let finished = self.columns.into_iter().zip(&self.shape.elements).map(|(column, elem)| {
            column.finish(&self.counts, of_one, check).map_err(|error| placed(error, elem))
        });
        Ok(DataFrame {
            rows: self.counts.len(),
            cols: finished.collect::<Result<_, _>>()?,
            marks: Vec::new(),
        })
    }

    /// The size charged if spilling is not possible. It is capped at the input size, so rows that fit the limit can
    /// always be grouped.
    pub(crate) fn least_bytes(&self) -> usize {
        self.bytes().min(self.row_bytes)
    }

    /// The approximate size in bytes.
    pub(crate) fn bytes(&self) -> usize {
        let numbers = self.numbers.columns.iter().chain(&self.numbers.pairs).map(KeyNumbers::bytes);
        numbers.chain(self.columns.iter().map(Accumulator::bytes)).sum::<usize>()
            + size_of_val(&self.counts[..])
    }
}

impl GroupNumbers {
    /// The group of each row, and the first row of each group after the `known` ones.
    fn of<'k>(
        &mut self,
        keys: impl Iterator<Item = &'k FrameColumn>,
        rows: usize,
        known: usize,
        check: Check<'_>,
    ) -> Result<(Vec<u32>, Vec<u32>), Error> {
        let (mut ids, mut groups) = (None::<Vec<u32>>, rows.min(1));
        for (at, key) in keys.enumerate() {
            let mut table = &mut self.columns[at];
            let mut numbers = table.number(key, rows, check)?;
            if let Some(before) = ids {
                let pairs = Column::Ref(before.iter().zip(numbers).map(|(x, y)| pair(*x, y)).collect());
                table = &mut self.pairs[at - 1];
                numbers = table.number(&pairs.into(), rows, check)?;
            }
            (ids, groups) = (Some(numbers), table.len());
        }
        let ids = ids.unwrap_or_else(|| vec![0; rows]);
        let new = first_rows(&ids, known..groups);
        Ok((ids, new))
    }
}

/// A pairing function that enumerates pairs square by square, so the result is small if both inputs are.
#[inline]
fn pair(x: u32, y: u32) -> u64 {
    let (greater, x, y) = (u64::from(x.max(y)), u64::from(x), u64::from(y));
    greater * greater + greater + x - y
}

fn placed(error: Error, elem: &FindElem) -> Error {
    if let FindElem::Aggregate { at, .. } = elem { error.at(at.0) } else { error }
}

/// True for an aggregate that draws at random.
pub(crate) fn is_random(elem: &FindElem) -> bool {
    let FindElem::Aggregate { aggregate, .. } = elem else { return false };
    matches!(aggregate, Aggregate::Rand | Aggregate::RandN(_) | Aggregate::Sample(_))
}

/// True if duplicate rows do not affect the element's value.
pub(crate) fn ignores_repeats(elem: &FindElem) -> bool {
    let FindElem::Aggregate { aggregate, .. } = elem else { return true };
    matches!(
        aggregate,
        Aggregate::Min
            | Aggregate::Max
            | Aggregate::MinN(1)
            | Aggregate::MaxN(1)
            | Aggregate::CountDistinct
            | Aggregate::Distinct
    )
}

/// A random seed that depends only on the incarnations, bases, views, query and arguments.
pub(crate) fn seed(checked: &CheckedQuery, args: &[Argument]) -> u64 {
    let mut hasher = FxHasher::default();
    checked.query.hash(&mut hasher);
    for constant in &checked.query.constants {
        constant.form.to_string().hash(&mut hasher);
    }
    for argument in args {
        match argument {
            Argument::Db(db) => {
                db.record_basis();
                (db.incarnation(), db.apparent_basis(), db.view()).hash(&mut hasher);
                db.filter_names().for_each(|name| name.hash(&mut hasher));
            }
            Argument::Events(db, start, end) | Argument::Transactions(db, start, end) => {
                (db.incarnation(), start, end).hash(&mut hasher);
            }
            Argument::Data(datum) => datum.hash(&mut hasher),
            Argument::Form(form) => form.to_string().hash(&mut hasher),
        }
    }
    hasher.finish()
}
