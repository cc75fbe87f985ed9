//! Accumulates the sum of each group, one batch at a time.
//!
//! Numbers of the first type seen are added as 128-bit integers. Numbers of other types, and those that do not fit, go
//! into a general sum for the group. Both sums are exact, so the result does not depend on the split or on the order.

use std::ops::Range;

use annals_db::{Column, Decimal};
use annals_edn::Error;
use bigdecimal::BigDecimal;
use rustc_hash::FxHashMap;

use super::batch_sums;
use super::exact::{self, Exact};
use super::fixed::FixedPoint;
use super::grouped::GroupedRows;
use super::sums::Sums;
use crate::batches::frame::FrameColumn;
use crate::batches::pace::{Check, every_bulk};
use crate::values::datum::DatumColumn::{self, Stored};
use crate::values::number::Number;

/// The sum of each group.
#[derive(Default)]
pub(super) struct GroupSums {
    unit: Option<Unit>,
    words: Vec<i128>,
    /// for decimals: the largest scale so far, which is the scale of the word
    scales: Vec<u8>,
    /// the scale of all groups, as long as they have the same
    common_scale: Option<u8>,
    others: FxHashMap<u32, Sums>,
    /// some of `others` contain doubles, which makes them large
    other_doubles: bool,
}

/// The unit of the sums in `words`.
#[derive(Clone, Copy, PartialEq)]
enum Unit {
    Long,
    Decimal,
    Double(FixedPoint),
}

impl GroupSums {
    /// The sums of ranges of `values`, as differences of running sums; `None` unless they have one unit and fit.
    pub(super) fn of_frames(values: &FrameColumn, frames: &[Range<u32>]) -> Option<GroupSums> {
        fn running(words: impl ExactSizeIterator<Item = Option<i128>>) -> Option<Vec<i128>> {
            let (mut sums, mut sum) = (Vec::with_capacity(words.len() + 1), 0_i128);
            sums.push(sum);
            for word in words {
                sum = sum.checked_add(word?)?;
                sums.push(sum);
            }
            Some(sums)
        }
        let (unit, scale, sums) = match values {
            FrameColumn::Data(Stored(Column::Long(x))) => {
                (Unit::Long, 0, running(x.iter().map(|x| Some((*x).into())))?)
            }
            FrameColumn::Data(Stored(Column::Double(x))) => {
                let point = FixedPoint::near(x);
                (Unit::Double(point), 0, running(x.iter().map(|x| point.number(*x)))?)
            }
            FrameColumn::Decimals(x) => {
                (Unit::Decimal, x.common_scale()?, running(x.rows().iter().map(|x| Some(x.digits().into())))?)
            }
            _ => return None,
        };
        let sum = |frame: &Range<u32>| sums[frame.end as usize].checked_sub(sums[frame.start as usize]);
        let (words, scales) =
            (frames.iter().map(sum).collect::<Option<_>>()?, vec![scale as u8; frames.len()]);
        Some(GroupSums { unit: Some(unit), words, scales, ..GroupSums::default() })
    }

    /// Adds a batch.
    ///
    /// # Errors
    /// `FUNCTION_FAILED` if a value is not a number.
    pub(super) fn add(&mut self, values: &FrameColumn, rows: GroupedRows<'_>) -> Result<(), Error> {
        let scale = if let FrameColumn::Decimals(x) = values { x.common_scale() } else { None };
        self.grow(rows.groups, scale.map(|scale| scale as u8));
        self.unit = self.unit.or_else(|| match values {
            FrameColumn::Data(Stored(Column::Long(_))) => Some(Unit::Long),
            FrameColumn::Data(Stored(Column::Double(x))) => Some(Unit::Double(FixedPoint::near(x))),
            FrameColumn::Decimals(_) | FrameColumn::Data(Stored(Column::Mixed(_))) => Some(Unit::Decimal),
            _ => None,
        });
        let left = match (self.unit, values) {
            (Some(Unit::Long), FrameColumn::Data(Stored(Column::Long(x)))) => {
                self.add_integers(x, rows, |x| x)
            }
            (Some(Unit::Double(point)), FrameColumn::Data(Stored(Column::Double(x)))) => {
                if batch_sums::are_few(rows.groups, x.len())
                    && point.sums(x, rows.ids, rows.groups).is_some_and(|sums| self.add_to_all(&sums))
                {
                    return Ok(());
                }
                self.add_words(x, rows, |x| point.number(x))
            }
            (Some(Unit::Decimal), FrameColumn::Decimals(x)) => match self.common_scale {
                Some(_) => self.add_integers(x.rows(), rows, Decimal::digits),
                None => self.add_decimals(x.rows(), rows),
            },
            (Some(Unit::Decimal), FrameColumn::Data(Stored(Column::Mixed(x)))) => {
                self.add_each_decimal(x.iter().map(|x| Decimal::of(&x.as_ref())), rows)
            }
            _ => (0..rows.ids.len()).collect(),
        };
        for row in left {
            let sums = self.others.entry(rows.ids[row]).or_default();
            sums.add(Number::from_datum(&values.get(row))?);
            sums.count += 1;
            self.other_doubles |= sums.doubles.is_some();
        }
        Ok(())
    }

