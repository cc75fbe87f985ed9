//! Computes one result column for all groups as batches arrive.
//!
//! The results equal those of [`Aggregate::apply`], regardless of row order and of how rows are distributed among
//! threads.

use std::cmp::Ordering;

use annals_db::Column;
use annals_edn::Error;

use super::Group;
use super::group_distinct::GroupDistinct;
use super::group_extremes::improve;
use super::group_medians::medians;
use super::group_sums::GroupSums;
use super::percentile::{doubles, percentile};
use super::present::PresentValues;
use crate::batches::frame::{FrameColumn, append_col};
use crate::batches::key_table::RowGroups;
use crate::batches::pace::Check;
use crate::batches::sort::{self, SortKey};
use crate::functions::Aggregate;
use crate::values::datum::{Datum, DatumColumn};

/// Which group each row of a batch belongs to.
#[derive(Clone, Copy)]
pub(crate) struct GroupedRows<'g> {
    /// by row
    pub ids: &'g [u32],
    /// the first row of each new group; new groups have the highest numbers
    pub new: &'g [u32],
    /// the number of groups, including the new ones
    pub groups: usize,
    /// the cancellation check
    pub check: Check<'g>,
}

/// The aggregation state of one column, for all groups.
pub(crate) struct Accumulator(Kept);

enum Kept {
    /// the group key; among equal decimals, the one with the smallest scale
    Key(FrameColumn),
    /// nothing: rows are counted anyway
    Count,
    Sums {
        sums: GroupSums,
        means: bool,
    },
    Extreme(FrameColumn, Ordering),
    CountDistinct(GroupDistinct),
    /// for an aggregate that needs all values at once
    All(HeldValues, Aggregate),
    Percentile(HeldValues, f64),
    Present(Box<PresentValues>),
}

/// Values, and the group of each.
#[derive(Default)]
struct HeldValues {
    ids: Vec<u32>,
    values: FrameColumn,
}

