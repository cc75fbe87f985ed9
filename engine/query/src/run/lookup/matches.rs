//! Pairs the rows of a batch with the rows that were found for their keys. In the common case of ascending keys with
//! one match each, no row list is built and no column is copied.

use std::borrow::Cow;

use annals_db::Column;
use annals_edn::Error;

use crate::batches::frame::{self, DataFrame, FrameColumn, selected};
use crate::batches::key_table::{self, IntegerColumn, KeyTable, NONE, RowGroups};
use crate::batches::sort::{self, SortKey};
use crate::batches::{pace, radix_sort};
use crate::run::budget::Budget;
use crate::run::paced::{self, RowPairs};
use crate::values::datum::DatumColumn;
use crate::values::variable::VarSet;

/// Flipping this bit makes longs sort correctly as unsigned integers.
const SIGN: u64 = 1 << 63;

/// The distinct keys of a batch.
pub(super) struct DistinctKeys<'f> {
    /// ascending in index order
    pub(super) distinct: Cow<'f, DatumColumn>,
    /// the key of each row; `None` if row `i` has key `i`
    pub(super) of_row: Option<Vec<u32>>,
}

/// Pairs of an input row and a found row, in the order of the input rows.
pub(super) struct Matches {
    /// the input row of each pair; `None` if pair `i` has row `i` and no row is left over
    input: Option<Vec<u32>>,
    /// the found row of each pair; `None` likewise, or if the found rows are not needed
    found: Option<Vec<u32>>,
}

impl<'f> DistinctKeys<'f> {
    /// The distinct values among the `rows` rows of `col`.
    pub(super) fn of(
        budget: &Budget<'_>,
        col: &'f FrameColumn,
        rows: usize,
    ) -> Result<DistinctKeys<'f>, Error> {
        match (key_table::ints(col), col) {
            (Some(IntegerColumn::Refs(ids)), FrameColumn::Data(data)) if radix_sort::ascend(ids, 1) => {
                Ok(DistinctKeys { distinct: Cow::Borrowed(data), of_row: None })
            }
            // Sort keys in the source's order, with negative values first.
            (Some(IntegerColumn::Longs(longs)), _) => {
                let words = longs.iter().map(|long| *long as u64 ^ SIGN).collect();
                let long = |word: u64| (word ^ SIGN) as i64;
                Ok(DistinctKeys::words(words, |words| Column::Long(words.into_iter().map(long).collect())))
            }
            (Some(ints), _) => Ok(DistinctKeys::words(ints.to_vec(rows), Column::Ref)),
            (None, _) => DistinctKeys::values(budget, col, rows),
        }
    }

    fn words(keys: Vec<u64>, column: impl Fn(Vec<u64>) -> Column) -> DistinctKeys<'f> {
        let (distinct, of_row) = radix_sort::distinct(keys);
        DistinctKeys { distinct: Cow::Owned(column(distinct).into()), of_row }
    }

    fn values(budget: &Budget<'_>, col: &FrameColumn, rows: usize) -> Result<DistinctKeys<'f>, Error> {
        let cols = [FrameColumn::Data(frame::materialize(col, rows))];
        let order = sort::sorted(&cols, rows, &[SortKey::index(0)], false, &budget.pace())?;
        let [col] = cols;
        let mut of_row = vec![0; rows];
        let mut first: Vec<u32> = Vec::new();
        for row in order {
            if first.last().is_none_or(|last| !key_table::identical(&col, *last as usize, &col, row as usize))
            {
                first.push(row);
            }
            of_row[row as usize] = first.len() as u32 - 1;
        }
        Ok(DistinctKeys { distinct: Cow::Owned(col.into_data(rows).gather(&first)), of_row: Some(of_row) })
    }
}

/// The matches of a lookup of `keys` distinct keys, in which found row `i` belongs to key `input[i]`. With `once`, each
/// row appears at most once and its found row is unspecified.
pub(super) fn of_lookup(
    budget: &Budget<'_>,
    mut input: Vec<u32>,
    keys: usize,
    of_row: Option<Vec<u32>>,
    once: bool,
) -> Result<Matches, Error> {
    let mut is_single = is_strictly_ascending(&input);
    if once && !is_single {
        input.dedup();
        is_single = true;
    }
    if is_single && input.len() == keys {
        return Ok(Matches { input: None, found: of_row });
    }
    let Some(mut of_row) = of_row else { return Ok(Matches { input: Some(input), found: None }) };
    if is_single {
        let mut of_key = vec![NONE; keys];
        input.iter().zip(0..).for_each(|(key, found)| of_key[*key as usize] = found);
        of_row.iter_mut().for_each(|key| *key = of_key[*key as usize]);
        return Ok(Matches::single(of_row));
    }
    let mut starts = vec![0u32; keys + 1];
    input.iter().zip(1..).for_each(|(key, end)| starts[*key as usize + 1] = end);
    for key in 1..starts.len() {
        starts[key] = starts[key].max(starts[key - 1]);
    }
    Matches::grouped(budget, &of_row, &starts)
}

