//! Rounding modes and math contexts. Both are plain data: a mode is a symbol such as `java.math.RoundingMode/UP`, and
//! a context is a symbol such as `java.math.MathContext/DECIMAL64` or its constructor call as a vector.

use annals_db::Value;
use annals_db::identify::MAX_DECIMAL_DIGITS;
use annals_edn::{Error, Symbol};
use bigdecimal::{BigDecimal, RoundingMode};

use super::integer;
use crate::functions::refusal::wrong;
use crate::functions::{CallResult, text};
use crate::values::datum::Datum;
use crate::values::number::{Arithmetic, decimal};
use crate::values::rounding::{Rounding, divide_exactly, divide_to_precision, to_precision};

/// The constructor of a context.
pub(crate) const MATH_CONTEXT: &str = "java.math.MathContext.";

/// In the order of their numbers in `BigDecimal/ROUND_UP` and the constants after it.
const MODES: [(&str, Rounding); 8] = [
    ("UP", Some(RoundingMode::Up)),
    ("DOWN", Some(RoundingMode::Down)),
    ("CEILING", Some(RoundingMode::Ceiling)),
    ("FLOOR", Some(RoundingMode::Floor)),
    ("HALF_UP", Some(RoundingMode::HalfUp)),
    ("HALF_DOWN", Some(RoundingMode::HalfDown)),
    ("HALF_EVEN", Some(RoundingMode::HalfEven)),
    ("UNNECESSARY", None),
];

/// A number of significant digits, and how to round to it.
#[derive(Clone, Copy)]
pub(super) struct MathContext {
    /// 0 for exact results
    precision: u64,
    rounding: Rounding,
}

/// A symbol without the package `java.math`.
fn java_name(datum: &Datum) -> Option<&str> {
    let Datum::Value(Value::Symbol(name)) = datum else { return None };
    Some(name.as_str().trim_start_matches("java.math."))
}

/// The rounding mode that an argument names.
pub(super) fn rounding(function: &str, datum: &Datum) -> Result<Rounding, Error> {
    let mode = match datum {
        Datum::Value(Value::Long(number)) => usize::try_from(*number).ok().and_then(|at| MODES.get(at)),
        _ => java_name(datum)
            .and_then(|name| name.strip_prefix("RoundingMode/").or(name.strip_prefix("BigDecimal/ROUND_")))
            .and_then(|name| MODES.iter().find(|(known, _)| *known == name)),
    };
    mode.map(|(_, rounding)| *rounding).ok_or_else(|| {
        let names = MODES.map(|(name, _)| name).join(", ");
        wrong(function, "a rounding mode", datum)
            .hint(format!("write java.math.RoundingMode/HALF_UP; the modes are {names}"))
    })
}

/// `java.math.RoundingMode/valueOf`
pub(in crate::functions) fn rounding_mode_named(args: &[Datum]) -> CallResult {
    const NAME: &str = "java.math.RoundingMode/valueOf";
    let name = text::text(NAME, &args[0])?;
    let mode = Datum::Value(Value::Symbol(Symbol::new(format!("java.math.RoundingMode/{name}"))));
    rounding(NAME, &mode).map(|_| mode)
}

/// `java.math.MathContext.`
pub(in crate::functions) fn make_context(args: &[Datum]) -> CallResult {
    let context = Datum::vector([&[Value::Symbol(Symbol::new(MATH_CONTEXT)).into()], args].concat());
    MathContext::of(MATH_CONTEXT, &context).map(|_| context)
}

impl MathContext {
    const EXACT: MathContext = MathContext { precision: 0, rounding: None };

    /// The context that an argument names or constructs.
    pub(super) fn of(function: &str, datum: &Datum) -> Result<MathContext, Error> {
        let standard = |precision| Ok(MathContext { precision, rounding: Some(RoundingMode::HalfEven) });
        match (java_name(datum), datum.items().as_deref()) {
            (Some("MathContext/DECIMAL32"), _) => standard(7),
            (Some("MathContext/DECIMAL64"), _) => standard(16),
            (Some("MathContext/DECIMAL128"), _) => standard(34),
            (Some("MathContext/UNLIMITED"), _) => Ok(MathContext::EXACT),
            (_, Some([head, precision, mode @ ..]))
                if java_name(head) == Some("MathContext.") && mode.len() < 2 =>
            {
                let precision = integer(function, "a precision", precision, (0, MAX_DECIMAL_DIGITS as i64))?;
                let mode =
                    mode.first().map_or(Ok(Some(RoundingMode::HalfUp)), |mode| rounding(function, mode))?;
                Ok(MathContext { precision: precision.unsigned_abs(), rounding: mode })
            }
            _ => Err(wrong(function, "a math context", datum)
                .hint("write java.math.MathContext/DECIMAL64, or (java.math.MathContext. 4)")),
        }
    }

    /// As [`MathContext::of`]; results are exact without the argument.
    pub(super) fn optional(function: &str, datum: Option<&Datum>) -> Result<MathContext, Error> {
        datum.map_or(Ok(MathContext::EXACT), |datum| MathContext::of(function, datum))
    }

    pub(super) fn is_exact(self) -> bool {
        self.precision == 0
    }

    pub(super) fn round(self, x: BigDecimal) -> Result<BigDecimal, Error> {
        if self.is_exact() { Ok(x) } else { to_precision(&x, self.precision, self.rounding) }
    }

    pub(super) fn divide(self, x: &BigDecimal, y: &BigDecimal) -> Result<BigDecimal, Error> {
        match self.is_exact() {
            true => divide_exactly(x, y),
            false => divide_to_precision(x, y, self.precision, self.rounding),
        }
    }

    /// `x` to the power of `exponent` by repeated squaring, with the guard digits that Java specifies. The context
    /// is not exact, so no intermediate result has more than twice its digits.
    pub(super) fn pow(self, x: &BigDecimal, exponent: i64) -> Result<BigDecimal, Error> {
        let times = exponent.unsigned_abs();
        let guard = u64::from(times.checked_ilog10().unwrap_or(0)) + 2;
        let working = MathContext { precision: self.precision + guard, ..self };
        let multiply = |x: &BigDecimal, y: &BigDecimal| working.round(decimal(Arithmetic::Multiply, x, y)?);
        let mut power = BigDecimal::from(1);
        for bit in (0..u64::BITS - times.leading_zeros()).rev() {
            power = multiply(&power, &power)?;
            if (times >> bit) & 1 == 1 {
                power = multiply(&power, x)?;
            }
        }
        self.round(if exponent < 0 { working.divide(&BigDecimal::from(1), &power)? } else { power })
    }
}
