//! Compares columns by identity, and handles decimals, which can be identical and still differ in scale.

use std::hash::BuildHasher;

use annals_db::{Column, Decimal, DecimalColumn, Value};
use rustc_hash::FxBuildHasher;

use crate::batches::frame::FrameColumn;
use crate::batches::key_table::{identical, ints};
use crate::batches::text_places::test_by_place;
use crate::values::datum::{Datum, DatumColumn};

/// For each row, whether both columns hold identical values. The result of a failed call matches any value.
pub(crate) fn identical_rows(x: &FrameColumn, y: &FrameColumn, rows: usize) -> Vec<bool> {
    if let (Some(x), Some(y)) = (ints(x), ints(y)) {
        return (0..rows).map(|row| x.get(row) == y.get(row)).collect();
    }
    match (x, y) {
        (
            FrameColumn::Data(DatumColumn::Stored(Column::Keyword(texts))),
            FrameColumn::Const(Datum::Value(Value::Keyword(one))),
        ) => test_by_place(texts, |row| texts.bytes(row) == one.as_str().as_bytes()),
        (FrameColumn::Const(_), FrameColumn::Data(_)) => identical_rows(y, x, rows),
        _ => (0..rows).map(|row| x.failed(row) || y.failed(row) || identical(x, row, y, row)).collect(),
    }
}

/// A hash of the scales of the decimals in each row, which is 0 if there are none.
pub(crate) fn scales(cols: &[&FrameColumn], rows: usize) -> FrameColumn {
    let mut codes = vec![0; rows];
    for col in cols.iter().filter(|col| col.may_have_decimals()) {
        for (row, code) in codes.iter_mut().enumerate() {
            *code = match col {
                FrameColumn::Decimals(decimals) => with_scale(*code, decimals.rows()[row].scale().into()),
                col => with_scales(*code, &col.get(row)),
            };
        }
    }
    Column::Ref(codes).into()
}

fn with_scale(code: u64, scale: i64) -> u64 {
    FxBuildHasher.hash_one((code, scale))
}

fn with_scales(code: u64, datum: &Datum) -> u64 {
    match datum {
        Datum::Value(Value::BigDec(x)) => with_scale(code, x.fractional_digit_count()),
        _ => datum.items().unwrap_or_default().iter().fold(code, with_scales),
    }
}

/// A column of computed values. It is untyped if they are tuples, which a typed column copies whenever one is read.
pub(crate) fn shared_tuples(values: Vec<Datum>) -> DatumColumn {
    match values.first() {
        Some(Datum::Value(Value::Tuple(_))) => DatumColumn::Any(values),
        _ => DatumColumn::from_computed(values),
    }
}

/// `column` with its decimals in machine words, if it contains only decimals that fit.
pub(crate) fn packed(column: DatumColumn) -> FrameColumn {
    if let DatumColumn::Stored(Column::Mixed(values)) = &column
        && !values.is_empty()
        && let Some(decimals) =
            values.iter().map(|value| Decimal::of(&value.as_ref())).collect::<Option<DecimalColumn>>()
    {
        return FrameColumn::Decimals(decimals);
    }
    FrameColumn::Data(column)
}