    /// Merges the sums of another thread, whose groups map to `rows` here and have `counts` rows.
    pub(super) fn merge(&mut self, mut other: GroupSums, counts: &[u64], rows: GroupedRows<'_>) {
        self.grow(rows.groups, None);
        self.unit = self.unit.or(other.unit);
        for (theirs, &mine) in rows.ids.iter().enumerate() {
            let is_word = self.unit == other.unit && !other.others.contains_key(&(theirs as u32));
            if !(is_word && self.add_scaled(mine as usize, other.words[theirs], other.scales[theirs])) {
                let sums = other.take(theirs, counts[theirs]);
                self.other_doubles |= sums.doubles.is_some();
                self.others.entry(mine).or_default().merge(sums);
            }
        }
    }

    /// The sums of groups with `counts` rows, or their `means`.
    ///
    /// # Errors
    /// `INTEGER_OVERFLOW`, and errors of `check`.
    pub(super) fn finish(
        mut self,
        counts: &[u64],
        means: bool,
        check: Check<'_>,
    ) -> Result<FrameColumn, Error> {
        if let Some(column) = self.typed(counts, means) {
            return Ok(column);
        }
        let answers = counts.iter().enumerate().map(|(group, count)| {
            every_bulk(group + 1, check)?;
            let sums = self.take(group, *count);
            if means { Ok(Number::Double(sums.avg()).into_value().into()) } else { sums.sum() }
        });
        Ok(FrameColumn::Data(DatumColumn::from_data(answers.collect::<Result<_, _>>()?)))
    }

    pub(super) fn bytes(&self) -> usize {
        let other = size_of::<Sums>() + if self.other_doubles { size_of::<Exact>() } else { 0 };
        self.words.len() * (size_of::<i128>() + 1) + self.others.len() * other
    }

    /// Adds groups up to `groups`, before values are added. `scale` is set if they are all decimals of that scale.
    fn grow(&mut self, groups: usize, scale: Option<u8>) {
        self.common_scale = scale.filter(|_| self.words.is_empty() || self.common_scale == scale);
        self.words.resize(groups, 0);
        self.scales.resize(groups, self.common_scale.unwrap_or(0));
    }

    /// Adds one number to each group, or none at all if a sum would overflow.
    fn add_to_all<T: Copy + Into<i128>>(&mut self, more: &[T]) -> bool {
        let fits = self.words.iter().zip(more).all(|(word, more)| word.checked_add((*more).into()).is_some());
        if fits {
            self.words.iter_mut().zip(more).for_each(|(word, more)| *word += (*more).into());
        }
        fits
    }

    /// Returns the rows that it could not add.
    fn add_integers<T: Copy>(
        &mut self,
        values: &[T],
        rows: GroupedRows<'_>,
        word: impl Fn(T) -> i64 + Copy,
    ) -> Vec<usize> {
        if batch_sums::are_few(rows.groups, values.len())
            && batch_sums::of_integers(values, rows.ids, rows.groups, word)
                .is_some_and(|sums| self.add_to_all(&sums))
        {
            return Vec::new();
        }
        self.add_words(values, rows, |x| Some(word(x).into()))
    }

    /// Adds decimals to sums whose scales may differ. Returns the rows that it could not add.
    fn add_decimals(&mut self, values: &[Decimal], rows: GroupedRows<'_>) -> Vec<usize> {
        let is_of_all = |scale: u32| self.scales.iter().all(|known| u32::from(*known) == scale);
        match rows.groups <= values.len() && Decimal::common_scale(values).is_some_and(is_of_all) {
            true => self.add_integers(values, rows, Decimal::digits),
            false => self.add_each_decimal(values.iter().copied().map(Some), rows),
        }
    }

