//! Division and rounding of decimals, with the results and scales of `java.math.BigDecimal`.

use std::cmp::Ordering;

use annals_db::identify::MAX_DECIMAL_DIGITS;
use annals_edn::{Code, Error};
use bigdecimal::num_bigint::{BigInt, Sign};
use bigdecimal::{BigDecimal, Pow, RoundingMode, Zero};

use super::number::zero_divisor;

/// How discarded digits affect the result; `None` requires that none is discarded.
pub(crate) type Rounding = Option<RoundingMode>;

/// `x / y` with exactly `scale` digits after the point.
pub(crate) fn divide_to_scale(
    x: &BigDecimal,
    y: &BigDecimal,
    scale: i64,
    rounding: Rounding,
) -> Result<BigDecimal, Error> {
    if y.is_zero() {
        return Err(zero_divisor());
    }
    let shift = scale - preferred_scale(x, y);
    let (x, y) = (x.as_bigint_and_scale().0, y.as_bigint_and_scale().0);
    let power = BigInt::from(10).pow(shift.unsigned_abs());
    let digits = match shift >= 0 {
        true => rounded_quotient(&(x.as_ref() * power), &y, rounding),
        false => rounded_quotient(&x, &(y.as_ref() * power), rounding),
    };
    Ok(BigDecimal::new(digits?, scale))
}

/// `x` with exactly `scale` digits after the point.
pub(crate) fn to_scale(x: &BigDecimal, scale: i64, rounding: Rounding) -> Result<BigDecimal, Error> {
    divide_to_scale(x, &BigDecimal::from(1), scale, rounding)
}

/// `x` with at most `precision` significant digits; `precision` is positive.
pub(crate) fn to_precision(x: &BigDecimal, precision: u64, rounding: Rounding) -> Result<BigDecimal, Error> {
    match x.digits().saturating_sub(precision) {
        0 => Ok(x.clone()),
        // A carry adds a digit, as in 9.99 to 10.0.
        excess => {
            let rounded = to_scale(x, x.fractional_digit_count() - excess as i64, rounding)?;
            to_precision(&rounded, precision, rounding)
        }
    }
}

/// `x / y` with at most `precision` significant digits; `precision` is positive.
pub(crate) fn divide_to_precision(
    x: &BigDecimal,
    y: &BigDecimal,
    precision: u64,
    rounding: Rounding,
) -> Result<BigDecimal, Error> {
    // The truncated quotient has more digits than are kept; a final 1 stands for a remainder.
    let extra = (precision + 1 + y.digits()).saturating_sub(x.digits());
    let scale = preferred_scale(x, y) + extra as i64;
    let truncated = divide_to_scale(x, y, scale, Some(RoundingMode::Down))?;
    if &truncated * y == *x {
        return to_precision(&trimmed(&truncated, preferred_scale(x, y)), precision, rounding);
    }
    let remainder = BigDecimal::new(BigInt::from_biguint(truncated.sign(), 1_u8.into()), scale + 1);
    to_precision(&(truncated + remainder), precision, rounding)
}

/// `x / y` with the difference of their scales, or as many more digits as it needs.
pub(crate) fn divide_exactly(x: &BigDecimal, y: &BigDecimal) -> Result<BigDecimal, Error> {
    if y.is_zero() {
        return Err(zero_divisor());
    }
    let (dividend, divisor) = (x.as_bigint_and_scale().0, y.as_bigint_and_scale().0);
    let (dividend, divisor) = (dividend.as_ref(), divisor.as_ref());
    let (mut digits, mut rest, mut scale) = (dividend / divisor, dividend % divisor, preferred_scale(x, y));
    // Each further digit cancels a factor 2 or 5 of the divisor, which has fewer of them than bits.
    let last = (scale + divisor.bits() as i64).min(MAX_DECIMAL_DIGITS as i64);
    while !rest.is_zero() {
        if scale >= last {
            return Err(Error::new(Code::FunctionFailed, "the quotient has no exact decimal representation")
                .hint(
                    "specify a scale and a rounding mode: (.divide ?x ?y 2 java.math.RoundingMode/HALF_UP)",
                ));
        }
        rest *= 10;
        digits = digits * 10 + &rest / divisor;
        rest %= divisor;
        scale += 1;
    }
    Ok(BigDecimal::new(digits, scale))
}

/// The integer part of `x / y`, with the scale closest to the difference of their scales that can represent it.
pub(crate) fn integer_quotient(x: &BigDecimal, y: &BigDecimal) -> Result<BigDecimal, Error> {
    Ok(trimmed(&divide_to_scale(x, y, 0, Some(RoundingMode::Down))?, preferred_scale(x, y)))
}

fn preferred_scale(x: &BigDecimal, y: &BigDecimal) -> i64 {
    x.fractional_digit_count() - y.fractional_digit_count()
}

/// The same value with the least scale that is not below `least`.
fn trimmed(x: &BigDecimal, least: i64) -> BigDecimal {
    if x.is_zero() {
        return BigDecimal::new(BigInt::zero(), least);
    }
    let shortest = x.normalized();
    shortest.with_scale(shortest.fractional_digit_count().max(least))
}

fn rounded_quotient(dividend: &BigInt, divisor: &BigInt, rounding: Rounding) -> Result<BigInt, Error> {
    let (quotient, rest) = (dividend / divisor, dividend % divisor);
    if rest.is_zero() {
        return Ok(quotient);
    }
    let mode = rounding.ok_or_else(|| {
        Error::new(Code::FunctionFailed, "the result cannot be represented without rounding")
            .hint("specify a rounding mode: (.setScale ?x 2 java.math.RoundingMode/HALF_UP)")
    })?;
    let is_positive = dividend.sign() * divisor.sign() == Sign::Plus;
    let against_half = (rest.magnitude() * 2_u8).cmp(divisor.magnitude());
    let away_from_zero = match mode {
        RoundingMode::Up => true,
        RoundingMode::Down => false,
        RoundingMode::Ceiling => is_positive,
        RoundingMode::Floor => !is_positive,
        RoundingMode::HalfUp => against_half.is_ge(),
        RoundingMode::HalfDown => against_half.is_gt(),
        RoundingMode::HalfEven if against_half == Ordering::Equal => quotient.bit(0),
        RoundingMode::HalfEven => against_half.is_gt(),
    };
    Ok(quotient + i8::from(away_from_zero) * if is_positive { 1 } else { -1 })
}
