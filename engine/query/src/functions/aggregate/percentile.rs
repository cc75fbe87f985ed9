//! Continuous percentiles, as `percentile_cont` of SQL. They are found by selection, in O(n).

use annals_db::Column;
use annals_edn::Error;

use crate::batches::frame::FrameColumn;
use crate::batches::pace::{Check, every_bulk};
use crate::values::datum::DatumColumn;
use crate::values::number::Number;

/// The first `rows` of `values` as doubles.
///
/// # Errors
/// `FUNCTION_FAILED` if one is not a number, and errors of `check`.
pub(crate) fn doubles(values: &FrameColumn, rows: usize, check: Check<'_>) -> Result<Vec<f64>, Error> {
    let double = |row: usize| {
        every_bulk(row + 1, check)?;
        let typed = match values {
            FrameColumn::Data(DatumColumn::Stored(Column::Long(x))) => Some(x[row] as f64),
            FrameColumn::Data(DatumColumn::Stored(Column::Double(x))) => Some(x[row]),
            FrameColumn::Decimals(x) => x.rows()[row].to_double(),
            _ => None,
        };
        let x = typed.map_or_else(|| Number::from_datum(&values.get(row)).map(|it| it.to_f64()), Ok)?;
        // Every NaN sorts last, whatever its sign.
        Ok(if x.is_nan() { f64::NAN.abs() } else { x })
    };
    (0..rows).map(double).collect()
}

/// The value below which `fraction` of `values` lie, interpolated between the two nearest. Reorders `values`, which must
/// not be empty.
pub(crate) fn percentile(values: &mut [f64], fraction: f64) -> f64 {
    let position = fraction * (values.len() - 1) as f64;
    let (_, lower, greater) = values.select_nth_unstable_by(position as usize, f64::total_cmp);
    match greater.iter().copied().min_by(f64::total_cmp) {
        Some(upper) if position.fract() > 0.0 && upper != *lower => {
            *lower + (upper - *lower) * position.fract()
        }
        _ => *lower,
    }
}
