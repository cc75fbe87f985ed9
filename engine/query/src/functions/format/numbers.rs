//! The numeric conversions of `format`. As in Java, a double is rounded half up from the digits that it prints as.

use annals_edn::Error;
use bigdecimal::{BigDecimal, RoundingMode, Signed, Zero};

use super::specifier::Specifier;
use crate::functions::decimals::printed;
use crate::values::datum::Datum;
use crate::values::number::Number;
use crate::values::rounding::{Rounding, to_precision, to_scale};

const DEFAULT_PRECISION: usize = 6;
const HALF_UP: Rounding = Some(RoundingMode::HalfUp);

/// `%d`, `%x` and `%o`; `None` for a value of another type.
pub(super) fn integer(specifier: &Specifier<'_>, value: &Datum) -> Option<String> {
    let prefix = |prefix| if specifier.has('#') { prefix } else { "" };
    Some(match (specifier.conversion, Number::from_datum(value).ok()?) {
        ('d', Number::Long(x)) => signed(specifier, x < 0, &x.unsigned_abs().to_string()),
        ('d', Number::BigInt(x)) => signed(specifier, x.is_negative(), &x.magnitude().to_string()),
        ('x', Number::Long(x)) => zero_padded(specifier, prefix("0x"), &format!("{x:x}"), ""),
        ('o', Number::Long(x)) => zero_padded(specifier, prefix("0"), &format!("{x:o}"), ""),
        _ => return None,
    })
}

/// `%f`, `%e` and `%g`; `None` for a value of another type.
pub(super) fn fractional(specifier: &Specifier<'_>, value: &Datum) -> Result<Option<String>, Error> {
    let (is_negative, size) = match Number::from_datum(value) {
        Ok(Number::BigDec(x)) => (x.is_negative(), x.abs()),
        Ok(Number::Double(x)) => match printed(x.abs()) {
            Some(size) => (x.is_sign_negative(), size),
            None if x.is_nan() => return Ok(Some("NaN".to_owned())),
            None => {
                let (before, after) = sign(specifier, x < 0.0);
                return Ok(Some(format!("{before}Infinity{after}")));
            }
        },
        _ => return Ok(None),
    };
    let precision = specifier.precision.unwrap_or(DEFAULT_PRECISION) as i64;
    let digits = match specifier.conversion {
        'f' => fixed(specifier, &size, precision)?,
        'e' => scientific(specifier, &size, precision)?,
        _ => {
            let significant = precision.max(1);
            match exponent(&size, significant)? {
                exponent if (-4..significant).contains(&exponent) => {
                    fixed(specifier, &size, significant - 1 - exponent)?
                }
                _ => scientific(specifier, &size, significant - 1)?,
            }
        }
    };
    Ok(Some(signed(specifier, is_negative, &digits)))
}

fn fixed(specifier: &Specifier<'_>, size: &BigDecimal, places: i64) -> Result<String, Error> {
    let digits = to_scale(size, places, HALF_UP)?.to_plain_string();
    Ok(if places == 0 && specifier.has('#') { digits + "." } else { digits })
}

fn scientific(specifier: &Specifier<'_>, size: &BigDecimal, places: i64) -> Result<String, Error> {
    let exponent = exponent(size, places + 1)?;
    let (digits, scale) = size.clone().into_bigint_and_scale();
    Ok(format!("{}e{exponent:+03}", fixed(specifier, &BigDecimal::new(digits, scale + exponent), places)?))
}

/// The decimal exponent of the first digit, after rounding to `significant` digits.
fn exponent(size: &BigDecimal, significant: i64) -> Result<i64, Error> {
    let rounded = to_precision(size, significant.unsigned_abs(), HALF_UP)?;
    Ok(if rounded.is_zero() { 0 } else { rounded.digits() as i64 - 1 - rounded.fractional_digit_count() })
}

/// The prefix and suffix that show the sign.
fn sign(specifier: &Specifier<'_>, is_negative: bool) -> (&'static str, &'static str) {
    match is_negative {
        true if specifier.has('(') => ("(", ")"),
        true => ("-", ""),
        false if specifier.has('+') => ("+", ""),
        false if specifier.has(' ') => (" ", ""),
        false => ("", ""),
    }
}

fn signed(specifier: &Specifier<'_>, is_negative: bool, digits: &str) -> String {
    let (before, after) = sign(specifier, is_negative);
    match specifier.has(',') {
        true => zero_padded(specifier, before, &grouped(digits), after),
        false => zero_padded(specifier, before, digits, after),
    }
}

/// With commas between the thousands of the integer part.
fn grouped(digits: &str) -> String {
    let whole = digits.find(|c: char| !c.is_ascii_digit()).unwrap_or(digits.len());
    let mut grouped = String::with_capacity(digits.len() + whole / 3);
    for (at, digit) in digits.char_indices() {
        if (1..whole).contains(&at) && (whole - at).is_multiple_of(3) {
            grouped.push(',');
        }
        grouped.push(digit);
    }
    grouped
}

fn zero_padded(specifier: &Specifier<'_>, before: &str, digits: &str, after: &str) -> String {
    let width =
        if specifier.has('0') { specifier.width.saturating_sub(before.len() + after.len()) } else { 0 };
    format!("{before}{digits:0>width$}{after}")
}
