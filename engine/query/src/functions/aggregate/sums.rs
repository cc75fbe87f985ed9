//! The exact sum of one group, for numbers of any type.

use annals_db::{Column, Value};
use annals_edn::Error;
use bigdecimal::num_bigint::BigInt;
use bigdecimal::{BigDecimal, ToPrimitive};
use smallvec::SmallVec;

use super::Group;
use super::exact::{self, Exact};
use crate::batches::pace::{BULK, every_bulk};
use crate::values::datum::{Datum, DatumColumn};
use crate::values::number::{Number, overflow};

/// The sum of a group, by kinds of number.
#[derive(Clone, Default)]
pub(super) struct Sums {
    pub count: u64,
    /// longs
    pub longs: i128,
    /// bigints, if any
    bigint: Option<BigInt>,
    /// bigdecs, if any
    decimal: Option<Decimals>,
    /// doubles, if any
    pub doubles: Option<Box<Exact>>,
}

impl Sums {
    pub(super) fn of(Group { values, rows, check }: Group<'_>) -> Result<Sums, Error> {
        let mut sums = Sums { count: rows.len() as u64, ..Sums::default() };
        for piece in rows.chunks(BULK) {
            match values {
                DatumColumn::Stored(Column::Long(column)) => {
                    sums.longs += piece.iter().map(|&row| i128::from(column[row as usize])).sum::<i128>();
                }
                DatumColumn::Stored(Column::Double(column)) => {
                    let doubles = sums.doubles.get_or_insert_default();
                    piece.iter().for_each(|&row| doubles.add(column[row as usize]));
                }
                DatumColumn::Stored(Column::Mixed(column)) => {
                    for &row in piece {
                        match &column[row as usize] {
                            Value::BigDec(x) => sums.decimal.get_or_insert_default().add(x),
                            _ => sums.add(Number::from_datum(&values.get(row as usize))?),
                        }
                    }
                }
                _ => {
                    for &row in piece {
                        sums.add(Number::from_datum(&values.get(row as usize))?);
                    }
                }
            }
            every_bulk(piece.len(), check)?;
        }
        Ok(sums)
    }

    /// Adds another sum, and its count.
    pub(super) fn merge(&mut self, other: Sums) {
        self.count += other.count;
        self.longs += other.longs;
        let big = [other.bigint.map(Number::BigInt), other.decimal.map(|all| Number::BigDec(all.sum()))];
        big.into_iter().flatten().for_each(|number| self.add(number));
        if let Some(doubles) = other.doubles {
            self.doubles.get_or_insert_default().merge(&doubles);
        }
    }

    /// Adds a number without counting it.
    pub(super) fn add(&mut self, number: Number) {
        match number {
            Number::Long(x) => self.longs += i128::from(x),
            Number::BigInt(x) => *self.bigint.get_or_insert_default() += x,
            Number::BigDec(x) => self.decimal.get_or_insert_default().add(&x),
            Number::Double(x) => self.doubles.get_or_insert_default().add(x),
        }
    }

    /// The sum, in the widest numeric type in the group.
    pub(super) fn sum(self) -> Result<Datum, Error> {
        if self.doubles.is_some() {
            return Ok(Datum::Value(Value::Double(self.divided(1))));
        }
        let number = match (self.decimal, self.bigint) {
            (None, None) => Number::Long(i64::try_from(self.longs).map_err(|_| overflow())?),
            (None, Some(bigint)) => Number::BigInt(bigint + BigInt::from(self.longs)),
            (Some(decimal), bigint) => {
                let integers = bigint.unwrap_or_default() + BigInt::from(self.longs);
                Number::BigDec(decimal.sum() + BigDecimal::from(integers))
            }
        };
        Ok(Datum::Value(number.into_value()))
    }

    pub(super) fn avg(self) -> f64 {
        let count = self.count;
        self.divided(count)
    }

    /// The sum divided by `count`, rounded once unless both decimals and doubles are among the numbers.
    fn divided(self, count: u64) -> f64 {
        let integers = self.bigint.unwrap_or_default() + BigInt::from(self.longs);
        let doubles = self.doubles.unwrap_or_default();
        match self.decimal {
            None => doubles.mean_with(&integers, count),
            Some(decimal) => {
                let (digits, scale) = (decimal.sum() + BigDecimal::from(integers)).into_bigint_and_exponent();
                // With an integer added the scale is not negative.
                let divisor = BigInt::from(10).pow(scale as u32) * count;
                exact::ratio(&digits, &divisor, 0) + doubles.mean_with(&BigInt::default(), count)
            }
        }
    }
}

/// The maximum number of scales that get their own integer sum.
const SCALES: usize = 4;

/// A sum of decimals. Those with the same scale, such as amounts of money, are added as integers.
#[derive(Clone, Default)]
struct Decimals {
    /// a scale and the sum of its unscaled values
    scaled: SmallVec<(i64, i128), 2>,
    /// the others
    long: Option<BigDecimal>,
}

impl Decimals {
    fn add(&mut self, x: &BigDecimal) {
        let (unscaled, scale) = x.as_bigint_and_scale();
        let known = self.scaled.iter().position(|(known, _)| *known == scale);
        match (known, unscaled.to_i64()) {
            // This cannot overflow, because 2^63 values would not fit in memory.
            (Some(at), Some(unscaled)) => self.scaled[at].1 += i128::from(unscaled),
            (None, Some(unscaled)) if self.scaled.len() < SCALES => {
                self.scaled.push((scale, unscaled.into()));
            }
            _ => *self.long.get_or_insert_default() += x,
        }
    }

    fn sum(self) -> BigDecimal {
        let scaled = self.scaled.into_iter().map(|(scale, sum)| BigDecimal::new(sum.into(), scale));
        scaled.chain(self.long).reduce(|x, y| x + y).unwrap_or_default()
    }
}
