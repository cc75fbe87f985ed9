//! Searches in sorted rows, using a predicate that is true for the rows before the target position.

use std::ops::Range as Rows;

/// The first of `rows` for which `before` is false, by binary search.
pub(crate) fn search(rows: Rows<usize>, before: impl Fn(usize) -> bool) -> usize {
    let (mut low, mut high) = (rows.start, rows.end);
    while low < high {
        let middle = (low + high) / 2;
        if before(middle) { low = middle + 1 } else { high = middle }
    }
    low
}

/// Like [`search`], but probes near the start first. O(log distance).
pub(crate) fn gallop(rows: Rows<usize>, before: impl Fn(usize) -> bool) -> usize {
    leap::<2>(1, rows, before)
}

/// Like [`gallop`], for a target that is expected at about this distance, which must not be 0.
pub(crate) fn gallop_by(distance: usize, rows: Rows<usize>, before: impl Fn(usize) -> bool) -> usize {
    leap::<2>(distance, rows, before)
}

/// Like [`gallop`], with longer strides: efficient both for one key in many rows and for many keys in few rows.
pub(crate) fn seek(rows: Rows<usize>, before: impl Fn(usize) -> bool) -> usize {
    leap::<8>(1, rows, before)
}

/// Exponential search: multiplies the step by `STRIDE` each time, then binary-searches the last step.
#[inline]
fn leap<const STRIDE: usize>(mut step: usize, rows: Rows<usize>, before: impl Fn(usize) -> bool) -> usize {
    let mut low = rows.start;
    while low + step <= rows.end && before(low + step - 1) {
        low += step;
        step *= STRIDE;
    }
    search(low..rows.end.min(low + step - 1), before)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn searches_stop_where_a_walk_stops() {
        let rows: Vec<u32> = (0..100).map(|i| i / 3).collect();
        for from in 0..=100 {
            for key in 0..40 {
                let walk = from + rows[from..].iter().take_while(|&&row| row < key).count();
                assert_eq!(gallop(from..rows.len(), |row| rows[row] < key), walk, "{key} from {from}");
                assert_eq!(seek(from..rows.len(), |row| rows[row] < key), walk, "{key} from {from}");
            }
        }
    }
}
