//! The median of each group, by selection instead of sorting. O(n).

use std::cmp::Ordering;

use annals_db::{Column, Decimal, Value};
use annals_edn::Error;

use super::between;
use crate::batches::frame::FrameColumn;
use crate::batches::pace::{BULK, Check, every_bulk};
use crate::functions::Aggregate;
use crate::values::datum::{Datum, DatumColumn};

/// The medians of `values`, whose groups are `ids` and have `counts` rows.
/// `None` unless the column is of one numeric type, without NaNs.
///
/// # Errors
/// Errors of `check`.
pub(super) fn medians(
    median: Aggregate,
    values: &FrameColumn,
    ids: &[u32],
    counts: &[u64],
    check: Check<'_>,
) -> Result<Option<Vec<Datum>>, Error> {
    let rows = Rows { median, ids, counts, check };
    Ok(Some(match values {
        FrameColumn::Data(DatumColumn::Stored(Column::Long(x))) => {
            rows.medians(x, |x| x, i64::cmp, Value::Long)?
        }
        FrameColumn::Data(DatumColumn::Stored(Column::Double(x)))
            if !x.iter().fold(false, |any, x| any | x.is_nan()) =>
        {
            let key = |x: f64| flip_negative(x.to_bits() as i64);
            rows.medians(x, key, i64::cmp, |key| Value::Double(f64::from_bits(flip_negative(key) as u64)))?
        }
        FrameColumn::Decimals(x) if x.common_scale().is_some() => {
            rows.medians(x.rows(), |x| x, |x, y| x.digits().cmp(&y.digits()), Decimal::to_value)?
        }
        FrameColumn::Decimals(x) => {
            rows.medians(x.rows(), |x| x, |x, y| x.cmp_index(*y), Decimal::to_value)?
        }
        _ => return Ok(None),
    }))
}

/// Maps the bits of a double to an integer of the same order, and back.
fn flip_negative(bits: i64) -> i64 {
    bits ^ ((bits >> 63) & i64::MAX)
}

/// The group of each row.
struct Rows<'r> {
    median: Aggregate,
    ids: &'r [u32],
    /// by group
    counts: &'r [u64],
    check: Check<'r>,
}

impl Rows<'_> {
    /// Selects among the `key` of each value by `order`. `value` is the inverse of `key`.
    fn medians<T: Copy, K: Copy + Default>(
        &self,
        values: &[T],
        key: impl Fn(T) -> K,
        order: impl Fn(&K, &K) -> Ordering + Copy,
        value: impl Fn(K) -> Value,
    ) -> Result<Vec<Datum>, Error> {
        let mut keys = vec![K::default(); values.len()];
        let mut next: Vec<usize> = self.counts.iter().map(|count| *count as usize).collect();
        let mut sum = 0;
        for count in &mut next {
            sum += std::mem::replace(count, sum);
        }
        for (values, ids) in values.chunks(BULK).zip(self.ids.chunks(BULK)) {
            for (x, group) in values.iter().zip(ids) {
                let at: &mut usize = &mut next[*group as usize];
                keys[*at] = key(*x);
                *at += 1;
            }
            every_bulk(ids.len(), self.check)?;
        }
        let mut start = 0;
        let median = |end: usize| {
            let group = &mut keys[std::mem::replace(&mut start, end)..end];
            let len = group.len();
            (self.check)(len)?;
            let (less, middle, _) = group.select_nth_unstable_by(len / 2, order);
            match len.is_multiple_of(2).then(|| less.iter().max_by(|x, y| order(x, y))).flatten() {
                Some(before) => between(self.median, &value(*before).into(), &value(*middle).into()),
                None => Ok(value(*middle).into()),
            }
        };
        next.into_iter().map(median).collect()
    }
}
