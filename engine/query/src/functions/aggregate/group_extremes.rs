//! Tracks the minimum or maximum of each group, one batch at a time. Ties are resolved to the least value in index
//! order.

use std::cmp::Ordering;

use annals_db::Column;

use super::batch_sums::are_few;
use super::grouped::GroupedRows;
use crate::batches::frame::FrameColumn::{self, Data, Decimals};
use crate::values::compare::{compare, compare_doubles, compare_values};
use crate::values::datum::DatumColumn::{Any, Stored};

/// Updates `best`, which has one row per group, with the `values` that compare to it as `wanted`.
pub(super) fn improve(best: &mut FrameColumn, values: &FrameColumn, rows: GroupedRows<'_>, wanted: Ordering) {
    if wanted.is_lt() {
        improve_toward::<true>(best, values, rows)
    } else {
        improve_toward::<false>(best, values, rows)
    }
}

/// The direction is a constant, so that each loop contains one comparison.
fn improve_toward<const LEAST: bool>(best: &mut FrameColumn, values: &FrameColumn, rows: GroupedRows<'_>) {
    let directed = |order: Ordering| if LEAST { order } else { order.reverse() };
    match (&mut *best, values) {
        (Data(Stored(Column::Long(best))), Data(Stored(Column::Long(x))))
        | (Data(Stored(Column::Instant(best))), Data(Stored(Column::Instant(x)))) => {
            improve_words(best, x, rows, |x, y| if LEAST { x < y } else { x > y });
        }
        (Data(Stored(Column::Ref(best))), Data(Stored(Column::Ref(x)))) => {
            improve_words(best, x, rows, |x, y| if LEAST { x < y } else { x > y })
        }
        (Data(Stored(Column::Double(best))), Data(Stored(Column::Double(x)))) => {
            improve_words(best, x, rows, |x, y| {
                let is_worse = if LEAST { x > y } else { x < y };
                !is_worse && directed(compare_doubles(x, y)).then(x.total_cmp(&y)).is_lt()
            })
        }
        (Decimals(best), Decimals(x)) => improve_words(best.rows_mut(), x.rows(), rows, |x, y| {
            if x.scale() == y.scale() {
                return if LEAST { x.digits() < y.digits() } else { x.digits() > y.digits() };
            }
            directed(x.cmp_value(y)).then(x.scale().cmp(&y.scale())).is_lt()
        }),
        (Data(Any(best)), _) => {
            for (row, group) in rows.ids.iter().enumerate() {
                let best = &mut best[*group as usize];
                let order = match (values.get_ref(row), best.value().map(|best| best.as_ref())) {
                    (Some(x), Some(y)) => directed(compare_values(&x, &y)).then_with(|| x.cmp_index(&y)),
                    _ => directed(compare(&values.get(row), best)),
                };
                if order.is_lt() {
                    *best = values.get(row);
                }
            }
        }
        _ => {
            *best = Data(Any((0..rows.groups).map(|group| best.get(group)).collect()));
            improve_toward::<LEAST>(best, values, rows);
        }
    }
}

fn improve_words<T: Copy>(
    best: &mut [T],
    values: &[T],
    rows: GroupedRows<'_>,
    is_better: impl Fn(T, T) -> bool,
) {
    // With many groups, a new extreme is common and a branch would be mispredicted.
    if !are_few(best.len(), values.len()) {
        for (x, group) in values.iter().zip(rows.ids) {
            let best = &mut best[*group as usize];
            *best = [*best, *x][usize::from(is_better(*x, *best))];
        }
        return;
    }
    for (x, group) in values.iter().zip(rows.ids) {
        let best = &mut best[*group as usize];
        if is_better(*x, *best) {
            *best = *x;
        }
    }
}
