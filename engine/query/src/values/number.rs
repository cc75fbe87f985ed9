//! Arithmetic on numbers of any two types.
//!
//! If either operand is a double or float, the result is a double. Otherwise it is a bigdec if either is a bigdec, and
//! a bigint if either is a bigint. Two longs yield a long, and overflow is an error. Dividing integers performs integer
//! division. Division by zero is an error, even for doubles.

use std::sync::Arc;

use annals_db::{Value, ValueRef, nearest_double};
use annals_edn::{Code, Error};
use bigdecimal::num_bigint::BigInt;
use bigdecimal::{BigDecimal, FromPrimitive, ToPrimitive, Zero};

use crate::values::datum::Datum;
use crate::values::rounding::{divide_exactly, integer_quotient};

/// The four operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Arithmetic {
    /// `+`
    Add,
    /// `-`
    Subtract,
    /// `*`
    Multiply,
    /// `/`
    Divide,
}

/// A number, for calculating.
#[derive(Clone, Debug)]
pub enum Number {
    /// a long or an entity id
    Long(i64),
    /// a bigint
    BigInt(BigInt),
    /// a bigdec
    BigDec(BigDecimal),
    /// a double or a float
    Double(f64),
}

impl Number {
    /// `value` as a number, if it is one.
    #[must_use]
    pub fn of(value: &ValueRef<'_>) -> Option<Number> {
        Some(match value {
            ValueRef::Long(x) => Number::Long(*x),
            ValueRef::Ref(e) => Number::Long(e.as_long()),
            ValueRef::BigInt(x) => Number::BigInt(BigInt::clone(x)),
            ValueRef::BigDec(x) => Number::BigDec(BigDecimal::clone(x)),
            ValueRef::Double(x) => Number::Double(*x),
            ValueRef::Float(x) => Number::Double(f64::from(*x)),
            _ => return None,
        })
    }

    /// Converts `datum` to a number.
    ///
    /// # Errors
    /// `FUNCTION_FAILED` if it is not a number.
    pub fn from_datum(datum: &Datum) -> Result<Number, Error> {
        let value = datum.value().map(Value::as_ref);
        value.as_ref().and_then(Number::of).ok_or_else(|| not_a_number(datum))
    }

    /// Its value.
    #[must_use]
    pub fn into_value(self) -> Value {
        match self {
            Number::Long(x) => Value::Long(x),
            Number::BigInt(x) => Value::BigInt(Arc::new(x)),
            Number::BigDec(x) => Value::BigDec(Arc::new(x)),
            Number::Double(x) => Value::Double(x),
        }
    }

    /// The nearest double.
    #[must_use]
    pub fn to_f64(&self) -> f64 {
        match self {
            Number::Long(x) => *x as f64,
            Number::BigInt(x) => x.to_f64().unwrap_or(f64::NAN),
            Number::BigDec(x) => nearest_double(x),
            Number::Double(x) => *x,
        }
    }

    fn to_decimal(&self) -> BigDecimal {
        match self {
            Number::Long(x) => BigDecimal::from(*x),
            Number::BigInt(x) => BigDecimal::from(x.clone()),
            Number::BigDec(x) => x.clone(),
            Number::Double(x) => BigDecimal::from_f64(*x).unwrap_or_else(BigDecimal::zero),
        }
    }

    fn to_bigint(&self) -> BigInt {
        match self {
            Number::Long(x) => BigInt::from(*x),
            Number::BigInt(x) => x.clone(),
            Number::BigDec(x) => x.with_scale(0).into_bigint_and_exponent().0,
            Number::Double(x) => BigInt::from_f64(*x).unwrap_or_else(BigInt::zero),
        }
    }

    fn rank(&self) -> u8 {
        match self {
            Number::Long(_) => 0,
            Number::BigInt(_) => 1,
            Number::BigDec(_) => 2,
            Number::Double(_) => 3,
        }
    }

