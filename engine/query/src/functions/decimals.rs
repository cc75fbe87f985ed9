//! Conversions to decimals, and the methods of `java.math.BigDecimal`.
//!
//! Scales, precisions and exponents are checked before anything is allocated for them.

mod context;

use std::sync::Arc;

use annals_db::Value;
use annals_db::identify::MAX_DECIMAL_DIGITS;
use annals_edn::{Edn, Error, Node, Symbol};
use bigdecimal::num_bigint::BigInt;
use bigdecimal::{BigDecimal, FromPrimitive, Pow, Zero};

use super::refusal::{MAX_BITS, too_large, wrong};
use super::size::bounded;
use super::{CallResult, math, text};
use crate::values::datum::Datum;
use crate::values::number::{self, Arithmetic, IntegerDivision, Number};
use crate::values::rounding::{divide_exactly, divide_to_scale, to_scale};
pub(crate) use context::MATH_CONTEXT;
use context::{MathContext, rounding};
pub(super) use context::{make_context, rounding_mode_named};

/// The longest string that is parsed as a number; parsing takes quadratic time.
const MAX_NUMBER_TEXT: usize = 10_000;
/// The largest exponent of `.pow`, as in Java.
const MAX_EXPONENT: i64 = 999_999_999;

/// The value of `BigDecimal/ZERO`, `BigDecimal/ONE` or `BigDecimal/TEN`.
pub(crate) fn constant(name: &Symbol) -> Option<Edn> {
    let value = match name.as_str().trim_start_matches("java.math.").strip_prefix("BigDecimal/")? {
        "ZERO" => 0,
        "ONE" => 1,
        "TEN" => 10,
        _ => return None,
    };
    Some(Edn::new(Node::BigDec(Arc::new(value.into()))))
}

fn result(decimal: BigDecimal) -> CallResult {
    bounded(Datum::Value(Value::BigDec(Arc::new(decimal))))
}

/// An operand of a method: a decimal or an integer. A double is rejected, because it has no exact decimal digits.
fn operand(function: &str, datum: &Datum) -> Result<BigDecimal, Error> {
    match Number::from_datum(datum) {
        Ok(Number::BigDec(decimal)) => Ok(decimal),
        Ok(Number::Long(integer)) => Ok(integer.into()),
        Ok(Number::BigInt(integer)) => Ok(integer.into()),
        _ => {
            Err(wrong(function, "a decimal", datum).hint("write 1.5M, or convert it first: [(bigdec ?x) ?y]"))
        }
    }
}

fn operands(function: &str, args: &[Datum]) -> Result<(BigDecimal, BigDecimal), Error> {
    Ok((operand(function, &args[0])?, operand(function, &args[1])?))
}

/// An integer argument from `least` to `most`; `what` names it in the error.
fn integer(function: &str, what: &str, datum: &Datum, (least, most): (i64, i64)) -> Result<i64, Error> {
    match datum {
        Datum::Value(Value::Long(n)) if (least..=most).contains(n) => Ok(*n),
        _ => Err(wrong(function, &format!("{what} from {least} to {most}"), datum)),
    }
}

fn scale_argument(function: &str, datum: &Datum) -> Result<i64, Error> {
    integer(function, "a scale", datum, (-(MAX_DECIMAL_DIGITS as i64), MAX_DECIMAL_DIGITS as i64))
}

/// Parses `[sign] digits [. digits] [e [sign] digits]`; one of the first two groups of digits may be empty.
pub(super) fn parse(text: &str) -> Option<BigDecimal> {
    if text.len() > MAX_NUMBER_TEXT {
        return None;
    }
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let unsigned = whole.strip_prefix(['+', '-']).unwrap_or(whole);
    if !unsigned.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let scale = fraction.len() as i64 - i64::from(exponent.parse::<i32>().ok()?);
    Some(BigDecimal::new(format!("{whole}{fraction}").parse().ok()?, scale))
}

