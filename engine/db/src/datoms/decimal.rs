//! Decimals that fit in a machine word, such as amounts of money, and columns of them.
//!
//! ```text
//! 59 bits  the digits without the point, signed: up to 17 digits
//!  5 bits  the scale, 0 to 18
//! ```

use std::cmp::Ordering;
use std::sync::{Arc, OnceLock};

use bigdecimal::{BigDecimal, ToPrimitive};

use super::column::Column;
use super::value::{Value, ValueRef};

const SCALE_BITS: u32 = 5;
const MAX_SCALE: u32 = 18;
/// Rows that are boxed together when one of them is borrowed as a value.
const BOXED_ROWS: usize = 32;

/// A decimal with its scale: `1.0` and `1.00` are distinct.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Decimal(i64);

/// A column of such decimals.
#[derive(Debug, Default)]
pub struct DecimalColumn {
    rows: Vec<Decimal>,
    /// the boxed values that [`DecimalColumn::get`] returns references to
    boxed: OnceLock<Box<[BoxedRows]>>,
}

type BoxedRows = OnceLock<Box<[Value]>>;

/// [`BigDecimal::digits`], without allocating for a number that fits in a word.
pub(crate) fn digit_count(decimal: &BigDecimal) -> u64 {
    match decimal.as_bigint_and_scale().0.to_i64() {
        Some(digits) => u64::from(digits.unsigned_abs().checked_ilog10().unwrap_or(0)) + 1,
        None => decimal.digits(),
    }
}

impl Decimal {
    /// The inverse of [`Decimal::word`].
    #[inline]
    pub(crate) fn from_word(word: i64) -> Decimal {
        Decimal(word)
    }

    /// The digits and the scale in one word.
    #[inline]
    pub(crate) fn word(self) -> i64 {
        self.0
    }

    /// `digits` / 10^`scale`, if that fits.
    #[inline]
    #[must_use]
    pub fn new(digits: i64, scale: u32) -> Option<Decimal> {
        let word = digits << SCALE_BITS;
        (word >> SCALE_BITS == digits && scale <= MAX_SCALE).then_some(Decimal(word | i64::from(scale)))
    }

    /// Converts a value, if it is a decimal that fits.
    #[must_use]
    pub fn of(value: &ValueRef<'_>) -> Option<Decimal> {
        let ValueRef::BigDec(decimal) = value else { return None };
        let (digits, scale) = decimal.as_bigint_and_scale();
        Decimal::new(digits.to_i64()?, scale.try_into().ok()?)
    }

    /// The unscaled value.
    #[inline]
    #[must_use]
    pub fn digits(self) -> i64 {
        self.0 >> SCALE_BITS
    }

    /// The number of digits after the decimal point.
    #[inline]
    #[must_use]
    pub fn scale(self) -> u32 {
        self.0 as u32 & ((1 << SCALE_BITS) - 1)
    }

    /// The unscaled value at `scale`, which must not be less than its own scale.
    #[inline]
    #[must_use]
    pub fn digits_at(self, scale: u32) -> i128 {
        const POWERS: [i64; MAX_SCALE as usize + 1] = {
            let (mut powers, mut i) = ([1; MAX_SCALE as usize + 1], 1);
            while i < powers.len() {
                powers[i] = powers[i - 1] * 10;
                i += 1;
            }
            powers
        };
        i128::from(self.digits()) * i128::from(POWERS[(scale - self.scale()) as usize])
    }

    /// Compares by value, ignoring the scale.
    #[inline]
    #[must_use]
    pub fn cmp_value(self, other: Decimal) -> Ordering {
        let scale = self.scale().max(other.scale());
        self.digits_at(scale).cmp(&other.digits_at(scale))
    }

    /// Compares by value, then by scale.
    #[inline]
    #[must_use]
    pub fn cmp_index(self, other: Decimal) -> Ordering {
        self.cmp_value(other).then(self.scale().cmp(&other.scale()))
    }

    /// The scale that `all` have in common, if any. O(n).
    #[must_use]
    pub fn common_scale(all: &[Decimal]) -> Option<u32> {
        let first = all.first()?;
        let differences = all.iter().fold(0, |differences, other| differences | (other.0 ^ first.0));
        (Decimal(differences).scale() == 0).then_some(first.scale())
    }

    /// The same value with the least scale.
    #[must_use]
    pub fn normalized(self) -> Decimal {
        let (mut digits, mut scale) = (self.digits(), self.scale());
        while scale > 0 && digits % 10 == 0 {
            (digits, scale) = (digits / 10, scale - 1);
        }
        Decimal(digits << SCALE_BITS | i64::from(scale))
    }