/// As [`of_lookup`], but only the pairs in which each of `tests`, a column of the rows and one of the found rows, is
/// identical. Unlike a test of every pair, this is linear even if many rows and many matches have the same key.
pub(super) fn of_compound_keys(
    budget: &Budget<'_>,
    input: &[u32],
    of_row: &[u32],
    tests: &[(&FrameColumn, FrameColumn)],
) -> Result<Matches, Error> {
    let numbers =
        |keys: &[u32]| FrameColumn::from(Column::Long(keys.iter().map(|key| i64::from(*key)).collect()));
    let (row_keys, found_keys) = (numbers(of_row), numbers(input));
    let rows = Vec::from_iter(tests.iter().map(|test| test.0).chain([&row_keys]));
    let found = Vec::from_iter(tests.iter().map(|test| &test.1).chain([&found_keys]));
    let (mut table, mut ids) = (KeyTable::new(found.len()), Vec::with_capacity(input.len()));
    pace::insert(&budget.pace(), &mut table, &found, input.len(), |_, id, _| ids.push(id))?;
    let (groups, mut pairs) = (RowGroups::new(&ids, table.len(), &budget.pace())?, RowPairs::default());
    for (id, row) in table.find(&rows, of_row.len()).into_iter().zip(0..).filter(|(id, _)| *id != NONE) {
        budget.check_size(pairs.left.len() + groups.of(id).len(), 0)?;
        pairs.add(budget, row, groups.of(id))?;
    }
    Ok(Matches { input: Some(pairs.left), found: Some(pairs.right) })
}

/// There is no early exit, so that the loop vectorizes. `numbers` must not descend.
fn is_strictly_ascending(numbers: &[u32]) -> bool {
    let pairs = numbers.iter().zip(numbers.get(1..).unwrap_or_default());
    pairs.fold(0, |repeats, (x, y)| repeats | u32::from(x == y)) == 0
}

impl Matches {
    /// Pairs each row with the found row at its index in `found`, unless that is [`NONE`].
    pub(super) fn single(mut found: Vec<u32>) -> Matches {
        if !found.contains(&NONE) {
            return Matches { input: None, found: Some(found) };
        }
        let input = selected(found.iter().map(|row| *row != NONE));
        for (pair, row) in input.iter().enumerate() {
            found[pair] = found[*row as usize];
        }
        found.truncate(input.len());
        Matches { input: Some(input), found: Some(found) }
    }

    /// Pairs each row with the found rows `starts[key]..starts[key + 1]`, unless its key is [`NONE`].
    pub(super) fn grouped(budget: &Budget<'_>, keys: &[u32], starts: &[u32]) -> Result<Matches, Error> {
        let (left, right) = (Vec::with_capacity(keys.len()), Vec::with_capacity(keys.len()));
        let mut pairs = RowPairs { left, right, ..RowPairs::default() };
        for (key, row) in keys.iter().zip(0..).filter(|(key, _)| **key != NONE) {
            pairs.add_range(budget, row, starts[*key as usize], starts[*key as usize + 1])?;
        }
        Ok(Matches { input: Some(pairs.left), found: Some(pairs.right) })
    }

    /// Keeps the pairs in which `bound`, a column of the `rows` input rows, is identical to `column`, or has failed.
    pub(super) fn retain_identical(&mut self, rows: usize, bound: &FrameColumn, column: &FrameColumn) {
        let input = self.input.take().unwrap_or_else(|| (0..rows as u32).collect());
        let found = self.found.take().unwrap_or_else(|| (0..input.len() as u32).collect());
        let holds = |(x, y): &(u32, u32)| {
            bound.failed(*x as usize) || key_table::identical(bound, *x as usize, column, *y as usize)
        };
        let (input, found): (Vec<u32>, Vec<u32>) = input.into_iter().zip(found).filter(holds).unzip();
        (self.input, self.found) = (Some(input), Some(found));
    }

    /// Keeps one pair per input row, and discards the found rows.
    pub(super) fn keep_first(&mut self) {
        self.input.iter_mut().for_each(Vec::dedup);
        self.found = None;
    }

    /// The input row of each pair, with the variables in `keep`.
    pub(super) fn input_rows(
        &self,
        budget: &Budget<'_>,
        mut frame: DataFrame,
        keep: &VarSet,
    ) -> Result<DataFrame, Error> {
        match &self.input {
            Some(rows) if rows.len() != frame.rows || !frame::is_identity(rows) => {
                paced::gather(budget, &frame, rows, keep)
            }
            _ => {
                frame.keep(keep);
                Ok(frame)
            }
        }
    }

    /// The value of `column` in the found row of each pair.
    pub(super) fn found_rows(&self, budget: &Budget<'_>, column: FrameColumn) -> Result<FrameColumn, Error> {
        match &self.found {
            Some(rows) => paced::frame_column(budget, &column, rows),
            None => Ok(column),
        }
    }

    /// The found row of each pair, for matches from [`Matches::single`] or [`Matches::grouped`].
    pub(super) fn found(&self) -> &[u32] {
        self.found.as_deref().unwrap_or_default()
    }
}
