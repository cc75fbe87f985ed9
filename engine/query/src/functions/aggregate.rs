//! Aggregates, which reduce a group of values to one datum.
//!
//! Sums of doubles are exact until the final rounding ([`exact`]), so the result does not depend on row order. If
//! values compare equal but print differently, the least in index order is returned.

pub(crate) mod batch_sums;
mod exact;
mod fixed;
mod group_distinct;
mod group_extremes;
mod group_medians;
mod group_sums;
pub(crate) mod grouped;
pub(crate) mod percentile;
mod present;
pub(super) mod sliding;
mod sums;

use std::cmp::Ordering;

use annals_db::split_mix;
use annals_db::{Column, Value};
use annals_edn::{Code, Error};

use super::{Aggregate, Arithmetic};
use crate::batches::frame::FrameColumn;
use crate::batches::pace::{BULK, Check, every_bulk};
use crate::batches::sort::{self, SortKey};
use crate::values::compare::{compare, compare_doubles};
use crate::values::datum::{Datum, DatumColumn};
use crate::values::number::{Number, calculate};
use exact::Exact;
use sums::Sums;

impl Aggregate {
    /// Aggregates the values at `rows`, which must not be empty and can be in any order. `seed` determines the result
    /// of `rand` and `sample`, which draw from the group in index order.
    ///
    /// # Errors
    /// `FUNCTION_FAILED` for unsupported values, or `INTEGER_OVERFLOW`.
    pub fn apply(self, values: &DatumColumn, rows: &[u32], seed: u64) -> Result<Datum, Error> {
        self.apply_to(Group { values, rows, check: &|_| Ok(()) }, seed)
    }

    /// The result for a group whose values are all nil.
    pub(crate) fn of_no_values(self) -> Datum {
        match self {
            Aggregate::Count | Aggregate::CountDistinct => Datum::long(0),
            Aggregate::Distinct => Datum::set(Vec::new()),
            _ => Datum::Nil,
        }
    }

    /// Aggregates `group`, stopping if its `check` fails.
    pub(crate) fn apply_to(self, group: Group<'_>, seed: u64) -> Result<Datum, Error> {
        match self {
            Aggregate::Stored(_) => Err(Error::new(
                Code::Internal,
                "a stored aggregate must be run as a query, not called as a function",
            )),
            Aggregate::Count => Ok(Datum::long(group.rows.len() as i64)),
            Aggregate::CountDistinct => Ok(Datum::long(group.distinct()?.len() as i64)),
            Aggregate::Distinct => Ok(Datum::set(group.data(&group.distinct()?))),
            Aggregate::Min => group.extreme(Ordering::Less),
            Aggregate::Max => group.extreme(Ordering::Greater),
            Aggregate::MinN(n) => group.first(n, false),
            Aggregate::MaxN(n) => group.first(n, true),
            Aggregate::Sum => Sums::of(group)?.sum(),
            Aggregate::Avg => Ok(Datum::Value(Value::Double(Sums::of(group)?.avg()))),
            Aggregate::Median | Aggregate::ExactMedian => group.median(self),
            Aggregate::Variance => Ok(Datum::Value(Value::Double(group.variance()?))),
            Aggregate::Stddev => Ok(Datum::Value(Value::Double(group.variance()?.sqrt()))),
            Aggregate::Rand => Ok(group.draw(1, seed)?.pop().unwrap_or(Datum::Nil)),
            Aggregate::RandN(n) => Ok(Datum::vector(group.draw(n, seed)?)),
            Aggregate::Sample(n) => Ok(Datum::vector(group.sample(n, seed)?)),
        }
    }
}

/// The values to aggregate. There may be many, so `check` is called periodically.
#[derive(Clone, Copy)]
pub(crate) struct Group<'g> {
    /// the values of all groups
    pub values: &'g DatumColumn,
    /// the rows of this group, at least one
    pub rows: &'g [u32],
    /// the cancellation check
    pub check: Check<'g>,
}

