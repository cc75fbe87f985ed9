//! Removes duplicate rows before the result is sorted. The sort would also remove them, but if most rows are
//! duplicates, it would sort the same few values thousands of times.

use annals_edn::Error;

use crate::batches::frame::{DataFrame, FrameColumn};
use crate::batches::key_table::KeyTable;
use crate::batches::sort;
use crate::run::budget::Budget;
use crate::run::paced;
use crate::values::variable::VarId;

/// So many rows are sorted in less time than it takes to look for repeats among them.
const FEW: usize = 4096;
/// Of the rows after these so many tell whether to look.
const TRIED: usize = 512;

/// The rows that were seen, for as long as at least half of them repeat others.
pub(crate) struct EarlyDistinct {
    /// rows so far, or since it began to look
    taken: usize,
    look: DistinctState,
}

enum DistinctState {
    /// few rows have come so far
    NotYet,
    Among(KeyTable),
    NoMore,
}

impl EarlyDistinct {
    /// Of the rows of a result; with `distinct` there are none.
    pub(crate) fn new(distinct: bool) -> EarlyDistinct {
        EarlyDistinct { taken: 0, look: if distinct { DistinctState::NoMore } else { DistinctState::NotYet } }
    }

    /// Forgets the rows so far: none of them comes again.
    pub(crate) fn forget(&mut self, basis: &[VarId]) {
        if let DistinctState::Among(seen) = &mut self.look {
            (self.taken, *seen) = (0, KeyTable::new(basis.len()));
        }
    }

    /// `frame` without rows that were there before; some may stay.
    pub(crate) fn leave_out(
        &mut self,
        budget: &Budget<'_>,
        basis: &[VarId],
        frame: DataFrame,
    ) -> Result<DataFrame, Error> {
        self.taken += frame.rows;
        let waits = matches!(self.look, DistinctState::NotYet) && self.taken <= FEW;
        if waits || matches!(self.look, DistinctState::NoMore) {
            return Ok(frame);
        }
        let cols = frame.all_bound(basis)?;
        // Of rows that are identical and print differently the least is kept, which sorting finds.
        if cols.is_empty()
            || cols.iter().any(|col| matches!(col, FrameColumn::Decimals(_)) || sort::is_mixed(col))
        {
            self.look = DistinctState::NoMore;
        }
        if matches!(self.look, DistinctState::NotYet) {
            (self.taken, self.look) = (frame.rows, try_out(&cols, frame.rows.min(TRIED)));
        }
        let DistinctState::Among(seen) = &mut self.look else { return Ok(frame) };
        let rows = paced::unseen(budget, seen, basis, &frame)?;
        if seen.len() * 2 > self.taken || seen.bytes() > budget.ctx.limits.bytes {
            self.look = DistinctState::NoMore;
        }
        Ok(frame.select(&rows, &basis.iter().copied().collect()))
    }
}

/// Whether at least half of the first `rows` repeat others.
fn try_out(cols: &[&FrameColumn], rows: usize) -> DistinctState {
    let mut tried = KeyTable::new(cols.len());
    tried.insert(cols, 0..rows, |_, _, _| {});
    if tried.len() * 2 > rows {
        DistinctState::NoMore
    } else {
        DistinctState::Among(KeyTable::new(cols.len()))
    }
}
