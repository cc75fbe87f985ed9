//! Kernels on longs, doubles and decimals, with the widening rules of [`crate::values::number`].

use std::borrow::Cow;

use annals_db::{Column, Decimal, PackedColumn, Value};

use super::TypedOperand::{self, Const, Stored};
use crate::values::compare::Comparison;
use crate::values::datum::Datum;
use crate::values::number::Arithmetic;

/// One side of an operation.
enum Lane<'a, T: Copy> {
    Rows(Cow<'a, [T]>),
    /// the same for all rows
    One(T),
}

enum Numbers<'a> {
    Longs(Lane<'a, i64>),
    Decimals(Lane<'a, Decimal>),
    Doubles(Lane<'a, f64>),
}

use Numbers::{Decimals, Doubles, Longs};

/// Folds `operation` over all arguments from the left.
pub(super) fn calculate(
    operation: Arithmetic,
    args: &[TypedOperand<'_>],
    rows: usize,
) -> Option<PackedColumn> {
    let (first, more) = args.split_first()?;
    let all = more.iter().try_fold(Numbers::of(*first)?, |x, y| match (x, Numbers::of(*y)?) {
        (Longs(x), Longs(y)) => longs(operation, &x, &y).map(Longs),
        (x @ Doubles(_), y) | (x, y @ Doubles(_)) => {
            doubles(operation, &x.doubles()?, &y.doubles()?).map(Doubles)
        }
        (x, y) => decimals(operation, &x.decimals()?, &y.decimals()?).map(Decimals),
    })?;
    Some(all.into_column(rows))
}

/// Evaluates a named numeric function.
pub(super) fn eval(function: &str, args: &[TypedOperand<'_>], rows: usize) -> Option<PackedColumn> {
    let answers = match (function, args) {
        ("inc", [x]) => return calculate(Arithmetic::Add, &[*x, Const(&Datum::long(1))], rows),
        ("dec", [x]) => return calculate(Arithmetic::Subtract, &[*x, Const(&Datum::long(1))], rows),
        ("pos?" | "neg?", [x]) => {
            let comparison = if function == "pos?" { Comparison::Greater } else { Comparison::Less };
            return Some(Column::Boolean(compare(comparison, *x, Const(&Datum::long(0)), rows)?).into());
        }
        ("double", [x]) => Doubles(Numbers::of(*x)?.doubles()?),
        ("java.util.Date.", [Stored(Column::Long(millis))]) => {
            return Some(Column::Instant(millis.clone()).into());
        }
        ("bigdec", [x]) => Decimals(Numbers::of(*x)?.decimals()?),
        ("quot" | "rem" | "mod", [x, y]) => {
            let (Longs(x), Longs(y)) = (Numbers::of(*x)?, Numbers::of(*y)?) else { return None };
            Longs(match function {
                "quot" => x.zip(&y, i64::checked_div),
                "rem" => x.zip(&y, i64::checked_rem),
                _ => x.zip(&y, |x, y| (y > 0).then(|| x.rem_euclid(y))),
            }?)
        }
        _ => return None,
    };
    Some(answers.into_column(rows))
}

/// Compares numbers by value, or instants.
pub(super) fn compare(
    comparison: Comparison,
    x: TypedOperand<'_>,
    y: TypedOperand<'_>,
    rows: usize,
) -> Option<Vec<bool>> {
    let truths = match sides(x, y)? {
        (Longs(x), Longs(y)) => ordered(comparison, &x, &y, |x| x),
        (x @ Doubles(_), y) | (x, y @ Doubles(_)) => ordered(comparison, &x.doubles()?, &y.doubles()?, |x| x),
        (x, y) => {
            let (x, y) = (x.decimals()?, y.decimals()?);
            match at_one_scale(&x, &y) {
                Some((x, y)) => ordered(comparison, &x, &y, Decimal::digits),
                None => x.zip(&y, |x, y| Some(comparison.holds(x.cmp_value(y)))),
            }
        }
    };
    Some(truths?.into_vec(rows))
}

/// `=` of numbers of one kind, or instants.
pub(super) fn equal(x: TypedOperand<'_>, y: TypedOperand<'_>, rows: usize) -> Option<Vec<bool>> {
    let truths = match sides(x, y)? {
        (Longs(x), Longs(y)) => x.zip(&y, |x, y| Some(x == y)),
        (Doubles(x), Doubles(y)) => x.zip(&y, |x, y| Some(x == y)),
        (Decimals(x), Decimals(y)) => x.zip(&y, |x, y| Some(x.cmp_value(y).is_eq())),
        _ => None,
    };
    Some(truths?.into_vec(rows))
}

/// Two numbers, or two instants as longs.
fn sides<'a>(x: TypedOperand<'a>, y: TypedOperand<'a>) -> Option<(Numbers<'a>, Numbers<'a>)> {
    let instants = |operand: TypedOperand<'a>| match operand {
        Stored(Column::Instant(all)) => Some(Longs(Lane::Rows(all.into()))),
        Const(Datum::Value(Value::Instant(one))) => Some(Longs(Lane::One(*one))),
        _ => None,
    };
    instants(x).zip(instants(y)).or_else(|| Some((Numbers::of(x)?, Numbers::of(y)?)))
}

fn ordered<T: Copy, K: PartialOrd>(
    comparison: Comparison,
    x: &Lane<'_, T>,
    y: &Lane<'_, T>,
    key: impl Fn(T) -> K + Copy,
) -> Option<Lane<'static, bool>> {
    let (less, more) =
        if let Comparison::Less | Comparison::LessOrEqual = comparison { (x, y) } else { (y, x) };
    match comparison {
        Comparison::Less | Comparison::Greater => less.test(more, move |less, more| key(less) < key(more)),
        _ => less.test(more, move |less, more| key(less) <= key(more)),
    }
}

/// Rescales both sides to the larger scale, if each has a uniform scale, as a column of prices does.
fn at_one_scale<'l>(
    x: &'l Lane<'_, Decimal>,
    y: &'l Lane<'_, Decimal>,
) -> Option<(Lane<'l, Decimal>, Lane<'l, Decimal>)> {
    let scale_of = |lane: &Lane<'_, Decimal>| match lane {
        Lane::Rows(all) => Decimal::common_scale(all),
        Lane::One(one) => Some(one.scale()),
    };
    let (left, right) = (scale_of(x)?, scale_of(y)?);
    let scale = left.max(right);
    let widened = |lane: &'l Lane<'_, Decimal>, own: u32| match (lane, 10_i64.pow(scale - own)) {
        (Lane::Rows(all), 1) => Some(Lane::Rows(Cow::Borrowed(&**all))),
        (_, factor) => lane.map(move |x| Decimal::new(x.digits().checked_mul(factor)?, scale)),
    };
    Some((widened(x, left)?, widened(y, right)?))
}