impl Group<'_> {
    /// All values in index order, including duplicates. This is the input of a stored aggregate.
    pub(crate) fn ordered(&self) -> Result<Datum, Error> {
        Ok(Datum::vector(self.data(&self.sorted(&[SortKey::index(0)], false)?)))
    }

    fn data(&self, rows: &[u32]) -> Vec<Datum> {
        rows.iter().map(|&row| self.values.get(row as usize)).collect()
    }

    /// Its rows, stably sorted by value.
    fn sorted(&self, keys: &[SortKey], distinct: bool) -> Result<Vec<u32>, Error> {
        let group = [FrameColumn::Data(self.values.gather(self.rows))];
        let order = sort::sorted(&group, self.rows.len(), keys, distinct, self.check)?;
        Ok(order.into_iter().map(|at| self.rows[at as usize]).collect())
    }

    /// One row for each distinct value, in index order.
    fn distinct(&self) -> Result<Vec<u32>, Error> {
        self.sorted(&[SortKey::index(0)], true)
    }

    /// Its rows in comparison order, with ties in index order.
    fn compared(&self, descending: bool) -> Result<Vec<u32>, Error> {
        self.sorted(&[SortKey::compared(0, descending), SortKey::index(0)], false)
    }

    fn extreme(&self, wanted: Ordering) -> Result<Datum, Error> {
        // The best of each piece, then the best of those.
        let mut best = Vec::with_capacity(self.rows.len().div_ceil(BULK));
        for piece in self.rows.chunks(BULK) {
            best.push(extreme_of(self.values, piece, wanted));
            every_bulk(piece.len(), self.check)?;
        }
        Ok(self.values.get(extreme_of(self.values, &best, wanted) as usize))
    }

    fn first(&self, n: u64, descending: bool) -> Result<Datum, Error> {
        if n == 1 {
            let wanted = if descending { Ordering::Greater } else { Ordering::Less };
            return Ok(Datum::vector(vec![self.extreme(wanted)?]));
        }
        let mut order = self.compared(descending)?;
        order.truncate(usize::try_from(n).unwrap_or(usize::MAX));
        Ok(Datum::vector(self.data(&order)))
    }

    fn median(&self, aggregate: Aggregate) -> Result<Datum, Error> {
        for (at, &row) in self.rows.iter().enumerate() {
            Number::from_datum(&self.values.get(row as usize))?;
            every_bulk(at + 1, self.check)?;
        }
        let order = self.compared(false)?;
        let at = |i: usize| self.values.get(order[i] as usize);
        let middle = order.len() / 2;
        match order.len() % 2 {
            1 => Ok(at(middle)),
            _ => between(aggregate, &at(middle - 1), &at(middle)),
        }
    }

    /// The population variance. Longs and doubles are exact until one final rounding; other types are converted to
    /// doubles.
    fn variance(&self) -> Result<f64, Error> {
        let (mut sum, mut squares) = (Exact::default(), Exact::default());
        for (at, &row) in self.rows.iter().enumerate() {
            every_bulk(at + 1, self.check)?;
            let number = match self.values {
                DatumColumn::Stored(Column::Long(x)) => Number::Long(x[row as usize]),
                DatumColumn::Stored(Column::Double(x)) => Number::Double(x[row as usize]),
                values => Number::from_datum(&values.get(row as usize))?,
            };
            match number {
                Number::Long(x) => {
                    sum.add_integer(x);
                    squares.add_square_of_integer(x);
                }
                number => {
                    sum.add(number.to_f64());
                    squares.add_square(number.to_f64());
                }
            }
        }
        Ok(exact::variance(&sum, &squares, self.rows.len() as u64))
    }

    fn draw(&self, n: u64, mut seed: u64) -> Result<Vec<Datum>, Error> {
        if n > MAX_DRAWN {
            let message = format!("rand can return at most {MAX_DRAWN} values, but {n} were requested");
            return Err(Error::new(Code::FunctionFailed, message).with("limit", MAX_DRAWN).with("seen", n));
        }
        let all = self.sorted(&[SortKey::index(0)], false)?;
        let drawn: Vec<u32> = (0..n).map(|_| all[below(&mut seed, all.len())]).collect();
        Ok(self.data(&drawn))
    }

    fn sample(&self, n: u64, mut seed: u64) -> Result<Vec<Datum>, Error> {
        let mut all = self.distinct()?;
        let count = all.len().min(usize::try_from(n).unwrap_or(usize::MAX));
        for at in 0..count {
            let chosen = at + below(&mut seed, all.len() - at);
            all.swap(at, chosen);
        }
        all.truncate(count);
        Ok(self.data(&all))
    }
}

/// The `median` of two numbers. The exact one of two integers is a double if it is not whole.
fn between(median: Aggregate, x: &Datum, y: &Datum) -> Result<Datum, Error> {
    let (x, y) = (Number::from_datum(x)?, Number::from_datum(y)?);
    let is_exact = median == Aggregate::ExactMedian;
    // The mean of two large longs fits in 64 bits even if their sum does not.
    if let (Number::Long(x), Number::Long(y)) = (&x, &y) {
        let sum = i128::from(*x) + i128::from(*y);
        let has_fraction = is_exact && sum % 2 != 0;
        return Ok(if has_fraction {
            Value::Double(sum as f64 / 2.0).into()
        } else {
            Datum::long((sum / 2) as i64)
        });
    }
    let half = match calculate(Arithmetic::Add, &x, &y)? {
        ref sum @ Number::BigInt(ref digits) if is_exact && digits.bit(0) => {
            Number::Double(sum.to_f64() / 2.0)
        }
        sum => calculate(Arithmetic::Divide, &sum, &Number::Long(2))?,
    };
    Ok(Datum::Value(half.into_value()))
}

/// The row of the least or greatest value.
fn extreme_of(values: &DatumColumn, rows: &[u32], wanted: Ordering) -> u32 {
    fn best<T>(rows: &[u32], get: impl Fn(usize) -> T, better: impl Fn(&T, &T) -> bool) -> u32 {
        let mut all = rows.iter().map(|&row| (row, get(row as usize)));
        let first = all.next().expect("a group is not empty");
        all.fold(first, |best, other| if better(&other.1, &best.1) { other } else { best }).0
    }
    match values {
        DatumColumn::Stored(Column::Long(column)) => best(rows, |row| column[row], |x, y| x.cmp(y) == wanted),
        DatumColumn::Stored(Column::Double(column)) => {
            let better = |x: &f64, y: &f64| {
                let order = compare_doubles(*x, *y);
                order == wanted || (order.is_eq() && x.total_cmp(y).is_lt())
            };
            best(rows, |row| column[row], better)
        }
        _ => {
            let better = |x: &Datum, y: &Datum| {
                let order = compare(x, y);
                order == wanted || (order.is_eq() && x.cmp_index(y).is_lt())
            };
            best(rows, |row| values.get(row), better)
        }
    }
}

/// The maximum number of values that `rand` draws.
const MAX_DRAWN: u64 = 1_000_000;

fn below(seed: &mut u64, bound: usize) -> usize {
    ((u128::from(split_mix::next(seed)) * bound as u128) >> 64) as usize
}