/// The decimal that a double prints as; `None` for NaN and the infinities.
pub(super) fn printed(double: f64) -> Option<BigDecimal> {
    parse(&text::plain(&Value::Double(double).into()))
}

fn convert(function: &str, datum: &Datum, of_double: fn(f64) -> Option<BigDecimal>) -> CallResult {
    let decimal = match datum {
        Datum::Value(Value::String(text)) => parse(text),
        Datum::Value(Value::Double(x)) => of_double(*x),
        Datum::Value(Value::Float(x)) => of_double(f64::from(*x)),
        _ => operand(function, datum).ok(),
    };
    result(decimal.ok_or_else(|| wrong(function, "a finite number or a string such as \"10.10\"", datum))?)
}

pub(super) fn bigdec(args: &[Datum]) -> CallResult {
    convert("bigdec", &args[0], printed)
}

/// `BigDecimal.`, which converts a double to its exact binary value.
pub(super) fn construct(args: &[Datum]) -> CallResult {
    let exact = |x| BigDecimal::from_f64(x).map(|x| without_negative_scale(x.normalized()));
    convert("BigDecimal.", &args[0], exact)
}

/// `BigDecimal/valueOf`, of a number, or of unscaled digits and a scale.
pub(super) fn value_of(args: &[Datum]) -> CallResult {
    const NAME: &str = "BigDecimal/valueOf";
    match args {
        [Datum::Value(Value::Long(digits)), scale] => {
            result(BigDecimal::new((*digits).into(), scale_argument(NAME, scale)?))
        }
        [digits, _] => Err(wrong(NAME, "a long when a scale is given", digits)),
        _ => convert(NAME, &args[0], printed),
    }
}

pub(super) fn set_scale(args: &[Datum]) -> CallResult {
    const NAME: &str = ".setScale";
    let mode = args.get(2).map_or(Ok(None), |mode| rounding(NAME, mode))?;
    result(to_scale(&operand(NAME, &args[0])?, scale_argument(NAME, &args[1])?, mode)?)
}

pub(super) fn round(args: &[Datum]) -> CallResult {
    result(MathContext::of(".round", &args[1])?.round(operand(".round", &args[0])?)?)
}

/// `.add`, `.subtract` and `.multiply`, with an optional context.
pub(super) fn arithmetic(function: &str, operation: Arithmetic, args: &[Datum]) -> CallResult {
    let (x, y) = operands(function, args)?;
    result(MathContext::optional(function, args.get(2))?.round(number::decimal(operation, &x, &y)?)?)
}

/// `.divide`: exactly, to a context's precision, to the dividend's scale, or to a given scale.
pub(super) fn divide(args: &[Datum]) -> CallResult {
    const NAME: &str = ".divide";
    let (x, y) = operands(NAME, args)?;
    result(match &args[2..] {
        [] => divide_exactly(&x, &y),
        [how] => match MathContext::of(NAME, how) {
            Ok(context) => context.divide(&x, &y),
            Err(_) => divide_to_scale(&x, &y, x.fractional_digit_count(), rounding(NAME, how)?),
        },
        [scale, mode, ..] => divide_to_scale(&x, &y, scale_argument(NAME, scale)?, rounding(NAME, mode)?),
    }?)
}

/// `.divideToIntegralValue` and `.remainder`.
pub(super) fn divide_whole(function: &str, operation: IntegerDivision, args: &[Datum]) -> CallResult {
    let (x, y) = operands(function, args)?;
    result(number::whole_decimal(operation, &x, &y)?)
}

pub(super) fn pow(args: &[Datum]) -> CallResult {
    let (x, context) = (operand(".pow", &args[0])?, MathContext::optional(".pow", args.get(2))?);
    let least = if context.is_exact() { 0 } else { -MAX_EXPONENT };
    let exponent = integer(".pow", "an exponent", &args[1], (least, MAX_EXPONENT))?;
    if !context.is_exact() {
        return result(context.pow(&x, exponent)?);
    }
    let ((digits, scale), times) = (x.into_bigint_and_scale(), exponent.unsigned_abs());
    if digits.bits().saturating_sub(1) * times > MAX_BITS || scale.unsigned_abs() * times > MAX_DECIMAL_DIGITS
    {
        return Err(too_large().hint("limit the precision: (.pow ?x ?n java.math.MathContext/DECIMAL128)"));
    }
    result(BigDecimal::new(digits.pow(times), scale * exponent))
}