fn longs(operation: Arithmetic, x: &Lane<'_, i64>, y: &Lane<'_, i64>) -> Option<Lane<'static, i64>> {
    match operation {
        Arithmetic::Add => x.zip(y, i64::checked_add),
        Arithmetic::Subtract => x.zip(y, i64::checked_sub),
        Arithmetic::Multiply => x.zip(y, i64::checked_mul),
        Arithmetic::Divide => x.zip(y, i64::checked_div),
    }
}

fn doubles(operation: Arithmetic, x: &Lane<'_, f64>, y: &Lane<'_, f64>) -> Option<Lane<'static, f64>> {
    match operation {
        Arithmetic::Add => x.zip(y, |x, y| Some(x + y)),
        Arithmetic::Subtract => x.zip(y, |x, y| Some(x - y)),
        Arithmetic::Multiply => x.zip(y, |x, y| Some(x * y)),
        Arithmetic::Divide => x.zip(y, |x, y| (y != 0.0).then_some(x / y)),
    }
}

fn decimals(
    operation: Arithmetic,
    x: &Lane<'_, Decimal>,
    y: &Lane<'_, Decimal>,
) -> Option<Lane<'static, Decimal>> {
    #[inline]
    fn aligned(x: Decimal, y: Decimal, combine: impl Fn(i128, i128) -> i128) -> Option<Decimal> {
        let scale = x.scale().max(y.scale());
        Decimal::new(combine(x.digits_at(scale), y.digits_at(scale)).try_into().ok()?, scale)
    }
    if let Arithmetic::Add | Arithmetic::Subtract = operation
        && let Some((x, y)) = at_one_scale(x, y)
    {
        // The digits leave enough bits of the word unused for these not to overflow.
        return match operation {
            Arithmetic::Add => x.zip(&y, |x, y| Decimal::new(x.digits() + y.digits(), x.scale())),
            _ => x.zip(&y, |x, y| Decimal::new(x.digits() - y.digits(), x.scale())),
        };
    }
    match operation {
        Arithmetic::Add => x.zip(y, |x, y| aligned(x, y, |x, y| x + y)),
        Arithmetic::Subtract => x.zip(y, |x, y| aligned(x, y, |x, y| x - y)),
        Arithmetic::Multiply => {
            x.zip(y, |x, y| Decimal::new(x.digits().checked_mul(y.digits())?, x.scale() + y.scale()))
        }
        Arithmetic::Divide => x.zip(y, quotient),
    }
}

