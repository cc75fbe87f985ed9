//! The similarity of vectors, which are bytes of little-endian 32-bit floats, or collections of numbers.
//!
//! Sums have a fixed order, so that every platform computes the same bits, and the compiler can vectorize them.

use std::borrow::Cow;

use annals_db::{Column, Value, ValueRef};
use annals_edn::{Code, Error};

use super::CallResult;
use super::kernels::TypedOperand;
use super::refusal::wrong;
use crate::values::datum::Datum;
use crate::values::number::Number;

/// The number of partial sums.
const LANES: usize = 16;

/// A function of two vectors.
#[derive(Clone, Copy)]
pub(super) enum Measure {
    Cosine,
    Dot,
    Distance,
}

impl Measure {
    pub(super) fn named(name: &str) -> Option<Measure> {
        [Measure::Cosine, Measure::Dot, Measure::Distance].into_iter().find(|measure| measure.name() == name)
    }

    fn name(self) -> &'static str {
        match self {
            Measure::Cosine => "cosine",
            Measure::Dot => "dot",
            Measure::Distance => "l2",
        }
    }

    pub(super) fn call(self, args: &[Datum]) -> CallResult {
        let vector = |datum| {
            let wanted = "vectors: bytes of 32-bit floats, or collections of numbers";
            floats(datum).ok_or_else(|| wrong(self.name(), wanted, datum))
        };
        Ok(self.of(&vector(&args[0])?, &vector(&args[1])?)?.map(Value::Double).into())
    }

    /// The results for a column of vectors and a constant one; `None` if any is an error or nil.
    pub(super) fn of_column(self, args: &[TypedOperand<'_>]) -> Option<Column> {
        use TypedOperand::{Const, Stored};
        let ([Stored(all), Const(one)] | [Const(one), Stored(all)]) = args else { return None };
        let one = floats(one)?;
        let of_row = |row| match all.get(row) {
            ValueRef::Bytes(other) => self.of(other, &one).ok()?,
            _ => None,
        };
        (0..all.len()).map(of_row).collect::<Option<_>>().map(Column::Double)
    }

    /// `None` for the cosine of a zero vector.
    fn of(self, x: &[u8], y: &[u8]) -> Result<Option<f64>, Error> {
        let failed = |why: String| {
            Error::new(Code::FunctionFailed, format!("{} {why}", self.name())).with("function", self.name())
        };
        if let Some(odd) = [x, y].into_iter().find(|bytes| bytes.len() % 4 != 0) {
            return Err(failed(format!("takes 4 bytes for each float, not {} bytes", odd.len())));
        }
        if x.len() != y.len() {
            let error =
                failed(format!("cannot compare vectors of {} and {} dimensions", x.len() / 4, y.len() / 4));
            return Err(error.hint("store the vectors of each model in an attribute of their own"));
        }
        let dot = |x, y| sum(x, y, |x, y| x * y);
        let (result, divisor) = match self {
            Measure::Dot => (dot(x, y), 1.0),
            Measure::Distance => (sum(x, y, |x, y| (x - y) * (x - y)).sqrt(), 1.0),
            Measure::Cosine => (dot(x, y), (dot(x, x) * dot(y, y)).sqrt()),
        };
        if !(result.is_finite() && divisor.is_finite()) {
            return Err(failed(
                "has no finite result: a vector has NaN, infinity or very large numbers".to_owned(),
            ));
        }
        Ok(match self {
            Measure::Cosine => (divisor > 0.0).then(|| (result / divisor).clamp(-1.0, 1.0)),
            _ => Some(result),
        })
    }
}

/// The bytes of a vector.
fn floats(datum: &Datum) -> Option<Cow<'_, [u8]>> {
    let slots = match datum.value()? {
        Value::Bytes(bytes) => return Some(Cow::Borrowed(bytes)),
        Value::Tuple(slots) => slots,
        _ => return None,
    };
    let float = |slot: &Option<Value>| Some(Number::of(&slot.as_ref()?.as_ref())?.to_f64() as f32);
    let all: Option<Vec<_>> = slots.iter().map(|slot| float(slot).map(f32::to_le_bytes)).collect();
    Some(Cow::Owned(all?.into_flattened()))
}

/// The sum of `term` over the floats of two vectors of one length.
#[inline]
fn sum(x: &[u8], y: &[u8], term: impl Fn(f32, f32) -> f32) -> f64 {
    let mut lanes = [0.0_f32; LANES];
    let mut add = |x: &[[u8; 4]], y: &[[u8; 4]]| {
        for ((lane, x), y) in lanes.iter_mut().zip(x).zip(y) {
            *lane += term(f32::from_le_bytes(*x), f32::from_le_bytes(*y));
        }
    };
    let [(x, x_rest), (y, y_rest)] = [x, y].map(|bytes| bytes.as_chunks::<4>().0.as_chunks::<LANES>());
    x.iter().zip(y).for_each(|(x, y)| add(x, y));
    add(x_rest, y_rest);
    lanes.into_iter().map(f64::from).sum()
}