/// Computes an aggregate for a single group.
pub(crate) type OfOneGroup<'o> = &'o dyn Fn(Aggregate, Group<'_>) -> Result<Datum, Error>;

impl Accumulator {
    /// Creates the state for `aggregate`, or for a grouping column if it is `None`.
    pub(crate) fn new(aggregate: Option<Aggregate>) -> Accumulator {
        Accumulator(match aggregate {
            None => Kept::Key(FrameColumn::Absent),
            Some(Aggregate::Count) => Kept::Count,
            Some(Aggregate::Sum) => Kept::Sums { sums: GroupSums::default(), means: false },
            Some(Aggregate::Avg) => Kept::Sums { sums: GroupSums::default(), means: true },
            Some(Aggregate::Min) => Kept::Extreme(FrameColumn::Absent, Ordering::Less),
            Some(Aggregate::Max) => Kept::Extreme(FrameColumn::Absent, Ordering::Greater),
            Some(Aggregate::CountDistinct) => Kept::CountDistinct(GroupDistinct::new()),
            Some(other) => Kept::All(HeldValues::default(), other),
        })
    }

    /// Creates the state for the percentile at `fraction`.
    pub(crate) fn percentile(fraction: f64) -> Accumulator {
        Accumulator(Kept::Percentile(HeldValues::default(), fraction))
    }

    /// The same aggregate of the values that are not nil. A group that has none gets `empty`.
    pub(crate) fn skipping_nil(self, empty: Datum) -> Accumulator {
        Accumulator(Kept::Present(Box::new(PresentValues::new(self, empty))))
    }

    /// The value of each group, if this is a grouping column.
    pub(crate) fn key(&self) -> Option<&FrameColumn> {
        if let Kept::Key(values) = &self.0 { Some(values) } else { None }
    }

    /// Adds a batch.
    ///
    /// # Errors
    /// `FUNCTION_FAILED` if a summed value is not a number, and errors of the check.
    pub(crate) fn add(&mut self, values: &FrameColumn, rows: GroupedRows<'_>) -> Result<(), Error> {
        let begin_groups = |best: &mut FrameColumn| {
            if !rows.new.is_empty() {
                append_col(best, rows.groups - rows.new.len(), values.gather(rows.new), rows.new.len());
            }
        };
        match &mut self.0 {
            Kept::Key(least) => {
                begin_groups(least);
                if values.may_have_decimals() {
                    improve(least, values, rows, Ordering::Less);
                }
            }
            Kept::Count => {}
            Kept::Sums { sums, .. } => sums.add(values, rows)?,
            Kept::Extreme(best, wanted) => {
                begin_groups(best);
                improve(best, values, rows, *wanted);
            }
            Kept::CountDistinct(distinct) => distinct.add(values, rows)?,
            Kept::All(held, _) | Kept::Percentile(held, _) => {
                held.add(values.clone(), rows.ids.iter().copied())
            }
            Kept::Present(present) => present.add(values, rows)?,
        }
        Ok(())
    }

    /// Merges another thread's state for the same column, whose groups map to `rows` here and have `counts` rows.
    ///
    /// # Errors
    /// As [`Accumulator::add`].
    pub(crate) fn merge(
        &mut self,
        other: Accumulator,
        counts: &[u64],
        rows: GroupedRows<'_>,
    ) -> Result<(), Error> {
        match (&mut self.0, other.0) {
            (_, Kept::Key(values) | Kept::Extreme(values, _)) => self.add(&values, rows)?,
            (Kept::CountDistinct(mine), Kept::CountDistinct(theirs)) => mine.merge(&theirs, rows)?,
            (Kept::Present(mine), Kept::Present(theirs)) => mine.merge(*theirs, rows)?,
            (Kept::All(mine, _), Kept::All(theirs, _))
            | (Kept::Percentile(mine, _), Kept::Percentile(theirs, _)) => {
                mine.add(theirs.values, theirs.ids.iter().map(|group| rows.ids[*group as usize]))
            }
            (Kept::Sums { sums, .. }, Kept::Sums { sums: theirs, .. }) => sums.merge(theirs, counts, rows),
            _ => {}
        }
        Ok(())
    }

    /// The results for groups with `counts` rows.
    ///
    /// # Errors
    /// Errors of the aggregate or of `check`.
    pub(crate) fn finish(
        self,
        counts: &[u64],
        of_one: OfOneGroup<'_>,
        check: Check<'_>,
    ) -> Result<FrameColumn, Error> {
        Ok(match self.0 {
            Kept::Key(values) | Kept::Extreme(values, _) => match values {
                FrameColumn::Data(DatumColumn::Any(items)) => {
                    FrameColumn::Data(DatumColumn::from_data(items))
                }
                typed => typed,
            },
            Kept::Count => Column::Long(counts.iter().map(|count| *count as i64).collect()).into(),
            Kept::Sums { sums, means } => sums.finish(counts, means, check)?,
            Kept::CountDistinct(distinct) => distinct.counts(counts.len()).into(),
            Kept::All(held, aggregate) => FrameColumn::Data(held.answers(aggregate, counts, of_one, check)?),
            Kept::Percentile(held, fraction) => held.percentiles(fraction, counts.len(), check)?,
            Kept::Present(present) => present.finish(counts.len(), of_one, check)?,
        })
    }

    /// The approximate size in bytes.
    pub(crate) fn bytes(&self) -> usize {
        match &self.0 {
            Kept::Key(values) | Kept::Extreme(values, _) => values.bytes(),
            Kept::Count => 0,
            Kept::Sums { sums, .. } => sums.bytes(),
            Kept::CountDistinct(distinct) => distinct.bytes(),
            Kept::All(held, _) | Kept::Percentile(held, _) => {
                held.values.bytes().max(size_of_val(&held.ids[..]))
            }
            Kept::Present(present) => present.bytes(),
        }
    }
}

impl HeldValues {
    fn add(&mut self, values: FrameColumn, ids: impl ExactSizeIterator<Item = u32>) {
        append_col(&mut self.values, self.ids.len(), values, ids.len());
        self.ids.extend(ids);
    }

    fn percentiles(&self, fraction: f64, groups: usize, check: Check<'_>) -> Result<FrameColumn, Error> {
        let (values, rows) =
            (doubles(&self.values, self.ids.len(), check)?, RowGroups::new(&self.ids, groups, check)?);
        let of_group = |group: u32| {
            let mut values = Vec::from_iter(rows.of(group).iter().map(|row| values[*row as usize]));
            check(values.len()).map(|()| percentile(&mut values, fraction))
        };
        Ok(Column::Double((0..groups as u32).map(of_group).collect::<Result<_, _>>()?).into())
    }

    fn answers(
        mut self,
        aggregate: Aggregate,
        counts: &[u64],
        of_one: OfOneGroup<'_>,
        check: Check<'_>,
    ) -> Result<DatumColumn, Error> {
        if matches!(aggregate, Aggregate::Median | Aggregate::ExactMedian)
            && let Some(medians) = medians(aggregate, &self.values, &self.ids, counts, check)?
        {
            return Ok(DatumColumn::from_data(medians));
        }
        // These convert decimals to doubles, which is faster before they are boxed.
        if let (Aggregate::Variance | Aggregate::Stddev, FrameColumn::Decimals(x)) = (aggregate, &self.values)
            && let Some(doubles) = x.rows().iter().map(|x| x.to_double()).collect::<Option<Vec<f64>>>()
        {
            self.values = Column::Double(doubles).into();
        }
        let rows = RowGroups::new(&self.ids, counts.len(), check)?;
        let by_itself = |rows: &[u32]| match &self.values {
            FrameColumn::Data(values) => of_one(aggregate, Group { values, rows, check }),
            values => {
                let values = &values.gather(rows).into_data(rows.len());
                of_one(aggregate, Group { values, rows: &Vec::from_iter(0..rows.len() as u32), check })
            }
        };
        let answer = |group: u32| {
            let rows = rows.of(group);
            check(rows.len())?;
            match (aggregate, &self.values) {
                (Aggregate::MinN(n) | Aggregate::MaxN(n), values) if rows.len() as u64 > n => {
                    let key = SortKey::compared(0, aggregate == Aggregate::MaxN(n));
                    let first = sort::candidates(&[values.gather(rows)], rows.len(), &[key], n as usize);
                    let first = first.map(|first| Vec::from_iter(first.iter().map(|at| rows[*at as usize])));
                    by_itself(first.as_deref().unwrap_or(rows))
                }
                _ => by_itself(rows),
            }
        };
        Ok(DatumColumn::from_data((0..counts.len() as u32).map(answer).collect::<Result<_, _>>()?))
    }
}