/// The exact quotient. Its scale is the difference of the scales, or more if needed.
fn quotient(x: Decimal, y: Decimal) -> Option<Decimal> {
    let (mut digits, mut scale) = (x.digits(), x.scale());
    while digits.checked_rem(y.digits())? != 0 {
        (digits, scale) = (digits.checked_mul(10)?, scale + 1);
    }
    Decimal::new(digits / y.digits(), scale.checked_sub(y.scale())?)
}

/// The decimal that Java prints for a double, if it is short. Up to 15 digits, no two decimals round to the same
/// double.
fn shortest_decimal(x: f64) -> Option<Decimal> {
    let shortest = (0..=6).find_map(|scale| {
        let digits = x * 10_i64.pow(scale) as f64;
        let decimal = Decimal::new((digits + 0.5_f64.copysign(x)) as i64, scale)?;
        (digits.abs() < 1e14 && decimal.to_double()? == x).then_some(decimal)
    })?;
    let (digits, scale) = (shortest.digits(), shortest.scale());
    let padded = || Decimal::new(digits * 10, scale + 1);
    // Java prints at least one digit after the point (`10.0`, `1.0E-4`), and large numbers with an exponent.
    match x.abs() {
        size if size >= 1e7 => (digits % 10 != 0).then_some(shortest),
        size if scale == 0 || (size < 1e-3 && digits.abs() < 10) => padded(),
        _ => Some(shortest),
    }
}

impl<'a> Numbers<'a> {
    fn of(operand: TypedOperand<'a>) -> Option<Numbers<'a>> {
        Some(match operand {
            Stored(Column::Long(all)) => Longs(Lane::Rows(all.into())),
            Stored(Column::Ref(all)) => Longs(Lane::Rows(all.iter().map(|id| *id as i64).collect())),
            Stored(Column::Double(all)) => Doubles(Lane::Rows(all.into())),
            Stored(Column::Mixed(all)) => {
                Decimals(Lane::Rows(all.iter().map(|one| Decimal::of(&one.as_ref())).collect::<Option<_>>()?))
            }
            TypedOperand::Decimals(all) => Decimals(Lane::Rows(all.into())),
            Const(Datum::Value(Value::Double(one))) => Doubles(Lane::One(*one)),
            Const(Datum::Value(one @ Value::BigDec(_))) => Decimals(Lane::One(Decimal::of(&one.as_ref())?)),
            Const(Datum::Value(one)) => Longs(Lane::One(one.as_ref().as_integer()?)),
            _ => return None,
        })
    }

    fn doubles(self) -> Option<Lane<'a, f64>> {
        match self {
            Longs(x) => x.map(|x| Some(x as f64)),
            Decimals(x) => x.map(Decimal::to_double),
            Doubles(x) => Some(x),
        }
    }

