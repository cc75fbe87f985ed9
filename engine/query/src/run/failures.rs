//! The errors of the rows on which a call has failed.
//!
//! A later clause may exclude such a row, so the row continues with a *mark*, and the query fails only if a marked row
//! reaches the result. Marks are ordered by call, and then by the time of the failure.

use std::collections::BTreeMap;

use annals_edn::{Code, Error};

/// The number of errors that are kept with their messages.
const MAX_DESCRIBED: usize = 10_000;
/// A mark has the rank of its call above this bit, and a serial number below it.
const RANK_SHIFT: u32 = 16;
/// The highest rank is unused, so that every mark is below that of a sound row.
const MAX_RANK: u32 = (u32::MAX >> RANK_SHIFT) - 1;

/// The error for each mark.
#[derive(Default)]
pub(crate) struct RowFailures(BTreeMap<u32, Error>);

impl RowFailures {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Records that call number `call` has failed on a row, and returns the mark of that row.
    pub(crate) fn add(&mut self, call: u32, error: Error) -> u32 {
        let first = rank(call) << RANK_SHIFT;
        let own = || self.0.range(first..first + (1 << RANK_SHIFT)).rev();
        let is_same =
            |known: &Error, error: &Error| known.code() == error.code() && known.message() == error.message();
        let latest = own().next();
        if let Some((mark, _)) = latest.filter(|(_, known)| is_same(known, &error)) {
            return *mark;
        }
        let next = latest.map_or(first, |(mark, _)| mark + 1);
        if self.0.len() < MAX_DESCRIBED || latest.is_none() {
            self.0.insert(next, error);
            return next;
        }
        let is_shared = |known: &Error| known.message() == UNDESCRIBED;
        let mut shared = own().take_while(|(_, known)| is_shared(known));
        shared.find(|(_, known)| known.code() == error.code()).map(|(mark, _)| *mark).unwrap_or_else(|| {
            self.0.insert(next, undescribed(&error));
            next
        })
    }

    /// The arguments with which [`RowFailures::add`] gives a row of another context a mark of the same rank.
    pub(crate) fn failure(&self, mark: u32) -> (u32, Error) {
        let rank = mark >> RANK_SHIFT;
        let call = if rank <= MAX_RANK / 2 { rank } else { u32::MAX - (MAX_RANK - rank) };
        (call, self.error(mark))
    }

    /// The error of the rows with `mark`.
    pub(crate) fn error(&self, mark: u32) -> Error {
        self.0
            .get(&mark)
            .cloned()
            .unwrap_or_else(|| Error::new(Code::FunctionFailed, "a function failed on a row"))
    }
}

const UNDESCRIBED: &str =
    "the function failed on a row of the result, and on too many other rows to describe each";

fn undescribed(error: &Error) -> Error {
    let undescribed = Error::new(error.code(), UNDESCRIBED)
        .hint("to see the cause, select the rows in a subquery, and call the function on its result");
    error.span().into_iter().fold(undescribed, Error::at)
}

/// Keeps the order of call numbers, which count up from zero, or down from the maximum for calls that planning adds.
fn rank(call: u32) -> u32 {
    let half = MAX_RANK / 2;
    if call <= u32::MAX / 2 { call.min(half) } else { MAX_RANK - (u32::MAX - call).min(half) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batches::frame::SOUND;

    #[test]
    fn a_mark_never_describes_another_row() {
        let (mut failures, rows) = (RowFailures::default(), 3 * MAX_DESCRIBED);
        let code = |row: usize| [Code::FunctionFailed, Code::InvalidArgument][row % 2];
        let marks =
            Vec::from_iter((0..rows).map(|row| failures.add(1, Error::new(code(row), row.to_string()))));
        for (row, mark) in marks.iter().enumerate() {
            let (error, message) = (failures.error(*mark), row.to_string());
            assert_eq!(error.code(), code(row));
            assert_eq!(error.message(), if row < MAX_DESCRIBED { &message } else { UNDESCRIBED });
        }
        assert_eq!(failures.0.len(), MAX_DESCRIBED + 2);
        let [earlier, added] = [0, u32::MAX - 1].map(|call| failures.add(call, Error::new(code(0), "other")));
        assert!(earlier < marks[0] && marks[rows - 1] < added && added < SOUND);
    }
}
