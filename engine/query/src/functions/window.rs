//! Window functions, which compute a value for each row from the other rows of its partition.
//!
//! The caller sorts the rows. Every function then takes O(n), except for aggregates that sort a whole partition.

use std::cmp::Ordering;
use std::ops::Range;

use annals_db::Column;
use annals_edn::{Code, Error};

use super::Aggregate;
use super::aggregate::percentile::{doubles, percentile};
use super::aggregate::{Group, sliding};
use crate::batches::frame::FrameColumn;
use crate::batches::identity::packed;
use crate::batches::key_table::NONE;
use crate::batches::nils::{gather_or, present_rows, present_values};
use crate::batches::pace::{Check, every_bulk};
use crate::values::datum::{Datum, DatumColumn, show};
use crate::values::number::Number;

/// What a window computes.
#[derive(Clone, Debug)]
pub(crate) enum WindowFunction {
    RowNumber,
    Rank,
    DenseRank,
    /// the number of its bucket, among this many that differ in size by at most one row
    Ntile(i64),
    FirstValue(Frame),
    LastValue(Frame),
    /// the value this many rows later, or else the default
    Shift(i64, Datum),
    Aggregate(Aggregate, Frame),
    /// of the whole partition
    Percentile(f64),
}

/// A part of a window function that an input can set.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Parameter {
    FirstRow,
    LastRow,
    /// of `ntile`
    Buckets,
    /// of `lag` and `lead`
    Distance,
    /// of `lag` and `lead`
    Default,
    /// of `percentile`
    Fraction,
}

/// The rows of its partition that a row aggregates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Frame {
    /// from the first up to the last that ties with it
    UpToTies,
    /// the first and the last, as distances from it
    Rows(i64, i64),
}

impl Frame {
    pub(crate) const PARTITION: Frame = Frame::Rows(i64::MIN, i64::MAX);
}

/// Rows in the order of a window. A *position* is an index into `order`.
pub(crate) struct SortedPartitions {
    pub order: Vec<u32>,
    /// the end position of each partition
    pub partitions: Vec<u32>,
    /// the same for each run of ties
    pub ties: Vec<u32>,
}

/// A position, and those of its partition and its ties.
struct Place {
    at: u32,
    partition: Range<u32>,
    ties: Range<u32>,
    /// the number of runs of ties in the partition so far
    runs: u32,
}

impl WindowFunction {
    /// Its frame, if it takes one.
    pub(crate) fn frame(&self) -> Option<Frame> {
        use WindowFunction::{Aggregate, FirstValue, LastValue};
        match self {
            Aggregate(_, frame) | FirstValue(frame) | LastValue(frame) => Some(*frame),
            _ => None,
        }
    }

