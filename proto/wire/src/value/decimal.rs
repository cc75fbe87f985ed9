//! Numbers in decimal notation, and their conversion to each numeric type.

use std::sync::Arc;

use annals_edn::reader::number::DIGITS_LIMIT;
use annals_edn::{Code, Error, Node};
use bigdecimal::BigDecimal;
use bigdecimal::num_bigint::BigInt;

/// The largest exponent that is expanded into the digits of an integer, so that a short literal cannot use much memory.
const INTEGER_EXPONENT_MAX: i64 = 308;
/// Every decimal with this many significant digits survives a conversion to a normal double and back.
const EXACT_DIGITS: usize = 15;
/// A decimal with more significant digits than this is not a printed double.
const PRINTED_DIGITS_MAX: usize = 40;

/// A valid literal: `[sign] whole [. fraction] [e exponent]`. This is a superset of JSON's numbers.
pub(crate) struct Decimal<'a> {
    literal: &'a str,
    whole: &'a str,
    fraction: &'a str,
    exponent: i64,
    /// Whether it has a decimal point or an exponent.
    is_real: bool,
}

impl<'a> Decimal<'a> {
    /// # Errors
    /// `EDN_INVALID_NUMBER`, or `VALUE_OUT_OF_RANGE` if the length or the exponent exceeds [`DIGITS_LIMIT`].
    pub(crate) fn parse(literal: &'a str) -> Result<Decimal<'a>, Error> {
        if literal.len() > DIGITS_LIMIT {
            return Err(too_large(format!("number exceeds the maximum of {DIGITS_LIMIT} digits")));
        }
        let unsigned = |text: &'a str| text.strip_prefix(['+', '-']).unwrap_or(text);
        let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
        let number = unsigned(literal);
        let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let has_digits = whole.len() + fraction.len() > 0 && !unsigned(exponent).is_empty();
        if !has_digits || ![whole, fraction, unsigned(exponent)].into_iter().all(is_digits) {
            return Err(Error::new(Code::EdnInvalidNumber, format!("invalid number `{literal:.40}`"))
                .hint("write a number such as 42, -1.5 or 2e10"));
        }
        let exponent = exponent.parse::<i64>().ok().filter(|e| e.unsigned_abs() <= DIGITS_LIMIT as u64);
        let exponent = exponent.ok_or_else(|| {
            too_large(format!(
                "the exponent of {literal:.40} exceeds the maximum magnitude of {DIGITS_LIMIT}"
            ))
        })?;
        Ok(Decimal { literal, whole, fraction, exponent, is_real: whole.len() < number.len() })
    }

    /// The value if it has no attribute. No digit is lost.
    pub(crate) fn natural(&self) -> Node {
        let node = if self.is_real { self.exact_double().map(Node::Double) } else { self.integer() };
        node.unwrap_or_else(|| self.bigdec())
    }

    /// A long if it fits, otherwise a bigint. `None` if the value has a fraction or a very large exponent.
    pub(crate) fn integer(&self) -> Option<Node> {
        if let Ok(long) = self.literal.parse() {
            return Some(Node::Long(long));
        }
        let digits = [self.whole, self.fraction].concat();
        let leading = digits.trim_end_matches('0');
        if leading.is_empty() {
            return Some(Node::Long(0));
        }
        let zeros = usize::try_from(self.exponent + self.whole.len() as i64 - leading.len() as i64).ok();
        let zeros = zeros.filter(|_| self.exponent <= INTEGER_EXPONENT_MAX)?;
        let integer = self.signed(&[leading, &"0".repeat(zeros)].concat());
        Some(i64::try_from(&integer).map_or_else(|_| Node::BigInt(Arc::new(integer)), Node::Long))
    }

    /// The exact value, with the scale of the literal.
    pub(crate) fn bigdec(&self) -> Node {
        let unscaled = self.signed(&[self.whole, self.fraction].concat());
        Node::BigDec(Arc::new(BigDecimal::new(unscaled, self.fraction.len() as i64 - self.exponent)))
    }

    /// The nearest float or double. `None` if the value overflows, or underflows to zero.
    pub(crate) fn nearest<F: std::str::FromStr + Into<f64> + Copy>(&self) -> Option<F> {
        let is_zero = || self.whole.bytes().chain(self.fraction.bytes()).all(|digit| digit == b'0');
        let in_range = |x: f64| x.is_finite() && (x != 0.0 || is_zero());
        self.literal.parse::<F>().ok().filter(|x| in_range((*x).into()))
    }

    /// The nearest double, if printing it gives the same digits.
    fn exact_double(&self) -> Option<f64> {
        let x: f64 = self.nearest()?;
        if x == 0.0 || (x.is_normal() && self.whole.len() + self.fraction.len() <= EXACT_DIGITS) {
            return Some(x);
        }
        let digits = [self.whole, self.fraction].concat();
        let digits = digits.trim_matches('0');
        let has_digits = |printed: String| {
            let mantissa = printed.bytes().take_while(|byte| *byte != b'e');
            mantissa.filter(u8::is_ascii_digit).eq(digits.bytes())
        };
        let precision = digits.len().saturating_sub(1).min(PRINTED_DIGITS_MAX);
        (has_digits(format!("{x:e}")) || has_digits(format!("{x:.precision$e}"))).then_some(x)
    }

    fn signed(&self, digits: &str) -> BigInt {
        let magnitude: BigInt = digits.parse().expect("the digits were checked");
        if self.literal.starts_with('-') { -magnitude } else { magnitude }
    }
}

fn too_large(message: String) -> Error {
    Error::new(Code::ValueOutOfRange, message).with("limit", DIGITS_LIMIT)
}
