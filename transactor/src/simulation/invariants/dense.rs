//! Transaction numbers have no gaps, and each transaction has its stated effect on the previous value.

use crate::engine::testing::Sum;
use crate::simulation::history::Book;

pub(super) fn check(book: &Book) -> Result<(), String> {
    for log in book.logs.values() {
        let mut before = Sum::default();
        for (t, committed) in log {
            if *t != before.t + 1 {
                return Err(format!("t {t} follows t {}", before.t));
            }
            let expected = before.total_after(committed.text.as_bytes()).map_err(|error| {
                format!("t {t} was evaluated on another value than the one before it: {error}")
            })?;
            if expected != committed.sum {
                return Err(format!(
                    "{} at t {t} made {} of {}",
                    committed.text, committed.sum, before.total
                ));
            }
            (before.t, before.total) = (*t, committed.sum);
        }
    }
    Ok(())
}