    /// The function with the values of its parameters in place of their placeholders.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    pub(crate) fn with_parameters(&self, values: Vec<(Parameter, Datum)>) -> Result<WindowFunction, Error> {
        use WindowFunction::{Aggregate, FirstValue, LastValue, Ntile, Percentile, Shift};
        let mut function = self.clone();
        for (parameter, value) in values {
            match (parameter, &mut function) {
                (Parameter::Buckets, Ntile(buckets)) => {
                    *buckets = integer(&value, 1, "ntile takes a positive number of buckets")?;
                }
                // The placeholder is the direction.
                (Parameter::Distance, Shift(by, _)) => {
                    *by *= integer(&value, 0, "lag and lead take a non-negative number of rows")?;
                }
                (Parameter::Default, Shift(_, default)) => *default = value,
                (Parameter::Fraction, Percentile(fraction)) => {
                    *fraction = Number::from_datum(&value).map_or(f64::NAN, |number| number.to_f64());
                    if !(0.0..=1.0).contains(fraction) {
                        return Err(invalid_parameter("percentile takes a fraction from 0 to 1", &value));
                    }
                }
                (
                    _,
                    Aggregate(_, Frame::Rows(first, last))
                    | FirstValue(Frame::Rows(first, last))
                    | LastValue(Frame::Rows(first, last)),
                ) => {
                    let end = if matches!(parameter, Parameter::FirstRow) { first } else { last };
                    *end = integer(&value, i64::MIN, ":rows takes whole numbers")?;
                }
                _ => unreachable!("the parser gives a function only its own parameters"),
            }
        }
        match function.frame() {
            Some(Frame::Rows(first, last)) if first > last => {
                let message = format!("the first row of :rows [{first} {last}] is after the last");
                Err(Error::new(Code::InvalidArgument, message)
                    .hint("an earlier row has a negative distance, as in [(- ?n) 0]"))
            }
            _ => Ok(function),
        }
    }

    /// Whether it depends on which rows tie.
    pub(crate) fn reads_ties(&self) -> bool {
        matches!(self, WindowFunction::Rank | WindowFunction::DenseRank)
            || self.frame() == Some(Frame::UpToTies)
    }

    /// Whether it depends on the order among rows that tie.
    pub(crate) fn breaks_ties(&self) -> bool {
        use WindowFunction::{Aggregate, DenseRank, Percentile, Rank};
        !matches!(self, Rank | DenseRank | Aggregate(_, Frame::UpToTies | Frame::PARTITION) | Percentile(_))
    }

    /// Whether its result is at least the number of distinct sort keys up to the row.
    pub(crate) fn is_rank(&self) -> bool {
        matches!(self, WindowFunction::RowNumber | WindowFunction::Rank | WindowFunction::DenseRank)
    }

    /// Whether a result can be nil, given whether a value can.
    pub(crate) fn may_return_nil(&self, may_read_nil: bool) -> bool {
        let may_be_empty = matches!(self.frame(), Some(Frame::Rows(first, last)) if first > 0 || last < 0);
        match self {
            WindowFunction::Shift(_, default) => may_read_nil || *default == Datum::Nil,
            WindowFunction::Aggregate(aggregate, _) => {
                (may_read_nil || may_be_empty) && aggregate.of_no_values() == Datum::Nil
            }
            _ => may_read_nil || may_be_empty,
        }
    }

    /// The result for each row of `values`. `reserve` receives the bytes of state that the number of rows does not bound.
    ///
    /// # Errors
    /// Those of an aggregate, of `check` and of `reserve`.
    pub(crate) fn evaluate(
        &self,
        values: &FrameColumn,
        rows: &SortedPartitions,
        (check, reserve): (Check<'_>, Check<'_>),
    ) -> Result<FrameColumn, Error> {
        let longs = |numbers: Vec<u32>| Column::Long(numbers.into_iter().map(i64::from).collect()).into();
        let value_at = |position: &dyn Fn(&Place) -> Option<u32>, default: &Datum| {
            let source = |place: &Place| position(place).map_or(NONE, |at| rows.order[at as usize]);
            Ok(gather_or(values, &rows.map(check, source)?, default))
        };
        match self {
            WindowFunction::RowNumber => {
                rows.map(check, |place| place.at - place.partition.start + 1).map(longs)
            }
            WindowFunction::Rank => {
                rows.map(check, |place| place.ties.start - place.partition.start + 1).map(longs)
            }
            WindowFunction::DenseRank => rows.map(check, |place| place.runs).map(longs),
            WindowFunction::Ntile(buckets) => rows.map(check, |place| place.bucket(*buckets)).map(longs),
            WindowFunction::FirstValue(frame) => value_at(&|place| place.frame(*frame).next(), &Datum::Nil),
            WindowFunction::LastValue(frame) => {
                value_at(&|place| place.frame(*frame).next_back(), &Datum::Nil)
            }
            WindowFunction::Shift(by, default) => {
                value_at(&|place| place.frame(Frame::Rows(*by, *by)).next(), default)
            }
            WindowFunction::Aggregate(aggregate, frame) => {
                let Frames { values, ranges, of_row, .. } = rows.frames(values, *frame, check)?;
                let results = aggregated(*aggregate, values, &ranges, (check, reserve))?;
                Ok(gather_or(&results, &of_row, &aggregate.of_no_values()))
            }
            WindowFunction::Percentile(fraction) => {
                let Frames { values, count, ranges, of_row } =
                    rows.frames(values, Frame::PARTITION, check)?;
                let mut values = doubles(&values, count, check)?;
                let of = |range: Range<u32>| {
                    percentile(&mut values[range.start as usize..range.end as usize], *fraction)
                };
                Ok(gather_or(
                    &Column::Double(ranges.into_iter().map(of).collect()).into(),
                    &of_row,
                    &Datum::Nil,
                ))
            }
        }
    }
}

/// The values that are not nil, in the order of a window, and the distinct ranges of them that rows aggregate.
struct Frames {
    values: FrameColumn,
    count: usize,
    ranges: Vec<Range<u32>>,
    /// an index into `ranges`, or [`NONE`] for a frame without values
    of_row: Vec<u32>,
}

