//! Transaction numbers have no gaps, and each transaction has its stated effect on the previous value.

use crate::simulation::history::{Book, Committed};
use crate::simulation::model::Operation;

pub(super) fn check(book: &Book) -> Result<(), String> {
    for log in book.logs.values() {
        let (mut last_t, mut before) = (0, 0);
        for (t, Committed { operation, recorded_sum, after, .. }) in log {
            if *t != last_t + 1 {
                return Err(format!("t {t} follows t {last_t}"));
            }
            if matches!(operation, Operation::Swap { from, .. } if *from != before) {
                return Err(format!("{operation:?} was committed at t {t}, when the sum was {before}"));
            }
            let sum = recorded_sum.unwrap_or(before);
            if sum != after.sum {
                return Err(format!("{operation:?} at t {t} made {sum} of {before}"));
            }
            (last_t, before) = (*t, sum);
        }
    }
    Ok(())
}