    /// The nearest double, if the digits are exactly representable, so that one division rounds correctly.
    #[inline]
    #[must_use]
    pub fn to_double(self) -> Option<f64> {
        let exact = self.digits().unsigned_abs() <= 1 << f64::MANTISSA_DIGITS;
        exact.then(|| self.digits() as f64 / 10_i64.pow(self.scale()) as f64)
    }

    /// Converts to a boxed value.
    #[must_use]
    pub fn to_value(self) -> Value {
        Value::BigDec(Arc::new(self.into()))
    }
}

/// The double nearest to `decimal`, with ties to even. Used when a decimal is compared or combined with a double.
#[must_use]
pub fn nearest_double(decimal: &BigDecimal) -> f64 {
    let (digits, scale) = decimal.as_bigint_and_scale();
    let packed = || Decimal::new(digits.to_i64()?, scale.try_into().ok()?)?.to_double();
    // The library's own conversion rounds twice for long or negatively scaled decimals; the parser rounds once.
    packed().unwrap_or_else(|| format!("{digits}e{}", -scale).parse().expect("digits and an exponent parse"))
}

impl From<Decimal> for BigDecimal {
    fn from(decimal: Decimal) -> BigDecimal {
        BigDecimal::new(decimal.digits().into(), decimal.scale().into())
    }
}

impl DecimalColumn {
    /// All rows.
    #[inline]
    #[must_use]
    pub fn rows(&self) -> &[Decimal] {
        &self.rows
    }

    /// All rows, mutable.
    #[inline]
    pub fn rows_mut(&mut self) -> &mut Vec<Decimal> {
        self.boxed.take();
        &mut self.rows
    }

    /// Row `i` as a value. On first access, it is boxed together with the adjacent rows.
    #[must_use]
    pub fn get(&self, i: usize) -> ValueRef<'_> {
        let blocks =
            self.boxed.get_or_init(|| self.rows.chunks(BOXED_ROWS).map(|_| OnceLock::new()).collect());
        let rows = self.rows[i - i % BOXED_ROWS..].iter().take(BOXED_ROWS);
        blocks[i / BOXED_ROWS].get_or_init(|| rows.map(|row| row.to_value()).collect())[i % BOXED_ROWS]
            .as_ref()
    }

    /// The scale that all rows have in common, if any. O(n).
    #[must_use]
    pub fn common_scale(&self) -> Option<u32> {
        Decimal::common_scale(&self.rows)
    }

    /// The rows of `rows`, in that order.
    #[must_use]
    pub fn gather(&self, rows: &[u32]) -> DecimalColumn {
        rows.iter().map(|&row| self.rows[row as usize]).collect()
    }

    /// Converts to a column of boxed values.
    #[must_use]
    pub fn to_column(&self) -> Column {
        Column::Mixed(self.rows.iter().map(|row| row.to_value()).collect())
    }
}

impl Clone for DecimalColumn {
    fn clone(&self) -> DecimalColumn {
        self.rows.clone().into()
    }
}

impl From<Vec<Decimal>> for DecimalColumn {
    fn from(rows: Vec<Decimal>) -> DecimalColumn {
        DecimalColumn { rows, boxed: OnceLock::new() }
    }
}

impl FromIterator<Decimal> for DecimalColumn {
    fn from_iter<I: IntoIterator<Item = Decimal>>(rows: I) -> DecimalColumn {
        Vec::from_iter(rows).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::datoms::codec::{Reader, put_value};

    #[test]
    fn a_word_compares_and_is_read_as_its_boxed_value() {
        let digits = [0, 1, -1, 10, 127, 128, -128, -129, 1000, (1 << 58) - 1, -(1 << 58)];
        let all: Vec<Decimal> =
            digits.iter().flat_map(|x| [0, 1, 3, 18].map(|scale| Decimal::new(*x, scale).unwrap())).collect();
        let column = DecimalColumn::from(all.clone());
        for (i, x) in all.iter().enumerate() {
            assert_eq!(Decimal::of(&column.get(i)), Some(*x));
            let mut bytes = Vec::new();
            put_value(&mut bytes, column.get(i));
            assert_eq!(Reader::new(&bytes).decimals(1).unwrap(), [*x]);
            for (j, y) in all.iter().enumerate() {
                assert_eq!(x.cmp_index(*y), column.get(i).cmp_index(&column.get(j)));
                assert_eq!(x.normalized() == y.normalized(), column.get(i).identical(&column.get(j)));
            }
        }
        assert_eq!([Decimal::new(1 << 58, 0), Decimal::new(1, 19)], [None, None]);
    }
}