impl SortedPartitions {
    /// Calls `each` in the order of positions, and returns its results by row.
    fn map(&self, check: Check<'_>, mut each: impl FnMut(&Place) -> u32) -> Result<Vec<u32>, Error> {
        let (mut partitions, mut ties) = (self.partitions.iter().copied(), self.ties.iter().copied());
        let mut place = Place { at: 0, partition: 0..0, ties: 0..0, runs: 0 };
        let mut results = vec![0; self.order.len()];
        for (row, at) in self.order.iter().zip(0..) {
            every_bulk(at as usize + 1, check)?;
            if at == place.partition.end {
                (place.partition, place.runs) = (at..partitions.next().unwrap_or(at), 0);
            }
            if at == place.ties.end {
                (place.ties, place.runs) = (at..ties.next().unwrap_or(at), place.runs + 1);
            }
            place.at = at;
            results[*row as usize] = each(&place);
        }
        Ok(results)
    }

    fn frames(&self, values: &FrameColumn, frame: Frame, check: Check<'_>) -> Result<Frames, Error> {
        let mut values = values.gather(&self.order);
        let present = present_rows(&values);
        let count = present.as_ref().map_or(self.order.len(), Vec::len);
        // By position: the number of values before it.
        let mut before = Vec::new();
        if let Some(present) = &present {
            for (at, earlier) in present.iter().zip(0..) {
                before.resize(*at as usize + 1, earlier);
            }
            before.resize(self.order.len() + 1, count as u32);
            values = present_values(&values, present);
        }
        if !values.is_data() {
            values = packed(values.into_data(count));
        }
        let (dense, mut ranges) = (|at: u32| before.get(at as usize).copied().unwrap_or(at), Vec::new());
        let of_row = self.map(check, |place| {
            let positions = place.frame(frame);
            let range = dense(positions.start)..dense(positions.end);
            if range.is_empty() {
                return NONE;
            }
            if ranges.last() != Some(&range) {
                ranges.push(range);
            }
            ranges.len() as u32 - 1
        })?;
        Ok(Frames { values, count, ranges, of_row })
    }
}

impl Place {
    /// The number of its bucket, from 1. As in SQL, the larger buckets come first.
    fn bucket(&self, buckets: i64) -> u32 {
        let rows = self.partition.end - self.partition.start;
        let buckets = buckets.min(rows.into()) as u32;
        let size = rows / buckets;
        let in_larger = rows % buckets * (size + 1);
        let row = self.at - self.partition.start;
        1 + if row < in_larger { row / (size + 1) } else { rows % buckets + (row - in_larger) / size }
    }

    fn frame(&self, frame: Frame) -> Range<u32> {
        let Range { start, end } = self.partition;
        let position =
            |distance: i64| distance.saturating_add(self.at.into()).clamp(start.into(), end.into()) as u32;
        match frame {
            Frame::UpToTies => start..self.ties.end,
            Frame::Rows(first, last) => position(first)..position(last.saturating_add(1)),
        }
    }
}

/// `value` as a whole number that is not below `least`.
fn integer(value: &Datum, least: i64, requirement: &str) -> Result<i64, Error> {
    match value.value().and_then(|value| value.as_ref().as_integer()) {
        Some(number) if number >= least => Ok(number),
        _ => Err(invalid_parameter(requirement, value)),
    }
}

fn invalid_parameter(requirement: &str, value: &Datum) -> Error {
    Error::new(Code::InvalidArgument, format!("{requirement}, not {}", show(value))).hint("correct the input")
}

/// One result for each of `frames`.
fn aggregated(
    aggregate: Aggregate,
    values: FrameColumn,
    frames: &[Range<u32>],
    (check, reserve): (Check<'_>, Check<'_>),
) -> Result<FrameColumn, Error> {
    match aggregate {
        Aggregate::Count => Ok(Column::Long(frames.iter().map(|frame| frame.len() as i64).collect()).into()),
        Aggregate::Sum | Aggregate::Avg => {
            sliding::sums(&values, frames, aggregate == Aggregate::Avg, (check, reserve))
        }
        Aggregate::Min => sliding::extremes(&values, frames, Ordering::Less, check),
        Aggregate::Max => sliding::extremes(&values, frames, Ordering::Greater, check),
        _ => {
            let values = &values.into_data(0);
            let of_partition = |frame: &Range<u32>| {
                check(frame.len())?;
                aggregate.apply_to(Group { values, rows: &Vec::from_iter(frame.clone()), check }, 0)
            };
            let results = frames.iter().map(of_partition).collect::<Result<_, _>>()?;
            Ok(FrameColumn::Data(DatumColumn::from_computed(results)))
        }
    }
}
