//! `:db/txInstant` never decreases, regardless of the members' clocks.

use crate::simulation::history::Book;

pub(super) fn check(book: &Book) -> Result<(), String> {
    for log in book.logs.values() {
        let mut last = i64::MIN;
        for (t, committed) in log {
            if committed.instant < last {
                return Err(format!("t {t} has instant {}, behind {last}", committed.instant));
            }
            last = committed.instant;
        }
    }
    Ok(())
}