/// `.min` and `.max`, which return the receiver unless the argument compares with it as `wanted`.
pub(super) fn extreme(function: &str, wanted: std::cmp::Ordering, args: &[Datum]) -> CallResult {
    let (x, y) = operands(function, args)?;
    result(if y.cmp(&x) == wanted { y } else { x })
}

pub(super) fn negate(args: &[Datum]) -> CallResult {
    result(-operand(".negate", &args[0])?)
}

pub(super) fn signum(args: &[Datum]) -> CallResult {
    Ok(Datum::long(operand(".signum", &args[0])?.cmp(&BigDecimal::zero()) as i64))
}

pub(super) fn scale(args: &[Datum]) -> CallResult {
    Ok(Datum::long(operand(".scale", &args[0])?.fractional_digit_count()))
}

pub(super) fn precision(args: &[Datum]) -> CallResult {
    Ok(Datum::long(operand(".precision", &args[0])?.digits() as i64))
}

pub(super) fn unscaled_value(args: &[Datum]) -> CallResult {
    let digits: BigInt = operand(".unscaledValue", &args[0])?.into_bigint_and_scale().0;
    Ok(Datum::Value(Value::BigInt(Arc::new(digits))))
}

pub(super) fn strip_trailing_zeros(args: &[Datum]) -> CallResult {
    result(operand(".stripTrailingZeros", &args[0])?.normalized())
}

pub(super) fn to_plain_string(args: &[Datum]) -> CallResult {
    Ok(Datum::text(&without_negative_scale(operand(".toPlainString", &args[0])?).to_plain_string()))
}

/// The receiver times ten to the power of the argument times `direction`; its digits are unchanged.
fn shifted(function: &str, args: &[Datum], direction: i64) -> Result<BigDecimal, Error> {
    let (digits, scale) = operand(function, &args[0])?.into_bigint_and_scale();
    Ok(BigDecimal::new(digits, scale - direction * scale_argument(function, &args[1])?))
}

pub(super) fn scale_by_power_of_ten(args: &[Datum]) -> CallResult {
    result(shifted(".scaleByPowerOfTen", args, 1)?)
}

/// `.movePointRight` (`direction` 1) and `.movePointLeft` (-1).
pub(super) fn move_point(function: &str, direction: i64, args: &[Datum]) -> CallResult {
    let moved = shifted(function, args, direction)?;
    result(if args[1] == Datum::long(0) { moved } else { without_negative_scale(moved) })
}

/// `.longValueExact` and its relatives: `convert` of a decimal that has no fraction.
pub(super) fn exactly(function: &str, convert: fn(&[Datum]) -> CallResult, args: &[Datum]) -> CallResult {
    match operand(function, &args[0])?.is_integer() {
        true => convert(args),
        false => Err(wrong(function, "a decimal without a fractional part", &args[0])),
    }
}

/// `bigint`, which also parses a string of digits.
pub(super) fn bigint(args: &[Datum]) -> CallResult {
    let Datum::Value(Value::String(text)) = &args[0] else { return math::bigint(args) };
    let integer = parse(text).filter(|_| !text.contains(['.', 'e', 'E']));
    let integer = integer.ok_or_else(|| wrong("bigint", "a number or a string of digits", &args[0]))?;
    Ok(Datum::Value(Value::BigInt(Arc::new(integer.into_bigint_and_scale().0))))
}

fn without_negative_scale(x: BigDecimal) -> BigDecimal {
    if x.fractional_digit_count() < 0 { x.with_scale(0) } else { x }
}