    /// Returns the rows that it could not add.
    fn add_words<T: Copy>(
        &mut self,
        values: &[T],
        rows: GroupedRows<'_>,
        word: impl Fn(T) -> Option<i128>,
    ) -> Vec<usize> {
        let (words, mut left) = (&mut self.words[..], Vec::new());
        // A single sum can stay in registers.
        if let [only] = words
            && let Some(sum) = values.iter().try_fold(*only, |sum, x| sum.checked_add(word(*x)?))
        {
            *only = sum;
            return left;
        }
        for (row, (x, group)) in values.iter().zip(rows.ids).enumerate() {
            let sum = &mut words[*group as usize];
            match word(*x).and_then(|x| sum.checked_add(x)) {
                Some(more) => *sum = more,
                None => left.push(row),
            }
        }
        left
    }

    /// Returns the rows that it could not add.
    fn add_each_decimal(
        &mut self,
        values: impl Iterator<Item = Option<Decimal>>,
        rows: GroupedRows<'_>,
    ) -> Vec<usize> {
        let mut left = Vec::new();
        for (row, (x, group)) in values.zip(rows.ids).enumerate() {
            if !x.is_some_and(|x| self.add_scaled(*group as usize, x.digits().into(), x.scale() as u8)) {
                left.push(row);
            }
        }
        left
    }

    /// Adds `digits` at `scale`; false if the sum would overflow.
    #[inline]
    fn add_scaled(&mut self, group: usize, digits: i128, scale: u8) -> bool {
        #[inline(never)]
        fn aligned(x: (i128, u8), y: (i128, u8)) -> Option<i128> {
            let (coarse, fine) = if x.1 < y.1 { (x, y) } else { (y, x) };
            coarse.0.checked_mul(10_i64.pow((fine.1 - coarse.1).into()).into())?.checked_add(fine.0)
        }
        let (word, known) = (self.words[group], self.scales[group]);
        let greater = known.max(scale);
        let is_aligned = (scale == greater) & ((known == greater) | (word == 0));
        let sum = if is_aligned { word.checked_add(digits) } else { aligned((word, known), (digits, scale)) };
        sum.inspect(|sum| (self.words[group], self.scales[group]) = (*sum, greater)).is_some()
    }

    /// The results as a typed column, if all sums are in `words` and each result fits in a machine word.
    fn typed(&self, counts: &[u64], means: bool) -> Option<FrameColumn> {
        let groups = 0..counts.len();
        let long = |group: usize| i64::try_from(self.words[group]).ok();
        Some(match self.unit.filter(|_| self.others.is_empty())? {
            Unit::Double(point) => {
                let mean =
                    |group: usize| point.mean(self.words[group], if means { counts[group] } else { 1 });
                Column::Double(groups.map(mean).collect()).into()
            }
            _ if means => {
                let divisor =
                    |group: usize| i128::from(counts[group]) * 10_i128.pow(self.scales[group].into());
                Column::Double(
                    groups.map(|group| exact::quotient(self.words[group], divisor(group))).collect(),
                )
                .into()
            }
            Unit::Long => Column::Long(groups.map(long).collect::<Option<_>>()?).into(),
            Unit::Decimal => FrameColumn::Decimals(
                groups
                    .map(|group| Decimal::new(long(group)?, self.scales[group].into()))
                    .collect::<Option<_>>()?,
            ),
        })
    }

    /// Removes the total of a group with `count` rows, as a general sum.
    fn take(&mut self, group: usize, count: u64) -> Sums {
        let (mut sums, word) = (self.others.remove(&(group as u32)).unwrap_or_default(), self.words[group]);
        // A word that nothing was added to must not affect the type of the sum.
        match self.unit.filter(|_| sums.count < count) {
            None => {}
            Some(Unit::Long) => sums.longs += word,
            Some(Unit::Decimal) => {
                sums.add(Number::BigDec(BigDecimal::new(word.into(), self.scales[group].into())))
            }
            Some(Unit::Double(point)) => point.add_to(word, sums.doubles.get_or_insert_default()),
        }
        sums.count = count;
        sums
    }
}