    /// True for 0 of any type.
    #[must_use]
    pub fn is_zero(&self) -> bool {
        match self {
            Number::Long(x) => *x == 0,
            Number::BigInt(x) => x.is_zero(),
            Number::BigDec(x) => x.is_zero(),
            Number::Double(x) => *x == 0.0,
        }
    }
}

/// The `FUNCTION_FAILED` error for a value that is not a number.
#[must_use]
pub fn not_a_number(datum: &Datum) -> Error {
    Error::new(Code::FunctionFailed, format!("{} is not a number", crate::values::datum::show(datum)))
}

/// `INTEGER_OVERFLOW`.
#[must_use]
pub fn overflow() -> Error {
    Error::new(Code::IntegerOverflow, "the result is out of range for a 64-bit integer")
        .hint("use a bigint operand, such as 1N")
}

/// `DIVISION_BY_ZERO`.
#[must_use]
pub fn zero_divisor() -> Error {
    Error::new(Code::DivisionByZero, "division by zero")
}

/// Applies an arithmetic operation.
///
/// # Errors
/// `INTEGER_OVERFLOW`, `DIVISION_BY_ZERO`, or `FUNCTION_FAILED` for a non-terminating decimal quotient.
pub fn calculate(operation: Arithmetic, x: &Number, y: &Number) -> Result<Number, Error> {
    match x.rank().max(y.rank()) {
        0 => long(operation, x, y),
        1 => bigint(operation, &x.to_bigint(), &y.to_bigint()),
        2 => decimal(operation, &x.to_decimal(), &y.to_decimal()).map(Number::BigDec),
        _ => double(operation, x.to_f64(), y.to_f64()).map(Number::Double),
    }
}

fn long(operation: Arithmetic, x: &Number, y: &Number) -> Result<Number, Error> {
    let (Number::Long(x), Number::Long(y)) = (x, y) else { unreachable!("both are of rank 0") };
    long_op(operation, *x, *y).map(Number::Long)
}

/// One of the four operations on longs.
///
/// # Errors
/// `INTEGER_OVERFLOW`, `DIVISION_BY_ZERO`.
pub fn long_op(operation: Arithmetic, x: i64, y: i64) -> Result<i64, Error> {
    let result = match operation {
        Arithmetic::Add => x.checked_add(y),
        Arithmetic::Subtract => x.checked_sub(y),
        Arithmetic::Multiply => x.checked_mul(y),
        Arithmetic::Divide if y == 0 => return Err(zero_divisor()),
        Arithmetic::Divide => x.checked_div(y),
    };
    result.ok_or_else(overflow)
}

/// One of the four operations on doubles.
///
/// # Errors
/// `DIVISION_BY_ZERO`.
pub fn double(operation: Arithmetic, x: f64, y: f64) -> Result<f64, Error> {
    Ok(match operation {
        Arithmetic::Add => x + y,
        Arithmetic::Subtract => x - y,
        Arithmetic::Multiply => x * y,
        Arithmetic::Divide if y == 0.0 => return Err(zero_divisor()),
        Arithmetic::Divide => x / y,
    })
}

fn bigint(operation: Arithmetic, x: &BigInt, y: &BigInt) -> Result<Number, Error> {
    Ok(Number::BigInt(match operation {
        Arithmetic::Add => x + y,
        Arithmetic::Subtract => x - y,
        Arithmetic::Multiply => x * y,
        Arithmetic::Divide if y.is_zero() => return Err(zero_divisor()),
        Arithmetic::Divide => x / y,
    }))
}

/// One of the four operations on decimals.
pub(crate) fn decimal(operation: Arithmetic, x: &BigDecimal, y: &BigDecimal) -> Result<BigDecimal, Error> {
    let scale = x.fractional_digit_count().max(y.fractional_digit_count());
    Ok(match operation {
        // The library may lose the scale of a zero.
        Arithmetic::Add => (x + y).with_scale(scale),
        Arithmetic::Subtract => (x - y).with_scale(scale),
        Arithmetic::Multiply => product(x, y),
        Arithmetic::Divide => divide_exactly(x, y)?,
    })
}