    fn decimals(self) -> Option<Lane<'a, Decimal>> {
        match self {
            Longs(x) => x.map(|x| Decimal::new(x, 0)),
            Decimals(x) => Some(x),
            Doubles(x) => x.map(shortest_decimal),
        }
    }

    fn into_column(self, rows: usize) -> PackedColumn {
        match self {
            Longs(x) => Column::Long(x.into_vec(rows)).into(),
            Decimals(x) => PackedColumn::Decimals(x.into_vec(rows).into()),
            Doubles(x) => Column::Double(x.into_vec(rows)).into(),
        }
    }
}

impl<T: Copy> Lane<'_, T> {
    #[inline]
    fn map<'r, R: Copy + Default>(&self, call: impl Fn(T) -> Option<R>) -> Option<Lane<'r, R>> {
        match self {
            Lane::Rows(all) => every(all.iter().map(|x| call(*x))),
            Lane::One(one) => call(*one).map(Lane::One),
        }
    }

    #[inline]
    fn zip<'r, U: Copy, R: Copy + Default>(
        &self,
        other: &Lane<'_, U>,
        call: impl Fn(T, U) -> Option<R>,
    ) -> Option<Lane<'r, R>> {
        match (self, other) {
            (Lane::Rows(x), Lane::Rows(y)) => every(x.iter().zip(y.iter()).map(|(x, y)| call(*x, *y))),
            (x, &Lane::One(y)) => x.map(move |x| call(x, y)),
            (&Lane::One(x), y) => y.map(move |y| call(x, y)),
        }
    }

    /// As [`Lane::zip`], for a test that cannot fail. With a constant operand, the loop contains only the test.
    fn test(&self, other: &Lane<'_, T>, holds: impl Fn(T, T) -> bool) -> Option<Lane<'static, bool>> {
        match (self, other) {
            (Lane::Rows(x), &Lane::One(y)) => Some(truths(x, move |x| holds(x, y))),
            (&Lane::One(x), Lane::Rows(y)) => Some(truths(y, move |y| holds(x, y))),
            _ => self.zip(other, |x, y| Some(holds(x, y))),
        }
    }

    fn into_vec(self, rows: usize) -> Vec<T> {
        match self {
            Lane::Rows(all) => all.into_owned(),
            Lane::One(one) => vec![one; rows],
        }
    }
}

/// Tests `all` in blocks of a fixed size, which are unrolled and vectorized.
#[inline(never)]
fn truths<T: Copy>(all: &[T], holds: impl Fn(T) -> bool) -> Lane<'static, bool> {
    const BLOCK: usize = 16;
    let mut truths = vec![false; all.len()];
    let ((blocks, rest), (outs, last)) = (all.as_chunks::<BLOCK>(), truths.as_chunks_mut::<BLOCK>());
    for (out, block) in outs.iter_mut().zip(blocks) {
        let block = *block;
        for at in 0..BLOCK {
            out[at] = holds(block[at]);
        }
    }
    for (out, x) in last.iter_mut().zip(rest) {
        *out = holds(*x);
    }
    Lane::Rows(truths.into())
}

/// All results, or `None` if one is missing. There is no early exit, so that the loop can vectorize.
#[inline(never)]
fn every<'r, R: Copy + Default>(answers: impl ExactSizeIterator<Item = Option<R>>) -> Option<Lane<'r, R>> {
    let mut is_complete = true;
    let all: Vec<R> = answers
        .map(|answer| {
            answer.unwrap_or_else(|| {
                is_complete = false;
                R::default()
            })
        })
        .collect();
    is_complete.then(|| Lane::Rows(all.into()))
}