/// The product, whose scale is the sum of the scales. The library's operator gives `1.00 * 2` the scale of `2`.
fn product(x: &BigDecimal, y: &BigDecimal) -> BigDecimal {
    let ((x, x_scale), (y, y_scale)) = (x.as_bigint_and_scale(), y.as_bigint_and_scale());
    BigDecimal::new(x.as_ref() * y.as_ref(), x_scale + y_scale)
}

/// `quot`, `rem`, `mod`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IntegerDivision {
    /// towards zero
    Quot,
    /// with the dividend's sign
    Rem,
    /// with the divisor's sign
    Mod,
}

/// Integer division and its remainders, on numbers of any types.
pub(crate) fn whole(operation: IntegerDivision, x: &Number, y: &Number) -> Result<Number, Error> {
    if y.is_zero() {
        return Err(zero_divisor());
    }
    Ok(match x.rank().max(y.rank()) {
        0 | 1 => {
            let (left, right) = (x.to_bigint(), y.to_bigint());
            let result = whole_bigint(operation, &left, &right);
            match x.rank().max(y.rank()) {
                0 => Number::Long(result.to_i64().ok_or_else(overflow)?),
                _ => Number::BigInt(result),
            }
        }
        2 => Number::BigDec(whole_decimal(operation, &x.to_decimal(), &y.to_decimal())?),
        _ => Number::Double(whole_double(operation, x.to_f64(), y.to_f64())),
    })
}

fn whole_bigint(operation: IntegerDivision, x: &BigInt, y: &BigInt) -> BigInt {
    let rem = x % y;
    match operation {
        IntegerDivision::Quot => x / y,
        IntegerDivision::Mod if !rem.is_zero() && (rem.sign() != y.sign()) => rem + y,
        IntegerDivision::Rem | IntegerDivision::Mod => rem,
    }
}

/// Integer division of decimals and its remainders.
pub(crate) fn whole_decimal(
    operation: IntegerDivision,
    x: &BigDecimal,
    y: &BigDecimal,
) -> Result<BigDecimal, Error> {
    let quot = integer_quotient(x, y)?;
    let rem = decimal(Arithmetic::Subtract, x, &product(&quot, y))?;
    match operation {
        IntegerDivision::Quot => Ok(quot),
        IntegerDivision::Mod if !rem.is_zero() && (rem.sign() != y.sign()) => {
            decimal(Arithmetic::Add, &rem, y)
        }
        IntegerDivision::Rem | IntegerDivision::Mod => Ok(rem),
    }
}

fn whole_double(operation: IntegerDivision, x: f64, y: f64) -> f64 {
    let rem = x % y;
    match operation {
        IntegerDivision::Quot => (x / y).trunc(),
        IntegerDivision::Mod if rem != 0.0 && (rem < 0.0) != (y < 0.0) => rem + y,
        IntegerDivision::Rem | IntegerDivision::Mod => rem,
    }
}

/// Folds an operation over all arguments: sum, difference (or negation), product or quotient.
///
/// # Errors
/// The same as [`calculate`], and `FUNCTION_FAILED` if an argument is not a number.
pub fn fold(operation: Arithmetic, args: &[Datum]) -> Result<Datum, Error> {
    let start = Number::Long(i64::from(operation == Arithmetic::Multiply));
    let numbers = args.iter().map(Number::from_datum).collect::<Result<Vec<_>, _>>()?;
    let result = match (operation, numbers.as_slice()) {
        (_, []) => start,
        (Arithmetic::Subtract, [Number::Double(x)]) => Number::Double(-x),
        (Arithmetic::Subtract, [one]) => calculate(operation, &start, one)?,
        (_, [first, rest @ ..]) => {
            rest.iter().try_fold(first.clone(), |sum, number| calculate(operation, &sum, number))?
        }
    };
    Ok(Datum::Value(result.into_value()))
}
